-- Tells whether a role may push to, consume, declare or manage a queue.
--
-- The answer includes inherited grants, and roles that reach all queues, such as queen_producer. Of those, only
-- queen_admin includes all of manage.
--
-- Arguments:
--   privilege       push, consume, declare or manage.
--   queue           Queue name. The queue need not exist.
--   role            The exact name of a role. NULL means the caller. For a role that does not exist, the answer is false.
--   consumer_group  For all but push. NULL means the group of consumers that do not name a group.
-- Errors: 22023 (unknown right); QN001 (invalid name); 42501 (a service asks about another role).
-- Example: SELECT queen.has_privilege('consume', 'orders', consumer_group => 'billing');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.has_privilege(privilege text, queue text, role text DEFAULT NULL, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_has_privilege';

REVOKE ALL ON FUNCTION queen.has_privilege(text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.has_privilege(text, text, text, text) TO queen_viewer, queen_sidecar, queen_service;
