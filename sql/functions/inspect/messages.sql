-- Lists stored messages with their payloads, newest first, without consuming them.
--
-- It returns all stored messages, consumed or not. Its cost grows with the messages that it reads, with the partitions
-- that were written in about the last minute, and with those that have messages on both sides of "to" or after. With status,
-- it also visits the partitions that have a backlog or dead letters. For pending, it may visit all if a group pops only
-- by partition name.
--
-- Arguments:
--   queue              Return only messages of this queue.
--   partition          Return only messages of partitions with this name.
--   "from"             Return only messages stored at or after this time.
--   "to"               Return only messages stored before this time.
--   status             Return only messages with this status: pending, processing, completed or dead_letter. A message
--                      is completed when all named groups have settled it, including those that an open transaction is
--                      creating. __QUEUE_MODE__ counts only if there is no named group.
--   max_rows           Return at most this many rows. NULL means all. If the default limit leaves out messages, a
--                      NOTICE says so.
--   skip               Skip this many rows first.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload. The value false saves
--                      time and memory, because the payload is not converted to jsonb.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
--   partition_ids      Return only messages of the partitions with these ids. The cost does not depend on the number of
--                      other partitions in the queue.
--   redacted           If true, redact the payload and the headers as in dead letters of the queue, if its option
--                      deadLetterPayload is redact or encrypt.
--   after              Return only the messages that come after this one in the list: its page_cursor.
--   payload_chars      Return at most this many characters of each payload. If a payload is cut, the column payload is NULL.
--                      payload_bytes is the length of the whole payload.
-- Result: One row for each message.
-- Errors: 22023 (unknown status, or invalid after, or negative max_rows, skip, max_payload_bytes or payload_chars); QN011 (damaged segment); QN012
--         (unknown segment format).
-- Example: SELECT * FROM queen.messages('orders', "from" => now() - interval '1 hour') WHERE payload @> '{"id": 1}';
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.messages();
CREATE FUNCTION queen.messages(
    queue text DEFAULT NULL,
    partition text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    status text DEFAULT NULL,
    max_rows int DEFAULT 200,
    skip int DEFAULT 0,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL,
    partition_ids uuid[] DEFAULT NULL,
    redacted boolean DEFAULT false,
    after text DEFAULT NULL,
    payload_chars int DEFAULT NULL
)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 200
    AS 'MODULE_PATHNAME', 'queen_messages';

REVOKE ALL ON FUNCTION queen.messages(text, text, timestamptz, timestamptz, text, int, int, boolean, int, uuid[], boolean, text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.messages(text, text, timestamptz, timestamptz, text, int, int, boolean, int, uuid[], boolean, text, int) TO queen_viewer, queen_sidecar;
