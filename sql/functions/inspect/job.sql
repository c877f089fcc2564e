-- Returns one scheduled or stored message by its id, with its payload and its state in each group.
--
-- Arguments:
--   queue       Queue name.
--   message_id  The message_id that queen.push returned. If that message is gone, it leads on as in queen.job_result.
--   redacted    If true, redact the message as queen.messages does.
-- Result: {"queue", "partition", "partitionId", "offset", "messageId", "transactionId", "jobType", "payloadText",
--         "payloadBytes", "headers", "redacted", "encrypted", "jobs"}, or NULL if the queue has no such message.
--         - payloadText: at most the first 256000 characters of the payload.
--         - jobs: an entry for each group, as in queen.list_jobs, but without arguments and progress. Empty if it waits for its
--           first delivery, or is settled.
-- Errors: 22023 (queue or message_id is NULL); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT queen.job('orders', message_id) FROM queen.messages('orders', max_rows => 1);
-- Tables: Those of list_jobs; queen.transaction_id (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job('orders', :id);
CREATE FUNCTION queen.job(queue text, message_id uuid, redacted boolean DEFAULT false)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    -- `IS NOT DISTINCT FROM` keeps the planner from reading all timers of the queue through the primary key.
    key     constant text := (SELECT t.timer_key FROM queen.timer t
                               WHERE t.message_id = $2 AND (t.tenant, t.queue) IS NOT DISTINCT FROM (queen.current_tenant(), $1)
                                 AND t.cron IS NULL LIMIT 1);
    message queen.stored_message;
    entries queen.job_entry[];
BEGIN
    IF key IS NOT NULL THEN
        message := queen.timer($1, key, $3);
        entries := ARRAY(SELECT j FROM queen.scheduled_job($1, key, $3) j);
    ELSE
        SELECT m.* INTO message
          FROM queen.locate_message($1, $2) l CROSS JOIN queen.messages_at(ARRAY[l.partition_id], ARRAY[l.at_offset], $3) m;
        IF NOT FOUND THEN
            RETURN (SELECT queen.job(r.in_queue, r.as_message, $3) FROM queen.resolve_job($1, $2) r WHERE r.as_message <> $2);
        END IF;
        entries := ARRAY(SELECT j FROM queen.received_jobs(NULL, $1, NULL, message.partition_id, message."offset", redacted => $3) j
                          ORDER BY j.consumer_group COLLATE "C");
    END IF;
    RETURN json_build_object(
        'queue', message.queue, 'partition', message.partition, 'partitionId', message.partition_id, 'offset', message."offset",
        'messageId', message.message_id, 'transactionId', message.transaction_id,
        'jobType', coalesce((entries[1]).job_type, queen.job_type_of(message.payload)),
        'payloadText', left(message.payload_text, 256000), 'payloadBytes', message.payload_bytes, 'headers', message.headers,
        'redacted', message.is_redacted, 'encrypted', message.is_encrypted,
        'jobs', (SELECT coalesce(json_agg(queen.job_with_reason(e)), '[]') FROM unnest(entries) e));
END
$$;

REVOKE ALL ON FUNCTION queen.job(text, uuid, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job(text, uuid, boolean) TO queen_viewer, queen_sidecar;
