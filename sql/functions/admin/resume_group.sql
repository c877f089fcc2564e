-- Resumes a paused consumer group in a queue. Returns false if it was not paused.
--
-- The call wakes waiting pops of the group. If the queue's option autoPauseCount had paused the group, earlier failures
-- no longer count towards the next pause.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. __QUEUE_MODE__ means the group of consumers that do not name a group.
-- Errors: QN001 (invalid name); QN013 (no such queue).
-- Example: SELECT queen.resume_group('orders', 'billing');
-- Tables: queen.subscription (updated); queen.dlq_event (written).
-- Locks: The same as in queen.pause_group.
-- Read-only: no
CREATE FUNCTION queen.resume_group(queue text, consumer_group text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_resume_group';

REVOKE ALL ON FUNCTION queen.resume_group(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.resume_group(text, text) TO queen_operator, queen_sidecar, queen_service;
