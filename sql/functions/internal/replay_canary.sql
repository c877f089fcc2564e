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
    WITH seen AS MATERIALIZED (
        SELECT i.state,
               i.state IN ('moved', 'duplicate') AS there,
               i.failed_again OR
               -- offset_state also sees a failure that is newer than this statement's snapshot.
               (s.outcome IN ('dead', 'cancelled', 'expired')) IS TRUE OR
               (SELECT o.first_offset <= i.at_offset FROM queen.outcome o
                 WHERE o.gid = g.gid AND o.pid = p.pid AND o.at_offset >= i.at_offset ORDER BY o.at_offset LIMIT 1) IS TRUE OR
               EXISTS (SELECT FROM queen.dead_letter_record r
                        WHERE r.partition_id = i.to_partition_id AND r.consumer_group = i.consumer_group
                          AND r.at_offset = i.at_offset) AS again,
               (s.state IN ('processed', 'removed')
                -- Housekeeping removes the partition only when it is empty, and the plan has ended.
                OR p.pid IS NULL AND (SELECT l.ended_at IS NOT NULL FROM queen.replay_plan l WHERE l.plan_id = $1)) IS TRUE AS settled
          FROM queen.replay_item i
          LEFT JOIN LATERAL (SELECT w.pid, w.qid FROM queen.partition w WHERE w.partition_id = i.to_partition_id OFFSET 0) p ON true
          LEFT JOIN queen.subscription g ON g.qid = p.qid AND g.name = i.consumer_group
          LEFT JOIN LATERAL queen.offset_state(g.gid, p.pid, i.at_offset) s ON true
         WHERE i.plan_id = $1 AND i.n < $2)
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
