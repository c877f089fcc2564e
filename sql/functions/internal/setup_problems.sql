-- Part of status: returns the problems that come from an option or a mistaken name.
--
-- Arguments:
--   me      The current tenant.
--   now     The time of the call.
--   copies  The queues that get copies of dead letters.
-- Example: SELECT * FROM queen.setup_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '{}');
-- Read-only: yes
CREATE FUNCTION queen.setup_problems(me uuid, now timestamptz, copies text[])
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    (SELECT 'info', 0::numeric, 6, c.since, json_build_object(
                'kind', 'commits_queue_up', 'queue', c.queue, 'partition', c.partition, 'count', c.waits, 'since', c.since,
                'text', format('Pushes to partition %s of queue %s keep waiting for each other, because it makes one commit '
                               'at a time. With the option overlappingPushes, they commit together and keep their order, but a '
                               'failed one can leave its offset unused: SELECT queen.configure(%L, %L);',
                               c.partition, c.queue, c.queue, '{"overlappingPushes": "all"}'))
       FROM queen.queued_commits() c ORDER BY c.waits DESC LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 7, NULL, json_build_object(
                'kind', 'outside_namespace', 'queue', q.name, 'group', min(p.consumer_group),
                'text', format('Group %s reads the namespace %s, but misses queue %s, which has none. To add it, run: '
                               'SELECT queen.configure(%L, %L);', min(p.consumer_group), p.namespace, q.name, q.name,
                               json_build_object('namespace', p.namespace, 'task', coalesce(nullif(o.task, ''), split_part(q.name, '.', 2)))))
       FROM queen.first_poll p
       JOIN queen.queue q ON q.tenant = me AND split_part(q.name, '.', 1) = p.namespace AND q.name <> p.namespace
      CROSS JOIN LATERAL json_to_record(q.options::json) o(namespace text, task text)
      WHERE p.tenant = me AND p.namespace <> '' AND o.namespace = '' AND coalesce(p.task = split_part(q.name, '.', 2), true)
        AND q.name NOT LIKE '%.dead' AND q.name NOT IN (SELECT unnest(copies))
        AND NOT EXISTS (SELECT FROM queen.subscription s WHERE s.qid = q.qid AND s.name = p.consumer_group)
        AND EXISTS (SELECT FROM string_to_table(coalesce(p.queue_names, '*'), chr(10)) n(pattern)
                     WHERE n.pattern = q.name OR (right(n.pattern, 1) = '*' AND starts_with(q.name, left(n.pattern, -1))))
      GROUP BY q.name, p.namespace, o.task ORDER BY q.name LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 10, min(w.at), json_build_object(
                'kind', 'abandoned_wait', 'queue', w.queue, 'group', w.consumer_group, 'since', min(w.at),
                'text', format('A consumer has waited for group %s of queue %s, which has never popped. If the name was a '
                               'mistake, call queen.drop_consumer_group with both names.', w.consumer_group, w.queue))
       FROM queen.first_wait w WHERE w.tenant = me AND isfinite(w.at)
      GROUP BY w.queue, w.consumer_group HAVING max(w.at) < now - interval '25 hours' ORDER BY min(w.at) LIMIT 10);
END
$$;

REVOKE ALL ON FUNCTION queen.setup_problems(uuid, timestamptz, text[]) FROM PUBLIC;
