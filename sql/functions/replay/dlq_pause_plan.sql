-- Pauses a running replay plan.
--
-- If the plan is moving a batch of messages, the call waits until this batch is finished. A batch has at most as many
-- messages as the plan moves in a tenth of a second.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan is not running); QN023 (the plan has expired).
-- Example: SELECT queen.dlq_pause_plan(plan_id) FROM queen.replay_plans WHERE state = 'running';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_pause_plan(:id);
CREATE FUNCTION queen.dlq_pause_plan(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_pause_plan';

REVOKE ALL ON FUNCTION queen.dlq_pause_plan(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_pause_plan(uuid) TO queen_operator, queen_sidecar;
