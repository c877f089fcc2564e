-- Part of status: returns the problems of retention, and of messages that groups have missed.
--
-- Arguments:
--   me   The current tenant.
--   now  The time of the call.
-- Example: SELECT * FROM queen.storage_problems(queen.current_tenant(), CURRENT_TIMESTAMP);
-- Read-only: yes
CREATE FUNCTION queen.storage_problems(me uuid, now timestamptz)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH missed AS MATERIALIZED (
        SELECT q.name AS queue, s.name AS consumer_group, m.cause, sum(m.messages) AS messages, min(m.at) AS since
          FROM queen.missed_count m JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid)
         WHERE q.tenant = me AND m.at > now - interval '24 hours' GROUP BY 1, 2, 3)
    SELECT 'warning', 0, 6, m.next_at, json_build_object(
               'kind', 'retention_behind', 'since', m.next_at,
               'text', 'Retention is more than 5 minutes behind, so expired messages take up disk space. If your scheduler '
                       'calls queen.run_maintenance, call it more often, or with a larger max_ms.')
      FROM queen.maintenance m WHERE m.behind > interval '5 minutes'
     UNION ALL
    (SELECT 'warning', 0, 6, NULL::timestamptz, json_build_object(
                'kind', 'retention_held', 'queue', h.queue, 'group', h."group", 'count', h.messages,
                'partition', h.partition, 'offset', h."offset", 'cause', b.cause,
                'text', format(CASE WHEN b.cause = 'blocked' THEN
                               'Retention keeps %s old messages of queue %s, because a dead letter of group %s blocks the key '
                               '%5$s. Replay, repair or discard that dead letter. The view queen.blocked_keys has its id.' ELSE
                               'Retention keeps %s old messages of queue %s, because group %s has not settled offset %s of '
                               'partition %s. %s If nobody uses the group%s, drop it: SELECT queen.drop_consumer_group(%s);' END,
                               h.messages, h.queue, h."group", h."offset", h.partition,
                               CASE WHEN s.registered THEN 'If that job rests before a retry, queen.run_now ends its pause.'
                                    WHEN NOT s.registered THEN 'It pops only the partitions that it names.'
                                    ELSE 'It has waited for the queue, or popped its namespace or task, but has never read it.' END,
                               CASE WHEN s.gid IS NULL THEN ' in any queue' END,
                               concat_ws(', ', quote_literal(h."group"), CASE WHEN s.gid IS NOT NULL THEN quote_literal(h.queue) END)))
       FROM queen.maintenance m, jsonb_to_recordset(m.held) h(queue text, "group" text, partition text, "offset" bigint, messages bigint)
       JOIN queen.queue q ON q.tenant = me AND q.name = h.queue
       LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = h."group"
       LEFT JOIN LATERAL (
            SELECT 'blocked' FROM queen.partition p
             CROSS JOIN LATERAL (SELECT w.blocked_by FROM queen.cursor w WHERE w.gid = s.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
             WHERE p.qid = q.qid AND p.name = h.partition
               AND EXISTS (SELECT FROM queen.blocking_dead_letter d WHERE d.id = c.blocked_by OFFSET 0) OFFSET 0) b(cause) ON true
      WHERE h.messages >= 10000 ORDER BY h.messages DESC LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 6, NULL::timestamptz, json_build_object(
                'kind', 'partitions_held', 'queue', h.queue, 'group', h."group", 'count', h.partitions,
                'text', format('Retention keeps %s empty partitions of queue %s, because group %s pops them by name, and could '
                               'otherwise miss messages that another group has settled. Give it a queue of its own, or drop a group that nobody uses.',
                               h.partitions, h.queue, h."group"))
       FROM queen.maintenance m, jsonb_to_recordset(m.held_partitions) h(queue text, "group" text, partitions bigint)
      WHERE h.partitions >= 1000 ORDER BY h.partitions DESC LIMIT 10)
     UNION ALL
    (SELECT 'info', 0, 10, NULL::timestamptz, json_build_object(
                'kind', 'dated_ahead', 'queue', q.name, 'count', count(*), 'endsAt', max(e.last_write_at),
                'partition', (array_agg(e.name ORDER BY e.last_write_at DESC))[1],
                'text', 'The clock was set back, so these partitions date their messages in the future. Deliveries and '
                        'retention go on, but a seek or a search by time uses those dates.')
       FROM (WITH RECURSIVE ahead(pid) AS (
                 SELECT min(pid) FROM queen.stored_time UNION ALL
                 SELECT (SELECT min(t.pid) FROM queen.stored_time t WHERE t.pid > a.pid) FROM ahead a WHERE a.pid IS NOT NULL)
             TABLE ahead) a
      CROSS JOIN LATERAL (SELECT * FROM queen.partition_extent w WHERE w.pid = a.pid OFFSET 0) e
       JOIN queen.queue q ON q.qid = e.qid AND q.tenant = me
      WHERE e.last_write_at > now GROUP BY q.name ORDER BY count(*) DESC, q.name LIMIT 10)
     UNION ALL
    (SELECT 'warning', m.messages, 2, m.since, json_build_object(
                'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                'text', format('Retention has deleted %s message(s) of queue %s before group %s had settled them. Raise '
                               'retentionSeconds or maxWaitTimeSeconds, or use completedRetentionSeconds, which waits for the groups.',
                               m.messages, m.queue, m.consumer_group))
       FROM missed m WHERE m.cause = 'deleted_unread' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
     UNION ALL
    (SELECT 'critical', m.messages, 2, m.since, json_build_object(
                'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                'text', format('Group %s has got %s message(s) of queue %s still encrypted, because their key is not configured. '
                               'Add the key, and move the group back with queen.seek before retention deletes them. '
                               'It then also gets the other messages since that time again; queen.seek_preview counts them.',
                               m.consumer_group, m.messages, m.queue))
       FROM missed m WHERE m.cause = 'undecrypted' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
     UNION ALL
    SELECT 'warning', 0, 10, NULL::timestamptz, json_build_object(
               'kind', 'lost_hints', 'count', m.lost_hints,
               'text', 'Housekeeping has replaced lost delivery hints, which had delayed messages. The log of PostgreSQL names the queues.')
      FROM queen.maintenance m WHERE m.lost_hints > 0;
END
$$;

REVOKE ALL ON FUNCTION queen.storage_problems(uuid, timestamptz) FROM PUBLIC;
