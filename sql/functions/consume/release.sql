-- Ends a lease early, without counting a failure. Its unsettled messages are delivered again. Returns the number of partitions.
--
-- Call it when a consumer stops. The delivery still counts towards maxDeliveries; with the status release of queen.ack,
-- it does not.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
-- Result: The number of partitions in the lease. The result is 0 if the lease has ended or expired.
-- Example: SELECT queen.release(lease_id) FROM queen.pop('orders', 'billing') LIMIT 1;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.release(:id);
CREATE FUNCTION queen.release(lease_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_release';

REVOKE ALL ON FUNCTION queen.release(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.release(uuid) TO queen_consumer, queen_sidecar, queen_service;
