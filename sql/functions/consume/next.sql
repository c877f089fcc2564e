-- Completes the messages of a lease, waits for new messages, and delivers them. Pass the lease_id of the previous call.
-- Returns lease_id, messages and completed. Report failed messages with queen.nack before the next call.
-- Not allowed inside a transaction block.
--
-- A simple consumer needs only this procedure. The lease is completed in the transaction that delivers the next
-- messages. In an ordered partition, a failure ends the lease, so before queen.nack, complete the earlier messages with
-- queen.ack. Give back each message that you skip with the status release, or the next call can complete it: see
-- docs/guides/consume.md#batches.
--
-- After a call that has returned fewer messages than batch, the next one first sleeps for gather_ms, and the group's
-- other consumers with it. When a message arrives in an empty queue, it waits 0.75 × gather_ms for more. Batches need
-- less CPU time and disk space per message than single pops.
--
-- Like queen.wait, it occupies its connection while it sleeps. A new group starts where queen.pop would start it: by
-- default, at the oldest stored message.
--
-- Arguments:
--   queue           The same as in queen.pop.
--   consumer_group  The same as in queen.pop.
--   lease_id        The lease whose messages to complete, or NULL.
--   messages        Only returns the result; the value that you pass is ignored.
--   completed       Only returns the result; the value that you pass is ignored.
--   batch           Return at most this many messages, over all partitions; at least 1.
--   lease_seconds   The same as in queen.pop.
--   timeout_ms      Wait at most this many milliseconds for a message.
--   gather_ms       Let messages gather for this many milliseconds, 0 to 999. 0, or a batch of 1, delivers each message immediately.
--                   NULL means 4, or 2 if the previous call has returned at least 8 messages.
-- Result: lease_id is the lease of the delivered messages, or NULL if there was no message. messages is a JSON array with
--         an object for each message, which has partition, partition_id, offset, message_id, transaction_id, payload,
--         headers, created_at, delivery_attempt and failures, as in type queen.message. completed is the number of
--         messages that the call has completed: 0 if the lease had ended or expired, and NULL without a lease.
-- Errors: Those of queen.pop; 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative,
--         or gather_ms is not between 0 and 999). If the call fails, the messages of the lease are either completed or still leased.
-- Example: CALL queen.next('orders', 'billing', batch => 10, timeout_ms => 5000);
-- Tables: Those of queen.ack_lease, queen.pop and queen.wait.
-- Locks: Those of queen.ack_lease and queen.pop. None while it sleeps. It holds a snapshot for at most gather_ms.
-- Read-only: no
-- Test: CALL queen.next('orders', 'billing', timeout_ms => 0);
CREATE PROCEDURE queen.next(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    INOUT lease_id uuid DEFAULT NULL,
    INOUT messages json DEFAULT NULL,
    INOUT completed bigint DEFAULT NULL,
    batch int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    timeout_ms int DEFAULT 30000,
    gather_ms int DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_next';

REVOKE ALL ON PROCEDURE queen.next(text, text, uuid, json, bigint, int, int, int, int) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.next(text, text, uuid, json, bigint, int, int, int, int) TO queen_consumer, queen_service;
