-- Extends leases to at least the given seconds from now. Returns the offsets of the messages that they still contain.
--
-- A consumer that processes several messages concurrently should stop each one that the result lacks: queen.cancel has
-- cancelled it, or its lease has ended.
--
-- In a parallel partition, the call does not wait for an open transaction that has acknowledged or cancelled a message,
-- or is moving its group. It then extends neither this message nor those that were popped with it, returns them with
-- their old expires_at, and sends a WARNING. No other consumer gets them while that transaction is open. Renew again
-- afterwards: if the lease has expired by then, they are delivered again.
--
-- Arguments:
--   lease_ids  The lease ids that queen.pop returned.
--   seconds    Number of seconds for which the leases must last from now on, 1 to 604800.
-- Result: One row for consecutive messages of a lease, with the offsets of the first and the last one. No row if the lease
--         has ended or expired.
-- Errors: 22023 (seconds is out of range).
-- Example: SELECT * FROM queen.renew_leases(ARRAY(SELECT lease_id FROM queen.pop('orders', 'billing') LIMIT 1), 300);
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: In ordered partitions, the group's cursor (its position), until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.renew_leases(ARRAY[:id]);
CREATE FUNCTION queen.renew_leases(lease_ids uuid[], seconds int DEFAULT 60)
    RETURNS TABLE (lease_id uuid, partition_id uuid, first_offset bigint, last_offset bigint, expires_at timestamptz)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_renew_leases';

REVOKE ALL ON FUNCTION queen.renew_leases(uuid[], int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.renew_leases(uuid[], int) TO queen_consumer, queen_service;
