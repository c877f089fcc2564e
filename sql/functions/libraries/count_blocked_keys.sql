-- Counts the keys of a consumer group that a dead letter blocks. A worker asks this for its log.
--
-- The view queen.blocked_keys lists them. The cost grows only with their number.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
-- Result: Their number, or 0 if the queue or the group does not exist.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.count_blocked_keys('orders', 'billing');
-- Tables: queen.ready, queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_events, pop_jobs since 0.5.0
CREATE FUNCTION queen.count_blocked_keys(queue text, consumer_group text DEFAULT NULL)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_count_blocked_keys';

REVOKE ALL ON FUNCTION queen.count_blocked_keys(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.count_blocked_keys(text, text) TO queen_consumer, queen_service;
