-- Deletes trace events that are older than the interval. Returns their number.
--
-- Trace events outlive their messages and their queue. Housekeeping deletes them only if queen.trace_days is set.
--
-- Arguments:
--   older_than  Minimum age of the trace events that are deleted.
-- Errors: 22023 (older_than is NULL).
-- Example: SELECT queen.delete_traces(interval '30 days');
-- Tables: queen.trace, queen.trace_name (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.delete_traces(older_than interval)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_delete_traces';

REVOKE ALL ON FUNCTION queen.delete_traces(interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.delete_traces(interval) TO queen_admin;
