-- Returns the state of a message for a consumer group, in one word. queen.job_result also tells how it has ended.
-- That is scheduled, waiting, running, done, dead or unknown.
--
-- It shows no payload, writes nothing, and works on a standby. queen.job_result also tells how a job has ended.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned. For NULL, the result is NULL.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
-- Result: One of these. The id leads on as in queen.job_result.
--         A cancelled message or a dead letter gets that state back if a seek lets the group complete it.
--         - scheduled: its time has not come, or it is the last job of a flow that has not finished.
--         - waiting: before the first attempt, or between two. In a queue without groups, it waits for any group.
--         - running: a consumer has a lease on it. Others see that when the pop has committed.
--         - done: the group has completed or skipped it. Also if it has failed, and no dead letter of it is kept.
--         - dead: it is a dead letter, open or discarded.
--         - unknown: the queue has no such message or group, the message was cancelled, or retention has removed it. A dead
--           letter stays dead after that.
-- Errors: QN001 (invalid name); 22023 (consumer_group is NULL, and only named groups read the queue).
-- Example: SELECT queen.job_state('emails', message_id) FROM queen.push('emails', '{"to": "ada@example.com"}', delay => '1 day');
-- Tables: queen.timer, queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.dead_letter_record, queen.dlq_event, queen.job_alias (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job_state('orders', :id);
CREATE FUNCTION queen.job_state(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_job_state';

REVOKE ALL ON FUNCTION queen.job_state(text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job_state(text, uuid, text) TO queen_producer, queen_viewer, queen_sidecar, queen_service;
