-- What acknowledgments record: failures, reasons to wait, and the marks of processed messages.

-- What the consumer said about the last failure of a message that is retried. Only failures write here, so a row outlives
-- its message until maintenance deletes it. It is valid while `failures` equals the count in delivery or cursor, and
-- failed_at is not before their failing_since.
-- Bounded by: the messages that are not settled
-- Dumped: no
CREATE TABLE queen.failed_attempt (
    gid       bigint NOT NULL,
    pid       bigint NOT NULL,
    at_offset bigint NOT NULL,
    failed_at timestamptz NOT NULL,
    failures  bigint NOT NULL,
    job       text,
    error     text,                        -- these two are masked as in dead letters
    traceback text
) USING heap;
CREATE INDEX failed_attempt_message_idx ON queen.failed_attempt (gid, pid, at_offset, failures);
ALTER TABLE queen.failed_attempt SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.failed_attempt REPLICA IDENTITY FULL;

-- Why a consumer has given a message back without a failure. A row is valid while due_at equals the end of the pause in
-- delivery or cursor, and maintenance deletes it after that.
-- Bounded by: the messages that are not settled
-- Dumped: no
CREATE TABLE queen.wait_reason (
    gid       bigint NOT NULL,
    pid       bigint NOT NULL,
    at_offset bigint NOT NULL,
    due_at    timestamptz NOT NULL,
    reason    text NOT NULL                -- masked as in dead letters
) USING heap;
CREATE INDEX wait_reason_message_idx ON queen.wait_reason (gid, pid, at_offset, due_at);
ALTER TABLE queen.wait_reason SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.wait_reason REPLICA IDENTITY FULL;

-- Since when workers have given back a job that they cannot run. After a restore, its wait begins again.
-- Bounded by: ends a day after the last refusal
-- Dumped: no
CREATE TABLE queen.refused_job (
    gid       bigint NOT NULL,
    pid       bigint NOT NULL,
    at_offset bigint NOT NULL,
    at        timestamptz NOT NULL,        -- of the last refusal, whose row is valid
    first_at  timestamptz NOT NULL,
    lease_id  uuid NOT NULL
) USING heap;
CREATE INDEX refused_job_idx ON queen.refused_job (gid, pid, at_offset, at);
ALTER TABLE queen.refused_job SET (vacuum_truncate = off);
ALTER TABLE queen.refused_job REPLICA IDENTITY FULL;

-- Messages that an acknowledgment over HTTP has completed in passing, and on which their consumer has not reported yet.
-- Bounded by: ends when the lease would have expired
-- Dumped: no
CREATE TABLE queen.passed_message (
    gid          bigint NOT NULL,
    pid          bigint NOT NULL,
    lease_id     uuid NOT NULL,
    first_offset bigint NOT NULL,
    last_offset  bigint NOT NULL,
    expires_at   timestamptz NOT NULL,
    attempts     integer NOT NULL
) USING heap;
CREATE INDEX passed_message_lease_idx ON queen.passed_message (lease_id, gid, pid, first_offset);
CREATE INDEX passed_message_offset_idx ON queen.passed_message (gid, pid, first_offset);
ALTER TABLE queen.passed_message SET (vacuum_truncate = off);
ALTER TABLE queen.passed_message REPLICA IDENTITY FULL;

-- The messages for which the function process_once has returned true in a call without a group.
-- Bounded by: queen.processed_message_days, or the retention of the group's queues
-- Dumped: yes, but not awaited
CREATE TABLE queen.processed_message (
    tenant     uuid NOT NULL,
    consumer   text COLLATE "C" NOT NULL,
    message_id uuid NOT NULL,
    at         timestamptz NOT NULL DEFAULT pg_catalog.now(),
    consumer_groups text[] COLLATE "C",    -- NULL stands for all groups; only 0.2.0 to 0.4.0 have written lists
    CONSTRAINT processed_message_pkey PRIMARY KEY (tenant, consumer, message_id)
) USING heap;
CREATE INDEX processed_message_at_idx ON queen.processed_message (at);
ALTER TABLE queen.processed_message SET (vacuum_truncate = off);

-- The messages for which process_once has returned true in a call with a group. Each group has its own row, so that no
-- group waits for another.
-- Bounded by: queen.processed_message_days, or the retention of the group's queues
-- Dumped: yes, but not awaited
CREATE TABLE queen.processed_in_group (
    tenant         uuid NOT NULL,
    message_id     uuid NOT NULL,
    at             timestamptz NOT NULL,
    consumer       text COLLATE "C" NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    CONSTRAINT processed_in_group_pkey PRIMARY KEY (tenant, consumer, message_id, consumer_group)
) USING heap;
CREATE INDEX processed_in_group_at_idx ON queen.processed_in_group (at);
ALTER TABLE queen.processed_in_group SET (vacuum_truncate = off);

-- The time of the newest mark of process_once that housekeeping has deleted for a group. A restore can add a second row, and
-- then the later time is valid.
-- Bounded by: one row for each name of a group
-- Dumped: yes, but not awaited
CREATE TABLE queen.mark_horizon (
    tenant         uuid NOT NULL,
    at             timestamptz NOT NULL,
    consumer_group text COLLATE "C" NOT NULL   -- empty for marks that any group may have made
) USING heap;
CREATE INDEX mark_horizon_group_idx ON queen.mark_horizon (tenant, consumer_group, at);
ALTER TABLE queen.mark_horizon SET (vacuum_truncate = off);
ALTER TABLE queen.mark_horizon REPLICA IDENTITY FULL;
