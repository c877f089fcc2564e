-- The progress of housekeeping, and the reserve for a full disk.

-- The progress of automatic maintenance. The table has one row, which a dump does not contain.
-- Bounded by: a fixed size
-- Dumped: no
CREATE TABLE queen.maintenance_progress (
    qid        bigint NOT NULL DEFAULT 0,  -- the next step continues after partition pid of queue qid
    pid        bigint NOT NULL DEFAULT 0,
    due_at     timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),  -- when the next step is due
    ended_at   timestamptz,                -- end of the last round
    spent      bigint NOT NULL DEFAULT 0,  -- duration of the current round so far, in microseconds
    last_spent bigint NOT NULL DEFAULT 0,  -- duration of the last round, in microseconds
    tidied_at  timestamptz,                -- when unneeded rows were last deleted
    checked_qid bigint NOT NULL DEFAULT 0, -- the search for lost delivery hints continues in this queue and group,
    checked_gid bigint NOT NULL DEFAULT 0, -- after this partition
    checked_pid bigint NOT NULL DEFAULT 0,
    lost_hints bigint NOT NULL DEFAULT 0,  -- how many it has replaced
    deleting   bigint NOT NULL DEFAULT 0,  -- the part of spent that expired rows have caused
    has_left_some boolean NOT NULL DEFAULT false, -- whether the round must go through all queues again
    tidied_parts integer NOT NULL DEFAULT 0,      -- how many kinds of unneeded rows the round has deleted
    held_so_far text NOT NULL DEFAULT '[]',-- JSON: what groups keep retention from deleting, in the current round
    held       text NOT NULL DEFAULT '[]', -- and in the last one
    audit_days integer NOT NULL DEFAULT 0, -- the value of queen.audit_log_days that the audit log last recorded
    audit_seq  bigint NOT NULL DEFAULT 0,  -- up to here, the audit log has only entries that stay for ever
    clock_lead bigint,                     -- microseconds by which the clock was ahead of the monotonic one,
    server_started_at timestamptz,         -- on the server that has started at this time
    summarized_qid bigint NOT NULL DEFAULT 0,     -- the summaries continue in this queue, after this partition
    summarized_pid bigint NOT NULL DEFAULT 0,
    bookmarks  text NOT NULL DEFAULT '{}'  -- JSON: where the searches for unused groups, expired messages and leftovers go on
) USING heap WITH (fillfactor = 50);
INSERT INTO queen.maintenance_progress DEFAULT VALUES;
ALTER TABLE queen.maintenance_progress REPLICA IDENTITY FULL;

-- Room that queen gives up when the disk is full. Its rows mean nothing: see src/pg/rows/reserve.rs.
-- Bounded by: 2 MB, plus about 420 bytes for each partition
-- Dumped: no
CREATE TABLE queen.reserve (
    filler text NOT NULL
) USING heap WITH (autovacuum_enabled = off, vacuum_truncate = off, fillfactor = 10);
ALTER TABLE queen.reserve REPLICA IDENTITY FULL;
-- With this fillfactor, each row takes a page.
INSERT INTO queen.reserve SELECT pg_catalog.repeat('.', 500) FROM pg_catalog.generate_series(1, 256);
