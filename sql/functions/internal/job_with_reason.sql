-- Part of job, find_jobs and key_history: returns queen.job_json, with "waitReason" if a consumer has said why the job waits.
--
-- Arguments:
--   job  A row of queen.jobs.
-- Example: SELECT queen.job_with_reason(j) FROM queen.jobs('retrying') j;
-- Tables: queen.partition, queen.subscription, queen.wait_reason (read).
-- Locks: None.
CREATE FUNCTION queen.job_with_reason(job queen.job_entry)
    RETURNS json
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    plain constant json := queen.job_json(job);
    said  constant text := (
        SELECT w.reason
          FROM queen.partition p
          JOIN queen.subscription s ON s.qid = p.qid AND s.name = job.consumer_group
          JOIN queen.wait_reason w ON (w.gid, w.pid, w.at_offset, w.due_at) = (s.gid, p.pid, job."offset", job.due_at)
         WHERE p.partition_id = job.partition_id LIMIT 1);
BEGIN
    -- jsonb would reorder the keys.
    RETURN coalesce((left(plain::text, -1) || ', "waitReason" : ' || to_json(said)::text || '}')::json, plain);
END
$$;

REVOKE ALL ON FUNCTION queen.job_with_reason(queen.job_entry) FROM PUBLIC;
