-- Declares a schedule for as long as a worker runs. The job libraries call it; other programs use queen.schedule.
--
-- Call it when the worker starts, and again after again_in seconds. Without calls, the schedule ends after two runs.
--
-- If workers declare it differently, the version that has started last holds, until its workers have stopped or are silent
-- (see queen.report_worker). A worker that starts beside others of its version is as old as they are. When a worker gets its
-- schedule back, one run makes up for its missed times, unless the other version has run less than half an interval before.
--
-- Arguments:
--   worker     Name of the worker, as in queen.report_worker.
--   is_start   True until one call of this worker for the schedule has succeeded.
--   queue      Queue name.
--   name       Name of the schedule in this queue.
--   cron       As in queen.schedule.
--   payload    Any JSON value.
--   partition  Partition name.
--   headers    A JSON object.
-- Result: One row. status is created, changed, unchanged, or superseded while a newer version holds.
-- Errors: Those of schedule, if it creates or changes one. The renewal of an unchanged schedule waits for no other change.
-- Example: SELECT * FROM queen.keep_schedule('web-1 4711', true, 'reports', 'weekly', '@weekly', '{"job_type": "report", "payload": {}}');
-- Tables: queen.timer, queen.worker_claim (written); queen.queue, queen.worker_report (read).
-- Locks: Those of schedule.
-- Read-only: no
-- Inherits: schedule since 0.3.0
CREATE FUNCTION queen.keep_schedule(
    worker text,
    is_start boolean,
    queue text,
    name text,
    cron text,
    payload jsonb,
    partition text DEFAULT 'Default',
    headers jsonb DEFAULT NULL
)
    RETURNS TABLE (status text, next_run_at timestamptz, again_in double precision)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_keep_schedule';

REVOKE ALL ON FUNCTION queen.keep_schedule(text, boolean, text, text, text, jsonb, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.keep_schedule(text, boolean, text, text, text, jsonb, text, jsonb) TO queen_producer, queen_service;
