-- Cancels a message for a consumer group. Returns cancelled, running, done or unknown.
--
-- It works for scheduled messages, which it cancels for all groups, and in parallel partitions, where other groups
-- still get the message. Commit soon: until then, the group does not get the earlier messages of the partition, and
-- none at all if it has never popped.
--
-- A seek back to a stored message delivers it again, however it has ended.
--
-- To cancel a message that this transaction has pushed, the call first stores its pushes, as queen.flush does.
-- The id of a flow cancels its last job, and queen.cancel_flow also its members.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned. It leads to the original of a duplicate, to the message that has
--                   replaced it by its timer_key, and to a replay.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__, which the call creates in a queue without
--                   groups.
-- Result: The state of the message before the call.
--         - cancelled: it was waiting, scheduled, or resting after a failure, and will not be delivered. Or it was a
--           dead letter, which the call has discarded, so that no replay runs it. A key that this has blocked continues.
--         - running: a consumer is processing it. Its acknowledgment has no effect any more, and queen.renew_leases
--           tells it to stop. But if the transaction of the pop is still open, the call changes nothing, and the
--           message comes again after a rollback.
--         - done: the group has completed it, or its dead letter is already discarded or deleted.
--         - unknown: the queue has no such message, or no such group. A named group exists from its first pop, not its
--           first wait.
--         A second call returns done, or unknown for a scheduled message. queen.job_result says cancelled for both, but
--         still dead for a dead letter.
-- Errors: QN001 (invalid name); 22023 (the message is in an ordered partition, and the group has not completed it;
--         or consumer_group is NULL, and only named groups read the queue); QN022 (it is a dead letter, and the queue
--         has requireDiscardApproval).
-- Example: SELECT queen.cancel('emails', message_id) FROM queen.push('emails', '{"to": "ada@example.com"}', delay => '1 day');
-- Tables: queen.timer, queen.parallel_cursor, queen.delivery, queen.ready, queen.subscription, queen.dlq_event,
--         queen.dead_letter_record (written).
-- Locks: The message, until the transaction ends. The call waits for a transaction that has acknowledged or cancelled
--        it or one beside it, or is moving the group, and for a single statement that has popped with auto_ack.
-- Read-only: no
-- Test: SELECT queen.cancel('orders', :id);
CREATE FUNCTION queen.cancel(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_cancel';

REVOKE ALL ON FUNCTION queen.cancel(text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.cancel(text, uuid, text) TO queen_producer, queen_operator, queen_sidecar, queen_service;
