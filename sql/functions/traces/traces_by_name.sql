-- Returns the trace events with one name, newest first.
--
-- The events can belong to different messages. The order is stable, so you can get the next page with skip.
--
-- Arguments:
--   name      The trace name, compared by bytes.
--   max_rows  Return at most this many rows.
--   skip      Skip this many rows first.
-- Result: One row for each trace event.
-- Errors: 22023 (name is NULL, or max_rows or skip is negative).
-- Example: SELECT created_at, queue, transaction_id, event_type, data FROM queen.traces_by_name('order-1');
-- Tables: queen.trace, queen.trace_name (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.traces_by_name(name text, max_rows int DEFAULT 100, skip int DEFAULT 0)
    RETURNS SETOF queen.trace_event
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_traces_by_name';

REVOKE ALL ON FUNCTION queen.traces_by_name(text, int, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.traces_by_name(text, int, int) TO queen_viewer, queen_sidecar;
