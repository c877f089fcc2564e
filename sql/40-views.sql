-- Views for operators and monitoring. The views read the tables with the rights of their owner, and show only the
-- current tenant. They are security barriers, so that PostgreSQL does not evaluate a user's condition on rows of other
-- tenants.
--
-- The views are exact. Those without a row for each partition take the idle partitions from their summaries. More expensive
-- columns are separate subqueries, so the planner skips them if the column is not selected.

-- Internal: every stored value that can be encrypted. A test compares this list with the catalog. No role may select from
-- this view. is_encrypted is NULL for a segment, whose messages say so themselves.
CREATE VIEW queen.encryptable_value (place, tenant, queue, value, is_encrypted) AS
SELECT 'messages', q.tenant, q.name, s.data, NULL::boolean
  FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
 UNION ALL
SELECT CASE WHEN t.cron IS NULL THEN 'scheduled messages' ELSE 'schedules' END, t.tenant, t.queue, convert_to(t.payload, 'UTF8'), t.is_encrypted
  FROM queen.timer t WHERE t.runs_left IS DISTINCT FROM 0
 UNION ALL
SELECT CASE WHEN r.status IN ('pending', 'approved') THEN 'dead letters' ELSE 'closed dead letters' END, r.tenant, r.queue, r.payload, r.is_encrypted
  FROM queen.dead_letter_record r
 UNION ALL
SELECT 'planned repairs', p.tenant, p.queue, p.repair_payload, coalesce(p.repair_is_encrypted, false)
  FROM queen.replay_plan p WHERE p.repair_payload IS NOT NULL
 UNION ALL
SELECT 'last jobs of flows', f.tenant, f.queue, convert_to(f.payload, 'UTF8'), f.is_encrypted
  FROM queen.flow f WHERE f.payload IS NOT NULL
 UNION ALL
SELECT 'results', k.tenant, k.queue, convert_to(k.value, 'UTF8'), k.is_encrypted
  FROM queen.kept_outcome k WHERE k.value IS NOT NULL
 UNION ALL
SELECT CASE WHEN v.is_result THEN 'results' ELSE 'progress reports' END, q.tenant, q.name, convert_to(v.value, 'UTF8'), v.is_encrypted
  FROM queen.job_value v JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid) WHERE v.value IS NOT NULL;
COMMENT ON VIEW queen.encryptable_value IS 'Part of needed_keys and verify: every stored value that can be encrypted.';

-- Internal: the first and the last offset of each partition. No role may select from this view.
CREATE VIEW queen.partition_extent AS
SELECT p.qid,
       p.pid,
       p.name,
       p.partition_id,
       p.created_at,
       coalesce(t.upto + 1, 0)                               AS log_start,
       greatest(s.base + s.frames - 1, coalesce(t.upto, -1)) AS last_offset,   -- greatest() ignores NULL
       s.created_at                                          AS last_write_at
  FROM queen.partition p
  LEFT JOIN LATERAL (SELECT base, frames, created_at FROM queen.segment
                      WHERE pid = p.pid ORDER BY base DESC LIMIT 1) s ON true
  LEFT JOIN LATERAL (SELECT upto FROM queen.trimmed
                      WHERE pid = p.pid ORDER BY upto DESC LIMIT 1) t ON true;
COMMENT ON VIEW queen.partition_extent IS 'Part of the other views: first and last offset of each partition.';

-- Internal: the stored position of each consumer group in each partition that the group reads. A partition that no group
-- reads has one row without a group. A registered group reads every partition of its queue. All other groups have named
-- a partition in every pop, and read only these partitions. No role may select from this view.
--
-- Only this view chooses between the two cursors: the parallel one counts wherever both exist. The messages up to
-- `passed` are settled, except those in `unconfirmed` and in the table delivery. `passed` is NULL without a cursor.
CREATE VIEW queen.stored_position AS
SELECT e.qid, e.pid, e.partition_id, e.created_at, e.last_write_at, e.log_start, e.last_offset, g.*
  FROM queen.partition_extent e
  LEFT JOIN LATERAL (
       SELECT r.gid, r.name AS consumer_group, r.start_at, c.*
         FROM queen.subscription r
         -- Branches with a LIMIT run one after the other, so the second one runs only if the first has no row.
         LEFT JOIN LATERAL (
             (SELECT true AS is_parallel, c.upto AS passed,
                     -- The offsets of pops that are open or rolled back: `taken` lists them with a row that is not
                     -- visible. Each entry is seq, first and last offset, as little-endian numbers of 8 bytes.
                     CASE WHEN c.oldest < c.seq THEN (
                          SELECT range_agg(int8range(('x' || t[2])::bit(64)::bigint, ('x' || t[3])::bit(64)::bigint, '[]'))
                            FROM regexp_matches(regexp_replace(encode(c.taken, 'hex'), repeat('(..)', 8),
                                                               E'\\8\\7\\6\\5\\4\\3\\2\\1', 'g'),
                                                repeat('(.{16})', 3), 'g') t
                           WHERE ('x' || t[1])::bit(64)::bigint <> ALL (ARRAY(
                                 SELECT w.seq FROM queen.parallel_cursor w
                                  WHERE w.gid = c.gid AND w.pid = c.pid AND w.seq >= c.oldest))) END AS unconfirmed,
                     NULL::uuid AS lease_id, NULL::bigint AS batch_end, NULL::timestamptz AS expires_at, 0 AS retries,
                     NULL::timestamptz AS not_before, NULL::bytea AS deliveries, NULL::uuid AS blocked_by, NULL::bigint AS replay_at
                FROM queen.parallel_cursor c
               WHERE c.gid = r.gid AND c.pid = e.pid ORDER BY c.seq DESC LIMIT 1)
               UNION ALL
             (SELECT false, c.committed, NULL, c.lease_id, c.batch_end, c.expires_at, c.retries, c.not_before, c.deliveries,
                     c.blocked_by, c.replay_at
                FROM queen.cursor c
               WHERE c.gid = r.gid AND c.pid = e.pid ORDER BY c.seq DESC LIMIT 1)
               LIMIT 1) c ON true
        WHERE r.qid = e.qid AND (r.registered OR c.passed IS NOT NULL)) g ON true;
