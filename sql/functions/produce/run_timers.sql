-- Stores the scheduled messages whose time has come, and counts the members of flows. Not allowed inside a transaction block.
--
-- Background workers and the sidecar do the same work, and so does queen.wait if no worker runs. Call it in a loop only
-- if you use none of them. Any number of sessions can: each message is stored exactly once, even if a call is
-- interrupted. It does nothing if queen.fire_timers is off.
--
-- Arguments:
--   max_ms       Return after this many milliseconds, or earlier if no message is due.
--   all_tenants  If true, store the messages of all tenants instead of those of the session's tenant. Only for roles
--                that may set queen.tenant.
--   result       Output only. The value that you pass is ignored.
-- Result: result is {"nextMs": milliseconds until the next call is useful}. 0 means that more messages are due now.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative); 42501 (all_tenants
--         without the right to set queen.tenant).
-- Example: CALL queen.run_timers();
-- Tables: queen.timer (read, updated, deleted from); the tables of queen.push_batch.
-- Locks: The rows of the timers, then the partitions in ascending order, until the messages are committed. The function
--        waits at most 50 ms for a partition, and then tries again later.
-- Read-only: no
CREATE PROCEDURE queen.run_timers(max_ms int DEFAULT 1000, all_tenants boolean DEFAULT false, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_timers';

REVOKE ALL ON PROCEDURE queen.run_timers(int, boolean, jsonb) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.run_timers(int, boolean, jsonb) TO queen_operator, queen_sidecar;
