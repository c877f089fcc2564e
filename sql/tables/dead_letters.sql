-- Dead letters, their replays, and the audit log.

-- Dead letters: copies of messages that could not be processed.
-- Bounded by: dlq_delete_row and dlq_purge
-- Dumped: yes
CREATE TABLE queen.dead_letter_record (
    id              uuid CONSTRAINT dead_letter_record_pkey PRIMARY KEY,
    tenant          uuid NOT NULL,
    qid             bigint NOT NULL,
    queue           text COLLATE "C" NOT NULL,
    partition       text COLLATE "C" NOT NULL,
    partition_id    uuid NOT NULL,
    consumer_group  text COLLATE "C" NOT NULL,
    at_offset       bigint NOT NULL,
    message_id      uuid NOT NULL,
    transaction_id  text COLLATE "C" NOT NULL,
    payload         bytea NOT NULL,        -- encrypted if is_encrypted
    headers         bytea,
    trace_id        uuid,
    producer        text,
    error           text,
    reason          text NOT NULL,
    retry_count     integer NOT NULL,
    enqueued_at     timestamptz NOT NULL,
    first_failed_at timestamptz NOT NULL,
    failed_at       timestamptz NOT NULL,
    is_encrypted    boolean NOT NULL,
    failure_class   text COLLATE "C" NOT NULL,
    error_code      text COLLATE "C" NOT NULL,         -- '' if there is none
    fingerprint     text COLLATE "C" NOT NULL,
    payload_hash    text,                  -- HMAC of the payload as pushed, if it is redacted or encrypted and there is a key
    attempts        integer NOT NULL,
    retry_policy    text NOT NULL,         -- JSON array: retryLimit, retryBackoff, retryDelay, retryMaxDelay, retryJitter,
                                           -- maxElapsedSeconds, maxDeliveries
    traceparent     text,
    redaction       text NOT NULL,         -- none | redacted | encrypted: of payload, headers, error and reason
    status          text COLLATE "C" NOT NULL,         -- pending | approved | replayed | discarded
    hops            integer NOT NULL,
    transaction_hash bigint NOT NULL,      -- xxh3 of transaction_id, which may be longer than an index entry
    kind            uuid NOT NULL,         -- hash of tenant, queue, group, class, code and fingerprint
    job             text,                  -- these two are written by name, because an update has appended them
    traceback       text,
    -- A message has at most one dead letter for each consumer group. The key contains transaction_hash only so that the
    -- index also finds all dead letters of a message. Columns of fixed width come first, because comparing them is
    -- faster.
    CONSTRAINT dead_letter_record_message_key UNIQUE (partition_id, transaction_hash, at_offset, consumer_group)
) USING heap;
-- Use lz4 to compress long values, if this build of PostgreSQL has it. The default, pglz, can take longer than the rest
-- of the acknowledgment that creates the dead letter.
DO $$
DECLARE c text;
BEGIN
  FOREACH c IN ARRAY ARRAY['payload', 'headers', 'error', 'traceback'] LOOP
    EXECUTE pg_catalog.format('ALTER TABLE queen.dead_letter_record ALTER COLUMN %I SET COMPRESSION lz4', c);
  END LOOP;
EXCEPTION WHEN syntax_error OR feature_not_supported THEN
  NULL;
END $$;
CREATE INDEX dead_letter_record_failed_at_idx ON queen.dead_letter_record (tenant, failed_at, id);
-- The function dlq_list_v2 reads each kind of dead letter that matches its filter from this index, newest first.
CREATE INDEX dead_letter_record_kind_idx ON queen.dead_letter_record (kind, status, failed_at, id);
-- The filter by key needs the name, because a closed dead letter outlives its partition.
CREATE INDEX dead_letter_record_key_idx ON queen.dead_letter_record (partition, queue);
CREATE INDEX dead_letter_record_message_id_idx ON queen.dead_letter_record (message_id);

