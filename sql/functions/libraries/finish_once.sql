-- Completes the messages of an exactly-once handler, and remembers them as processed. Raises an error if its work must not commit.
--
-- So you can send COMMIT without waiting for the answer. A result that this call stores outlasts a seek back, after
-- which the handler is skipped.
--
-- Arguments:
--   transaction     From the result of queen.begin_once.
--   consumer        The same as in queen.begin_once.
--   message_ids     Only the ids that were new. The array may be empty.
--   consumer_group  The same as in queen.begin_once.
--   lease_id        The lease of the messages.
--   messages        How many messages the lease has, new or not. The call completes them all.
--   acks            To complete only some messages of the lease, or to store results: their completions, as for
--                   queen.ack_batch. messages is then ignored.
-- Result: true.
-- Errors: QN032 (this is another transaction, so a part of the work may be stored; see queen.fail_once); QN033 (the
--         lease has ended); QN034 (a message was processed meanwhile, so begin again); QN008 (acks has no completions);
--         40001 as in process_once; those of begin_once.
-- Example: SELECT queen.finish_once(queen.begin_once('billing', '{}', 'billing') ->> 'transaction', 'billing', '{}', 'billing', lease_id) FROM queen.pop('orders', 'billing');
-- Tables: Those of ack and process_once.
-- Locks: Those of ack_lease, and then those of process_once.
-- Read-only: no
-- Test: SELECT queen.finish_once(pg_catalog.pg_current_xact_id()::pg_catalog.text, 'c', '{}', 'billing', :id);
CREATE FUNCTION queen.finish_once(
    transaction text,
    consumer text,
    message_ids uuid[],
    consumer_group text,
    lease_id uuid,
    messages int DEFAULT 1,
    acks json DEFAULT NULL
)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_finish_once';

REVOKE ALL ON FUNCTION queen.finish_once(text, text, uuid[], text, uuid, int, json) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.finish_once(text, text, uuid[], text, uuid, int, json) TO queen_consumer, queen_service;
