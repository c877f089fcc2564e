-- Returns whether a consumer processes a message for the first time. If the caller's transaction rolls back, the call does not count.
--
-- The call stores an entry that the consumer has processed the message. If the caller's transaction rolls back, the
-- entry is removed. If two transactions call the function for the same message at the same time, the second waits for
-- the first. The second call returns false if the first transaction commits, and true if the first transaction rolls
-- back. In a REPEATABLE READ or SERIALIZABLE transaction, the second call may fail with a serialization error instead,
-- and the caller must try again. Calls with different groups never wait for each other, and cause no such error.
--
-- Arguments:
--   consumer        Name of the consumer. Each consumer can process each message once. The rules for queue names apply.
--   message_id      An id that stays the same when the message is delivered again or replayed, as
--                   queen.original_message returns it.
--   consumer_group  With a group, the result is true once in each group. NULL stands for all groups: such a call is
--                   false after a call of any group, and makes the calls of all groups false.
-- Result: true for the first call, false for later calls. An entry stays for the longest retention among the queues of its
--         group, and at least 30 days. If queen.processed_message_days is set, it stays for that many days instead.
-- Errors: QN001 (invalid name); 22023 (message_id is NULL).
-- Example: SELECT queen.process_once('billing', message_id) FROM queen.pop('orders', 'billing');
-- Tables: queen.processed_message, queen.processed_in_group (read, written).
-- Locks: The entry for this consumer, message and group, until the transaction ends. It takes no room in PostgreSQL's
--        lock table.
-- Read-only: no
-- Test: SELECT queen.process_once('c', :id);
CREATE FUNCTION queen.process_once(consumer text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_process_once';

REVOKE ALL ON FUNCTION queen.process_once(text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.process_once(text, uuid, text) TO queen_consumer, queen_sidecar, queen_service;
