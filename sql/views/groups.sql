-- Consumer groups, with their options and their lag.

-- The options that apply to each group, and those among them that are its own.
CREATE VIEW queen.group_option AS
SELECT g.gid, q.options::jsonb - 'jobSetup' || o.own AS options, o.own
  FROM queen.subscription g
  JOIN queen.queue q ON q.qid = g.qid
 CROSS JOIN LATERAL (SELECT coalesce((g.options::jsonb -> 'declared') || (g.options::jsonb -> 'chosen'), '{}')) o (own);
COMMENT ON VIEW queen.group_option IS 'Part of the other views: the options that apply to each group.';

CREATE VIEW queen.consumer_groups WITH (security_barrier) AS
SELECT g.name AS consumer_group,
       q.name AS queue,
       d.partitions,
       d.pending,
       d.processing,
       d.oldest_pending_at,
       CASE WHEN g.registered THEN g.mode END AS subscription_mode,
       -- Drivers fail on a whole result if one of its times is outside the years 1 to 9999.
       CASE WHEN g.registered AND g.start_at >= '0001-01-02 00:00+00'
            THEN least(g.start_at, '9999-12-31 00:00+00') END AS subscription_timestamp,
       CASE WHEN g.registered THEN g.created_at END AS subscription_created_at,
       d.partitions_with_lag,
       d.total_lag,
       d.max_time_lag_seconds,
       d.active_leases,
       d.settled,
       g.conflation,
       g.paused_at,
       g.pause_reason,
       d.leased_partitions,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m
         WHERE m.gid = g.gid AND m.cause = 'deleted_unread')
           + coalesce((SELECT e.messages FROM queen.early_loss e
                        WHERE e.qid = g.qid AND e.consumer_group = g.name AND g.registered), 0) AS deleted_unread,
       (SELECT o.options FROM queen.group_option o WHERE o.gid = g.gid) AS options,
       (SELECT array_agg(t.name ORDER BY t.name) FROM queen.event_type t WHERE t.gid = g.gid) AS event_types,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m WHERE m.gid = g.gid AND m.cause = 'passed') AS passed,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m WHERE m.gid = g.gid AND m.cause = 'erased') AS erased_unread
  FROM queen.queue q
  JOIN queen.subscription g ON g.qid = q.qid
  LEFT JOIN LATERAL (
       SELECT max(w.partitions) AS partitions, max(w.pending) AS pending, max(w.processing) AS processing,
              max(w.oldest_pending_at) AS oldest_pending_at, max(w.partitions_with_lag) AS partitions_with_lag,
              max(w.total_lag) AS total_lag,
              -- Read the clock here instead of in the other view, because the planner computes volatile columns even if
              -- they are not selected.
              coalesce(max(extract(epoch FROM clock_timestamp() - w.oldest_unsettled_at)), 0)::double precision AS max_time_lag_seconds,
              max(w.active_leases) AS active_leases, max(w.leased_partitions) AS leased_partitions,
              max(w.settled) AS settled
         FROM queen.depth(q.qid, g.gid) w) d ON true
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.consumer_groups IS 'Consumer groups of the current tenant, with one row for each queue that they read.';
COMMENT ON COLUMN queen.consumer_groups.consumer_group IS 'Name of the consumer group. __QUEUE_MODE__ is the group of consumers that name none.';
COMMENT ON COLUMN queen.consumer_groups.queue IS 'Queue name.';
COMMENT ON COLUMN queen.consumer_groups.partitions IS 'Number of partitions that the group reads. These are all partitions of the queue or, if every pop of the group has named a partition, the named ones.';
COMMENT ON COLUMN queen.consumer_groups.pending IS 'Messages that wait for delivery to the group, without those in processing.';
COMMENT ON COLUMN queen.consumer_groups.processing IS 'Messages under an active lease of the group.';
COMMENT ON COLUMN queen.consumer_groups.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.consumer_groups.subscription_mode IS 'Where the group started: all, new or timestamp. NULL if every pop of the group has named a partition.';
COMMENT ON COLUMN queen.consumer_groups.subscription_timestamp IS 'The group started with messages stored at or after this time. NULL if it started at the beginning, or if every pop of the group has named a partition.';
COMMENT ON COLUMN queen.consumer_groups.subscription_created_at IS 'When the group first popped without naming a partition. NULL if it never has.';
COMMENT ON COLUMN queen.consumer_groups.partitions_with_lag IS 'Partitions with a message that the group has not settled.';
COMMENT ON COLUMN queen.consumer_groups.total_lag IS 'Messages that the group has not settled: pending plus processing.';
COMMENT ON COLUMN queen.consumer_groups.max_time_lag_seconds IS 'Age in seconds of the oldest message that the group has not settled. 0 if there is none.';
COMMENT ON COLUMN queen.consumer_groups.active_leases IS 'Number of active leases of the group. One lease can cover several partitions.';
COMMENT ON COLUMN queen.consumer_groups.event_types IS 'The types that its subscribers have declared, or NULL if it has had none.';
COMMENT ON COLUMN queen.consumer_groups.passed IS 'Number of events of other types that its subscribers have passed. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.erased_unread IS 'Number of messages that queen.erase has deleted before the group had settled them. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.options IS 'The options of the queue as they apply to this group, with its own order and limits.';
COMMENT ON COLUMN queen.consumer_groups.deleted_unread IS 'Number of messages that retention has deleted before the group had settled them. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.leased_partitions IS 'Number of partitions with messages under an active lease of the group.';
COMMENT ON COLUMN queen.consumer_groups.settled IS 'Messages that the group has settled, that it skipped when it started, or that retention has removed.';
COMMENT ON COLUMN queen.consumer_groups.conflation IS 'Whether the group receives only the newest message of each partition. The messages before it count as pending until the newest is settled.';
COMMENT ON COLUMN queen.consumer_groups.paused_at IS 'When the group was paused. Its pops return no messages since. NULL if it is not paused.';
COMMENT ON COLUMN queen.consumer_groups.pause_reason IS 'Why the group was paused. For an automatic pause, it names the fingerprint of the failures.';
GRANT SELECT ON queen.consumer_groups TO queen_viewer, queen_sidecar;

