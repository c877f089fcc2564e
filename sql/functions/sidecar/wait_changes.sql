-- Sleeps until a commit after position since has changed any queue, or until timeout_ms milliseconds have passed.
-- Not allowed inside a transaction block.
--
-- The sidecar calls it in a loop, and so needs one connection for all waiting pops. To miss no commit, call it before
-- you pop, and pass on the position that it returns. It reports pushes, released leases, seeks, new and dropped groups,
-- and changed options. It does not report messages that become available because time passes (queen.due_json does), nor
-- COMMIT PREPARED. It holds no snapshot while it sleeps.
--
-- queen keeps the last 8192 changes in shared memory. If the library is not preloaded, a call sleeps at most 50 ms and
-- then reports that all queues may have changed.
--
-- Arguments:
--   since       The position that the previous call has returned. For NULL or an invalid position, the call returns the
--               current position immediately.
--   timeout_ms  Sleep at most this many milliseconds. 0 checks once and returns.
--   changes     Only returns the result; the value that you pass is ignored.
-- Result: changes is a JSON object with position, for the next call, and either queues or all. queues lists the tenant
--         and name of each queue that has changed, for all tenants, at most 1000; the next call returns further queues.
--         The list is empty after the timeout. all is true if any queue may have changed, because since is too old or
--         from before a restart of PostgreSQL, or because a queue was dropped.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative).
-- Example: CALL queen.wait_changes(NULL, 5000);
-- Tables: queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Test: CALL queen.wait_changes(NULL, 0);
CREATE PROCEDURE queen.wait_changes(
    since text,
    timeout_ms int,
    INOUT changes text DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_changes';

REVOKE ALL ON PROCEDURE queen.wait_changes(text, int, text) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.wait_changes(text, int, text) TO queen_sidecar;