-- The counts of dead letters. The number of dead letters of each kind and status is the sum of n. Each change of a dead
-- letter adds a row, so that writers never wait for each other. The code that inserts a dead letter adds the row itself,
-- and triggers add it for updates and deletions. maintain() merges the rows, and readers merge them if there are many.
-- Bounded by: housekeeping merges the counts
-- Dumped: yes
CREATE TABLE queen.dlq_tally (
    tenant         uuid NOT NULL,
    queue          text COLLATE "C" NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    failure_class  text COLLATE "C" NOT NULL,
    error_code     text COLLATE "C" NOT NULL,
    fingerprint    text COLLATE "C" NOT NULL,
    status         text COLLATE "C" NOT NULL,
    kind           uuid NOT NULL,
    minute         timestamptz NOT NULL,   -- when it changed; -infinity if that is more than an hour ago
    filed          bigint NOT NULL,        -- new dead letters
    exhausted      bigint NOT NULL,        -- new dead letters whose retries were used up
    n              bigint NOT NULL,        -- change of the number of dead letters
    again          bigint NOT NULL DEFAULT 0 -- new dead letters of messages that had been replayed before
) USING heap;
CREATE INDEX dlq_tally_queue_idx ON queen.dlq_tally (tenant, queue);
ALTER TABLE queen.dlq_tally SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
ALTER TABLE queen.dlq_tally REPLICA IDENTITY FULL;

-- The counts of new dead letters. This table has no index, so that acknowledgments can write to it quickly. Queries of
-- dlq_tally include its rows, because the table inherits from dlq_tally.
-- Bounded by: housekeeping merges the counts
-- Dumped: yes
CREATE TABLE queen.dlq_tally_filed () INHERITS (queen.dlq_tally) USING heap;
ALTER TABLE queen.dlq_tally_filed SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
ALTER TABLE queen.dlq_tally_filed REPLICA IDENTITY FULL;

CREATE FUNCTION queen.dlq_tally_change() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
  IF TG_OP = 'DELETE' THEN
    INSERT INTO queen.dlq_tally
    SELECT o.tenant, o.queue, o.consumer_group, o.failure_class, o.error_code, o.fingerprint, o.status, o.kind,
           date_trunc('minute', clock_timestamp()), 0, 0, -count(*)
      FROM before o GROUP BY 1, 2, 3, 4, 5, 6, 7, 8;
  ELSE
    INSERT INTO queen.dlq_tally
    SELECT c.tenant, c.queue, c.consumer_group, c.failure_class, c.error_code, c.fingerprint, c.status, c.kind,
           date_trunc('minute', clock_timestamp()), 0, 0, sum(c.n)
      FROM (SELECT o.tenant, o.queue, o.consumer_group, o.failure_class, o.error_code, o.fingerprint, o.status, o.kind,
                   -1 AS n FROM before o
             UNION ALL
            SELECT a.tenant, a.queue, a.consumer_group, a.failure_class, a.error_code, a.fingerprint, a.status, a.kind,
                   1 FROM after a) c
     GROUP BY 1, 2, 3, 4, 5, 6, 7, 8 HAVING sum(c.n) <> 0;
  END IF;
  RETURN NULL;
END $$;
COMMENT ON FUNCTION queen.dlq_tally_change() IS
'Part of the table dead_letter_record: counts updated and deleted dead letters. A trigger function, not to be called.
Example: UPDATE queen.dead_letter_record SET status = ''approved'' WHERE false;';
REVOKE ALL ON FUNCTION queen.dlq_tally_change() FROM PUBLIC;
-- There is no trigger for inserts, because the code that inserts a dead letter also writes its count. A trigger would
-- count dead letters twice when a dump is restored.
CREATE TRIGGER dlq_tally_update AFTER UPDATE ON queen.dead_letter_record
    REFERENCING OLD TABLE AS before NEW TABLE AS after
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_tally_change();
CREATE TRIGGER dlq_tally_delete AFTER DELETE ON queen.dead_letter_record
    REFERENCING OLD TABLE AS before
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_tally_change();

