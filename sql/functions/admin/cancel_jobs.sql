-- Cancels all jobs that match a filter, each as queen.cancel does.
--
-- Without state, that includes running jobs, and without consumerGroup, all groups. In a queue without groups, it cancels
-- for __QUEUE_MODE__. Commit soon: until then, a group gets no waiting message before the last cancelled one.
--
-- If this transaction has pushed a job that matches, the call first stores its pushes, as queen.flush does. A dry run does
-- not, and so does not count that job.
--
-- A call that changes something writes one audit event, jobs_cancelled. It hides the filter's text if the queue is
-- encrypted or redacted.
--
-- Arguments:
--   filter    As in queen.list_jobs. It must name a queue.
--   dry_run   If true, only count what the call would change.
--   reason    A note for the audit log.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"matched", "changed", "left", "dryRun"}. left counts the unchanged jobs by reason.
--         - busy: another transaction is changing the job, or has just done so. Call again. A dry run does not see this.
--         - otherGroups: the job is scheduled, and so is also for other groups than the filter's.
--         - ordered: it is in an ordered partition.
--         - noGroup: none of the queue's groups reads its partition.
-- Errors: Those of list_jobs; 22023 (no queue, an unknown group, or dry_run or redacted is NULL); 22007 (a time that can be
--         read in two ways); 42501 (the filter includes scheduled jobs, the queue has some, and a service lacks push).
-- Example: SELECT queen.cancel_jobs('{"queue": "emails", "job": "send_newsletter"}', reason => 'wrong link');
-- Tables: Those of cancel.
-- Locks: The changed jobs and their batches, until the transaction ends. Pops of a partition wait while the call writes there.
-- Read-only: no
CREATE FUNCTION queen.cancel_jobs(
    filter jsonb,
    dry_run boolean DEFAULT false,
    reason text DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_cancel_jobs';

REVOKE ALL ON FUNCTION queen.cancel_jobs(jsonb, boolean, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.cancel_jobs(jsonb, boolean, text, boolean) TO queen_operator, queen_sidecar, queen_service;
