-- Part of the views queues and consumer_groups: counts the messages of a queue by state, in total or for one consumer group.
--
-- The function reads the last offset and the group's position in the same partitions as queen.depths, but no messages.
-- The function always sees the latest committed state, even in a REPEATABLE READ transaction.
--
-- Arguments:
--   of_qid  Internal id of the queue.
--   of_gid  Internal id of the consumer group. NULL counts for the queue as a whole: in each partition, the function
--           uses the slowest named group. If no named group reads the partition, the function uses __QUEUE_MODE__, the
--           group of consumers that do not name a group. If no group reads the partition, all messages are pending.
-- Result: The same counts as in the views. All counts are NULL if the queue belongs to another tenant.
-- Example: SELECT pending FROM queen.depth(1, NULL);
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
-- Inherits: queues, consumer_groups since 0.1.0
CREATE FUNCTION queen.depth(of_qid bigint, of_gid bigint, OUT partitions bigint, OUT messages bigint, OUT pending bigint,
                            OUT processing bigint, OUT oldest_pending_at timestamptz, OUT partitions_with_lag bigint,
                            OUT total_lag bigint, OUT oldest_unsettled_at timestamptz, OUT active_leases bigint,
                            OUT leased_partitions bigint, OUT settled bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_depth';

REVOKE ALL ON FUNCTION queen.depth(bigint, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.depth(bigint, bigint) TO queen_viewer, queen_sidecar;
