-- queen.wait: sleeps until a consumer group may find a message in a queue.
--
-- The procedure does not reserve messages. Call queen.pop next, which returns no message if another consumer was
-- faster. Unlike a function, a procedure holds no snapshot while it sleeps, so vacuum can remove dead rows. If the
-- library is in shared_preload_libraries, the commit of a push wakes the call. If the library is not preloaded, the
-- call checks for messages periodically.
--
-- For a group that does not exist yet, the call records the time. If the group's first pop asks for new messages only,
-- it gets those since the first wait.
--
-- If no background worker runs, the call also stores the tenant's scheduled messages whose time has come, as
-- queen.run_timers does.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   ready           Only returns the result; the value that you pass is ignored.
-- Result: ready is true if there may be a message, and false after the timeout.
-- Errors: QN001 (invalid name); 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is
--         negative).
-- Tables: queen.queue, queen.subscription, queen.ready, queen.cursor, queen.segment (read); queen.first_wait,
--         queen.group_activity (written, unless the transaction is read-only); those of queen.run_timers.
-- Locks: None while it sleeps.
CREATE PROCEDURE queen.wait(
    queue text,
    consumer_group text,
    timeout_ms int,
    INOUT ready boolean DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait';

COMMENT ON PROCEDURE queen.wait(text, text, int, boolean) IS
'Sleeps until a consumer group may find a message in a queue, or until timeout_ms milliseconds have passed.
Not allowed inside a transaction block.
Example: CALL queen.wait(''orders'', ''billing'', 5000);';
REVOKE ALL ON PROCEDURE queen.wait(text, text, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.wait(text, text, int, boolean) TO queen_consumer, queen_sidecar;
