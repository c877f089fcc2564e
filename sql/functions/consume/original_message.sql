-- Returns the ids that a message keeps through replays and repairs. Use the message id as an idempotency key.
--
-- A message that queen has not stored as a replay or repair is its own original, whatever its transaction id and its
-- headers say.
--
-- Arguments:
--   partition_id  From the result of queen.pop.
--   offset        From the result of queen.pop.
-- Result: {"messageId", "transactionId"}, or NULL if no such message is stored.
-- Errors: None.
-- Example: SELECT queen.original_message(partition_id, "offset") ->> 'messageId' FROM queen.pop('orders', 'billing');
-- Tables: queen.partition, queen.segment (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each, pop_jobs since 0.5.0
-- Test: SELECT queen.original_message(:partition_id, 0);
CREATE FUNCTION queen.original_message(partition_id uuid, "offset" bigint)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_original_message';

REVOKE ALL ON FUNCTION queen.original_message(uuid, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.original_message(uuid, bigint) TO queen_consumer, queen_service;
