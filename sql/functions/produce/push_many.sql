-- Stores several messages in one partition when the transaction commits. If the transaction rolls back, they are not stored.
--
-- The call has the same effect as one queen.push for each payload. For payloads that are text, queen.push_items costs less.
--
-- Arguments:
--   queue            Queue name: 1 to 255 characters, not blank, no control characters.
--   payloads         The messages, in order: an array with one dimension and no NULL element.
--   partition        The partition in which all messages are stored.
--   transaction_ids  Ids for finding duplicates, one for each payload. If the array or an element is NULL, the message
--                    id is used.
-- Result: One row for each payload, in order, as in queen.push.
-- Errors: The same as in queen.push; 22023 (the arrays have different lengths).
-- Example: SELECT * FROM queen.push_many('orders', ARRAY['{"id": 1}', '{"id": 2}']::jsonb[]);
-- Tables: The same as in queen.push.
-- Locks: The same as in queen.push.
-- Read-only: no
CREATE FUNCTION queen.push_many(
    queue text,
    payloads jsonb[],
    partition text DEFAULT 'Default',
    transaction_ids text[] DEFAULT NULL
)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_many';

REVOKE ALL ON FUNCTION queen.push_many(text, jsonb[], text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push_many(text, jsonb[], text, text[]) TO queen_producer, queen_service;
