-- Lists the dead letters that match a filter, newest failure first, page by page.
--
-- The order is stable. The cost of a page grows with the number of different failures, but not with the number of dead
-- letters.
--
-- Arguments:
--   queue           Return only dead letters of this queue.
--   consumer_group  Return only dead letters of this consumer group.
--   failure_class   Return only dead letters of this class.
--   error_code      Return only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Return only dead letters with this fingerprint.
--   status          Return only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Return only dead letters whose message failed at or after this time.
--   to              Return only dead letters whose message failed before this time.
--   after           The page_cursor of the last dead letter on the previous page. NULL returns the first page.
--   max_rows        Return at most this many rows.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
-- Result: The dead letters. If the queue's option deadLetterPayload has encrypted a payload, the function decrypts it
--         for roles that may call queen.dlq_move_v1, and redacts it for other roles.
-- Errors: 22023 (unknown class or status, invalid value of after, or negative max_rows).
-- Example: SELECT failed_at, error FROM queen.dlq_list_v2('orders', partition => 'Default');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_list since 0.6.0
-- Inherits: dlq_list since 0.9.0
CREATE FUNCTION queen.dlq_list_v2(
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
    partition text DEFAULT NULL
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list_v2';

REVOKE ALL ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) TO queen_viewer, queen_sidecar, queen_service;
