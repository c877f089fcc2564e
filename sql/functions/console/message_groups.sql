-- Returns what each consumer group has done with one message: processed, in_progress, waiting, resting, dead_letter or removed.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Result: One row for each group that reads the partition. first_unsettled is the offset of the first message that the
--         group has not settled. state is one of:
--         - processed: the group has settled the message. outcome, ended_by and ended_at say how, as in queen.job_result.
--           queen.message_endings tells whether a subscriber has only ignored it.
--         - in_progress: a consumer of the group has a lease on it until lease_expires_at.
--         - waiting: it waits for the group, or behind a dead letter that blocks its key.
--         - resting: the same, but the group pauses until due_at, because a message has failed.
--         - dead_letter: it is a dead letter of the group, and was not replayed. After a seek it can be
--           unsettled or leased again, which is_settled and lease_expires_at show.
--         - removed: retention removed it before the group had settled it.
-- Example: SELECT g.consumer_group, g.state FROM queen.partitions p, queen.message_groups(p.partition_id, 0) g WHERE p.queue = 'orders';
-- Tables: queen.partition, queen.queue, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: messages since 0.1.0
-- Test: SELECT queen.message_groups(:id, 0);
CREATE FUNCTION queen.message_groups(partition_id uuid, at_offset bigint)
    RETURNS TABLE (consumer_group text, state text, first_unsettled bigint, lease_expires_at timestamptz, due_at timestamptz,
                   is_settled boolean, outcome text, ended_by text, ended_at timestamptz)
    LANGUAGE sql STABLE SECURITY DEFINER ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH place AS MATERIALIZED (
        SELECT p.pid FROM queen.partition p JOIN queen.queue q ON q.qid = p.qid
         WHERE p.partition_id = $1 AND q.tenant = queen.current_tenant()),
    dead AS MATERIALIZED (
        SELECT r.consumer_group FROM queen.dead_letter_record r
         WHERE r.partition_id = $1 AND r.at_offset = $2 AND r.status <> 'replayed')
    SELECT g.consumer_group,
           CASE WHEN g.consumer_group IN (SELECT d.consumer_group FROM dead d) THEN 'dead_letter'
                WHEN s.state = 'blocked' THEN 'waiting' ELSE s.state END,
           g.settled + 1,
           CASE WHEN s.state = 'in_progress' THEN s.until END,
           CASE WHEN s.state = 'resting' THEN s.until END,
           s.state = 'processed', s.outcome, s.ended_by, s.ended_at
      FROM place t
     CROSS JOIN LATERAL (SELECT g.gid, g.consumer_group, g.settled FROM queen.group_position g
                          WHERE g.pid = t.pid AND g.gid IS NOT NULL OFFSET 0) g
     CROSS JOIN LATERAL queen.offset_state(g.gid, t.pid, $2) s
     WHERE s.state IS NOT NULL
$$;

REVOKE ALL ON FUNCTION queen.message_groups(uuid, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.message_groups(uuid, bigint) TO queen_viewer, queen_sidecar;
