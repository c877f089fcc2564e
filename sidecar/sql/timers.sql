-- GET /api/v1/timers/:queue. $1 queue, $2 only keys after this one, or NULL, $3 limit.
WITH page AS MATERIALIZED (
    SELECT t.* FROM queen.timers t
     WHERE t.queue = $1::text AND t.timer_key > coalesce($2::text, '')
     ORDER BY t.timer_key LIMIT $3::int + 1),
listed AS (SELECT p.* FROM page p ORDER BY p.timer_key LIMIT $3::int)
SELECT json_build_object(
           'rows', coalesce(json_agg(json_build_object(
               'queue', l.queue,
               'timerKey', l.timer_key,
               'partition', l.partition,
               'deliverAt', iso_us(l.deliver_at),
               'txn', l.transaction_id,
               'messageId', l.message_id,
               'attempts', 0,
               'lastError', l.last_error,
               'claimed', false,
               'createdAt', iso_us(l.created_at),
               'updatedAt', iso_us(l.updated_at)) ORDER BY l.timer_key), '[]'),
           'truncated', (SELECT count(*) FROM page) > $3::int,
           'nextAfter', CASE WHEN (SELECT count(*) FROM page) > $3::int THEN max(l.timer_key) END)::text
  FROM listed l
