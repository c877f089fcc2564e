-- Returns the partitions without overlap for which commits keep waiting.
--
-- Result: A row for each, with the number of waits since a time. No rows unless the library is preloaded.
-- Errors: None.
-- Example: SELECT * FROM queen.queued_commits();
-- Tables: queen.partition, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.queued_commits()
    RETURNS TABLE (queue text, partition text, waits bigint, since timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_queued_commits';

REVOKE ALL ON FUNCTION queen.queued_commits() FROM PUBLIC;
