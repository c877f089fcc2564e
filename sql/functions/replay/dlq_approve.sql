-- Approves a replay plan that another person has made.
--
-- Its dead letters change from pending to approved. Names that differ only in case, spaces or invisible characters
-- count as the same person.
--
-- Arguments:
--   plan_id  Id of the replay plan, whose state must be planned.
--   note     A note for the audit log.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN026 (the caller has made the plan, perhaps under another spelling of the name); QN021
--         (the state is not planned); QN023 (the plan has expired); QN025 (the plan has more dead letters than its
--         max_records); QN024 (the plan was changed after it was made).
-- Example: SELECT queen.dlq_approve(plan_id, 'looked at change 4711') FROM queen.replay_plans WHERE state = 'planned';
-- Tables: queen.replay_plan, queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The plan, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_approve(:id);
CREATE FUNCTION queen.dlq_approve(plan_id uuid, note text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_approve';

REVOKE ALL ON FUNCTION queen.dlq_approve(uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_approve(uuid, text) TO queen_operator, queen_sidecar;
