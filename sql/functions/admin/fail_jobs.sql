-- Gives up on the jobs or events that match a filter: they become dead letters of one group, without further retries.
--
-- It takes retrying messages, and waiting ones only if the filter's state names waiting. In an ordered partition, it begins
-- with the group's next message, and stops at the first one that does not match. With blockOnDeadLetter, the key then waits
-- for each of the dead letters in turn, so their replays keep the order.
--
-- If it takes waiting messages, and this transaction has pushed one that matches, the call first stores its pushes, as
-- queen.flush does. A dry run does not, and so does not count that message.
--
-- The dead letters have the reason and the code given_up, and the message's last error. They do not count towards
-- autoPauseCount. The call warns if the queue redacts dead letters. A call that changes something writes one audit event,
-- jobs_failed.
--
-- In a partition that is returning from parallel delivery to order, the call takes only the messages that the group has
-- received, and leaves the others as busy. These dead letters block nothing, so a blocking group gets a warning.
--
-- Arguments:
--   filter    As in queen.list_jobs. It must name a queue, and a consumerGroup if the queue has several.
--   dry_run   If true, only count what the call would change.
--   reason    A note for the audit log.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"matched", "changed", "left", "dryRun"}. left counts the unchanged jobs by reason.
--         - running, scheduled: the job has this state.
--         - waiting: it waits, and the filter has no state.
--         - leased: another message of its ordered partition is running. Call again.
--         - ordered: an earlier message of its ordered partition stays.
--         - ignored: the group will not get it, usually because of its event type or conflation.
--         - limit: the call has made 10,000 dead letters. Call again.
--         - busy, noGroup: as in queen.cancel_jobs.
-- Errors: Those of cancel_jobs; 22023 (several groups and no consumerGroup, or a queue that keeps no dead letters); 40001
--         (another transaction has just deleted one of the messages).
-- Example: SELECT queen.fail_jobs('{"queue": "orders", "partition": "ada"}', reason => 'bad price');
-- Tables: Those of ack.
-- Locks: Those of cancel_jobs, and the group's position in each changed ordered partition, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.fail_jobs('{"queue": "orders", "consumerGroup": "billing", "partition": "ada"}');
CREATE FUNCTION queen.fail_jobs(
    filter jsonb,
    dry_run boolean DEFAULT false,
    reason text DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_fail_jobs';

REVOKE ALL ON FUNCTION queen.fail_jobs(jsonb, boolean, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.fail_jobs(jsonb, boolean, text, boolean) TO queen_operator, queen_sidecar, queen_service;
