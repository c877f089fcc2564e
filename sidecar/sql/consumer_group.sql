-- GET /api/v1/consumer-groups/:group: the position of a consumer group in each partition. $1 is the group, $2 a queue
-- or NULL for all queues, $3 the last partition on the previous page or NULL, and $4 the maximum number of partitions
-- on the page, of all queues together. Returns {} if the group does not exist.
WITH own AS MATERIALIZED (
    SELECT c.queue, c.conflation
      FROM queen.consumer_groups c
     WHERE c.consumer_group = $1::text AND ($2::text IS NULL OR c.queue = $2::text)),
listed AS MATERIALIZED (
    SELECT row_number() OVER () AS n, l.*
      FROM (SELECT o.queue, p.*
              FROM (SELECT queue FROM own ORDER BY queue COLLATE "C") o
             CROSS JOIN LATERAL queen.partition_list(o.queue, $1::text, after => $3::text, max_rows => $4::int + 1) p
             -- Read one partition more than the page contains, to know whether there is another page.
             LIMIT $4::int + 1) l),
cut AS MATERIALIZED (SELECT l.queue FROM listed l WHERE l.n > $4::int),
page AS MATERIALIZED (
    SELECT l.queue,
           max(l.partition COLLATE "C") AS last,
           json_agg(json_build_object(
               'partition', l.partition,
               'workerId', l.lease_id,
               'lastConsumedAt', NULL,
               'totalConsumed', l.settled + 1,
               'offsetLag', l.pending + l.processing,
               'timeLagSeconds', floor(coalesce(extract(epoch FROM clock_timestamp() - l.oldest_unsettled_at), 0)),
               'leaseActive', l.lease_id IS NOT NULL) ORDER BY l.n) AS list
      FROM listed l
     WHERE l.n <= $4::int
     GROUP BY l.queue)
-- `next` is an empty text if the page ends before the first partition of this queue.
SELECT coalesce(json_object_agg(o.queue, json_build_object(
                    'conflation', o.conflation,
                    'partitions', coalesce(p.list, '[]'),
                    'next', CASE WHEN o.queue COLLATE "C" >= (SELECT c.queue FROM cut c) THEN coalesce(p.last, '') END)
                ORDER BY o.queue COLLATE "C"), '{}')::text
  FROM own o
  LEFT JOIN page p ON p.queue = o.queue
