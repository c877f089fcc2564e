-- transaction with JSON text as argument and result, for the sidecar.
--
-- The caller needs only the role queen_sidecar, because the sidecar has checked the rights of its client.
--
-- Arguments:
--   operations  A request body of the Queen MQ API: {"operations": [...], "requiredLeases": [...]} or an array of
--               operations. A push has either the fields of one message, or a list items. The payload is in the key
--               payload or data; if both keys are missing, the payload is {}. A traceId that is not a UUID is ignored.
--               kv must be missing, null or empty. timers is a list of operations as in queen.timers_json. An unknown
--               status counts as failed.
--   producer    Name of the client that has sent the messages. NULL means that the client is unknown.
-- Result: The same as in queen.transaction, as JSON text.
-- Errors: QN008 (the Queen MQ API does not allow these operations; or producer has control characters); QN029 (invalid
--         timers).
-- Example: SELECT queen.transaction_json('[{"type": "push", "queue": "invoices", "payload": {"order": 1}}]', 'ada');
-- Tables: The same as in queen.transaction.
-- Locks: The same as in queen.transaction.
-- Read-only: no
CREATE FUNCTION queen.transaction_json(operations text, producer text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_transaction_json';

REVOKE ALL ON FUNCTION queen.transaction_json(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.transaction_json(text, text) TO queen_sidecar;
