-- queen.set_compatibility: gives this database the behaviour of release 0.0.1, or the current one.
--
-- The choice applies to all tenants, and to all sessions from the commit on. Existing queues keep their options.
--
-- Arguments:
--   release  '0.0.1' for the behaviour of that release. NULL, '0.1.0' or '0.2.0' for the current behaviour.
-- Result: The same as in queen.compatibility.
-- Errors: 22023 (unknown release); 42501 (the login is bound to another tenant than the default one).
-- Tables: queen.compatible_release (inserted, deleted).
-- Locks: May wait for another transaction that has called this function.
CREATE FUNCTION queen.set_compatibility(release text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_set_compatibility';

COMMENT ON FUNCTION queen.set_compatibility(text) IS
'Gives this database the behaviour of release 0.0.1, or with NULL the current behaviour. Affects all tenants.
Example: SELECT queen.set_compatibility(NULL);';
REVOKE ALL ON FUNCTION queen.set_compatibility(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.set_compatibility(text) TO queen_admin;
