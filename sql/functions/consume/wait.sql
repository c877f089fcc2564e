-- Sleeps until a consumer group may find a message in a queue, or until timeout_ms milliseconds have passed.
-- Not allowed inside a transaction block.
--
-- It reserves nothing, so the next queen.pop finds no message if another consumer was faster. It is a procedure,
-- because a function would hold a snapshot while it sleeps, and so hold back vacuum. If the library is preloaded, a
-- commit wakes the call; otherwise it checks every 50 ms. It occupies its connection, also behind PgBouncer.
--
-- It creates neither queue nor group, but retention waits for the group.
-- For a new group, it records the time of the first
-- wait: a first pop with the mode new gets the messages since then. A standby or a read-only transaction records
-- nothing, and dropping the group or the queue deletes the record.
--
-- If no background worker runs, it also stores the tenant's due scheduled messages, as queen.run_timers does.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   ready           Only returns the result; the value that you pass is ignored.
-- Result: ready is true if there may be a message, and false after the timeout.
-- Errors: QN001 (invalid name); 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is
--         negative).
-- Example: CALL queen.wait('orders', 'billing', 5000);
-- Tables: queen.queue, queen.subscription, queen.ready, queen.cursor, queen.segment (read); queen.first_wait,
--         queen.group_activity (written, unless the transaction is read-only); those of queen.run_timers.
-- Locks: None while it sleeps.
-- Read-only: yes
-- Test: CALL queen.wait('orders', 'billing', 0);
CREATE PROCEDURE queen.wait(
    queue text,
    consumer_group text,
    timeout_ms int,
    INOUT ready boolean DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait';

REVOKE ALL ON PROCEDURE queen.wait(text, text, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE queen.wait(text, text, int, boolean) TO queen_consumer, queen_sidecar, queen_service;
