-- Sends the corrected payload of a replay plan, with the plan's reason and destination. That completes the plan.
--
-- Arguments:
--   plan_id  Id of a plan that was made with the argument repair.
-- Result: The same as in queen.dlq_repair.
-- Errors: QN020 (no such plan); QN021 (the plan has ended, is not for a repair, or has kept only the hash: use
--         queen.dlq_repair then); QN022 (it needs an approval); QN023 (it has expired); QN024 (it was changed); QN027 (its
--         dead letter is deleted, replayed or discarded); QN028 (it is overtaken, and the plan does not allow that);
--         QN009, QN010 (a key is missing or invalid).
-- Example: SELECT queen.dlq_send_repair(plan_id) FROM queen.replay_plans WHERE state = 'approved';
-- Tables: Those of queen.dlq_repair.
-- Locks: The plan, then the locks of queen.dlq_move_v1.
-- Read-only: no
-- Test: SELECT queen.dlq_send_repair(:id);
CREATE FUNCTION queen.dlq_send_repair(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_send_repair';

REVOKE ALL ON FUNCTION queen.dlq_send_repair(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_send_repair(uuid) TO queen_operator, queen_sidecar;
