-- Returns how far the consumer groups of a queue are behind, and in how many partitions.
--
-- The function reads the same partitions as queen.depths, and those that it lists.
--
-- Arguments:
--   queue           Queue name.
--   prefix          List only partitions whose name begins with this text in the column partition_ids.
--   max_partitions  List at most this many partitions for each group.
--   band            List only partitions that distribution counts at this place, from 0.
-- Result: One row for each consumer group, or one row with consumer_group NULL if the queue has none. distribution contains
--         seven numbers of partitions that the group reads: those without unsettled messages, and those whose oldest unsettled
--         message is younger than 1 second, 10 seconds, 1 minute, 10 minutes, 1 hour, and older. partition_ids are the
--         partitions in which the group is furthest behind, and then those that were written last. The last four
--         columns are those of queen.depths.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (max_partitions or band is negative).
-- Example: SELECT consumer_group, pending, distribution FROM queen.group_lag('orders');
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.group_lag(queue text, prefix text DEFAULT NULL, max_partitions int DEFAULT 50, band int DEFAULT NULL)
    RETURNS TABLE (consumer_group text, pending bigint, processing bigint, oldest_unsettled_at timestamptz, distribution bigint[],
                   partition_ids uuid[], due bigint, due_since timestamptz, reason text, workers int)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_group_lag';

REVOKE ALL ON FUNCTION queen.group_lag(text, text, int, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.group_lag(text, text, int, int) TO queen_viewer, queen_sidecar;
