-- Older function (for programs of 0.0.1): returns '0.0.1' if this database has the behaviour of that release, and otherwise NULL.
--
-- Errors: None.
-- Example: SELECT queen.compatibility();
-- Tables: queen.compatible_release (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: configure_json since 0.2.0
CREATE FUNCTION queen.compatibility()
    RETURNS text
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_compatibility';

REVOKE ALL ON FUNCTION queen.compatibility() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.compatibility() TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
