-- Returns one stored message by its transaction id, or NULL if it does not exist.
--
-- If several messages have this transaction id, the function returns the newest message.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   jsonb_payload   If false, the column payload is NULL. payload_text always has the payload.
--   redacted        If true, redact the message as queen.messages does.
-- Result: The message, as in queen.messages. NULL if the message does not exist.
-- Errors: QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT (queen.message(partition_id, 'order-1')).* FROM queen.partitions WHERE queue = 'orders';
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.transaction_id, queen.subscription,
--         queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.message(:id, 'a');
CREATE FUNCTION queen.message(partition_id uuid, transaction_id text, jsonb_payload boolean DEFAULT true,
                              redacted boolean DEFAULT false)
    RETURNS queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_message';

REVOKE ALL ON FUNCTION queen.message(uuid, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.message(uuid, text, boolean, boolean) TO queen_viewer, queen_sidecar;
