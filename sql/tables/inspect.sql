-- History for monitoring, and traces.

-- What housekeeping has seen of a group that may be stalled.
-- Bounded by: at most a row for each group, for half an hour
-- Dumped: no
CREATE TABLE queen.group_pace (
    gid           bigint CONSTRAINT group_pace_pkey PRIMARY KEY,
    settled       bigint NOT NULL,
    seen_at       timestamptz NOT NULL,
    first_seen_at timestamptz NOT NULL,    -- with this number of settled messages
    ended_after   timestamptz              -- when it last had another
) USING heap;
ALTER TABLE queen.group_pace SET (vacuum_truncate = off);

-- The messages that housekeeping watches, because they may keep coming back.
-- Bounded by: at most 200 rows for each group, which housekeeping replaces
-- Dumped: no
CREATE TABLE queen.retry_streak (
    gid           bigint NOT NULL,
    pid           bigint NOT NULL,
    "offset"      bigint NOT NULL,
    turn_at       timestamptz NOT NULL,    -- the start of its lease, or the end of its pause
    deliveries    integer NOT NULL,        -- those that have ended, and were counted
    changes       integer NOT NULL,        -- how often turn_at has changed
    first_seen_at timestamptz NOT NULL,
    seen_at       timestamptz NOT NULL,
    CONSTRAINT retry_streak_pkey PRIMARY KEY (gid, pid, "offset")
) USING heap;
ALTER TABLE queen.retry_streak SET (vacuum_truncate = off);

-- The message counts of all consumer groups at one time (record_counts).
-- Bounded by: record_counts thins it out
-- Dumped: yes
CREATE TABLE queen.count_history (
    tenant uuid NOT NULL,
    at     timestamptz NOT NULL,           -- a full minute
    took   interval NOT NULL,              -- how long counting took
    counts text NOT NULL,                  -- JSON: gid, or -qid for a queue without groups, or 0 for all queues -> [messages stored
                                           -- and unsettled since the start, pending ones, seconds behind, new dead letters since the
                                           -- start, open ones, new ones that the next row must not count again]
    CONSTRAINT count_history_pkey PRIMARY KEY (tenant, at)
) USING heap;
ALTER TABLE queen.count_history SET (vacuum_truncate = off);

-- Trace events that consumers have recorded about messages. They are not deleted when the queue is dropped.
-- Bounded by: queen.trace_days
-- Dumped: yes, but not awaited
CREATE TABLE queen.trace (
    id               uuid CONSTRAINT trace_pkey PRIMARY KEY,
    tenant           uuid NOT NULL,
    queue            text COLLATE "C" NOT NULL,
    partition        text COLLATE "C" NOT NULL,
    partition_id     uuid NOT NULL,
    transaction_id   text COLLATE "C" NOT NULL,
    transaction_hash bigint NOT NULL,      -- hashtextextended(); a transaction id may be longer than an index entry
    consumer_group   text COLLATE "C" NOT NULL,
    event_type       text COLLATE "C" NOT NULL,
    data             text NOT NULL,        -- JSON, byte for byte; encrypted if is_encrypted
    names            text[] COLLATE "C" NOT NULL,
    created_at       timestamptz NOT NULL,
    is_encrypted     boolean NOT NULL DEFAULT false
) USING heap;
CREATE INDEX trace_address_idx ON queen.trace (partition_id, transaction_hash, id);
ALTER TABLE queen.trace SET (vacuum_truncate = off);

-- One row for each name of a trace event. The index contains all columns that the function trace_names needs.
-- Bounded by: queen.trace_days
-- Dumped: yes, but not awaited
CREATE TABLE queen.trace_name (
    tenant           uuid NOT NULL,
    name             text COLLATE "C" NOT NULL,
    created_at       timestamptz NOT NULL,
    trace_id         uuid NOT NULL,
    partition_id     uuid NOT NULL,
    transaction_hash bigint NOT NULL
) USING heap;
CREATE INDEX trace_name_idx
    ON queen.trace_name (tenant, name, created_at, trace_id) INCLUDE (partition_id, transaction_hash);
ALTER TABLE queen.trace_name SET (vacuum_truncate = off);
ALTER TABLE queen.trace_name REPLICA IDENTITY FULL;
