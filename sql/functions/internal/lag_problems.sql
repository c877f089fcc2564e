-- Part of status: returns the problems behind and no_reader.
--
-- Arguments:
--   now     The time of the call.
--   groups  The late groups and unread queues to describe, with severity and harm. NULL skips the call.
-- Example: SELECT * FROM queen.lag_problems(CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.lag_problems(now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT g.severity, g.harm, CASE WHEN g.consumer_group IS NULL THEN 7 ELSE 6 END, g.overdue_at, (jsonb_build_object(
               'kind', CASE WHEN g.consumer_group IS NULL THEN 'no_reader' ELSE 'behind' END,
               'queue', g.queue, 'group', g.consumer_group, 'count', g.due, 'since', g.overdue_at, 'reason', g.reason,
               -- At most a hundred years, which every client can read.
               'endsAt', CASE g.reason WHEN 'rate_limit' THEN now + make_interval(secs => least(
                             ceil(g.due / nullif((g.options::json ->> 'rateLimit')::numeric, 0))
                             * (g.options::json ->> 'ratePeriodSeconds')::int, 3e9)) END) || coalesce(k.keys, '{}')
               || CASE WHEN k.keys ->> 'keysText' IS NOT NULL
                       THEN jsonb_build_object('text', k.keys -> 'keysText') ELSE '{}' END)::json
      FROM jsonb_to_recordset(groups) g(
               severity text, harm numeric, queue text, consumer_group text, due bigint, overdue_at timestamptz, reason text,
               options text, partitions bigint, late_keys bigint, unserved_keys bigint, few_keys_late boolean, worst_late_pid bigint)
      LEFT JOIN LATERAL (
           SELECT jsonb_build_object(
                      'keys', g.partitions, 'lateKeys', g.late_keys, 'fewKeysLate', g.few_keys_late,
                      'partition', p.name, 'partitionId', p.partition_id,
                      'keysText', CASE WHEN g.reason IN ('slow', 'retry_pause') THEN format(
                          'Messages are late in %s of %s keys; most in %s. %s', g.late_keys, g.partitions, p.name,
                          CASE WHEN g.few_keys_late THEN 'The other keys flow.'
                               WHEN g.unserved_keys > 0 THEN 'The workers do not keep up.'
                               ELSE 'Too few other keys flow to rule out a fault of the whole service.' END) END)
             FROM queen.partition p WHERE p.pid = g.worst_late_pid AND g.partitions > 1 OFFSET 0) k(keys) ON true;
END
$$;

REVOKE ALL ON FUNCTION queen.lag_problems(timestamptz, jsonb) FROM PUBLIC;
