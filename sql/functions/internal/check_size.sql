-- Part of other functions: gives an argument of a function in SQL the limit that it has in the functions in Rust.
--
-- Arguments:
--   argument  Name of the caller's argument.
--   bytes     The size of a text, or NULL.
--   elements  The length of an array, or NULL.
-- Errors: QN019 (too large).
-- Example: SELECT queen.check_size('queue', octet_length('orders'));
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.check_size(argument text, bytes int DEFAULT NULL, elements int DEFAULT NULL)
    RETURNS void
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_check_size';

REVOKE ALL ON FUNCTION queen.check_size(text, int, int) FROM PUBLIC;
