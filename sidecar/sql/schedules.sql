-- GET /api/v1/schedules. $1 queue, or NULL. $2 tells whether to add the schedules that have ended.
SELECT left(json_build_object('schedules', coalesce(json_agg(json_build_object(
           'queue', s.queue,
           'name', s.name,
           'cron', s.cron,
           'timeZone', s.time_zone,
           'partition', s.partition,
           'jobType', s.job_type,
           'nextRunAt', iso_us(s.next_run_at),
           'lastRunAt', iso_us(s.last_run_at),
           'lastMessageId', s.last_message_id,
           'runsLeft', s.runs_left,
           'lastError', s.last_error,
           'skipIfUnfinished', s.skips_if_unfinished,
           'newestRun', CASE WHEN n.message_id IS NOT NULL THEN json_build_object(
               'runAt', iso_us(n.run_at), 'messageId', n.message_id) END,
           'lastState', s.last_state,
           'lastOutcome', s.last_outcome,
           'lastCompletedRunAt', iso_us(s.last_completed_run_at),
           'skippedRuns', s.skipped_runs,
           'declaredBy', s.declared_by,
           'createdAt', iso_us(s.created_at),
           'updatedAt', iso_us(s.updated_at))
           ORDER BY s.next_run_at, s.queue, s.name), '[]'))::text, -1)
       || CASE WHEN $2::bool THEN ', "ended" : ' || (
              SELECT coalesce(json_agg(json_build_object(
                         'queue', r.queue,
                         'name', r.name,
                         'lastRunAt', iso_us(r.run_at),
                         'lastMessageId', r.message_id,
                         'lastState', r.state,
                         'lastOutcome', r.outcome) ORDER BY r.run_at DESC, r.queue, r.name), '[]')::text
                FROM (SELECT DISTINCT ON (r.queue, r.name) r.* FROM queen.schedule_runs r
                       WHERE r.schedule_has_ended AND ($1::text IS NULL OR r.queue = $1::text)
                       ORDER BY r.queue, r.name, r.run_at DESC) r)
               ELSE '' END || '}'
  FROM queen.schedules s
  LEFT JOIN (SELECT DISTINCT ON (r.queue, r.name) r.queue, r.name, r.run_at, r.message_id FROM queen.schedule_runs r
              ORDER BY r.queue, r.name, r.run_at DESC) n ON n.queue = s.queue AND n.name = s.name
 WHERE $1::text IS NULL OR s.queue = $1::text
