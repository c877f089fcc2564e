-- Internal views of how far each group is in each partition.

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
