-- Cancels a flow whole: its last job, its unfinished members, and the flows among them. It then takes no more members.
--
-- Members are cancelled as by queen.cancel, for all groups that the flow waits for, and their dead letters are discarded. A flow that neither stops on a failure
-- nor keeps its members does not know their replays and older dead letters.
--
-- Arguments:
--   flow_id  As in queen.flow_members.
-- Result: {"cancelled", "left"}. A job counts once for each group, and so does an open dead letter. left counts those that go on, and a WARNING names them:
--         - ordered: they are in an ordered partition.
--         - busy: another transaction is changing them. Call again.
--         - dead: they are dead letters in a queue with requireDiscardApproval. Request their discard.
--         - duplicate: their push was a duplicate, or another push has replaced it, so the job is also somebody else's.
--         - noGroup: no group of the flow reads them yet.
-- Errors: 22023 (there is no such flow).
-- Example: SELECT queen.cancel_flow(queen.open_flow('reports', '{}'));
-- Tables: Those of cancel_jobs; queen.flow (written); queen.watched_job, queen.flow_member (read).
-- Locks: Those of cancel_jobs. The call waits for open transactions that have added members.
-- Read-only: no
-- Test: SELECT queen.cancel_flow(:flow_id);
CREATE FUNCTION queen.cancel_flow(
    flow_id uuid
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_cancel_flow';

REVOKE ALL ON FUNCTION queen.cancel_flow(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.cancel_flow(uuid) TO queen_producer, queen_operator, queen_sidecar, queen_service;
