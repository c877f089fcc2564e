-- Returns the trace events of one message, oldest first.
--
-- Arguments:
--   partition_id    Partition of the message, even if it no longer exists.
--   transaction_id  Transaction id of the message.
-- Result: One row for each trace event.
-- Errors: 22023 (an argument is NULL).
-- Example: SELECT t.* FROM queen.partitions p, queen.traces(p.partition_id, 'order-1') t WHERE p.queue = 'orders';
-- Tables: queen.trace (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.traces(:id, 'a');
CREATE FUNCTION queen.traces(partition_id uuid, transaction_id text)
    RETURNS SETOF queen.trace_event
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_traces';

REVOKE ALL ON FUNCTION queen.traces(uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.traces(uuid, text) TO queen_viewer, queen_sidecar;
