-- Stores messages given as a JSON array immediately, instead of at commit. Keeps payloads byte for byte.
-- Locks the partitions until the transaction ends, so call it in autocommit mode. Inside a longer transaction, use push_items.
--
-- Each call locks its partitions in the same global order, so two single calls cannot deadlock. Two transactions with
-- several calls can.
--
-- The transaction's earlier pushes to these partitions are stored first, so the order of the calls is kept.
--
-- An item is a duplicate if its partition, or an earlier item of the call, already has the same transaction id.
--
-- Arguments:
--   items  A JSON array of objects {queue, partition, payload, transactionId, traceId, headers}. queue and payload are
--          required. A misspelt key, such as transaction_id, and the further keys of push_items, such as delaySeconds, are
--          refused. Other keys are ignored. If jsonb refuses the headers, pop returns NULL for them.
-- Result: One row for each item, in order, with partition_id and offset. For a duplicate, the row contains the
--         partition and offset of the stored message.
-- Errors: QN001 (invalid name); QN002 (payload is missing, or headers are not an object); QN003 (payload larger than
--         queen.max_payload_bytes); QN004, QN005 (invalid or too long transaction id); QN008 (items is not an array of
--         such objects); QN009, QN010 (the queue is encrypted and there is no valid encryption key); 22P02 (traceId is
--         not a UUID). After an error, no message is stored.
-- Example: SELECT * FROM queen.push_batch('[{"queue": "orders", "payload": {"id": 1}}]');
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.ready (written).
-- Locks: The partitions, in ascending order, until the commit.
-- Read-only: no
CREATE FUNCTION queen.push_batch(items json)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_batch';

REVOKE ALL ON FUNCTION queen.push_batch(json) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push_batch(json) TO queen_producer, queen_service;