COMMENT ON VIEW queen.stored_position IS 'Part of the other views: the cursor of each consumer group in each partition that it reads.';

-- Internal: the rows of stored_position with the counts that follow from them. No role may select from this view.
--
-- Offsets up to `settled` are settled or removed by retention. Later offsets up to `held` have an active lease, and
-- later offsets up to `last_offset` are pending. Replays are exceptions, so ask queen.offset_state about a single offset.
CREATE VIEW queen.group_position AS
WITH clock AS MATERIALIZED (SELECT clock_timestamp() AS now)
SELECT g.qid,
       g.pid,
       g.log_start,
       g.last_offset,
       g.gid,
       g.consumer_group,
       least(x.settled, d.first_unsettled - 1) AS settled,
       -- The offset before the first message that is neither settled nor leased.
       least(l.leased_upto, d.first_waiting - 1) AS held,
       CASE WHEN g.expires_at > clock.now THEN g.lease_id ELSE d.lease_id END AS lease_id,
       CASE WHEN g.expires_at > clock.now THEN g.expires_at ELSE d.expires_at END AS lease_expires_at,
       g.last_offset - l.leased_upto
           + coalesce(d.waiting, 0)
           - CASE WHEN EXISTS (SELECT FROM queen.group_replay) THEN
                 (SELECT count(*) FROM queen.group_replay r
                   WHERE r.qid = g.qid AND r.pid = g.pid AND r.consumer_group <> g.consumer_group
                     AND r.at_offset > least(l.leased_upto, lower(d.unread) - 1)
                     AND (r.at_offset > l.leased_upto OR r.at_offset <@ d.unread))
             ELSE 0 END
           -- A taken replay counts in the place of its original, and an untaken one for itself, whichever group it was meant for.
           - CASE WHEN EXISTS (SELECT FROM queen.substitute) AND (l.leased_upto < g.last_offset OR d.unread IS NOT NULL)
                       AND NOT (SELECT s.conflation FROM queen.subscription s WHERE s.gid = g.gid) THEN
                 (SELECT coalesce(sum(u.taken::int - (SELECT count(*)::int FROM queen.group_replay r
                                                       WHERE (r.qid, r.pid, r.at_offset) = (u.qid, u.pid, u.replay_at)
                                                         AND r.consumer_group <> u.consumer_group)), 0)
                    FROM queen.substitute u
                   WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.consumer_group, g.pid)
                     AND u.replay_at > least(l.leased_upto, lower(d.unread) - 1)
                     AND (u.replay_at > l.leased_upto OR u.replay_at <@ d.unread))
                 -- These are dead letters already.
                 + (SELECT count(*) FROM queen.substitute u
                     WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.consumer_group, g.pid) AND u.place > l.leased_upto
                       AND u.replay_at IS NULL AND NOT u.taken)
             ELSE 0 END
           + (l.has_replay AND (g.expires_at > clock.now) IS NOT TRUE)::int AS pending,
       l.leased_upto - x.settled + (l.has_replay AND (g.expires_at > clock.now) IS TRUE)::int
           + coalesce(d.leased, 0)
           -- The lease of a conflating group can cover replays for other groups.
           - CASE WHEN g.expires_at > clock.now AND EXISTS (SELECT FROM queen.group_replay) THEN
                 (SELECT count(*) FROM queen.group_replay r
                   WHERE r.qid = g.qid AND r.pid = g.pid AND r.consumer_group <> g.consumer_group
                     AND r.at_offset > x.settled AND r.at_offset <= l.leased_upto
                     AND NOT EXISTS (SELECT FROM queen.substitute u
                                      WHERE (u.qid, u.consumer_group, u.pid, u.replay_at) = (g.qid, g.consumer_group, g.pid, r.at_offset)
                                        AND NOT (SELECT s.conflation FROM queen.subscription s WHERE s.gid = g.gid) OFFSET 0))
             ELSE 0 END AS processing,
       coalesce(g.retries, 0) AS retries,
       clock.now,
       g.is_parallel,
       g.passed,
       g.unconfirmed,
       g.not_before,
       g.blocked_by,
       g.replay_at
  FROM clock
 CROSS JOIN queen.stored_position g
 CROSS JOIN LATERAL (
       SELECT greatest(g.log_start - 1,
              CASE WHEN g.gid IS NULL THEN -1
                   WHEN g.passed IS NOT NULL THEN g.passed
                   -- The group has no cursor yet, so it starts where its subscription says.
                   WHEN g.created_at > g.start_at THEN -1
                   ELSE least(CASE WHEN coalesce(g.last_write_at < g.start_at, true) THEN g.last_offset
                                   ELSE queen.offset_before(g.pid, g.log_start - 1, g.last_offset, g.start_at) END,
                              (SELECT min(o.after_offset) FROM queen.start_offset o
                                WHERE o.gid = g.gid AND o.pid = g.pid
                                  AND (SELECT s.mode FROM queen.subscription s WHERE s.gid = o.gid) = 'new'))
              END) AS settled
       OFFSET 0) x   -- OFFSET 0 keeps the planner from inlining the subquery, so it is computed only once for each row.
  -- The lease of a replay that runs ahead of the cursor covers nothing else.
 CROSS JOIN LATERAL (
       SELECT greatest(x.settled, CASE WHEN g.expires_at > clock.now AND g.replay_at IS NULL THEN g.batch_end END) AS leased_upto,
              (g.replay_at >= g.log_start) IS TRUE AS has_replay) l
  -- Received messages of a parallel partition that are not settled.
  LEFT JOIN LATERAL (
       SELECT min(v.first_offset) AS first_unsettled,
              min(v.first_offset) FILTER (WHERE NOT v.is_leased) AS first_waiting,
              sum(v.last_offset - v.first_offset + 1) FILTER (WHERE NOT v.is_leased)::bigint AS waiting,
              sum(v.last_offset - v.first_offset + 1) FILTER (WHERE v.is_leased)::bigint AS leased,
              -- A cancel lists all offsets before its own, also the replays that the group passes.
              range_agg(int8range(v.first_offset, v.last_offset, '[]')) FILTER (WHERE v.is_unread AND NOT v.is_leased) AS unread,
              (array_agg(v.lease_id ORDER BY v.due_at) FILTER (WHERE v.is_leased))[1] AS lease_id,
              min(v.due_at) FILTER (WHERE v.is_leased) AS expires_at
         FROM (SELECT greatest(w.first_offset, g.log_start) AS first_offset, w.last_offset, w.lease_id, w.due_at,
                      w.lease_id IS NOT NULL AND w.due_at > clock.now AS is_leased, w.attempts = 0 AS is_unread
                 FROM queen.delivery w
                WHERE g.is_parallel AND w.gid = g.gid AND w.pid = g.pid
                UNION ALL
               SELECT greatest(lower(u), g.log_start), upper(u) - 1, NULL, NULL, false, true
                 FROM unnest(g.unconfirmed) u
                WHERE g.unconfirmed IS NOT NULL) v
        WHERE v.last_offset >= g.log_start) d ON true;
