-- Starts a replay plan, which first replays its canary.
--
-- A background worker, the sidecar or queen.run_replays then replays the messages.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan was already started or has ended, or is for a repair); QN022 (the plan
--         needs an approval); QN023 (the plan has expired); QN024 (the plan was changed after it was made or approved);
--         QN025 (the plan has more dead letters than its max_records).
-- Example: SELECT queen.dlq_run(plan_id) FROM queen.replay_plans WHERE state = 'approved';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_run(:id);
CREATE FUNCTION queen.dlq_run(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_run';

REVOKE ALL ON FUNCTION queen.dlq_run(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_run(uuid) TO queen_operator, queen_sidecar;
