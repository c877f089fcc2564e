-- Part of job: finds a stored message by its id.
--
-- Arguments:
--   queue       Queue name.
--   message_id  Id of the message.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.locate_message('orders', gen_random_uuid());
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id (read).
-- Locks: None.
CREATE FUNCTION queen.locate_message(queue text, message_id uuid)
    RETURNS TABLE (partition_id uuid, at_offset bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_locate_message';

REVOKE ALL ON FUNCTION queen.locate_message(text, uuid) FROM PUBLIC;