-- The audit log of actions on dead letters and consumer groups. A trigger refuses to change its rows, or to delete any
-- but expired ones (dlq_event_refuse.sql).
-- Bounded by: queen.audit_log_days; decisions about dead letters stay by design
-- Dumped: yes
CREATE TABLE queen.dlq_event (
    seq            bigint GENERATED ALWAYS AS IDENTITY CONSTRAINT dlq_event_pkey PRIMARY KEY,
    at             timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
    tenant         uuid NOT NULL,
    actor          text NOT NULL,
    action         text NOT NULL,
    dlq_id         uuid,
    plan_id        uuid,
    queue          text COLLATE "C",
    consumer_group text COLLATE "C",
    detail         jsonb NOT NULL,
    login          text NOT NULL DEFAULT session_user  -- recorded too, because the sidecar can set any actor
) USING heap;
CREATE INDEX dlq_event_tenant_idx ON queen.dlq_event (tenant, seq);
CREATE INDEX dlq_event_queue_idx ON queen.dlq_event (tenant, queue, seq);
CREATE INDEX dlq_event_plan_id_idx ON queen.dlq_event (plan_id, seq) WHERE plan_id IS NOT NULL;
CREATE INDEX dlq_event_dlq_id_idx ON queen.dlq_event (dlq_id, seq) WHERE dlq_id IS NOT NULL;
-- An index of all decisions. It does not contain the rows for single dead letters that a replay plan or a discard by
-- filter has handled.
CREATE INDEX dlq_event_decision_idx ON queen.dlq_event (tenant, seq)
    WHERE dlq_id IS NULL OR plan_id IS NULL AND NOT detail ? 'filter';
CREATE INDEX dlq_event_step_idx ON queen.dlq_event (plan_id, seq) WHERE plan_id IS NOT NULL AND dlq_id IS NULL;
-- With this index, the function dlq_failures_v2 finds the newest note of a failure.
CREATE INDEX dlq_event_note_idx ON queen.dlq_event (tenant, queue, consumer_group, (detail ->> 'fingerprint'), seq)
    WHERE action = 'failure_noted';
-- With these indexes, the function dlq_ancestry finds both the original and the replays of a message.
CREATE INDEX dlq_event_message_id_idx ON queen.dlq_event ((detail ->> 'messageId'))
    WHERE detail ? 'messageId';
CREATE INDEX dlq_event_original_idx ON queen.dlq_event ((detail ->> 'originalMessageId'))
    WHERE detail ? 'messageId';
ALTER TABLE queen.dlq_event SET (vacuum_truncate = off);
-- Allocate the first page now, which saves some of the reserve on a full disk.
INSERT INTO queen.dlq_event (seq, tenant, actor, action, dlq_id, plan_id, queue, consumer_group, detail) OVERRIDING SYSTEM VALUE
VALUES (0, '00000000-0000-0000-0000-000000000000', '', '', '00000000-0000-0000-0000-000000000000',
        '00000000-0000-0000-0000-000000000000', '', '', '{"messageId": "", "originalMessageId": ""}');
DELETE FROM queen.dlq_event;

-- The audit entries of migrations that ran before the first queue. A dump with the same numbers may still be loaded, so they
-- wait here, where no key can collide. dlq_events shows them, and src/tables/dead_letters/setup_event.rs moves them into dlq_event.
-- Bounded by: housekeeping empties it after the first queue
-- Dumped: yes, but not awaited
CREATE TABLE queen.setup_event (
    seq            bigint NOT NULL,
    at             timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
    tenant         uuid NOT NULL,
    actor          text NOT NULL,
    action         text NOT NULL,
    queue          text COLLATE "C",
    consumer_group text COLLATE "C",
    detail         jsonb NOT NULL,
    login          text NOT NULL DEFAULT session_user
) USING heap;
ALTER TABLE queen.setup_event REPLICA IDENTITY FULL;

