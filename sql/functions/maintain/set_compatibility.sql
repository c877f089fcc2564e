-- Older function (for programs of 0.0.1): gives this database the behaviour of that release, or with NULL the current one.
-- Affects all tenants.
--
-- It is for programs that were written against 0.0.1. The update from that release calls it for you, and dumps keep the
-- choice. It applies to all sessions from the commit on. Existing queues keep their options, and options that you pass
-- always count. With the behaviour of 0.0.1:
-- - A new queue has parallel none, unless you set queen.default_parallel, and retryBackoff none.
-- - Setting retentionSeconds or completedRetentionSeconds does not turn on retentionEnabled, also over HTTP. If that is
--   off, queen.configure sends a NOTICE.
-- - A partition that retention has emptied stays, with its id and offsets.
-- - An unknown status of an acknowledgment counts as failed, with a WARNING, instead of raising 22023.
-- - A replay is a duplicate if the destination has a message with the id `dlq:<id>`, even with dedupWindowSeconds 0.
-- - The error after maxDeliveries, from which the fingerprint follows, ends with `never settled` instead of
--   `never acknowledged`.
-- - queen.messages with `max_rows => NULL` returns 200 messages. For all, pass 2147483647.
--
-- With shards, call it on each shard; a router reports the choice of the first that answers. On a router, the value default of
-- queen.default_parallel counts as not set.
--
-- Arguments:
--   release  '0.0.1' for the behaviour of that release. NULL, or the number of a later release, for the current behaviour.
-- Result: The same as in queen.compatibility.
-- Errors: 22023 (unknown release); 42501 (the login is bound to another tenant than the default one).
-- Example: SELECT queen.set_compatibility(NULL);
-- Tables: queen.compatible_release (inserted, deleted).
-- Locks: May wait for another transaction that has called this function.
-- Read-only: no
CREATE FUNCTION queen.set_compatibility(release text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_set_compatibility';

REVOKE ALL ON FUNCTION queen.set_compatibility(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.set_compatibility(text) TO queen_admin;
