-- push_batch with JSON text as argument and result, for the sidecar.
--
-- Arguments:
--   items  The same as in queen.push_batch, with the additional key producer, a string or null: the name of the client
--          that has sent the message. The caller must have authenticated this client. queen.push_batch ignores the key
--          producer.
-- Result: A JSON array with one object for each item: messageId, offset and, for a duplicate, duplicate true.
-- Errors: The same as in queen.push_batch; QN008 also if producer is not a string or has control characters.
-- Example: SELECT queen.push_batch_json('[{"queue": "orders", "payload": {"id": 1}}]');
-- Tables: The same as in queen.push_batch.
-- Locks: The same as in queen.push_batch.
-- Read-only: no
CREATE FUNCTION queen.push_batch_json(items text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_push_batch_json';

REVOKE ALL ON FUNCTION queen.push_batch_json(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push_batch_json(text) TO queen_sidecar;
