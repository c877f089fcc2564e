-- Decodes the bytes of one stored segment. A damaged segment raises an error that names the place of the damage.
--
-- The table queen.segment contains the segments. The function checks the format version, the tables and the checksum
-- before it returns messages. Only queen_admin may call this function, because forged bytes could make it use a lot of
-- memory.
--
-- Arguments:
--   segment  The bytes of the segment.
-- Result: The messages in the segment, in order. If segment is NULL, there are no rows.
-- Errors: QN011 (damaged segment; the error names the place); QN012 (unknown segment format); 22023 (the uncompressed
--         size exceeds queen.max_payload_bytes plus 32 MiB, but queen never writes such a segment).
-- Example: SELECT f.* FROM queen.segment s, queen.decode_segment(s.data) f LIMIT 10;  -- as the owner of the tables
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.decode_segment(NULL);
CREATE FUNCTION queen.decode_segment(segment bytea)
    RETURNS SETOF queen.frame
    LANGUAGE c IMMUTABLE STRICT PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_decode_segment';

REVOKE ALL ON FUNCTION queen.decode_segment(bytea) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.decode_segment(bytea) TO queen_admin;
