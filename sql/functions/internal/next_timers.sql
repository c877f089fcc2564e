-- Part of the lists of jobs: returns the keys of scheduled messages in the order of their times, from an index.
--
-- Arguments:
--   of_queue  Only this queue.
--   after     The page_cursor of a scheduled job, which the caller has checked.
--   max_rows  Return this many rows, and further ones that were scheduled in the same microsecond as the last.
-- Example: SELECT * FROM queen.next_timers('reminders', NULL, 10);
-- Tables: queen.timer (read).
-- Locks: None.
CREATE FUNCTION queen.next_timers(of_queue text, after text, max_rows int)
    RETURNS TABLE (queue text, timer_key text, due_at timestamptz, updated_at timestamptz, message_id uuid)
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    SET enable_sort = off
    SET enable_incremental_sort = off
    SET jit = off
    AS $$
DECLARE
    part constant text[] := string_to_array(after, '.');
BEGIN
    RETURN QUERY EXECUTE format(
        'SELECT t.queue COLLATE "default", t.timer_key COLLATE "default", t.due_at, t.updated_at, t.message_id
           FROM queen.timer t
          WHERE %s AND (t.due_at, t.updated_at) >= ($3, $4) AND ((t.due_at, t.updated_at) <> ($3, $4) OR t.message_id > $5)
            AND t.cron IS NULL
          ORDER BY t.due_at, t.updated_at FETCH FIRST ($6) ROWS WITH TIES',
        CASE WHEN of_queue IS NULL THEN 't.tenant = $1' ELSE 't.tenant::text || t.queue = $1::text || $2' END)
    USING queen.current_tenant(), of_queue, timestamptz 'epoch' + (coalesce(part[1], '0') || ' us')::interval,
          timestamptz 'epoch' + (coalesce(part[2], '0') || ' us')::interval, part[3]::uuid, max_rows;
END
$$;

REVOKE ALL ON FUNCTION queen.next_timers(text, text, int) FROM PUBLIC;
