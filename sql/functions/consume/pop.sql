-- Delivers messages of a queue to a consumer group, under a lease. Acknowledge them with ack, ack_lease or nack.
-- A new named group starts with the oldest stored message, unless subscription_mode or the queue's defaults say otherwise.
-- A rollback undoes the pop and does not count as a failure: process messages in a savepoint, and call nack if the work fails.
--
-- An ordered partition delivers its messages in order, to one consumer of the group at a time. A parallel partition
-- delivers them to many consumers concurrently, in any order. See docs/concepts.md#ordered-and-parallel-partitions.
--
-- All messages of a call share one lease (see queen.pop_each). Those that are not acknowledged when it expires are
-- delivered again, with a higher delivery_attempt, but never while the transaction of the pop is open. A call returns at
-- most about 64 MiB, and ends its batch before a transaction id that the batch already has in that partition.
--
-- A pop leaves a message to the next one if the calling statement cannot see its transaction, so a join finds the data
-- that was committed with it. With REPEATABLE READ or SERIALIZABLE, a transaction therefore gets no message that is newer
-- than its first query. A message that a join drops is popped all the same.
--
-- After a rollback, the delivery counts neither for retryLimit nor for maxDeliveries.
-- Messages that are past their deadline or have reached maxDeliveries become dead letters, at most 100 per partition
-- and call. If one is in the middle of a batch, the batch ends before it.
--
-- The first pop subscribes the group, and later ones cannot change where it starts; queen.seek can.
-- - With subscription_mode new, the group starts now, or at its first queen.wait or pop if the queue was missing, and a
--   NOTICE says how many messages it skips.
--   It reads later partitions from their start. __QUEUE_MODE__ always starts with the oldest message.
-- - A pop without partition creates a missing queue, with a NOTICE. A pop with partition creates neither queue nor
--   partition; if the partition is missing, it subscribes only a group that skips the stored messages.
-- - Until the subscription commits, the group's other consumers get nothing. So for a first pop in a transaction block
--   that starts with the oldest message, a background worker commits it immediately, and it survives a rollback. This needs
--   a free worker slot, and a pop without partition or conflation. To subscribe a group in advance, call queen.seek.
--
-- A group with conflation gets only the newest message of each partition, even of a parallel one. When that is
-- completed or becomes a dead letter, the older ones are skipped; until then the views count them. After a failure, the
-- group gets whichever message is the newest by then. Completing an older message settles it and those before it, and
-- keeps the lease.
-- A newer message begins without failures. A replayed dead letter hides no message: the group gets the newest one first, and
-- the older, replayed one after it. A later push replaces a replay that still waits, like any other message.
--
-- Arguments:
--   queue              Queue name: 1 to 255 characters, not blank, no control characters.
--   consumer_group     Name of the consumer group. Each group receives every message. __QUEUE_MODE__ means the group of
--                      consumers that do not name a group.
--   batch              Return at most this many messages, over all partitions; at least 1.
--   partition          Read only this partition. NULL means any partition with messages.
--   max_partitions     Read at most this many partitions. 0 or less means no limit.
--   lease_seconds      Duration of the lease in seconds, 1 to 604800. NULL means the queue's leaseTime.
--   auto_ack           If true, the pop completes the messages immediately, without a lease. If the consumer then fails,
--                      the messages are lost.
--   subscription_mode  Where a new group starts: all or new. NULL means queen.default_subscription_mode. If nobody has set
--                      that, it is all.
--   subscription_from  Where a new group starts: now, or a timestamp. Overrides subscription_mode. If the one that
--                      counts is invalid, a pop that would create a group fails, and others give a WARNING.
--   jsonb_payload      If false, the column payload is NULL, which saves much of the cost of a large pop. payload_text
--                      always has the payload.
--   conflation         If true, a new group conflates. Later pops cannot change that, unless the group has so far read
--                      or was moved only in named, ordered partitions. A group that queen.seek has created for all
--                      partitions does not conflate. Not for __QUEUE_MODE__, nor with auto_ack.
-- Result: The messages, partition by partition. No rows if no message can be delivered now.
-- Errors: QN001 (invalid name); 22023 (batch below 1, lease_seconds out of range, unknown subscription_mode, or
--         conflation for __QUEUE_MODE__ or with auto_ack); 22007 (invalid subscription_from); QN010 (a message is
--         encrypted and the keys are invalid or lack its key;
--         the call takes no lease and counts no delivery); QN011, QN012 (the named
--         partition has a damaged segment or one of an unknown format; a pop without partition skips the damaged
--         partition for a minute, with a WARNING).
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop('orders', 'billing', subscription_mode => 'all');
-- Tables: queen.queue, queen.partition, queen.segment (read); queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in each ordered partition that the call reads, and the delivered messages of a parallel
--        one, until the transaction ends. The call skips what another transaction has locked. A pop that subscribes the
--        group also locks the group.
-- Read-only: no
-- Test: SELECT queen.pop('orders', 'billing');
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

REVOKE ALL ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) TO queen_consumer, queen_service;
