-- Part of other functions: returns a hash of everything that a replay plan decides.
--
-- Arguments:
--   plan  The row of the replay plan.
--   ids   The ids of the plan's dead letters, in order.
-- Result: A SHA-256 hash of the plan's settings and dead letters. The hash shows whether the plan was changed after its
--         approval.
-- Example: SELECT queen.replay_digest(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_digest(plan queen.replay_plan, ids uuid[])
    RETURNS text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC'
    SET datestyle = 'ISO'
    AS $$
    SELECT encode(sha256(convert_to(
        concat_ws(E'\n', jsonb_build_array(
            $1.plan_id, $1.tenant, $1.reason, $1.remediation, $1.selection, $1.to_queue, $1.to_partition, $1.rate,
            $1.canary, $1.auto_widen, $1.max_records, $1.expires_at, $1.planned_by, $1.needs_approval,
            $1.repair_hash),
            array_to_string($2, ','), queen.replay_group_queues($1.sources), $1.if_overtaken), 'UTF8')), 'hex')
$$;

REVOKE ALL ON FUNCTION queen.replay_digest(queen.replay_plan, uuid[]) FROM PUBLIC;
