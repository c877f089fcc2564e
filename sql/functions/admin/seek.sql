-- Moves a consumer group to the end of a queue or to a point in time, in one partition or all. Returns the number of partitions.
-- Use it to rewind a group, or to skip a backlog.
--
-- If the group moves forward, it skips messages. If the group moves backward, it gets messages again. The call ends the
-- group's leases in the affected partitions, and sets its count of failures there to 0. Pass either to_end or
-- to_timestamp.
--
-- A seek to the end does not skip the messages that this transaction has pushed, unless queen.flush has stored them. A seek
-- back stores them first if one creates the queue or the named partition, or has a unique key that was used before.
--
-- A seek to a time fails, and changes nothing, if an existing group would skip a message or go on without a dead letter that
-- blocks its key. Even a rewind can do that, if an older message waits for its retry. With allow_skip or to_end, a warning
-- counts them instead. Other warnings count the messages that are deleted, have open dead letters, or are older than
-- what queen.process_once remembers (docs/reference/gaps.md).
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. If the group does not exist, the call creates it.
--   to_end          If true, continue after the last message.
--   to_timestamp    Continue with the first messages stored at or after this time. A time before the first message
--                   means the beginning.
--   partition       Move the group only in this partition. NULL means all partitions.
--   allow_skip      If true, to_timestamp may skip the unprocessed messages before that time.
-- Result: The number of partitions in which the group's position was set.
-- Errors: QN001 (invalid name); QN013 (no such queue); QN014 (no such partition); QN015 (both or neither of to_end and
--         to_timestamp, or a time that would skip messages).
-- Example: SELECT queen.seek('orders', 'billing', to_timestamp => now() - interval '1 day');
-- Tables: queen.partition, queen.segment (read); queen.subscription, queen.cursor, queen.parallel_cursor,
--         queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
--        A seek in a parallel partition also stops the group's pops in all parallel partitions until then.
--        In a queue with many partitions, one lock stands for the cursors of the idle partitions that stay at their end.
-- Read-only: no
-- Test: SELECT queen.seek('orders', 'billing', to_end => true);
CREATE FUNCTION queen.seek(
    queue text,
    consumer_group text,
    to_end boolean DEFAULT NULL,
    to_timestamp timestamptz DEFAULT NULL,
    partition text DEFAULT NULL,
    allow_skip boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_seek';

REVOKE ALL ON FUNCTION queen.seek(text, text, boolean, timestamptz, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.seek(text, text, boolean, timestamptz, text, boolean) TO queen_admin, queen_sidecar, queen_service;
