-- Part of status: returns the worst failures, and the replays and discards that wait for a person.
--
-- Arguments:
--   me        The current tenant.
--   now       The time of the call.
--   failures  Rows of queen.dlq_failures_v2.
-- Example: SELECT * FROM queen.dead_letter_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '{}');
-- Read-only: yes
CREATE FUNCTION queen.dead_letter_problems(me uuid, now timestamptz, failures queen.dlq_failure[])
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH failure AS MATERIALIZED (
        SELECT f.*, r.recent, f.pending + f.approved + 6 * r.recent AS harm,
               (f.pending + f.approved >= 100 OR r.recent >= 10 OR f.failure_class = 'policy') IS TRUE AS is_critical
          FROM unnest(failures) f CROSS JOIN LATERAL (SELECT sum(n) FROM unnest(f.last_hour[51:60]) n) r(recent)
         ORDER BY is_critical DESC, harm DESC, f.page_cursor LIMIT 10),
    plan AS MATERIALIZED (
        SELECT * FROM queen.replay_plan p
         WHERE p.tenant = me AND p.state IN ('planned', 'canary_done') AND p.expires_at > now
         ORDER BY p.planned_at DESC LIMIT 50)
    SELECT CASE WHEN replay.has_all THEN 'info' WHEN f.is_critical THEN 'critical' ELSE 'warning' END,
           f.harm::numeric, 1, f.first_failed_at, json_build_object(
               'kind', 'dead_letters', 'queue', f.queue, 'group', f.consumer_group, 'count', f.pending + f.approved,
               'since', f.first_failed_at,
               'perMinute', round(f.recent / 10, 1), 'planId', replay.plan_id,
               'fingerprint', f.fingerprint, 'class', f.failure_class, 'code', f.error_code, 'job', f.job,
               'text', queen.common_error(queen.short_error(f.error, 200) || oldest.errors), 'owner', f.owner, 'runbook', f.runbook)
      FROM failure f
     CROSS JOIN LATERAL (
           SELECT array_agg(o.error) AS errors, (array_agg(o.id ORDER BY o.failed_at))[1] AS id
             FROM unnest('{pending, approved}'::text[]) s(status)
            CROSS JOIN LATERAL (SELECT r.id, r.failed_at, queen.short_error(r.error, 200) AS error FROM queen.dead_letter_record r
                                 WHERE r.kind = (SELECT n.kind FROM queen.dead_letter_record n WHERE n.id = f.newest_id)
                                   AND r.status = s.status ORDER BY r.failed_at, r.id LIMIT 10) o) oldest
      -- Two dead letters stand for all, because a plan can have a million.
      LEFT JOIN LATERAL (
           SELECT p.plan_id, count(*) = 2 AND p.planned - p.next_n >= f.pending + f.approved AS has_all
             FROM unnest(ARRAY[oldest.id, f.newest_id]) e(id)
            CROSS JOIN LATERAL (SELECT i.plan_id FROM queen.replay_item i WHERE i.dlq_id = e.id AND i.state = 'planned' OFFSET 0) i
             JOIN queen.replay_plan p ON p.plan_id = i.plan_id AND p.state = 'running'
            GROUP BY p.plan_id ORDER BY has_all DESC LIMIT 1) replay ON true
     UNION ALL
    (SELECT 'warning', r.records, 3, r.requested_at, json_build_object(
                'kind', 'discard_approval', 'requestId', r.request_id, 'queue', r.queue, 'count', r.records, 'since', r.requested_at,
                'by', r.requested_by, 'expiresAt', r.expires_at, 'text', left(r.note, 200))
       FROM queen.discard_requests r ORDER BY r.requested_at DESC LIMIT 50)
     UNION ALL
    SELECT 'warning', p.planned, 3, p.planned_at, json_build_object(
               'kind', 'approval', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned, 'since', p.planned_at,
               'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
      FROM plan p WHERE p.state = 'planned' AND p.needs_approval
     UNION ALL
    SELECT 'warning', p.planned - p.next_n, 4, p.started_at, json_build_object(
               'kind', 'canary_done', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned - p.next_n,
               'since', (SELECT i.done_at FROM queen.replay_item i WHERE i.plan_id = p.plan_id AND i.n = p.next_n - 1),
               'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
      FROM plan p WHERE p.state = 'canary_done'
     UNION ALL
    (SELECT 'warning', 0, 8, NULL, json_build_object('kind', 'unprotected', 'queue', u.queue, 'count', u.n)
       FROM (SELECT f.queue, count(*) AS n
               FROM failure f
              -- OFFSET 0 keeps the planner from parsing the options of all queues.
              CROSS JOIN LATERAL (SELECT w.options FROM queen.queue w WHERE w.tenant = me AND w.name = f.queue OFFSET 0) q
               JOIN queen.dead_letter_record r ON r.id = f.newest_id
              WHERE q.options::json ->> 'deadLetterPayload' IN ('redact', 'encrypt')
                AND (r.redaction = 'none' OR q.options::json ->> 'deadLetterPayload' = 'encrypt' AND r.redaction = 'redacted')
              GROUP BY f.queue) u);
END
$$;

REVOKE ALL ON FUNCTION queen.dead_letter_problems(uuid, timestamptz, queen.dlq_failure[]) FROM PUBLIC;
