-- What limits pops.

-- The recent pops of a consumer group, in queues with the option rateLimit. Uncommitted rows count, too. A dump does not
-- contain these rows, so the window is empty after a restore.
-- A row with the negative gid counts deliveries that were refunded, and its total is the time of their pops.
-- Bounded by: the pops of one ratePeriodSeconds
-- Dumped: no
CREATE TABLE queen.rate_window (
    gid      bigint NOT NULL,
    total    bigint NOT NULL,              -- running number of the pop's last delivery
    messages bigint NOT NULL,
    at       timestamptz NOT NULL,
    expired  bigint NOT NULL               -- the deliveries up to this number had left the window
) USING heap;
CREATE INDEX rate_window_gid_total_idx ON queen.rate_window (gid, total);
ALTER TABLE queen.rate_window SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);
ALTER TABLE queen.rate_window REPLICA IDENTITY FULL;
