-- Returns what became of a job: its state, outcome, result, progress and last error.
--
-- It writes nothing, and works on a standby. The id leads to the message that does the job: the original of a duplicate,
-- the timer that has replaced a scheduled one, or the replay or repair of a dead letter.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned, or the id of a flow for its last job.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__ if the queue has it. Otherwise the job has ended when
--                   all its groups have settled it, and the worst outcome counts. For a group that does not exist, the job waits.
--   redacted        If true, redact result, progress and payload as queen.messages does.
-- Result: One row.
--         - state: scheduled, waiting, running, ended, or unknown if the queue has no such message. That is also so before
--           another transaction's push has committed, and after retention.
--         - outcome: for a job that has ended, completed, cancelled, skipped, expired, dead, or settled if queen does not
--           know. ended_by names who has cancelled or skipped it.
--         - result, result_text: what the consumer has stored with the completion. result is NULL if jsonb cannot hold it.
--         - result_error: why a job that was meant to have a result has none.
--         - progress: the last value of queen.set_progress.
--         - error: the last failure of a job that is retried, or that of its dead letter.
--         - attempts, started_at, ended_at: NULL where queen does not know, as for a job that was completed without a result.
--         - payload_text, traceback: only if the job was pushed with the header "x-show-payload": true. If a traceback is
--           hidden, so are the lines of error from "caused by: " on.
-- Errors: QN001 (invalid name); QN011 (damaged segment).
-- Example: SELECT r.state, r.outcome, r.result FROM queen.push('exports', '{}') p, queen.job_result('exports', p.message_id) r;
-- Tables: Those of job_state; queen.outcome, queen.job_value, queen.failed_attempt, queen.cancelled_timer, queen.kept_outcome (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job_result('nowhere', :id);
CREATE FUNCTION queen.job_result(
    queue text,
    message_id uuid,
    consumer_group text DEFAULT NULL,
    redacted boolean DEFAULT false,
    OUT state text, OUT outcome text, OUT result jsonb, OUT result_text text, OUT result_error text, OUT progress jsonb,
    OUT error text, OUT attempts int, OUT enqueued_at timestamptz, OUT started_at timestamptz, OUT ended_at timestamptz,
    OUT ended_by text, OUT payload_text text, OUT traceback text
)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_job_result';

REVOKE ALL ON FUNCTION queen.job_result(text, uuid, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job_result(text, uuid, text, boolean) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
