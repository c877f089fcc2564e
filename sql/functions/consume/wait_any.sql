-- Sleeps until a consumer group may find a message in any of several queues, or until timeout_ms milliseconds have passed.
-- Returns the names of the queues. Not allowed inside a transaction block.
--
-- With this procedure, a worker of several queues needs only one waiting connection. In all other respects, the procedure
-- works like queen.wait.
--
-- Arguments:
--   queues          Names of the queues, at least one. They need not exist yet.
--   consumer_group  Name of the consumer group, the same in all queues.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   ready           Only returns the result; the value that you pass is ignored.
-- Result: ready has the names of the queues in which there may be a message, in the order of queues. ready is empty after
--         the timeout.
-- Errors: QN001 (invalid name); 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is
--         negative, or queues is NULL, is empty or contains NULL).
-- Example: CALL queen.wait_any('{orders,refunds}', 'billing', 5000);
-- Tables: queen.queue, queen.subscription, queen.ready, queen.cursor, queen.segment (read); queen.first_wait,
--         queen.group_activity (written, unless the transaction is read-only); those of queen.run_timers.
-- Locks: None while it sleeps.
-- Read-only: yes
-- Test: CALL queen.wait_any('{orders}', 'billing', 0);
CREATE PROCEDURE queen.wait_any(
    queues text[],
    consumer_group text,
    timeout_ms int,
    INOUT ready text[] DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_any';

REVOKE ALL ON PROCEDURE queen.wait_any(text[], text, int, text[]) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.wait_any(text[], text, int, text[]) TO queen_consumer, queen_sidecar, queen_service;
