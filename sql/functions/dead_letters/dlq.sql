-- Lists pending and approved dead letters, newest failure first.
--
-- The order is stable, so you can get the next page with skip. For many dead letters or more filters, use
-- queen.dlq_list_v2.
--
-- Arguments:
--   queue              Return only dead letters of this queue.
--   consumer_group     Return only dead letters of this consumer group.
--   max_rows           Return at most this many rows.
--   skip               Skip this many rows first.
--   partition_id       Return only dead letters of this partition.
--   transaction_id     Return only dead letters of this message. Together with partition_id, this search uses an index.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
--   ids                Return only the dead letters with these ids.
--   redacted           If true, redact encrypted payloads even if the caller may read them.
-- Result: The dead letters. A payload that cannot be decrypted is returned as stored, and is_encrypted is then true.
--         stored_encrypted is also true for a payload that was decrypted.
-- Errors: 22023 (max_rows, skip or max_payload_bytes is negative).
-- Example: SELECT queue, consumer_group, transaction_id, error, retry_count, payload FROM queen.dlq('orders');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    max_rows int DEFAULT 100,
    skip int DEFAULT 0,
    partition_id uuid DEFAULT NULL,
    transaction_id text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL,
    ids uuid[] DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq';

REVOKE ALL ON FUNCTION queen.dlq(text, text, int, int, uuid, text, boolean, int, uuid[], boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq(text, text, int, int, uuid, text, boolean, int, uuid[], boolean) TO queen_viewer, queen_sidecar, queen_service;
