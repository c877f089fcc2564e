-- Returns the name that the audit log records for this session: the setting queen.actor or the login.
--
-- The name is the setting queen.actor or, if this setting is empty, the login of the session, even after SET ROLE. Only
-- superusers and queen_sidecar may set queen.actor. The function is written in C, because calling it loads the library,
-- and PostgreSQL checks only then whether the session may set queen.actor.
--
-- Errors: 42501 (the session has set queen.actor without the right to do so).
-- Example: SELECT queen.actor();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.actor()
    RETURNS text
    LANGUAGE c STABLE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'queen_actor';

REVOKE ALL ON FUNCTION queen.actor() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.actor() TO queen_viewer, queen_sidecar;
