-- Applies retention and removes unused rows, in short transactions. Not allowed inside a transaction block.
--
-- It does only the work that is due. Background workers and the sidecar do the same, so call it in a loop only if
-- neither runs. All callers share one schedule: they process all queues and tenants every 30 seconds, or less often if
-- the search takes longer than 1.5 seconds. A round goes on until it has deleted all expired messages. It does nothing
-- if queen.automatic_maintenance is off. Unlike queen.maintain, it also removes empty partitions that nothing needs
-- (docs/guides/operate.md#housekeeping).
--
-- Arguments:
--   max_ms  Return after this many milliseconds, or earlier if there is no more work.
--   result  Only returns the result; the value that you pass is ignored.
-- Result: result is {"nextMs": milliseconds until the next work is necessary}. 0 means that there is more work now.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative).
-- Example: CALL queen.run_maintenance();
-- Tables: The same as in queen.maintain; queen.maintenance_progress (updated).
-- Locks: A push to a partition without messages may wait for the current step, which takes at most about 250 ms.
-- Read-only: no
-- Inherits: maintain since 0.1.0
CREATE PROCEDURE queen.run_maintenance(max_ms int DEFAULT 1000, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_maintenance';

REVOKE ALL ON PROCEDURE queen.run_maintenance(int, jsonb) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.run_maintenance(int, jsonb) TO queen_admin, queen_sidecar;
