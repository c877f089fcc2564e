-- Returns the state and progress of a replay plan, and the results of its canary.
--
-- The states, and the calls that lead on from them:
-- - planned: queen.dlq_approve, or queen.dlq_run if the plan needs no approval.
-- - approved: queen.dlq_run.
-- - running: queen.dlq_pause_plan. The plan becomes canary_done or done by itself.
-- - paused: queen.dlq_resume_plan.
-- - canary_done: queen.dlq_widen, unless auto_widen continues the plan.
-- - done, cancelled (by queen.dlq_cancel_plan) or expired: none. Dead letters that were not replayed are pending again.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: {"planId", "state", "phase", "planned", "moved", "duplicate", "failed", "gone", "refused", "remaining",
--         "rate", "canary", "autoWiden", "needsApproval", "reason", "remediation", "selection", "toQueue",
--         "toPartition", "maxRecords", "digest", "repairHash", "plannedBy", "plannedAt", "approvedBy", "approvedAt",
--         "approvalNote", "startedBy", "startedAt", "endedAt", "expiresAt", "errors", "pausedGroups",
--         "otherGroups", "replayTo", "failedGroups", "canaryRetries", "ifOvertaken"}.
--         - planned: always the sum of moved, duplicate, failed, gone, refused and remaining.
--         - gone: a person or another plan has already handled the dead letter.
--         - refused: the dead letter stays pending, for example because it was overtaken after the planning.
--         - duplicate: the destination has a message with the transaction id `dlq:<id>`. Check that it came from a
--           replay.
--         - canary: {"size", "replayed", "duplicate", "failed", "gone", "refused", "remaining", "failedAgain",
--           "settled", "stillPending"}, for the messages of the canary. failedAgain has all that have ended without a
--           completion, also by a seek, a cancel or retention.
--         - canaryRetries: up to 10 messages of the canary that are being retried or are blocked, as {"dlqId", "queue", "partition",
--           "consumerGroup", "attempt", "error", "dueAt", "blockedBy"}. They count as stillPending. error is redacted as in dead letters,
--           and dueAt is null during an attempt. To go on without them, call queen.dlq_widen, or run `queen dlq widen --force`.
--           blockedBy is null unless the message waits behind that dead letter of its key. Then error says so, and attempt is 0.
--         - errors: up to 5 dead letters that failed or were refused, as {"dlqId", "state", "error"}.
--         - pausedGroups: the groups that should process the canary but are paused, as {"queue", "consumerGroup"}.
--         - otherGroups: as in queen.dlq_plan, with today's groups. null if the plan has ended, or was made by 0.1.0.
-- Errors: QN020 (no such plan).
-- Example: SELECT queen.dlq_plan_status(plan_id) FROM queen.replay_plans;
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.cursor and others (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_status(:id);
CREATE FUNCTION queen.dlq_plan_status(plan_id uuid)
    RETURNS jsonb
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    p      queen.replay_plan;
    errors jsonb;
    paused jsonb;
    counts jsonb;
BEGIN
    SELECT r.* INTO p FROM queen.replay_plan r
     WHERE r.plan_id = dlq_plan_status.plan_id AND r.tenant = queen.current_tenant();
    IF NOT FOUND THEN
        RAISE EXCEPTION 'there is no replay plan %', dlq_plan_status.plan_id USING ERRCODE = 'QN020';
    END IF;
    IF p.failed + p.refused > 0 THEN
        SELECT jsonb_agg(jsonb_build_object('dlqId', i.dlq_id, 'state', i.state, 'error', i.error) ORDER BY i.n) INTO errors
          FROM (SELECT * FROM queen.replay_item w
                 WHERE w.plan_id = p.plan_id AND w.state IN ('failed', 'refused') ORDER BY w.n LIMIT 5) i;
    END IF;
    IF p.ended_at IS NULL THEN
        SELECT jsonb_agg(jsonb_build_object('queue', g.queue, 'consumerGroup', g.name) ORDER BY g.queue, g.name) INTO paused
          FROM (SELECT DISTINCT q.name AS queue, s.name
                  FROM queen.replay_item i
                  JOIN queen.partition t ON t.partition_id = i.to_partition_id
                  JOIN queen.queue q ON q.qid = t.qid
                  JOIN queen.subscription s ON s.qid = t.qid AND s.name = i.consumer_group AND s.paused_at IS NOT NULL
                 WHERE i.plan_id = p.plan_id AND i.n < p.canary) g;
    END IF;
    counts := queen.replay_canary(p.plan_id, p.canary);
    RETURN queen.shown_to_caller(jsonb_build_object(
        'planId', p.plan_id,
        'state', CASE WHEN p.ended_at IS NULL AND p.expires_at <= clock_timestamp() THEN 'expired' ELSE p.state END,
        'phase', p.phase, 'planned', p.planned, 'moved', p.moved, 'duplicate', p.duplicate, 'failed', p.failed,
        'gone', p.gone, 'refused', p.refused, 'remaining', p.planned - p.next_n, 'rate', p.rate,
        'canary', counts, 'autoWiden', p.auto_widen,
        'canaryRetries', CASE WHEN counts -> 'stillPending' = '0' THEN '[]' ELSE queen.replay_canary_retries(p.plan_id, p.canary) END,
        'needsApproval', p.needs_approval, 'reason', p.reason, 'remediation', p.remediation, 'selection', p.selection)
        || jsonb_build_object(
        'toQueue', p.to_queue, 'toPartition', p.to_partition, 'maxRecords', p.max_records, 'digest', p.digest,
        'repairHash', p.repair_hash, 'ifOvertaken', coalesce(p.if_overtaken, 'replay'),
        'plannedBy', p.planned_by, 'plannedAt', p.planned_at, 'approvedBy', p.approved_by, 'approvedAt', p.approved_at,
        'approvalNote', p.approval_note, 'startedBy', p.started_by, 'startedAt', p.started_at, 'endedAt', p.ended_at,
        'expiresAt', p.expires_at, 'errors', coalesce(errors, '[]'),
        'pausedGroups', coalesce(paused, '[]'),
        'otherGroups', CASE WHEN p.ended_at IS NULL THEN queen.replay_other_groups(p.tenant, p.sources, p.to_queue) END)
        || queen.replay_audience(p.sources));
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_plan_status(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_status(uuid) TO queen_viewer, queen_sidecar;
