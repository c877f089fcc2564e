-- Stores a message in a queue when the transaction commits, or later. If the transaction rolls back, the message is not stored.
-- Use it to enqueue a job or to publish an event. It needs no setup: the first push creates the queue and the partition.
--
-- The session keeps its pushes until the commit, so other sessions do not wait for it. All pushes of a
-- transaction to one partition are stored together and in order. To read the result, write
-- `SELECT … FROM queen.push(…)`: with `SELECT (queen.push(…)).*`, PostgreSQL pushes once for each of the seven columns.
--
-- A message is a duplicate, and is not stored, if its partition has got one with the same transaction id within the
-- queue's dedupWindowSeconds. If two open transactions push the same id, the second commit drops its message without an
-- error, and the view queen.queues counts it in duplicates_dropped. With `unique_until => 'started'`, the commit
-- decides: if a consumer has got the other message by then, this one is stored although the call has returned
-- duplicate. A prepared transaction always stores it. But if the transaction itself cancels the other message, this one
-- ends with it. docs/guarantees.md says which later calls of the transaction see its pushes.
--
-- With delay or deliver_at, the call creates a timer. Until its time, the message is not in the queue and delays no
-- other. Then a background worker, the sidecar, queen.wait or queen.run_timers stores it:
-- - It is stored exactly once, never early, and usually some milliseconds late. It keeps its message id.
-- - Due messages of a partition are stored in the order of their times. One can be overtaken while a transaction
--   changes or cancels it, and for a second after the commit of a transaction that stayed open past its time. Queues
--   take turns.
-- - A repeated push with the same partition and transaction id, for the same time or up to dedupWindowSeconds later,
--   returns the first message id and the status duplicate. Other duplicates get an id of their own, and whichever is
--   due later is dropped then: pushes with a timer_key, for an earlier time, beside an uncommitted original, or above
--   READ COMMITTED.
-- - If it cannot be stored, for example without an encryption key, queen tries again every few seconds. The view
--   queen.timers has the cause in last_error.
-- - For a task that repeats, schedule the next message in the transaction that acknowledges the current one.
--
-- The commit writes a timer that has a timer_key, and the last commit wins. Only in SERIALIZABLE can
-- that commit fail with 40001, like the update of a row.
-- The status tells whether the key had a timer at the time of the call; that timer can still fire before the
-- commit. queen.timer and job_result find the new timer immediately, but views, lists and queen.job do not. These
-- calls write all such timers of the transaction earlier, and so lock them: one that changes or cancels any timer,
-- one that stores messages immediately (such as flush and push_batch), cancel_jobs, run_jobs_now, cancel_flow, erase and
-- drop_queue.
--
-- Arguments:
--   queue           Queue name: 1 to 255 characters, not blank, no control characters.
--   payload         The message, any JSON. SQL NULL is refused; JSON null is allowed. jsonb changes spaces and the
--                   order of keys; use queen.push_items to keep the payload byte for byte.
--   partition       Messages of an ordered partition are delivered in order, to one consumer of a group at a time. By
--                   default, all partitions are ordered except Default in a queue that was created in SQL. See the queue
--                   option parallel.
--   transaction_id  Id for finding duplicates: 1 to 65535 bytes, no control characters. NULL means the message id.
--   trace_id        An id that consumers get unchanged.
--   headers         A JSON object that consumers get unchanged.
--   delay           Store the message this long after the call, at most ten years or queen.timer_horizon_days. Zero or a
--                   negative delay means as soon as possible after the commit.
--   deliver_at      Store the message at this time. Only one of delay and deliver_at can be given.
--   timer_key       Name of the timer, 1 to 512 bytes, for queen.cancel_timer. If the queue has a timer with this key,
--                   the call replaces its message and time, and returns the status rescheduled. Requires delay or
--                   deliver_at. NULL means the message id.
--   unique_until    Until when another message with this transaction id is a duplicate, however long that takes:
--                   'settled' (until all groups have completed the message, or it is a dead letter) or 'started' (until
--                   a consumer has got it). Groups that have only popped from other, named partitions do not count.
--                   With delay or deliver_at, it needs a timer_key. When that message is due, it is a duplicate only if
--                   the newest one with its id has not started, and has the same payload and headers, apart from
--                   traceparent and tracestate. NULL means dedupWindowSeconds.
-- Result: One row. partition_id and offset are NULL, because queen assigns them later. For a duplicate, the row
--         describes the message that is already stored.
-- Errors: QN001 (invalid name or timer_key); QN002 (payload is NULL, or headers are not an object); QN003 (payload
--         larger than queen.max_payload_bytes); QN004, QN005 (invalid or too long transaction id); QN009, QN010 (the
--         queue is encrypted and there is no valid encryption key); QN030 (the time is too far away); 22007 (the queue
--         has deadlines, and the header x-deadline is not a timestamp); 22023 (delay and deliver_at, or timer_key
--         without them). After an error, no message is stored.
-- Example: SELECT * FROM queen.push('orders', '{"id": 1}', partition => 'customer-7', transaction_id => 'order-1');
-- Example: SELECT * FROM queen.push('reminders', '{"invoice": 7}', delay => '14 days', timer_key => 'invoice-7');
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.ready (all at
--         commit); with delay or deliver_at only queen.timer.
-- Locks: None before the commit. During the commit, the partitions, in ascending order; the option overlappingPushes
--        says whether the next push waits for the whole commit. With timer_key, also the row of the timer.
--        With `unique_until => 'started'`, a duplicate keeps the consumers of its partition waiting during
--        the commit, because they would otherwise miss the changes of this transaction.
-- Read-only: no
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

REVOKE ALL ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) TO queen_producer, queen_service;
