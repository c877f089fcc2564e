-- Lists the partitions of a queue page by page, sorted by name, last write or oldest unsettled message.
--
-- The cost of a page does not depend on the number of idle partitions. In contrast, the views
-- partitions and group_partitions compute all partitions of the queue before they return the first partition.
--
-- Arguments:
--   queue           Name of the queue. An unknown queue has no partitions.
--   consumer_group  Return the position of this group, and only partitions that the group reads. NULL means the slowest
--                   group in each partition, as in the view partitions.
--   sort            The order. name: by name. last_write: latest write first. lag: oldest unsettled message first,
--                   without partitions that have no unsettled messages. last_write and lag read the same partitions as
--                   queen.depths. They also search the idle ones for a prefix that 1000 or more names have.
--   after           Return only partitions whose name comes after this name. For the next page, pass the last name of
--                   the previous page.
--   max_rows        Return at most this many rows.
--   prefix          Return only partitions whose name begins with this text.
--   partition_ids   Return the partitions with these ids, in this order. The function then ignores the arguments sort, after,
--                   max_rows and prefix.
-- Result: The partitions, with the columns of the views partitions and group_partitions.
-- Errors: 22023 (queue is NULL, unknown sort, after with a sort other than name, or negative max_rows).
-- Example: SELECT partition, pending FROM queen.partition_list('orders', after => 'customer-17', max_rows => 100);
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
-- Inherits: group_partitions since 0.1.0
CREATE FUNCTION queen.partition_list(
    queue text,
    consumer_group text DEFAULT NULL,
    sort text DEFAULT 'name',
    after text DEFAULT NULL,
    max_rows int DEFAULT 1000,
    prefix text DEFAULT NULL,
    partition_ids uuid[] DEFAULT NULL
)
    RETURNS TABLE (partition text, partition_id uuid, created_at timestamptz, log_start bigint, last_offset bigint,
                   last_write_at timestamptz, oldest_message_at timestamptz, settled bigint, pending bigint, processing bigint,
                   lease_id uuid, lease_expires_at timestamptz, oldest_unsettled_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_partition_list';

REVOKE ALL ON FUNCTION queen.partition_list(text, text, text, text, int, text, uuid[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.partition_list(text, text, text, text, int, text, uuid[]) TO queen_viewer, queen_sidecar;
