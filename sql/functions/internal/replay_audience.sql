-- Part of other functions: says who gets the messages of a plan.
--
-- Arguments:
--   sources  The column sources of the plan.
-- Result: The members replayTo and failedGroups of the result of queen.dlq_plan.
-- Example: SELECT queen.replay_audience(sources) FROM queen.replay_plan;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_audience(sources jsonb)
    RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT jsonb_build_object(
               'replayTo', CASE WHEN bool_and(f.source ? 'replayTo') THEN 'group' WHEN bool_or(f.source ? 'replayTo') THEN 'mixed' ELSE 'all' END,
               'failedGroups', jsonb_build_object('count', count(*), 'sample',
                   coalesce(jsonb_agg(f.source - 'replayTo' ORDER BY f.n) FILTER (WHERE f.n <= 20), '[]')))
      FROM jsonb_array_elements($1) WITH ORDINALITY f (source, n)
$$;

REVOKE ALL ON FUNCTION queen.replay_audience(jsonb) FROM PUBLIC;
