-- Applies retention and removes unused rows. Returns the numbers of deleted messages and rows.
--
-- It works on all queues of the session's tenant, and also merges counters. queen does the same by itself in small
-- steps (see queen.run_maintenance), so call it only if queen.automatic_maintenance is off, or to do all work immediately.
-- Only those steps remove empty partitions. Each call searches the next 64 partitions of each group for unused rows.
-- Like each automatic round, it also checks the next 1,000 partitions of all tenants for lost delivery hints.
--
-- Result: A JSON object with the counts segmentsRemoved, messagesRemoved, orphansRemoved (rows that are no longer
--         needed) and processedForgotten (see queen.process_once). If another session is running maintenance, skipped
--         is true, and the call has changed nothing. The same holds during a restore and on a logical subscriber, with a
--         warning.
-- Example: SELECT queen.maintain();
-- Tables: queen.segment, queen.trimmed, queen.transaction_id, queen.cursor, queen.ready, queen.dropped_duplicate
--         (written, deleted from).
-- Locks: Pushes, pops and acks never wait for the call, even if its transaction stays open. Only a partition
--        whose retry pause the call has ended stays locked for its group.
-- Read-only: no
CREATE FUNCTION queen.maintain()
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_maintain';

REVOKE ALL ON FUNCTION queen.maintain() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.maintain() TO queen_admin, queen_sidecar;