COMMENT ON VIEW queen.group_position IS 'Part of the other views: position of each consumer group in each partition that it reads.';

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

-- Counts dead letters by queue and consumer group. The counts come from dlq_tally, and the times from the index of dead
-- letters.
CREATE VIEW queen.dlq_depth WITH (security_barrier) AS
WITH kinds AS (
    -- Evaluate the tenant even if there are no rows, so that a session without the right to set its tenant gets an error.
    SELECT one.*
      FROM (SELECT queen.current_tenant() AS tenant OFFSET 0) me
     CROSS JOIN LATERAL (SELECT t.queue, t.consumer_group, t.kind, t.status, sum(t.n) AS n
                           FROM queen.dlq_tally t
                          WHERE t.tenant = me.tenant
                          GROUP BY t.queue, t.consumer_group, t.kind, t.status HAVING sum(t.n) > 0) one)
SELECT k.queue,
       k.consumer_group,
       coalesce(sum(k.n) FILTER (WHERE k.status IN ('pending', 'approved')), 0)::bigint AS dead_letters,
       min(o.failed_at) AS oldest_failed_at,
       max(w.failed_at) AS newest_failed_at,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'pending'), 0)::bigint   AS pending,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'approved'), 0)::bigint  AS approved,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'replayed'), 0)::bigint  AS replayed,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'discarded'), 0)::bigint AS discarded
  FROM kinds k
  LEFT JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                      WHERE r.kind = k.kind AND r.status = k.status AND k.status IN ('pending', 'approved')
                      ORDER BY r.failed_at, r.id LIMIT 1) o ON true
  LEFT JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                      WHERE r.kind = k.kind AND r.status = k.status AND k.status IN ('pending', 'approved')
                      ORDER BY r.failed_at DESC, r.id DESC LIMIT 1) w ON true
 GROUP BY k.queue, k.consumer_group;
COMMENT ON VIEW queen.dlq_depth IS 'Number of dead letters of the current tenant, by queue and consumer group.';
COMMENT ON COLUMN queen.dlq_depth.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_depth.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_depth.dead_letters IS 'Number of pending and approved dead letters.';
COMMENT ON COLUMN queen.dlq_depth.oldest_failed_at IS 'When the oldest pending or approved dead letter was created. NULL if there is none.';
COMMENT ON COLUMN queen.dlq_depth.newest_failed_at IS 'When the newest pending or approved dead letter was created. NULL if there is none.';
COMMENT ON COLUMN queen.dlq_depth.pending IS 'Dead letters that are neither approved, replayed nor discarded.';
COMMENT ON COLUMN queen.dlq_depth.approved IS 'Dead letters that are approved for a replay.';
COMMENT ON COLUMN queen.dlq_depth.replayed IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.dlq_depth.discarded IS 'Dead letters that were discarded.';
GRANT SELECT ON queen.dlq_depth TO queen_viewer, queen_sidecar;

-- Inherits: dlq_depth since 0.3.0
CREATE VIEW queen.dlq_classes WITH (security_barrier) AS
SELECT t.queue, t.consumer_group, t.failure_class, sum(t.n)::bigint AS pending
  FROM queen.dlq_tally t
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.status = 'pending'
 GROUP BY t.queue, t.consumer_group, t.failure_class HAVING sum(t.n) > 0;
COMMENT ON VIEW queen.dlq_classes IS 'Number of pending dead letters of the current tenant, by queue, consumer group and failure class.';
COMMENT ON COLUMN queen.dlq_classes.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_classes.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_classes.failure_class IS 'The class, such as transient or policy.';
COMMENT ON COLUMN queen.dlq_classes.pending IS 'Number of dead letters without a decision.';
GRANT SELECT ON queen.dlq_classes TO queen_viewer, queen_sidecar;

CREATE VIEW queen.discard_requests WITH (security_barrier) AS
SELECT r.request_id, r.queue, r.records, r.cause, r.note, r.filter, r.requested_by, r.requested_at, r.expires_at, r.ids
  FROM queen.discard_request r
 WHERE r.tenant = (SELECT queen.current_tenant()) AND r.expires_at > (SELECT clock_timestamp());
COMMENT ON VIEW queen.discard_requests IS 'Requests of the current tenant to discard dead letters, which wait for a second person.';
COMMENT ON COLUMN queen.discard_requests.request_id IS 'Id for dlq_approve_discard and dlq_reject_discard.';
COMMENT ON COLUMN queen.discard_requests.queue IS 'Queue of the dead letters.';
COMMENT ON COLUMN queen.discard_requests.records IS 'Their number.';
COMMENT ON COLUMN queen.discard_requests.cause IS 'Why they are not needed, as in dlq_discard.';
COMMENT ON COLUMN queen.discard_requests.note IS 'The explanation for the audit log.';
COMMENT ON COLUMN queen.discard_requests.filter IS 'The filter that has selected them. NULL if they were named by id.';
COMMENT ON COLUMN queen.discard_requests.requested_by IS 'Who has asked, and so cannot approve.';
COMMENT ON COLUMN queen.discard_requests.requested_at IS 'When that was.';
COMMENT ON COLUMN queen.discard_requests.expires_at IS 'When the request ends without a decision.';
COMMENT ON COLUMN queen.discard_requests.ids IS 'Ids of the dead letters.';
GRANT SELECT ON queen.discard_requests TO queen_viewer, queen_sidecar;

