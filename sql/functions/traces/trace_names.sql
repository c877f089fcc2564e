-- Lists the names of trace events with counts, the most recently used first.
--
-- The cost grows with the number of names, and with the number of events that have the returned names.
--
-- Arguments:
--   max_rows  Return at most this many rows.
--   skip      Skip this many rows first.
--   name      Return only the row of this name.
-- Result: One row for each name, with the number of its trace events, the number of their messages, and the time of the
--         last event. total is the number of all names, and is the same in each row.
-- Errors: 22023 (max_rows or skip is negative).
-- Example: SELECT trace_name, trace_count, message_count FROM queen.trace_names();
-- Tables: queen.trace_name (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.trace_names(max_rows int DEFAULT 50, skip int DEFAULT 0, name text DEFAULT NULL)
    RETURNS TABLE (trace_name text, trace_count bigint, message_count bigint, last_seen_at timestamptz, total bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 50
    AS 'MODULE_PATHNAME', 'queen_trace_names';

REVOKE ALL ON FUNCTION queen.trace_names(int, int, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.trace_names(int, int, text) TO queen_viewer, queen_sidecar;
