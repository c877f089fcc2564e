-- Returns the same as queen.dlq_list_v2 without a partition, as one JSON text.
--
-- Arguments:
--   queue           Return only dead letters of this queue.
--   consumer_group  Return only dead letters of this consumer group.
--   failure_class   Return only dead letters of this class.
--   error_code      Return only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Return only dead letters with this fingerprint.
--   status          Return only dead letters with this status. all means every status; NULL means pending and
--                   approved.
--   from            Return only dead letters whose message failed at or after this time.
--   to              Return only dead letters whose message failed before this time.
--   after           The value of next on the previous page. NULL returns the first page.
--   max_rows        Return at most this many dead letters.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   payload_chars   If not NULL, replace the key data by payloadText, a string with at most this many characters of the
--                   payload, and payloadBytes, the length of the whole payload.
-- Result: {"records": [...], "next": value of after for the next page, or null on the last page}. The key data of a
--         dead letter is the payload, exactly as stored. blocksKey tells whether it blocks its key. A page has at most 16 MiB.
-- Errors: The same as in queen.dlq_list_v2; 22023 (negative payload_chars).
-- Example: SELECT queen.dlq_list_json('orders', max_rows => 10)::json -> 'next';
-- Tables: The same as in queen.dlq_list_v2.
-- Locks: The same as in queen.dlq_list_v2.
-- Read-only: yes
CREATE FUNCTION queen.dlq_list_json(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    redacted boolean DEFAULT false,
    payload_chars int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list_json';

REVOKE ALL ON FUNCTION queen.dlq_list_json(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_list_json(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, int) TO queen_viewer, queen_sidecar;
