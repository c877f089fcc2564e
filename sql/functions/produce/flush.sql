-- queen.flush: stores the messages that this transaction has pushed so far, instead of at commit.
--
-- After the call, the transaction can read its own messages, and its commit is shorter. But the partitions stay locked
-- until the transaction ends, as after queen.push_batch.
--
-- Result: The number of stored messages, without duplicates. The result is 0 if the transaction has pushed no message.
-- Errors: QN009, QN010 (the queue is encrypted and there is no valid encryption key).
-- Tables: The same as in queen.push_batch.
-- Locks: The same as in queen.push_batch.
CREATE FUNCTION queen.flush()
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_flush';

COMMENT ON FUNCTION queen.flush() IS
'Stores the messages that this transaction has pushed so far, instead of at commit. Returns their number.
Keeps their partitions locked until the transaction ends.
Example: SELECT queen.flush();';
REVOKE ALL ON FUNCTION queen.flush() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.flush() TO queen_producer;
