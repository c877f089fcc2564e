-- Lists the queues with the option encryptionEnabled, whose pushes the sidecar must not buffer on its disk.
--
-- Arguments:
--   all_tenants  If true, list the queues of all tenants instead of those of the session's tenant. Only for roles that
--                may set queen.tenant.
-- Result: One row for each queue.
-- Errors: 42501 (all_tenants without that right).
-- Example: SELECT queue FROM queen.encrypted_queues();
-- Tables: queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: push_batch_json since 0.9.0
CREATE FUNCTION queen.encrypted_queues(all_tenants boolean DEFAULT false)
    RETURNS TABLE (tenant uuid, queue text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_encrypted_queues';

REVOKE ALL ON FUNCTION queen.encrypted_queues(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.encrypted_queues(boolean) TO queen_sidecar;
