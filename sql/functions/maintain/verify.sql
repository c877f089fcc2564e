-- queen.verify: checks all stored data for damage.
--
-- The function decodes every segment (a compressed group of messages). The function reports gaps and overlaps of
-- offsets, cursors (positions of groups) outside of their partition, indexes with missing entries, and messages that
-- pops would not find. It also reports a restore that is not complete. The function changes nothing. Pushes, pops and
-- acks can continue during the call.
--
-- Arguments:
--   queue  Check only this queue.
-- Result: One row for each problem. No rows if everything is correct. base_offset is the first offset of the affected
--         segment, or NULL if the problem is not in a segment.
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor (read).
-- Locks: None.
CREATE FUNCTION queen.verify(queue text DEFAULT NULL)
    RETURNS TABLE (partition_id uuid, base_offset bigint, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_verify';

COMMENT ON FUNCTION queen.verify(text) IS
'Checks the stored data. Returns one row for each problem, and none if everything is correct.
Example: SELECT * FROM queen.verify(''orders'');';
REVOKE ALL ON FUNCTION queen.verify(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.verify(text) TO queen_viewer;
