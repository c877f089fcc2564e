-- Reads the messages of a partition in order, starting at an offset, without consuming them.
--
-- The function takes no lease and changes no group's position, so it is useful for audits and exports.
--
-- Arguments:
--   partition_id  Id of the partition.
--   from_offset   First offset to return. If retention has deleted this message, the first row is the oldest stored
--                 message. 0 means the beginning of the partition.
--   max_rows      Return at most this many rows.
-- Result: The messages in the order of their offsets. No rows if the partition does not exist.
-- Errors: 22023 (from_offset or max_rows is negative); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT r.* FROM queen.partitions p, queen.read(p.partition_id, 0) r WHERE p.queue = 'orders';
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.read(:id, 0);
CREATE FUNCTION queen.read(partition_id uuid, from_offset bigint, max_rows int DEFAULT 100)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_read';

REVOKE ALL ON FUNCTION queen.read(uuid, bigint, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.read(uuid, bigint, int) TO queen_viewer;
