-- Decides about a job that a worker cannot run, because it does not know the type or the arguments. The job libraries call it.
--
-- The job waits until `wait` after its first refusal, and also while another worker may be able to run it. For an unknown type, that is one which
-- queen.has_handler knows. For arguments that do not fit, it is one that has started later, unless it lacks the type. The delivery does not count
-- towards the rate limit. The worker settles the job afterwards, so that it can first report a dead letter.
--
-- Arguments:
--   lease_id        The lease under which the job was delivered.
--   transaction_id  Transaction id of the message.
--   worker          Name of the asking worker.
--   job_type        The unknown type. NULL if only the arguments do not fit.
--   wait            NULL means unknownJobsWait of queen.defaults, which is 15 minutes. If that is missing, the job waits only
--                   for another worker. With 0, it does not wait at all.
-- Result: The seconds for which the worker gives the job back, with the status release. NULL if it becomes a dead letter. 0 if the
--         lease has ended.
-- Errors: QN017 (the lease has this transaction id in several partitions).
-- Example: SELECT queen.refuse_job(lease_id, transaction_id, 'web-1 4711', 'send_fax', '15 minutes') FROM queen.pop_jobs('emails');
-- Tables: queen.cursor, queen.delivery, queen.segment, queen.worker_report (read); queen.refused_job, queen.rate_window (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
-- Inherits: pop, pop_each since 0.4.0
-- Test: SELECT queen.refuse_job(:id, 't', 'w', 'j');
CREATE FUNCTION queen.refuse_job(
    lease_id uuid,
    transaction_id text,
    worker text,
    job_type text,
    wait interval DEFAULT NULL
)
    RETURNS float8
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_refuse_job';

REVOKE ALL ON FUNCTION queen.refuse_job(uuid, text, text, text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.refuse_job(uuid, text, text, text, interval) TO queen_consumer, queen_service;
