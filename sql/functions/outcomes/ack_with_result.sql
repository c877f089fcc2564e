-- Completes one message, and stores its result in the same transaction, for queen.job_result.
--
-- A result is encrypted if its queue is, and ends with its message. If it has more than 65,536 bytes, is no JSON or cannot
-- be encrypted, the message is completed all the same, and the reader gets result_error. For many messages, use the key
-- jobResult of queen.ack_batch.
--
-- If a flow keeps the message as a member and stops on a failure, a result that is too long or no JSON makes it a dead letter instead.
-- That does not apply inside a transaction block, which may commit the job's work.
--
-- Arguments:
--   lease_id        The lease under which the message was delivered.
--   transaction_id  Transaction id of the message.
--   result          JSON text. Cast a value of the type json or jsonb with `::text`. NULL means JSON null.
-- Result: One row, as in queen.ack. If the call is refused, or the message was settled before, it stores nothing.
-- Errors: 22023 (an earlier message of its ordered partition is not settled); QN017 (the lease has this transaction id in
--         several partitions); QN011 (damaged segment).
-- Example: SELECT a.success FROM queen.pop('exports') m, queen.ack_with_result(m.lease_id, m.transaction_id, '{"rows": 7}') a;
-- Tables: Those of ack; queen.job_value (written).
-- Locks: Those of ack.
-- Read-only: no
-- Test: SELECT queen.ack_with_result(:id, 'a', '1');
CREATE FUNCTION queen.ack_with_result(lease_id uuid, transaction_id text, result text)
    RETURNS queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack_with_result';

REVOKE ALL ON FUNCTION queen.ack_with_result(uuid, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_with_result(uuid, text, text) TO queen_consumer, queen_service;
