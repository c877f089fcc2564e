-- queen.cancel: cancels a message, so that a consumer group does not process it.
--
-- A message that no consumer has got is not delivered. If a consumer is processing the message, queen removes the message
-- from the consumer's lease: an acknowledgment has no effect any more, and queen.renew_leases tells the consumer to stop.
-- Other consumer groups are not affected.
--
-- If a transaction has popped the message and is still open, the call returns 'running' and changes nothing: the message
-- is delivered again if that transaction rolls back.
--
-- Commit soon after the call: until then, other consumers do not get the messages that were stored before this one.
--
-- To cancel a message that this transaction has pushed, the call first stores its pushes, as queen.flush does.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned.
--   consumer_group  Name of the consumer group. NULL means the group of consumers that do not name a group.
-- Result: 'cancelled'  The message was waiting, scheduled, or resting after a failure, and will not be processed.
--         'running'    A consumer is processing the message.
--         'done'       The group has completed the message, or it is a dead letter.
--         'unknown'    The queue has no such message, for example because retention has deleted it.
-- Errors: QN001 (invalid name); 22023 (the message is in an ordered partition, and the group has not completed it;
--         or consumer_group is NULL, and only named groups read the queue).
-- Tables: queen.timer, queen.parallel_cursor, queen.delivery, queen.ready, queen.subscription, queen.dlq_event (written).
-- Locks: The message, until the transaction ends. The call waits for transactions that are acknowledging or
--        cancelling it or one beside it.
CREATE FUNCTION queen.cancel(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_cancel';

COMMENT ON FUNCTION queen.cancel(text, uuid, text) IS
'Cancels a message for a consumer group. Returns cancelled, running, done or unknown.
Example: SELECT queen.cancel(''emails'', message_id) FROM queen.push(''emails'', ''{"to": "ada@example.com"}'', delay => ''1 day'');';
REVOKE ALL ON FUNCTION queen.cancel(text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.cancel(text, uuid, text) TO queen_producer, queen_operator;
