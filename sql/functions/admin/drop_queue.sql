-- Deletes a queue with its messages, timers, consumer groups and dead letters. Returns false if there was nothing to delete.
--
-- After the commit, the data cannot be restored. If another transaction has pushed to the queue and commits later, the
-- commit creates the queue again, like any first push. The earlier pushes of this transaction are deleted, too: if it has any
-- for the queue, the call first stores its pushes, as queen.flush does.
--
-- Arguments:
--   queue  Queue name.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed);
--         QN001 (invalid name); 22023 (the transaction is REPEATABLE READ or SERIALIZABLE).
-- Example: SELECT queen.drop_queue('orders');
-- Tables: All tables of schema queen (deleted from); queen.dlq_event (written).
-- Locks: The timers, then the queue, then its cursors, then its partitions, in ascending order, until the transaction
--        ends. The call waits for running pops, acks, pushes and maintenance of the queue, and new pushes, pops and acks
--        wait for the call. If it has to wait, it lets go after half of deadlock_timeout and begins again, so that they do not
--        fail. After 30 seconds of that, it waits longer each time.
-- Read-only: no
-- Test: SELECT queen.drop_queue('nowhere');
CREATE FUNCTION queen.drop_queue(queue text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_drop_queue';

REVOKE ALL ON FUNCTION queen.drop_queue(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.drop_queue(text) TO queen_admin, queen_sidecar;
