-- Counts the jobs that queen.list_jobs finds, by state.
--
-- Arguments:
--   filter    As in queen.list_jobs.
--   max_ms    Stop after this many milliseconds. NULL means no limit.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"scheduled", "waiting", "running", "retrying", "total", "isComplete"}. If the time was not enough, isComplete is
--         false, and there may be more jobs in each state.
-- Errors: Those of list_jobs.
-- Example: SELECT queen.count_jobs('{"queue": "emails", "job": "send_email"}');
-- Tables: Those of list_jobs.
-- Locks: None.
-- Read-only: yes
-- Inherits: jobs since 0.3.0
CREATE FUNCTION queen.count_jobs(
    filter jsonb,
    max_ms int DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_count_jobs';

REVOKE ALL ON FUNCTION queen.count_jobs(jsonb, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.count_jobs(jsonb, int, boolean) TO queen_viewer, queen_sidecar, queen_service;
