-- GET /api/v1/timers/:queue?mode=count. $1 queue, $2 the beginning of the keys to count.
SELECT json_build_object('count', count(*))::text
  FROM queen.timers t
 WHERE t.queue = $1::text AND starts_with(t.timer_key, $2::text)
