-- queen.dlq_repair: replays a dead letter with a corrected payload.
--
-- The corrected message is a new message. The new message has its own id, the transaction id repair:<uuid>, and headers
-- with the ids of the original message. The dead letter keeps the original payload and gets the status replayed.
--
-- Arguments:
--   dlq_id        Id of the dead letter, which must be pending or approved. If its queue has requireApproval, another
--                 person must first approve a replay plan for this payload (argument repair of queen.dlq_plan) and
--                 destination. The repair then completes this plan.
--   payload       The new payload, any JSON.
--   reason        Why the payload was changed. Must not be blank.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
-- Result: The same as in queen.dlq_move_v1, with the additional key partitionId. The value of result is repaired.
-- Errors: QN027 (no such dead letter); QN022 (this payload is not approved); 22023 (blank reason); QN002 (payload is
--         NULL or contains "[REDACTED]"); QN003 (payload too large); QN001 (invalid name); QN009, QN010 (the
--         destination is encrypted and there is no valid encryption key).
-- Tables: queen.dead_letter_record, queen.replay_plan, queen.replay_item (updated); queen.dlq_event (written); the
--         tables of queen.push_batch.
-- Locks: The replay plan, if there is one, then the locks of queen.dlq_move_v1.
CREATE FUNCTION queen.dlq_repair(
    dlq_id uuid,
    payload json,
    reason text,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_repair';

COMMENT ON FUNCTION queen.dlq_repair(uuid, json, text, text, text) IS
'Replays a dead letter with a corrected payload, as a new message. The dead letter keeps the original payload.
Example: SELECT queen.dlq_repair(id, ''{"id": 7, "total": 12}'', ''total was text'') FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_repair(uuid, json, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_repair(uuid, json, text, text, text) TO queen_operator, queen_sidecar;
