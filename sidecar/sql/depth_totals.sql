-- Returns the `totals` of depth.sql for all partitions of the queue $1, or no row if it does not exist. $2 is the group,
-- or NULL for the slowest group.
WITH own AS MATERIALIZED (
    SELECT count(*) > 0 AS is_read, coalesce(bool_or(c.conflation AND $2::text IS NOT NULL), false) AS conflation
      FROM queen.consumer_groups c
     WHERE c.queue = $1::text AND coalesce(c.consumer_group = $2::text, c.subscription_mode IS NOT NULL)),
-- Without a reader, even idle partitions have lag. queen.depths counts them fast.
unread AS (
    SELECT d.messages, d.partitions_with_messages, d.total_lag, d.processing, d.partitions_with_lag, d.partitions_pending
      FROM queen.depths() d
     WHERE (SELECT NOT is_read FROM own) AND d.queue = $1::text AND d.consumer_group IS NULL),
parts(pending, processing, partitions_pending, partitions_ready) AS (
    SELECT l.pending + l.processing, l.processing, (l.pending + l.processing > 0)::int, (l.pending > 0)::int
      FROM queen.partition_list($1::text, $2::text, sort => 'lag', max_rows => 2147483647) l
     WHERE (SELECT is_read FROM own)
     UNION ALL
    SELECT u.total_lag, u.processing, u.partitions_with_lag, u.partitions_pending FROM unread u WHERE $2::text IS NULL
     UNION ALL
    -- For a new group, all messages are pending.
    SELECT u.messages, 0, u.partitions_with_messages, u.partitions_with_messages FROM unread u WHERE $2::text IS NOT NULL),
sums AS (
    SELECT coalesce(sum(p.pending), 0) AS pending, coalesce(sum(p.processing), 0) AS processing,
           coalesce(sum(p.partitions_pending), 0) AS partitions_pending, coalesce(sum(p.partitions_ready), 0) AS partitions_ready
      FROM parts p)
SELECT json_build_object(
           'queue', $1::text,
           'group', $2::text,
           'pending', s.pending,
           'processing', s.processing,
           'ready', s.pending - s.processing,
           'partitionsPending', s.partitions_pending,
           'partitionsReady', s.partitions_ready,
           'conflation', o.conflation,
           'effectivePending', CASE WHEN o.conflation THEN s.partitions_pending ELSE s.pending END,
           'effectiveReady', CASE WHEN o.conflation THEN s.partitions_ready ELSE s.pending - s.processing END)::text
  FROM own o
 CROSS JOIN sums s
 WHERE EXISTS (SELECT FROM queen.queues q WHERE q.queue = $1::text)
