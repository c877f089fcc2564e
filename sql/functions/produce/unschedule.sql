-- Ends a schedule. Returns false if there is none with this name.
--
-- Runs that are stored already stay in the queue. A worker that declares the schedule creates it again.
--
-- Arguments:
--   queue  Queue name.
--   name   Name of the schedule.
-- Result: true if the call has ended the schedule.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.unschedule('reports', 'nightly');
-- Tables: queen.timer (updated); queen.dlq_event (written).
-- Locks: Until the transaction ends, the schedule does not run, and other changes wait as for schedule.
-- Read-only: no
CREATE FUNCTION queen.unschedule(queue text, name text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_unschedule';

REVOKE ALL ON FUNCTION queen.unschedule(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.unschedule(text, text) TO queen_producer, queen_operator, queen_sidecar, queen_service;
