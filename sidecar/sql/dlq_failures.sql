-- GET /api/v1/dlq/failures: lists the failures that dead letters have in common. $1 to $8 are the arguments queue to `to` of
-- queen.dlq_failures_v2, or NULL, $9 is `after` or NULL, $10 the limit, and $11 the partition or NULL.
SELECT json_build_object(
           'total', coalesce(max(f.total_failures), 0),
           'messages', coalesce(max(f.total_messages), 0),
           'next', (array_agg(f.page_cursor ORDER BY f.ordinality DESC))[CASE WHEN count(*) = $10::int THEN 1 END],
           'failures', coalesce(json_agg(json_build_object(
               'fingerprint', f.fingerprint, 'queue', f.queue, 'group', f.consumer_group, 'class', f.failure_class,
               'code', f.error_code, 'error', f.error, 'pending', f.pending, 'approved', f.approved, 'replayed', f.replayed,
               'discarded', f.discarded, 'firstAt', f.first_failed_at, 'lastAt', f.last_failed_at, 'lastHour', f.last_hour,
               'owner', f.owner, 'runbook', f.runbook, 'newestId', f.newest_id, 'job', f.job,
               'note', CASE WHEN f.note IS NOT NULL
                            THEN json_build_object('text', f.note, 'by', f.noted_by, 'at', f.noted_at) END) ORDER BY f.ordinality), '[]'))::text
  FROM queen.dlq_failures_v2($1, $2, $3, $4, $5, $6, $7::text::timestamptz, $8::text::timestamptz, $9, $10, $11)
       WITH ORDINALITY f
