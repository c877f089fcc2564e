-- Sleeps until a job has ended, or until timeout_ms milliseconds have passed. Not allowed inside a transaction block.
--
-- Then read the outcome with queen.job_result. The call looks again after a tenth of the time that it has waited, and at
-- least four times a second. It holds no snapshot while it sleeps, but occupies its connection.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned, or the id of a flow for its last job.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   consumer_group  As in queen.job_result.
--   state           Only returns the result; the value that you pass is ignored.
-- Result: state is that of queen.job_result. The call returns immediately if that is ended or unknown.
-- Errors: Those of job_result; 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative).
-- Example: CALL queen.wait_job('exports', '00000000-0000-0000-0000-000000000000', 5000);
-- Tables: Those of job_result.
-- Locks: None.
-- Read-only: yes
-- Test: CALL queen.wait_job('nowhere', :id, 0);
CREATE PROCEDURE queen.wait_job(
    queue text,
    message_id uuid,
    timeout_ms int DEFAULT 30000,
    consumer_group text DEFAULT NULL,
    INOUT state text DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_job';

REVOKE ALL ON PROCEDURE queen.wait_job(text, uuid, int, text, text) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.wait_job(text, uuid, int, text, text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
