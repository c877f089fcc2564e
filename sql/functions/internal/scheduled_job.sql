-- Part of the lists of jobs: describes one scheduled message.
--
-- Arguments:
--   queue      Queue name.
--   timer_key  Key of its timer.
--   redacted   If true, take the job type from the redacted payload.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.scheduled_job('reminders', 'invoice-7', false);
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.scheduled_job(queue text, timer_key text, redacted boolean)
    RETURNS SETOF queen.job_entry
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT 'scheduled', $1, NULL, t.partition COLLATE "default", NULL::uuid, NULL::bigint, t.message_id,
           coalesce(t.transaction_id, t.message_id::text), $2, queen.job_type_of((queen.timer($1, $2, $3)).payload), 0,
           t.last_error, NULL, NULL::timestamptz, t.due_at, NULL::timestamptz, NULL::timestamptz, NULL, false,
           concat_ws('.', queen.time_key(t.due_at), queen.time_key(t.updated_at), t.message_id)
      FROM queen.timer t
     WHERE (t.tenant, t.queue, t.timer_key) = (queen.current_tenant(), $1, $2) AND t.cron IS NULL;
END
$$;

REVOKE ALL ON FUNCTION queen.scheduled_job(text, text, boolean) FROM PUBLIC;