-- A plan to replay dead letters. Sessions that run the plan lock its row.
-- Bounded by: queen.audit_log_days
-- Dumped: yes
CREATE TABLE queen.replay_plan (
    plan_id       uuid CONSTRAINT replay_plan_pkey PRIMARY KEY,
    tenant        uuid NOT NULL,
    state         text NOT NULL,           -- planned | approved | running | paused | canary_done | done | cancelled | expired
    phase         text NOT NULL,           -- canary | rest
    -- The columns that describe what the plan does. The digest is computed from them and the ids of the dead letters.
    reason        text NOT NULL,
    remediation   text NOT NULL,
    selection     jsonb NOT NULL,
    queue         text COLLATE "C",        -- of its dead letters, for the audit log; NULL if they are from several
    to_queue      text COLLATE "C",
    to_partition  text COLLATE "C",
    rate          numeric NOT NULL,        -- messages per second
    canary        integer NOT NULL,
    auto_widen    boolean NOT NULL,
    max_records   integer NOT NULL,
    expires_at    timestamptz NOT NULL,
    digest        text NOT NULL,
    needs_approval boolean NOT NULL,
    repair_hash   text,                    -- SHA-256 of the payload that dlq_repair may push; NULL for the original payloads
    planned_by    text NOT NULL,
    planned_at    timestamptz NOT NULL,
    approved_by   text,
    approved_at   timestamptz,
    approval_note text,
    approved_digest text,
    started_by    text,
    started_at    timestamptz,
    ended_at      timestamptz,
    -- The columns that describe the progress of the plan. next_n is the sum of moved, duplicate, failed, gone and
    -- refused.
    planned       integer NOT NULL,
    next_n        integer NOT NULL DEFAULT 0,
    moved         integer NOT NULL DEFAULT 0,
    duplicate     integer NOT NULL DEFAULT 0,
    failed        integer NOT NULL DEFAULT 0,
    gone          integer NOT NULL DEFAULT 0,
    refused       integer NOT NULL DEFAULT 0,
    -- The columns that limit the rate of the plan: the time for the next message, the earliest time for the next batch,
    -- and the batches of the last second.
    due_at        timestamptz,
    next_at       timestamptz,
    recent_at     timestamptz[] NOT NULL DEFAULT '{}',
    recent_n      integer[] NOT NULL DEFAULT '{}',
    -- These are NULL in the plans of 0.1.0.
    sources       jsonb,                   -- where the dead letters are from: [{"queue", "consumerGroup", "replayTo" if it is group}]
    repair_payload bytea,                  -- the payload that has repair_hash, until the plan ends
    repair_is_encrypted boolean,
    if_overtaken  text                     -- refuse | skip | replay; NULL in the plans up to 0.8.0, which replay
) USING heap WITH (fillfactor = 50);
CREATE INDEX replay_plan_tenant_idx ON queen.replay_plan (tenant, planned_at);
CREATE INDEX replay_plan_live_idx ON queen.replay_plan (expires_at)
    WHERE state IN ('planned', 'approved', 'running', 'paused', 'canary_done');
ALTER TABLE queen.replay_plan SET (vacuum_truncate = off);

-- The dead letters of a replay plan, in the order in which they are replayed.
-- Bounded by: queen.audit_log_days
-- Dumped: yes
CREATE TABLE queen.replay_item (
    plan_id         uuid NOT NULL,
    n               integer NOT NULL,      -- position, from 0
    dlq_id          uuid NOT NULL,
    consumer_group  text COLLATE "C" NOT NULL,
    state           text NOT NULL DEFAULT 'planned',    -- planned | moved | duplicate | failed | gone | refused
    message_id      uuid,                  -- the new message
    to_partition_id uuid,
    at_offset       bigint,
    error           text,
    done_at         timestamptz,
    failed_again    boolean NOT NULL DEFAULT false,     -- the new message was not completed, and the evidence is deleted
    CONSTRAINT replay_item_pkey PRIMARY KEY (plan_id, n)
) USING heap WITH (fillfactor = 80);
CREATE INDEX replay_item_dlq_id_idx ON queen.replay_item (dlq_id);
ALTER TABLE queen.replay_item SET (vacuum_truncate = off);

