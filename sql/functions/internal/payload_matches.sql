-- Part of other functions: returns whether the first result of a JSON path is neither missing nor false nor null.
--
-- Arguments:
--   payload  The payload.
--   path     A result of queen.payload_filter.
-- Errors: 22023 (the path needs too much memory or time for this payload).
-- Example: SELECT queen.payload_matches('{"order": 1040}', '$.order == 1040');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.payload_matches(payload jsonb, path jsonpath)
    RETURNS boolean
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_payload_matches';

REVOKE ALL ON FUNCTION queen.payload_matches(jsonb, jsonpath) FROM PUBLIC;
