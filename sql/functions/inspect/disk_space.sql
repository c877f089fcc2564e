-- Returns the free space of the disk that stores the messages.
--
-- Result: One row, or none if the file system does not tell its size. level is low if less
--         than queen.low_disk_percent of the disk is free, critical below a third of that, and otherwise ok. A disk of more
--         than 500 GB counts as 500 GB there. severity is that of the problem disk_low in queen.status, or NULL.
-- Errors: None.
-- Example: SELECT pg_size_pretty(free_bytes), level FROM queen.disk_space();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_stats since 0.5.0
-- Test: SELECT queen.disk_space();
CREATE FUNCTION queen.disk_space()
    RETURNS TABLE (free_bytes bigint, total_bytes bigint, level text, severity text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_disk_space';

REVOKE ALL ON FUNCTION queen.disk_space() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.disk_space() TO queen_viewer, queen_sidecar;
