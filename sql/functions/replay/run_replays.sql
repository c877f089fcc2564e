-- Runs the replay plans that have been started, for the given milliseconds. Not allowed inside a transaction block.
--
-- It commits after each batch. Background workers and the sidecar do the same work, so call it in a loop only if
-- neither runs. Several sessions can: together they keep to each plan's rate, and no message is replayed twice or lost,
-- even if a call is interrupted.
--
-- Arguments:
--   max_ms       Return after this many milliseconds, or earlier if no plan is running.
--   all_tenants  If true, run the plans of all tenants instead of those of the session's tenant. Only for roles that
--                may set queen.tenant.
--   result       Only returns the result; the value that you pass is ignored.
-- Result: result: {"handled": number of dead letters that were replayed, failed or skipped, "running": whether there is
--         more to do}.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative); 42501 (all_tenants
--         without the right to set queen.tenant).
-- Example: CALL queen.run_replays(1000);
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record (updated); queen.dlq_event (written); the
--         tables of queen.push_batch.
-- Locks: One plan, then its dead letters, then the destination partitions, until the batch is committed. A batch that
--        waits 50 ms for a lock is undone, and tried again later.
-- Read-only: no
-- Test: CALL queen.run_replays(0);
CREATE PROCEDURE queen.run_replays(max_ms int DEFAULT 1000, all_tenants boolean DEFAULT false, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_replays';

REVOKE ALL ON PROCEDURE queen.run_replays(int, boolean, jsonb) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.run_replays(int, boolean, jsonb) TO queen_operator, queen_sidecar;
