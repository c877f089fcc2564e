-- Changes where a consumer group starts in partitions that it has not read yet. Returns the number of its queues.
--
-- In partitions that the group has already read, its position does not change: use queen.seek for them.
--
-- Arguments:
--   consumer_group  Name of the consumer group.
--   start_at        The group starts with the first messages stored at or after this time. A time before the first
--                   message means the beginning.
-- Errors: QN001 (invalid name); 22023 (start_at is NULL).
-- Example: SELECT queen.set_subscription('billing', now() - interval '1 day');
-- Tables: queen.queue (read); queen.subscription, queen.ready (written).
-- Locks: The group in each queue to which it is subscribed, until the transaction ends. Until then, its pops skip
--        parallel partitions.
-- Read-only: no
-- Test: SELECT queen.set_subscription('nobody', '2026-01-01');
CREATE FUNCTION queen.set_subscription(consumer_group text, start_at timestamptz)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_set_subscription';

REVOKE ALL ON FUNCTION queen.set_subscription(text, timestamptz) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.set_subscription(text, timestamptz) TO queen_admin, queen_sidecar;