CREATE VIEW queen.actor_names WITH (security_barrier) AS
SELECT n.actor, n.name, n.as_of
  FROM queen.actor_name n
 WHERE n.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.actor_names IS 'Names of the people of the current tenant who have signed in to a sidecar with JWT_NAME_CLAIM.';
COMMENT ON COLUMN queen.actor_names.actor IS 'Id of the person, as in plans and in the audit log.';
COMMENT ON COLUMN queen.actor_names.name IS 'The last known name.';
COMMENT ON COLUMN queen.actor_names.as_of IS 'When the person was last known to have it.';
GRANT SELECT ON queen.actor_names TO queen_viewer, queen_sidecar;

-- Inherits: dlq_list since 0.1.0
CREATE VIEW queen.dlq_partitions WITH (security_barrier) AS
SELECT r.queue, r.partition_id, count(*) AS dead_letters
  FROM queen.dead_letter_record r
 WHERE r.tenant = (SELECT queen.current_tenant()) AND r.status IN ('pending', 'approved')
 GROUP BY r.queue, r.partition_id;
COMMENT ON VIEW queen.dlq_partitions IS 'Partitions with pending or approved dead letters. Reads all dead letters of the selected partitions.';
COMMENT ON COLUMN queen.dlq_partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_partitions.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.dlq_partitions.dead_letters IS 'Number of pending and approved dead letters of the partition.';
GRANT SELECT ON queen.dlq_partitions TO queen_viewer, queen_sidecar;

-- Internal: the groups that may have blocked keys. Each such key has a delivery hint at hint_at. No role may select from this view.
CREATE VIEW queen.blocking_group AS
SELECT q.tenant, q.qid, q.name AS queue, s.gid, s.name AS consumer_group, h.due_at AS hint_at
  FROM queen.queue q
  JOIN queen.subscription s ON s.qid = q.qid
 CROSS JOIN LATERAL (SELECT w.due_at FROM queen.ready w WHERE w.gid = s.gid AND w.due_at >= '9999-12-31 00:00:00+00'
                      ORDER BY w.due_at LIMIT 1) h
 -- After the option was turned off, or a switch to parallel, the next pops free the keys.
 WHERE CASE WHEN h.due_at = '9999-12-31 00:00:00+00'
            THEN s.options::jsonb -> 'freesKeys' IS DISTINCT FROM 'true'
                 AND (SELECT o.options ->> 'parallel' FROM queen.group_option o WHERE o.gid = s.gid) IS DISTINCT FROM 'all' END;
COMMENT ON VIEW queen.blocking_group IS 'Part of the other views: consumer groups that may have blocked keys.';

-- Internal: the rows of cursor, with the number of messages behind a block. No role may select from this view.
CREATE VIEW queen.cursor_block AS
SELECT c.gid, c.pid, c.seq, c.blocked_by,
       coalesce((SELECT greatest(s.base + s.frames - 1 - a.upto, 0)
                        - (SELECT count(*) FROM (
                               SELECT r.at_offset FROM queen.group_replay r
                                WHERE r.qid = g.qid AND r.pid = c.pid AND r.at_offset > a.upto AND r.consumer_group <> g.name
                               EXCEPT
                               SELECT u.replay_at FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.replay_at > a.upto
                                UNION
                               -- These are dead letters already.
                               SELECT u.place FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.place > a.upto
                                  AND u.replay_at IS NULL AND NOT u.taken
                                UNION
                               SELECT u.replay_at FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.replay_at > a.upto AND u.taken) passed)
                   FROM (SELECT base, frames FROM queen.segment WHERE pid = c.pid ORDER BY base DESC LIMIT 1) s,
                        (SELECT greatest(c.committed, max(upto)) AS upto FROM queen.trimmed WHERE pid = c.pid) a,
                        queen.subscription g
                  WHERE g.gid = c.gid AND s.base + s.frames - 1 > c.committed), 0) AS waiting
  FROM queen.cursor c;
COMMENT ON VIEW queen.cursor_block IS 'Part of the other views: what blocks a cursor, and how many messages wait behind it.';

-- Internal: the blocked keys of all tenants, for a search by group. No role may select from this view.
CREATE VIEW queen.blocked_key AS
SELECT g.tenant, g.gid, g.queue, g.consumer_group, d.partition, d.partition_id, d.id AS dlq_id, d.failed_at AS blocked_since, c.waiting,
       d.failure_class, d.error_code
  FROM queen.blocking_group g
 CROSS JOIN LATERAL (SELECT w.pid FROM queen.ready w WHERE w.gid = g.gid AND w.due_at = g.hint_at ORDER BY w.pid OFFSET 0) h
 CROSS JOIN LATERAL (SELECT * FROM queen.cursor_block w WHERE w.gid = g.gid AND w.pid = h.pid ORDER BY w.seq DESC LIMIT 1) c
 CROSS JOIN LATERAL (SELECT w.id, w.partition, w.partition_id, w.failed_at, w.failure_class, w.error_code, w.status
                       FROM queen.dead_letter_record w WHERE w.id = c.blocked_by OFFSET 0) d
 WHERE d.status IN ('pending', 'approved');
COMMENT ON VIEW queen.blocked_key IS 'Part of the other views: the keys that an open dead letter blocks.';

