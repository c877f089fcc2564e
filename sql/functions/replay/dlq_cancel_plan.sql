-- Ends a replay plan before it is done. Messages that it has already replayed stay in their queues.
--
-- Messages that the plan has already replayed stay in their queues. Approved dead letters that the plan has not
-- replayed are pending again.
--
-- Arguments:
--   plan_id  Id of the replay plan, which must not have ended yet.
--   note     A note for the audit log.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan has ended); QN023 (the plan has expired).
-- Example: SELECT queen.dlq_cancel_plan(plan_id) FROM queen.replay_plans WHERE state = 'paused';
-- Tables: queen.replay_plan, queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The plan, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_cancel_plan(:id);
CREATE FUNCTION queen.dlq_cancel_plan(plan_id uuid, note text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_cancel_plan';

REVOKE ALL ON FUNCTION queen.dlq_cancel_plan(uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_cancel_plan(uuid, text) TO queen_operator, queen_sidecar;
