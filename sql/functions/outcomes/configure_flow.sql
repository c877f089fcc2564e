-- Sets options of a flow that has no members yet. Returns its id.
--
-- Arguments:
--   flow_id          The id that queen.open_flow returned.
--   keep_members     Keep the outcome and the result of each member for queen.flow_members, whatever their queues' retention is.
--                    A member that is replayed before the flow ends counts as its replay does. False changes nothing.
--   stop_on_failure  False pushes the last job however the members have ended, as a report or a cleanup needs. True pushes it only if
--                    all members are completed, as in a new flow, and also turns keep_members on. NULL changes nothing.
-- Errors: 22023 (there is no such flow, or it has members or is sealed).
-- Example: SELECT queen.configure_flow(queen.open_flow('reports', '{}'), stop_on_failure => false);
-- Tables: queen.flow (written); queen.watched_job (read).
-- Locks: The flow, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.configure_flow(:flow_id);
CREATE FUNCTION queen.configure_flow(
    flow_id uuid,
    keep_members boolean DEFAULT false,
    stop_on_failure boolean DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_flow';

REVOKE ALL ON FUNCTION queen.configure_flow(uuid, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.configure_flow(uuid, boolean, boolean) TO queen_producer, queen_service;
