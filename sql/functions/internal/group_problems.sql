-- Part of status: returns the groups that have blocked keys, are failing, or are paused.
--
-- Arguments:
--   me      The current tenant.
--   now     The time of the call.
--   groups  The counts of those groups. NULL skips the call.
-- Example: SELECT * FROM queen.group_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.group_problems(me uuid, now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH place AS MATERIALIZED (
        SELECT * FROM jsonb_to_recordset(groups) g(
            queue text, consumer_group text, gid bigint, rank bigint, total_lag bigint, paused_at timestamptz, pause_reason text,
            failing bigint, failing_since timestamptz, blocked_keys bigint, blocked_waiting bigint, blocked_since timestamptz,
            worst_blocked_pid bigint))
    (SELECT CASE WHEN b.keys >= 100 OR b.blocked_since < now - interval '1 hour' THEN 'critical' ELSE 'warning' END,
            (b.keys + b.waiting) * (1 + 3600 / greatest(extract(epoch FROM now - b.blocked_since), 600)), 0, b.blocked_since, json_build_object(
                'kind', 'keys_blocked', 'queue', b.queue, 'group', b.consumer_group, 'count', b.keys, 'waiting', b.waiting,
                'since', b.blocked_since, 'partition', p.name, 'partitionId', p.partition_id,
                'text', format('Dead letters block %s key(s) of group %s, and %s event(s) wait behind them%s. The view queen.blocked_keys '
                               'lists them. Fix the cause, and free them with queen dlq replay --blocking, or repair or '
                               'discard each dead letter.', b.keys, b.consumer_group, b.waiting,
                               CASE WHEN b.waiting > 0 THEN '; most in ' || p.name END))
       FROM (SELECT d.queue, d.consumer_group, d.blocked_keys AS keys, d.blocked_waiting AS waiting, d.blocked_since, d.worst_blocked_pid
               FROM place d WHERE d.blocked_keys > 0) b
       LEFT JOIN LATERAL (SELECT w.name, w.partition_id FROM queen.partition w WHERE w.pid = b.worst_blocked_pid OFFSET 0) p ON true
      -- 'critical' sorts before 'warning'.
      ORDER BY 1, 2 DESC, b.queue, b.consumer_group LIMIT 10)
     UNION ALL
    SELECT CASE WHEN g.failing >= 100 THEN 'critical' ELSE 'warning' END,
           g.failing * (1 + 3600 / greatest(extract(epoch FROM now - g.failing_since), 600)), 1, g.failing_since, json_build_object(
               'kind', 'failing', 'queue', g.queue, 'group', g.consumer_group, 'count', g.failing, 'since', g.failing_since,
               'text', f.error, 'job', f.job)
      FROM (SELECT * FROM place w WHERE w.failing >= 10 ORDER BY w.failing DESC, w.rank LIMIT 10) g
      LEFT JOIN LATERAL queen.commonest_failure(g.gid) f ON true
     UNION ALL
    (SELECT 'warning', g.total_lag, 2, g.paused_at, json_build_object(
                'kind', 'paused', 'queue', g.queue, 'group', g.consumer_group, 'count', g.total_lag, 'since', g.paused_at,
                'by', (SELECT e.actor FROM queen.dlq_event e
                        WHERE e.tenant = me AND e.dlq_id IS NULL AND e.action IN ('group_paused', 'group_auto_paused') AND e.queue = g.queue
                          AND e.consumer_group = g.consumer_group ORDER BY e.seq DESC LIMIT 1),
                'text', g.pause_reason)
       FROM place g WHERE g.paused_at IS NOT NULL ORDER BY g.rank LIMIT 10);
END
$$;

REVOKE ALL ON FUNCTION queen.group_problems(uuid, timestamptz, jsonb) FROM PUBLIC;
