-- Older function (use dlq_export_v2): exports dead letters, but cannot select one key.
-- Unlike its successor, it works on a router. There, the lines come shard by shard, and the export fails if a shard is down.
--
-- Arguments: The same as in queen.dlq_export_v2, without partition.
-- Result: As in queen.dlq_export_v2.
-- Errors: Those of queen.dlq_export_v2.
-- Example: SELECT line FROM queen.dlq_export(error => 'timeout');
-- Tables: Those of queen.dlq_list; queen.dlq_event (written).
-- Locks: The call never waits for a lock.
-- Read-only: yes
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
DECLARE
    page_bytes constant int := 2097152;
    path     constant jsonpath := queen.payload_filter(payload);
    reveals  constant boolean := redacted IS NOT TRUE AND has_function_privilege('queen.dlq_move_v1(uuid, text, text)', 'EXECUTE');
    listed   queen.dead_letter;
    revealed uuid[] := '{}';
    -- Batches begin small, because a page may have room for only a few payloads.
    batch    int := 4;
    in_batch int;
    checked  bigint := 0;
    bytes    bigint := 0;
    is_full  boolean := false;
BEGIN
    page_cursor := after;
    LOOP
        in_batch := 0;
        FOR listed IN SELECT * FROM queen.dlq_list($1, $2, $3, $4, $5, $6, $7, $8, page_cursor, batch, redacted) LOOP
            page_cursor := listed.page_cursor;
            in_batch := in_batch + 1;
            -- The line is also NULL if the dead letter was deleted just now.
            line := CASE WHEN num_nonnulls(job, error, path) = 0 OR queen.dlq_matches(listed, job, error, path)
                         THEN queen.dlq_record_json(listed.id, redacted) END;
            IF line IS NOT NULL THEN
                -- JSON has line breaks only between its tokens.
                line := replace(replace(line, E'\n', ' '), E'\r', ' ');
                IF listed.payload_text ~ E'[\n\r]|^[ \t]|[ \t]$' THEN
                    line := left(line, -1) || ',"payloadText":' || to_json(listed.payload_text) || '}';
                END IF;
                IF reveals AND listed.redaction = 'encrypted' THEN
                    revealed := revealed || listed.id;
                END IF;
                RETURN NEXT;
            END IF;
            checked := checked + 1;
            bytes := bytes + coalesce(octet_length(line), 0);
            is_full := after IS NOT NULL AND (checked >= 1020 OR bytes >= page_bytes);
            EXIT WHEN is_full;
        END LOOP;
        IF cardinality(revealed) >= 10000 OR cardinality(revealed) > 0 AND (is_full OR in_batch < batch) THEN
            PERFORM queen.dlq_record_reveal(revealed);
            revealed := '{}';
        END IF;
        EXIT WHEN is_full OR in_batch < batch;
        batch := least(batch * 2, 512);
    END LOOP;
    -- An empty export must not hide a misspelt name.
    IF checked = 0 AND $1 IS NOT NULL AND NOT EXISTS (SELECT FROM queen.queues q WHERE q.queue = $1) THEN
        RAISE EXCEPTION 'there is no queue %', left($1, 64) USING ERRCODE = 'QN013';
    END IF;
    IF is_full THEN
        line := NULL;
        RETURN NEXT;
    END IF;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_export(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_export(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text) TO queen_viewer, queen_sidecar;
