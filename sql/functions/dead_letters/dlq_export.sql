-- Exports the dead letters that match a filter as JSON Lines, newest failure first.
--
-- Each line is a dead letter as in queen.dlq_list_json, and is redacted as there. Its key data is the stored payload,
-- with spaces for line breaks. If that changes the text, the key payloadText has it byte for byte.
--
-- If the export has payloads that viewers see redacted, the audit log gets the event payload_revealed. So on a standby,
-- operators pass `redacted => true`. Through a router, the lines come shard by shard, and the export fails if a shard is down.
--
-- Arguments:
--   queue           Export only dead letters of this queue.
--   consumer_group  Export only dead letters of this consumer group.
--   failure_class   Export only dead letters of this class.
--   error_code      Export only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Export only dead letters with this fingerprint.
--   status          Export only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Export only dead letters whose message failed at or after this time.
--   to              Export only dead letters whose message failed before this time.
--   job             Export only dead letters of this job type.
--   error           Export only dead letters whose error contains this text, in any case.
--   payload         Export only dead letters for which the first result of this JSON path is neither missing nor false nor null.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   after           Begin after this page_cursor. An empty text means the beginning. If it is not NULL, the call stops after
--                   about 1000 dead letters or 2 MiB. A last row without a line then has the page_cursor to continue from.
-- Result: A row for each dead letter.
-- Errors: Those of queen.dlq_list; QN013 (no such queue); 42601 (payload is no JSON path); 22023 (it never
--         reads the payload, and is neither true nor false).
-- Example: SELECT line FROM queen.dlq_export(error => 'timeout');
-- Tables: Those of queen.dlq_list; queen.dlq_event (written).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Router: complete; queen_shards.of_queue_or_all({queue})
CREATE FUNCTION queen.dlq_export(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    job text DEFAULT NULL,
    error text DEFAULT NULL,
    payload text DEFAULT NULL,
    redacted boolean DEFAULT false,
    after text DEFAULT NULL
)
    RETURNS TABLE (line text, page_cursor text)
    LANGUAGE plpgsql VOLATILE
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM queen.dlq_export_v2($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13);
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_export(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_export(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text) TO queen_viewer, queen_sidecar;
