-- Extends a lease to at least the given seconds from now. Returns its new end, or NULL if it has ended or expired.
--
-- It never shortens a lease. For messages that another transaction has locked, see queen.renew_leases. After 100 quick
-- renewals of it in one transaction, a parallel partition adds up to a second, which saves writes.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
--   seconds   Number of seconds for which the lease must last from now on, 1 to 604800.
-- Result: The new end of the lease. If the lease ends at different times in its partitions, the result is the earliest
--         time. NULL if the lease has ended or expired.
-- Errors: 22023 (seconds is out of range).
-- Example: SELECT queen.renew_lease(lease_id, 300) FROM queen.pop('orders', 'billing') LIMIT 1;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.renew_lease(:id);
CREATE FUNCTION queen.renew_lease(lease_id uuid, seconds int DEFAULT 60)
    RETURNS timestamptz
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_renew_lease';

REVOKE ALL ON FUNCTION queen.renew_lease(uuid, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.renew_lease(uuid, int) TO queen_consumer, queen_sidecar, queen_service;
