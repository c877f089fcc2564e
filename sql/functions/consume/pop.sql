-- queen.pop: delivers messages of a queue to a consumer group, under a lease.
--
-- An ordered partition delivers its messages in order, starting with the first one that the group has not completed,
-- and to one consumer of the group at a time. A parallel partition (queue option parallel) delivers them in any order,
-- to many consumers at once. By default, the partition Default of a queue that was created in SQL is parallel.
--
-- Acknowledge the messages with queen.ack, queen.ack_batch, queen.ack_lease or queen.nack. If messages are not
-- acknowledged before the lease expires, they are delivered again. All messages of one call share one lease_id.
--
-- The first pop of a group on a queue subscribes the group. With subscription_mode new, the group skips the messages
-- that are already stored, and PostgreSQL sends a NOTICE about this. If a partition is created later, the group reads
-- it from its start. The group __QUEUE_MODE__ always starts with the oldest message.
--
-- A pop without partition creates the queue if it does not exist. A pop with partition creates neither queue nor
-- partition, but subscribes the group.
--
-- If the transaction rolls back, the pop has no effect, and the delivery does not count towards retryLimit or
-- maxDeliveries. If you process messages in the transaction of the pop, do the work in a savepoint, and call queen.nack
-- if it fails. The lease cannot expire during the transaction of the pop.
--
-- Arguments:
--   queue              Queue name: 1 to 255 characters, not blank, no control characters.
--   consumer_group     Name of the consumer group. Each group receives every message. __QUEUE_MODE__ means the group of
--                      consumers that do not name a group.
--   batch              Return at most this many messages, over all partitions; at least 1.
--   partition          Read only this partition. NULL means any partition with messages.
--   max_partitions     Read at most this many partitions. 0 or less means no limit.
--   lease_seconds      Duration of the lease in seconds, 1 to 604800. NULL means the queue's leaseTime.
--   auto_ack           If true, the pop completes the messages at once, without a lease. If the consumer then fails,
--                      the messages are lost.
--   subscription_mode  Where a new group starts: all or new. NULL means queen.default_subscription_mode, which is new
--                      by default.
--   subscription_from  Where a new group starts: now, or a timestamp. Overrides subscription_mode.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload. The value false
--                      avoids the conversion of payloads to jsonb, which is about half the cost of a large pop.
--   conflation         If true, and this call subscribes the group, the group conflates: it gets only the newest
--                      message of each partition, and completing that message completes all messages before it. A group
--                      can never change between conflating and not conflating. Conflation is not allowed for
--                      __QUEUE_MODE__ or with auto_ack, and the argument has no effect on a group that is already
--                      subscribed.
-- Result: The messages, partition by partition. No rows if no message can be delivered now.
-- Errors: QN001 (invalid name); 22023 (batch below 1, lease_seconds out of range, unknown subscription_mode, or
--         conflation for __QUEUE_MODE__ or with auto_ack); 22007 (invalid subscription_from); QN010 (invalid encryption
--         keys); QN011, QN012 (the named partition has a damaged segment or one of an unknown format; a pop without
--         partition skips the damaged partition for a minute, with a WARNING).
-- Tables: queen.queue, queen.partition, queen.segment (read); queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in each partition that the call reads, until the transaction ends. The cursor is the
--        group's position in the partition. If another transaction has locked the cursor, the call skips the partition
--        instead of waiting. The first pop of a group on a queue also locks the group, so that other pops of the group
--        return no messages of this queue until the transaction ends.
CREATE FUNCTION queen.pop(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop';

COMMENT ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) IS
'Delivers messages of a queue to a consumer group, under a lease. Acknowledge them with ack, ack_lease or nack.
A new named group receives only messages stored after its first pop, unless subscription_mode => ''all''.
A rollback undoes the pop and does not count as a failure: process messages in a savepoint, and call nack if the work fails.
Example: SELECT * FROM queen.pop(''orders'', ''billing'', batch => 10, subscription_mode => ''all'');';
REVOKE ALL ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) TO queen_consumer;
