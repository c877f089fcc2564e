-- Lists the dead letters of a replay plan, and whether their messages were replayed, processed or have failed again.
--
-- Arguments:
--   plan_id     Id of the replay plan.
--   with_state  Return only dead letters with this state: planned, moved, duplicate, failed, gone or refused.
--   after       The column n of the last row on the previous page. NULL returns the first page.
--   max_rows    Return at most this many rows.
-- Result: One row for each dead letter, in the order in which the plan replays them.
-- Errors: QN020 (no such plan); 22023 (negative max_rows).
-- Example: SELECT r.transaction_id, r.state, r.progress FROM queen.replay_plans p, queen.dlq_plan_records(p.plan_id) r;
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.dlq_event, queen.partition, queen.queue,
--         queen.subscription, queen.cursor, queen.parallel_cursor, queen.delivery, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_records(:id);
CREATE FUNCTION queen.dlq_plan_records(plan_id uuid, with_state text DEFAULT NULL, after int DEFAULT NULL, max_rows int DEFAULT 100)
    RETURNS SETOF queen.replay_record
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    canary int;
BEGIN
    PERFORM queen.check_size('with_state', octet_length(with_state));
    SELECT p.canary INTO canary FROM queen.replay_plan p
     WHERE p.plan_id = dlq_plan_records.plan_id AND p.tenant = queen.current_tenant();
    IF NOT FOUND THEN
        RAISE EXCEPTION 'there is no replay plan %', dlq_plan_records.plan_id USING ERRCODE = 'QN020';
    END IF;
    IF max_rows < 0 THEN
        RAISE EXCEPTION 'max_rows must not be below 0' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY
    WITH item AS MATERIALIZED (
        SELECT i.*, i.state IN ('moved', 'duplicate') AS is_there
          FROM queen.replay_item i
         WHERE i.plan_id = dlq_plan_records.plan_id AND i.n > coalesce(after, -1)
           AND (with_state IS NULL OR i.state = with_state)
         ORDER BY i.n
         LIMIT max_rows),
    destination AS MATERIALIZED (SELECT DISTINCT to_partition_id, consumer_group FROM item WHERE is_there),
    -- The dead letters of all destination partitions. Read each partition only once, because it can have many.
    again AS MATERIALIZED (
        SELECT r.id, r.partition_id, r.consumer_group, r.at_offset
          FROM destination d
          JOIN queen.dead_letter_record r ON r.partition_id = d.to_partition_id AND r.consumer_group = d.consumer_group)
    SELECT i.n, i.dlq_id, r.queue::text, r.partition::text, i.consumer_group::text,
           coalesce(r.transaction_id, (
               SELECT e.detail ->> 'originalTransactionId' FROM queen.dlq_event e
                WHERE e.dlq_id = i.dlq_id AND e.plan_id = i.plan_id AND e.detail ? 'originalTransactionId' LIMIT 1)),
           i.state, i.n < canary, i.done_at, i.error,
           coalesce(q.name::text, moved.detail ->> 'toQueue'), coalesce(t.name::text, moved.detail ->> 'toPartition'), i.to_partition_id, i.at_offset,
           CASE WHEN NOT i.is_there THEN NULL
                WHEN i.failed_again OR a.id IS NOT NULL OR s.outcome IN ('dead', 'cancelled', 'expired') THEN 'failed_again'
                WHEN (SELECT o.first_offset <= i.at_offset FROM queen.outcome o
                       WHERE o.gid = g.gid AND o.pid = t.pid AND o.at_offset >= i.at_offset ORDER BY o.at_offset LIMIT 1) THEN 'failed_again'
                WHEN s.state IS NULL OR s.state = 'removed' THEN 'unknown'
                WHEN s.state IN ('processed', 'in_progress') THEN s.state
                ELSE 'waiting' END,
           a.id
      FROM item i
      LEFT JOIN queen.dead_letter_record r ON r.id = i.dlq_id
      LEFT JOIN queen.partition t ON t.partition_id = i.to_partition_id
      LEFT JOIN queen.queue q ON q.qid = t.qid
      -- Housekeeping removes a partition once it is empty.
      LEFT JOIN LATERAL (SELECT e.detail FROM queen.dlq_event e
                          WHERE i.is_there AND t.pid IS NULL AND e.dlq_id = i.dlq_id AND e.plan_id = i.plan_id
                            AND e.detail ? 'toQueue' LIMIT 1) moved ON true
      LEFT JOIN queen.subscription g ON g.qid = t.qid AND g.name = i.consumer_group
      LEFT JOIN again a ON i.is_there AND a.partition_id = i.to_partition_id AND a.consumer_group = i.consumer_group
                       AND a.at_offset = i.at_offset
      LEFT JOIN LATERAL queen.offset_state(g.gid, t.pid, i.at_offset) s ON true
     ORDER BY i.n;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_plan_records(uuid, text, int, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_records(uuid, text, int, int) TO queen_viewer, queen_sidecar;
