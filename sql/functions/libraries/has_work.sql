-- Returns whether a consumer group has a message that is not settled. A worker that runs until its queue is empty asks
-- this after an empty pop.
--
-- Messages count while they run, wait for a retry or at a limit, or are due in a timer. So does the last job of a flow whose members
-- all run or have ended. Those for later do not count, nor do those of a key that a dead letter blocks.
-- A paused group has no work.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group, which its first pop creates. NULL means __QUEUE_MODE__.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.has_work('emails');
-- Tables: queen.timer, queen.flow, queen.watched_job, and those of depths (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop since 0.3.0
CREATE FUNCTION queen.has_work(queue text, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_has_work';

REVOKE ALL ON FUNCTION queen.has_work(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.has_work(text, text) TO queen_consumer, queen_service;
