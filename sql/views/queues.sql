-- Queues, their partitions, and the rights of services on them.

-- Internal: the sums of these rows are the size of a queue. No role may select from this view.
CREATE VIEW queen.queue_size_part AS
SELECT s.qid, s.partitions, s.segments, s.bytes FROM queen.queue_summary s
 UNION ALL
-- Each active partition adds what it has now, less what its outdated summary has added above.
SELECT q.qid,
       a.partitions,
       (SELECT count(*) FROM queen.segment s WHERE s.pid = a.pid) - a.summarized_segments,
       (SELECT coalesce(sum(octet_length(s.data)), 0) FROM queen.segment s WHERE s.pid = a.pid) - a.summarized_bytes
  FROM queen.queue q
 CROSS JOIN LATERAL (SELECT coalesce(max(s.upto_pid), 0) AS upto_pid FROM queen.queue_summary s WHERE s.qid = q.qid) u
 CROSS JOIN LATERAL (
       -- The planner cannot know how few rows these are. The order and a limit that it cannot see make it use the index.
       (SELECT p.pid, 1::bigint AS partitions, 0::bigint AS summarized_segments, 0::bigint AS summarized_bytes
          FROM queen.partition p
         WHERE (p.qid, p.pid) > (q.qid, u.upto_pid) AND p.qid <= q.qid
         ORDER BY p.qid, p.pid LIMIT (SELECT NULL::bigint))
        UNION ALL
       SELECT c.pid, (SELECT count(*) FROM queen.partition p WHERE p.pid = c.pid) - (s.pid IS NOT NULL)::int,
              coalesce(s.segments, 0), coalesce(s.bytes, 0)
         FROM (SELECT DISTINCT w.pid FROM queen.changed_partition w WHERE w.qid = q.qid AND w.pid <= u.upto_pid) c
         LEFT JOIN LATERAL (SELECT w.pid, w.segments, w.bytes FROM queen.partition_summary w
                             WHERE w.qid = q.qid AND w.pid = c.pid LIMIT 1) s ON true) a;
COMMENT ON VIEW queen.queue_size_part IS 'Part of the other views: rows that add up to the partitions, segments and bytes of each queue.';

