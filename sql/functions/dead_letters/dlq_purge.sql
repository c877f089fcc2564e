-- Deletes all dead letters of a queue, or those of one of its consumer groups. Returns their number.
--
-- It deletes them whatever their status is. The queue is required, so no call can delete the dead letters of all
-- queues.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Delete only dead letters of this consumer group.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed);
--         QN001 (invalid name).
-- Example: SELECT queen.dlq_purge('orders', 'billing');
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_purge('nowhere');
CREATE FUNCTION queen.dlq_purge(queue text, consumer_group text DEFAULT NULL)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_purge';

REVOKE ALL ON FUNCTION queen.dlq_purge(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_purge(text, text) TO queen_admin, queen_sidecar;
