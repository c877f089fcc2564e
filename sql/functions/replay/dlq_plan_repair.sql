-- Shows what the repair of a replay plan changes, for the approver.
--
-- If the dead letter is redacted, or encrypted by the option deadLetterPayload, viewers see only the allowed values of
-- both payloads. Roles that may call queen.dlq_move_v1 see the whole corrected payload, and the audit log records that as
-- payload_revealed.
--
-- Arguments:
--   plan_id   Id of the replay plan.
--   redacted  If true, redact the payloads even if the caller may read them.
-- Result: One row, or none if the plan is not for a repair.
--         - original, repaired: the texts of both payloads, NULL if their key is missing. repaired is also NULL if the plan
--           has ended or has kept only the hash.
--         - difference: their unified diff, with one value on each line. NULL if one is NULL or longer than 1 MiB.
--         - is_redacted: values are hidden from the caller, so the difference may lack changes.
-- Errors: QN020 (no such plan); QN024 (the payload is not the planned one); QN010 (it is encrypted and the keys are invalid).
-- Example: SELECT r.difference FROM queen.replay_plans p, queen.dlq_plan_repair(p.plan_id) r WHERE p.state = 'planned';
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.queue (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_repair(:id);
CREATE FUNCTION queen.dlq_plan_repair(plan_id uuid, redacted boolean DEFAULT false)
    RETURNS TABLE (dlq_id uuid, original text, repaired text, difference text, is_redacted boolean)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_dlq_plan_repair';

REVOKE ALL ON FUNCTION queen.dlq_plan_repair(uuid, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_repair(uuid, boolean) TO queen_viewer, queen_sidecar;
