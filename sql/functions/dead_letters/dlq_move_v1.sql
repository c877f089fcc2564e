-- queen.dlq_move_v1: replays one dead letter, which means that its message is pushed to a queue again.
--
-- The function pushes the message to the end of its own or another partition, and deletes the dead letter in the same
-- transaction. The new message gets the transaction id dlq:<id of the dead letter>, and its count of failures starts at
-- 0. If the destination queue is encrypted, the message is encrypted, too. If two calls run at the same time, one call
-- moves the message and the other returns gone. If the destination already has a message with this transaction id, the
-- dead letter stays.
--
-- The name of the function has a version number because programs depend on the form of the result. If the form changes,
-- there will be a new function.
--
-- Arguments:
--   dlq_id        Id of the dead letter.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
-- Result: {"result", "queue", "partition", "consumerGroup", "dlqId", "originalTransactionId", "messageId",
--         "transactionId", "offset"}. The values of result are moved; duplicate (the dead letter stays); gone (no such
--         dead letter, or already replayed or discarded); redacted (the dead letter stays: its payload is redacted, and
--         retention has removed the original message).
-- Errors: QN001 (invalid name); QN009, QN010 (the destination is encrypted and there is no valid encryption key; the
--         dead letter stays); QN022 (the queue has requireApproval, and the dead letter is not approved).
-- Tables: queen.dead_letter_record (deleted from); queen.dlq_event (written); the tables of queen.push_batch.
-- Locks: The dead letter, then the destination partition, until the transaction ends.
CREATE FUNCTION queen.dlq_move_v1(dlq_id uuid, to_queue text DEFAULT NULL, to_partition text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_move_v1';

COMMENT ON FUNCTION queen.dlq_move_v1(uuid, text, text) IS
'Replays a dead letter: moves its message to the end of its queue or of another queue. The result is moved, duplicate, gone or redacted.
Example: SELECT queen.dlq_move_v1(id) FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_move_v1(uuid, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_move_v1(uuid, text, text) TO queen_operator, queen_sidecar;
