-- How jobs have ended, with their results and progress.

-- How a group has settled the offsets first_offset to at_offset, unless it has completed them. A row ends with its last
-- message. One with the pid 0 remembers a former start of the group.
-- Bounded by: the retention options of the queue
-- Dumped: yes
CREATE TABLE queen.outcome (
    gid          bigint NOT NULL,
    pid          bigint NOT NULL,
    at_offset    bigint NOT NULL,
    first_offset bigint NOT NULL,
    at           timestamptz NOT NULL,
    outcome      text NOT NULL,            -- cancelled | skipped | expired | dead
    actor        text
) USING heap;
CREATE INDEX outcome_offset_idx ON queen.outcome (gid, pid, at_offset);
ALTER TABLE queen.outcome SET (vacuum_truncate = off);
ALTER TABLE queen.outcome REPLICA IDENTITY FULL;

-- The result or the progress of a job. The newest row of each kind is valid, and ends with its message.
-- Bounded by: the retention options of the queue
-- Dumped: yes
CREATE TABLE queen.job_value (
    gid          bigint NOT NULL,
    pid          bigint NOT NULL,
    at_offset    bigint NOT NULL,
    at           timestamptz NOT NULL,
    started_at   timestamptz,              -- of the attempt that has the result
    attempts     integer NOT NULL,
    is_result    boolean NOT NULL,
    is_encrypted boolean NOT NULL,
    value        text,                     -- JSON, encrypted if is_encrypted
    problem      text,                     -- why a result has no value
    outlasts_seek boolean                  -- true or NULL; the job has run under finish_once, and will not run again
) USING heap;
CREATE INDEX job_value_offset_idx ON queen.job_value (gid, pid, at_offset, is_result, at);
ALTER TABLE queen.job_value SET (vacuum_truncate = off, toast.vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 5000);
ALTER TABLE queen.job_value REPLICA IDENTITY FULL;

-- What retention, a seek or a drop has deleted of the messages in flow_member, for each of their groups.
-- Bounded by: ends with the last flow that has the job
-- Dumped: yes
CREATE TABLE queen.kept_outcome (
    tenant         uuid NOT NULL,
    message_id     uuid NOT NULL,
    at             timestamptz,
    is_encrypted   boolean NOT NULL,
    is_former      boolean NOT NULL,       -- written by a seek or a drop
    queue          text COLLATE "C" NOT NULL,
    partition      text COLLATE "C" NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    outcome        text NOT NULL,
    actor          text,
    value          text,                   -- these two are as in job_value
    problem        text
) USING heap;
CREATE INDEX kept_outcome_idx ON queen.kept_outcome (tenant, queue, message_id);
ALTER TABLE queen.kept_outcome SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.kept_outcome REPLICA IDENTITY FULL;

-- The last ten runs of each schedule, and its last completed one.
-- Bounded by: eleven runs for each schedule
-- Dumped: yes
CREATE TABLE queen.schedule_run (
    tenant     uuid NOT NULL,
    queue      text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    message_id uuid NOT NULL,
    run_at     timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
    CONSTRAINT schedule_run_pkey PRIMARY KEY (tenant, queue, name, message_id)
) USING heap;
ALTER TABLE queen.schedule_run SET (vacuum_truncate = off);