-- The columns pending and processing count the messages of the slowest consumer group in each partition. __QUEUE_MODE__
-- counts only if no other group reads the partition. If no group reads the partition, all its messages are pending.
CREATE VIEW queen.queues WITH (security_barrier) AS
SELECT q.name                                   AS queue,
       q.options::jsonb ->> 'namespace'         AS namespace,
       q.options::jsonb ->> 'task'              AS task,
       (SELECT coalesce(sum(p.partitions), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS partitions,
       d.messages,
       d.pending,
       d.processing,
       coalesce(f.dead_letters, 0)::bigint      AS dead_letters,
       (SELECT coalesce(sum(p.bytes), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS retained_bytes,
       d.oldest_pending_at,
       q.options::jsonb - 'jobSetup'            AS options,
       (SELECT coalesce(sum(c.pushes), 0)::bigint FROM queen.dropped_duplicate c
         WHERE c.qid = q.qid)                   AS duplicates_dropped,
       lpad(to_hex(q.qid), 32, '0')::uuid       AS id,
       q.created_at,
       (SELECT coalesce(sum(p.segments), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS segments
  FROM queen.queue q
  -- Use aggregates, which always return one row, so that the planner can skip this join if none of its columns is
  -- selected.
  LEFT JOIN LATERAL (
       SELECT max(w.messages) AS messages, max(w.pending) AS pending, max(w.processing) AS processing,
              max(w.oldest_pending_at) AS oldest_pending_at
         FROM queen.depth(q.qid, NULL) w) d ON true
  LEFT JOIN (SELECT t.tenant, t.queue, sum(t.n) AS dead_letters FROM queen.dlq_tally t
              WHERE t.status IN ('pending', 'approved') GROUP BY t.tenant, t.queue) f ON f.tenant = q.tenant AND f.queue = q.name
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.queues IS 'Queues of the current tenant, with the number of their messages. Select only the columns that you need: the others are then not computed.';
COMMENT ON COLUMN queen.queues.queue IS 'Queue name.';
COMMENT ON COLUMN queen.queues.namespace IS 'The queue option namespace. pop_matching selects queues by it.';
COMMENT ON COLUMN queen.queues.task IS 'The queue option task. pop_matching selects queues by it.';
COMMENT ON COLUMN queen.queues.partitions IS 'Number of partitions.';
COMMENT ON COLUMN queen.queues.messages IS 'Stored messages, consumed or not.';
COMMENT ON COLUMN queen.queues.pending IS 'Messages that wait for delivery, without those in processing. Each partition counts for the named consumer group that is furthest behind; if no named group reads it, for __QUEUE_MODE__. All messages are pending if no group reads the partition.';
COMMENT ON COLUMN queen.queues.processing IS 'Messages under an active lease of the same consumer group.';
COMMENT ON COLUMN queen.queues.dead_letters IS 'Pending and approved dead letters of all consumer groups.';
COMMENT ON COLUMN queen.queues.retained_bytes IS 'Compressed size of the stored messages in bytes. The cost of this column grows with the segments of recently written partitions.';
COMMENT ON COLUMN queen.queues.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.queues.options IS 'All options of the queue with their values.';
COMMENT ON COLUMN queen.queues.duplicates_dropped IS 'Number of pushed messages that were found to be duplicates only at commit, and dropped. Their push had returned the status queued.';
COMMENT ON COLUMN queen.queues.id IS 'Id of the queue. If the queue is dropped and created again, it gets another id.';
COMMENT ON COLUMN queen.queues.created_at IS 'When the queue was created.';
COMMENT ON COLUMN queen.queues.segments IS 'Number of stored segments. It costs as much as retained_bytes.';
GRANT SELECT ON queen.queues TO queen_viewer, queen_sidecar;

CREATE VIEW queen.partitions WITH (security_barrier) AS
SELECT q.name AS queue,
       e.name AS partition,
       e.partition_id,
       e.log_start,
       e.last_offset,
       e.created_at,
       e.last_write_at,
       d.pending,
       d.processing,
       coalesce(f.dead_letters, 0)::bigint AS dead_letters,
       (SELECT s.created_at FROM queen.segment s
         WHERE s.pid = e.pid AND s.base >= e.log_start ORDER BY s.base LIMIT 1) AS oldest_message_at
  FROM queen.queue q
  JOIN queen.partition_extent e ON e.qid = q.qid
  LEFT JOIN LATERAL (
       SELECT g.pending, g.processing
         FROM queen.group_position g
        WHERE g.pid = e.pid
        ORDER BY g.consumer_group = '__QUEUE_MODE__', g.settled, g.held
        LIMIT 1) d ON true
  -- Count the dead letters of all partitions together, because a separate count for each partition would read all dead
  -- letters each time.
  LEFT JOIN (SELECT r.partition_id, count(*) AS dead_letters FROM queen.dead_letter_record r
              WHERE r.status IN ('pending', 'approved') GROUP BY r.partition_id) f ON f.partition_id = e.partition_id
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.partitions IS 'Partitions of the current tenant, with the number of their messages.';
COMMENT ON COLUMN queen.partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.partitions.partition IS 'Partition name.';
COMMENT ON COLUMN queen.partitions.partition_id IS 'Id of the partition, the same as in messages.';
COMMENT ON COLUMN queen.partitions.log_start IS 'Lowest stored offset. last_offset + 1 if no message is stored.';
COMMENT ON COLUMN queen.partitions.last_offset IS 'Highest offset ever assigned. -1 before the first message.';
COMMENT ON COLUMN queen.partitions.created_at IS 'When the partition was created.';
COMMENT ON COLUMN queen.partitions.last_write_at IS 'When the last message was stored. NULL if retention has removed it.';
COMMENT ON COLUMN queen.partitions.pending IS 'Messages that wait for delivery to the named consumer group that is furthest behind, without those in processing. See pending in queues.';
COMMENT ON COLUMN queen.partitions.processing IS 'Messages under an active lease of the same consumer group.';
COMMENT ON COLUMN queen.partitions.dead_letters IS 'Pending and approved dead letters of all consumer groups.';
COMMENT ON COLUMN queen.partitions.oldest_message_at IS 'When the oldest message that is still stored was stored. NULL if there is none.';
GRANT SELECT ON queen.partitions TO queen_viewer, queen_sidecar;

CREATE VIEW queen.grants WITH (security_barrier) AS
SELECT DISTINCT ON (r.rolname, g.privilege, g.queue, g.consumer_group)
       r.rolname::text AS role,
       g.privilege,
       g.queue,
       CASE WHEN g.privilege <> 'push' THEN g.consumer_group END AS consumer_group,
       g.granted_by,
       g.granted_at
  FROM queen.queue_grant g
  JOIN pg_catalog.pg_roles r ON r.oid = g.role
 WHERE g.tenant = (SELECT queen.current_tenant())
 ORDER BY r.rolname, g.privilege, g.queue, g.consumer_group, g.granted_at;
COMMENT ON VIEW queen.grants IS 'What queen.grant has allowed the services of the current tenant. Roles that reach all queues are not listed.';
COMMENT ON COLUMN queen.grants.role IS 'The role that has the grant. Its members inherit it.';
COMMENT ON COLUMN queen.grants.privilege IS 'push, consume, declare or manage.';
COMMENT ON COLUMN queen.grants.queue IS 'The name of a queue, or a prefix followed by a star.';
COMMENT ON COLUMN queen.grants.consumer_group IS 'The name of a group, or a prefix followed by a star. NULL for push.';
COMMENT ON COLUMN queen.grants.granted_by IS 'Who has granted it, as in the audit log.';
COMMENT ON COLUMN queen.grants.granted_at IS 'When it was granted.';
GRANT SELECT ON queen.grants TO queen_viewer, queen_sidecar;
