-- Sets up a queue for a worker of jobs, and returns how the worker must take them. The job libraries call it at each start.
--
-- - The first worker turns deadlines on. Unless that one is ordered, each worker sets parallel to all for its own group, so
--   other groups keep their order. No default overwrites what somebody has chosen with queen.configure.
-- - An ordered worker gives its group an order of its own, unless that has read in parallel before.
-- - Every worker raises maxDeliveries to seven more than its attempts. A value from queen.configure stays, also 0, until
--   it is set to null.
-- - If another group reads an ordered queue that no worker has set up, the worker may lengthen its retention, and changes no other
--   option of it. The worker's group gets maxDeliveries and deadlines for itself.
-- - A worker neither starts nor shortens retention if the queue has another group. A note names each setting that is left out.
-- - If the queue deletes finished jobs, the group is created, so that its jobs stay until its worker has run them.
-- - A new group gets all stored jobs, unless start says otherwise.
--
-- Arguments:
--   queue           Queue name. A missing queue is created.
--   consumer_group  The worker's group.
--   settings        A JSON object with any of:
--                   - attempts (5): the highest number of attempts among the worker's jobs.
--                   - ordered (false): the worker keeps the order of each partition.
--                   - copies (true): the first worker sets an empty deadLetterTo to .dead.
--                   - keepSeconds (0): the first worker sets completedRetentionSeconds, if the queue has no retention
--                     and no other group.
--                   - deadLetterTo, setKeepSeconds: set these two options, also in a queue that is set up. A value
--                     from queen.configure wins.
--                   - start: oldest or now, for a group that this call creates. now skips all stored jobs.
--                   - refuseGap (true): without start, the call fails if the group is new, and another group has run a stored
--                     job. With false, which is for a program that may only enqueue, a note counts those jobs.
-- Result: {"mode", "notes", "changes"}. notes are warnings for the worker's log. changes is a text for it, and is missing unless
--         the call has changed a queue that existed. mode is one of:
--         - parallel: several jobs may share a lease.
--         - ordered: queen.pop_jobs gives each job a lease of its own. Defer with the status release.
-- Errors: QN001 (invalid name); QN006 (a setting has the wrong type or is out of range, or a refused group); QN007 (unknown setting).
-- Example: SELECT queen.declare_jobs('emails', settings => '{"attempts": 25, "keepSeconds": 604800}');
-- Tables: queen.first_wait (read); queen.subscription (written as by a first pop); queen.queue, queen.dlq_event (written as by queen.configure).
-- Locks: The name of the queue, until the transaction ends. Pushes and pops do not wait for this lock.
-- Read-only: no
-- Inherits: configure since 0.2.0
CREATE FUNCTION queen.declare_jobs(queue text, consumer_group text DEFAULT '__QUEUE_MODE__', settings jsonb DEFAULT '{}')
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_declare_jobs';

REVOKE ALL ON FUNCTION queen.declare_jobs(text, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.declare_jobs(text, text, jsonb) TO queen_admin, queen_service;
