-- Dead letters, the keys that they block, and their replays.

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
SELECT r.request_id, r.queue, r.records, r.cause, queen.shown_to_caller(to_jsonb(r.note)) #>> '{}' AS note,
       queen.shown_to_caller(r.filter) AS filter, r.requested_by, r.requested_at, r.expires_at, r.ids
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
       queen.shown_to_caller(to_jsonb(p.reason)) #>> '{}' AS reason,
       queen.shown_to_caller(to_jsonb(p.remediation)) #>> '{}' AS remediation,
       queen.shown_to_caller(p.selection) AS selection,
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
