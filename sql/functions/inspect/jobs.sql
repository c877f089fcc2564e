-- Older function (use list_jobs): lists scheduled, running or retrying messages as rows, with their workers.
--
-- Unlike its successor, it can list all queues through a router.
--
-- A message is retrying from the end of an attempt that has not settled it until its next delivery. In an ordered
-- partition, that is only the first message. The cost of a page does not grow with idle partitions, scheduled messages,
-- or the retries in a partition. The list misses a pop whose transaction is still open.
-- The error of a job that was given back and has not failed is the reason for its wait.
--
-- Arguments:
--   state           scheduled, running or retrying.
--   queue           Only this queue.
--   consumer_group  Only this group. Scheduled messages are for all groups.
--   after           The page_cursor of the last row of the previous page.
--   max_rows        Return at most this many rows, up to 10000.
--   redacted        If true, take the job type from the payload as queen.messages redacts it.
-- Result: The jobs in the order of due_at, or of running_since. A restore loses error, traceback and failed_at.
-- Errors: 22023 (unknown state, or invalid after or max_rows); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT message_id, job_type, attempt, error, due_at FROM queen.jobs('retrying', 'orders');
-- Tables: Those of depths and messages_at; queen.timer, queen.failed_attempt, queen.wait_reason, queen.worker_report (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.jobs(
    state text,
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.job_entry
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    wanted constant int := coalesce(max_rows, 100);
    -- The first digit keeps the number within a bigint, and a time within its type.
    digits constant text := '[0-8][0-9]{18}';
    id     constant text := '[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}';
    form   constant text := CASE state WHEN 'scheduled' THEN concat_ws('[.]', digits, digits, id)
                                       ELSE concat_ws('[.]', '[0-9]{19}', id, digits, digits) END;
BEGIN
    IF NOT coalesce(state IN ('scheduled', 'running', 'retrying'), false) THEN
        RAISE EXCEPTION 'state must be scheduled, running or retrying, got "%"', left(state, 64) USING ERRCODE = '22023';
    ELSIF wanted NOT BETWEEN 0 AND 10000 THEN
        RAISE EXCEPTION 'max_rows must be from 0 to 10000, got %', wanted USING ERRCODE = '22023';
    ELSIF after !~ ('^' || form || '$') THEN
        RAISE EXCEPTION 'after must be the page_cursor of a % job', state USING ERRCODE = '22023';
    ELSIF state = 'scheduled' THEN
        RETURN QUERY
        SELECT j.*
          FROM (SELECT * FROM queen.next_timers($2, after, wanted) n ORDER BY n.due_at, n.updated_at, n.message_id LIMIT wanted) t
         CROSS JOIN queen.scheduled_job(t.queue, t.timer_key, redacted) j
         ORDER BY j.page_cursor COLLATE "C";
    ELSE
        RETURN QUERY SELECT * FROM queen.received_jobs($1, $2, $3, after => after, max_rows => wanted, redacted => redacted);
    END IF;
END
$$;

REVOKE ALL ON FUNCTION queen.jobs(text, text, text, text, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.jobs(text, text, text, text, int, boolean) TO queen_viewer, queen_sidecar;
