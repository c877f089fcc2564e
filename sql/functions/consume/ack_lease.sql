-- queen.ack_lease: completes all messages of a lease.
--
-- Call this function after a whole batch was processed successfully. In each partition of the lease, the consumer
-- group's cursor (its position) moves to the end of the lease, and the lease ends.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
-- Result: The number of completed messages. The result is 0 if the lease has ended or expired.
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
CREATE FUNCTION queen.ack_lease(lease_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack_lease';

COMMENT ON FUNCTION queen.ack_lease(uuid) IS
'Completes all messages of a lease and ends the lease. Returns their number; 0 if the lease has ended or expired.
Example: SELECT queen.ack_lease(lease_id) FROM (SELECT DISTINCT lease_id FROM queen.pop(''orders'', ''billing'', batch => 10)) p;';
REVOKE ALL ON FUNCTION queen.ack_lease(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_lease(uuid) TO queen_consumer;
