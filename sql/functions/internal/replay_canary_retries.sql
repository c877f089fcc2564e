-- Part of dlq_plan_status: describes the first ten messages of a canary that their group is retrying, or that a dead letter blocks.
--
-- Arguments:
--   id    Id of the replay plan.
--   size  Number of messages in the canary.
-- Result: The member canaryRetries of the result of queen.dlq_plan_status.
-- Example: SELECT queen.replay_canary_retries(plan_id, canary) FROM queen.replay_plan;
-- Tables: Those of received_ranges and of the view blocked_keys; queen.replay_item, queen.failed_attempt, queen.wait_reason (read).
-- Locks: None.
CREATE FUNCTION queen.replay_canary_retries(id uuid, size int)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    SELECT to_jsonb(ARRAY(
        SELECT jsonb_build_object(
                   'dlqId', i.dlq_id, 'queue', p.queue, 'partition', p.name, 'consumerGroup', i.consumer_group,
                   'attempt', coalesce(r.attempts, 0), 'blockedBy', b.id,
                   'error', coalesce('waits behind the dead letter ' || b.id || '; replay, repair or discard that one',
                                     left(coalesce(f.error, d.reason), 500)),
                   'dueAt', CASE WHEN r.running_since IS NULL THEN r.due_at END)
          FROM queen.replay_item i
         CROSS JOIN LATERAL (SELECT w.qid, w.pid, w.name, q.name AS queue FROM queen.partition w JOIN queen.queue q ON q.qid = w.qid
                              WHERE w.partition_id = i.to_partition_id OFFSET 0) p
         -- received_jobs would also read the message, which can fail.
          LEFT JOIN queen.received_ranges(p.queue, i.consumer_group, i.to_partition_id, NULL, i.at_offset) r ON true
          LEFT JOIN LATERAL (
               SELECT c.blocked_by AS id
                 FROM queen.subscription g
                CROSS JOIN LATERAL (SELECT w.blocked_by FROM queen.cursor_block w
                                     WHERE w.gid = g.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
                WHERE g.qid = p.qid AND g.name = i.consumer_group AND NOT i.failed_again
                  AND c.blocked_by IS NOT NULL AND queen.dlq_blocks_key(c.blocked_by)
                  AND EXISTS (SELECT FROM queen.offset_state(g.gid, p.pid, i.at_offset) s
                               WHERE s.state NOT IN ('processed', 'removed') AND s.outcome IS NULL) OFFSET 0) b ON true
          LEFT JOIN LATERAL (
               SELECT w.error, w.failed_at FROM queen.failed_attempt w
                WHERE (w.gid, w.pid, w.at_offset, w.failures) = (r.gid, r.pid, i.at_offset, r.failures) AND w.failed_at >= r.failing_since
                ORDER BY w.failed_at DESC LIMIT 1) f ON true
          LEFT JOIN LATERAL (
               SELECT w.reason FROM queen.wait_reason w
                WHERE (w.gid, w.pid, w.at_offset, w.due_at) = (r.gid, r.pid, i.at_offset, r.due_at) LIMIT 1) d ON true
         WHERE i.plan_id = $1 AND i.n < $2 AND i.state IN ('moved', 'duplicate') AND i.at_offset IS NOT NULL
           -- In an ordered batch, the attempts are those of its first message.
           AND (b.id IS NOT NULL OR r.gid IS NOT NULL AND r.running_since IS NULL OR f.failed_at IS NOT NULL
                OR r.attempts > 1 AND (NOT r.is_ordered OR r.first_offset = i.at_offset))
         ORDER BY i.n LIMIT 10))
$$;

REVOKE ALL ON FUNCTION queen.replay_canary_retries(uuid, int) FROM PUBLIC;
