-- Returns the number, age, rate and most frequent failures of dead letters, by queue and consumer group.
--
-- The sidecar exports these figures to Prometheus. The most important one for an alert is oldest_pending_seconds. A
-- net_per_minute that stays above 0 means that dead letters arrive faster than people handle them, and a high
-- exhaustion_rate that the failure is not transient.
--
-- Arguments:
--   queue           Return only the row of this queue.
--   consumer_group  Return only the row of this consumer group.
--   window_minutes  Compute rates over this many full minutes and the current minute; 1 to 60.
-- Result: One row for each queue and consumer group that has dead letters, or has got new ones in the last
--         window_minutes.
-- Errors: 22023 (window_minutes is out of range).
-- Example: SELECT queue, consumer_group, pending, net_per_minute, owner FROM queen.dlq_stats('orders');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record, queen.queue (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq_stats(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    window_minutes int DEFAULT 10
)
    RETURNS SETOF queen.dlq_stat
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_dlq_stats';

REVOKE ALL ON FUNCTION queen.dlq_stats(text, text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_stats(text, text, int) TO queen_viewer, queen_sidecar;
