-- Completes all messages of several leases. It is cheaper than a call of queen.ack_lease for each.
--
-- The order of the ids does not matter: the call takes its locks in the same order as queen.ack_batch and queen.renew_leases.
-- A pop that runs later in the same statement gets the next messages of the completed partitions.
--
-- Arguments:
--   lease_ids  The lease ids that pops have returned.
-- Result: One row for each id that is not NULL, in the order of the array. messages is the number of completed messages. It is 0 if
--         the lease has ended or expired, or stands earlier in the array.
-- Example: SELECT * FROM queen.ack_leases(ARRAY(SELECT lease_id FROM queen.pop_each('emails', batch => 10)));
-- Tables: Those of ack_lease.
-- Locks: Those of ack_lease.
-- Read-only: no
-- Inherits: ack_lease, pop_events since 0.5.0
-- Test: SELECT queen.ack_leases(ARRAY[:id]);
CREATE FUNCTION queen.ack_leases(lease_ids uuid[])
    RETURNS TABLE (lease_id uuid, messages bigint)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_ack_leases';

REVOKE ALL ON FUNCTION queen.ack_leases(uuid[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_leases(uuid[]) TO queen_consumer, queen_service;
