-- Returns whether another worker can run a job of this type. A worker that cannot should then give the job back.
--
-- It counts the workers of the group that read the queue, are alive and not stuck, and have named the type or * in jobTypes of
-- queen.report_worker. After an outage, and after the asking worker's start, silent ones get 30 seconds to report again.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
--   job_type        Name of the job.
--   worker          Name of the asking worker, which does not count.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.has_handler('emails', NULL, 'send_email', 'web-1 4711');
-- Tables: queen.worker_report (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop since 0.3.0
CREATE FUNCTION queen.has_handler(queue text, consumer_group text, job_type text, worker text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_has_handler';

REVOKE ALL ON FUNCTION queen.has_handler(text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.has_handler(text, text, text, text) TO queen_consumer, queen_service;
