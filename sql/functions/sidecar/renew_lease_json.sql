-- renew_lease with the result as JSON text, for the sidecar.
--
-- Arguments:
--   lease_id  The same as in queen.renew_lease.
--   seconds   The same as in queen.renew_lease.
-- Result: A JSON object with success, renewed (the number of partitions), newExpiresAt, expiresAt and lease_expires_at.
--         newExpiresAt, expiresAt and lease_expires_at all contain the new end of the lease, or null if it has ended or
--         expired.
-- Errors: The same as in queen.renew_lease.
-- Example: SELECT queen.renew_lease_json(gen_random_uuid());
-- Tables: The same as in queen.renew_lease.
-- Locks: The same as in queen.renew_lease.
-- Read-only: no
CREATE FUNCTION queen.renew_lease_json(lease_id uuid, seconds int DEFAULT 60)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_renew_lease_json';

REVOKE ALL ON FUNCTION queen.renew_lease_json(uuid, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.renew_lease_json(uuid, int) TO queen_sidecar;
