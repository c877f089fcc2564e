-- Turns on options of a flow that has no members yet. Returns its id.
--
-- Arguments:
--   flow_id          The id that queen.open_flow returned.
--   keep_members     Keep the outcome and the result of each member for queen.flow_members, whatever their queues' retention is.
--                    A member that is replayed before the flow ends counts as its replay does.
--   stop_on_failure  Push the last job only if all members are completed. While one is a dead letter, the flow waits for its replay.
--                    If a member cannot be completed any more, the last job is cancelled. This turns keep_members on, too.
-- Errors: 22023 (there is no such flow, or it has members or is sealed).
-- Example: SELECT queen.configure_flow(queen.open_flow('reports', '{}'), stop_on_failure => true);
-- Tables: queen.flow (written); queen.watched_job (read).
-- Locks: The flow, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.configure_flow(:flow_id);
CREATE FUNCTION queen.configure_flow(
    flow_id uuid,
    keep_members boolean DEFAULT false,
    stop_on_failure boolean DEFAULT false
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_flow';

REVOKE ALL ON FUNCTION queen.configure_flow(uuid, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.configure_flow(uuid, boolean, boolean) TO queen_producer, queen_service;
