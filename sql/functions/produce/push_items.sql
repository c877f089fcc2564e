-- Stores messages given as JSON text when the transaction commits, or later. Keeps payloads byte for byte.
--
-- The call has the same effect as one queen.push for each item, but costs less, because it converts nothing to jsonb.
-- So it also accepts payloads that jsonb refuses, such as the character NUL, which consumers find only in payload_text.
--
-- Arguments:
--   items  A JSON array of objects {queue, payload, partition, transactionId, traceId, headers, delaySeconds, deliverAt,
--          timerKey, uniqueUntil}, which mean the arguments of queen.push. queue and payload are required. delaySeconds
--          is a number, and deliverAt a time such as "2026-12-25T14:00:00Z"; without a zone, it is in the session's.
--          With "checkJobType": true, the status is duplicate_of_other_type or replaced_other_type if the payload of
--          the message with the same key has another job_type.
--          With "flowId", the message is a member of that flow, as in queen.push_to_flow.
--          Unknown keys are refused. Cast a value of the type json or jsonb with `::text`.
-- Result: One row for each item, in order, as in queen.push.
-- Errors: The same as in queen.push, with the index of the item; QN008 (items is not an array of such objects); 22007
--         (deliverAt is not a time); 22P02 (traceId is not a UUID). After an error, no message is stored.
-- Example: SELECT * FROM queen.push_items('[{"queue": "orders", "partition": "customer-7", "payload": {"id": 1}}]');
-- Tables: The same as in queen.push.
-- Locks: The same as in queen.push.
-- Read-only: no
-- Inherits: push since 0.2.0
CREATE FUNCTION queen.push_items(items text)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_items';

REVOKE ALL ON FUNCTION queen.push_items(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push_items(text) TO queen_producer, queen_service;
