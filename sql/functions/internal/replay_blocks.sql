-- Part of dlq_plan: says what a plan means for blocked keys.
--
-- Arguments:
--   plan  The row of the replay plan.
--   ids   The ids of its dead letters.
-- Result: The members blockedKeys, waitingEvents and warnings of the result of queen.dlq_plan.
-- Example: SELECT queen.replay_blocks(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;
-- Tables: Those of the view blocked_keys.
-- Locks: None.
CREATE FUNCTION queen.replay_blocks(plan queen.replay_plan, ids uuid[])
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH blocked AS (
        SELECT count(*) AS keys, coalesce(sum(b.waiting), 0) AS waiting,
               count(*) FILTER (WHERE r.queue <> $1.to_queue OR r.partition <> $1.to_partition) AS elsewhere
          FROM unnest($2) i(id)
         CROSS JOIN LATERAL (SELECT w.queue, w.partition FROM queen.dead_letter_record w WHERE w.id = i.id OFFSET 0) r
         CROSS JOIN LATERAL (SELECT w.waiting FROM queen.blocking_dead_letter w WHERE w.id = i.id AND w.blocks_now OFFSET 0) b
         WHERE EXISTS (SELECT FROM queen.blocking_group g WHERE g.tenant = $1.tenant)),
    -- Groups that rely on order, and get another group's replay.
    bystander AS (
        SELECT FROM jsonb_to_recordset($1.sources) f (queue text, "consumerGroup" text, "replayTo" text)
          JOIN queen.queue q ON q.tenant = $1.tenant AND q.name = f.queue
          JOIN queen.subscription s ON s.qid = q.qid AND s.name <> f."consumerGroup"
         WHERE f."replayTo" IS NULL AND coalesce($1.to_queue, f.queue) = f.queue
           AND (s.options::jsonb ->> 'blockOnDeadLetter' = 'true' OR (SELECT b.keys > 0 FROM blocked b)))
    SELECT jsonb_build_object('blockedKeys', b.keys, 'waitingEvents', b.waiting, 'warnings', array_remove(ARRAY[
               CASE WHEN EXISTS (SELECT FROM bystander)
                    THEN 'other groups get each replay as the newest event of its key, and it frees none of their blocked keys' END,
               CASE WHEN b.elsewhere > 0
                    THEN format('%s blocked key(s) will go on without the failed event, because its replay goes to another queue or key',
                                b.elsewhere) END], NULL))
      FROM blocked b
$$;

REVOKE ALL ON FUNCTION queen.replay_blocks(queen.replay_plan, uuid[]) FROM PUBLIC;
