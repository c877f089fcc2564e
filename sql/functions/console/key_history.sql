-- Returns the stored events of one key, newest first, each with its type and with what every group has done.
--
-- Arguments:
--   queue      Queue name.
--   partition  The key.
--   after      The value next of the previous page: return only lower offsets.
--   max_rows   Return at most this many events, up to 200.
--   redacted   If true, redact payloads as queen.messages does. A type stays readable if a subscriber of the queue handles or
--              ignores it by name.
-- Result: {"partitionId", "firstOffset", "next", "groups", "events"}, or NULL if the queue has no such key.
--         - groups: {"group", "blockedBy", "waiting", "deadLetter", "current"} for each group that reads the key. waiting
--           counts the group's pending events. blockedBy is the open dead letter that blocks the key, and deadLetter has its
--           {"offset", "error", "attempts", "failedAt"}. current is the event that the group retries next, or else one that
--           it runs, as an entry of queen.job: with attempt, error, waitReason and dueAt. These three can be null.
--         - events: {"offset", "createdAt", "transactionId", "type", "payloadText", "origin", "groups"}. payloadText has the
--           first 300 characters. groups is as in queen.message_life. The origin of a replay is {"isRepair", "offset"}. That
--           offset is null if the failed message has another key, or if its dead letter is gone and it is not on this page.
-- Errors: 22023 (max_rows is not between 0 and 200); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT queen.key_history('orders', 'Default', max_rows => 5);
-- Tables: Those of message_life and list_jobs; queen.event_type (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: message_life since 0.5.0
CREATE FUNCTION queen.key_history(
    queue text,
    partition text,
    after bigint DEFAULT NULL,
    max_rows int DEFAULT 50,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me      constant uuid := queen.current_tenant();
    place   record;
    newest  bigint;
    oldest  bigint;
    offsets bigint[];
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('partition', octet_length($2));
    IF $4 NOT BETWEEN 0 AND 200 THEN
        RAISE EXCEPTION 'max_rows must be between 0 and 200, got %', $4 USING ERRCODE = '22023';
    END IF;
    SELECT e.* INTO place
      FROM queen.partition_extent e
     WHERE e.qid = (SELECT q.qid FROM queen.queue q WHERE q.tenant = me AND q.name = $1) AND e.name = $2;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    newest := greatest(least(place.last_offset + 1, $3), 0) - 1;
    oldest := greatest(newest - coalesce($4, 50) + 1, place.log_start);
    offsets := ARRAY(SELECT generate_series(oldest, newest));
    RETURN json_build_object(
        'partitionId', place.partition_id,
        'firstOffset', place.log_start,
        'next', nullif(oldest, place.log_start),
        'groups', (
            SELECT coalesce(json_agg(json_build_object(
                       'group', g.consumer_group, 'blockedBy', b.id, 'waiting', g.pending,
                       'deadLetter', (
                           SELECT json_build_object('offset', r.at_offset, 'error', r.error, 'attempts', r.attempts, 'failedAt', r.failed_at)
                             FROM queen.dead_letter_record r WHERE r.id = b.id),
                       'current', (
                           SELECT queen.job_with_reason(j)
                             FROM unnest(ARRAY['retrying', 'running']) s(state)
                            CROSS JOIN queen.received_jobs(s.state, $1, g.consumer_group, place.partition_id, max_rows => 1, redacted => $5) j
                            WHERE b.id IS NULL ORDER BY s.state = 'running' LIMIT 1))
                       ORDER BY g.consumer_group COLLATE "C"), '[]')
              FROM queen.group_position g CROSS JOIN queen.blocking_dead_letter(g.gid, g.pid) b(id)
             WHERE g.pid = place.pid AND g.gid IS NOT NULL),
        'events', (
            WITH page AS MATERIALIZED (
                SELECT * FROM queen.messages_at(array_fill(place.partition_id, ARRAY[cardinality(offsets)]), offsets, $5, 300, false))
            SELECT coalesce(json_agg(json_build_object(
                       'offset', m."offset", 'createdAt', m.created_at, 'transactionId', m.transaction_id,
                       'type', left(t.event_type, 255), 'payloadText', m.payload_text,
                       'origin', (
                           SELECT json_build_object('isRepair', e.action = 'repaired', 'offset', coalesce(
                                      (SELECT min(o."offset") FROM page o WHERE o.message_id::text = e.detail ->> 'originalMessageId'),
                                      (SELECT r.at_offset FROM queen.dead_letter_record r
                                        WHERE r.id = e.dlq_id AND r.partition_id = place.partition_id)))
                             FROM (SELECT * FROM queen.dlq_event e
                                    WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = m.message_id::text OFFSET 0) e
                            WHERE e.tenant = me AND e.action IN ('replay_moved', 'moved', 'repaired') LIMIT 1),
                       'groups', queen.groups_json(place.partition_id, m."offset", m.message_id)) ORDER BY m."offset" DESC), '[]')
              FROM page m
              JOIN queen.event_types_at(place.partition_id, offsets, $5) t ON t.at_offset = m."offset"));
END
$$;

REVOKE ALL ON FUNCTION queen.key_history(text, text, bigint, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.key_history(text, text, bigint, int, boolean) TO queen_viewer, queen_sidecar;
