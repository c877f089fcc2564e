-- GET /api/v1/resources/queues/:queue and /api/v1/status/queues/:queue: returns a queue with one page of its
-- partitions. $1 is the queue, $2 the last partition on the previous page or NULL, and $3 the maximum number of
-- partitions on the page. Returns no row if the queue does not exist. `totals` counts the messages of the listed
-- partitions. queue_totals.sql counts those of all.
WITH listed AS MATERIALIZED (
    -- Read one partition more than the page contains, to know whether there is another page.
    SELECT * FROM queen.partition_list($1::text, after => $2::text, max_rows => $3::int + 1) WITH ORDINALITY),
dead AS MATERIALIZED (
    SELECT d.partition_id, d.dead_letters
      FROM queen.dlq_partitions d
     WHERE d.queue = $1::text AND d.partition_id = ANY ((SELECT array_agg(l.partition_id) FROM listed l)::uuid[])),
page AS (
    SELECT l.ordinality, l.partition, l.partition_id, l.created_at, l.last_write_at, l.oldest_message_at, l.last_offset,
           l.last_offset - l.log_start + 1 AS total, l.pending + l.processing AS pending, l.processing,
           greatest(l.last_offset - l.log_start + 1 - l.pending - l.processing - coalesce(d.dead_letters, 0), 0) AS completed,
           coalesce(d.dead_letters, 0) AS dead_letters
      FROM listed l
      LEFT JOIN dead d ON d.partition_id = l.partition_id
     WHERE l.ordinality <= $3::int)
SELECT json_build_object(
           'totals', (SELECT json_build_object(
                                 'total', coalesce(sum(p.total), 0), 'pending', coalesce(sum(p.pending), 0),
                                 'processing', coalesce(sum(p.processing), 0), 'completed', coalesce(sum(p.completed), 0),
                                 'failed', NULL, 'deadLetter', coalesce(sum(p.dead_letters), 0)) FROM page p),
           'queue', json_build_object(
               'id', q.id,
               'name', q.queue,
               'namespace', q.namespace,
               'task', q.task,
               'createdAt', iso_ms(q.created_at),
               'priority', q.options -> 'priority',
               'config', json_build_object(
                   'leaseTime', q.options -> 'leaseTime',
                   'retryLimit', q.options -> 'retryLimit',
                   'retryDelay', q.options -> 'retryDelay',
                   'ttl', q.options -> 'ttl',
                   'maxQueueSize', q.options -> 'maxSize',
                   'deadLetterQueue', q.options -> 'deadLetterQueue'),
               'options', q.options),
           'partitions', (SELECT coalesce(json_agg(json_build_object(
                                     'id', p.partition_id,
                                     'name', p.partition,
                                     'createdAt', iso_ms(p.created_at),
                                     'messages', c.counts,
                                     'stats', c.counts,
                                     'cursor', json_build_object(
                                         'totalConsumed', p.last_offset + 1 - p.pending, 'batchesConsumed', 0),
                                     'lastActivity', iso_ms(p.last_write_at),
                                     'oldestMessage', iso_ms(p.oldest_message_at),
                                     'newestMessage', iso_ms(p.last_write_at)) ORDER BY p.ordinality), '[]')
                            FROM page p
                           CROSS JOIN LATERAL (SELECT json_build_object(
                                 'total', p.total, 'pending', p.pending, 'processing', p.processing, 'completed', p.completed,
                                 'failed', NULL, 'deadLetter', p.dead_letters) AS counts) c),
           'next', (SELECT l.partition FROM listed l
                     WHERE l.ordinality = $3::int AND EXISTS (SELECT FROM listed m WHERE m.ordinality > $3::int)))::text
  FROM queen.queues q
 WHERE q.queue = $1::text
