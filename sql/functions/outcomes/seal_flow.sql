-- Lets a flow finish when all its members have ended. Returns false if it was sealed before.
--
-- Whatever stores scheduled messages also counts the members, and pushes the last job: see queen.run_timers.
--
-- Arguments:
--   flow_id  The id that queen.open_flow returned.
-- Errors: 22023 (there is no such flow). In REPEATABLE READ, 40001 if its members were counted since the snapshot.
-- Example: SELECT queen.seal_flow(queen.open_flow('reports', '{}'));
-- Tables: queen.flow (written).
-- Locks: The flow is not counted until the transaction ends. Others can add members meanwhile.
-- Read-only: no
-- Test: SELECT queen.seal_flow(:flow_id);
CREATE FUNCTION queen.seal_flow(flow_id uuid)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_seal_flow';

REVOKE ALL ON FUNCTION queen.seal_flow(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.seal_flow(uuid) TO queen_producer, queen_service;
