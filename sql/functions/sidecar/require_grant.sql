-- Fails unless the service of queen.limit_to has a grant. The sidecar asks before it reads views for that service.
--
-- In a transaction without a limit, the call does nothing.
--
-- Arguments:
--   privilege       As in queen.has_privilege.
--   queue           Queue name. NULL means all queues, which no service may read.
--   consumer_group  Name of the consumer group. NULL means all groups.
-- Errors: 42501 (the grant is missing); 22023 (unknown right); QN001 (invalid name).
-- Example: SELECT queen.require_grant('consume', 'orders', 'billing');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: limit_to since 0.6.0
CREATE FUNCTION queen.require_grant(privilege text, queue text, consumer_group text)
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_require_grant';

REVOKE ALL ON FUNCTION queen.require_grant(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.require_grant(text, text, text) TO queen_sidecar;
