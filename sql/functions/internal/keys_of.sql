-- Part of needed_keys and verify: returns the key of each encrypted payload in a stored value.
--
-- Arguments:
--   value         A payload, or a segment.
--   is_encrypted  Whether queen has encrypted the payload. NULL for a segment.
-- Result: The id of the key, or NULL if it is not configured. An envelope that a producer has pushed has a row only if a
--         configured key decrypts it.
-- Errors: QN010 (the keys are invalid); QN011, QN012 (the segment is damaged, or has an unknown format).
-- Example: SELECT * FROM queen.keys_of('1', false);
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.keys_of(value bytea, is_encrypted boolean)
    RETURNS TABLE (key_id text, payloads bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_keys_of';

REVOKE ALL ON FUNCTION queen.keys_of(bytea, boolean) FROM PUBLIC;
