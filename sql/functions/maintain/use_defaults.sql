-- Gives the recommended defaults to queues that HTTP creates, too. Affects all tenants.
--
-- Without this call, those queues get the defaults of Queen MQ, which its clients expect. Queues that SQL, a library or the
-- console creates need no call. Existing queues keep their options, but all count failures for each message from now on.
-- See docs/reference/defaults.md. Dumps keep the choice.
--
-- Arguments:
--   version  Leave it out. NULL withdraws the choice, and '0.4' to '0.7' all make it.
-- Result: One line that says what holds.
-- Errors: 22023 (unknown version); 42501 (the login is bound to another tenant than the default one).
-- Example: SELECT queen.use_defaults();
-- Tables: queen.compatible_release (inserted, deleted); queen.dlq_event (inserted).
-- Locks: May wait for another transaction that has called this function.
-- Read-only: no
-- Test: SELECT queen.use_defaults(NULL);
CREATE FUNCTION queen.use_defaults(version text DEFAULT '0.7')
    RETURNS SETOF text
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_use_defaults';

REVOKE ALL ON FUNCTION queen.use_defaults(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.use_defaults(text) TO queen_admin;
