-- Completes all messages of a lease and ends the lease. Returns their number; 0 if the lease has ended or expired.
--
-- Use it for a batch in which no message has failed.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
-- Example: SELECT queen.ack_lease(lease_id) FROM (SELECT DISTINCT lease_id FROM queen.pop('orders', 'billing', batch => 10)) p;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.ack_lease(:id);
CREATE FUNCTION queen.ack_lease(lease_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack_lease';

REVOKE ALL ON FUNCTION queen.ack_lease(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_lease(uuid) TO queen_consumer, queen_service;
