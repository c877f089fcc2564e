-- Part of other functions: returns the queues in which a plan replays only to the groups that have failed.
--
-- Arguments:
--   sources  The column sources of the plan.
-- Result: Their names, or NULL if there is none.
-- Example: SELECT queen.replay_group_queues(sources) FROM queen.replay_plan;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_group_queues(sources jsonb)
    RETURNS text[]
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT array_agg(DISTINCT f.queue COLLATE "C") FROM jsonb_to_recordset($1) f (queue text, "replayTo" text) WHERE f."replayTo" = 'group'
$$;

REVOKE ALL ON FUNCTION queen.replay_group_queues(jsonb) FROM PUBLIC;
