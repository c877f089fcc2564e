-- queen.dlq_run: starts a replay plan.
--
-- The background worker, the sidecar (queen's HTTP server) or queen.run_replays then replays the messages. The plan
-- begins with its canary, a few messages that test the replay.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan was already started or has ended, or is for a repair); QN022 (the plan
--         needs an approval); QN023 (the plan has expired); QN024 (the plan was changed after it was made or approved);
--         QN025 (the plan has more dead letters than its max_records).
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
CREATE FUNCTION queen.dlq_run(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_run';

COMMENT ON FUNCTION queen.dlq_run(uuid) IS
'Starts a replay plan, which first replays its canary.
Example: SELECT queen.dlq_run(plan_id) FROM queen.replay_plans WHERE state = ''approved'';';
REVOKE ALL ON FUNCTION queen.dlq_run(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_run(uuid) TO queen_operator, queen_sidecar;
