-- Opens a flow: a set of jobs, and a last job that is pushed exactly once when all of them are completed. Returns its id.
--
-- While a member is a dead letter, the flow waits for its replay. If a member cannot be completed any more, the last job is cancelled.
--
-- The arguments describe the last job. Choose options with queen.configure_flow, add members with queen.push_to_flow, then call queen.seal_flow. The id is also the
-- message id of the last job, for queen.job_result, queen.wait_job and queen.cancel. That job gets the header
-- x-queen-flow-counts: {"total", "completed", "dead", "cancelled", "skipped", "expired", "settled"}.
--
-- Arguments:
--   queue           Queue of the last job. Dropping it cancels that job.
--   payload         Any JSON value.
--   partition       Partition name.
--   headers         A JSON object.
--   name            A text for people, up to 255 characters.
--   parent          Another flow, of which the last job is a member.
--   consumer_group  A member has ended when this group has settled it. NULL means all groups that read its partition, and
--                   the worst outcome counts.
-- Errors: Those of push for the message; 22023 (there is no such parent); QN031 (the parent has finished).
-- Example: SELECT queen.seal_flow(queen.open_flow('reports', '{"job_type": "summary", "payload": {}}', name => 'December'));
-- Tables: queen.flow, queen.flow_member, queen.watched_job (written); queen.queue (read).
-- Locks: The parent does not finish before the transaction ends.
-- Read-only: no
-- Test: SELECT queen.open_flow('last', '1');
CREATE FUNCTION queen.open_flow(
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    headers jsonb DEFAULT NULL,
    name text DEFAULT NULL,
    parent uuid DEFAULT NULL,
    consumer_group text DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_open_flow';

REVOKE ALL ON FUNCTION queen.open_flow(text, jsonb, text, jsonb, text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.open_flow(text, jsonb, text, jsonb, text, uuid, text) TO queen_producer, queen_service;
