-- Part of dlq_plan: returns the conflating groups that get a message of a replay plan.
--
-- Arguments:
--   of_tenant  Tenant of the plan.
--   sources    The column sources of the plan.
--   to_queue   Destination queue of the plan, or NULL.
-- Result: As in queen.replay_other_groups.
-- Example: SELECT queen.replay_conflating_groups(tenant, sources, to_queue) FROM queen.replay_plan;
-- Tables: queen.queue, queen.subscription (read).
-- Locks: None.
CREATE FUNCTION queen.replay_conflating_groups(of_tenant uuid, sources jsonb, to_queue text)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT jsonb_build_object('count', count(*), 'sample', coalesce(
               jsonb_agg(jsonb_build_object('queue', c.queue, 'consumerGroup', c.name) ORDER BY c.n) FILTER (WHERE c.n <= 20), '[]'))
      FROM (SELECT q.name AS queue, s.name, row_number() OVER (ORDER BY q.name, s.name) AS n
              FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid AND s.conflation
             WHERE q.tenant = $1 AND EXISTS (
                   SELECT FROM jsonb_to_recordset($2) f (queue text, "consumerGroup" text, "replayTo" text)
                    WHERE coalesce($3, f.queue) = q.name AND (f."replayTo" IS NULL OR f."consumerGroup" = s.name))) c
$$;

REVOKE ALL ON FUNCTION queen.replay_conflating_groups(uuid, jsonb, text) FROM PUBLIC;
