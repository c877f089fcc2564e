-- Part of other functions: returns the outcomes of the first messages of a replay plan.
--
-- The function reports what the consumer group of each dead letter has done with the replayed message. A message that
-- has failed again counts as failedAgain even if its new dead letter was deleted, moved, discarded or replayed. So does
-- one that has ended in another way than by a completion: dropped, expired, cancelled, skipped or deleted unread.
--
-- Arguments:
--   id    Id of the replay plan.
--   size  Number of messages in the canary.
-- Result: {"size", "replayed", "duplicate", "failed", "gone", "refused", "remaining", "failedAgain", "settled",
--         "stillPending"}; the sum of replayed and duplicate is the sum of failedAgain, settled and stillPending.
-- Example: SELECT queen.replay_canary(plan_id, canary) FROM queen.replay_plan;
-- Tables: queen.replay_item, queen.dead_letter_record, queen.partition, queen.cursor and others (read).
-- Locks: None.
CREATE FUNCTION queen.replay_canary(id uuid, size int)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH item AS MATERIALIZED (
        SELECT i.* FROM queen.replay_item i WHERE i.plan_id = $1 AND i.n < $2),
    place AS MATERIALIZED (
        SELECT p.partition_id, g.consumer_group, g.settled, g.gid, g.pid, g.is_parallel, g.passed, g.unconfirmed
          FROM (SELECT DISTINCT to_partition_id FROM item) t
          JOIN queen.partition p ON p.partition_id = t.to_partition_id
         -- Add OFFSET 0, because the planner would otherwise compute the positions in all partitions for each row.
         CROSS JOIN LATERAL (SELECT * FROM queen.group_position w
                              WHERE w.pid = p.pid AND w.gid IS NOT NULL OFFSET 0) g),
    seen AS (
        SELECT i.state,
               i.state IN ('moved', 'duplicate') AS there,
               i.failed_again OR
               (SELECT o.first_offset <= i.at_offset FROM queen.outcome o
                 WHERE o.gid = p.gid AND o.pid = p.pid AND o.at_offset >= i.at_offset ORDER BY o.at_offset LIMIT 1) IS TRUE OR
               EXISTS (SELECT FROM queen.dead_letter_record r
                        WHERE r.partition_id = i.to_partition_id AND r.consumer_group = i.consumer_group
                          AND r.at_offset = i.at_offset) AS again,
               (p.settled >= i.at_offset
                -- Housekeeping removes the partition only when it is empty, and the plan has ended.
                OR NOT EXISTS (SELECT FROM queen.partition t WHERE t.partition_id = i.to_partition_id)
                   AND (SELECT l.ended_at IS NOT NULL FROM queen.replay_plan l WHERE l.plan_id = $1)
                -- A parallel partition settles its messages in any order.
                OR p.is_parallel AND p.passed >= i.at_offset AND (p.unconfirmed @> i.at_offset) IS NOT TRUE
                   AND NOT EXISTS (SELECT FROM queen.delivery d
                                    WHERE d.gid = p.gid AND d.pid = p.pid
                                      AND i.at_offset BETWEEN d.first_offset AND d.last_offset)) IS TRUE AS settled
          FROM item i
          LEFT JOIN place p ON p.partition_id = i.to_partition_id AND p.consumer_group = i.consumer_group)
    SELECT jsonb_build_object(
        'size', count(*),
        'replayed', count(*) FILTER (WHERE state = 'moved'),
        'duplicate', count(*) FILTER (WHERE state = 'duplicate'),
        'failed', count(*) FILTER (WHERE state = 'failed'),
        'gone', count(*) FILTER (WHERE state = 'gone'),
        'refused', count(*) FILTER (WHERE state = 'refused'),
        'remaining', count(*) FILTER (WHERE state = 'planned'),
        'failedAgain', count(*) FILTER (WHERE there AND again),
        'settled', count(*) FILTER (WHERE there AND NOT again AND settled),
        'stillPending', count(*) FILTER (WHERE there AND NOT again AND NOT settled))
      FROM seen
$$;

REVOKE ALL ON FUNCTION queen.replay_canary(uuid, int) FROM PUBLIC;
