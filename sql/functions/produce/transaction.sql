-- Pushes and acknowledges messages in one call. If an operation fails, success is false, and nothing is pushed or completed.
-- A service needs the permission for each operation. Other callers need both queen_producer and queen_consumer.
--
-- It is for programs that send JSON. In SQL, use queen.pop, queen.push and queen.ack in one transaction instead.
--
-- A failed operation raises no error, so the caller's transaction can continue. A push fails if it is a duplicate. An
-- acknowledgment needs a leaseId, or its lease among requiredLeases. To repeat a call safely, give each push a transactionId.
--
-- In an ordered partition, a completion behind a failed message settles nothing, and its message comes again. If the call also has
-- pushes or timers, it therefore records only its failures, and answers with the reason ack_rejected.
--
-- Arguments:
--   operations  A JSON array of operations, or an object {"operations": [...], "requiredLeases": [...]}. An operation
--               is {"type": "push", "items": [...]}, with items as in queen.push_batch, or {"type": "ack",
--               "transactionId", "partitionId", "status", "consumerGroup", "leaseId", "error"}, with the further keys
--               of queen.ack_batch. The object can also have a list timers, with operations as in queen.timers_json.
-- Result: {"transactionId", "success", "results": [...]}. After a failure, success is false, results is empty, and
--         reason and error describe the cause. The result of an acknowledgment has settled and noop, as in queen.ack.
-- Errors: QN008 (operations has the wrong form, or its key kv is not empty); QN029 (invalid timers); 22023 (an
--         acknowledgment has no lease, an unknown status, or an error without a status); 42501 (the caller lacks a permission, or one of the two roles).
-- Example: SELECT queen.transaction('[{"type": "push", "items": [{"queue": "invoices", "payload": {"order": 1}}]}]');
-- Tables: The tables of queen.push_batch, queen.ack and queen.timers_json.
-- Locks: First the timers, then the groups' cursors (their positions), then the destination partitions, each in
--        ascending order, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.transaction(operations json)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_transaction';

REVOKE ALL ON FUNCTION queen.transaction(json) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.transaction(json) TO queen_producer, queen_consumer, queen_service;
