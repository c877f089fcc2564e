-- Makes dead letters of the messages of an exactly-once handler that has committed early, and completes the rest of its lease.
--
-- Nobody knows which messages of such a batch were handled, so none of them may be delivered again by itself.
-- With blockOnDeadLetter, a key waits for each of its dead letters in turn, and its other messages behind the first come again.
--
-- Arguments:
--   lease_id     The lease of the batch.
--   message_ids  The ids that queen.begin_once has called new.
--   failure      An object with error, and optionally reason, class, code, job, traceback and retryPolicy, as in queen.ack_batch.
-- Result: The number of dead letters; 0 if the lease has ended.
-- Errors: QN008 (failure has no error); 22023 (an id is NULL).
-- Example: SELECT queen.fail_once(lease_id, ARRAY[message_id], '{"error": "committed early"}') FROM queen.pop('orders', 'billing');
-- Tables: Those of ack.
-- Locks: Those of ack_lease.
-- Read-only: no
-- Test: SELECT queen.fail_once(:id, '{}', '{"error": "e"}');
CREATE FUNCTION queen.fail_once(lease_id uuid, message_ids uuid[], failure json)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_fail_once';

REVOKE ALL ON FUNCTION queen.fail_once(uuid, uuid[], json) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.fail_once(uuid, uuid[], json) TO queen_consumer, queen_service;
