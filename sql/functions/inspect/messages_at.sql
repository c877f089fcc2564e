-- Returns the messages with these partition ids and offsets, without consuming them.
--
-- Use this function to read the messages that queen.search_messages, queen.find_messages or queen.tail_messages has found.
--
-- Arguments:
--   partition_ids      The partition of each message.
--   offsets            The offset of each message.
--   redacted           If true, redact the messages as queen.messages does.
--   payload_chars      Return at most this many characters of each payload. If a payload is cut, the column payload is NULL.
--                      payload_bytes is the length of the whole payload.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
-- Result: One row for each message that exists, in no particular order.
-- Errors: 22023 (the arrays are NULL or have different lengths, or payload_chars or max_payload_bytes is negative); QN011 (damaged segment);
--         QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.find_messages('order-1') f, queen.messages_at(f.partition_ids, f.offsets) m;
-- Tables: queen.queue, queen.partition, queen.segment, queen.subscription, queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: messages since 0.1.0
-- Test: SELECT queen.messages_at('{}', '{}');
CREATE FUNCTION queen.messages_at(
    partition_ids uuid[],
    offsets bigint[],
    redacted boolean DEFAULT false,
    payload_chars int DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL
)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_messages_at';

REVOKE ALL ON FUNCTION queen.messages_at(uuid[], bigint[], boolean, int, boolean, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.messages_at(uuid[], bigint[], boolean, int, boolean, int) TO queen_viewer, queen_sidecar;
