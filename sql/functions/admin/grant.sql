-- Allows a service to push to, consume, declare or manage some queues. Returns the number of new grants.
--
-- A service is a member of the role queen_service, and may do nothing without a grant. docs/reference/rights.md has the rules.
-- The call warns if the role is not a service, if it also has a role that reaches all queues, or if the grant overlaps one of
-- another service.
--
-- Arguments:
--   rights          One or more of push, consume, declare and manage, separated by commas.
--   queue           A queue's name, or a prefix followed by `*`. The queue need not exist.
--   role            The exact name of a PostgreSQL role. Its members inherit the grant.
--   consumer_group  For all but push: a group's name, or a prefix followed by `*`. NULL means all groups.
-- Errors: 22023 (unknown right, or a group for push alone); QN001 (invalid name); 42704 (no such role).
-- Example: SELECT queen.grant('push', 'mail.*', 'queen_service');  -- to every service
-- Tables: queen.queue_grant, queen.dlq_event, queen.setup_event (written).
-- Locks: The new grants, until the transaction ends. Services do not wait for this lock.
-- Read-only: no
CREATE FUNCTION queen.grant(rights text, queue text, role text, consumer_group text DEFAULT NULL)
    RETURNS integer
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_grant';

REVOKE ALL ON FUNCTION queen.grant(text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.grant(text, text, text, text) TO queen_admin;
