-- queen.ack: reports that one message was processed, or that it failed.
--
-- In an ordered partition, completing a message also completes all messages before it. In a parallel partition (queue
-- option parallel), each message is acknowledged by itself. Completed messages stay stored.
--
-- If a message of an ordered partition fails, the lease ends, and all leased messages that are not completed are
-- delivered again. In a parallel partition, only the failed message is delivered again. If the message has failed more
-- often than the queue's retryLimit allows, it becomes a dead letter, and the group continues with the next message. If
-- the queue keeps no dead letters, the message is dropped.
--
-- Without lease_id, the call can complete a message, but cannot report a failure.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   status          completed (also success, acked, ok or NULL); failed (deliver the message again and count the
--                   failure; after retryLimit retries, make it a dead letter); retry (deliver the message again without
--                   counting a failure); dlq (make the message a dead letter now).
--   consumer_group  Name of the consumer group. NULL means the group that holds lease_id or, without lease_id,
--                   __QUEUE_MODE__, the group of consumers that do not name a group.
--   lease_id        The lease under which the message was delivered. If you pass the lease, the call fails if another
--                   consumer has received the message since.
--   error           Text of the error, which the dead letter will contain. Cut at 4 KiB.
--   reason          A short word for the cause of the failure, which the dead letter will contain.
--   delay           With the status failed or retry, the time until the message is delivered again, as in queen.nack.
-- Result: One row. success tells whether the acknowledgment was accepted. If it was refused, error contains the reason,
--         but the call raises no SQL error.
-- Errors: QN001 (invalid name); 22023 (unknown status, or negative delay); 22008 (the delay is too long for a
--         timestamp); QN011 (damaged segment); QN012 (unknown segment format).
-- Tables: queen.partition, queen.segment, queen.transaction_id, queen.parallel_cursor (read); queen.cursor,
--         queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in the partition, until the transaction ends.
CREATE FUNCTION queen.ack(
    partition_id uuid,
    transaction_id text,
    status text DEFAULT 'completed',
    consumer_group text DEFAULT NULL,
    lease_id uuid DEFAULT NULL,
    error text DEFAULT NULL,
    reason text DEFAULT NULL,
    delay interval DEFAULT NULL
)
    RETURNS queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack';

COMMENT ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) IS
'Acknowledges one message as completed, failed, retry or dlq. Check success in the result.
In an ordered partition, this also completes the messages before it; settled in the result is the number of completed messages.
With the status failed or retry, a delay works as in queen.nack.
Example: SELECT a.* FROM queen.pop(''orders'', ''billing'') m,
         queen.ack(m.partition_id, m.transaction_id, ''completed'', ''billing'', m.lease_id) a;';
REVOKE ALL ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) TO queen_consumer;
