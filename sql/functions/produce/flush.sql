-- Stores the messages that this transaction has pushed so far, instead of at commit. Returns their number.
-- Keeps their partitions locked until the transaction ends.
--
-- Afterwards the transaction can read its own messages, and its commit is shorter. The call also writes and locks the
-- timers that a push with timer_key has left to the commit, but does not count them.
--
-- Result: The number of stored messages, without duplicates. The result is 0 if the transaction has pushed no message.
-- Errors: QN009, QN010 (the queue is encrypted and there is no valid encryption key).
-- Example: SELECT queen.flush();
-- Tables: The same as in queen.push_batch.
-- Locks: The same as in queen.push_batch.
-- Read-only: no
CREATE FUNCTION queen.flush()
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_flush';

REVOKE ALL ON FUNCTION queen.flush() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.flush() TO queen_producer, queen_service;
