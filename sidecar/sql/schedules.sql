-- GET /api/v1/schedules. $1 queue, or NULL.
SELECT json_build_object('schedules', coalesce(json_agg(json_build_object(
           'queue', s.queue,
           'name', s.name,
           'cron', s.cron,
           'timeZone', s.time_zone,
           'partition', s.partition,
           'jobType', s.job_type,
           'nextRunAt', to_char(s.next_run_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
           'lastRunAt', to_char(s.last_run_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
           'lastMessageId', s.last_message_id,
           'runsLeft', s.runs_left,
           'lastError', s.last_error,
           'createdAt', to_char(s.created_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
           'updatedAt', to_char(s.updated_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'))
           ORDER BY s.next_run_at, s.queue, s.name), '[]'))::text
  FROM queen.schedules s
 WHERE $1::text IS NULL OR s.queue = $1::text
