-- Deletes the dead letters of one message, for all consumer groups. Returns their number.
--
-- Each consumer group can have its own dead letter of a message. To delete only one dead letter, use
-- queen.dlq_delete_row.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed).
-- Example: SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq('orders') WHERE error = 'test';
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_delete(:id, 'a');
CREATE FUNCTION queen.dlq_delete(partition_id uuid, transaction_id text)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_dlq_delete';

REVOKE ALL ON FUNCTION queen.dlq_delete(uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_delete(uuid, text) TO queen_operator, queen_sidecar;
