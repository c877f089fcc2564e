-- queen.compatibility: returns the earlier release whose behaviour this database has.
--
-- Result: '0.0.1', or NULL for the current behaviour.
-- Errors: None.
-- Tables: queen.compatible_release (read).
-- Locks: None.
CREATE FUNCTION queen.compatibility()
    RETURNS text
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_compatibility';

COMMENT ON FUNCTION queen.compatibility() IS
'Returns ''0.0.1'' if this database has the behaviour of that release, and otherwise NULL.
Example: SELECT queen.compatibility();';
REVOKE ALL ON FUNCTION queen.compatibility() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.compatibility() TO queen_producer, queen_consumer, queen_viewer, queen_sidecar;
