-- Limits the rest of the transaction to the grants of a service. The sidecar calls it for a token that names a role.
--
-- The functions that push, pop and acknowledge then check that role's grants, even for a superuser. Views and SECURITY DEFINER
-- functions are not limited. A rollback to a savepoint does not lift the limit.
--
-- Arguments:
--   role     The exact name of a member of queen_service that is not a superuser. Its other rights do not count.
--   push_to  Queues to which the role must be allowed to push.
-- Errors: 42501 (the role is not a service, or may not push to one of the queues; the transaction is limited already).
-- Example: SELECT queen.limit_to('queen_service');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.limit_to(role text, push_to text[] DEFAULT NULL)
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_limit_to';

REVOKE ALL ON FUNCTION queen.limit_to(text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.limit_to(text, text[]) TO queen_sidecar;
