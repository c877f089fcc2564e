-- Takes back what queen.grant has allowed. Returns the number of deleted grants.
--
-- Open sessions obey from their next call after the commit. Scheduled messages, schedules and flows that the service has
-- created stay. The call warns if it finds no such grant, or if the role still has the right in another way.
--
-- Arguments:
--   rights          One or more of push, consume, declare and manage, separated by commas.
--   queue           The name or prefix, exactly as it was granted.
--   role            The exact name of a PostgreSQL role.
--   consumer_group  The name or prefix, exactly as it was granted. NULL means the grants for any group.
-- Errors: 22023 (unknown right, or a group for push alone); QN001 (invalid name); 42704 (no such role).
-- Example: SELECT queen.revoke('push', 'mail.*', 'queen_service');
-- Tables: queen.queue_grant, queen.dlq_event, queen.setup_event (written).
-- Locks: The deleted grants, until the transaction ends. Services do not wait for this lock.
-- Read-only: no
CREATE FUNCTION queen.revoke(rights text, queue text, role text, consumer_group text DEFAULT NULL)
    RETURNS integer
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_revoke';

REVOKE ALL ON FUNCTION queen.revoke(text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.revoke(text, text, text, text) TO queen_admin;
