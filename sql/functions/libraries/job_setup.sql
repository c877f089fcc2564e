-- Tells a worker that may not call queen.declare_jobs how it must take the jobs of a queue. Changes nothing.
--
-- Arguments:
--   queue           The same as in queen.declare_jobs.
--   consumer_group  The same as in queen.declare_jobs.
--   settings        The same as in queen.declare_jobs.
-- Result: {"mode", "isDeclared", "rateLimit", "ratePeriodSeconds", "partitionRateLimit", "partitionRatePeriodSeconds",
--         "partitionConcurrency"}. mode is as in queen.declare_jobs. isDeclared says whether that call
--         would change nothing. The others are the queue's options.
-- Errors: Those of declare_jobs, but a renamed group only with refuseGap true; QN006 also if start is now, the group is new, and the queue has jobs.
-- Example: SELECT queen.job_setup('emails');
-- Tables: queen.queue, queen.subscription, queen.first_wait, and for a new group the positions of the others (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each since 0.4.0
CREATE FUNCTION queen.job_setup(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    settings jsonb DEFAULT '{}'
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_job_setup';

REVOKE ALL ON FUNCTION queen.job_setup(text, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job_setup(text, text, jsonb) TO queen_consumer, queen_service;