-- Internal: the dead letters that block a key, for a search by id. Further ones of a failed batch have reserved their
-- places, and block the key next. No role may select from this view.
CREATE VIEW queen.blocking_dead_letter AS
SELECT d.id, c.waiting, c.blocked_by = d.id AS blocks_now
  FROM queen.dead_letter_record d
 CROSS JOIN LATERAL (SELECT w.gid FROM queen.subscription w WHERE w.qid = d.qid AND w.name = d.consumer_group OFFSET 0) s
 CROSS JOIN LATERAL (SELECT w.pid FROM queen.partition w WHERE w.partition_id = d.partition_id OFFSET 0) p
 CROSS JOIN LATERAL (SELECT * FROM queen.cursor_block w WHERE w.gid = s.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
 WHERE d.status NOT IN ('replayed', 'discarded')
   AND (c.blocked_by = d.id AND s.gid = ANY (ARRAY(SELECT g.gid FROM queen.blocking_group g))
        OR EXISTS (SELECT FROM queen.substitute u
                    WHERE (u.qid, u.consumer_group, u.pid, u.place) = (d.qid, d.consumer_group, p.pid, d.at_offset)
                      AND u.dlq_id = d.id AND NOT u.taken AND u.replay_at IS NULL OFFSET 0)
        -- A replay has reserved the place of its original.
        OR EXISTS (SELECT FROM queen.substitute r
                    CROSS JOIN LATERAL (SELECT FROM queen.substitute u
                                         WHERE (u.qid, u.consumer_group, u.pid, u.place) = (r.qid, r.consumer_group, r.pid, r.place)
                                           AND u.dlq_id = d.id AND NOT u.taken AND u.replay_at IS NULL OFFSET 0) u
                    WHERE (r.qid, r.consumer_group, r.pid, r.replay_at) = (d.qid, d.consumer_group, p.pid, d.at_offset) OFFSET 0));
COMMENT ON VIEW queen.blocking_dead_letter IS 'Part of filters and plans: the open dead letters that block a key.';

-- Inherits: dlq_depth since 0.5.0
CREATE VIEW queen.blocked_keys WITH (security_barrier) AS
SELECT b.queue, b.consumer_group, b.partition, b.partition_id, b.dlq_id, b.blocked_since, b.waiting, b.failure_class, b.error_code
  FROM queen.blocked_key b
 WHERE b.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.blocked_keys IS 'Keys of the current tenant that wait until a dead letter is replayed, repaired or discarded, because of the group option blockOnDeadLetter.';
COMMENT ON COLUMN queen.blocked_keys.queue IS 'Queue name.';
COMMENT ON COLUMN queen.blocked_keys.consumer_group IS 'The consumer group for which the key is blocked.';
COMMENT ON COLUMN queen.blocked_keys.partition IS 'The key, which is the name of its partition.';
COMMENT ON COLUMN queen.blocked_keys.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.blocked_keys.dlq_id IS 'Id of the dead letter that blocks the key.';
COMMENT ON COLUMN queen.blocked_keys.blocked_since IS 'When the message of that dead letter failed.';
COMMENT ON COLUMN queen.blocked_keys.waiting IS 'Messages that wait behind it, including events of types that the group will ignore.';
COMMENT ON COLUMN queen.blocked_keys.failure_class IS 'Class of the failure, such as transient.';
COMMENT ON COLUMN queen.blocked_keys.error_code IS 'Code of the failure, or an empty text.';
GRANT SELECT ON queen.blocked_keys TO queen_viewer, queen_sidecar;

-- Inherits: dlq_depth since 0.5.0
CREATE VIEW queen.blocked_groups WITH (security_barrier) AS
SELECT g.queue, g.consumer_group, b.keys, b.waiting, b.blocked_since
  FROM queen.blocking_group g
 -- GROUP BY could sort all keys in a temporary file, for which a full disk has no room.
 CROSS JOIN LATERAL (SELECT count(*) AS keys, sum(w.waiting)::bigint AS waiting, min(w.blocked_since) AS blocked_since
                       FROM queen.blocked_key w WHERE w.gid = g.gid AND w.tenant = g.tenant) b
 WHERE g.tenant = (SELECT queen.current_tenant()) AND b.keys > 0;
COMMENT ON VIEW queen.blocked_groups IS 'Totals of queen.blocked_keys, for each consumer group that has a blocked key.';
COMMENT ON COLUMN queen.blocked_groups.queue IS 'Queue name.';
COMMENT ON COLUMN queen.blocked_groups.consumer_group IS 'Name of the consumer group.';
COMMENT ON COLUMN queen.blocked_groups.keys IS 'Number of blocked keys.';
COMMENT ON COLUMN queen.blocked_groups.waiting IS 'Messages that wait in these keys.';
COMMENT ON COLUMN queen.blocked_groups.blocked_since IS 'When the oldest of their dead letters was created.';
GRANT SELECT ON queen.blocked_groups TO queen_viewer, queen_sidecar;

CREATE VIEW queen.replay_plans WITH (security_barrier) AS
SELECT p.plan_id,
       CASE WHEN p.ended_at IS NULL AND p.expires_at <= clock_timestamp() THEN 'expired' ELSE p.state END AS state,
       p.phase,
       p.planned,
       p.moved,
       p.duplicate,
       p.failed,
       p.gone,
       p.refused,
       p.planned - p.next_n AS remaining,
       p.rate,
       p.canary,
       p.needs_approval,
       p.reason,
       p.remediation,
       p.selection,
       p.to_queue,
       p.to_partition,
       p.planned_by,
       p.planned_at,
       p.approved_by,
       p.approved_at,
       p.started_by,
       p.started_at,
       p.ended_at,
       p.expires_at
  FROM queen.replay_plan p
 WHERE p.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.replay_plans IS 'Replay plans of the current tenant and their progress. dlq_plan_status returns more about one plan.';
COMMENT ON COLUMN queen.replay_plans.plan_id IS 'Id of the plan.';
COMMENT ON COLUMN queen.replay_plans.state IS 'planned, approved, running, paused, canary_done, done, cancelled or expired.';
COMMENT ON COLUMN queen.replay_plans.phase IS 'canary while the first messages are replayed, then rest.';
COMMENT ON COLUMN queen.replay_plans.planned IS 'Number of dead letters in the plan.';
COMMENT ON COLUMN queen.replay_plans.moved IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.replay_plans.duplicate IS 'Dead letters that were not replayed because the destination already had the message.';
COMMENT ON COLUMN queen.replay_plans.failed IS 'Dead letters that could not be replayed because of an error.';
COMMENT ON COLUMN queen.replay_plans.gone IS 'Dead letters that had been deleted, replayed or discarded before the plan reached them.';
COMMENT ON COLUMN queen.replay_plans.refused IS 'Dead letters that must not be replayed.';
COMMENT ON COLUMN queen.replay_plans.remaining IS 'Dead letters that the plan has not reached yet.';
COMMENT ON COLUMN queen.replay_plans.rate IS 'Messages per second.';
COMMENT ON COLUMN queen.replay_plans.canary IS 'Number of messages that are replayed first.';
COMMENT ON COLUMN queen.replay_plans.needs_approval IS 'Whether another person must approve the plan.';
COMMENT ON COLUMN queen.replay_plans.reason IS 'Why the messages are replayed.';
COMMENT ON COLUMN queen.replay_plans.remediation IS 'What was done about the cause of the failures.';
COMMENT ON COLUMN queen.replay_plans.selection IS 'The filter or, if ids were given, their number.';
COMMENT ON COLUMN queen.replay_plans.to_queue IS 'Queue that the messages are replayed to. NULL: each to its original queue.';
COMMENT ON COLUMN queen.replay_plans.to_partition IS 'Partition that the messages are replayed to. NULL: each to its original partition.';
COMMENT ON COLUMN queen.replay_plans.planned_by IS 'Who created the plan.';
COMMENT ON COLUMN queen.replay_plans.planned_at IS 'When the plan was created.';
COMMENT ON COLUMN queen.replay_plans.approved_by IS 'Who approved the plan, or NULL.';
COMMENT ON COLUMN queen.replay_plans.approved_at IS 'When the plan was approved, or NULL.';
COMMENT ON COLUMN queen.replay_plans.started_by IS 'Who started the plan, or NULL.';
COMMENT ON COLUMN queen.replay_plans.started_at IS 'When the plan was started, or NULL.';
COMMENT ON COLUMN queen.replay_plans.ended_at IS 'When the plan was done, cancelled or expired. NULL if it has not ended.';
COMMENT ON COLUMN queen.replay_plans.expires_at IS 'When the plan expires. It must be approved, started and done before.';
GRANT SELECT ON queen.replay_plans TO queen_viewer, queen_sidecar;

CREATE VIEW queen.timers WITH (security_barrier) AS
SELECT t.queue,
       t.timer_key,
       t.partition,
       greatest(t.deliver_at, t.updated_at) AS deliver_at,
       t.message_id,
       coalesce(t.transaction_id, t.message_id::text) AS transaction_id,
       t.last_error,
       t.created_at,
       t.updated_at
  FROM queen.timer t
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.cron IS NULL;
COMMENT ON VIEW queen.timers IS 'Messages of the current tenant that are scheduled for later. The function timer returns their payload.';
COMMENT ON COLUMN queen.timers.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.timers.timer_key IS 'Key to cancel or replace the message. The message id if the producer has chosen no key.';
COMMENT ON COLUMN queen.timers.partition IS 'Partition name.';
COMMENT ON COLUMN queen.timers.deliver_at IS 'When the message will be stored in its queue. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.timers.message_id IS 'Id that the message will have (UUIDv7).';
COMMENT ON COLUMN queen.timers.transaction_id IS 'Transaction id that the message will have.';
COMMENT ON COLUMN queen.timers.last_error IS 'Why the last attempt to store the message failed. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.timers.created_at IS 'When a message was first scheduled with this key.';
COMMENT ON COLUMN queen.timers.updated_at IS 'When the message was last replaced.';
GRANT SELECT ON queen.timers TO queen_viewer, queen_sidecar;

-- Inherits: timers since 0.2.0
CREATE VIEW queen.schedules WITH (security_barrier) AS
SELECT t.queue,
       substr(t.timer_key, 2) AS name,
       t.cron,
       t.time_zone,
       t.partition,
       CASE WHEN NOT t.is_encrypted THEN left(jsonb_path_query_first(t.payload::jsonb, 'strict $.job_type ? (@.type() == "string")',
                                                                     silent => true) #>> '{}', 200) END AS job_type,
       t.next_run_at,
       t.last_run_at,
       t.last_message_id,
       t.runs_left,
       t.last_error,
       t.created_at,
       t.updated_at,
       coalesce(t.headers::jsonb ->> 'x-skip-if-unfinished' = 'true', false) AS skips_if_unfinished,
       (queen.run_state(t.queue, newest.id)).state AS last_state,
       (queen.run_state(t.queue, newest.id)).outcome AS last_outcome,
       (SELECT r.run_at
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).outcome = 'completed' ORDER BY r.run_at DESC LIMIT 1) AS last_completed_run_at,
       coalesce(t.skipped_runs, 0) AS skipped_runs,
       t.producer AS declared_by,
       (SELECT CASE WHEN (queen.run_state(r.queue, r.message_id)).outcome IN ('dead', 'expired') THEN r.message_id END
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).state = 'ended' ORDER BY r.run_at DESC LIMIT 1) AS failed_message_id
  -- OFFSET 0 and the range, which counts as narrow without statistics, keep the planner from reading all timers.
  FROM (SELECT * FROM queen.timer t WHERE t.cron IS NOT NULL AND t.next_run_at BETWEEN '-infinity' AND 'infinity' OFFSET 0) t
 CROSS JOIN LATERAL (
       SELECT coalesce((SELECT r.message_id FROM queen.schedule_run r
                         WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                         ORDER BY r.run_at DESC LIMIT 1), t.last_message_id)) newest(id)
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.runs_left IS DISTINCT FROM 0;
COMMENT ON VIEW queen.schedules IS 'Schedules of the current tenant, with their last and next run, but without payloads.';
COMMENT ON COLUMN queen.schedules.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.schedules.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedules.cron IS 'The cron expression, without the time zone.';
COMMENT ON COLUMN queen.schedules.time_zone IS 'Time zone of the expression.';
COMMENT ON COLUMN queen.schedules.partition IS 'Partition name.';
COMMENT ON COLUMN queen.schedules.job_type IS 'The text in the field job_type of the payload. NULL if there is none, or the payload is encrypted.';
COMMENT ON COLUMN queen.schedules.next_run_at IS 'When the next message will be stored. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.schedules.last_run_at IS 'When the last message was stored, or a time was skipped. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_message_id IS 'Id of that message, for job_state.';
COMMENT ON COLUMN queen.schedules.runs_left IS 'After how many runs the schedule ends, unless it is declared again. NULL means never.';
COMMENT ON COLUMN queen.schedules.last_error IS 'Why the due run is not stored yet. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.schedules.created_at IS 'When the schedule was created.';
COMMENT ON COLUMN queen.schedules.updated_at IS 'When its expression or message last changed.';
COMMENT ON COLUMN queen.schedules.skips_if_unfinished IS 'Whether it skips a time while its last run waits or runs.';
COMMENT ON COLUMN queen.schedules.last_state IS 'State of the newest row in queen.schedule_runs. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_outcome IS 'Its outcome, once it has ended.';
COMMENT ON COLUMN queen.schedules.last_completed_run_at IS 'When the last run was pushed that has been completed.';
COMMENT ON COLUMN queen.schedules.skipped_runs IS 'How many times it has skipped.';
COMMENT ON COLUMN queen.schedules.declared_by IS 'The queen.actor of its last change, if that was set. Its runs have this producer.';
COMMENT ON COLUMN queen.schedules.failed_message_id IS 'The newest run that has ended, if it has died or expired. It stays while later runs wait or run.';
GRANT SELECT ON queen.schedules TO queen_viewer, queen_sidecar;

