-- queen.run_timers: stores the scheduled messages whose time has come, in short transactions.
--
-- The background workers (which need shared_preload_libraries) and the sidecar, queen's HTTP server, do the same work.
-- queen.wait does it if no background worker runs. Call the function in a loop only if you use none of them. Any number
-- of sessions can call it: each message is stored exactly once, even if a call is interrupted. The function does nothing
-- if queen.fire_timers is off.
--
-- Arguments:
--   max_ms       Return after this many milliseconds, or earlier if no message is due.
--   all_tenants  If true, store the messages of all tenants instead of those of the session's tenant. Only for roles
--                that may set queen.tenant.
--   result       Output only. The value that you pass is ignored.
-- Result: result is {"nextMs": milliseconds until the next call is useful}. 0 means that more messages are due now.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative); 42501 (all_tenants
--         without the right to set queen.tenant).
-- Tables: queen.timer (read, updated, deleted from); the tables of queen.push_batch.
-- Locks: The rows of the timers, then the partitions in ascending order, until the messages are committed. The function
--        waits at most 50 ms for a partition, and then tries again later.
CREATE PROCEDURE queen.run_timers(max_ms int DEFAULT 1000, all_tenants boolean DEFAULT false, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_timers';

COMMENT ON PROCEDURE queen.run_timers(int, boolean, jsonb) IS
'Stores the scheduled messages whose time has come. Not allowed inside a transaction block.
Example: CALL queen.run_timers();';
REVOKE ALL ON PROCEDURE queen.run_timers(int, boolean, jsonb) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.run_timers(int, boolean, jsonb) TO queen_operator, queen_sidecar;
