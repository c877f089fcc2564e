-- Returns the tenant of this session, which is the setting queen.tenant. A session sees only the queues of its tenant.
--
-- Sessions see only the queues of their tenant. Use this function instead of current_setting(), because calling it
-- loads the library, and PostgreSQL checks only then whether the session may set queen.tenant.
--
-- Result: The setting queen.tenant, or 00000000-0000-0000-0000-000000000001 if it is empty.
-- Errors: 22P02 (the setting is not a UUID).
-- Example: SELECT queen.current_tenant();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: maintenance since 0.3.0
CREATE FUNCTION queen.current_tenant()
    RETURNS uuid
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'queen_current_tenant';

REVOKE ALL ON FUNCTION queen.current_tenant() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.current_tenant() TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
