-- Tells an exactly-once handler which of its messages are new. Call it first in the handler's transaction.
--
-- Do the work for the new messages, call queen.finish_once, and commit. The libraries' `once` does all that.
-- Unless client_connection_check_interval is chosen, the call sets it to a second for this transaction. So a statement ends,
-- and frees its locks, when its client has closed the connection.
--
-- Arguments:
--   consumer        The same as in queen.process_once, whose entries the call reads. The libraries pass the name of a
--                   job, or `event`.
--   message_ids     Ids that stay the same through replays, from queen.pop_events or queen.original_message.
--   consumer_group  The group that has got the messages.
-- Result: {"transaction", "isNew"}. transaction is the text of pg_current_xact_id(). isNew has a boolean for each id,
--         which is false if the message was processed before, or stands earlier in the array.
-- Errors: QN001 (invalid name); 22023 (an id is NULL).
-- Example: SELECT queen.begin_once('billing', ARRAY[message_id], 'billing') FROM queen.pop('orders', 'billing');
-- Tables: queen.processed_message, queen.processed_in_group (read).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.begin_once('c', '{}', 'billing');
CREATE FUNCTION queen.begin_once(consumer text, message_ids uuid[], consumer_group text)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_begin_once';

REVOKE ALL ON FUNCTION queen.begin_once(text, uuid[], text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.begin_once(text, uuid[], text) TO queen_consumer, queen_service;
