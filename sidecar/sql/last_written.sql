-- Returns the partitions to which messages were written last, newest first. GET /api/v1/analytics/partition-liveness
-- and GET /api/v1/messages use this query. $1 is the queue, or NULL for all queues.
SELECT coalesce(json_agg(json_build_object(
           'queue', w.queue,
           'partition', w.partition,
           'partitionId', w.partition_id,
           'messages', w.last_offset - w.log_start + 1,
           'lastOffset', w.last_offset,
           'lastWriteAt', iso_ms(w.last_write_at),
           'idleSeconds', floor(extract(epoch FROM clock_timestamp() - w.last_write_at)))), '[]')::text
  FROM (SELECT q.queue, p.*
          FROM queen.queues q
         CROSS JOIN LATERAL queen.partition_list(q.queue, sort => 'last_write', max_rows => 1000) p
         WHERE $1::text IS NULL OR q.queue = $1::text
         ORDER BY p.last_write_at DESC NULLS LAST, q.queue COLLATE "C", p.partition COLLATE "C"
         LIMIT 1000) w
