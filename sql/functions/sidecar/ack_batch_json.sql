-- ack_batch with JSON text as argument and result, for the sidecar.
--
-- Arguments:
--   acknowledgments  The same as in queen.ack_batch, but an unknown status counts as failed.
--   consumer_group   The same as in queen.ack_batch.
-- Result: A JSON array with one object for each acknowledgment, as the Queen MQ API defines it. If a conflating group
--         (which gets only the newest message of a partition) completes a message, the object also has conflated, the
--         number of skipped messages.
-- Errors: The same as in queen.ack_batch, except that an unknown status is not an error.
-- Example: SELECT queen.ack_batch_json('[]', 'billing');
-- Tables: The same as in queen.ack_batch.
-- Locks: The same as in queen.ack_batch.
-- Read-only: no
CREATE FUNCTION queen.ack_batch_json(acknowledgments text, consumer_group text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_ack_batch_json';

REVOKE ALL ON FUNCTION queen.ack_batch_json(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_batch_json(text, text) TO queen_sidecar;
