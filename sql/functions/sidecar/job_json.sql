-- Returns a row of queen.jobs in the format of the HTTP API.
--
-- Arguments:
--   job  The row.
-- Errors: None.
-- Example: SELECT queen.job_json(j) FROM queen.jobs('running') j;
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job_json(NULL);
CREATE FUNCTION queen.job_json(job queen.job_entry)
    RETURNS json
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT json_build_object(
               'state', $1.state, 'queue', $1.queue, 'group', $1.consumer_group, 'partition', $1.partition,
               'partitionId', $1.partition_id, 'offset', $1."offset", 'messageId', $1.message_id,
               'transactionId', $1.transaction_id, 'timerKey', $1.timer_key, 'jobType', $1.job_type, 'attempt', $1.attempt,
               'error', $1.error, 'traceback', $1.traceback, 'failedAt', $1.failed_at, 'dueAt', $1.due_at,
               'runningSince', $1.running_since, 'leaseExpiresAt', $1.lease_expires_at, 'worker', $1.worker,
               'ordered', $1.is_ordered)
$$;

REVOKE ALL ON FUNCTION queen.job_json(queen.job_entry) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job_json(queen.job_entry) TO queen_viewer, queen_sidecar;
