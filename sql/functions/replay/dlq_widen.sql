-- Continues a replay plan that has stopped after its canary.
--
-- The plan replays the remaining messages at the same rate.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan has not stopped after its canary); QN023 (the plan has expired); QN024
--         (the plan was changed after it was made or approved); QN025 (the plan has more dead letters than its
--         max_records).
-- Example: SELECT queen.dlq_widen(plan_id) FROM queen.replay_plans WHERE state = 'canary_done';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_widen(:id);
CREATE FUNCTION queen.dlq_widen(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_widen';

REVOKE ALL ON FUNCTION queen.dlq_widen(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_widen(uuid) TO queen_operator, queen_sidecar;
