-- Replays a dead letter: moves its message to the end of its queue or of another queue. The result is moved, duplicate, gone or redacted.
--
-- It pushes the message and deletes the dead letter in one transaction. The new message has the transaction id
-- `dlq:<id of the dead letter>` and no failures, and is encrypted if the destination is. The queue's option replayTo says
-- who gets it: by default only the group that has failed, or else every group. In another queue, every group gets it.
--
-- An encrypted payload stays encrypted in another queue: a new one inherits the encryption, and an existing one must have
-- the option encryptionEnabled.
--
-- Messages arrive in the order of the calls, so replay several with queen.dlq_move_all. If the replay comes after newer
-- messages of an ordered partition, the call warns, and its result has the key `warning`. The replay of a dead letter that
-- blocks its key is delivered before the newer messages.
--
-- The new message keeps its deadline. If that has passed, the call warns, because a group with the option deadlines does not
-- get the message. Its new dead letter has the old error as its last reported failure.
--
-- The name has a version number, because programs depend on the form of the result. Another form would get a new
-- function.
--
-- Arguments:
--   dlq_id        Id of the dead letter.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
-- Result: {"result", "queue", "partition", "consumerGroup", "dlqId", "originalTransactionId", "messageId",
--         "transactionId", "offset"}, and "warnings" if a group will repeat or lack messages. The values of result are:
--         - moved: the message was pushed.
--         - duplicate: the destination has a message with this transaction id, so the dead letter stays. A queue with
--           dedupWindowSeconds 0 does not check this.
--         - gone: there is no such dead letter, or it is already replayed or discarded. Of two concurrent calls, one
--           returns this.
--         - redacted: the payload is redacted, and retention has removed the original message, so the dead letter
--           stays.
-- Errors: QN001 (invalid name); QN009, QN010 (the destination is encrypted and there is no valid encryption key; the
--         dead letter stays); QN022 (the queue has requireApproval, and the dead letter is not approved, or its plan is
--         paused or canary_done); 22023 (the payload is encrypted, and to_queue is not).
-- Example: SELECT queen.dlq_move_v1(id) FROM queen.dlq_list_v2('orders', max_rows => 1);
-- Tables: queen.dead_letter_record (deleted from); queen.dlq_event, queen.replayed_failure (written); the tables of queen.push_batch.
-- Locks: The dead letter, then the destination partition, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_move_v1(:id);
CREATE FUNCTION queen.dlq_move_v1(dlq_id uuid, to_queue text DEFAULT NULL, to_partition text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_move_v1';

REVOKE ALL ON FUNCTION queen.dlq_move_v1(uuid, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_move_v1(uuid, text, text) TO queen_operator, queen_sidecar;
