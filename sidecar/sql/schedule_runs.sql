-- GET /api/v1/schedules/:queue/:name/runs. $1 queue, $2 name. Returns no row for an unknown schedule.
SELECT json_build_object('runs', coalesce(json_agg(json_build_object(
           'runAt', iso_us(r.run_at),
           'messageId', r.message_id,
           'state', r.state,
           'outcome', r.outcome) ORDER BY r.run_at DESC), '[]'))::text
  FROM queen.schedule_runs r
 WHERE r.queue = $1::text AND r.name = $2::text
HAVING count(*) > 0 OR EXISTS (SELECT FROM queen.schedules s WHERE s.queue = $1::text AND s.name = $2::text)
