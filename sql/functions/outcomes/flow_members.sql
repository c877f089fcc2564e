-- Returns what became of each member of a flow with the option keep_members, in the order in which they were added.
--
-- A member that the flow has counted as completed stays so, also after a seek or the drop of its group, and only a later result replaces
-- its result. Other members show the present, so a later replay or seek changes them, although the counts of a finished flow stay.
-- The list lasts for seven days after the flow's end, and for as long as its last job is unfinished or an open dead letter.
--
-- Arguments:
--   flow_id   The id that queen.open_flow returned, or the message id of its last job, also after a replay.
--   redacted  As in queen.job_result.
-- Result: message_id and queue are those of the push. The other columns are as in queen.job_result, for the flow's groups.
-- Errors: 22023 (there is no such flow, or it does not keep its members); QN011 (damaged segment).
-- Example: SELECT outcome, result FROM queen.flow_members(queen.configure_flow(queen.open_flow('reports', '{}'), keep_members => true));
-- Tables: Those of job_result; queen.flow, queen.flow_member, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.flow_members(:flow_id);
CREATE FUNCTION queen.flow_members(
    flow_id uuid,
    redacted boolean DEFAULT false
)
    RETURNS TABLE (message_id uuid, queue text, state text, outcome text, result jsonb, result_text text, result_error text, error text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_flow_members';

REVOKE ALL ON FUNCTION queen.flow_members(uuid, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.flow_members(uuid, boolean) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
