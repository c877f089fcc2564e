-- queen.push: stores one message in a queue when the caller's transaction commits, or later.
--
-- If the transaction or its savepoint rolls back, the message is not stored. The session keeps its pushes in memory
-- until the commit, so pushes, pops and acks of other sessions do not wait for an open transaction. All pushes of a
-- transaction to one partition are stored together and in order.
--
-- A message is a duplicate if its partition already has a message with the same transaction id within the queue's
-- dedupWindowSeconds. The push does not store a duplicate. If two transactions push the same transaction id at the same
-- time, the duplicate is found only at commit. queen then drops the duplicate without an error, and counts it in the
-- column duplicates_dropped of the view queen.queues. With unique_until => 'started', queen always decides at commit: if
-- a consumer has got the other message by then, queen stores this one, although the call has returned 'duplicate'.
--
-- The first push to a queue or partition creates this queue or partition.
--
-- With delay or deliver_at, the call creates a timer: a row of queen.timer. At that time, a background worker, the
-- sidecar (queen's HTTP server), queen.wait or queen.run_timers stores the message exactly once, and searches for
-- duplicates. Until then, queen.cancel_timer can cancel it. Without timer_key, a repeated push returns the id of the
-- first message, with the status 'duplicate', unless it asks for an earlier time.
--
-- Arguments:
--   queue           Queue name: 1 to 255 characters, not blank, no control characters.
--   payload         The message, any JSON. SQL NULL is refused; JSON null is allowed. jsonb changes spaces and the
--                   order of keys; use queen.push_batch to keep the payload byte for byte.
--   partition       Messages of an ordered partition are delivered in order, to one consumer of a group at a time. By
--                   default, all partitions are ordered except Default in a queue that was created in SQL. See the queue
--                   option parallel.
--   transaction_id  Id for finding duplicates, at most 65535 bytes. NULL means the message id.
--   trace_id        An id that consumers get unchanged.
--   headers         A JSON object that consumers get unchanged.
--   delay           Store the message this long after the call, at most queen.timer_horizon_days. Zero or a negative
--                   delay means as soon as possible after the commit.
--   deliver_at      Store the message at this time. Only one of delay and deliver_at can be given.
--   timer_key       Name of the timer, 1 to 512 bytes. If the queue has a timer with this key, the call replaces its
--                   message. Requires delay or deliver_at. NULL means the message id.
--   unique_until    Until when another message with this transaction id is a duplicate, instead of dedupWindowSeconds:
--                   'settled' (until all consumer groups have completed the message, or it is a dead letter) or
--                   'started' (until a consumer has got it). NULL means dedupWindowSeconds. Groups that have only popped
--                   from other, named partitions do not count.
-- Result: One row. partition_id and offset are NULL, because queen assigns them later. For a duplicate, the row
--         describes the message that is already stored.
-- Errors: QN001 (invalid name or timer_key); QN002 (payload is NULL, or headers are not an object); QN003 (payload
--         larger than queen.max_payload_bytes); QN004, QN005 (invalid or too long transaction id); QN009, QN010 (the
--         queue is encrypted and there is no valid encryption key); QN030 (the time is too far away); 22007 (the queue
--         has deadlines, and the header x-deadline is not a timestamp); 22023 (delay and deliver_at, or timer_key
--         without them). After an error, no message is stored.
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.ready (all at
--         commit); with delay or deliver_at only queen.timer.
-- Locks: None before the commit. During the commit, the rows of the partitions, in ascending order. With timer_key, the
--        row of the timer, until the transaction ends. With unique_until => 'started', a duplicate keeps the consumers of
--        its partition waiting during the commit, because they would otherwise miss the changes of this transaction.
CREATE FUNCTION queen.push(
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    transaction_id text DEFAULT NULL,
    trace_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL,
    delay interval DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL,
    timer_key text DEFAULT NULL,
    unique_until text DEFAULT NULL
)
    RETURNS queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10
    AS 'MODULE_PATHNAME', 'queen_push';

COMMENT ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) IS
'Stores a message in a queue when the transaction commits, or later. If the transaction rolls back, the message is not stored.
Needs no setup: the first push creates the queue and the partition.
Example: SELECT * FROM queen.push(''orders'', ''{"id": 1}'', partition => ''customer-7'', transaction_id => ''order-1'');
Example: SELECT * FROM queen.push(''reminders'', ''{"invoice": 7}'', delay => ''14 days'', timer_key => ''invoice-7'');';
REVOKE ALL ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) TO queen_producer;
