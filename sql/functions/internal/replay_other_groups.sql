-- Part of other functions: returns the groups that get a message of a replay plan, although it is another group's dead letter.
--
-- Arguments:
--   of_tenant  Tenant of the plan.
--   sources    The column sources of the plan.
--   to_queue   Destination queue of the plan, or NULL.
-- Result: {"count", "sample"}, with the first 20 as {"queue", "consumerGroup"}. NULL if sources is NULL.
-- Example: SELECT queen.replay_other_groups(tenant, sources, to_queue) FROM queen.replay_plan;
-- Tables: queen.queue, queen.subscription (read).
-- Locks: None.
CREATE FUNCTION queen.replay_other_groups(of_tenant uuid, sources jsonb, to_queue text)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    WITH other AS (
        SELECT q.name AS queue, s.name, row_number() OVER (ORDER BY q.name, s.name) AS n
          FROM (SELECT coalesce($3, f.queue) AS queue, array_agg(DISTINCT f."consumerGroup") AS failed
                  FROM jsonb_to_recordset($2) f (queue text, "consumerGroup" text, "replayTo" text)
                 WHERE f."replayTo" IS NULL GROUP BY 1) d
          JOIN queen.queue q ON q.tenant = $1 AND q.name = d.queue
          JOIN queen.subscription s ON s.qid = q.qid AND s.name <> ANY (d.failed))
    SELECT jsonb_build_object('count', count(*), 'sample', coalesce(
               jsonb_agg(jsonb_build_object('queue', o.queue, 'consumerGroup', o.name) ORDER BY o.n) FILTER (WHERE o.n <= 20), '[]'))
      FROM other o
    HAVING $2 IS NOT NULL
$$;

REVOKE ALL ON FUNCTION queen.replay_other_groups(uuid, jsonb, text) FROM PUBLIC;
