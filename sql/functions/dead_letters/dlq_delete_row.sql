-- Deletes one dead letter. Returns 1, or 0 if there is none with this id.
--
-- The message itself stays in its partition until retention removes it.
--
-- Arguments:
--   dlq_id  Id of the dead letter.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed).
-- Example: SELECT queen.dlq_delete_row(id) FROM queen.dlq('orders', max_rows => 1);
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted row, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_delete_row(:id);
CREATE FUNCTION queen.dlq_delete_row(dlq_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_dlq_delete_row';

REVOKE ALL ON FUNCTION queen.dlq_delete_row(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_delete_row(uuid) TO queen_operator, queen_sidecar;