-- The offsets of replays that are for one group. The others ignore them, and their counts leave them out without reading
-- a segment.
-- Bounded by: ends after its message
-- Dumped: yes
CREATE TABLE queen.group_replay (
    qid            bigint NOT NULL,
    pid            bigint NOT NULL,
    at_offset      bigint NOT NULL,
    consumer_group text COLLATE "C" NOT NULL
) USING heap;
CREATE INDEX group_replay_idx ON queen.group_replay (qid, pid, at_offset);
ALTER TABLE queen.group_replay SET (vacuum_truncate = off);
ALTER TABLE queen.group_replay REPLICA IDENTITY FULL;

-- The failure of the dead letter behind a replay that has a deadline. If the replay expires, its dead letter shows that failure.
-- Bounded by: ends after its message
-- Dumped: no
CREATE TABLE queen.replayed_failure (
    pid            bigint NOT NULL,
    at_offset      bigint NOT NULL,        -- of the replay
    consumer_group text COLLATE "C",       -- the group that has failed; NULL in another queue, where it counts for all groups
    job            text,
    error          text,                   -- these two are masked as in dead letters
    traceback      text
) USING heap;
CREATE INDEX replayed_failure_idx ON queen.replayed_failure (pid, at_offset);
ALTER TABLE queen.replayed_failure SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.replayed_failure REPLICA IDENTITY FULL;

-- What a group gets in the place of a message whose dead letter has blocked its key. See docs/internals/blocked-keys.md.
-- Bounded by: ends after its message and its replay
-- Dumped: yes
CREATE TABLE queen.substitute (
    qid            bigint NOT NULL,
    pid            bigint NOT NULL,
    place          bigint NOT NULL,        -- offset of the original message
    replay_at      bigint,                 -- NULL: nothing if taken, and otherwise the message has died ahead of the cursor
    dlq_id         uuid,                   -- NULL if the message was dropped, or has died ahead and blocks nothing
    taken          boolean NOT NULL,       -- whether it stands in the place; an untaken replay comes at its own offset
    consumer_group text COLLATE "C" NOT NULL
) USING heap;
CREATE INDEX substitute_place_idx ON queen.substitute (qid, consumer_group, pid, place);
CREATE INDEX substitute_replay_idx ON queen.substitute (qid, consumer_group, pid, replay_at);
ALTER TABLE queen.substitute SET (vacuum_truncate = off);
ALTER TABLE queen.substitute REPLICA IDENTITY FULL;

-- A discard that waits for a second person. The decision deletes the row.
-- Bounded by: its decision, or housekeeping after a day
-- Dumped: no
CREATE TABLE queen.discard_request (
    request_id   uuid CONSTRAINT discard_request_pkey PRIMARY KEY,
    tenant       uuid NOT NULL,
    queue        text COLLATE "C" NOT NULL,
    records      integer NOT NULL,
    cause        text NOT NULL,
    note         text NOT NULL,
    filter       jsonb,
    requested_by text NOT NULL,
    requested_at timestamptz NOT NULL,
    expires_at   timestamptz NOT NULL,
    ids          uuid[] NOT NULL
) USING heap;
ALTER TABLE queen.discard_request SET (vacuum_truncate = off, toast.vacuum_truncate = off);

-- The last known name of each person who has signed in to a sidecar with JWT_NAME_CLAIM.
-- Bounded by: one row for each person who may change something; set_actor_name deletes it
-- Dumped: yes
CREATE TABLE queen.actor_name (
    tenant uuid NOT NULL,
    actor  text COLLATE "C" NOT NULL,
    name   text NOT NULL,
    as_of  timestamptz NOT NULL,
    CONSTRAINT actor_name_pkey PRIMARY KEY (tenant, actor)
) USING heap;
ALTER TABLE queen.actor_name SET (vacuum_truncate = off);
