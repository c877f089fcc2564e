-- dlq_move_v1 with JSON text as result, for the routes of the Queen MQ API.
--
-- As that API prescribes, it also moves an encrypted payload into an existing queue that is not encrypted.
--
-- Arguments:
--   dlq_id        Id of the dead letter.
--   to_queue      Destination queue. NULL means the original queue.
--   to_partition  Destination partition. NULL means the original partition.
-- Result: The same as in queen.dlq_move_v1.
-- Errors: The same as in queen.dlq_move_v1, except for that destination.
-- Example: SELECT queen.dlq_move_json(id) FROM queen.dlq_list_v2('orders', max_rows => 1);
-- Tables: The same as in queen.dlq_move_v1.
-- Locks: The same as in queen.dlq_move_v1.
-- Read-only: no
-- Inherits: dlq_move_v1 since 0.9.0
-- Test: SELECT queen.dlq_move_json(:id);
CREATE FUNCTION queen.dlq_move_json(dlq_id uuid, to_queue text DEFAULT NULL, to_partition text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_move_json';

REVOKE ALL ON FUNCTION queen.dlq_move_json(uuid, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_move_json(uuid, text, text) TO queen_sidecar;
