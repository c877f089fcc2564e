-- Replays a dead letter with a corrected payload, as a new message. The dead letter keeps the original payload.
--
-- The new message has its own id, the transaction id `repair:<uuid>`, and headers with the ids of the original. A
-- consumer that passes the original's id to queen.process_once skips it if it has processed the original. The dead
-- letter gets the status replayed, and the audit log the hashes of both payloads.
--
-- If the queue has requireApproval, first call queen.dlq_plan with the argument repair. After the approval, call
-- queen.dlq_send_repair, or pass the same payload, byte for byte, and the same destination. The repair completes the plan.
--
-- Arguments:
--   dlq_id        Id of the dead letter, which must be pending or approved.
--   payload       The new payload, any JSON.
--   reason        Why the payload was changed. Must not be blank.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
--   if_overtaken  What to do if the repair would come after newer messages of its key: refuse, or replay. If the repair
--                 completes an approved plan, the plan's value applies.
-- Result: The same as in queen.dlq_move_v1, with the key partitionId and without warning. The value of result is repaired.
-- Errors: QN028 (the dead letter is overtaken);
--         QN027 (no such dead letter, or it is replayed or discarded); QN022 (this payload is not approved); 22023
--         (blank or too long reason; or the dead letter is encrypted, and to_queue is not);
--         QN002 (payload is NULL or contains `[REDACTED]`: get the missing values from the producer;
--         or the failed group's subscribers ignore the event's type); QN003 (payload too large); QN001 (invalid name); QN009, QN010 (the destination is encrypted and there is no
--         valid encryption key).
-- Example: SELECT queen.dlq_repair(id, '{"id": 7, "total": 12}', 'total was text') FROM queen.dlq('orders', max_rows => 1);
-- Tables: queen.dead_letter_record, queen.replay_plan, queen.replay_item (updated); queen.dlq_event (written); the
--         tables of queen.push_batch.
-- Locks: The replay plan, if there is one, then the locks of queen.dlq_move_v1.
-- Read-only: no
-- Test: SELECT queen.dlq_repair(:id, '1', 'reason');
CREATE FUNCTION queen.dlq_repair(
    dlq_id uuid,
    payload json,
    reason text,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL,
    if_overtaken text DEFAULT 'refuse'
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_repair';

REVOKE ALL ON FUNCTION queen.dlq_repair(uuid, json, text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_repair(uuid, json, text, text, text, text) TO queen_operator, queen_sidecar;