CREATE VIEW queen.group_partitions WITH (security_barrier) AS
SELECT q.name         AS queue,
       w.consumer_group,
       p.name         AS partition,
       p.partition_id,
       w.settled,
       w.last_offset,
       w.pending,
       w.processing,
       w.lease_id,
       w.lease_expires_at,
       w.retries,
       CASE WHEN w.pending > 0 THEN
           -- If the offset lies in a hole, the next message counts.
           coalesce((SELECT CASE WHEN s.base + s.frames > w.held + 1 THEN s.created_at END FROM queen.segment s
                      WHERE s.pid = w.pid AND s.base <= w.held + 1 ORDER BY s.base DESC LIMIT 1),
                    (SELECT s.created_at FROM queen.segment s
                      WHERE s.pid = w.pid AND s.base > w.held + 1 ORDER BY s.base LIMIT 1)) END AS oldest_pending_at,
       o.created_at AS oldest_unsettled_at,
       coalesce(extract(epoch FROM w.now - o.created_at), 0)::double precision AS lag_seconds
  FROM queen.queue q
  JOIN queen.partition p ON p.qid = q.qid
 -- Add OFFSET 0, so that a query for one partition does not compute all partitions.
 CROSS JOIN LATERAL (SELECT * FROM queen.group_position g WHERE g.pid = p.pid AND g.gid IS NOT NULL OFFSET 0) w
  -- Use an aggregate, which always returns one row, so that the planner can skip this join if none of its columns is
  -- selected.
  LEFT JOIN LATERAL (
       SELECT max(f.created_at) AS created_at
         FROM (SELECT coalesce(
                   (SELECT CASE WHEN s.base + s.frames > w.settled + 1 THEN s.created_at END FROM queen.segment s
                     WHERE s.pid = w.pid AND s.base <= w.settled + 1 ORDER BY s.base DESC LIMIT 1),
                   (SELECT s.created_at FROM queen.segment s
                     WHERE s.pid = w.pid AND s.base > w.settled + 1 ORDER BY s.base LIMIT 1)) AS created_at
                WHERE w.settled < w.last_offset AND w.pending + w.processing > 0) f) o ON true
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.group_partitions IS 'Position of each consumer group of the current tenant in each partition that it reads.';
COMMENT ON COLUMN queen.group_partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.group_partitions.consumer_group IS 'Name of the consumer group. __QUEUE_MODE__ is the group of consumers that name none.';
COMMENT ON COLUMN queen.group_partitions.partition IS 'Partition name.';
COMMENT ON COLUMN queen.group_partitions.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.group_partitions.settled IS 'Highest offset that the group has settled or that retention has removed. -1 if there is none.';
COMMENT ON COLUMN queen.group_partitions.last_offset IS 'Highest offset ever assigned in the partition. -1 before the first message.';
COMMENT ON COLUMN queen.group_partitions.pending IS 'Messages that wait for delivery to the group, without those in processing.';
COMMENT ON COLUMN queen.group_partitions.processing IS 'Messages under an active lease of the group.';
COMMENT ON COLUMN queen.group_partitions.lease_id IS 'Id of the active lease. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.lease_expires_at IS 'When the lease expires. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.retries IS 'Counted failures of the messages that are delivered next.';
COMMENT ON COLUMN queen.group_partitions.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.group_partitions.oldest_unsettled_at IS 'When the oldest message that the group has not settled was stored. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.lag_seconds IS 'Age in seconds of the oldest message that the group has not settled. 0 if there is none.';
GRANT SELECT ON queen.group_partitions TO queen_viewer, queen_sidecar;