-- Inherits: schedules since 0.3.0
CREATE VIEW queen.schedule_runs WITH (security_barrier) AS
SELECT r.queue,
       r.name,
       r.run_at,
       r.message_id,
       (queen.run_state(r.queue, r.message_id)).state,
       (queen.run_state(r.queue, r.message_id)).outcome,
       NOT EXISTS (SELECT FROM queen.timer t
                    WHERE (t.tenant, t.queue, t.timer_key) = (r.tenant, r.queue, chr(10) || r.name)
                      AND t.runs_left IS DISTINCT FROM 0 OFFSET 0) AS schedule_has_ended
  FROM queen.schedule_run r
 WHERE r.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.schedule_runs IS 'The last ten runs of each schedule and its last completed one, with their outcomes.';
COMMENT ON COLUMN queen.schedule_runs.queue IS 'Queue name.';
COMMENT ON COLUMN queen.schedule_runs.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedule_runs.run_at IS 'When the run was pushed, by the schedule or by run_schedule.';
COMMENT ON COLUMN queen.schedule_runs.message_id IS 'Id of its message.';
COMMENT ON COLUMN queen.schedule_runs.state IS 'waiting, running, ended or unknown, for all groups that read it. A dead letter that was replayed has the state of its replay.';
COMMENT ON COLUMN queen.schedule_runs.outcome IS 'As in job_result; the worst of its groups. It outlives retention.';
COMMENT ON COLUMN queen.schedule_runs.schedule_has_ended IS 'Whether the schedule was removed, or has had its last run. Its runs then stay until they are 30 days old.';
GRANT SELECT ON queen.schedule_runs TO queen_viewer, queen_sidecar;

