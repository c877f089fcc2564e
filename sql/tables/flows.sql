-- Flows, and the jobs that they wait for.

-- A flow, with its last job. The members that it has not counted yet are in watched_job.
-- Bounded by: housekeeping deletes them seven days after their end; cancel ends an open flow
-- Dumped: yes
CREATE TABLE queen.flow (
    flow_id        uuid CONSTRAINT flow_pkey PRIMARY KEY,  -- also the message id of the last job
    tenant         uuid NOT NULL,
    name           text,
    parent_id      uuid,
    consumer_group text COLLATE "C",       -- NULL means all groups that read a member
    queue          text COLLATE "C" NOT NULL,
    partition      text COLLATE "C" NOT NULL,
    payload        text,                   -- JSON, encrypted if is_encrypted; NULL once it is pushed or cancelled
    is_encrypted   boolean NOT NULL,
    headers        text,
    completed      bigint NOT NULL DEFAULT 0,
    dead           bigint NOT NULL DEFAULT 0,
    cancelled      bigint NOT NULL DEFAULT 0,
    skipped        bigint NOT NULL DEFAULT 0,
    expired        bigint NOT NULL DEFAULT 0,
    settled        bigint NOT NULL DEFAULT 0,
    created_at     timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
    sealed_at      timestamptz,
    cancelled_at   timestamptz,
    cancelled_by   text,
    ended_at       timestamptz,
    changed_at     timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),  -- when it last counted a member, or was sealed or woken
    check_at       timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),  -- when counting goes on
    next_member    uuid,                   -- and at which message id
    keeps_members  boolean NOT NULL DEFAULT false,
    stops_on_failure boolean NOT NULL DEFAULT false,  -- open_flow writes true; this default is for dumps without the column
    is_closed      boolean NOT NULL DEFAULT false,  -- cancelled whole, so it takes no members
    is_stalled     boolean NOT NULL DEFAULT false
) USING heap;
CREATE INDEX flow_check_at_idx ON queen.flow (check_at) WHERE ended_at IS NULL;
CREATE INDEX flow_changed_at_idx ON queen.flow (changed_at, check_at) WHERE ended_at IS NULL;
CREATE INDEX flow_parent_idx ON queen.flow (parent_id) WHERE parent_id IS NOT NULL AND ended_at IS NULL;
CREATE INDEX flow_ended_at_idx ON queen.flow (ended_at) WHERE ended_at IS NOT NULL;
ALTER TABLE queen.flow SET (vacuum_truncate = off, toast.vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 5000);

-- The members of the flows that keep them or stop on a failure, and their replays. A flow that does not keep them deletes the completed ones.
-- Bounded by: ends with its flow
-- Dumped: yes
CREATE TABLE queen.flow_member (
    flow_id    uuid NOT NULL,
    member_id  uuid NOT NULL,              -- as its push has returned it
    message_id uuid NOT NULL,              -- the same, or that of its original, or of the replay
    tenant     uuid NOT NULL,
    added_at   timestamptz NOT NULL,       -- of the member
    kind       bigint NOT NULL,            -- 0 a member, 1 one that has failed, 2 a replay that the flow has not noticed, 3 another
    queue      text COLLATE "C" NOT NULL,
    outcome    text,                       -- how a member that has failed is counted
    is_duplicate boolean NOT NULL          -- as in watched_job
) USING heap;
CREATE INDEX flow_member_flow_idx ON queen.flow_member (flow_id, kind, added_at);
CREATE INDEX flow_member_queue_idx ON queen.flow_member (tenant, queue, message_id);
ALTER TABLE queen.flow_member SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 5000);
ALTER TABLE queen.flow_member REPLICA IDENTITY FULL;

-- The offsets for which flows wait. A flow is counted as soon as its groups have reached this offset; with the pid 0, at
-- once. Without the row, that only takes longer, so a dump does not have it.
-- Bounded by: ends when its message is reached or deleted
-- Dumped: no
CREATE TABLE queen.flow_wait (
    pid            bigint NOT NULL,
    at_offset      bigint NOT NULL,
    flow_id        uuid NOT NULL,
    consumer_group text COLLATE "C" NOT NULL  -- empty for all
) USING heap;
CREATE INDEX flow_wait_idx ON queen.flow_wait (pid, consumer_group, at_offset);
ALTER TABLE queen.flow_wait SET (vacuum_truncate = off);
ALTER TABLE queen.flow_wait REPLICA IDENTITY FULL;

-- Jobs whose outcome must outlive their message.
-- Bounded by: eleven runs for each schedule, and the members of flows until they are counted
-- Dumped: yes
CREATE TABLE queen.watched_job (
    watcher        uuid NOT NULL,          -- a flow; zero for the run of a schedule
    message_id     uuid NOT NULL,
    tenant         uuid NOT NULL,
    is_duplicate   boolean NOT NULL,       -- another push has stored the message
    queue          text COLLATE "C" NOT NULL,
    consumer_group text COLLATE "C",
    outcome        text                    -- set by retention, a seek or a drop, before they delete the evidence
) USING heap;
CREATE INDEX watched_job_watcher_idx ON queen.watched_job (watcher, message_id);
CREATE INDEX watched_job_queue_idx ON queen.watched_job (tenant, queue, message_id);
ALTER TABLE queen.watched_job SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 5000);
ALTER TABLE queen.watched_job REPLICA IDENTITY FULL;
