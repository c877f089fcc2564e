-- Part of message_life and key_history: returns what each group has done with a message, as their member "groups".
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
--   message_id    Its id.
-- Example: SELECT queen.groups_json(partition_id, "offset", message_id) FROM queen.messages('orders');
-- Tables: Those of message_groups and message_endings; queen.dlq_event, queen.substitute, queen.group_replay (read).
-- Locks: None.
CREATE FUNCTION queen.groups_json(partition_id uuid, at_offset bigint, message_id uuid)
    RETURNS json
    LANGUAGE sql STABLE COST 1000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH dead AS MATERIALIZED (
        SELECT r.id, r.consumer_group, r.status
          FROM (SELECT * FROM queen.dead_letter_record r WHERE r.message_id = $3 OFFSET 0) r
         WHERE r.partition_id = $1 AND r.at_offset = $2),
    -- A move deletes its dead letter, so only the audit log tells.
    replay AS MATERIALIZED (
        SELECT DISTINCT ON (e.consumer_group) e.consumer_group, e.action,
               json_build_object('partitionId', e.detail -> 'partitionId', 'offset', e.detail -> 'offset') AS address
          FROM (SELECT * FROM queen.dlq_event e WHERE e.detail ? 'messageId' AND e.detail ->> 'originalMessageId' = $3::text OFFSET 0) e
         WHERE e.tenant = queen.current_tenant() AND e.action IN ('replay_moved', 'moved', 'repaired')
         ORDER BY e.consumer_group, e.seq DESC)
    SELECT coalesce(json_agg(json_build_object(
               'group', g.consumer_group, 'state', g.state, 'position', g.first_unsettled, 'leaseExpiresAt', g.lease_expires_at,
               'dueAt', g.due_at, 'outcome', g.outcome, 'endedBy', g.ended_by, 'endedAt', g.ended_at,
               'ignored', g.outcome IS NOT NULL AND e.is_ignored,
               'blockedBy', CASE WHEN g.state = 'waiting' AND NOT f.is_foreign THEN queen.blocking_dead_letter(s.gid, p.pid) END,
               -- The pause of a cursor belongs to one message, and holds back all others.
               'waitsFor', CASE WHEN g.state = 'resting' AND NOT f.is_foreign AND EXISTS (
                                     SELECT FROM queen.cursor k WHERE (k.gid, k.pid, k.not_before) = (s.gid, p.pid, g.due_at) OFFSET 0)
                                THEN (SELECT nullif(min(h.first_offset), $2)
                                        FROM queen.queue q CROSS JOIN queen.received_ranges(q.name, s.name, $1, 'retrying') h
                                       WHERE q.qid = p.qid) END,
               'forOtherGroup', f.is_foreign, 'inPlaceOf', CASE WHEN own.taken THEN own.place END,
               'deadLetterId', d.id, 'decision', c.decision,
               'replay', CASE WHEN c.decision IN ('replayed', 'repaired') THEN r.address
                              WHEN c.decision = 'replaced' THEN json_build_object('partitionId', $1, 'offset', u.replay_at) END)
               ORDER BY g.consumer_group COLLATE "C"), '[]')
      FROM queen.message_groups($1, $2) g
      JOIN queen.partition p ON p.partition_id = $1
      JOIN queen.subscription s ON s.qid = p.qid AND s.name = g.consumer_group
      LEFT JOIN queen.message_endings($1, $2) e ON e.consumer_group = g.consumer_group
      LEFT JOIN dead d ON d.consumer_group = g.consumer_group
      LEFT JOIN replay r ON r.consumer_group = g.consumer_group
      -- What has come in the place of an event that a rebuild or a second reading has skipped.
      LEFT JOIN LATERAL (
           SELECT u.place, u.replay_at FROM queen.substitute u
            WHERE g.outcome = 'skipped' AND g.ended_by IS NULL
              AND (u.qid, u.consumer_group, u.pid, u.place) = (p.qid, s.name, p.pid, $2) AND u.taken
            ORDER BY u.replay_at DESC NULLS FIRST LIMIT 1) u ON true
     CROSS JOIN LATERAL (
           SELECT CASE WHEN d.status IN ('pending', 'approved') THEN 'open'
                       WHEN u.replay_at IS NOT NULL THEN 'replaced'
                       WHEN u.place IS NOT NULL THEN 'discarded'
                       -- After a seek, the second reading counts.
                       WHEN NOT g.is_settled OR g.outcome = 'completed' THEN NULL
                       WHEN d.status = 'discarded' THEN 'discarded'
                       WHEN r.action = 'repaired' THEN 'repaired'
                       WHEN r.action IS NOT NULL THEN 'replayed' END AS decision) c
      LEFT JOIN LATERAL (
           SELECT o.place, o.taken FROM queen.substitute o
            WHERE (o.qid, o.consumer_group, o.pid, o.replay_at) = (p.qid, s.name, p.pid, $2) LIMIT 1) own ON true
     CROSS JOIN LATERAL (
           SELECT own.place IS NULL AND EXISTS (
                  SELECT FROM queen.group_replay o
                   WHERE (o.qid, o.pid, o.at_offset) = (p.qid, p.pid, $2) AND o.consumer_group <> s.name) AS is_foreign
           OFFSET 0) f
$$;

REVOKE ALL ON FUNCTION queen.groups_json(uuid, bigint, uuid) FROM PUBLIC;