CREATE VIEW queen.flows WITH (security_barrier) AS
SELECT f.flow_id,
       f.name,
       f.queue,
       f.parent_id,
       CASE WHEN f.cancelled_at IS NOT NULL THEN 'cancelled' WHEN f.ended_at IS NOT NULL THEN 'finished'
            WHEN f.sealed_at IS NOT NULL THEN 'sealed' ELSE 'open' END AS state,
       m.unfinished + f.completed + f.dead + f.cancelled + f.skipped + f.expired + f.settled AS total,
       m.unfinished,
       f.completed,
       f.dead,
       f.cancelled,
       f.skipped,
       f.expired,
       f.settled,
       f.created_at,
       f.sealed_at,
       f.ended_at,
       f.consumer_group,
       f.keeps_members,
       f.stops_on_failure,
       f.ended_at IS NULL AND f.cancelled_at IS NULL AND EXISTS (
           WITH RECURSIVE nested(flow_id, has_failed) AS (
               SELECT f.flow_id, f.stops_on_failure AND f.dead + f.expired > 0
                UNION ALL
               SELECT c.flow_id, c.stops_on_failure AND c.dead + c.expired > 0
                 FROM nested n, LATERAL (SELECT k.flow_id, k.stops_on_failure, k.dead, k.expired FROM queen.flow k
                                          WHERE k.parent_id = n.flow_id AND k.ended_at IS NULL AND k.cancelled_at IS NULL OFFSET 0) c)
           SELECT FROM nested WHERE has_failed) AS is_stopped
  FROM queen.flow f
  LEFT JOIN LATERAL (SELECT count(*) FROM queen.watched_job w WHERE w.watcher = f.flow_id AND f.ended_at IS NULL) m(unfinished) ON true
 WHERE f.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.flows IS 'Flows of the current tenant with their progress, until seven days after their end.';
COMMENT ON COLUMN queen.flows.flow_id IS 'Id of the flow, and message id of its last job.';
COMMENT ON COLUMN queen.flows.name IS 'The name that open_flow has got.';
COMMENT ON COLUMN queen.flows.queue IS 'Queue of the last job.';
COMMENT ON COLUMN queen.flows.parent_id IS 'The flow of which the last job is a member.';
COMMENT ON COLUMN queen.flows.state IS 'open, sealed, finished (the last job is pushed) or cancelled (it never will be).';
COMMENT ON COLUMN queen.flows.total IS 'Number of members.';
COMMENT ON COLUMN queen.flows.unfinished IS 'Members that have not ended, or are not counted yet.';
COMMENT ON COLUMN queen.flows.completed IS 'Members that a consumer has completed.';
COMMENT ON COLUMN queen.flows.dead IS 'Members that have failed for the last time. Only with keeps_members does a replay change that.';
COMMENT ON COLUMN queen.flows.cancelled IS 'Members that were cancelled, replaced by their timer_key, or dropped with their queue.';
COMMENT ON COLUMN queen.flows.skipped IS 'Members that their group was moved past, or began behind.';
COMMENT ON COLUMN queen.flows.expired IS 'Members whose deadline has passed, or that retention has deleted first.';
COMMENT ON COLUMN queen.flows.settled IS 'Members that have ended in a way that queen does not know.';
COMMENT ON COLUMN queen.flows.created_at IS 'When the flow was opened.';
COMMENT ON COLUMN queen.flows.sealed_at IS 'When it was sealed or cancelled.';
COMMENT ON COLUMN queen.flows.ended_at IS 'When its last member was counted after that.';
COMMENT ON COLUMN queen.flows.consumer_group IS 'The group that must settle its members. NULL means all that read them.';
COMMENT ON COLUMN queen.flows.keeps_members IS 'As set by configure_flow.';
COMMENT ON COLUMN queen.flows.stops_on_failure IS 'As set by configure_flow.';
COMMENT ON COLUMN queen.flows.is_stopped IS 'Whether its last job waits for the replay of a member, also of a flow within it.';
GRANT SELECT ON queen.flows TO queen_viewer, queen_sidecar;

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

