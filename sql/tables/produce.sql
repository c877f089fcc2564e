-- Scheduled messages, and what pushes record about duplicates and replaced jobs.

-- Timers: messages that queen stores later. One transaction stores the message and deletes the timer.
-- A row with cron is a schedule, which gets its next time instead. Its timer_key is a line feed and its name.
-- Bounded by: queen.timer_horizon_days, and unschedule
-- Dumped: yes
CREATE TABLE queen.timer (
    tenant         uuid NOT NULL,
    queue          text COLLATE "C" NOT NULL,          -- the queue may not exist yet
    timer_key      text COLLATE "C" NOT NULL,          -- the message id if the producer has chosen no key
    partition      text COLLATE "C" NOT NULL,
    deliver_at     timestamptz NOT NULL,   -- as the producer gave it, even if past: it decides the order
    due_at         timestamptz NOT NULL,   -- when queen next tries to store the message; never before the push
    message_id     uuid NOT NULL,
    transaction_id text,                   -- NULL means the message id
    payload        text NOT NULL,          -- JSON, encrypted if is_encrypted
    is_encrypted   boolean NOT NULL,
    headers        text,
    trace_id       uuid,
    producer       text,
    is_from_http   boolean NOT NULL,       -- whether a queue that the message creates gets the defaults of the HTTP API
    last_error     text,                   -- why the last attempt to store the message failed
    created_at     timestamptz NOT NULL,
    updated_at     timestamptz NOT NULL,   -- when the message was last replaced
    cron           text,                   -- this and the following columns are NULL for other timers
    time_zone      text,
    next_run_at    timestamptz,            -- from the expression; it also gives the run its transaction id
    runs_left      integer,                -- NULL means no limit; with 0, the row only remembers last_run_at until due_at
    last_run_at    timestamptz,            -- all times up to this one have had their run
    last_message_id uuid,
    is_unique      boolean NOT NULL DEFAULT false,     -- pushed with unique_until, so dedupWindowSeconds does not apply
    skipped_runs   bigint,                 -- of a schedule: times at which its last run was unfinished
    replaced_id    uuid,                   -- the message_id before the last replacement
    CONSTRAINT timer_pkey PRIMARY KEY (tenant, queue, timer_key)
) USING heap;
-- In both indexes by time, updated_at lets a list continue among a million timers that are due at the same instant.
CREATE INDEX timer_due_at_idx ON queen.timer (tenant, due_at, updated_at);
CREATE INDEX timer_message_id_idx ON queen.timer (message_id);
CREATE INDEX timer_schedule_idx ON queen.timer (next_run_at) WHERE cron IS NOT NULL;
-- The next three keys are single expressions, so that the planner cannot prefer an index that matches only the tenant.
CREATE INDEX timer_queue_due_at_idx ON queen.timer ((tenant::text || queue), due_at, updated_at);
-- The timers that are due later than their place in the partition's order: postponed, or scheduled for the past.
CREATE INDEX timer_late_idx ON queen.timer ((tenant::text || queue || pg_catalog.chr(10) || partition), deliver_at, updated_at)
    WHERE due_at > deliver_at;
-- Finds the timer that a push repeats.
CREATE INDEX timer_transaction_id_idx
    ON queen.timer (pg_catalog.hashtextextended(tenant::text || queue || partition || transaction_id, 0), deliver_at)
    WHERE transaction_id IS NOT NULL;
ALTER TABLE queen.timer SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 5000);

-- Scheduled messages that were cancelled by their key or together, and so have no entry of their own in the audit log.
-- Bounded by: housekeeping deletes them after seven days
-- Dumped: yes
CREATE TABLE queen.cancelled_timer (
    message_id uuid CONSTRAINT cancelled_timer_pkey PRIMARY KEY,
    tenant     uuid NOT NULL,
    queue      text COLLATE "C" NOT NULL,
    actor      text NOT NULL,
    at         timestamptz NOT NULL DEFAULT pg_catalog.now()
) USING heap;
CREATE INDEX cancelled_timer_at_idx ON queen.cancelled_timer (at);
ALTER TABLE queen.cancelled_timer SET (vacuum_truncate = off);

-- An id that a push has returned, although another message does its job: the original of a duplicate, or the timer that has
-- replaced it.
-- Bounded by: ends with the job to which it leads, or seven days after the time of its timer
-- Dumped: yes
CREATE TABLE queen.job_alias (
    message_id  uuid NOT NULL,
    leads_to    uuid NOT NULL,
    tenant      uuid NOT NULL,
    check_at    timestamptz NOT NULL,      -- when housekeeping decides whether the row is still needed
    series      bigint NOT NULL,           -- the same for all replacements of one timer
    replacement bigint NOT NULL,           -- counts them from 1; 0 for a duplicate
    queue       text COLLATE "C" NOT NULL
) USING heap;
CREATE INDEX job_alias_id_idx ON queen.job_alias (message_id);
CREATE INDEX job_alias_series_idx ON queen.job_alias (series, replacement);
CREATE INDEX job_alias_check_at_idx ON queen.job_alias (check_at);
ALTER TABLE queen.job_alias SET (vacuum_truncate = off);
ALTER TABLE queen.job_alias REPLICA IDENTITY FULL;

-- Transactions that the consumer of a unique message must see. The writer of a row has dropped a duplicate of this message,
-- which was unique until it starts. Only a statement that sees that transaction may pop the message.
-- Bounded by: housekeeping, once all snapshots see the row
-- Dumped: no
CREATE TABLE queen.duplicate_commit (
    pid       bigint NOT NULL,
    at_offset bigint NOT NULL,
    is_wanted boolean NOT NULL             -- instead: a pop had to leave the message, which now counts as started
) USING heap;
CREATE INDEX duplicate_commit_idx ON queen.duplicate_commit (pid, at_offset, is_wanted);
ALTER TABLE queen.duplicate_commit SET (vacuum_truncate = off);
ALTER TABLE queen.duplicate_commit REPLICA IDENTITY FULL;

-- Counts the duplicate messages that were found only at commit. maintain() merges the rows of a queue into one row.
-- Bounded by: housekeeping merges the counts of a queue
-- Dumped: yes
CREATE TABLE queen.dropped_duplicate (
    qid    bigint NOT NULL,
    pushes bigint NOT NULL
) USING heap;
CREATE INDEX dropped_duplicate_qid_idx ON queen.dropped_duplicate (qid);
ALTER TABLE queen.dropped_duplicate SET (vacuum_truncate = off);
ALTER TABLE queen.dropped_duplicate REPLICA IDENTITY FULL;
