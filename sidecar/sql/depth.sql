-- GET /api/v1/resources/queues/:queue/depth: the number of messages that a consumer group has not settled. $1 is the
-- queue, $2 the group or NULL for the slowest group, $3 the last partition on the previous page or NULL, and $4 the
-- maximum number of partitions on the page. Returns no row if the queue does not exist. For a new group, all messages
-- are pending. `totals` counts the messages of the listed partitions. depth_totals.sql counts those of all.
WITH own AS MATERIALIZED (
    SELECT count(*) > 0 AS known,
           coalesce(bool_or(c.conflation), false) AS conflation,
           coalesce(bool_or(c.subscription_mode IS NOT NULL), false) AS reads_all
      FROM queen.consumer_groups c
     WHERE c.queue = $1::text AND c.consumer_group = $2::text),
listed AS MATERIALIZED (
    SELECT l.*
      FROM own o
     CROSS JOIN LATERAL queen.partition_list($1::text, CASE WHEN o.reads_all THEN $2::text END, after => $3::text,
                                             max_rows => $4::int + 1) WITH ORDINALITY l),
-- The unsettled messages of a group that has only popped from named partitions. Such a group has none in other
-- partitions.
named AS MATERIALIZED (
    SELECT n.partition_id, n.pending, n.processing
      FROM own o
     CROSS JOIN LATERAL queen.partition_list($1::text, $2::text, after => $3::text, max_rows => $4::int) n
     WHERE o.known AND NOT o.reads_all),
page AS (
    SELECT l.ordinality, l.partition,
           CASE WHEN $2::text IS NULL OR o.reads_all THEN l.pending + l.processing
                WHEN o.known THEN coalesce(n.pending + n.processing, 0)
                ELSE l.last_offset - l.log_start + 1 END AS pending,
           CASE WHEN $2::text IS NULL OR o.reads_all THEN l.processing ELSE coalesce(n.processing, 0) END AS processing
      FROM own o
     CROSS JOIN listed l
      LEFT JOIN named n ON n.partition_id = l.partition_id
     WHERE l.ordinality <= $4::int),
sums AS (
    SELECT coalesce(sum(p.pending), 0) AS pending, coalesce(sum(p.processing), 0) AS processing,
           count(*) FILTER (WHERE p.pending > 0) AS partitions_pending,
           count(*) FILTER (WHERE p.pending > p.processing) AS partitions_ready
      FROM page p)
-- The route writes the totals before the partitions, because scripts read the first number with the name `pending`.
SELECT json_build_object(
           'totals', json_build_object(
               'queue', $1::text,
               'group', $2::text,
               'pending', s.pending,
               'processing', s.processing,
               'ready', s.pending - s.processing,
               'partitionsPending', s.partitions_pending,
               'partitionsReady', s.partitions_ready,
               'conflation', o.conflation,
               -- A group with conflation gets only the newest message of each partition.
               'effectivePending', CASE WHEN o.conflation THEN s.partitions_pending ELSE s.pending END,
               'effectiveReady', CASE WHEN o.conflation THEN s.partitions_ready ELSE s.pending - s.processing END),
           'partitions', (SELECT coalesce(json_agg(json_build_object(
                                     'partition', p.partition, 'pending', p.pending, 'processing', p.processing,
                                     'ready', p.pending - p.processing) ORDER BY p.ordinality), '[]')
                            FROM page p),
           'next', (SELECT l.partition FROM listed l
                     WHERE l.ordinality = $4::int AND EXISTS (SELECT FROM listed m WHERE m.ordinality > $4::int)))::text
  FROM own o
 CROSS JOIN sums s
 WHERE EXISTS (SELECT FROM queen.queues q WHERE q.queue = $1::text)