CREATE VIEW queen.workers WITH (security_barrier) AS
SELECT DISTINCT ON (w.name, w.consumer_group)
       w.name,
       w.consumer_group,
       string_to_array(w.queues, chr(10)) AS queues,
       w.library,
       w.concurrency,
       w.running,
       w.started_at,
       w.seen_at AS last_seen_at,
       CASE WHEN w.is_stopped THEN 'stopped'
            WHEN w.seen_at > clock_timestamp() - interval '30 seconds' THEN 'alive' ELSE 'silent' END AS state,
       w.stuck,
       w.stall_reason,
       w.stuck_since
  FROM queen.worker_report w
 WHERE w.tenant = (SELECT queen.current_tenant()) AND w.seen_at > (SELECT clock_timestamp() - interval '1 hour')
 ORDER BY w.name, w.consumer_group, w.seen_at DESC;
COMMENT ON VIEW queen.workers IS 'Workers of the current tenant that have called report_worker in the last hour. Other consumers are not listed.';
COMMENT ON COLUMN queen.workers.name IS 'Name of the worker. The libraries use its host and process id.';
COMMENT ON COLUMN queen.workers.consumer_group IS 'Its consumer group.';
COMMENT ON COLUMN queen.workers.queues IS 'The queues that it reads.';
COMMENT ON COLUMN queen.workers.library IS 'Name and version of its library, or NULL.';
COMMENT ON COLUMN queen.workers.concurrency IS 'How many jobs it can run at once, or NULL.';
COMMENT ON COLUMN queen.workers.running IS 'Number of its leases at its last report.';
COMMENT ON COLUMN queen.workers.started_at IS 'Since when it has reported without a stop or a silence.';
COMMENT ON COLUMN queen.workers.last_seen_at IS 'When it last reported.';
COMMENT ON COLUMN queen.workers.state IS 'alive; silent, if it has not reported for 30 seconds; or stopped, if it has said so.';
COMMENT ON COLUMN queen.workers.stuck IS 'How many of its worker slots are held by functions that go on after their time limit, their cancellation or the loss of their lease. If these are all, status does not count the worker.';
COMMENT ON COLUMN queen.workers.stall_reason IS 'Why it makes no progress, and what helps, in its own words. NULL if it has reported no stall.';
COMMENT ON COLUMN queen.workers.stuck_since IS 'Since when each of its reports has had a stuck worker slot or a stall, or NULL.';
GRANT SELECT ON queen.workers TO queen_viewer, queen_sidecar;

CREATE VIEW queen.maintenance WITH (security_barrier) AS
SELECT m.ended_at, make_interval(secs => m.last_spent / 1e6) AS took, m.due_at AS next_at, m.lost_hints,
       CASE WHEN m.spent > 0 AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off'
            THEN greatest(clock_timestamp() - m.due_at, '0') ELSE '0' END AS behind,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', coalesce(s.name, h.absent_group), 'partition', p.name,
                                                     'offset', h."offset", 'messages', h.messages) ORDER BY h.messages DESC), '[]')
          FROM json_to_recordset(m.held::json) h(qid bigint, gid bigint, absent_group text, pid bigint, "offset" bigint, messages bigint)
          JOIN queen.queue q ON q.qid = h.qid AND q.tenant = queen.current_tenant()
         CROSS JOIN LATERAL (SELECT w.name FROM queen.partition w WHERE w.pid = h.pid OFFSET 0) p
          LEFT JOIN queen.subscription s ON s.gid = h.gid
         -- Leave out a group that was dropped since, and an absent one that has arrived.
         WHERE h.messages > 0 AND (s.gid IS NOT NULL OR h.absent_group IN (
                   SELECT f.consumer_group FROM queen.first_poll f WHERE f.tenant = q.tenant
                    UNION SELECT f.consumer_group FROM queen.first_wait f WHERE f.tenant = q.tenant AND f.queue = q.name
                   EXCEPT SELECT g.name FROM queen.subscription g WHERE g.qid = q.qid))) AS held,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', s.name, 'partitions', h.empty_partitions)
                                  ORDER BY h.empty_partitions DESC), '[]')
          FROM json_to_recordset(m.held::json) h(gid bigint, empty_partitions bigint)
          JOIN queen.subscription s ON s.gid = h.gid
          JOIN queen.queue q ON q.qid = s.qid AND q.tenant = queen.current_tenant()
         WHERE h.empty_partitions > 0
           AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off') AS held_partitions
  FROM queen.maintenance_progress m
 -- A logical subscriber has its own row and that of the publisher.
 ORDER BY m.ended_at DESC NULLS LAST LIMIT 1;
COMMENT ON VIEW queen.maintenance IS 'When automatic maintenance (retention and cleanup) last ran in this database, for all tenants.';
COMMENT ON COLUMN queen.maintenance.ended_at IS 'When the last round over all queues ended. NULL before the first one.';
COMMENT ON COLUMN queen.maintenance.took IS 'How long the last round worked, without pauses between its steps.';
COMMENT ON COLUMN queen.maintenance.next_at IS 'When the next step is due.';
COMMENT ON COLUMN queen.maintenance.lost_hints IS 'How often due messages were hidden from pops until maintenance found them. Should be 0.';
COMMENT ON COLUMN queen.maintenance.behind IS 'For how long the current round has been due. 0 between rounds.';
COMMENT ON COLUMN queen.maintenance.held IS 'The groups that kept the most messages beyond completedRetentionSeconds in the last round or call of maintain, as [{"queue", "group", "messages", "partition", "offset"}]. The last two name a message that the group has not settled.';
COMMENT ON COLUMN queen.maintenance.held_partitions IS 'The groups that kept the most empty partitions in the last round, as [{"queue", "group", "partitions"}]. Each pops only by partition name, beside another reader.';
GRANT SELECT ON queen.maintenance TO queen_viewer, queen_sidecar;
