-- Part of status: returns the groups whose messages keep being delivered without an answer.
--
-- Arguments:
--   now     The time of the call.
--   groups  The groups to search. NULL skips the call.
-- Example: SELECT * FROM queen.redelivery_problems(CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.redelivery_problems(now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    -- Messages with the number of their deliveries that have ended without an answer. A limit that the planner cannot see
    -- makes it prefer the index to a table of empty pages.
    WITH unanswered AS MATERIALIZED (
        SELECT g.queue, g.consumer_group, g.rank, nullif(g.options::json ->> 'maxDeliveries', '0') AS most, m.*
          FROM jsonb_to_recordset(groups) g(queue text, consumer_group text, gid bigint, registered boolean, rank bigint, options text)
         CROSS JOIN LATERAL (
               (SELECT d.pid, d.first_offset, d.last_offset - d.first_offset + 1 AS messages,
                       d.attempts - d.failures - (d.lease_id IS NOT NULL AND d.due_at > now)::int AS deliveries
                  FROM queen.delivery d WHERE d.gid = g.gid ORDER BY d.pid, d.due_at LIMIT (SELECT 200))
                UNION ALL
               -- Bytes 8 to 11 of `deliveries` count the first unsettled message, little-endian.
               SELECT c.pid, coalesce(c.replay_at, c.passed + 1), 1,
                      (SELECT sum(get_byte(c.deliveries, 8 + n) << 8 * n)::int FROM unnest('{0,1,2,3}'::int[]) n)
                          - c.retries - coalesce(c.expires_at > now, false)::int
                 FROM ((SELECT r.pid FROM queen.ready r WHERE r.gid = g.gid ORDER BY r.due_at LIMIT (SELECT 200))
                        UNION
                       (SELECT w.pid FROM queen.cursor w WHERE w.gid = g.gid AND NOT g.registered ORDER BY w.pid LIMIT 200)) h
                CROSS JOIN LATERAL (SELECT * FROM queen.stored_position w WHERE w.pid = h.pid AND w.gid = g.gid OFFSET 0) c
                WHERE length(c.deliveries) >= 12 AND coalesce(c.replay_at, c.passed + 1) >= c.log_start
                  AND coalesce(c.not_before <= now, true)) m
         WHERE m.deliveries >= 5)
    SELECT DISTINCT ON (u.rank) 'critical', sum(u.messages) OVER (PARTITION BY u.rank), 5, NULL::timestamptz, json_build_object(
               'kind', 'redelivered', 'queue', u.queue, 'group', u.consumer_group,
               'count', sum(u.messages) OVER (PARTITION BY u.rank),
               'partitionId', (SELECT p.partition_id FROM queen.partition p WHERE p.pid = u.pid),
               'offset', u.first_offset, 'deliveries', u.deliveries,
               'text', format('A message was delivered to group %s %s times without an answer, and may be killing its '
                              'consumers. %s', u.consumer_group, u.deliveries,
                              coalesce('After ' || u.most || ' deliveries (maxDeliveries), it becomes a dead letter.',
                                       'Set the queue option maxDeliveries to make such messages dead letters.')))
      FROM unanswered u ORDER BY u.rank, u.deliveries DESC, u.pid, u.first_offset LIMIT 10;
END
$$;

REVOKE ALL ON FUNCTION queen.redelivery_problems(timestamptz, jsonb) FROM PUBLIC;
