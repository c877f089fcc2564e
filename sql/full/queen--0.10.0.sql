\echo Use "CREATE EXTENSION queen" to load this file. \quit

-- 00-guard-and-roles.sql

-- Checks the database and the schema before anything is created, then creates the roles.

-- CREATE EXTENSION uses the schema queen if it already exists. This script and the views would then use operators and
-- types that the owner of the schema has created there. So the schema must be empty and belong to a superuser, and no
-- other role may create objects in it.
DO $guard$
DECLARE
    owner  text;
    holder boolean;
    other  text;
BEGIN
    IF pg_catalog.getdatabaseencoding() OPERATOR(pg_catalog.<>) 'UTF8' THEN
        RAISE EXCEPTION 'queen needs a database with encoding UTF8, but this one has %', pg_catalog.getdatabaseencoding()
              USING ERRCODE = 'feature_not_supported',
                    HINT = 'Create one: CREATE DATABASE name ENCODING ''UTF8'' LOCALE ''C.UTF-8'' TEMPLATE template0;';
    END IF;

    SELECT r.rolname, r.rolsuper INTO STRICT owner, holder
      FROM pg_catalog.pg_namespace n
      JOIN pg_catalog.pg_roles r ON r.oid OPERATOR(pg_catalog.=) n.nspowner
     WHERE n.nspname OPERATOR(pg_catalog.=) 'queen';
    IF NOT holder THEN
        RAISE EXCEPTION 'schema "queen" belongs to "%", which is not a superuser', owner
              USING ERRCODE = 'insufficient_privilege',
                    DETAIL = 'The extension uses the objects in its schema, so their owner could run code as a superuser.',
                    HINT = 'Drop the schema, or take it over: ALTER SCHEMA queen OWNER TO CURRENT_USER;';
    END IF;

    SELECT coalesce(r.rolname, 'PUBLIC') INTO other
      FROM pg_catalog.pg_namespace n
     CROSS JOIN pg_catalog.aclexplode(n.nspacl) a
      LEFT JOIN pg_catalog.pg_roles r ON r.oid OPERATOR(pg_catalog.=) a.grantee
     WHERE n.nspname OPERATOR(pg_catalog.=) 'queen'
       AND a.privilege_type OPERATOR(pg_catalog.=) 'CREATE'
       AND a.grantee OPERATOR(pg_catalog.<>) n.nspowner
       -- Skip the check if this transaction has created the schema, because no other role could use it yet. If default
       -- privileges have granted the right, 90-revoke-default-rights.sql revokes it.
       AND pg_catalog.age(n.xmin) OPERATOR(pg_catalog.<>) 0
     LIMIT 1;
    IF other IS NOT NULL THEN
        RAISE EXCEPTION 'role "%" may create objects in schema "queen"', other
              USING ERRCODE = 'insufficient_privilege',
                    DETAIL = 'The extension uses the objects in its schema, so this role could run code as a superuser.',
                    HINT = pg_catalog.format('REVOKE CREATE ON SCHEMA queen FROM %s;', other);
    END IF;

    SELECT x.what INTO other
      FROM (SELECT pg_catalog.format('relation %s', c.relname) AS what FROM pg_catalog.pg_class c
             WHERE c.relnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('function %s', p.proname) FROM pg_catalog.pg_proc p
             WHERE p.pronamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('type %s', t.typname) FROM pg_catalog.pg_type t
             WHERE t.typnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('operator %s', o.oprname) FROM pg_catalog.pg_operator o
             WHERE o.oprnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace) x
     LIMIT 1;
    IF other IS NOT NULL THEN
        RAISE EXCEPTION 'schema "queen" is not empty: it contains the %', other
              USING ERRCODE = 'duplicate_object',
                    HINT = 'The extension needs an empty schema. Move or drop the objects in it, then try again.';
    END IF;
END
$guard$;

-- Roles belong to the whole cluster, so another database may have created them already, or may be creating them now.
-- DROP EXTENSION does not drop these roles. They cannot log in, so administrators grant them to logins.
--
--   queen_producer    pushes
--   queen_consumer    pops, waits and acknowledges
--   queen_viewer      reads views, messages and dead letters
--   queen_operator    as queen_viewer; also moves, deletes, replays, repairs and discards dead letters
--   queen_admin       as all of these; also manages queues and consumer groups, purges dead letters and runs maintenance
--   queen_sidecar     for the login of the sidecar, queen's HTTP server
DO $roles$
DECLARE
    role_name text;
    link      text[];
BEGIN
    FOREACH role_name IN ARRAY ARRAY['queen_producer', 'queen_consumer', 'queen_viewer', 'queen_operator', 'queen_admin',
                                     'queen_sidecar']
    LOOP
        IF pg_catalog.to_regrole(role_name) IS NULL THEN
            BEGIN
                EXECUTE pg_catalog.format('CREATE ROLE %I NOLOGIN', role_name);
            EXCEPTION WHEN duplicate_object OR unique_violation THEN
                NULL;   -- Another database has just created it.
            END;
        END IF;
    END LOOP;

    FOREACH link SLICE 1 IN ARRAY ARRAY[['queen_viewer', 'queen_operator'], ['queen_operator', 'queen_admin'],
                                        ['queen_producer', 'queen_admin'], ['queen_consumer', 'queen_admin']]
    LOOP
        IF NOT EXISTS (SELECT FROM pg_catalog.pg_auth_members m
                        WHERE m.roleid OPERATOR(pg_catalog.=) pg_catalog.to_regrole(link[1])
                          AND m.member OPERATOR(pg_catalog.=) pg_catalog.to_regrole(link[2])) THEN
            BEGIN
                EXECUTE pg_catalog.format('GRANT %I TO %I', link[1], link[2]);
            EXCEPTION WHEN unique_violation THEN
                NULL;
            END;
        END IF;
    END LOOP;
END
$roles$;

-- The members of queen_service may do only what queen.grant allows them. An update runs this block, too.
DO $service$
BEGIN
    IF pg_catalog.to_regrole('queen_service') IS NULL THEN
        CREATE ROLE queen_service NOLOGIN;
    ELSIF EXISTS (SELECT FROM pg_catalog.pg_roles r
                   WHERE r.rolname OPERATOR(pg_catalog.=) 'queen_service'
                     AND (r.rolcanlogin OR r.rolsuper
                          OR EXISTS (SELECT FROM pg_catalog.pg_auth_members m WHERE m.member OPERATOR(pg_catalog.=) r.oid))) THEN
        RAISE WARNING 'queen uses the existing role "queen_service" for services, but it can log in or has other roles'
              USING DETAIL = 'It keeps its other roles, and every service that you add to it inherits them.',
                    HINT = 'Before you use queen.grant, move your application to another login, and revoke the other roles of queen_service.';
    END IF;
EXCEPTION WHEN duplicate_object OR unique_violation THEN
    NULL;   -- Another database has just created it.
END
$service$;

-- Allow the sidecar to set queen.actor, because it authenticates its users, and the audit log must contain their names.
DO $actor$
BEGIN
    IF NOT pg_catalog.has_parameter_privilege('queen_sidecar', 'queen.actor', 'SET') THEN
        GRANT SET ON PARAMETER queen.actor TO queen_sidecar;
    END IF;
EXCEPTION WHEN unique_violation OR internal_error THEN
    NULL;   -- Another database has just granted it.
END
$actor$;

-- Warn of publications FOR ALL TABLES, because they include the tables of the extension.
DO $publication$
DECLARE
    publication text;
BEGIN
    SELECT p.pubname INTO publication FROM pg_catalog.pg_publication p WHERE p.puballtables LIMIT 1;
    IF publication IS NOT NULL THEN
        RAISE WARNING 'publication "%" is FOR ALL TABLES and publishes the tables of schema queen', publication
              USING DETAIL = 'Subscribers without the extension stop replicating all tables.',
                    HINT = 'Run CREATE EXTENSION queen on each subscriber and refresh its subscription, or publish FOR TABLES IN SCHEMA without schema queen.';
    END IF;
END
$publication$;

-- Warn of logins that look like those of backups. Nobody gets queen's tables unasked, because they have all payloads.
DO $backup$
DECLARE
    login text;
BEGIN
    FOR login IN
        WITH own AS MATERIALIZED (
            SELECT c.oid FROM pg_catalog.pg_class c
             WHERE c.relkind = 'r' AND c.relpersistence <> 't' AND c.oid >= 16384
               AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d WHERE (d.classid, d.objid, d.deptype) = (c.tableoid, c.oid, 'e')))
        SELECT r.rolname FROM pg_catalog.pg_roles r
         WHERE r.rolcanlogin AND NOT pg_catalog.pg_has_role(r.oid, 'pg_read_all_data', 'USAGE') AND EXISTS (SELECT FROM own)
           AND NOT EXISTS (SELECT FROM own t WHERE NOT pg_catalog.has_table_privilege(r.oid, t.oid, 'SELECT')
                                                OR pg_catalog.has_table_privilege(r.oid, t.oid, 'INSERT'))
    LOOP
        RAISE WARNING 'login "%" can read all tables but those of queen, so its pg_dump of this database will fail', login
              USING HINT = pg_catalog.format('If it makes your backups, run: GRANT USAGE ON SCHEMA queen TO %1$I; '
                  'GRANT SELECT ON ALL TABLES IN SCHEMA queen TO %1$I; GRANT SELECT ON ALL SEQUENCES IN SCHEMA queen TO %1$I;', login);
    END LOOP;
END
$backup$;

COMMENT ON SCHEMA queen IS
'queen, a message broker: queues with ordered partitions, consumer groups, leases and dead letters. SELECT queen.help() lists all functions.';
REVOKE ALL ON SCHEMA queen FROM PUBLIC;

-- 10-types.sql

-- The row types that the SQL functions return. Add new columns at the end, because programs may read them by position.

CREATE TYPE queen.push_result AS (
    index          int,
    message_id     uuid,
    transaction_id text,
    queue          text,
    partition_id   uuid,
    status         text,
    "offset"       bigint
);
COMMENT ON TYPE queen.push_result IS 'The result of pushing one message. Results are in the order of the call.';
COMMENT ON COLUMN queen.push_result.index IS 'Position in the call, from 0.';
COMMENT ON COLUMN queen.push_result.message_id IS 'Id of the message (UUIDv7). For a duplicate, the id of the message that is already stored.';
COMMENT ON COLUMN queen.push_result.transaction_id IS 'Id for finding duplicates: the given one or, if none was given, the message id.';
COMMENT ON COLUMN queen.push_result.queue IS 'Queue name.';
COMMENT ON COLUMN queen.push_result.partition_id IS 'Id of the partition. NULL if the message is stored only at commit, or later.';
COMMENT ON COLUMN queen.push_result.status IS 'queued: the message is stored, or will be at commit. duplicate: the partition already has a message with this transaction id, so nothing is stored. scheduled: the message will be stored later. rescheduled: the same, and it has replaced the message that was scheduled with this timer_key.';
COMMENT ON COLUMN queen.push_result."offset" IS 'Offset in the partition, from 0. NULL if the message is stored only at commit, or later.';

CREATE TYPE queen.message AS (
    queue            text,
    partition        text,
    partition_id     uuid,
    "offset"         bigint,
    message_id       uuid,
    transaction_id   text,
    payload          jsonb,
    payload_text     text,
    headers          jsonb,
    trace_id         uuid,
    producer         text,
    created_at       timestamptz,
    lease_id         uuid,
    consumer_group   text,
    delivery_attempt int,
    failures         int,
    deferrals        int
);
COMMENT ON TYPE queen.message IS 'A message that a pop has delivered.';
COMMENT ON COLUMN queen.message.queue IS 'Queue name.';
COMMENT ON COLUMN queen.message.partition IS 'Partition name.';
COMMENT ON COLUMN queen.message.partition_id IS 'Id of the partition. Pass it to ack.';
COMMENT ON COLUMN queen.message."offset" IS 'Offset in the partition, from 0.';
COMMENT ON COLUMN queen.message.message_id IS 'Id of the message (UUIDv7).';
COMMENT ON COLUMN queen.message.transaction_id IS 'Id for finding duplicates. Pass it to ack.';
COMMENT ON COLUMN queen.message.payload IS 'The payload. NULL if jsonb cannot represent it (escaped NUL characters); payload_text always has it.';
COMMENT ON COLUMN queen.message.payload_text IS 'The payload exactly as pushed, with the same key order, number format and white space.';
COMMENT ON COLUMN queen.message.headers IS 'The headers from the producer, or NULL.';
COMMENT ON COLUMN queen.message.trace_id IS 'The trace id from the producer, or NULL.';
COMMENT ON COLUMN queen.message.producer IS 'Name of the producer, if it was authenticated, or NULL.';
COMMENT ON COLUMN queen.message.created_at IS 'When the message was stored. Messages that were stored together have the same time.';
COMMENT ON COLUMN queen.message.lease_id IS 'Id of the lease, the same for all messages of one pop, but not of pop_each. NULL with auto_ack.';
COMMENT ON COLUMN queen.message.consumer_group IS 'The consumer group that received the message. __QUEUE_MODE__ is the group of consumers that name none.';
COMMENT ON COLUMN queen.message.delivery_attempt IS 'How often the first message of the batch has been delivered to the group, including this time.';
COMMENT ON COLUMN queen.message.failures IS 'How often consumers of the group have reported that the message failed.';
COMMENT ON COLUMN queen.message.deferrals IS 'How often consumers of the group have given the message back with the status retry. 0 in ordered partitions.';

CREATE TYPE queen.ack_result AS (
    index          int,
    transaction_id text,
    success        boolean,
    error          text,
    lease_released boolean,
    dlq            boolean,
    dropped        boolean,
    noop           boolean,
    settled        bigint
);
COMMENT ON TYPE queen.ack_result IS 'The result of acknowledging one message. Results are in the order of the call.';
COMMENT ON COLUMN queen.ack_result.index IS 'Position in the call, from 0.';
COMMENT ON COLUMN queen.ack_result.transaction_id IS 'Transaction id of the message, as given.';
COMMENT ON COLUMN queen.ack_result.success IS 'Whether the acknowledgment was accepted. Check only this column.';
COMMENT ON COLUMN queen.ack_result.error IS 'Why the acknowledgment was refused. NULL on success.';
COMMENT ON COLUMN queen.ack_result.lease_released IS 'Whether this acknowledgment ended the lease.';
COMMENT ON COLUMN queen.ack_result.dlq IS 'Whether the message became a dead letter.';
COMMENT ON COLUMN queen.ack_result.dropped IS 'Whether the message was dropped without a dead letter, because its retries are used up and dead-lettering is off.';
COMMENT ON COLUMN queen.ack_result.noop IS 'Whether the message was already settled.';
COMMENT ON COLUMN queen.ack_result.settled IS 'How many offsets this acknowledgment settled: its own, and those before it that the group has ignored or conflated. 0 if its message comes again.';

CREATE TYPE queen.dead_letter AS (
    id              uuid,
    queue           text,
    partition       text,
    partition_id    uuid,
    consumer_group  text,
    "offset"        bigint,
    message_id      uuid,
    transaction_id  text,
    payload         jsonb,
    payload_text    text,
    headers         jsonb,
    trace_id        uuid,
    producer        text,
    error           text,
    reason          text,
    retry_count     int,
    enqueued_at     timestamptz,
    first_failed_at timestamptz,
    failed_at       timestamptz,
    is_encrypted    boolean,
    failure_class   text,
    error_code      text,
    fingerprint     text,
    payload_hash    text,
    attempts        int,
    retry_policy    jsonb,
    traceparent     text,
    redaction       text,
    status          text,
    hops            int,
    page_cursor     text,
    job             text,
    traceback       text,
    stored_encrypted boolean
);
COMMENT ON TYPE queen.dead_letter IS 'A dead letter: the copy of a message that a consumer group could not process. It does not depend on retention.';
COMMENT ON COLUMN queen.dead_letter.id IS 'Id of the dead letter. Pass it to dlq_move_v1 and dlq_delete_row.';
COMMENT ON COLUMN queen.dead_letter.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dead_letter.partition IS 'Partition name.';
COMMENT ON COLUMN queen.dead_letter.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.dead_letter.consumer_group IS 'The consumer group that could not process the message.';
COMMENT ON COLUMN queen.dead_letter."offset" IS 'Offset of the message in its partition.';
COMMENT ON COLUMN queen.dead_letter.message_id IS 'Id of the message.';
COMMENT ON COLUMN queen.dead_letter.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.dead_letter.payload IS 'The payload. NULL if jsonb cannot represent it; payload_text always has it.';
COMMENT ON COLUMN queen.dead_letter.payload_text IS 'The payload exactly as pushed. If it cannot be decrypted, the stored text.';
COMMENT ON COLUMN queen.dead_letter.headers IS 'The headers from the producer, or NULL.';
COMMENT ON COLUMN queen.dead_letter.trace_id IS 'The trace id from the producer, or NULL.';
COMMENT ON COLUMN queen.dead_letter.producer IS 'Name of the producer, if it was authenticated, or NULL.';
COMMENT ON COLUMN queen.dead_letter.error IS 'The error text of the last failure, cut at 4 KiB, or NULL.';
COMMENT ON COLUMN queen.dead_letter.reason IS 'Why the message became a dead letter: the reason from the consumer or, without one, from queen, such as retries_exhausted.';
COMMENT ON COLUMN queen.dead_letter.retry_count IS 'Number of counted failures before the last one.';
COMMENT ON COLUMN queen.dead_letter.enqueued_at IS 'When the message was stored in its queue.';
COMMENT ON COLUMN queen.dead_letter.first_failed_at IS 'When the message first failed, as far as known.';
COMMENT ON COLUMN queen.dead_letter.failed_at IS 'When the message became a dead letter.';
COMMENT ON COLUMN queen.dead_letter.is_encrypted IS 'Whether the payload is returned encrypted, because no key decrypts it. False for a decrypted payload.';
COMMENT ON COLUMN queen.dead_letter.failure_class IS 'transient, permanent, poison, malformed, expired, policy or unknown. From the consumer, the reason or the queue option deadLetterRules, in this order.';
COMMENT ON COLUMN queen.dead_letter.error_code IS 'A stable code for the failure, from the same source as the class. Empty if there is none.';
COMMENT ON COLUMN queen.dead_letter.fingerprint IS 'Hash of the code and the error text without numbers, ids and quoted text. Equal failures have equal fingerprints.';
COMMENT ON COLUMN queen.dead_letter.payload_hash IS 'SHA-256 of the payload as pushed. If the payload is redacted or encrypted, HMAC-SHA-256 with a key derived from the first encryption key; NULL without a key, and if secrets are masked.';
COMMENT ON COLUMN queen.dead_letter.attempts IS 'How often the message was delivered to the consumer group.';
COMMENT ON COLUMN queen.dead_letter.retry_policy IS 'The retries of the job, if its worker has reported them, and otherwise the queue''s options at the time of the failure. Pauses are milliseconds, at most 2147483647.';
COMMENT ON COLUMN queen.dead_letter.traceparent IS 'The header traceparent (W3C Trace Context), or NULL.';
COMMENT ON COLUMN queen.dead_letter.redaction IS 'none: stored as pushed. masked: stored as pushed, but you are a viewer, and see "[REDACTED]" in place of its secrets. redacted: only the values in redactionAllow are kept, and credentials are removed from the error and the headers. encrypted: the payload is stored encrypted, error and headers as for redacted.';
COMMENT ON COLUMN queen.dead_letter.status IS 'pending, approved, replayed or discarded.';
COMMENT ON COLUMN queen.dead_letter.hops IS 'How often the message had been replayed before it failed.';
COMMENT ON COLUMN queen.dead_letter.page_cursor IS 'Position of this record. Pass it to dlq_list_v2 as after to get the next page.';
COMMENT ON COLUMN queen.dead_letter.job IS 'The name of the job, if the consumer has reported one.';
COMMENT ON COLUMN queen.dead_letter.traceback IS 'The last 16 KiB of the traceback, masked, if the consumer has reported one. With the reason max_deliveries or expired, the last reported failure: job, error and traceback.';
COMMENT ON COLUMN queen.dead_letter.stored_encrypted IS 'Whether the payload is stored encrypted.';

CREATE TYPE queen.dlq_stat AS (
    queue                text,
    consumer_group       text,
    pending              bigint,
    approved             bigint,
    replayed             bigint,
    discarded            bigint,
    oldest_pending_at    timestamptz,
    oldest_pending_seconds double precision,
    arrivals_per_minute  double precision,
    net_per_minute       double precision,
    exhaustion_rate      double precision,
    top_fingerprints     jsonb,
    replays_ok           bigint,
    replays_failed_again bigint,
    owner                text,
    runbook              text,
    severity             text
);
COMMENT ON TYPE queen.dlq_stat IS 'Numbers about the dead letters of one consumer group in one queue.';
COMMENT ON COLUMN queen.dlq_stat.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_stat.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_stat.pending IS 'Dead letters that are neither approved, replayed nor discarded.';
COMMENT ON COLUMN queen.dlq_stat.approved IS 'Dead letters that are approved for a replay.';
COMMENT ON COLUMN queen.dlq_stat.replayed IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.dlq_stat.discarded IS 'Dead letters that were discarded.';
COMMENT ON COLUMN queen.dlq_stat.oldest_pending_at IS 'When the oldest pending or approved dead letter was created. NULL if there is none.';
COMMENT ON COLUMN queen.dlq_stat.oldest_pending_seconds IS 'Age of the oldest pending or approved dead letter in seconds. 0 if there is none.';
COMMENT ON COLUMN queen.dlq_stat.arrivals_per_minute IS 'New dead letters per minute, over the last window_minutes full minutes and the current one.';
COMMENT ON COLUMN queen.dlq_stat.net_per_minute IS 'Change of the number of pending and approved dead letters per minute, over the same time. Negative if it falls.';
COMMENT ON COLUMN queen.dlq_stat.exhaustion_rate IS 'Share of the new dead letters, over the same time, whose retries were used up: 0 to 1. NULL if there were none.';
COMMENT ON COLUMN queen.dlq_stat.top_fingerprints IS 'The five most frequent failures among pending and approved dead letters, as an array of {fingerprint, class, code, count}.';
COMMENT ON COLUMN queen.dlq_stat.replays_ok IS 'Replayed dead letters, minus replays_failed_again. At least 0.';
COMMENT ON COLUMN queen.dlq_stat.replays_failed_again IS 'How often a replayed message has become a dead letter again.';
COMMENT ON COLUMN queen.dlq_stat.owner IS 'The queue option owner.';
COMMENT ON COLUMN queen.dlq_stat.runbook IS 'The queue option runbook.';
COMMENT ON COLUMN queen.dlq_stat.severity IS 'The queue option severity.';

CREATE TYPE queen.dlq_failure AS (
    queue           text,
    consumer_group  text,
    failure_class   text,
    error_code      text,
    fingerprint     text,
    error           text,
    pending         bigint,
    approved        bigint,
    replayed        bigint,
    discarded       bigint,
    first_failed_at timestamptz,
    last_failed_at  timestamptz,
    last_hour       bigint[],
    newest_id       uuid,
    owner           text,
    runbook         text,
    total_failures  bigint,
    total_messages  bigint,
    page_cursor     text,
    note            text,
    noted_by        text,
    noted_at        timestamptz,
    job             text
);
COMMENT ON TYPE queen.dlq_failure IS 'The dead letters of one consumer group in one queue that have the same failure.';
COMMENT ON COLUMN queen.dlq_failure.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_failure.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_failure.failure_class IS 'Class of the failure.';
COMMENT ON COLUMN queen.dlq_failure.error_code IS 'Code of the failure. Empty if there is none.';
COMMENT ON COLUMN queen.dlq_failure.fingerprint IS 'Failures with the same cause have the same fingerprint.';
COMMENT ON COLUMN queen.dlq_failure.error IS 'The newest error with its cause, cut to 500 characters.';
COMMENT ON COLUMN queen.dlq_failure.pending IS 'Dead letters that are neither approved, replayed nor discarded.';
COMMENT ON COLUMN queen.dlq_failure.approved IS 'Dead letters that are approved for a replay.';
COMMENT ON COLUMN queen.dlq_failure.replayed IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.dlq_failure.discarded IS 'Dead letters that were discarded.';
COMMENT ON COLUMN queen.dlq_failure.first_failed_at IS 'When the oldest of the selected dead letters was created.';
COMMENT ON COLUMN queen.dlq_failure.last_failed_at IS 'When the newest of the selected dead letters was created.';
COMMENT ON COLUMN queen.dlq_failure.last_hour IS 'New dead letters in each of the last 60 minutes, the oldest minute first.';
COMMENT ON COLUMN queen.dlq_failure.newest_id IS 'Id of the newest of the selected dead letters.';
COMMENT ON COLUMN queen.dlq_failure.owner IS 'The queue option owner.';
COMMENT ON COLUMN queen.dlq_failure.runbook IS 'The queue option runbook.';
COMMENT ON COLUMN queen.dlq_failure.total_failures IS 'Number of failures on all pages.';
COMMENT ON COLUMN queen.dlq_failure.total_messages IS 'Number of selected dead letters on all pages.';
COMMENT ON COLUMN queen.dlq_failure.page_cursor IS 'Position of this failure. Pass it to dlq_failures_v2 as after to get the next page.';
COMMENT ON COLUMN queen.dlq_failure.note IS 'The newest note about the failure, from dlq_note. This and the next two columns are NULL if there is none.';
COMMENT ON COLUMN queen.dlq_failure.noted_by IS 'Who wrote the note.';
COMMENT ON COLUMN queen.dlq_failure.noted_at IS 'When the note was written.';
COMMENT ON COLUMN queen.dlq_failure.job IS 'The name of the job, if the consumer has reported one.';

CREATE TYPE queen.stored_message AS (
    queue          text,
    partition      text,
    partition_id   uuid,
    "offset"       bigint,
    message_id     uuid,
    transaction_id text,
    payload        jsonb,
    payload_text   text,
    headers        jsonb,
    trace_id       uuid,
    producer       text,
    created_at     timestamptz,
    status         text,
    is_encrypted   boolean,
    segment_offset bigint,
    payload_bytes  bigint,
    is_redacted    boolean,
    page_cursor    text,
    stored_encrypted boolean
);
COMMENT ON TYPE queen.stored_message IS 'A stored message, read without consuming it.';
COMMENT ON COLUMN queen.stored_message.queue IS 'Queue name.';
COMMENT ON COLUMN queen.stored_message.partition IS 'Partition name.';
COMMENT ON COLUMN queen.stored_message.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.stored_message."offset" IS 'Offset in the partition, from 0.';
COMMENT ON COLUMN queen.stored_message.message_id IS 'Id of the message (UUIDv7).';
COMMENT ON COLUMN queen.stored_message.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.stored_message.payload IS 'The payload. NULL if jsonb cannot represent it; payload_text always has it.';
COMMENT ON COLUMN queen.stored_message.payload_text IS 'The payload exactly as pushed. If it cannot be decrypted, the stored text.';
COMMENT ON COLUMN queen.stored_message.headers IS 'The headers from the producer, or NULL.';
COMMENT ON COLUMN queen.stored_message.trace_id IS 'The trace id from the producer, or NULL.';
COMMENT ON COLUMN queen.stored_message.producer IS 'Name of the producer, if it was authenticated, or NULL.';
COMMENT ON COLUMN queen.stored_message.created_at IS 'When the message was stored. Messages that were stored together have the same time.';
COMMENT ON COLUMN queen.stored_message.status IS 'pending, processing, completed or dead_letter. A cancelled message counts as completed; job_result tells them apart.';
COMMENT ON COLUMN queen.stored_message.is_encrypted IS 'Whether the payload is returned encrypted, because no key decrypts it. False for a decrypted payload.';
COMMENT ON COLUMN queen.stored_message.segment_offset IS 'Offset of the first message that was stored together with this one.';
COMMENT ON COLUMN queen.stored_message.payload_bytes IS 'Length of payload_text in bytes, even if payload_text is NULL because the payloads would be too long together.';
COMMENT ON COLUMN queen.stored_message.is_redacted IS 'Whether values of the payload and headers are replaced by "[REDACTED]".';
COMMENT ON COLUMN queen.stored_message.page_cursor IS 'Position of this message. Pass it to messages or search_messages as after to get the messages after this one.';
COMMENT ON COLUMN queen.stored_message.stored_encrypted IS 'Whether the payload is stored encrypted.';

CREATE TYPE queen.job_entry AS (
    state            text,
    queue            text,
    consumer_group   text,
    partition        text,
    partition_id     uuid,
    "offset"         bigint,
    message_id       uuid,
    transaction_id   text,
    timer_key        text,
    job_type         text,
    attempt          int,
    error            text,
    traceback        text,
    failed_at        timestamptz,
    due_at           timestamptz,
    running_since    timestamptz,
    lease_expires_at timestamptz,
    worker           text,
    is_ordered       boolean,
    page_cursor      text
);
COMMENT ON TYPE queen.job_entry IS 'A message that is scheduled, or that one consumer group runs or retries.';
COMMENT ON COLUMN queen.job_entry.state IS 'scheduled, running or retrying.';
COMMENT ON COLUMN queen.job_entry.queue IS 'Queue name.';
COMMENT ON COLUMN queen.job_entry.consumer_group IS 'The group that runs or retries the job. NULL for a scheduled job.';
COMMENT ON COLUMN queen.job_entry.partition IS 'Partition name.';
COMMENT ON COLUMN queen.job_entry.partition_id IS 'Id of the partition. NULL for a scheduled job.';
COMMENT ON COLUMN queen.job_entry."offset" IS 'Offset in the partition. NULL for a scheduled job.';
COMMENT ON COLUMN queen.job_entry.message_id IS 'Id of the message.';
COMMENT ON COLUMN queen.job_entry.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.job_entry.timer_key IS 'Key of a scheduled job, otherwise NULL.';
COMMENT ON COLUMN queen.job_entry.job_type IS 'The job that the last failure has named, or else the payload''s job_type. NULL if that is missing, redacted or cannot be decrypted.';
COMMENT ON COLUMN queen.job_entry.attempt IS 'How often the job has started. 0 for a scheduled job.';
COMMENT ON COLUMN queen.job_entry.error IS 'Error of the last failed attempt, masked as in dead letters. If failed_at is NULL, why a consumer has given a retrying job back. For a scheduled job, why it could not be stored.';
COMMENT ON COLUMN queen.job_entry.traceback IS 'Traceback of the last failed attempt, masked as in dead letters.';
COMMENT ON COLUMN queen.job_entry.failed_at IS 'When the last attempt failed.';
COMMENT ON COLUMN queen.job_entry.due_at IS 'When a scheduled or retrying job is due. It may be past.';
COMMENT ON COLUMN queen.job_entry.running_since IS 'When a running job was delivered.';
COMMENT ON COLUMN queen.job_entry.lease_expires_at IS 'When the lease of a running job ends.';
COMMENT ON COLUMN queen.job_entry.worker IS 'The worker that has named the lease in its last report, or NULL.';
COMMENT ON COLUMN queen.job_entry.is_ordered IS 'Whether the job is stored in an ordered partition, where it cannot be cancelled.';
COMMENT ON COLUMN queen.job_entry.page_cursor IS 'Sorts the jobs of a list.';

CREATE TYPE queen.trace_event AS (
    id             uuid,
    queue          text,
    partition      text,
    partition_id   uuid,
    transaction_id text,
    consumer_group text,
    event_type     text,
    data           json,
    trace_names    text[],
    created_at     timestamptz
);
COMMENT ON TYPE queen.trace_event IS 'An event that a consumer recorded about a message with record_trace.';
COMMENT ON COLUMN queen.trace_event.id IS 'Id of the event (UUIDv7).';
COMMENT ON COLUMN queen.trace_event.queue IS 'Queue of the message. It may have been dropped since.';
COMMENT ON COLUMN queen.trace_event.partition IS 'Partition name.';
COMMENT ON COLUMN queen.trace_event.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.trace_event.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.trace_event.consumer_group IS 'The consumer group that recorded the event.';
COMMENT ON COLUMN queen.trace_event.event_type IS 'Kind of the event, chosen by the consumer.';
COMMENT ON COLUMN queen.trace_event.data IS 'Data of the event, exactly as recorded.';
COMMENT ON COLUMN queen.trace_event.trace_names IS 'Names for finding the event together with those of other messages.';
COMMENT ON COLUMN queen.trace_event.created_at IS 'When the event was recorded.';

CREATE TYPE queen.dlq_audit_event AS (
    seq            bigint,
    at             timestamptz,
    actor          text,
    action         text,
    dlq_id         uuid,
    plan_id        uuid,
    queue          text,
    consumer_group text,
    detail         jsonb,
    login          text
);
COMMENT ON TYPE queen.dlq_audit_event IS 'An entry of the audit log of dead letters.';
COMMENT ON COLUMN queen.dlq_audit_event.seq IS 'Number of the entry. Later entries have higher numbers.';
COMMENT ON COLUMN queen.dlq_audit_event.at IS 'When it happened.';
COMMENT ON COLUMN queen.dlq_audit_event.actor IS 'Who did it: the result of queen.actor() at that time.';
COMMENT ON COLUMN queen.dlq_audit_event.action IS 'What was done, in one word.';
COMMENT ON COLUMN queen.dlq_audit_event.dlq_id IS 'Id of the dead letter, or NULL.';
COMMENT ON COLUMN queen.dlq_audit_event.plan_id IS 'Id of the replay plan, or NULL.';
COMMENT ON COLUMN queen.dlq_audit_event.queue IS 'Queue of the dead letter, or NULL.';
COMMENT ON COLUMN queen.dlq_audit_event.consumer_group IS 'Consumer group of the dead letter, or NULL.';
COMMENT ON COLUMN queen.dlq_audit_event.detail IS 'Further facts, such as reason, ids and counts. Never payloads.';
COMMENT ON COLUMN queen.dlq_audit_event.login IS 'Login of the database session. For requests over HTTP, it is the login of the sidecar (queen''s HTTP server).';

CREATE TYPE queen.replay_ancestor AS (
    hops           int,
    message_id     uuid,
    transaction_id text,
    parent_id      uuid,
    dlq_id         uuid,
    consumer_group text,
    queue          text,
    partition      text,
    action         text,
    actor          text,
    plan_id        uuid,
    at             timestamptz
);
COMMENT ON TYPE queen.replay_ancestor IS 'One message in a chain of replays.';
COMMENT ON COLUMN queen.replay_ancestor.hops IS 'Number of replays from the original to this message. 0 for the original.';
COMMENT ON COLUMN queen.replay_ancestor.message_id IS 'Id of the message.';
COMMENT ON COLUMN queen.replay_ancestor.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.replay_ancestor.parent_id IS 'Id of the message that was replayed. For the original, this and the following columns are NULL.';
COMMENT ON COLUMN queen.replay_ancestor.dlq_id IS 'Id of the dead letter that was replayed.';
COMMENT ON COLUMN queen.replay_ancestor.consumer_group IS 'The consumer group of that dead letter.';
COMMENT ON COLUMN queen.replay_ancestor.queue IS 'Queue that the message was replayed to.';
COMMENT ON COLUMN queen.replay_ancestor.partition IS 'Partition that the message was replayed to.';
COMMENT ON COLUMN queen.replay_ancestor.action IS 'How it was replayed: replay_moved (by a plan), moved (by dlq_move_v1) or repaired (by dlq_repair).';
COMMENT ON COLUMN queen.replay_ancestor.actor IS 'Who replayed it.';
COMMENT ON COLUMN queen.replay_ancestor.plan_id IS 'Id of the replay plan, or NULL.';
COMMENT ON COLUMN queen.replay_ancestor.at IS 'When it was replayed.';

CREATE TYPE queen.replay_record AS (
    n               int,
    dlq_id          uuid,
    queue           text,
    partition       text,
    consumer_group  text,
    transaction_id  text,
    state           text,
    is_canary       boolean,
    moved_at        timestamptz,
    error           text,
    to_queue        text,
    to_partition    text,
    to_partition_id uuid,
    to_offset       bigint,
    progress        text,
    failed_again_as uuid
);
COMMENT ON TYPE queen.replay_record IS 'A dead letter in a replay plan, and what happened to its message.';
COMMENT ON COLUMN queen.replay_record.n IS 'Position in the plan, from 0.';
COMMENT ON COLUMN queen.replay_record.dlq_id IS 'Id of the dead letter.';
COMMENT ON COLUMN queen.replay_record.queue IS 'Queue of the dead letter. This and the next column are NULL if the dead letter no longer exists.';
COMMENT ON COLUMN queen.replay_record.partition IS 'Partition of the dead letter.';
COMMENT ON COLUMN queen.replay_record.consumer_group IS 'The consumer group that could not process the message.';
COMMENT ON COLUMN queen.replay_record.transaction_id IS 'Transaction id of the original message. NULL if the dead letter no longer exists and its message was not replayed.';
COMMENT ON COLUMN queen.replay_record.state IS 'planned, moved, duplicate, failed, gone or refused.';
COMMENT ON COLUMN queen.replay_record.is_canary IS 'Whether the dead letter belongs to the canary.';
COMMENT ON COLUMN queen.replay_record.moved_at IS 'When the plan handled the dead letter. NULL before that.';
COMMENT ON COLUMN queen.replay_record.error IS 'Why the message could not be replayed, or NULL.';
COMMENT ON COLUMN queen.replay_record.to_queue IS 'Queue of the new message. This and the next three columns are NULL if there is no new message.';
COMMENT ON COLUMN queen.replay_record.to_partition IS 'Partition of the new message.';
COMMENT ON COLUMN queen.replay_record.to_partition_id IS 'Id of that partition.';
COMMENT ON COLUMN queen.replay_record.to_offset IS 'Offset of the new message.';
COMMENT ON COLUMN queen.replay_record.progress IS 'What the consumer group has done with the new message: waiting, in_progress, processed or failed_again. unknown if the group does not read that queue, or if the queue or the message was removed. NULL if there is no new message.';
COMMENT ON COLUMN queen.replay_record.failed_again_as IS 'Id of the new dead letter if the new message has failed again. NULL if it was deleted.';

CREATE TYPE queen.frame AS (
    frame_index    int,
    message_id     uuid,
    transaction_id text,
    payload        jsonb,
    payload_text   text,
    headers        jsonb,
    trace_id       uuid,
    producer       text,
    created_at     timestamptz,
    is_encrypted   boolean
);
COMMENT ON TYPE queen.frame IS 'One message of a decoded segment.';
COMMENT ON COLUMN queen.frame.frame_index IS 'Position in the segment, from 0.';
COMMENT ON COLUMN queen.frame.message_id IS 'Id of the message (UUIDv7).';
COMMENT ON COLUMN queen.frame.transaction_id IS 'Transaction id of the message.';
COMMENT ON COLUMN queen.frame.payload IS 'The payload. NULL if jsonb cannot represent it; payload_text always has it.';
COMMENT ON COLUMN queen.frame.payload_text IS 'The payload exactly as pushed. If it cannot be decrypted, the stored text.';
COMMENT ON COLUMN queen.frame.headers IS 'The headers from the producer, or NULL.';
COMMENT ON COLUMN queen.frame.trace_id IS 'The trace id from the producer, or NULL.';
COMMENT ON COLUMN queen.frame.producer IS 'Name of the producer, if it was authenticated, or NULL.';
COMMENT ON COLUMN queen.frame.created_at IS 'When the message was stored, if its own time is recorded. NULL if it has the time of the segment.';
COMMENT ON COLUMN queen.frame.is_encrypted IS 'Whether the payload is stored encrypted.';

-- 15-grantee.sql

-- The type of queue_grant.role. Like regrole, it stores an oid and prints a name, so a grant follows a rename and survives a
-- dump. Unlike regrole, it accepts the name of a missing role. Only a type can do that, because a restore may disable triggers.
CREATE TYPE queen.grantee;

CREATE FUNCTION queen.grantee_in(name cstring) RETURNS queen.grantee
    LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'queen_grantee_in';
COMMENT ON FUNCTION queen.grantee_in(cstring) IS
'Part of the type grantee: finds a role by the name that a dump has. A missing role gives a warning, and counts as dropped.
Example: SELECT ''queen_service''::queen.grantee;';

CREATE FUNCTION queen.grantee_out(queen.grantee) RETURNS cstring
    LANGUAGE internal STABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regroleout';
COMMENT ON FUNCTION queen.grantee_out(queen.grantee) IS
'Part of the type grantee: prints the name of a role, or the number of a dropped one.
Example: SELECT role FROM queen.queue_grant;';

CREATE FUNCTION queen.grantee_receive(internal) RETURNS queen.grantee
    LANGUAGE internal IMMUTABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regrolerecv';
COMMENT ON FUNCTION queen.grantee_receive(internal) IS
'Part of the type grantee: reads its binary form.
Example: COPY queen.queue_grant FROM STDIN (FORMAT binary);';

CREATE FUNCTION queen.grantee_send(queen.grantee) RETURNS bytea
    LANGUAGE internal IMMUTABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regrolesend';
COMMENT ON FUNCTION queen.grantee_send(queen.grantee) IS
'Part of the type grantee: writes its binary form.
Example: COPY queen.queue_grant TO STDOUT (FORMAT binary);';

CREATE TYPE queen.grantee (INPUT = queen.grantee_in, OUTPUT = queen.grantee_out, RECEIVE = queen.grantee_receive,
                           SEND = queen.grantee_send, LIKE = pg_catalog.oid);
CREATE CAST (queen.grantee AS pg_catalog.oid) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (pg_catalog.oid AS queen.grantee) WITHOUT FUNCTION AS ASSIGNMENT;
CREATE CAST (queen.grantee AS pg_catalog.regrole) WITHOUT FUNCTION;

-- tables/consume.sql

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

-- Like rate_window, for each key in queues with the option partitionRateLimit.
-- Bounded by: the pops of one partitionRatePeriodSeconds
-- Dumped: no
CREATE TABLE queen.key_rate_window (
    gid      bigint NOT NULL,
    total    bigint NOT NULL,
    messages bigint NOT NULL,
    at       timestamptz NOT NULL,
    expired  bigint NOT NULL,
    pid      bigint NOT NULL
) USING heap;
CREATE INDEX key_rate_window_idx ON queen.key_rate_window (gid, pid, total);
ALTER TABLE queen.key_rate_window SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);
ALTER TABLE queen.key_rate_window REPLICA IDENTITY FULL;

-- The keys that consumers have paused with the status pause_key. Of several rows for a key, the one that ends last is valid.
-- A row with the pid 0 only says that its group has paused a key before.
-- Bounded by: ends 10 minutes after its pause
-- Dumped: yes, but not awaited
CREATE TABLE queen.key_pause (
    gid       bigint NOT NULL,
    pid       bigint NOT NULL,
    until     timestamptz NOT NULL,
    paused_at timestamptz NOT NULL,
    since     timestamptz NOT NULL,        -- the first of the pauses between which the key has settled nothing
    settled   bigint NOT NULL,             -- its settled messages at paused_at
    reason    text                         -- masked as in dead letters
) USING heap;
CREATE INDEX key_pause_idx ON queen.key_pause (gid, pid, until);
ALTER TABLE queen.key_pause SET (vacuum_truncate = off, toast.vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0);
ALTER TABLE queen.key_pause REPLICA IDENTITY FULL;

-- tables/database.sql

-- The state of the whole database: its versions, its defaults, and a running restore.

-- One row for each installation and update. A restore adds the rows of its dump, so the highest version in a dump is
-- the one that wrote it.
-- Bounded by: a row for each update
-- Dumped: yes
CREATE TABLE queen.version_history (
    version      text NOT NULL,
    updated_from text,                     -- NULL for an installation
    at           timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp()
) USING heap;
ALTER TABLE queen.version_history REPLICA IDENTITY FULL;
DO $installed$
BEGIN
  INSERT INTO queen.version_history (version) SELECT extversion FROM pg_catalog.pg_extension WHERE extname = 'queen';
END $installed$;

-- A row such as 'defaults 0.7' says that queen.use_defaults was called. A restore or a subscription may add it again. Other rows,
-- which older releases have written, mean nothing.
-- Bounded by: a fixed size
-- Dumped: yes
CREATE TABLE queen.compatible_release (
    release text NOT NULL
) USING heap;
CREATE INDEX compatible_release_idx ON queen.compatible_release (release);
ALTER TABLE queen.compatible_release REPLICA IDENTITY FULL;

-- The tables that a restore has loaded into this database. See note_restore.sql.
-- Bounded by: a fixed size
-- Dumped: no
CREATE TABLE queen.restored_table (
    name text COLLATE "C" NOT NULL
) USING heap;
ALTER TABLE queen.restored_table REPLICA IDENTITY FULL;

-- tables/dead_letters.sql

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

-- tables/flows.sql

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

-- tables/groups.sql

-- Consumer groups: where they start, what they select, and what they have missed.

-- A consumer group of a queue.
-- Bounded by: groupIdleSeconds, or drop_consumer_group
-- Dumped: yes
CREATE TABLE queen.subscription (
    gid        bigint GENERATED BY DEFAULT AS IDENTITY CONSTRAINT subscription_pkey PRIMARY KEY,
    qid        bigint NOT NULL,
    name       text COLLATE "C" NOT NULL,
    registered boolean NOT NULL,           -- whether it has popped without naming a partition; only then it has rows in ready
    mode       text NOT NULL,              -- all | new | timestamp
    start_at   timestamptz NOT NULL,       -- where it starts in a partition without cursor: first segment at or after
    created_at timestamptz NOT NULL,
    conflation boolean NOT NULL DEFAULT false,  -- whether it receives only the newest message of each partition
    paused_at    timestamptz,              -- NULL if it is not paused
    pause_reason text,
    resumed_at   timestamptz,              -- end of the last pause; earlier failures do not count towards the next one
    options      text,                     -- JSON: where it differs from its queue (queen-core: GroupOptions)
    CONSTRAINT subscription_qid_name_key UNIQUE (qid, name)
) USING heap;

-- The types that subscribers of a group have declared. queen.pop_events passes all others.
-- Bounded by: the types that the subscribers of a group have declared
-- Dumped: yes
CREATE TABLE queen.event_type (
    gid  bigint NOT NULL,
    name text COLLATE "C" NOT NULL
) USING heap;
CREATE INDEX event_type_gid_idx ON queen.event_type (gid);
ALTER TABLE queen.event_type SET (vacuum_truncate = off);
ALTER TABLE queen.event_type REPLICA IDENTITY FULL;

-- The events that a group has ignored because of their type. A row stands for the 64 offsets that end with at_offset. If they
-- have several rows, the exclusive or of those is valid.
-- Bounded by: ends with the last of its 64 messages, or with its group or partition
-- Dumped: yes
CREATE TABLE queen.ignored_event (
    gid       bigint NOT NULL,
    pid       bigint NOT NULL,
    at_offset bigint NOT NULL,
    bits      bigint NOT NULL              -- the lowest is for the first offset
) USING heap;
CREATE INDEX ignored_event_idx ON queen.ignored_event (gid, pid, at_offset);
ALTER TABLE queen.ignored_event SET (vacuum_truncate = off, fillfactor = 80);
ALTER TABLE queen.ignored_event REPLICA IDENTITY FULL;

-- When a consumer group was last active, in queues with the option groupIdleSeconds. The newest row of a group is valid.
-- A row with the negative gid says until when no message had waited for a group that pops only by name.
-- A dump does not contain these rows, so the idle time starts anew after a restore.
-- Bounded by: groupIdleSeconds, or drop_consumer_group
-- Dumped: no
CREATE TABLE queen.group_activity (
    gid bigint NOT NULL,
    at  timestamptz NOT NULL
) USING heap;
CREATE INDEX group_activity_gid_at_idx ON queen.group_activity (gid, at);
ALTER TABLE queen.group_activity SET (vacuum_truncate = off);
ALTER TABLE queen.group_activity REPLICA IDENTITY FULL;

-- When a consumer first waited for a group that does not exist yet: the oldest row of the group. The newest
-- says when one last did, to the hour. A row at -infinity says that the queue did not exist either.
-- Bounded by: groupIdleSeconds, or drop_consumer_group
-- Dumped: yes
CREATE TABLE queen.first_wait (
    tenant         uuid NOT NULL,
    queue          text COLLATE "C" NOT NULL,          -- the queue may not exist yet
    consumer_group text COLLATE "C" NOT NULL,
    at             timestamptz NOT NULL
) USING heap;
CREATE INDEX first_wait_group_idx ON queen.first_wait (tenant, queue, consumer_group);
ALTER TABLE queen.first_wait SET (vacuum_truncate = off);
ALTER TABLE queen.first_wait REPLICA IDENTITY FULL;

-- Where a group with the mode new starts in a partition at the latest, because a message that is dated before start_at has
-- committed after it. The lowest offset is valid.
-- Bounded by: ends with its group or partition
-- Dumped: yes
CREATE TABLE queen.start_offset (
    gid          bigint NOT NULL,
    pid          bigint NOT NULL,
    after_offset bigint NOT NULL
) USING heap;
CREATE INDEX start_offset_idx ON queen.start_offset (gid, pid, after_offset);
ALTER TABLE queen.start_offset SET (vacuum_truncate = off);
ALTER TABLE queen.start_offset REPLICA IDENTITY FULL;

-- When a group first popped by namespace or task. It starts there in the queues that it finds later.
-- Bounded by: ends with the last subscription of its group
-- Dumped: yes
CREATE TABLE queen.first_poll (
    tenant         uuid NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    dropped_qid    bigint NOT NULL,        -- if not 0, the row only says that the group was dropped in this queue
    namespace      text COLLATE "C",
    task           text COLLATE "C",
    at             timestamptz NOT NULL,
    newest_qid     bigint NOT NULL,        -- queues with a higher id did not exist yet
    queue_names    text                    -- of a service: the patterns of its grants, one in each line
) USING heap;
CREATE INDEX first_poll_group_idx ON queen.first_poll (tenant, consumer_group, dropped_qid);
ALTER TABLE queen.first_poll SET (vacuum_truncate = off);
ALTER TABLE queen.first_poll REPLICA IDENTITY FULL;

-- How many messages retention has deleted while a group had asked for the queue, but had not popped from it yet.
-- Housekeeping moves the number to missed_count once the group exists.
-- Bounded by: one for each queue and each group of first_poll or first_wait
-- Dumped: yes
CREATE TABLE queen.early_loss (
    qid            bigint NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    messages       bigint NOT NULL,
    PRIMARY KEY (qid, consumer_group)
) USING heap;
ALTER TABLE queen.early_loss SET (vacuum_truncate = off);
ALTER TABLE queen.early_loss REPLICA IDENTITY FULL;

-- How many messages of a group were deleted unread, erased or ignored, or came without their key.
-- Writers only insert, and maintain() merges the rows.
-- Bounded by: housekeeping merges its rows
-- Dumped: yes
CREATE TABLE queen.missed_count (
    gid      bigint NOT NULL,
    cause    text NOT NULL,                -- deleted_unread | undecrypted | passed | erased
    at       timestamptz NOT NULL,
    messages bigint NOT NULL
) USING heap;
CREATE INDEX missed_count_gid_idx ON queen.missed_count (gid);
ALTER TABLE queen.missed_count SET (vacuum_truncate = off);
ALTER TABLE queen.missed_count REPLICA IDENTITY FULL;

-- tables/housekeeping.sql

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

-- tables/inspect.sql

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

-- tables/outcomes.sql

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

-- tables/position.sql

-- How far each group is in each partition, and its leases.
--
-- Rows of cursor are updated in place, and replaced by new rows when their page is full. Queries find the newest row first,
-- by a backward index scan, so that they are fast even if an old snapshot keeps vacuum from removing dead rows.

-- Position of a consumer group in a partition. If there are several rows, the row with the highest seq is valid.
-- PostgreSQL updates a row in place only if no indexed column changes.
-- Bounded by: a few rows for each group and partition; housekeeping deletes the others
-- Dumped: yes
CREATE TABLE queen.cursor (
    gid        bigint NOT NULL,
    pid        bigint NOT NULL,
    seq        bigint NOT NULL,
    committed  bigint NOT NULL,            -- last settled offset
    retries    integer NOT NULL,           -- counted failures of the current batch
    lease_id   uuid,                       -- lease of the offsets committed + 1 to batch_end, until expires_at
    batch_end  bigint,
    expires_at timestamptz,
    deliveries bytea,                      -- how often unsettled messages were delivered (queen-core: DeliveryCounts)
    failing_since timestamptz,             -- first counted failure of the current batch
    not_before timestamptz,                -- end of the pause after a failure; only without a lease
    hint_at    timestamptz,                -- due_at of the delivery hint that led the last pop here; the hint may be gone
    indexed_lease_id uuid,                 -- the last lease_id that does not name this cursor, as its pop claimed several
    blocked_by uuid,                       -- the dead letter for which the messages behind committed wait
    replay_at  bigint,                     -- the replay that comes before them; lease, pause and counts are then its own
    CONSTRAINT cursor_pkey PRIMARY KEY (gid, pid, seq)
) USING heap;
CREATE INDEX cursor_indexed_lease_id_idx ON queen.cursor (indexed_lease_id) WHERE indexed_lease_id IS NOT NULL;
ALTER TABLE queen.cursor SET (vacuum_truncate = off, fillfactor = 50,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);

-- Which messages of a parallel partition a consumer group has received. If there are several rows, the row with the
-- highest seq is valid, even if it is not committed.
-- Bounded by: a few rows for each group and partition; housekeeping deletes the others
-- Dumped: yes
CREATE TABLE queen.parallel_cursor (
    gid    bigint NOT NULL,
    pid    bigint NOT NULL,
    seq    bigint NOT NULL,
    upto   bigint NOT NULL,                -- last received offset
    taken  bytea,                          -- offsets of pops that may be rolled back (queen-core: parallel::Received)
    oldest bigint NOT NULL                 -- lowest seq that taken refers to; rows below are not needed
) USING heap;
CREATE INDEX parallel_cursor_gid_pid_seq_idx ON queen.parallel_cursor (gid, pid, seq);
ALTER TABLE queen.parallel_cursor SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);
ALTER TABLE queen.parallel_cursor REPLICA IDENTITY FULL;

-- Messages of parallel partitions that a consumer group has received, but not settled. All messages of a row have the
-- same lease and the same counts.
-- Bounded by: the messages that are not settled
-- Dumped: yes
CREATE TABLE queen.delivery (
    gid           bigint NOT NULL,
    pid           bigint NOT NULL,
    due_at        timestamptz NOT NULL,    -- end of the lease or pause; from then on they can be delivered again
    first_offset  bigint NOT NULL,
    last_offset   bigint NOT NULL,
    lease_id      uuid,                    -- NULL if no consumer has them
    attempts      integer NOT NULL,        -- how often they were delivered
    failures      integer NOT NULL,
    deferrals     integer NOT NULL,        -- how often a consumer gave them back without a failure
    failing_since timestamptz,             -- without failures, it only marks the messages of a failed batch
    last_end      integer                  -- 1: it has failed with its batch, and the class would have been final; 2: it was deferred since its last failure
) USING heap;
-- In a partition, the leases come before the messages that wait for a retry.
CREATE INDEX delivery_partition_idx ON queen.delivery (gid, pid, (lease_id IS NULL), due_at);
-- Finds a lease by its id, and a message without a lease by its offset.
CREATE INDEX delivery_lease_idx ON queen.delivery (lease_id, gid, pid, first_offset);
ALTER TABLE queen.delivery SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);
ALTER TABLE queen.delivery REPLICA IDENTITY FULL;

-- tables/produce.sql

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

-- tables/queues.sql

-- Queues, and the rights of services on them.

-- A queue, with its options.
-- Bounded by: drop_queue
-- Dumped: yes
CREATE TABLE queen.queue (
    qid        bigint GENERATED BY DEFAULT AS IDENTITY CONSTRAINT queue_pkey PRIMARY KEY,
    tenant     uuid NOT NULL,
    name       text COLLATE "C" NOT NULL,
    created_at timestamptz NOT NULL,
    options    text NOT NULL,              -- all options with their values, as a JSON object; also jobSetup (queen-core: job_queue)
    CONSTRAINT queue_tenant_name_key UNIQUE (tenant, name)
) USING heap;
ALTER TABLE queen.queue SET (vacuum_truncate = off);

-- What services may do. A restore or a subscription may add a grant that a migration has made already, so equal rows count as one.
-- Bounded by: ends with queen.revoke, or with its role
-- Dumped: yes, but not awaited
CREATE TABLE queen.queue_grant (
    tenant         uuid NOT NULL,
    role           queen.grantee NOT NULL,
    privilege      text COLLATE "C" NOT NULL,
    queue          text COLLATE "C" NOT NULL,  -- a name, or a prefix and a star
    consumer_group text COLLATE "C" NOT NULL,  -- likewise, and only the star for push
    granted_by     text NOT NULL,
    granted_at     timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp()
) USING heap;
CREATE INDEX queue_grant_idx ON queen.queue_grant (tenant, queue);
ALTER TABLE queen.queue_grant REPLICA IDENTITY FULL;

-- The role queen_service, so that its members stay limited if it is renamed. A subscription may add the same row again.
-- Bounded by: a fixed size
-- Dumped: no
CREATE TABLE queen.service_role (
    role regrole NOT NULL
) USING heap;
CREATE INDEX service_role_idx ON queen.service_role (role);
ALTER TABLE queen.service_role REPLICA IDENTITY FULL;
DO $service_role$
BEGIN
  INSERT INTO queen.service_role SELECT pg_catalog.to_regrole('queen_service') EXCEPT SELECT s.role FROM queen.service_role s;
END $service_role$;

-- tables/requests.sql

-- What lets a person confirm exactly what they have seen, and only once. docs/internals/previews.md has the rules.

-- What an action has shown before its confirmation.
-- Bounded by: its confirmation, or housekeeping after an hour
-- Dumped: no
CREATE TABLE queen.stored_preview (
    preview_id uuid NOT NULL DEFAULT pg_catalog.gen_random_uuid() CONSTRAINT stored_preview_pkey PRIMARY KEY,
    tenant     uuid NOT NULL,
    action     text NOT NULL,              -- as in queen.preview, or dead_letters
    expires_at timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp() + interval '1 hour',
    dlq_ids    uuid[],                     -- for dead_letters
    targets    text                        -- for the other actions: JSON without payloads
) USING heap;
ALTER TABLE queen.stored_preview SET (vacuum_truncate = off, toast.vacuum_truncate = off);

-- The answer to a request with an idempotency key, which a repetition gets again.
-- Bounded by: housekeeping after an hour
-- Dumped: no
CREATE TABLE queen.kept_answer (
    request_id  uuid CONSTRAINT kept_answer_pkey PRIMARY KEY,
    tenant      uuid NOT NULL,
    actor       text NOT NULL,
    fingerprint uuid NOT NULL,
    expires_at  timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp() + interval '1 hour',
    answer      text                       -- NULL only while its transaction runs
) USING heap;
ALTER TABLE queen.kept_answer SET (vacuum_truncate = off, toast.vacuum_truncate = off);

-- tables/settle.sql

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

-- tables/storage.sql

-- Partitions, their messages and summaries, and the delivery hints. Rows of segment and ready are never updated.

-- A partition of a queue. A transaction that stores messages may lock this row until it ends, but does not change it.
-- Bounded by: with a retention, empty partitions go, unless an open dead letter, a canary or a reader by name needs them
-- Dumped: yes
CREATE TABLE queen.partition (
    pid          bigint GENERATED BY DEFAULT AS IDENTITY CONSTRAINT partition_pkey PRIMARY KEY,
    qid          bigint NOT NULL,
    name         text COLLATE "C" NOT NULL,
    partition_id uuid NOT NULL,
    created_at   timestamptz NOT NULL,
    CONSTRAINT partition_qid_name_key UNIQUE (qid, name),
    CONSTRAINT partition_partition_id_key UNIQUE (partition_id)
) USING heap;
CREATE INDEX partition_qid_pid_idx ON queen.partition (qid, pid);
-- A message id contains this hash of its partition's name.
CREATE INDEX partition_tag_idx ON queen.partition (qid, (pg_catalog.hashtext(name)::bigint & 65535));
ALTER TABLE queen.partition SET (vacuum_truncate = off);

-- Stored messages. A row contains the messages with the offsets base to base + frames - 1. Rows with a higher base have
-- a later created_at.
-- Bounded by: the retention options of the queue
-- Dumped: yes
CREATE TABLE queen.segment (
    pid        bigint NOT NULL,
    base       bigint NOT NULL,
    frames     integer NOT NULL,
    created_at timestamptz NOT NULL,
    data       bytea NOT NULL,             -- format: crates/queen-core/src/segment/mod.rs
    open_from  bigint,                     -- offsets from here to base may be missing: src/tables/storage/overlap.rs
    CONSTRAINT segment_pkey PRIMARY KEY (pid, base)
) USING heap;
ALTER TABLE queen.segment ALTER COLUMN data SET STORAGE EXTERNAL;
ALTER TABLE queen.segment SET (vacuum_truncate = off, toast.vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 20000,
    autovacuum_vacuum_insert_scale_factor = 0.2, autovacuum_analyze_scale_factor = 0.2);

-- The highest offset that retention has removed from a partition. If a partition has several rows, the highest offset
-- is valid. A partition without a row has lost no messages. The pid -qid stands for all removed partitions of a queue.
-- The pid qid - 2^63 counts its erased messages in the same way.
-- Bounded by: with a retention, empty partitions go, unless an open dead letter, a canary or a reader by name needs them
-- Dumped: yes
CREATE TABLE queen.trimmed (
    pid  bigint NOT NULL,
    upto bigint NOT NULL
) USING heap;
CREATE INDEX trimmed_pid_upto_idx ON queen.trimmed (pid, upto);
ALTER TABLE queen.trimmed SET (vacuum_truncate = off);
ALTER TABLE queen.trimmed REPLICA IDENTITY FULL;
-- Allocate the first page now, which saves some of the reserve on a full disk.
INSERT INTO queen.trimmed VALUES (0, 0);
DELETE FROM queen.trimmed;

-- The sum of a queue's rows in partition_summary. Without a row here, all its partitions are active, and housekeeping
-- begins anew. See docs/internals/summaries.md.
-- Bounded by: ends with its queue
-- Dumped: no
CREATE TABLE queen.queue_summary (
    qid                      bigint CONSTRAINT queue_summary_pkey PRIMARY KEY,
    upto_pid                 bigint NOT NULL,       -- later partitions have no summary
    horizon                  timestamptz NOT NULL,  -- no idle partition was created or written later
    partitions               bigint NOT NULL,
    partitions_with_messages bigint NOT NULL,
    messages                 bigint NOT NULL,
    appended                 bigint NOT NULL,
    segments                 bigint NOT NULL,
    bytes                    bigint NOT NULL
) USING heap;
ALTER TABLE queen.queue_summary SET (vacuum_truncate = off, fillfactor = 50);

-- What an idle partition holds. A row is outdated while changed_partition names its partition.
-- Bounded by: housekeeping deletes it after its partition
-- Dumped: no
CREATE TABLE queen.partition_summary (
    qid       bigint NOT NULL,
    pid       bigint NOT NULL,
    oldest_at timestamptz NOT NULL,        -- both times are -infinity without messages
    newest_at timestamptz NOT NULL,
    messages  bigint NOT NULL,
    appended  bigint NOT NULL,             -- with the deleted messages
    segments  bigint NOT NULL,
    bytes     bigint NOT NULL,
    next_xid  bigint NOT NULL,             -- its messages were stored by transactions with lower ids
    span_bits bigint NOT NULL,             -- the two times are less than 2 ^ span_bits microseconds apart
    CONSTRAINT partition_summary_pkey PRIMARY KEY (qid, pid)
) USING heap;
CREATE INDEX partition_summary_oldest_idx ON queen.partition_summary (qid, oldest_at, pid);
CREATE INDEX partition_summary_newest_idx ON queen.partition_summary (qid, newest_at, pid);
CREATE INDEX partition_summary_xid_idx ON queen.partition_summary (qid, next_xid);
CREATE INDEX partition_summary_span_idx ON queen.partition_summary (qid, span_bits, newest_at);
ALTER TABLE queen.partition_summary SET (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.03);

-- The partitions whose summary is missing or outdated.
-- Bounded by: housekeeping leaves one row for each active partition
-- Dumped: no
CREATE TABLE queen.changed_partition (
    qid              bigint NOT NULL,
    pid              bigint NOT NULL,
    deleted_segments bigint NOT NULL,
    deleted_bytes    bigint NOT NULL
) USING heap;
CREATE INDEX changed_partition_idx ON queen.changed_partition (qid, pid);
ALTER TABLE queen.changed_partition SET (vacuum_truncate = off);
ALTER TABLE queen.changed_partition REPLICA IDENTITY FULL;

-- The age of messages that are dated ahead of the clock. The messages up to an offset were stored by this time, although
-- they are dated later, because the clock was set back.
-- Bounded by: housekeeping, with its messages or when the clock has caught up
-- Dumped: no
CREATE TABLE queen.stored_time (
    pid  bigint NOT NULL,
    upto bigint NOT NULL,
    at   timestamptz NOT NULL
) USING heap;
CREATE INDEX stored_time_idx ON queen.stored_time (pid, upto);
ALTER TABLE queen.stored_time SET (vacuum_truncate = off);
ALTER TABLE queen.stored_time REPLICA IDENTITY FULL;

-- One row for each message whose producer has chosen a transaction id. All other messages have their message id as
-- transaction id.
-- Bounded by: the retention options of the queue
-- Dumped: yes
CREATE TABLE queen.transaction_id (
    pid       bigint NOT NULL,
    hash      bigint NOT NULL,             -- xxh3 of the transaction id; readers confirm a match in the segment
    at_offset bigint NOT NULL              -- -1 - offset marks a settled message whose unique key was used again
) USING heap;
CREATE INDEX transaction_id_pid_hash_idx ON queen.transaction_id (pid, hash);
ALTER TABLE queen.transaction_id SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 20000);
ALTER TABLE queen.transaction_id REPLICA IDENTITY FULL;

-- Delivery hints. A row means that the consumer group may find messages in the partition from due_at on. If a
-- registered group has messages to receive in a partition, there must be a hint, because pops of any partition find
-- messages only through hints. An extra hint costs one lookup. A negative pid stands for all partitions above -pid - 1,
-- which have not been checked yet. A hint at infinity marks a partition that is at partitionConcurrency.
-- One at 9999-12-31 00:00 UTC marks a cursor with blocked_by, also for a group that is not registered.
-- Bounded by: a few rows for each group and partition; housekeeping deletes the others
-- Dumped: yes
CREATE TABLE queen.ready (
    gid    bigint NOT NULL,
    due_at timestamptz NOT NULL,
    pid    bigint NOT NULL
) USING heap;
CREATE INDEX ready_gid_due_at_pid_idx ON queen.ready (gid, due_at, pid);
ALTER TABLE queen.ready SET (vacuum_truncate = off,
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0,
    autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 1000000);
ALTER TABLE queen.ready REPLICA IDENTITY FULL;

-- tables/workers.sql

-- What workers and subscribers report about themselves.

-- The last report of each worker. If two transactions have reported under one name, the newest row is valid.
-- Bounded by: housekeeping deletes those of workers that are gone
-- Dumped: no
CREATE TABLE queen.worker_report (
    tenant         uuid NOT NULL,
    started_at     timestamptz NOT NULL,
    seen_at        timestamptz NOT NULL,
    name           text COLLATE "C" NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    is_stopped     boolean NOT NULL,
    running        integer NOT NULL,
    concurrency    integer,
    library        text,
    queues         text NOT NULL,          -- separated by line feeds
    leases         text NOT NULL,          -- their ids, separated by commas
    stuck          integer NOT NULL DEFAULT 0,
    job_types      bytea NOT NULL DEFAULT '', -- four bytes of a hash for each name
    stall_reason   text,
    stuck_since    timestamptz             -- from this report on, each had a stuck slot or a stall
) USING heap;
CREATE INDEX worker_report_name_idx ON queen.worker_report (tenant, name, consumer_group);
ALTER TABLE queen.worker_report SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.worker_report REPLICA IDENTITY FULL;

-- Which version of a schedule or a rate limit each worker has declared.
-- Bounded by: housekeeping deletes those of workers that are gone
-- Dumped: no
CREATE TABLE queen.worker_claim (
    tenant     uuid NOT NULL,
    queue      text COLLATE "C" NOT NULL,
    subject    text COLLATE "C" NOT NULL,  -- 'rate', the option of a key's limit, or 'schedule ' and its name
    worker     text COLLATE "C" NOT NULL,
    version    bigint NOT NULL,
    since      timestamptz NOT NULL,       -- since when this version has had living workers
    created_at timestamptz NOT NULL,
    seen_at    timestamptz NOT NULL,       -- renewed every few minutes; in between, the worker's reports count
    CONSTRAINT worker_claim_pkey PRIMARY KEY (tenant, queue, subject, worker)
) USING heap;
ALTER TABLE queen.worker_claim SET (vacuum_truncate = off);

-- The order, limits and types that each subscriber proposes for its group. Of two rows with one owner, the newest is valid.
-- Bounded by: housekeeping deletes those of subscribers that are gone
-- Dumped: no
CREATE TABLE queen.subscriber_claim (
    gid         bigint NOT NULL,
    version     bigint NOT NULL,            -- a hash of terms
    since       timestamptz NOT NULL,       -- since when this version has had living subscribers
    seen_at     timestamptz NOT NULL,
    heard_since timestamptz NOT NULL,       -- the end of the last silence of all the group's subscribers
    declared_at timestamptz,
    declared_by integer,                    -- the process id of the session
    is_stopped  boolean NOT NULL,
    worker      text COLLATE "C" NOT NULL,  -- empty in the rows of declarations and pops
    application text COLLATE "C" NOT NULL,
    terms       text NOT NULL
) USING heap;
CREATE INDEX subscriber_claim_owner_idx ON queen.subscriber_claim (gid, worker, application, seen_at);
CREATE INDEX subscriber_claim_seen_at_idx ON queen.subscriber_claim (gid, seen_at);
ALTER TABLE queen.subscriber_claim SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE queen.subscriber_claim REPLICA IDENTITY FULL;

-- 30-dumped-tables.sql

-- Include the tables whose headers say so in dumps, with their sequences.
DO $$
DECLARE t text;
BEGIN
  FOREACH t IN ARRAY ARRAY[
    'key_pause',
    'version_history',
    'compatible_release',
    'dead_letter_record',
    'dlq_tally',
    'dlq_tally_filed',
    'dlq_event',
    'dlq_event_seq_seq',
    'setup_event',
    'replay_plan',
    'replay_item',
    'group_replay',
    'substitute',
    'actor_name',
    'flow',
    'flow_member',
    'watched_job',
    'subscription',
    'subscription_gid_seq',
    'event_type',
    'ignored_event',
    'first_wait',
    'start_offset',
    'first_poll',
    'early_loss',
    'missed_count',
    'count_history',
    'trace',
    'trace_name',
    'outcome',
    'job_value',
    'kept_outcome',
    'schedule_run',
    'cursor',
    'parallel_cursor',
    'delivery',
    'timer',
    'cancelled_timer',
    'job_alias',
    'dropped_duplicate',
    'queue',
    'queue_qid_seq',
    'queue_grant',
    'processed_message',
    'processed_in_group',
    'mark_horizon',
    'partition',
    'partition_pid_seq',
    'segment',
    'trimmed',
    'transaction_id',
    'ready']
  LOOP
    PERFORM pg_catalog.pg_extension_config_dump(('queen.' || t)::pg_catalog.regclass, '');
  END LOOP;
  -- A dropped role would be dumped as its number, which another role can have in the new cluster.
  PERFORM pg_catalog.pg_extension_config_dump('queen.queue_grant', 'WHERE role::text !~ ''^[0-9]+$''');
END $$;

-- functions/produce/cancel.sql

-- Cancels a message for a consumer group. Returns cancelled, running, done or unknown.
--
-- It works for scheduled messages, which it cancels for all groups, and in parallel partitions, where other groups
-- still get the message. Commit soon: until then, the group does not get the earlier messages of the partition, and
-- none at all if it has never popped.
--
-- A seek back to a stored message delivers it again, however it has ended.
--
-- To cancel a message that this transaction has pushed, the call first stores its pushes, as queen.flush does.
-- The id of a flow cancels its last job, and queen.cancel_flow also its members.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned. It leads to the original of a duplicate, to the message that has
--                   replaced it by its timer_key, and to a replay.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__, which the call creates in a queue without
--                   groups.
-- Result: The state of the message before the call.
--         - cancelled: it was waiting, scheduled, or resting after a failure, and will not be delivered. Or it was a
--           dead letter, which the call has discarded, so that no replay runs it. A key that this has blocked continues.
--         - running: a consumer is processing it. Its acknowledgment has no effect any more, and queen.renew_leases
--           tells it to stop. But if the transaction of the pop is still open, the call changes nothing, and the
--           message comes again after a rollback.
--         - done: the group has completed it, or its dead letter is already discarded or deleted.
--         - unknown: the queue has no such message, or no such group. A named group exists from its first pop, not its
--           first wait.
--         A second call returns done, or unknown for a scheduled message. queen.job_result says cancelled for both, but
--         still dead for a dead letter.
-- Errors: QN001 (invalid name); 22023 (the message is in an ordered partition, and the group has not completed it;
--         or consumer_group is NULL, and only named groups read the queue); QN022 (it is a dead letter, and the queue
--         has requireDiscardApproval).
-- Example: SELECT queen.cancel('emails', message_id) FROM queen.push('emails', '{"to": "ada@example.com"}', delay => '1 day');
-- Tables: queen.timer, queen.parallel_cursor, queen.delivery, queen.ready, queen.subscription, queen.dlq_event,
--         queen.dead_letter_record (written).
-- Locks: The message, until the transaction ends. The call waits for a transaction that has acknowledged or cancelled
--        it or one beside it, or is moving the group, and for a single statement that has popped with auto_ack.
-- Read-only: no
-- Test: SELECT queen.cancel('orders', :id);
CREATE FUNCTION queen.cancel(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_cancel';

COMMENT ON FUNCTION queen.cancel(text, uuid, text) IS
'Cancels a message for a consumer group. Returns cancelled, running, done or unknown.
Example: SELECT queen.cancel(''emails'', message_id) FROM queen.push(''emails'', ''{"to": "ada@example.com"}'', delay => ''1 day'');';
REVOKE ALL ON FUNCTION queen.cancel(text, uuid, text) FROM PUBLIC;

-- functions/produce/cancel_timer.sql

-- Cancels a message that was scheduled for later. Returns false if none is scheduled with this key.
--
-- If queen is storing the message at this moment, the call waits until that has ended, usually some milliseconds, and
-- returns false. If the caller's transaction rolls back, the timer stays.
--
-- The call can come too late, so the consumer of a timeout should check whether it still applies. queen.job_result reports
-- the job as cancelled for seven days.
--
-- Arguments:
--   queue           Queue name.
--   timer_key       The timer_key of the push, or its message id if it had none.
--   transaction_id  Cancel the message only if it has this transaction id, and not one that has replaced it.
-- Result: true, or false if no such message is scheduled: it was never scheduled, was cancelled, or is stored already.
-- Errors: None.
-- Example: SELECT queen.cancel_timer('reminders', 'invoice-7');
-- Tables: queen.timer (deleted from); queen.cancelled_timer (written).
-- Locks: The row of the timer, until the transaction ends. queen does not store the message before that.
-- Read-only: no
CREATE FUNCTION queen.cancel_timer(queue text, timer_key text, transaction_id text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_cancel_timer';

COMMENT ON FUNCTION queen.cancel_timer(text, text, text) IS
'Cancels a message that was scheduled for later. Returns false if none is scheduled with this key.
Example: SELECT queen.cancel_timer(''reminders'', ''invoice-7'');';
REVOKE ALL ON FUNCTION queen.cancel_timer(text, text, text) FROM PUBLIC;

-- functions/produce/flush.sql

-- Stores the messages that this transaction has pushed so far, instead of at commit. Returns their number.
-- Keeps their partitions locked until the transaction ends.
--
-- Afterwards the transaction can read its own messages, and its commit is shorter. The call also writes and locks the
-- timers that a push with timer_key has left to the commit, but does not count them.
--
-- Result: The number of stored messages, without duplicates. The result is 0 if the transaction has pushed no message.
-- Errors: QN009, QN010 (the queue is encrypted and there is no valid encryption key).
-- Example: SELECT queen.flush();
-- Tables: The same as in queen.push_batch.
-- Locks: The same as in queen.push_batch.
-- Read-only: no
CREATE FUNCTION queen.flush()
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_flush';

COMMENT ON FUNCTION queen.flush() IS
'Stores the messages that this transaction has pushed so far, instead of at commit. Returns their number.
Keeps their partitions locked until the transaction ends.
Example: SELECT queen.flush();';
REVOKE ALL ON FUNCTION queen.flush() FROM PUBLIC;

-- functions/produce/job_state.sql

-- Returns the state of a message for a consumer group, in one word. queen.job_result also tells how it has ended.
-- That is scheduled, waiting, running, done, dead or unknown.
--
-- It shows no payload, writes nothing, and works on a standby. queen.job_result also tells how a job has ended.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned. For NULL, the result is NULL.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
-- Result: One of these. The id leads on as in queen.job_result.
--         A cancelled message or a dead letter gets that state back if a seek lets the group complete it.
--         - scheduled: its time has not come, or it is the last job of a flow that has not finished.
--         - waiting: before the first attempt, or between two. In a queue without groups, it waits for any group.
--         - running: a consumer has a lease on it. Others see that when the pop has committed.
--         - done: the group has completed or skipped it. Also if it has failed, and no dead letter of it is kept.
--         - dead: it is a dead letter, open or discarded.
--         - unknown: the queue has no such message or group, the message was cancelled, or retention has removed it. A dead
--           letter stays dead after that.
-- Errors: QN001 (invalid name); 22023 (consumer_group is NULL, and only named groups read the queue).
-- Example: SELECT queen.job_state('emails', message_id) FROM queen.push('emails', '{"to": "ada@example.com"}', delay => '1 day');
-- Tables: queen.timer, queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.dead_letter_record, queen.dlq_event, queen.job_alias (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job_state('orders', :id);
CREATE FUNCTION queen.job_state(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_job_state';

COMMENT ON FUNCTION queen.job_state(text, uuid, text) IS
'Returns the state of a message for a consumer group, in one word. queen.job_result also tells how it has ended.
That is scheduled, waiting, running, done, dead or unknown.
Example: SELECT queen.job_state(''emails'', message_id) FROM queen.push(''emails'', ''{"to": "ada@example.com"}'', delay => ''1 day'');';
REVOKE ALL ON FUNCTION queen.job_state(text, uuid, text) FROM PUBLIC;

-- functions/produce/push.sql

-- Stores a message in a queue when the transaction commits, or later. If the transaction rolls back, the message is not stored.
-- Use it to enqueue a job or to publish an event. It needs no setup: the first push creates the queue and the partition.
--
-- The session keeps its pushes until the commit, so other sessions do not wait for it. All pushes of a
-- transaction to one partition are stored together and in order. To read the result, write
-- `SELECT … FROM queen.push(…)`: with `SELECT (queen.push(…)).*`, PostgreSQL pushes once for each of the seven columns.
--
-- A message is a duplicate, and is not stored, if its partition has got one with the same transaction id within the
-- queue's dedupWindowSeconds. If two open transactions push the same id, the second commit drops its message without an
-- error, and the view queen.queues counts it in duplicates_dropped. With `unique_until => 'started'`, the commit
-- decides: if a consumer has got the other message by then, this one is stored although the call has returned
-- duplicate. A prepared transaction always stores it. But if the transaction itself cancels the other message, this one
-- ends with it. docs/guarantees.md says which later calls of the transaction see its pushes.
--
-- With delay or deliver_at, the call creates a timer. Until its time, the message is not in the queue and delays no
-- other. Then a background worker, the sidecar, queen.wait or queen.run_timers stores it:
-- - It is stored exactly once, never early, and usually some milliseconds late. It keeps its message id.
-- - Due messages of a partition are stored in the order of their times. One can be overtaken while a transaction
--   changes or cancels it, and for a second after the commit of a transaction that stayed open past its time. Queues
--   take turns.
-- - A repeated push with the same partition and transaction id, for the same time or up to dedupWindowSeconds later,
--   returns the first message id and the status duplicate. Other duplicates get an id of their own, and whichever is
--   due later is dropped then: pushes with a timer_key, for an earlier time, beside an uncommitted original, or above
--   READ COMMITTED.
-- - If it cannot be stored, for example without an encryption key, queen tries again every few seconds. The view
--   queen.timers has the cause in last_error.
-- - For a task that repeats, schedule the next message in the transaction that acknowledges the current one.
--
-- The commit writes a timer that has a timer_key, and the last commit wins. Only in SERIALIZABLE can
-- that commit fail with 40001, like the update of a row.
-- The status tells whether the key had a timer at the time of the call; that timer can still fire before the
-- commit. queen.timer and job_result find the new timer immediately, but views, lists and queen.job do not. These
-- calls write all such timers of the transaction earlier, and so lock them: one that changes or cancels any timer,
-- one that stores messages immediately (such as flush and push_batch), cancel_jobs, run_jobs_now, cancel_flow, erase and
-- drop_queue.
--
-- Arguments:
--   queue           Queue name: 1 to 255 characters, not blank, no control characters.
--   payload         The message, any JSON. SQL NULL is refused; JSON null is allowed. jsonb changes spaces and the
--                   order of keys; use queen.push_items to keep the payload byte for byte.
--   partition       Messages of an ordered partition are delivered in order, to one consumer of a group at a time. By
--                   default, all partitions are ordered except Default in a queue that was created in SQL. See the queue
--                   option parallel.
--   transaction_id  Id for finding duplicates: 1 to 65535 bytes, no control characters. NULL means the message id.
--   trace_id        An id that consumers get unchanged.
--   headers         A JSON object that consumers get unchanged.
--   delay           Store the message this long after the call, at most ten years or queen.timer_horizon_days. Zero or a
--                   negative delay means as soon as possible after the commit.
--   deliver_at      Store the message at this time. Only one of delay and deliver_at can be given.
--   timer_key       Name of the timer, 1 to 512 bytes, for queen.cancel_timer. If the queue has a timer with this key,
--                   the call replaces its message and time, and returns the status rescheduled. Requires delay or
--                   deliver_at. NULL means the message id.
--   unique_until    Until when another message with this transaction id is a duplicate, however long that takes:
--                   'settled' (until all groups have completed the message, or it is a dead letter) or 'started' (until
--                   a consumer has got it). Groups that have only popped from other, named partitions do not count.
--                   With delay or deliver_at, it needs a timer_key. When that message is due, it is a duplicate only if
--                   the newest one with its id has not started, and has the same payload and headers, apart from
--                   traceparent and tracestate. NULL means dedupWindowSeconds.
-- Result: One row. partition_id and offset are NULL, because queen assigns them later. For a duplicate, the row
--         describes the message that is already stored.
-- Errors: QN001 (invalid name or timer_key); QN002 (payload is NULL, or headers are not an object); QN003 (payload
--         larger than queen.max_payload_bytes); QN004, QN005 (invalid or too long transaction id); QN009, QN010 (the
--         queue is encrypted and there is no valid encryption key); QN030 (the time is too far away); 22007 (the queue
--         has deadlines, and the header x-deadline is not a timestamp); 22023 (delay and deliver_at, or timer_key
--         without them). After an error, no message is stored.
-- Example: SELECT * FROM queen.push('orders', '{"id": 1}', partition => 'customer-7', transaction_id => 'order-1');
-- Example: SELECT * FROM queen.push('reminders', '{"invoice": 7}', delay => '14 days', timer_key => 'invoice-7');
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.ready (all at
--         commit); with delay or deliver_at only queen.timer.
-- Locks: None before the commit. During the commit, the partitions, in ascending order; the option overlappingPushes
--        says whether the next push waits for the whole commit. With timer_key, also the row of the timer.
--        With `unique_until => 'started'`, a duplicate keeps the consumers of its partition waiting during
--        the commit, because they would otherwise miss the changes of this transaction.
-- Read-only: no
CREATE FUNCTION queen.push(
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    transaction_id text DEFAULT NULL,
    trace_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL,
    delay interval DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL,
    timer_key text DEFAULT NULL,
    unique_until text DEFAULT NULL
)
    RETURNS queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10
    AS 'MODULE_PATHNAME', 'queen_push';

COMMENT ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) IS
'Stores a message in a queue when the transaction commits, or later. If the transaction rolls back, the message is not stored.
Use it to enqueue a job or to publish an event. It needs no setup: the first push creates the queue and the partition.
Example: SELECT * FROM queen.push(''orders'', ''{"id": 1}'', partition => ''customer-7'', transaction_id => ''order-1'');
Example: SELECT * FROM queen.push(''reminders'', ''{"invoice": 7}'', delay => ''14 days'', timer_key => ''invoice-7'');';
REVOKE ALL ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) FROM PUBLIC;

-- functions/produce/push_batch.sql

-- Stores messages given as a JSON array immediately, instead of at commit. Keeps payloads byte for byte.
-- Locks the partitions until the transaction ends, so call it in autocommit mode. Inside a longer transaction, use push_items.
--
-- Each call locks its partitions in the same global order, so two single calls cannot deadlock. Two transactions with
-- several calls can.
--
-- The transaction's earlier pushes to these partitions are stored first, so the order of the calls is kept.
--
-- An item is a duplicate if its partition, or an earlier item of the call, already has the same transaction id.
--
-- Arguments:
--   items  A JSON array of objects {queue, partition, payload, transactionId, traceId, headers}. queue and payload are
--          required. A misspelt key, such as transaction_id, and the further keys of push_items, such as delaySeconds, are
--          refused. Other keys are ignored. If jsonb refuses the headers, pop returns NULL for them.
-- Result: One row for each item, in order, with partition_id and offset. For a duplicate, the row contains the
--         partition and offset of the stored message.
-- Errors: QN001 (invalid name); QN002 (payload is missing, or headers are not an object); QN003 (payload larger than
--         queen.max_payload_bytes); QN004, QN005 (invalid or too long transaction id); QN008 (items is not an array of
--         such objects); QN009, QN010 (the queue is encrypted and there is no valid encryption key); 22P02 (traceId is
--         not a UUID). After an error, no message is stored.
-- Example: SELECT * FROM queen.push_batch('[{"queue": "orders", "payload": {"id": 1}}]');
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id, queen.subscription, queen.ready (written).
-- Locks: The partitions, in ascending order, until the commit.
-- Read-only: no
CREATE FUNCTION queen.push_batch(items json)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_batch';

COMMENT ON FUNCTION queen.push_batch(json) IS
'Stores messages given as a JSON array immediately, instead of at commit. Keeps payloads byte for byte.
Locks the partitions until the transaction ends, so call it in autocommit mode. Inside a longer transaction, use push_items.
Example: SELECT * FROM queen.push_batch(''[{"queue": "orders", "payload": {"id": 1}}]'');';
REVOKE ALL ON FUNCTION queen.push_batch(json) FROM PUBLIC;

-- functions/produce/push_items.sql

-- Stores messages given as JSON text when the transaction commits, or later. Keeps payloads byte for byte.
--
-- The call has the same effect as one queen.push for each item, but costs less, because it converts nothing to jsonb.
-- So it also accepts payloads that jsonb refuses, such as the character NUL, which consumers find only in payload_text.
--
-- Arguments:
--   items  A JSON array of objects {queue, payload, partition, transactionId, traceId, headers, delaySeconds, deliverAt,
--          timerKey, uniqueUntil}, which mean the arguments of queen.push. queue and payload are required. delaySeconds
--          is a number, and deliverAt a time such as "2026-12-25T14:00:00Z"; without a zone, it is in the session's.
--          With "checkJobType": true, the status is duplicate_of_other_type or replaced_other_type if the payload of
--          the message with the same key has another job_type.
--          With "flowId", the message is a member of that flow, as in queen.push_to_flow.
--          Unknown keys are refused. Cast a value of the type json or jsonb with `::text`.
-- Result: One row for each item, in order, as in queen.push.
-- Errors: The same as in queen.push, with the index of the item; QN008 (items is not an array of such objects); 22007
--         (deliverAt is not a time); 22P02 (traceId is not a UUID). After an error, no message is stored.
-- Example: SELECT * FROM queen.push_items('[{"queue": "orders", "partition": "customer-7", "payload": {"id": 1}}]');
-- Tables: The same as in queen.push.
-- Locks: The same as in queen.push.
-- Read-only: no
-- Inherits: push since 0.2.0
CREATE FUNCTION queen.push_items(items text)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_items';

COMMENT ON FUNCTION queen.push_items(text) IS
'Stores messages given as JSON text when the transaction commits, or later. Keeps payloads byte for byte.
Example: SELECT * FROM queen.push_items(''[{"queue": "orders", "partition": "customer-7", "payload": {"id": 1}}]'');';
REVOKE ALL ON FUNCTION queen.push_items(text) FROM PUBLIC;

-- functions/produce/push_many.sql

-- Stores several messages in one partition when the transaction commits. If the transaction rolls back, they are not stored.
--
-- The call has the same effect as one queen.push for each payload. For payloads that are text, queen.push_items costs less.
--
-- Arguments:
--   queue            Queue name: 1 to 255 characters, not blank, no control characters.
--   payloads         The messages, in order: an array with one dimension and no NULL element.
--   partition        The partition in which all messages are stored.
--   transaction_ids  Ids for finding duplicates, one for each payload. If the array or an element is NULL, the message
--                    id is used.
-- Result: One row for each payload, in order, as in queen.push.
-- Errors: The same as in queen.push; 22023 (the arrays have different lengths).
-- Example: SELECT * FROM queen.push_many('orders', ARRAY['{"id": 1}', '{"id": 2}']::jsonb[]);
-- Tables: The same as in queen.push.
-- Locks: The same as in queen.push.
-- Read-only: no
CREATE FUNCTION queen.push_many(
    queue text,
    payloads jsonb[],
    partition text DEFAULT 'Default',
    transaction_ids text[] DEFAULT NULL
)
    RETURNS SETOF queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_push_many';

COMMENT ON FUNCTION queen.push_many(text, jsonb[], text, text[]) IS
'Stores several messages in one partition when the transaction commits. If the transaction rolls back, they are not stored.
Example: SELECT * FROM queen.push_many(''orders'', ARRAY[''{"id": 1}'', ''{"id": 2}'']::jsonb[]);';
REVOKE ALL ON FUNCTION queen.push_many(text, jsonb[], text, text[]) FROM PUBLIC;

-- functions/produce/run_schedule.sql

-- Pushes the message of a schedule once more, at the commit. Returns its id, or NULL if there is no such schedule.
--
-- The schedule does not change: neither its next time, nor its last run, nor the number of runs that are left.
--
-- Arguments:
--   queue  Queue name.
--   name   Name of the schedule.
-- Result: The message id. The transaction id begins with cron: and the name, and ends with the time of the call, which the
--         libraries show as scheduled_for.
-- Errors: QN001 (invalid name); those of push. In REPEATABLE READ, 40001 if the schedule has run or changed since the snapshot.
-- Example: SELECT queen.run_schedule('reports', 'nightly');
-- Tables: queen.timer (read); queen.dlq_event (written); the tables of queen.push.
-- Locks: Those of push. In REPEATABLE READ, also those of unschedule.
-- Read-only: no
CREATE FUNCTION queen.run_schedule(queue text, name text)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_run_schedule';

COMMENT ON FUNCTION queen.run_schedule(text, text) IS
'Pushes the message of a schedule once more, at the commit. Returns its id, or NULL if there is no such schedule.
Example: SELECT queen.run_schedule(''reports'', ''nightly'');';
REVOKE ALL ON FUNCTION queen.run_schedule(text, text) FROM PUBLIC;

-- functions/produce/run_timers.sql

-- Stores the scheduled messages whose time has come, and counts the members of flows. Not allowed inside a transaction block.
--
-- Background workers and the sidecar do the same work, and so does queen.wait if no worker runs. Call it in a loop only
-- if you use none of them. Any number of sessions can: each message is stored exactly once, even if a call is
-- interrupted. It does nothing if queen.fire_timers is off.
--
-- Arguments:
--   max_ms       Return after this many milliseconds, or earlier if no message is due.
--   all_tenants  If true, store the messages of all tenants instead of those of the session's tenant. Only for roles
--                that may set queen.tenant.
--   result       Output only. The value that you pass is ignored.
-- Result: result is {"nextMs": milliseconds until the next call is useful}. 0 means that more messages are due now.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative); 42501 (all_tenants
--         without the right to set queen.tenant).
-- Example: CALL queen.run_timers();
-- Tables: queen.timer (read, updated, deleted from); the tables of queen.push_batch.
-- Locks: The rows of the timers, then the partitions in ascending order, until the messages are committed. The function
--        waits at most 50 ms for a partition, and then tries again later.
-- Read-only: no
CREATE PROCEDURE queen.run_timers(max_ms int DEFAULT 1000, all_tenants boolean DEFAULT false, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_timers';

COMMENT ON PROCEDURE queen.run_timers(int, boolean, jsonb) IS
'Stores the scheduled messages whose time has come, and counts the members of flows. Not allowed inside a transaction block.
Example: CALL queen.run_timers();';
REVOKE ALL ON PROCEDURE queen.run_timers(int, boolean, jsonb) FROM PUBLIC;

-- functions/produce/schedule.sql

-- Pushes a message at the times of a cron expression. Creates the schedule, or changes the one with this name.
--
-- Each time has one run, with the transaction id cron:NAME:2026-03-29T01:00:00Z. After an outage, one run stands for all
-- missed times. If a change of the clock skips a time, the run follows right after the change. If a time occurs twice, it
-- runs once. An expression that matches all 24 hours, such as */15 * * * *, keeps its interval instead.
--
-- Any number of sessions can declare the same schedule. A new payload, partition or headers keep the next time, and so does
-- a run that is due. Runs are stored like the messages of push with deliver_at, but queen.timer_horizon_days does not apply.
-- Their producer is the queen.actor of the last change, if that was set. The audit log records each change.
--
-- Arguments:
--   queue      Queue name. The first run creates the queue if it is missing.
--   name       Name of the schedule in this queue, up to 486 bytes.
--   cron       Minute, hour, day, month and weekday, or @hourly, @daily, @weekly, @monthly or @yearly. Then optionally a time
--              zone; the default is UTC. If both day and weekday are restricted, either may match; then neither may
--              begin with */, which classic cron reads differently. 5/15 means every 15 from 5 on, and ranges such as 22-2
--              pass the end. Steps begin again with each hour or day, so a longer one, such as */90 minutes, is refused.
--              MON#1 is the first Monday of a month.
--              The zone may also come first, as CRON_TZ=Europe/Berlin. EST, MST and UTC+2 have no summer time, and get a WARNING.
--   payload    Any JSON value.
--   partition  Partition name.
--   headers    A JSON object. With "x-skip-if-unfinished": true, a time is skipped while the last run waits or runs.
--   runs       End the schedule after this many more runs, skipped ones included, unless it is declared again.
--              NULL means never.
-- Result: One row. status is created, changed or unchanged; runs alone does not count as a change. next_run_at is in the past
--         while a run is due, but not stored yet.
-- Errors: 22023 (invalid expression, time zone, runs or x-skip-if-unfinished); those of push for the message. In REPEATABLE READ, 40001 if the
--         schedule has run or changed since the snapshot.
-- Example: SELECT * FROM queen.schedule('reports', 'nightly', '30 2 * * * Europe/Berlin', '{"job_type": "report", "payload": {}}');
-- Tables: queen.timer, queen.dlq_event (written); queen.queue (read).
-- Locks: None if nothing must be written, in READ COMMITTED. Otherwise, until the transaction ends, the schedule does not run,
--        and other changes of the tenant's schedules wait. So transactions can declare several in any order. A change does
--        not wait for a transaction that is itself waiting for the caller, unless both change the same schedule. Sessions
--        with queen.lock_each_schedule wait for each other only at the same schedule, and must keep one order, as for rows.
-- Read-only: no
-- Inherits: push since 0.2.0
CREATE FUNCTION queen.schedule(
    queue text,
    name text,
    cron text,
    payload jsonb,
    partition text DEFAULT 'Default',
    headers jsonb DEFAULT NULL,
    runs integer DEFAULT NULL
)
    RETURNS TABLE (status text, next_run_at timestamptz)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_schedule';

COMMENT ON FUNCTION queen.schedule(text, text, text, jsonb, text, jsonb, integer) IS
'Pushes a message at the times of a cron expression. Creates the schedule, or changes the one with this name.
Example: SELECT * FROM queen.schedule(''reports'', ''nightly'', ''30 2 * * * Europe/Berlin'', ''{"job_type": "report", "payload": {}}'');';
REVOKE ALL ON FUNCTION queen.schedule(text, text, text, jsonb, text, jsonb, integer) FROM PUBLIC;

-- functions/produce/timer.sql

-- Returns a message that is scheduled for later, or NULL if none is scheduled with this key.
--
-- The view queen.timers lists scheduled messages without their payloads.
--
-- Arguments:
--   queue      Queue name.
--   timer_key  The timer_key of the push, or its message id if it had none.
--   redacted   If true, redact the message as queen.messages does.
-- Result: The message, with the status scheduled. created_at is the time at which it will be stored. partition_id,
--         offset and segment_offset are NULL. The whole row is NULL if no message is scheduled with this key.
-- Errors: None.
-- Example: SELECT payload FROM queen.timer('reminders', 'invoice-7');
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.timer(queue text, timer_key text, redacted boolean DEFAULT false)
    RETURNS queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_timer';

COMMENT ON FUNCTION queen.timer(text, text, boolean) IS
'Returns a message that is scheduled for later, or NULL if none is scheduled with this key.
Example: SELECT payload FROM queen.timer(''reminders'', ''invoice-7'');';
REVOKE ALL ON FUNCTION queen.timer(text, text, boolean) FROM PUBLIC;

-- functions/produce/transaction.sql

-- Pushes and acknowledges messages in one call. If an operation fails, success is false, and nothing is pushed or completed.
-- A service needs the permission for each operation. Other callers need both queen_producer and queen_consumer.
--
-- It is for programs that send JSON. In SQL, use queen.pop, queen.push and queen.ack in one transaction instead.
--
-- A failed operation raises no error, so the caller's transaction can continue. A push fails if it is a duplicate. An
-- acknowledgment needs a leaseId, or its lease among requiredLeases. To repeat a call safely, give each push a transactionId.
--
-- In an ordered partition, a completion behind a failed message settles nothing, and its message comes again. If the call also has
-- pushes or timers, it therefore records only its failures, and answers with the reason ack_rejected.
--
-- Arguments:
--   operations  A JSON array of operations, or an object {"operations": [...], "requiredLeases": [...]}. An operation
--               is {"type": "push", "items": [...]}, with items as in queen.push_batch, or {"type": "ack",
--               "transactionId", "partitionId", "status", "consumerGroup", "leaseId", "error"}, with the further keys
--               of queen.ack_batch. The object can also have a list timers, with operations as in queen.timers_json.
-- Result: {"transactionId", "success", "results": [...]}. After a failure, success is false, results is empty, and
--         reason and error describe the cause. The result of an acknowledgment has settled and noop, as in queen.ack.
-- Errors: QN008 (operations has the wrong form, or its key kv is not empty); QN029 (invalid timers); 22023 (an
--         acknowledgment has no lease, an unknown status, or an error without a status); 42501 (the caller lacks a permission, or one of the two roles).
-- Example: SELECT queen.transaction('[{"type": "push", "items": [{"queue": "invoices", "payload": {"order": 1}}]}]');
-- Tables: The tables of queen.push_batch, queen.ack and queen.timers_json.
-- Locks: First the timers, then the groups' cursors (their positions), then the destination partitions, each in
--        ascending order, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.transaction(operations json)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_transaction';

COMMENT ON FUNCTION queen.transaction(json) IS
'Pushes and acknowledges messages in one call. If an operation fails, success is false, and nothing is pushed or completed.
A service needs the permission for each operation. Other callers need both queen_producer and queen_consumer.
Example: SELECT queen.transaction(''[{"type": "push", "items": [{"queue": "invoices", "payload": {"order": 1}}]}]'');';
REVOKE ALL ON FUNCTION queen.transaction(json) FROM PUBLIC;

-- functions/produce/unschedule.sql

-- Ends a schedule. Returns false if there is none with this name.
--
-- Runs that are stored already stay in the queue. A worker that declares the schedule creates it again.
--
-- Arguments:
--   queue  Queue name.
--   name   Name of the schedule.
-- Result: true if the call has ended the schedule.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.unschedule('reports', 'nightly');
-- Tables: queen.timer (updated); queen.dlq_event (written).
-- Locks: Until the transaction ends, the schedule does not run, and other changes wait as for schedule.
-- Read-only: no
CREATE FUNCTION queen.unschedule(queue text, name text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_unschedule';

COMMENT ON FUNCTION queen.unschedule(text, text) IS
'Ends a schedule. Returns false if there is none with this name.
Example: SELECT queen.unschedule(''reports'', ''nightly'');';
REVOKE ALL ON FUNCTION queen.unschedule(text, text) FROM PUBLIC;

-- functions/consume/ack.sql

-- Acknowledges one message as completed, failed, retry, release, pause_key or dlq. Check success in the result.
-- In an ordered partition, complete the messages of a lease in the order of their offsets.
-- With the status failed, retry or release, a delay works as in queen.nack.
--
-- An acknowledgment settles only its own message. In an ordered partition, every status but completed ends the lease, and
-- the messages that are not settled come again, also those before a dead letter. The statuses are:
-- - completed: the message is settled, and stays stored. The lease ends with its last message.
-- - failed: the failure is counted, and the message comes again after a pause. If no retries are left, it becomes a
--   dead letter, or is dropped if the queue keeps none. See docs/reference/failures.md#retries.
-- - retry: the message comes again immediately. Neither a failure nor the delivery is counted. An ordered partition
--   that counts for each batch, as Queen MQ does (docs/reference/defaults.md), counts the delivery towards maxDeliveries.
-- - release: gives back a message that you have not tried. Nothing is counted, with any defaults, so it never leads to
--   maxDeliveries. In an ordered partition, this holds for the rest of the lease too.
-- - pause_key: the message comes again after the delay, and until then the group gets no message of its key, as after an HTTP 429.
--   Nothing is counted. Running messages go on, and the later of two pauses holds. queen.run_now ends the pause. A message without
--   a key defers only itself. See docs/guides/limited-api.md.
-- - dlq: the message becomes a dead letter now, even if the queue otherwise keeps none.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   status          completed (also success, acked, ok or NULL), failed, retry, release, pause_key or dlq.
--   consumer_group  Name of the consumer group. NULL means the group that holds lease_id.
--   lease_id        The lease under which the message was delivered. It is required. The call is refused if that lease has ended.
--   error           Text of the error, or JSON with its class and code, for the dead letter. Cut at 4 KiB. See
--                   docs/reference/failures.md#failure-classes. It needs a status.
--   reason          A short word for the cause of the failure, which the dead letter will contain.
--   delay           Time until a message that is not settled is delivered again, as in queen.nack.
-- Result: One row. Completing a settled message returns noop. So if an answer is lost, repeat the call with its lease_id.
--         success is then false if the lease has ended, because another consumer may have done the work. A refusal raises no SQL error, but returns
--         success false and one of these in error:
--         - `invalid or expired lease`: the lease has ended, or another consumer has leased the message.
--         - `already committed: …`: the failed message is already settled.
--         - `unresolvable: …`: the lease has no message with this transaction id.
--         - `consumer not found`: the group has never got a message of this partition.
--         - `partition not found`: the tenant has no such partition.
-- Errors: QN001 (invalid name); 22023 (no lease_id, unknown status, an error without a status, negative delay, pause_key without one, or a
--         completion behind an unsettled message of an ordered partition); 22008 (the delay is too long for a timestamp);
--         QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT a.* FROM queen.pop('orders', 'billing') m,
--          queen.ack(m.partition_id, m.transaction_id, 'completed', 'billing', m.lease_id) a;
-- Tables: queen.partition, queen.segment, queen.transaction_id, queen.parallel_cursor (read); queen.cursor,
--         queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in an ordered partition, or the messages that were popped with this one in a parallel
--        partition, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.ack(:id, 'a', lease_id => :id);
CREATE FUNCTION queen.ack(
    partition_id uuid,
    transaction_id text,
    status text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    lease_id uuid DEFAULT NULL,
    error text DEFAULT NULL,
    reason text DEFAULT NULL,
    delay interval DEFAULT NULL
)
    RETURNS queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack';

COMMENT ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) IS
'Acknowledges one message as completed, failed, retry, release, pause_key or dlq. Check success in the result.
In an ordered partition, complete the messages of a lease in the order of their offsets.
With the status failed, retry or release, a delay works as in queen.nack.
Example: SELECT a.* FROM queen.pop(''orders'', ''billing'') m,
         queen.ack(m.partition_id, m.transaction_id, ''completed'', ''billing'', m.lease_id) a;';
REVOKE ALL ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) FROM PUBLIC;

-- functions/consume/ack_batch.sql

-- Acknowledges several messages, given as a JSON array of {transactionId, partitionId, status, leaseId, error, reason, delay, job, traceback}.
--
-- The acknowledgments of one partition and lease are applied together, in whatever order the array has them. If a message of an
-- ordered partition has failed, all later ones are delivered again, even if the call completes some of them. See queen.ack.
--
-- If the call fails all of several leased messages, later pops split the batch until the bad message fails alone. See
-- docs/reference/failures.md#a-batch-that-fails-as-a-whole.
--
-- Arguments:
--   acknowledgments  A JSON array of objects {transactionId, partitionId, status, leaseId, error, reason, delay, job,
--                    traceback}. leaseId is required. The values of status are those of queen.ack. For the last three, see queen.nack; delay
--                    is a number of seconds. A failure may also have a class, such as permanent, and with it a code.
--                    Its reason is then any text, of which one line of 1,500 bytes is kept. A completion may have jobResult,
--                    any JSON, as in queen.ack_with_result; or jobResultError, a text that says why it has none.
--                    A worker with its own retries names them for the dead letter in retryPolicy, an object with retryLimit,
--                    retryBackoff, retryDelay, retryMaxDelay and retryJitter. It decides nothing, and any other form is ignored.
--   consumer_group   Name of the consumer group. NULL means the group that holds the first leaseId in the array.
-- Result: One row for each acknowledgment, in order, as in queen.ack. A missing or malformed partition id raises no SQL
--         error, but is refused with `partitionId is required` or `partitionId is not a UUID`.
-- Errors: QN001 (invalid name); QN008 (acknowledgments is not an array of such objects); 22023 (as in queen.ack); QN011
--         (damaged segment); QN012 (unknown segment format).
-- Example: SELECT a.* FROM queen.pop('orders', 'billing') m, queen.ack_batch(json_build_array(json_build_object(
--          'leaseId', m.lease_id, 'partitionId', m.partition_id, 'transactionId', m.transaction_id))) a;
-- Tables: queen.partition, queen.segment, queen.transaction_id, queen.parallel_cursor (read); queen.cursor,
--         queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.ack_batch(pg_catalog.json_build_array(pg_catalog.json_build_object('partitionId', :id, 'leaseId', :id)));
CREATE FUNCTION queen.ack_batch(acknowledgments json, consumer_group text DEFAULT NULL)
    RETURNS SETOF queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_ack_batch';

COMMENT ON FUNCTION queen.ack_batch(json, text) IS
'Acknowledges several messages, given as a JSON array of {transactionId, partitionId, status, leaseId, error, reason, delay, job, traceback}.
Example: SELECT a.* FROM queen.pop(''orders'', ''billing'') m, queen.ack_batch(json_build_array(json_build_object(
         ''leaseId'', m.lease_id, ''partitionId'', m.partition_id, ''transactionId'', m.transaction_id))) a;';
REVOKE ALL ON FUNCTION queen.ack_batch(json, text) FROM PUBLIC;

-- functions/consume/ack_lease.sql

-- Completes all messages of a lease and ends the lease. Returns their number; 0 if the lease has ended or expired.
--
-- Use it for a batch in which no message has failed.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
-- Example: SELECT queen.ack_lease(lease_id) FROM (SELECT DISTINCT lease_id FROM queen.pop('orders', 'billing', batch => 10)) p;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.ack_lease(:id);
CREATE FUNCTION queen.ack_lease(lease_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack_lease';

COMMENT ON FUNCTION queen.ack_lease(uuid) IS
'Completes all messages of a lease and ends the lease. Returns their number; 0 if the lease has ended or expired.
Example: SELECT queen.ack_lease(lease_id) FROM (SELECT DISTINCT lease_id FROM queen.pop(''orders'', ''billing'', batch => 10)) p;';
REVOKE ALL ON FUNCTION queen.ack_lease(uuid) FROM PUBLIC;

-- functions/consume/ack_leases.sql

-- Completes all messages of several leases. It is cheaper than a call of queen.ack_lease for each.
--
-- The order of the ids does not matter: the call takes its locks in the same order as queen.ack_batch and queen.renew_leases.
-- A pop that runs later in the same statement gets the next messages of the completed partitions.
--
-- Arguments:
--   lease_ids  The lease ids that pops have returned.
-- Result: One row for each id that is not NULL, in the order of the array. messages is the number of completed messages. It is 0 if
--         the lease has ended or expired, or stands earlier in the array.
-- Example: SELECT * FROM queen.ack_leases(ARRAY(SELECT lease_id FROM queen.pop_each('emails', batch => 10)));
-- Tables: Those of ack_lease.
-- Locks: Those of ack_lease.
-- Read-only: no
-- Inherits: ack_lease, pop_events since 0.5.0
-- Test: SELECT queen.ack_leases(ARRAY[:id]);
CREATE FUNCTION queen.ack_leases(lease_ids uuid[])
    RETURNS TABLE (lease_id uuid, messages bigint)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_ack_leases';

COMMENT ON FUNCTION queen.ack_leases(uuid[]) IS
'Completes all messages of several leases. It is cheaper than a call of queen.ack_lease for each.
Example: SELECT * FROM queen.ack_leases(ARRAY(SELECT lease_id FROM queen.pop_each(''emails'', batch => 10)));';
REVOKE ALL ON FUNCTION queen.ack_leases(uuid[]) FROM PUBLIC;

-- functions/consume/nack.sql

-- Reports that a consumer could not process a message. queen delivers it again, and after retryLimit retries makes it a dead letter.
-- With a delay, queen delivers it again after that time, whatever retryLimit is, until it reaches maxDeliveries.
-- In an ordered partition, first complete the messages before the failed one, or they come again.
--
-- It does the same as queen.ack with the status failed, but needs only the lease, not the partition and the group. Call
-- it in the transaction of the pop after rolling back to a savepoint, or in a later transaction.
--
-- Arguments:
--   lease_id        The lease_id that queen.pop returned.
--   transaction_id  Transaction id of the message that failed.
--   error           Text of the error, which the dead letter will contain. Cut at 4 KiB. With the status retry, release or pause_key,
--                   queen.list_jobs shows it as the reason of the wait.
--   status          failed, retry, release, pause_key or dlq, as in queen.ack.
--   reason          A short word for the cause of the failure, which the dead letter will contain.
--   delay           Time until the message is delivered again, whatever retryLimit is. With the status retry, no
--                   failure is counted. In an ordered partition, later messages wait, too. NULL means that the queue's
--                   options decide. The status dlq ignores the delay.
--   job             Name of the job, for the dead letter. The same error in two jobs is two failures. Cut at 255
--                   characters, and not masked.
--   traceback       Where the error happened. The dead letter keeps the last 16 KiB, masked like the error, except for
--                   lines that only name a place in the source. It is no part of the fingerprint.
-- Result: One row. success is false if the lease has ended or expired.
-- Errors: 22023 (unknown status, negative delay, or pause_key without one); 22008 (the delay is too long for a timestamp); QN017 (the lease
--         contains several messages with this transaction id in different partitions: use queen.ack); QN011 (damaged
--         segment); QN012 (unknown segment format); QN010 (the dead letter needs encryption keys, and they are invalid).
-- Example: SELECT n.* FROM queen.pop('orders', 'billing') m, queen.nack(m.lease_id, m.transaction_id, 'no such customer') n;
-- Tables: queen.partition, queen.segment, queen.transaction_id, queen.parallel_cursor (read); queen.cursor,
--         queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in each partition of the lease, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.nack(:id, 'a');
CREATE FUNCTION queen.nack(
    lease_id uuid,
    transaction_id text,
    error text DEFAULT NULL,
    status text DEFAULT 'failed',
    reason text DEFAULT NULL,
    delay interval DEFAULT NULL,
    job text DEFAULT NULL,
    traceback text DEFAULT NULL
)
    RETURNS queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_nack';

COMMENT ON FUNCTION queen.nack(uuid, text, text, text, text, interval, text, text) IS
'Reports that a consumer could not process a message. queen delivers it again, and after retryLimit retries makes it a dead letter.
With a delay, queen delivers it again after that time, whatever retryLimit is, until it reaches maxDeliveries.
In an ordered partition, first complete the messages before the failed one, or they come again.
Example: SELECT n.* FROM queen.pop(''orders'', ''billing'') m, queen.nack(m.lease_id, m.transaction_id, ''no such customer'') n;';
REVOKE ALL ON FUNCTION queen.nack(uuid, text, text, text, text, interval, text, text) FROM PUBLIC;

-- functions/consume/next.sql

-- Completes the messages of a lease, waits for new messages, and delivers them. Pass the lease_id of the previous call.
-- Returns lease_id, messages and completed. Report failed messages with queen.nack before the next call.
-- Not allowed inside a transaction block.
--
-- A simple consumer needs only this procedure. The lease is completed in the transaction that delivers the next
-- messages. In an ordered partition, a failure ends the lease, so before queen.nack, complete the earlier messages with
-- queen.ack. Give back each message that you skip with the status release, or the next call can complete it: see
-- docs/guides/consume.md#batches.
--
-- After a call that has returned fewer messages than batch, the next one first sleeps for gather_ms, and the group's
-- other consumers with it. When a message arrives in an empty queue, it waits 0.75 × gather_ms for more. Batches need
-- less CPU time and disk space per message than single pops.
--
-- Like queen.wait, it occupies its connection while it sleeps. A new group starts where queen.pop would start it: by
-- default, at the oldest stored message.
--
-- Arguments:
--   queue           The same as in queen.pop.
--   consumer_group  The same as in queen.pop.
--   lease_id        The lease whose messages to complete, or NULL.
--   messages        Only returns the result; the value that you pass is ignored.
--   completed       Only returns the result; the value that you pass is ignored.
--   batch           Return at most this many messages, over all partitions; at least 1.
--   lease_seconds   The same as in queen.pop.
--   timeout_ms      Wait at most this many milliseconds for a message.
--   gather_ms       Let messages gather for this many milliseconds, 0 to 999. 0, or a batch of 1, delivers each message immediately.
--                   NULL means 4, or 2 if the previous call has returned at least 8 messages.
-- Result: lease_id is the lease of the delivered messages, or NULL if there was no message. messages is a JSON array with
--         an object for each message, which has partition, partition_id, offset, message_id, transaction_id, payload,
--         headers, created_at, delivery_attempt and failures, as in type queen.message. completed is the number of
--         messages that the call has completed: 0 if the lease had ended or expired, and NULL without a lease.
-- Errors: Those of queen.pop; 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative,
--         or gather_ms is not between 0 and 999). If the call fails, the messages of the lease are either completed or still leased.
-- Example: CALL queen.next('orders', 'billing', batch => 10, timeout_ms => 5000);
-- Tables: Those of queen.ack_lease, queen.pop and queen.wait.
-- Locks: Those of queen.ack_lease and queen.pop. None while it sleeps. It holds a snapshot for at most gather_ms.
-- Read-only: no
-- Test: CALL queen.next('orders', 'billing', timeout_ms => 0);
CREATE PROCEDURE queen.next(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    INOUT lease_id uuid DEFAULT NULL,
    INOUT messages json DEFAULT NULL,
    INOUT completed bigint DEFAULT NULL,
    batch int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    timeout_ms int DEFAULT 30000,
    gather_ms int DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_next';

COMMENT ON PROCEDURE queen.next(text, text, uuid, json, bigint, int, int, int, int) IS
'Completes the messages of a lease, waits for new messages, and delivers them. Pass the lease_id of the previous call.
Returns lease_id, messages and completed. Report failed messages with queen.nack before the next call.
Not allowed inside a transaction block.
Example: CALL queen.next(''orders'', ''billing'', batch => 10, timeout_ms => 5000);';
REVOKE ALL ON PROCEDURE queen.next(text, text, uuid, json, bigint, int, int, int, int) FROM PUBLIC;

-- functions/consume/original_message.sql

-- Returns the ids that a message keeps through replays and repairs. Use the message id as an idempotency key.
--
-- A message that queen has not stored as a replay or repair is its own original, whatever its transaction id and its
-- headers say.
--
-- Arguments:
--   partition_id  From the result of queen.pop.
--   offset        From the result of queen.pop.
-- Result: {"messageId", "transactionId"}, or NULL if no such message is stored.
-- Errors: None.
-- Example: SELECT queen.original_message(partition_id, "offset") ->> 'messageId' FROM queen.pop('orders', 'billing');
-- Tables: queen.partition, queen.segment (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each, pop_jobs since 0.5.0
-- Test: SELECT queen.original_message(:partition_id, 0);
CREATE FUNCTION queen.original_message(partition_id uuid, "offset" bigint)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_original_message';

COMMENT ON FUNCTION queen.original_message(uuid, bigint) IS
'Returns the ids that a message keeps through replays and repairs. Use the message id as an idempotency key.
Example: SELECT queen.original_message(partition_id, "offset") ->> ''messageId'' FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.original_message(uuid, bigint) FROM PUBLIC;

-- functions/consume/pop.sql

-- Delivers messages of a queue to a consumer group, under a lease. Acknowledge them with ack, ack_lease or nack.
-- A new named group starts with the oldest stored message, unless subscription_mode or the queue's defaults say otherwise.
-- A rollback undoes the pop and does not count as a failure: process messages in a savepoint, and call nack if the work fails.
--
-- An ordered partition delivers its messages in order, to one consumer of the group at a time. A parallel partition
-- delivers them to many consumers concurrently, in any order. See docs/concepts.md#ordered-and-parallel-partitions.
--
-- All messages of a call share one lease (see queen.pop_each). Those that are not acknowledged when it expires are
-- delivered again, with a higher delivery_attempt, but never while the transaction of the pop is open. A call returns at
-- most about 64 MiB, and ends its batch before a transaction id that the batch already has in that partition.
--
-- A pop leaves a message to the next one if the calling statement cannot see its transaction, so a join finds the data
-- that was committed with it. With REPEATABLE READ or SERIALIZABLE, a transaction therefore gets no message that is newer
-- than its first query. A message that a join drops is popped all the same.
--
-- After a rollback, the delivery counts neither for retryLimit nor for maxDeliveries.
-- Messages that are past their deadline or have reached maxDeliveries become dead letters, at most 100 per partition
-- and call. If one is in the middle of a batch, the batch ends before it.
--
-- The first pop subscribes the group, and later ones cannot change where it starts; queen.seek can.
-- - With subscription_mode new, the group starts now, or at its first queen.wait or pop if the queue was missing, and a
--   NOTICE says how many messages it skips.
--   It reads later partitions from their start. __QUEUE_MODE__ always starts with the oldest message.
-- - A pop without partition creates a missing queue, with a NOTICE. A pop with partition creates neither queue nor
--   partition; if the partition is missing, it subscribes only a group that skips the stored messages.
-- - Until the subscription commits, the group's other consumers get nothing. So for a first pop in a transaction block
--   that starts with the oldest message, a background worker commits it immediately, and it survives a rollback. This needs
--   a free worker slot, and a pop without partition or conflation. To subscribe a group in advance, call queen.seek.
--
-- A group with conflation gets only the newest message of each partition, even of a parallel one. When that is
-- completed or becomes a dead letter, the older ones are skipped; until then the views count them. After a failure, the
-- group gets whichever message is the newest by then. Completing an older message settles it and those before it, and
-- keeps the lease.
-- A newer message begins without failures. A replayed dead letter hides no message: the group gets the newest one first, and
-- the older, replayed one after it. A later push replaces a replay that still waits, like any other message.
--
-- Arguments:
--   queue              Queue name: 1 to 255 characters, not blank, no control characters.
--   consumer_group     Name of the consumer group. Each group receives every message. __QUEUE_MODE__ means the group of
--                      consumers that do not name a group.
--   batch              Return at most this many messages, over all partitions; at least 1.
--   partition          Read only this partition. NULL means any partition with messages.
--   max_partitions     Read at most this many partitions. 0 or less means no limit.
--   lease_seconds      Duration of the lease in seconds, 1 to 604800. NULL means the queue's leaseTime.
--   auto_ack           If true, the pop completes the messages immediately, without a lease. If the consumer then fails,
--                      the messages are lost.
--   subscription_mode  Where a new group starts: all or new. NULL means queen.default_subscription_mode. If nobody has set
--                      that, it is all.
--   subscription_from  Where a new group starts: now, or a timestamp. Overrides subscription_mode. If the one that
--                      counts is invalid, a pop that would create a group fails, and others give a WARNING.
--   jsonb_payload      If false, the column payload is NULL, which saves much of the cost of a large pop. payload_text
--                      always has the payload.
--   conflation         If true, a new group conflates. Later pops cannot change that, unless the group has so far read
--                      or was moved only in named, ordered partitions. A group that queen.seek has created for all
--                      partitions does not conflate. Not for __QUEUE_MODE__, nor with auto_ack.
-- Result: The messages, partition by partition. No rows if no message can be delivered now.
-- Errors: QN001 (invalid name); 22023 (batch below 1, lease_seconds out of range, unknown subscription_mode, or
--         conflation for __QUEUE_MODE__ or with auto_ack); 22007 (invalid subscription_from); QN010 (a message is
--         encrypted and the keys are invalid or lack its key;
--         the call takes no lease and counts no delivery); QN011, QN012 (the named
--         partition has a damaged segment or one of an unknown format; a pop without partition skips the damaged
--         partition for a minute, with a WARNING).
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop('orders', 'billing', subscription_mode => 'all');
-- Tables: queen.queue, queen.partition, queen.segment (read); queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.ready, queen.dead_letter_record (written).
-- Locks: The group's cursor in each ordered partition that the call reads, and the delivered messages of a parallel
--        one, until the transaction ends. The call skips what another transaction has locked. A pop that subscribes the
--        group also locks the group.
-- Read-only: no
-- Test: SELECT queen.pop('orders', 'billing');
CREATE FUNCTION queen.pop(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop';

COMMENT ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) IS
'Delivers messages of a queue to a consumer group, under a lease. Acknowledge them with ack, ack_lease or nack.
A new named group starts with the oldest stored message, unless subscription_mode or the queue''s defaults say otherwise.
A rollback undoes the pop and does not count as a failure: process messages in a savepoint, and call nack if the work fails.
Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop(''orders'', ''billing'', subscription_mode => ''all'');';
REVOKE ALL ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) FROM PUBLIC;

-- functions/consume/pop_each.sql

-- Like pop, but gives each message a lease of its own.
--
-- Several connections can then acknowledge the messages at the same time, each in its own transaction. Commit the pop before
-- they do. The call does what `batch` single pops would, so an ordered partition gives one message.
-- Outside a transaction block, a call takes only one message of each expired lease. A message that maxDeliveries
-- lets come alone is the only one of its call.
--
-- Arguments:
--   queue              The same as in queen.pop.
--   consumer_group     The same as in queen.pop.
--   batch              Return at most this many messages.
--   partition          The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   jsonb_payload      The same as in queen.pop.
--   conflation         The same as in queen.pop.
-- Result: The messages. No rows if no message can be delivered now.
-- Errors: Those of pop.
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_each('emails', batch => 10);
-- Tables: Those of pop.
-- Locks: Those of pop.
-- Read-only: no
-- Inherits: pop since 0.3.0
-- Test: SELECT queen.pop_each('nowhere');
CREATE FUNCTION queen.pop_each(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    lease_seconds int DEFAULT NULL,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_each';

COMMENT ON FUNCTION queen.pop_each(text, text, int, text, int, text, text, boolean, boolean) IS
'Like pop, but gives each message a lease of its own.
Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_each(''emails'', batch => 10);';
REVOKE ALL ON FUNCTION queen.pop_each(text, text, int, text, int, text, text, boolean, boolean) FROM PUBLIC;

-- functions/consume/pop_matching.sql

-- Works like pop, for all queues whose options namespace and task have the given values. At least one of the two is required.
--
-- This includes queues that are created later: a group for new messages starts there at its first pop with this filter.
-- Retention waits for the group in all these queues. A queue that a push creates takes both options from its
-- name: shop and invoices for shop.invoices.
--
-- Arguments:
--   namespace          Read only queues whose option namespace has exactly this value.
--   task               Read only queues whose option task has exactly this value. Pass namespace, task or both.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   jsonb_payload      The same as in queen.pop.
--   conflation         The same as in queen.pop.
-- Result: The same as in queen.pop.
-- Errors: The same as in queen.pop; 22023 (neither namespace nor task). If a partition has a damaged segment, pops skip
--         this partition for a minute, and raise a WARNING.
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_matching(namespace => 'shop', consumer_group => 'audit');
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
-- Test: SELECT queen.pop_matching('nowhere');
CREATE FUNCTION queen.pop_matching(
    namespace text DEFAULT NULL,
    task text DEFAULT NULL,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_matching';

COMMENT ON FUNCTION queen.pop_matching(text, text, text, int, int, int, boolean, text, text, boolean, boolean) IS
'Works like pop, for all queues whose options namespace and task have the given values. At least one of the two is required.
Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_matching(namespace => ''shop'', consumer_group => ''audit'');';
REVOKE ALL ON FUNCTION queen.pop_matching(text, text, text, int, int, int, boolean, text, text, boolean, boolean) FROM PUBLIC;

-- functions/consume/process_once.sql

-- Returns whether a consumer processes a message for the first time. If the caller's transaction rolls back, the call does not count.
--
-- The call stores an entry that the consumer has processed the message. If the caller's transaction rolls back, the
-- entry is removed. If two transactions call the function for the same message at the same time, the second waits for
-- the first. The second call returns false if the first transaction commits, and true if the first transaction rolls
-- back. In a REPEATABLE READ or SERIALIZABLE transaction, the second call may fail with a serialization error instead,
-- and the caller must try again. Calls with different groups never wait for each other, and cause no such error.
--
-- Arguments:
--   consumer        Name of the consumer. Each consumer can process each message once. The rules for queue names apply.
--   message_id      An id that stays the same when the message is delivered again or replayed, as
--                   queen.original_message returns it.
--   consumer_group  With a group, the result is true once in each group. NULL stands for all groups: such a call is
--                   false after a call of any group, and makes the calls of all groups false.
-- Result: true for the first call, false for later calls. An entry stays for the longest retention among the queues of its
--         group, and at least 30 days. If queen.processed_message_days is set, it stays for that many days instead.
-- Errors: QN001 (invalid name); 22023 (message_id is NULL).
-- Example: SELECT queen.process_once('billing', message_id) FROM queen.pop('orders', 'billing');
-- Tables: queen.processed_message, queen.processed_in_group (read, written).
-- Locks: The entry for this consumer, message and group, until the transaction ends. It takes no room in PostgreSQL's
--        lock table.
-- Read-only: no
-- Test: SELECT queen.process_once('c', :id);
CREATE FUNCTION queen.process_once(consumer text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_process_once';

COMMENT ON FUNCTION queen.process_once(text, uuid, text) IS
'Returns whether a consumer processes a message for the first time. If the caller''s transaction rolls back, the call does not count.
Example: SELECT queen.process_once(''billing'', message_id) FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.process_once(text, uuid, text) FROM PUBLIC;

-- functions/consume/release.sql

-- Ends a lease early, without counting a failure. Its unsettled messages are delivered again. Returns the number of partitions.
--
-- Call it when a consumer stops. The delivery still counts towards maxDeliveries; with the status release of queen.ack,
-- it does not.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
-- Result: The number of partitions in the lease. The result is 0 if the lease has ended or expired.
-- Example: SELECT queen.release(lease_id) FROM queen.pop('orders', 'billing') LIMIT 1;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.release(:id);
CREATE FUNCTION queen.release(lease_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_release';

COMMENT ON FUNCTION queen.release(uuid) IS
'Ends a lease early, without counting a failure. Its unsettled messages are delivered again. Returns the number of partitions.
Example: SELECT queen.release(lease_id) FROM queen.pop(''orders'', ''billing'') LIMIT 1;';
REVOKE ALL ON FUNCTION queen.release(uuid) FROM PUBLIC;

-- functions/consume/renew_lease.sql

-- Extends a lease to at least the given seconds from now. Returns its new end, or NULL if it has ended or expired.
--
-- It never shortens a lease. For messages that another transaction has locked, see queen.renew_leases. After 100 quick
-- renewals of it in one transaction, a parallel partition adds up to a second, which saves writes.
--
-- Arguments:
--   lease_id  The lease_id that queen.pop returned.
--   seconds   Number of seconds for which the lease must last from now on, 1 to 604800.
-- Result: The new end of the lease. If the lease ends at different times in its partitions, the result is the earliest
--         time. NULL if the lease has ended or expired.
-- Errors: 22023 (seconds is out of range).
-- Example: SELECT queen.renew_lease(lease_id, 300) FROM queen.pop('orders', 'billing') LIMIT 1;
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.renew_lease(:id);
CREATE FUNCTION queen.renew_lease(lease_id uuid, seconds int DEFAULT 60)
    RETURNS timestamptz
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_renew_lease';

COMMENT ON FUNCTION queen.renew_lease(uuid, int) IS
'Extends a lease to at least the given seconds from now. Returns its new end, or NULL if it has ended or expired.
Example: SELECT queen.renew_lease(lease_id, 300) FROM queen.pop(''orders'', ''billing'') LIMIT 1;';
REVOKE ALL ON FUNCTION queen.renew_lease(uuid, int) FROM PUBLIC;

-- functions/consume/renew_leases.sql

-- Extends leases to at least the given seconds from now. Returns the offsets of the messages that they still contain.
--
-- A consumer that processes several messages concurrently should stop each one that the result lacks: queen.cancel has
-- cancelled it, or its lease has ended.
--
-- In a parallel partition, the call does not wait for an open transaction that has acknowledged or cancelled a message,
-- or is moving its group. It then extends neither this message nor those that were popped with it, returns them with
-- their old expires_at, and sends a WARNING. No other consumer gets them while that transaction is open. Renew again
-- afterwards: if the lease has expired by then, they are delivered again.
--
-- Arguments:
--   lease_ids  The lease ids that queen.pop returned.
--   seconds    Number of seconds for which the leases must last from now on, 1 to 604800.
-- Result: One row for consecutive messages of a lease, with the offsets of the first and the last one. No row if the lease
--         has ended or expired.
-- Errors: 22023 (seconds is out of range).
-- Example: SELECT * FROM queen.renew_leases(ARRAY(SELECT lease_id FROM queen.pop('orders', 'billing') LIMIT 1), 300);
-- Tables: queen.cursor, queen.delivery, queen.ready (written).
-- Locks: In ordered partitions, the group's cursor (its position), until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.renew_leases(ARRAY[:id]);
CREATE FUNCTION queen.renew_leases(lease_ids uuid[], seconds int DEFAULT 60)
    RETURNS TABLE (lease_id uuid, partition_id uuid, first_offset bigint, last_offset bigint, expires_at timestamptz)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_renew_leases';

COMMENT ON FUNCTION queen.renew_leases(uuid[], int) IS
'Extends leases to at least the given seconds from now. Returns the offsets of the messages that they still contain.
Example: SELECT * FROM queen.renew_leases(ARRAY(SELECT lease_id FROM queen.pop(''orders'', ''billing'') LIMIT 1), 300);';
REVOKE ALL ON FUNCTION queen.renew_leases(uuid[], int) FROM PUBLIC;

-- functions/consume/wait.sql

-- Sleeps until a consumer group may find a message in a queue, or until timeout_ms milliseconds have passed.
-- Not allowed inside a transaction block.
--
-- It reserves nothing, so the next queen.pop finds no message if another consumer was faster. It is a procedure,
-- because a function would hold a snapshot while it sleeps, and so hold back vacuum. If the library is preloaded, a
-- commit wakes the call; otherwise it checks every 50 ms. It occupies its connection, also behind PgBouncer.
--
-- It creates neither queue nor group, but retention waits for the group.
-- For a new group, it records the time of the first
-- wait: a first pop with the mode new gets the messages since then. A standby or a read-only transaction records
-- nothing, and dropping the group or the queue deletes the record.
--
-- If no background worker runs, it also stores the tenant's due scheduled messages, as queen.run_timers does.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   ready           Only returns the result; the value that you pass is ignored.
-- Result: ready is true if there may be a message, and false after the timeout.
-- Errors: QN001 (invalid name); 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is
--         negative).
-- Example: CALL queen.wait('orders', 'billing', 5000);
-- Tables: queen.queue, queen.subscription, queen.ready, queen.cursor, queen.segment (read); queen.first_wait,
--         queen.group_activity (written, unless the transaction is read-only); those of queen.run_timers.
-- Locks: None while it sleeps.
-- Read-only: yes
-- Test: CALL queen.wait('orders', 'billing', 0);
CREATE PROCEDURE queen.wait(
    queue text,
    consumer_group text,
    timeout_ms int,
    INOUT ready boolean DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait';

COMMENT ON PROCEDURE queen.wait(text, text, int, boolean) IS
'Sleeps until a consumer group may find a message in a queue, or until timeout_ms milliseconds have passed.
Not allowed inside a transaction block.
Example: CALL queen.wait(''orders'', ''billing'', 5000);';
REVOKE ALL ON PROCEDURE queen.wait(text, text, int, boolean) FROM PUBLIC;

-- functions/consume/wait_any.sql

-- Sleeps until a consumer group may find a message in any of several queues, or until timeout_ms milliseconds have passed.
-- Returns the names of the queues. Not allowed inside a transaction block.
--
-- With this procedure, a worker of several queues needs only one waiting connection. In all other respects, the procedure
-- works like queen.wait.
--
-- Arguments:
--   queues          Names of the queues, at least one. They need not exist yet.
--   consumer_group  Name of the consumer group, the same in all queues.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   ready           Only returns the result; the value that you pass is ignored.
-- Result: ready has the names of the queues in which there may be a message, in the order of queues. ready is empty after
--         the timeout.
-- Errors: QN001 (invalid name); 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is
--         negative, or queues is NULL, is empty or contains NULL).
-- Example: CALL queen.wait_any('{orders,refunds}', 'billing', 5000);
-- Tables: queen.queue, queen.subscription, queen.ready, queen.cursor, queen.segment (read); queen.first_wait,
--         queen.group_activity (written, unless the transaction is read-only); those of queen.run_timers.
-- Locks: None while it sleeps.
-- Read-only: yes
-- Test: CALL queen.wait_any('{orders}', 'billing', 0);
CREATE PROCEDURE queen.wait_any(
    queues text[],
    consumer_group text,
    timeout_ms int,
    INOUT ready text[] DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_any';

COMMENT ON PROCEDURE queen.wait_any(text[], text, int, text[]) IS
'Sleeps until a consumer group may find a message in any of several queues, or until timeout_ms milliseconds have passed.
Returns the names of the queues. Not allowed inside a transaction block.
Example: CALL queen.wait_any(''{orders,refunds}'', ''billing'', 5000);';
REVOKE ALL ON PROCEDURE queen.wait_any(text[], text, int, text[]) FROM PUBLIC;

-- functions/outcomes/ack_with_result.sql

-- Completes one message, and stores its result in the same transaction, for queen.job_result.
--
-- A result is encrypted if its queue is, and ends with its message. If it has more than 65,536 bytes, is no JSON or cannot
-- be encrypted, the message is completed all the same, and the reader gets result_error. For many messages, use the key
-- jobResult of queen.ack_batch.
--
-- If a flow keeps the message as a member and stops on a failure, a result that is too long or no JSON makes it a dead letter instead.
-- That does not apply inside a transaction block, which may commit the job's work.
--
-- Arguments:
--   lease_id        The lease under which the message was delivered.
--   transaction_id  Transaction id of the message.
--   result          JSON text. Cast a value of the type json or jsonb with `::text`. NULL means JSON null.
-- Result: One row, as in queen.ack. If the call is refused, or the message was settled before, it stores nothing.
-- Errors: 22023 (an earlier message of its ordered partition is not settled); QN017 (the lease has this transaction id in
--         several partitions); QN011 (damaged segment).
-- Example: SELECT a.success FROM queen.pop('exports') m, queen.ack_with_result(m.lease_id, m.transaction_id, '{"rows": 7}') a;
-- Tables: Those of ack; queen.job_value (written).
-- Locks: Those of ack.
-- Read-only: no
-- Test: SELECT queen.ack_with_result(:id, 'a', '1');
CREATE FUNCTION queen.ack_with_result(lease_id uuid, transaction_id text, result text)
    RETURNS queen.ack_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_ack_with_result';

COMMENT ON FUNCTION queen.ack_with_result(uuid, text, text) IS
'Completes one message, and stores its result in the same transaction, for queen.job_result.
Example: SELECT a.success FROM queen.pop(''exports'') m, queen.ack_with_result(m.lease_id, m.transaction_id, ''{"rows": 7}'') a;';
REVOKE ALL ON FUNCTION queen.ack_with_result(uuid, text, text) FROM PUBLIC;

-- functions/outcomes/cancel_flow.sql

-- Cancels a flow whole: its last job, its unfinished members, and the flows among them. It then takes no more members.
--
-- Members are cancelled as by queen.cancel, for all groups that the flow waits for, and their dead letters are discarded. A flow that neither stops on a failure
-- nor keeps its members does not know their replays and older dead letters.
--
-- Arguments:
--   flow_id  As in queen.flow_members.
-- Result: {"cancelled", "left"}. A job counts once for each group, and so does an open dead letter. left counts those that go on, and a WARNING names them:
--         - ordered: they are in an ordered partition.
--         - busy: another transaction is changing them. Call again.
--         - dead: they are dead letters in a queue with requireDiscardApproval. Request their discard.
--         - duplicate: their push was a duplicate, or another push has replaced it, so the job is also somebody else's.
--         - noGroup: no group of the flow reads them yet.
-- Errors: 22023 (there is no such flow).
-- Example: SELECT queen.cancel_flow(queen.open_flow('reports', '{}'));
-- Tables: Those of cancel_jobs; queen.flow (written); queen.watched_job, queen.flow_member (read).
-- Locks: Those of cancel_jobs. The call waits for open transactions that have added members.
-- Read-only: no
-- Test: SELECT queen.cancel_flow(:flow_id);
CREATE FUNCTION queen.cancel_flow(
    flow_id uuid
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_cancel_flow';

COMMENT ON FUNCTION queen.cancel_flow(uuid) IS
'Cancels a flow whole: its last job, its unfinished members, and the flows among them. It then takes no more members.
Example: SELECT queen.cancel_flow(queen.open_flow(''reports'', ''{}''));';
REVOKE ALL ON FUNCTION queen.cancel_flow(uuid) FROM PUBLIC;

-- functions/outcomes/configure_flow.sql

-- Sets options of a flow that has no members yet. Returns its id.
--
-- Arguments:
--   flow_id          The id that queen.open_flow returned.
--   keep_members     Keep the outcome and the result of each member for queen.flow_members, whatever their queues' retention is.
--                    A member that is replayed before the flow ends counts as its replay does. False changes nothing.
--   stop_on_failure  False pushes the last job however the members have ended, as a report or a cleanup needs. True pushes it only if
--                    all members are completed, as in a new flow, and also turns keep_members on. NULL changes nothing.
-- Errors: 22023 (there is no such flow, or it has members or is sealed).
-- Example: SELECT queen.configure_flow(queen.open_flow('reports', '{}'), stop_on_failure => false);
-- Tables: queen.flow (written); queen.watched_job (read).
-- Locks: The flow, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.configure_flow(:flow_id);
CREATE FUNCTION queen.configure_flow(
    flow_id uuid,
    keep_members boolean DEFAULT false,
    stop_on_failure boolean DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_flow';

COMMENT ON FUNCTION queen.configure_flow(uuid, boolean, boolean) IS
'Sets options of a flow that has no members yet. Returns its id.
Example: SELECT queen.configure_flow(queen.open_flow(''reports'', ''{}''), stop_on_failure => false);';
REVOKE ALL ON FUNCTION queen.configure_flow(uuid, boolean, boolean) FROM PUBLIC;

-- functions/outcomes/flow_members.sql

-- Returns what became of each member of a flow with the option keep_members, in the order in which they were added.
--
-- A member that the flow has counted as completed stays so, also after a seek or the drop of its group, and only a later result replaces
-- its result. Other members show the present, so a later replay or seek changes them, although the counts of a finished flow stay.
-- The list lasts for seven days after the flow's end, and for as long as its last job is unfinished or an open dead letter.
--
-- Arguments:
--   flow_id   The id that queen.open_flow returned, or the message id of its last job, also after a replay.
--   redacted  As in queen.job_result.
-- Result: message_id and queue are those of the push. The other columns are as in queen.job_result, for the flow's groups.
-- Errors: 22023 (there is no such flow, or it does not keep its members); QN011 (damaged segment).
-- Example: SELECT outcome, result FROM queen.flow_members(queen.configure_flow(queen.open_flow('reports', '{}'), keep_members => true));
-- Tables: Those of job_result; queen.flow, queen.flow_member, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.flow_members(:flow_id);
CREATE FUNCTION queen.flow_members(
    flow_id uuid,
    redacted boolean DEFAULT false
)
    RETURNS TABLE (message_id uuid, queue text, state text, outcome text, result jsonb, result_text text, result_error text, error text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_flow_members';

COMMENT ON FUNCTION queen.flow_members(uuid, boolean) IS
'Returns what became of each member of a flow with the option keep_members, in the order in which they were added.
Example: SELECT outcome, result FROM queen.flow_members(queen.configure_flow(queen.open_flow(''reports'', ''{}''), keep_members => true));';
REVOKE ALL ON FUNCTION queen.flow_members(uuid, boolean) FROM PUBLIC;

-- functions/outcomes/flow_state.sql

-- Returns the state and the counts of one flow, as in the view queen.flows, or no row.
--
-- Arguments:
--   id  The id that queen.open_flow returned.
-- Example: SELECT s.state, s.total, s.unfinished FROM queen.open_flow('reports', '{}') f, queen.flow_state(f) s;
-- Tables: queen.flow, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.flow_state(:flow_id);
CREATE FUNCTION queen.flow_state(id uuid)
    RETURNS TABLE (flow_id uuid, name text, queue text, parent_id uuid, state text, total bigint, unfinished bigint,
                   completed bigint, dead bigint, cancelled bigint, skipped bigint, expired bigint, settled bigint,
                   created_at timestamptz, sealed_at timestamptz, ended_at timestamptz)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_flow_state';

COMMENT ON FUNCTION queen.flow_state(uuid) IS
'Returns the state and the counts of one flow, as in the view queen.flows, or no row.
Example: SELECT s.state, s.total, s.unfinished FROM queen.open_flow(''reports'', ''{}'') f, queen.flow_state(f) s;';
REVOKE ALL ON FUNCTION queen.flow_state(uuid) FROM PUBLIC;

-- functions/outcomes/job_result.sql

-- Returns what became of a job: its state, outcome, result, progress and last error.
--
-- It writes nothing, and works on a standby. The id leads to the message that does the job: the original of a duplicate,
-- the timer that has replaced a scheduled one, or the replay or repair of a dead letter.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned, or the id of a flow for its last job.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__ if the queue has it. Otherwise the job has ended when
--                   all its groups have settled it, and the worst outcome counts. For a group that does not exist, the job waits.
--   redacted        If true, redact result, progress and payload as queen.messages does.
-- Result: One row.
--         - state: scheduled, waiting, running, ended, or unknown if the queue has no such message. That is also so before
--           another transaction's push has committed, and after retention.
--         - outcome: for a job that has ended, completed, cancelled, skipped, expired, dead, or settled if queen does not
--           know. ended_by names who has cancelled or skipped it.
--         - result, result_text: what the consumer has stored with the completion. result is NULL if jsonb cannot hold it.
--         - result_error: why a job that was meant to have a result has none.
--         - progress: the last value of queen.set_progress.
--         - error: the last failure of a job that is retried, or that of its dead letter.
--         - attempts, started_at, ended_at: NULL where queen does not know, as for a job that was completed without a result.
--         - payload_text, traceback: only if the job was pushed with the header "x-show-payload": true. If a traceback is
--           hidden, so are the lines of error from "caused by: " on.
-- Errors: QN001 (invalid name); QN011 (damaged segment).
-- Example: SELECT r.state, r.outcome, r.result FROM queen.push('exports', '{}') p, queen.job_result('exports', p.message_id) r;
-- Tables: Those of job_state; queen.outcome, queen.job_value, queen.failed_attempt, queen.cancelled_timer, queen.kept_outcome (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job_result('nowhere', :id);
CREATE FUNCTION queen.job_result(
    queue text,
    message_id uuid,
    consumer_group text DEFAULT NULL,
    redacted boolean DEFAULT false,
    OUT state text, OUT outcome text, OUT result jsonb, OUT result_text text, OUT result_error text, OUT progress jsonb,
    OUT error text, OUT attempts int, OUT enqueued_at timestamptz, OUT started_at timestamptz, OUT ended_at timestamptz,
    OUT ended_by text, OUT payload_text text, OUT traceback text
)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_job_result';

COMMENT ON FUNCTION queen.job_result(text, uuid, text, boolean) IS
'Returns what became of a job: its state, outcome, result, progress and last error.
Example: SELECT r.state, r.outcome, r.result FROM queen.push(''exports'', ''{}'') p, queen.job_result(''exports'', p.message_id) r;';
REVOKE ALL ON FUNCTION queen.job_result(text, uuid, text, boolean) FROM PUBLIC;

-- functions/outcomes/open_flow.sql

-- Opens a flow: a set of jobs, and a last job that is pushed exactly once when all of them are completed. Returns its id.
--
-- While a member is a dead letter, the flow waits for its replay. If a member cannot be completed any more, the last job is cancelled.
--
-- The arguments describe the last job. Choose options with queen.configure_flow, add members with queen.push_to_flow, then call queen.seal_flow. The id is also the
-- message id of the last job, for queen.job_result, queen.wait_job and queen.cancel. That job gets the header
-- x-queen-flow-counts: {"total", "completed", "dead", "cancelled", "skipped", "expired", "settled"}.
--
-- Arguments:
--   queue           Queue of the last job. Dropping it cancels that job.
--   payload         Any JSON value.
--   partition       Partition name.
--   headers         A JSON object.
--   name            A text for people, up to 255 characters.
--   parent          Another flow, of which the last job is a member.
--   consumer_group  A member has ended when this group has settled it. NULL means all groups that read its partition, and
--                   the worst outcome counts.
-- Errors: Those of push for the message; 22023 (there is no such parent); QN031 (the parent has finished).
-- Example: SELECT queen.seal_flow(queen.open_flow('reports', '{"job_type": "summary", "payload": {}}', name => 'December'));
-- Tables: queen.flow, queen.flow_member, queen.watched_job (written); queen.queue (read).
-- Locks: The parent does not finish before the transaction ends.
-- Read-only: no
-- Test: SELECT queen.open_flow('last', '1');
CREATE FUNCTION queen.open_flow(
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    headers jsonb DEFAULT NULL,
    name text DEFAULT NULL,
    parent uuid DEFAULT NULL,
    consumer_group text DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_open_flow';

COMMENT ON FUNCTION queen.open_flow(text, jsonb, text, jsonb, text, uuid, text) IS
'Opens a flow: a set of jobs, and a last job that is pushed exactly once when all of them are completed. Returns its id.
Example: SELECT queen.seal_flow(queen.open_flow(''reports'', ''{"job_type": "summary", "payload": {}}'', name => ''December''));';
REVOKE ALL ON FUNCTION queen.open_flow(text, jsonb, text, jsonb, text, uuid, text) FROM PUBLIC;

-- functions/outcomes/push_to_flow.sql

-- Pushes a message as queen.push does, as a member of a flow.
--
-- The message gets the header x-queen-flow with the flow's id. Its consumer can add members until it has acknowledged the
-- message, or in the same transaction. Each call adds one member. For a duplicate, the flow waits for the original. For many
-- members, use the key flowId of queen.push_items.
--
-- Arguments:
--   flow_id         The id that queen.open_flow returned.
--   queue           Any queue of this database.
--   payload         As in queen.push.
--   partition       As in queen.push.
--   transaction_id  As in queen.push.
--   trace_id        As in queen.push.
--   headers         As in queen.push.
--   delay           As in queen.push.
--   deliver_at      As in queen.push.
--   timer_key       As in queen.push. If a later push replaces the member, the flow waits for that message.
--   unique_until    As in queen.push.
-- Result: One row, as in queen.push.
-- Errors: Those of push; 22023 (there is no such flow); QN031 (it has finished).
-- Example: SELECT p.status, queen.seal_flow(f) FROM queen.open_flow('reports', '{}') f, queen.push_to_flow(f, 'pages', '{"page": 1}') p;
-- Tables: Those of push; queen.flow (read); queen.flow_member, queen.watched_job (written).
-- Locks: Those of push. The flow does not finish before the transaction ends. Others can add members meanwhile.
-- Read-only: no
-- Test: SELECT queen.push_to_flow(:flow_id, 'member', '1');
CREATE FUNCTION queen.push_to_flow(
    flow_id uuid,
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    transaction_id text DEFAULT NULL,
    trace_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL,
    delay interval DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL,
    timer_key text DEFAULT NULL,
    unique_until text DEFAULT NULL
)
    RETURNS queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_push_to_flow';

COMMENT ON FUNCTION queen.push_to_flow(uuid, text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) IS
'Pushes a message as queen.push does, as a member of a flow.
Example: SELECT p.status, queen.seal_flow(f) FROM queen.open_flow(''reports'', ''{}'') f, queen.push_to_flow(f, ''pages'', ''{"page": 1}'') p;';
REVOKE ALL ON FUNCTION queen.push_to_flow(uuid, text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) FROM PUBLIC;

-- functions/outcomes/seal_flow.sql

-- Lets a flow finish when all its members have ended. Returns false if it was sealed before.
--
-- Whatever stores scheduled messages also counts the members, and pushes the last job: see queen.run_timers.
--
-- Arguments:
--   flow_id  The id that queen.open_flow returned.
-- Errors: 22023 (there is no such flow). In REPEATABLE READ, 40001 if its members were counted since the snapshot.
-- Example: SELECT queen.seal_flow(queen.open_flow('reports', '{}'));
-- Tables: queen.flow (written).
-- Locks: The flow is not counted until the transaction ends. Others can add members meanwhile.
-- Read-only: no
-- Test: SELECT queen.seal_flow(:flow_id);
CREATE FUNCTION queen.seal_flow(flow_id uuid)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_seal_flow';

COMMENT ON FUNCTION queen.seal_flow(uuid) IS
'Lets a flow finish when all its members have ended. Returns false if it was sealed before.
Example: SELECT queen.seal_flow(queen.open_flow(''reports'', ''{}''));';
REVOKE ALL ON FUNCTION queen.seal_flow(uuid) FROM PUBLIC;

-- functions/outcomes/set_progress.sql

-- Replaces the progress of a leased message, for queen.job_result. Returns false if the lease has ended or lacks the message.
--
-- Readers see it after the commit, so call it outside the transaction of the job's work. It stays through retries, is
-- encrypted if its queue is, and ends with its message. A crash can lose the last value. It does not renew the lease.
--
-- Arguments:
--   lease_id        The lease under which the message was delivered.
--   transaction_id  Transaction id of the message.
--   progress        Any JSON of at most 65,536 bytes.
-- Errors: QN002 (progress is NULL); QN003 (it is too large); QN009, QN010 (the queue is encrypted and there is no valid
--         encryption key); QN017 (the lease has this transaction id in several partitions).
-- Example: SELECT queen.set_progress(lease_id, transaction_id, '{"percent": 40}') FROM queen.pop('exports');
-- Tables: queen.cursor, queen.delivery, queen.segment (read); queen.job_value (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
-- Test: SELECT queen.set_progress(:id, 'a', '1');
CREATE FUNCTION queen.set_progress(lease_id uuid, transaction_id text, progress jsonb)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_set_progress';

COMMENT ON FUNCTION queen.set_progress(uuid, text, jsonb) IS
'Replaces the progress of a leased message, for queen.job_result. Returns false if the lease has ended or lacks the message.
Example: SELECT queen.set_progress(lease_id, transaction_id, ''{"percent": 40}'') FROM queen.pop(''exports'');';
REVOKE ALL ON FUNCTION queen.set_progress(uuid, text, jsonb) FROM PUBLIC;

-- functions/outcomes/wait_job.sql

-- Sleeps until a job has ended, or until timeout_ms milliseconds have passed. Not allowed inside a transaction block.
--
-- Then read the outcome with queen.job_result. The call looks again after a tenth of the time that it has waited, and at
-- least four times a second. It holds no snapshot while it sleeps, but occupies its connection.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned, or the id of a flow for its last job.
--   timeout_ms      Sleep at most this many milliseconds. 0 checks once and returns.
--   consumer_group  As in queen.job_result.
--   state           Only returns the result; the value that you pass is ignored.
-- Result: state is that of queen.job_result. The call returns immediately if that is ended or unknown.
-- Errors: Those of job_result; 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative).
-- Example: CALL queen.wait_job('exports', '00000000-0000-0000-0000-000000000000', 5000);
-- Tables: Those of job_result.
-- Locks: None.
-- Read-only: yes
-- Test: CALL queen.wait_job('nowhere', :id, 0);
CREATE PROCEDURE queen.wait_job(
    queue text,
    message_id uuid,
    timeout_ms int DEFAULT 30000,
    consumer_group text DEFAULT NULL,
    INOUT state text DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_job';

COMMENT ON PROCEDURE queen.wait_job(text, uuid, int, text, text) IS
'Sleeps until a job has ended, or until timeout_ms milliseconds have passed. Not allowed inside a transaction block.
Example: CALL queen.wait_job(''exports'', ''00000000-0000-0000-0000-000000000000'', 5000);';
REVOKE ALL ON PROCEDURE queen.wait_job(text, uuid, int, text, text) FROM PUBLIC;

-- functions/inspect/backlog.sql

-- Counts the messages that one consumer group still has to process, for example for an autoscaler.
--
-- If the group does not exist yet, all stored messages count as pending and due, so that its first worker gets started.
-- A missing queue has no messages. Scheduled messages count once their time has come.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
-- Result: pending messages wait, and processing ones are leased. due leaves out the pending ones that wait for a retry or
--         for delayedProcessing, as in queen.depths.
-- Errors: QN001 (invalid name).
-- Example: SELECT * FROM queen.backlog('orders', 'billing');
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.backlog(
    queue text,
    consumer_group text DEFAULT NULL,
    OUT pending bigint, OUT due bigint, OUT processing bigint
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_backlog';

COMMENT ON FUNCTION queen.backlog(text, text) IS
'Counts the messages that one consumer group still has to process, for example for an autoscaler.
Example: SELECT * FROM queen.backlog(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.backlog(text, text) FROM PUBLIC;

-- functions/inspect/blocking_transactions.sql

-- Lists the transactions that have been open for a minute and hold up messages, each with the statement that ends it.
--
-- The client of such a transaction has usually vanished or hangs. A transaction is listed in three cases, of which the
-- last two have no queue, and only the default tenant gets them:
--
-- - It holds messages whose lease has ended.
-- - It has used queen, and another session that uses queen waits for its locks.
-- - It has called begin_once or process_once, and has been idle for a minute, and since before any live lease began. So
--   it belongs to a handler that has lost its lease.
--
-- Result: The oldest first. pid is NULL for a prepared transaction. since is when it began or was prepared. waiting is the
--         number of sessions that wait for it. statement rolls it back, and does nothing to a later transaction of the
--         same session. It needs a superuser, the transaction's own login or, for a session, pg_signal_backend.
-- Errors: None.
-- Example: SELECT pid, login, since, queue, statement FROM queen.blocking_transactions();
-- Tables: pg_stat_activity, pg_prepared_xacts and pg_locks; queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_stats since 0.5.0
CREATE FUNCTION queen.blocking_transactions()
    RETURNS TABLE (pid int, login text, since timestamptz, queue text, consumer_group text, waiting bigint, statement text)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER PARALLEL UNSAFE COST 1000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    long_ago constant timestamptz := clock_timestamp() - interval '1 minute';
    is_default_tenant constant boolean := queen.current_tenant() = '00000000-0000-0000-0000-000000000001';
BEGIN
    RETURN QUERY
    WITH old(pid, transaction, login, since, idle_since, statement) AS MATERIALIZED (
        SELECT a.pid, a.backend_xid, a.usename, a.xact_start, CASE a.state WHEN 'idle in transaction' THEN a.state_change END,
               -- Every login sees backend_xid, so one without the right gets an error instead of no row.
               format('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = %s AND backend_xid %s;',
                      a.pid, coalesce('= ' || quote_literal(a.backend_xid), 'IS NULL'))
          FROM pg_stat_activity a
         WHERE a.datname = current_database() AND a.backend_type = 'client backend' AND a.xact_start < long_ago
           AND a.pid <> pg_backend_pid()
         UNION ALL
        SELECT NULL, p.transaction, p.owner, p.prepared, NULL, format('ROLLBACK PREPARED %L;', p.gid)
          FROM pg_prepared_xacts p WHERE p.database = current_database() AND p.prepared < long_ago),
    -- The rest is read only if there is an old transaction.
    held AS MATERIALIZED (SELECT l.* FROM pg_locks l WHERE EXISTS (SELECT FROM old)),
    -- A prepared transaction has no pid, so the lock on its own id tells which other locks it has.
    user_of_queen AS MATERIALIZED (
        SELECT l.virtualtransaction, l.pid, array_agg(l.transactionid::text) FILTER (WHERE l.granted) AS transactions,
               bool_or(NOT l.granted) AS waits,
               bool_or(c.oid = 'queen.processed_in_group'::regclass AND l.mode = 'RowExclusiveLock') AS is_handler
          FROM held l LEFT JOIN pg_class c
            ON c.oid = l.relation AND l.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
         GROUP BY 1, 2 HAVING bool_or(c.relnamespace = 'queen'::regnamespace)),
    suspect AS MATERIALIZED (
        SELECT o.*, u.waits, u.is_handler,
               (SELECT count(DISTINCT w.pid)
                  FROM held w JOIN user_of_queen waiter ON waiter.pid = w.pid
                  JOIN held h ON h.virtualtransaction = u.virtualtransaction AND h.granted
                   AND (h.locktype, h.database, h.relation, h.transactionid, h.virtualxid, h.classid, h.objid)::text
                     = (w.locktype, w.database, w.relation, w.transactionid, w.virtualxid, w.classid, w.objid)::text
                 WHERE NOT w.granted AND coalesce(o.pid, 0) = ANY (pg_blocking_pids(w.pid))) AS waiting
          FROM old o JOIN user_of_queen u ON u.pid = o.pid OR u.pid IS NULL AND o.transaction::text = ANY (u.transactions)),
    overdue AS MATERIALIZED (SELECT l.* FROM queen.overdue_leases() l WHERE EXISTS (SELECT FROM suspect))
    SELECT s.pid, s.login::text COLLATE "default", s.since, l.queue, l.consumer_group, s.waiting, s.statement
      FROM suspect s LEFT JOIN overdue l ON l.transaction::text = s.transaction::text
     WHERE l.queue IS NOT NULL OR is_default_tenant AND NOT s.waits
       AND (s.waiting > 0 OR s.is_handler AND s.idle_since < long_ago
                             AND s.idle_since < (SELECT coalesce(queen.oldest_live_lease(), 'infinity')))
     ORDER BY s.since, s.pid, l.queue, l.consumer_group;
END
$$;

COMMENT ON FUNCTION queen.blocking_transactions() IS
'Lists the transactions that have been open for a minute and hold up messages, each with the statement that ends it.
Example: SELECT pid, login, since, queue, statement FROM queen.blocking_transactions();';
REVOKE ALL ON FUNCTION queen.blocking_transactions() FROM PUBLIC;

-- functions/inspect/count_jobs.sql

-- Counts the jobs that queen.list_jobs finds, by state.
--
-- Arguments:
--   filter    As in queen.list_jobs.
--   max_ms    Stop after this many milliseconds. NULL means no limit.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"scheduled", "waiting", "running", "retrying", "total", "isComplete"}. If the time was not enough, isComplete is
--         false, and there may be more jobs in each state.
-- Errors: Those of list_jobs.
-- Example: SELECT queen.count_jobs('{"queue": "emails", "job": "send_email"}');
-- Tables: Those of list_jobs.
-- Locks: None.
-- Read-only: yes
-- Inherits: jobs since 0.3.0
CREATE FUNCTION queen.count_jobs(
    filter jsonb,
    max_ms int DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_count_jobs';

COMMENT ON FUNCTION queen.count_jobs(jsonb, int, boolean) IS
'Counts the jobs that queen.list_jobs finds, by state.
Example: SELECT queen.count_jobs(''{"queue": "emails", "job": "send_email"}'');';
REVOKE ALL ON FUNCTION queen.count_jobs(jsonb, int, boolean) FROM PUBLIC;

-- functions/inspect/depths.sql

-- Counts the messages of all queues (consumer_group is NULL) and of all consumer groups by state.
--
-- The counts are exact, and idle partitions cost nothing. The function reads a partition only if it was written since
-- housekeeping last summarized it, if a group may have unsettled messages in it, or if a group that pops only by partition
-- name reads it. It reads each once for all groups, so it costs less than the views queues and consumer_groups together.
-- It always sees the latest committed state, even in a REPEATABLE READ transaction.
--
-- Result: One row for each queue of the current tenant, with consumer_group NULL, and one for each group of a queue.
--         The counts are the same as in the views. partitions_pending counts partitions with a pending message, and
--         partitions_with_messages counts partitions with a stored message.
--         The last seven columns are NULL without a group:
--         - due: the pending messages that are not in a pause before their retry, within delayedProcessing, or of a key that is
--           paused or at its rate.
--         - due_since: since when the oldest of them has been due.
--         - reason: why messages wait, as in queen.status.
--         - workers: the rows of queen.workers that are alive and not wholly stuck, and have this group and queue.
--         - failing: unsettled messages that have failed, whether they rest, are due or run again, unless they were deferred since.
--         - failing_since: the first failure among them.
--         - retries: a counter of the failures after which a message was to be retried. It starts at 0 with PostgreSQL, and
--           includes transactions that were rolled back. NULL if queen is not preloaded.
-- Example: SELECT queue, pending FROM queen.depths() WHERE consumer_group IS NULL;
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.ready, queen.queue_summary, queen.partition_summary, queen.changed_partition, queen.worker_report (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: queues since 0.1.0
CREATE FUNCTION queen.depths(OUT queue text, OUT consumer_group text, OUT partitions bigint, OUT messages bigint, OUT pending bigint,
                             OUT processing bigint, OUT oldest_pending_at timestamptz, OUT partitions_with_lag bigint,
                             OUT total_lag bigint, OUT oldest_unsettled_at timestamptz, OUT active_leases bigint,
                             OUT leased_partitions bigint, OUT settled bigint, OUT partitions_pending bigint,
                             OUT partitions_with_messages bigint, OUT due bigint, OUT due_since timestamptz, OUT reason text,
                             OUT workers int, OUT failing bigint, OUT failing_since timestamptz, OUT retries bigint)
    RETURNS SETOF record
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_depths';

COMMENT ON FUNCTION queen.depths() IS
'Counts the messages of all queues (consumer_group is NULL) and of all consumer groups by state.
Example: SELECT queue, pending FROM queen.depths() WHERE consumer_group IS NULL;';
REVOKE ALL ON FUNCTION queen.depths() FROM PUBLIC;

-- functions/inspect/disk_space.sql

-- Returns the free space of the disk that stores the messages.
--
-- Result: One row, or none if the file system does not tell its size. level is low if less
--         than queen.low_disk_percent of the disk is free, critical below a third of that, and otherwise ok. A disk of more
--         than 500 GB counts as 500 GB there. severity is that of the problem disk_low in queen.status, or NULL.
-- Errors: None.
-- Example: SELECT pg_size_pretty(free_bytes), level FROM queen.disk_space();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_stats since 0.5.0
-- Test: SELECT queen.disk_space();
CREATE FUNCTION queen.disk_space()
    RETURNS TABLE (free_bytes bigint, total_bytes bigint, level text, severity text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_disk_space';

COMMENT ON FUNCTION queen.disk_space() IS
'Returns the free space of the disk that stores the messages.
Example: SELECT pg_size_pretty(free_bytes), level FROM queen.disk_space();';
REVOKE ALL ON FUNCTION queen.disk_space() FROM PUBLIC;

-- functions/inspect/find_messages.sql

-- Finds stored messages by their transaction id or message id, in all partitions. messages_at returns the messages.
--
-- It looks first in the partition that a message id points to, then in those that were just written, and then in the
-- others, newest first. Any of them may have the text as a transaction id, so that last step takes longer with many keys.
--
-- Arguments:
--   id        Transaction id or message id. It is also found with outer spaces, and a UUID in any spelling.
--   queue     Search only this queue.
--   max_rows  Return at most this many messages, the newest ones.
--   max_ms    Stop after this many milliseconds.
-- Result: partition_ids and offsets of the messages, for queen.messages_at. complete is false if the time was not enough for
--         all partitions.
-- Errors: 22023 (negative max_rows or max_ms); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.find_messages('order-1') f, queen.messages_at(f.partition_ids, f.offsets) m;
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.transaction_id, queen.segment, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.find_messages('a');
CREATE FUNCTION queen.find_messages(
    id text,
    queue text DEFAULT NULL,
    max_rows int DEFAULT 20,
    max_ms int DEFAULT 2000,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT complete boolean
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_find_messages';

COMMENT ON FUNCTION queen.find_messages(text, text, int, int) IS
'Finds stored messages by their transaction id or message id, in all partitions. messages_at returns the messages.
Example: SELECT m.* FROM queen.find_messages(''order-1'') f, queen.messages_at(f.partition_ids, f.offsets) m;';
REVOKE ALL ON FUNCTION queen.find_messages(text, text, int, int) FROM PUBLIC;

-- functions/inspect/job.sql

-- Returns one scheduled or stored message by its id, with its payload and its state in each group.
--
-- Arguments:
--   queue       Queue name.
--   message_id  The message_id that queen.push returned. If that message is gone, it leads on as in queen.job_result.
--   redacted    If true, redact the message as queen.messages does.
-- Result: {"queue", "partition", "partitionId", "offset", "messageId", "transactionId", "jobType", "payloadText",
--         "payloadBytes", "headers", "redacted", "encrypted", "jobs"}, or NULL if the queue has no such message.
--         - payloadText: at most the first 256000 characters of the payload.
--         - jobs: an entry for each group, as in queen.list_jobs, but without arguments and progress. Empty if it waits for its
--           first delivery, or is settled.
-- Errors: 22023 (queue or message_id is NULL); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT queen.job('orders', message_id) FROM queen.messages('orders', max_rows => 1);
-- Tables: Those of list_jobs; queen.transaction_id (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.job('orders', :id);
CREATE FUNCTION queen.job(queue text, message_id uuid, redacted boolean DEFAULT false)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    -- `IS NOT DISTINCT FROM` keeps the planner from reading all timers of the queue through the primary key.
    key     constant text := (SELECT t.timer_key FROM queen.timer t
                               WHERE t.message_id = $2 AND (t.tenant, t.queue) IS NOT DISTINCT FROM (queen.current_tenant(), $1)
                                 AND t.cron IS NULL LIMIT 1);
    message queen.stored_message;
    entries queen.job_entry[];
BEGIN
    IF key IS NOT NULL THEN
        message := queen.timer($1, key, $3);
        entries := ARRAY(SELECT j FROM queen.scheduled_job($1, key, $3) j);
    ELSE
        SELECT m.* INTO message
          FROM queen.locate_message($1, $2) l CROSS JOIN queen.messages_at(ARRAY[l.partition_id], ARRAY[l.at_offset], $3) m;
        IF NOT FOUND THEN
            RETURN (SELECT queen.job(r.in_queue, r.as_message, $3) FROM queen.resolve_job($1, $2) r WHERE r.as_message <> $2);
        END IF;
        entries := ARRAY(SELECT j FROM queen.received_jobs(NULL, $1, NULL, message.partition_id, message."offset", redacted => $3) j
                          ORDER BY j.consumer_group COLLATE "C");
    END IF;
    RETURN json_build_object(
        'queue', message.queue, 'partition', message.partition, 'partitionId', message.partition_id, 'offset', message."offset",
        'messageId', message.message_id, 'transactionId', message.transaction_id,
        'jobType', coalesce((entries[1]).job_type, queen.job_type_of(message.payload)),
        'payloadText', left(message.payload_text, 256000), 'payloadBytes', message.payload_bytes, 'headers', message.headers,
        'redacted', message.is_redacted, 'encrypted', message.is_encrypted,
        'jobs', (SELECT coalesce(json_agg(queen.job_with_reason(e)), '[]') FROM unnest(entries) e));
END
$$;

COMMENT ON FUNCTION queen.job(text, uuid, boolean) IS
'Returns one scheduled or stored message by its id, with its payload and its state in each group.
Example: SELECT queen.job(''orders'', message_id) FROM queen.messages(''orders'', max_rows => 1);';
REVOKE ALL ON FUNCTION queen.job(text, uuid, boolean) FROM PUBLIC;

-- functions/inspect/job_counts.sql

-- Counts the scheduled, running and retrying messages quickly. It stops at 10000 scheduled ones.
--
-- For a filter, or to count waiting jobs too, use queen.count_jobs.
--
-- Arguments:
--   queue           Only this queue.
--   consumer_group  Only this group. Scheduled messages are for all groups.
-- Result: One row. A message counts once for each group that runs or retries it.
-- Errors: None.
-- Example: SELECT * FROM queen.job_counts('orders');
-- Tables: Those of depths; queen.timer (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.job_counts(queue text DEFAULT NULL, consumer_group text DEFAULT NULL,
                                 OUT scheduled bigint, OUT running bigint, OUT retrying bigint)
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    scheduled := (SELECT least(count(*), 10000) FROM queen.next_timers($1, NULL, 10000));
    SELECT coalesce(sum(r.last_offset - r.first_offset + 1) FILTER (WHERE r.running_since IS NOT NULL), 0),
           coalesce(sum(r.last_offset - r.first_offset + 1) FILTER (WHERE r.running_since IS NULL), 0)
      INTO running, retrying
      FROM queen.received_ranges($1, $2, NULL) r;
END
$$;

COMMENT ON FUNCTION queen.job_counts(text, text) IS
'Counts the scheduled, running and retrying messages quickly. It stops at 10000 scheduled ones.
Example: SELECT * FROM queen.job_counts(''orders'');';
REVOKE ALL ON FUNCTION queen.job_counts(text, text) FROM PUBLIC;

-- functions/inspect/list_jobs.sql

-- Lists the running, retrying, waiting and scheduled jobs that match a filter, in this order.
-- A running job names its worker.
--
-- A stored message is one job for each group that has not settled it, or one without a group if none reads its partition.
-- A job is retrying from the end of an attempt that has not settled it until its next delivery. In an ordered partition,
-- that is only the first message. Running jobs are sorted by runningSince, retrying and scheduled ones by dueAt.
-- A job whose pop is not committed has its previous state. A page can be short or empty although next is set.
--
-- Arguments:
--   filter    A JSON object whose keys must all match. Null, blank and unknown ones are refused.
--             - queue, consumerGroup, partition: names. As in a push, partition can be an integer. Scheduled jobs are for all groups.
--             - state: scheduled, waiting, running or retrying, or a list of them.
--             - job: the payload's job_type, or the job that the last failure has named.
--             - text: plain text in the payload, also in its keys, in any letter case.
--             - from, to: stored at or after from, and before to. For a scheduled job, the time of its push counts.
--             - flowId: the members of this flow.
--             - upToOffset: the message at this offset, and those that its group gets before it. It needs queue and partition.
--   after     The value of next from the previous page.
--   max_rows  Return at most this many jobs, from 1 to 10000.
--   max_ms    Stop searching after this many milliseconds. Finding the first page of running or retrying jobs does not count.
--   redacted  If true, search and show the payloads as queen.messages redacts them.
-- Result: {"jobs", "next", "searched"}.
--         - jobs: each has "state", "queue", "group", "partition", "partitionId", "offset", "messageId", "transactionId",
--           "timerKey", "jobType", "attempt", "error", "traceback", "failedAt", "dueAt", "runningSince", "leaseExpiresAt",
--           "worker" and "ordered", and the first 500 characters of its payload (arguments) and, while it runs, of its
--           progress. A retrying job has "waitReason" if a consumer has given it back with a text, but without a failure.
--           Until the job fails, that is also its error. A restore loses error, traceback and failedAt.
--           A waiting or retrying job has "heldBy" while its key is paused (key_pause) or at its rate (key_rate_limit). dueAt is
--           then when the key continues, and waitReason is the text of the pause.
--         - next: null if the search has reached its end.
--         - searched: how many jobs the call has read.
-- Errors: 22023 (invalid filter, after, max_rows or max_ms); 22007 (invalid time); QN001 (invalid name); QN011 (damaged
--         segment); QN012 (unknown segment format); QN010 (job or text must read a payload whose key is missing or invalid).
-- Example: SELECT queen.list_jobs('{"queue": "emails", "text": "ada@example.com"}');
-- Tables: Those of depths and messages_at; queen.timer, queen.failed_attempt, queen.wait_reason, queen.worker_report (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: jobs since 0.3.0
CREATE FUNCTION queen.list_jobs(
    filter jsonb,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    max_ms int DEFAULT 2000,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_list_jobs';

COMMENT ON FUNCTION queen.list_jobs(jsonb, text, int, int, boolean) IS
'Lists the running, retrying, waiting and scheduled jobs that match a filter, in this order.
A running job names its worker.
Example: SELECT queen.list_jobs(''{"queue": "emails", "text": "ada@example.com"}'');';
REVOKE ALL ON FUNCTION queen.list_jobs(jsonb, text, int, int, boolean) FROM PUBLIC;

-- functions/inspect/message.sql

-- Returns one stored message by its transaction id, or NULL if it does not exist.
--
-- If several messages have this transaction id, the function returns the newest message.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   jsonb_payload   If false, the column payload is NULL. payload_text always has the payload.
--   redacted        If true, redact the message as queen.messages does.
-- Result: The message, as in queen.messages. NULL if the message does not exist.
-- Errors: QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT (queen.message(partition_id, 'order-1')).* FROM queen.partitions WHERE queue = 'orders';
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.transaction_id, queen.subscription,
--         queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.message(:id, 'a');
CREATE FUNCTION queen.message(partition_id uuid, transaction_id text, jsonb_payload boolean DEFAULT true,
                              redacted boolean DEFAULT false)
    RETURNS queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_message';

COMMENT ON FUNCTION queen.message(uuid, text, boolean, boolean) IS
'Returns one stored message by its transaction id, or NULL if it does not exist.
Example: SELECT (queen.message(partition_id, ''order-1'')).* FROM queen.partitions WHERE queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.message(uuid, text, boolean, boolean) FROM PUBLIC;

-- functions/inspect/messages.sql

-- Lists stored messages with their payloads, newest first, without consuming them.
--
-- It returns all stored messages, consumed or not. Its cost grows with the messages that it reads, with the partitions
-- that were written in about the last minute, and with those that have messages on both sides of "to" or after. With status,
-- it also visits the partitions that have a backlog or dead letters. For pending, it may visit all if a group pops only
-- by partition name.
--
-- Arguments:
--   queue              Return only messages of this queue.
--   partition          Return only messages of partitions with this name.
--   "from"             Return only messages stored at or after this time.
--   "to"               Return only messages stored before this time.
--   status             Return only messages with this status: pending, processing, completed or dead_letter. A message
--                      is completed when all named groups have settled it, including those that an open transaction is
--                      creating. __QUEUE_MODE__ counts only if there is no named group.
--   max_rows           Return at most this many rows. NULL means all. If the default limit leaves out messages, a
--                      NOTICE says so.
--   skip               Skip this many rows first.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload. The value false saves
--                      time and memory, because the payload is not converted to jsonb.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
--   partition_ids      Return only messages of the partitions with these ids. The cost does not depend on the number of
--                      other partitions in the queue.
--   redacted           If true, redact the payload and the headers as in dead letters of the queue, if its option
--                      deadLetterPayload is redact or encrypt.
--   after              Return only the messages that come after this one in the list: its page_cursor.
--   payload_chars      Return at most this many characters of each payload. If a payload is cut, the column payload is NULL.
--                      payload_bytes is the length of the whole payload.
-- Result: One row for each message.
-- Errors: 22023 (unknown status, or invalid after, or negative max_rows, skip, max_payload_bytes or payload_chars); QN011 (damaged segment); QN012
--         (unknown segment format).
-- Example: SELECT * FROM queen.messages('orders', "from" => now() - interval '1 hour') WHERE payload @> '{"id": 1}';
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.messages();
CREATE FUNCTION queen.messages(
    queue text DEFAULT NULL,
    partition text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    status text DEFAULT NULL,
    max_rows int DEFAULT 200,
    skip int DEFAULT 0,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL,
    partition_ids uuid[] DEFAULT NULL,
    redacted boolean DEFAULT false,
    after text DEFAULT NULL,
    payload_chars int DEFAULT NULL
)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 200
    AS 'MODULE_PATHNAME', 'queen_messages';

COMMENT ON FUNCTION queen.messages(text, text, timestamptz, timestamptz, text, int, int, boolean, int, uuid[], boolean, text, int) IS
'Lists stored messages with their payloads, newest first, without consuming them.
Example: SELECT * FROM queen.messages(''orders'', "from" => now() - interval ''1 hour'') WHERE payload @> ''{"id": 1}'';';
REVOKE ALL ON FUNCTION queen.messages(text, text, timestamptz, timestamptz, text, int, int, boolean, int, uuid[], boolean, text, int) FROM PUBLIC;

-- functions/inspect/messages_at.sql

-- Returns the messages with these partition ids and offsets, without consuming them.
--
-- Use this function to read the messages that queen.search_messages, queen.find_messages or queen.tail_messages has found.
--
-- Arguments:
--   partition_ids      The partition of each message.
--   offsets            The offset of each message.
--   redacted           If true, redact the messages as queen.messages does.
--   payload_chars      Return at most this many characters of each payload. If a payload is cut, the column payload is NULL.
--                      payload_bytes is the length of the whole payload.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
-- Result: One row for each message that exists, in no particular order.
-- Errors: 22023 (the arrays are NULL or have different lengths, or payload_chars or max_payload_bytes is negative); QN011 (damaged segment);
--         QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.find_messages('order-1') f, queen.messages_at(f.partition_ids, f.offsets) m;
-- Tables: queen.queue, queen.partition, queen.segment, queen.subscription, queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: messages since 0.1.0
-- Test: SELECT queen.messages_at('{}', '{}');
CREATE FUNCTION queen.messages_at(
    partition_ids uuid[],
    offsets bigint[],
    redacted boolean DEFAULT false,
    payload_chars int DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL
)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_messages_at';

COMMENT ON FUNCTION queen.messages_at(uuid[], bigint[], boolean, int, boolean, int) IS
'Returns the messages with these partition ids and offsets, without consuming them.
Example: SELECT m.* FROM queen.find_messages(''order-1'') f, queen.messages_at(f.partition_ids, f.offsets) m;';
REVOKE ALL ON FUNCTION queen.messages_at(uuid[], bigint[], boolean, int, boolean, int) FROM PUBLIC;

-- functions/inspect/partition_list.sql

-- Lists the partitions of a queue page by page, sorted by name, last write or oldest unsettled message.
--
-- The cost of a page does not depend on the number of idle partitions. In contrast, the views
-- partitions and group_partitions compute all partitions of the queue before they return the first partition.
--
-- Arguments:
--   queue           Name of the queue. An unknown queue has no partitions.
--   consumer_group  Return the position of this group, and only partitions that the group reads. NULL means the slowest
--                   group in each partition, as in the view partitions.
--   sort            The order. name: by name. last_write: latest write first. lag: oldest unsettled message first,
--                   without partitions that have no unsettled messages. last_write and lag read the same partitions as
--                   queen.depths. They also search the idle ones for a prefix that 1000 or more names have.
--   after           Return only partitions whose name comes after this name. For the next page, pass the last name of
--                   the previous page.
--   max_rows        Return at most this many rows.
--   prefix          Return only partitions whose name begins with this text.
--   partition_ids   Return the partitions with these ids, in this order. The function then ignores the arguments sort, after,
--                   max_rows and prefix.
-- Result: The partitions, with the columns of the views partitions and group_partitions.
-- Errors: 22023 (queue is NULL, unknown sort, after with a sort other than name, or negative max_rows).
-- Example: SELECT partition, pending FROM queen.partition_list('orders', after => 'customer-17', max_rows => 100);
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
-- Inherits: group_partitions since 0.1.0
CREATE FUNCTION queen.partition_list(
    queue text,
    consumer_group text DEFAULT NULL,
    sort text DEFAULT 'name',
    after text DEFAULT NULL,
    max_rows int DEFAULT 1000,
    prefix text DEFAULT NULL,
    partition_ids uuid[] DEFAULT NULL
)
    RETURNS TABLE (partition text, partition_id uuid, created_at timestamptz, log_start bigint, last_offset bigint,
                   last_write_at timestamptz, oldest_message_at timestamptz, settled bigint, pending bigint, processing bigint,
                   lease_id uuid, lease_expires_at timestamptz, oldest_unsettled_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_partition_list';

COMMENT ON FUNCTION queen.partition_list(text, text, text, text, int, text, uuid[]) IS
'Lists the partitions of a queue page by page, sorted by name, last write or oldest unsettled message.
Example: SELECT partition, pending FROM queen.partition_list(''orders'', after => ''customer-17'', max_rows => 100);';
REVOKE ALL ON FUNCTION queen.partition_list(text, text, text, text, int, text, uuid[]) FROM PUBLIC;

-- functions/inspect/problems.sql

-- Lists what needs attention, the most harmful first. Returns one row for each problem of queen.status.
--
-- Most kinds are limited to their 10 worst rows. The manual's page "Monitoring" says what to do about each kind.
--
-- Result: severity is critical, warning or info; a check for monitoring leaves out info. queen.status explains the kinds.
--         description is the error, the reason or the remedy, if there is one. details has the item's other keys.
-- Errors: None.
-- Example: SELECT severity, kind, queue, count, description FROM queen.problems() WHERE severity <> 'info';
-- Tables: Those of status.
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Test: SELECT queen.problems();
CREATE FUNCTION queen.problems()
    RETURNS TABLE (severity text, kind text, queue text, consumer_group text, count bigint, since timestamptz, description text,
                   details jsonb)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RETURN QUERY
    SELECT a ->> 'severity', a ->> 'kind', a ->> 'queue', a ->> 'group', (a ->> 'count')::bigint, (a ->> 'since')::timestamptz,
           coalesce(a ->> 'text', a ->> 'reason'), jsonb_strip_nulls(a - '{severity, kind, queue, group, count, since, text}'::text[])
      FROM jsonb_array_elements(queen.status(0)::jsonb -> 'attention') a;
END
$$;

COMMENT ON FUNCTION queen.problems() IS
'Lists what needs attention, the most harmful first. Returns one row for each problem of queen.status.
Example: SELECT severity, kind, queue, count, description FROM queen.problems() WHERE severity <> ''info'';';
REVOKE ALL ON FUNCTION queen.problems() FROM PUBLIC;

-- functions/inspect/rate.sql

-- Counts the messages of a queue by the time at which they were stored, for example for a plot. Fast on long queues.
--
-- The function reads neither payloads nor all messages, so it is fast on long queues. Its cost grows with the number of
-- partitions that were in use during the time range or in about the last minute, and of buckets that have messages.
--
-- Arguments:
--   queue   Queue name.
--   since   Start of the time range.
--   bucket  Length of a bucket, at least 1 second. Buckets are counted from midnight of the day of since, in the
--           session's time zone. So buckets of an hour begin at full hours, and the first one may begin before since.
--   until   End of the time range. The last bucket may end after it.
-- Result: One row for each bucket, in order: its start, and the number of messages that were stored in it. The number
--         is 0 if there were none, or if retention has deleted them.
-- Errors: QN013 (no such queue); 22023 (an argument is NULL, since or until is infinite, bucket is shorter than 1 second,
--         or the time range has more than 100000 buckets).
-- Example: SELECT * FROM queen.rate('orders', now() - interval '1 day', '1 hour');
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.rate('orders');
CREATE FUNCTION queen.rate(
    queue text,
    since timestamptz DEFAULT now() - interval '1 hour',
    bucket interval DEFAULT '1 minute',
    until timestamptz DEFAULT now()
)
    RETURNS TABLE ("time" timestamptz, messages bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 60
    AS 'MODULE_PATHNAME', 'queen_rate';

COMMENT ON FUNCTION queen.rate(text, timestamptz, interval, timestamptz) IS
'Counts the messages of a queue by the time at which they were stored, for example for a plot. Fast on long queues.
Example: SELECT * FROM queen.rate(''orders'', now() - interval ''1 day'', ''1 hour'');';
REVOKE ALL ON FUNCTION queen.rate(text, timestamptz, interval, timestamptz) FROM PUBLIC;

-- functions/inspect/read.sql

-- Reads the messages of a partition in order, starting at an offset, without consuming them.
--
-- The function takes no lease and changes no group's position, so it is useful for audits and exports.
--
-- Arguments:
--   partition_id  Id of the partition.
--   from_offset   First offset to return. If retention has deleted this message, the first row is the oldest stored
--                 message. 0 means the beginning of the partition.
--   max_rows      Return at most this many rows.
-- Result: The messages in the order of their offsets. No rows if the partition does not exist.
-- Errors: 22023 (from_offset or max_rows is negative); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT r.* FROM queen.partitions p, queen.read(p.partition_id, 0) r WHERE p.queue = 'orders';
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.read(:id, 0);
CREATE FUNCTION queen.read(partition_id uuid, from_offset bigint, max_rows int DEFAULT 100)
    RETURNS SETOF queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_read';

COMMENT ON FUNCTION queen.read(uuid, bigint, int) IS
'Reads the messages of a partition in order, starting at an offset, without consuming them.
Example: SELECT r.* FROM queen.partitions p, queen.read(p.partition_id, 0) r WHERE p.queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.read(uuid, bigint, int) FROM PUBLIC;

-- functions/inspect/search_messages.sql

-- Searches payloads with a JSON path for a limited time, newest messages first. messages_at returns the messages.
--
-- Arguments:
--   condition  Find messages for which the first result of this JSON path is neither missing nor false nor null.
--   queue      Search only this queue.
--   partition  Search only partitions with this name.
--   "from"     Search only messages stored at or after this time.
--   "to"       Search only messages stored before this time.
--   status     Search only messages with this status, as in queen.messages.
--   after      Continue a search: the value of next from the previous call, or the page_cursor of a message.
--   max_rows   Stop after this many matching messages.
--   max_ms     Stop after this many milliseconds. The limit applies between messages, so a slow condition can exceed it.
--   redacted   If true, search the payloads as queen.messages returns them with redacted => true.
-- Result: partition_ids and offsets of the matching messages, newest first, for queen.messages_at. searched is the number of
--         messages that the call has read, and back the time at which the last of them was stored (NULL if there was none).
--         next is NULL if the search has reached the last message.
-- Errors: 22023 (condition never reads the payload and is neither true nor false; unknown status, invalid after, or
--         negative max_rows or max_ms; condition has more than two **, or exceeds another limit of a JSON path);
--         QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.search_messages('$.id == 1', 'orders') s, queen.messages_at(s.partition_ids, s.offsets) m;
-- Tables: The same as in queen.messages.
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.search_messages('$');
CREATE FUNCTION queen.search_messages(
    condition jsonpath,
    queue text DEFAULT NULL,
    partition text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    status text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    max_ms int DEFAULT 1000,
    redacted boolean DEFAULT false,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT searched bigint, OUT back timestamptz, OUT next text
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_search_messages';

COMMENT ON FUNCTION queen.search_messages(jsonpath, text, text, timestamptz, timestamptz, text, text, int, int, boolean) IS
'Searches payloads with a JSON path for a limited time, newest messages first. messages_at returns the messages.
Example: SELECT m.* FROM queen.search_messages(''$.id == 1'', ''orders'') s, queen.messages_at(s.partition_ids, s.offsets) m;';
REVOKE ALL ON FUNCTION queen.search_messages(jsonpath, text, text, timestamptz, timestamptz, text, text, int, int, boolean) FROM PUBLIC;

-- functions/inspect/stalls.sql

-- Lists the groups, schedules and flows in which work is open and due, but nothing has ended for 30 minutes.
--
-- A job that has reported progress in that time, a paused group, a retry after a failure and a job for later are no stall. Neither is
-- a backlog, which queen.status reports as behind. A schedule is stalled if it skips its times for such a job.
--
-- A group is also stalled, although other jobs end, if one message has kept coming back for 30 minutes without a failure: its consumers
-- answer with retry, or defer it, at least every 10 minutes. A job with longer pauses, or one that reports progress, waits on purpose.
-- The same holds for a key that has been paused again and again for 30 minutes, and has settled nothing. One long pause is no stall.
--
-- The call looks at up to 200 partitions of a group, 20 flows, and 200 members of each. Only housekeeping notices that other jobs of a
-- group end, that jobs are given back, or deferred in an ordered partition, and that one message keeps coming back. It looks every
-- 5 minutes, so it finds such a message about 40 minutes after its first delivery, and later among more than 400 busy partitions.
--
-- Arguments:
--   of_queues  Look only at the groups of these queues. NULL means all. It does not apply to schedules and flows.
-- Result: what is group, schedule or flow. For the last two, queue, consumer_group and message_id describe the job that holds them up.
--         For a group, message_id and name are NULL, a message that keeps coming back and its key, or only a paused key.
--         cause is running, deferred (workers keep putting it off), unread (no such group reads it), blocked (a dead letter blocks its key),
--         key_pause (consumers keep pausing the key), or dead (the member of a flow is a dead letter, and the last job waits for its replay).
-- Errors: None.
-- Example: SELECT what, queue, cause, since FROM queen.stalls();
-- Tables: Those of depths; queen.flow, queen.flow_member, queen.watched_job, queen.schedule_run, queen.job_value, queen.group_pace,
--         queen.retry_streak, queen.key_pause (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_stats since 0.4.0
CREATE FUNCTION queen.stalls(
    of_queues text[] DEFAULT NULL
)
    RETURNS TABLE (what text, queue text, consumer_group text, cause text, since timestamptz, name text, flow_id uuid, message_id uuid)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_stalls';

COMMENT ON FUNCTION queen.stalls(text[]) IS
'Lists the groups, schedules and flows in which work is open and due, but nothing has ended for 30 minutes.
Example: SELECT what, queue, cause, since FROM queen.stalls();';
REVOKE ALL ON FUNCTION queen.stalls(text[]) FROM PUBLIC;

-- functions/inspect/status.sql

-- Returns current problems (failing jobs, dead letters, groups that are paused or behind), and how far each group is.
--
-- Problems are sorted by severity (critical, warning, info), and then by harm: the number of messages that would be affected
-- in an hour, if the problem grew as it has. harm is null for the first three kinds, which are critical and come first, and
-- 0 if no work is held up. The severity is warning unless the list names another; info needs no action.
-- queen.problems returns the same as rows.
--
-- The kinds of problems under attention are:
-- - held_back: background work waits for a restore, or this is a logical subscriber; text has cause and remedy.
-- - no_worker_slot: no background worker can start, because all max_worker_processes are in use, or the database
--   is a template.
-- - invalid_keys: the encryption keys cannot be used, or messages wait for one that is missing; text has the cause.
-- - retention_behind: a round of housekeeping that was due more than 5 minutes ago has begun, but not ended; since is
--   when it was due.
-- - retention_held: a group keeps at least 10,000 messages that are older than completedRetentionSeconds, because it has
--   not settled them or an earlier one. Also partition and offset of such a message. Each such group is listed, also one that
--   has only waited for the queue, or popped its namespace. cause is blocked if a dead letter blocks that key.
-- - disk_low: less than queen.low_disk_percent of the disk is free (see queen.disk_space); critical below a third of that.
--   Also freeBytes and totalBytes. text names the tenant's three longest queues, and the
--   groups that keep their messages; queue and count are those of the longest.
-- - partitions_held: at least 1,000 empty partitions stay, because a group pops them by name, and another reads them too.
-- - dated_ahead (info): partitions whose messages are dated in the future, because the clock was set back. partition
--   names the one that is furthest ahead, and endsAt says when the clock catches up with it.
-- - commits_queue_up (info): for at least 10 seconds, pushes have kept waiting for each other's commits in a partition
--   without overlap. Also partition; count is the number of waits, and text has the remedy.
-- - outside_namespace: a group reads the namespace that the queue's name suggests, but the queue has none; text has the remedy.
-- - deleted_unread: within the last day, retention has deleted messages that a group had not settled.
-- - undecrypted (critical): within the last day, a group has got messages whose key is not configured.
-- - abandoned_wait: a consumer has waited for a group, but none has done so for a day, and the group has never popped.
-- - dead_letters: pending and approved dead letters with the same failure; also fingerprint, class, code, job,
--   perMinute (new ones, over the last ten minutes), owner and runbook. text is the error, with # for numbers that differ.
--   Critical from 100, from one a minute, or for the class policy. planId names a running replay that has the oldest or the
--   newest of them; if it has both, and at least as many messages left, the severity is info.
-- - keys_blocked: dead letters block `count` keys of a group (see queen.blocked_keys), and `waiting` messages wait behind
--   them; text has the remedy. Critical from 100 keys, or after an hour. partition and partitionId name the key in which most wait.
-- - failing: at least 10 messages of a group have failed, were not deferred since, and will be retried; critical from 100. text is the commonest
--   error among 200 of them; also job.
-- - schedule_failed (critical): the last ended run of the schedule `name` has the outcome dead or expired; also messageId and
--   lastCompletedAt.
-- - stalled: a row of queen.stalls; also what, cause, name, flowId and messageId. count is the number of open jobs.
-- - worker_stuck: the worker `name` has reported why it makes no progress, or for 15 seconds that `count` of its worker slots are
--   held by handlers whose attempts have ended; text has cause and remedy. queue is null if it reads several.
-- - blocking_transaction: a row of queen.blocking_transactions, critical after 5 minutes; also pid and statement.
-- - unsealed_flow: flows that have been open for a day, so that their last job cannot start; flowId and name are those of the
--   queue's oldest.
-- - discard_approval: a request to discard dead letters that another person than `by` must approve; also requestId and
--   expiresAt.
-- - paused: a paused consumer group; also `by`.
-- - approval: a replay plan that another person than `by` must approve; also planId and expiresAt.
-- - canary_done: a replay plan that has replayed its canary, and that a person must continue; also planId, `by` and
--   expiresAt.
-- - redelivered (critical): messages that were delivered 5 times without an answer. Also partitionId, offset and
--   deliveries of the worst one; text has the remedy. Only the 50 groups that are furthest behind are searched, and in
--   each the first 200 leases, retries or partitions.
-- - behind: a consumer group for which a message has been due for more than 5 minutes, and is not taken; count is the
--   number of due messages. Also reason, as in groups. Messages that run, or rest before a retry, do not count.
--   With no_worker, it appears after one minute, and is critical. With rate_limit, it is info, and endsAt says when the
--   limit lets the last of them through. Otherwise it is critical from 1000 messages, or after an hour.
--   In a queue with several keys, lateKeys of `keys` have a message that is unsettled after 5 minutes, and partition and
--   partitionId name the one in which most wait. keysText can say that in a sentence, which is then also the text.
--   fewKeysLate says that the other keys flow, which makes it only a warning.
--   With the reasons slow and retry_pause, text says all this.
-- - no_reader: a queue with messages for more than 5 minutes that no consumer group reads, unless it is the target
--   of a deadLetterTo.
-- - no_retention: a queue that keeps at least 100,000 messages for ever, although all its groups have processed them, and
--   nobody has decided that (see queen.checkup); text has the remedy.
-- - unprotected: a queue whose newest dead letters are less protected than its option deadLetterPayload demands.
-- - lost_hints: maintenance has found due messages that were hidden from pops; count says how often.
-- - similar_names: queues, or groups of one queue, whose names differ only in spaces, invisible characters or Unicode
--   form. queue and group name an unusual one.
-- - added_column: a column that an administrator has added to a table of queen; text has the remedy.
--
-- Arguments:
--   max_groups  Return at most this many consumer groups. NULL returns all.
-- Result: {"at", "totals", "attention", "groups", "more"}.
--         - totals: {"queues", "waiting", "inProgress", "deadLetters", "stored", "settled"}. The counts of messages are
--           those of the slowest consumer group in each partition. stored and settled count all messages since the
--           queues were created, so the differences between two calls are the messages that were pushed and
--           processed in between.
--         - attention: a list of {"kind", "severity", "harm", "queue", "group", "count", "since", "text", ...} with at most 10 items of
--           each kind, but up to 50 plans and 50 requests.
--         - groups: {"queue", "group", "waiting", "inProgress", "behindSeconds", "stored", "settled", "paused", "due",
--           "dueSeconds", "reason", "workers", "pausedKeys", "rateLimitedKeys", "held", "heldUntil"}, first the paused groups, and then those whose messages have been due
--           longest. behindSeconds is the age of the oldest message that the group has not processed. due counts the waiting
--           messages that do not rest before a retry, and dueSeconds is how long the first has been due. workers counts the
--           living rows of queen.workers. group is null for a queue with messages that no group reads; such a target of a
--           deadLetterTo is left out. held counts the messages of keys that are paused or at their rate, which are not due.
--           heldUntil is when the first of those keys continues.
--         - reason: why messages wait, or null. It is paused; key_pause or key_rate_limit (no other
--           message is due); retry_pause (all rest, or wait behind one that does);
--           rate_limit; concurrency_limit; no_worker (no lease, no open pop, and for 30 seconds no call of a consumer and
--           no report of a worker); or slow (none of these, and a message has been due for 5 seconds). A standby, or a
--           server that has not preloaded queen, never says no_worker.
--         - more: the number of groups that are not in the list.
-- Errors: None.
-- Example: SELECT a ->> 'kind' AS kind, a ->> 'queue' AS queue, a ->> 'count' AS count FROM json_array_elements(queen.status() -> 'attention') a;
-- Tables: Those of depths and dlq_failures_v2; queen.replay_plan, queen.replay_item, queen.dlq_event, queen.ready,
--         queen.failed_attempt, queen.discard_request, and those of the views schedules, flows and workers (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.status(max_groups int DEFAULT 200)
    RETURNS json
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    -- Alerts repeat its texts, and the sidecar shares one answer among all roles.
    SET queen.mask_secrets = on
    AS $$
#variable_conflict use_column
DECLARE
    me     constant uuid := queen.current_tenant();
    now    constant timestamptz := clock_timestamp();
    severities constant text[] := '{critical, warning, info}';
    result json;
BEGIN
    WITH counted AS MATERIALIZED (
        SELECT d.*, count(d.consumer_group) OVER (PARTITION BY d.queue) AS groups FROM queen.depths_with_keys() d),
    -- Copies of dead letters that nobody reads are an archive, and no backlog.
    copies AS MATERIALIZED (
        SELECT CASE WHEN o.target LIKE '.%' THEN q.name || o.target ELSE o.target END AS queue
          FROM queen.queue q CROSS JOIN LATERAL (SELECT q.options::json ->> 'deadLetterTo') o(target)
         WHERE q.tenant = me AND o.target NOT IN ('', q.name)),
    depth AS MATERIALIZED (
        SELECT d.*, round(coalesce(extract(epoch FROM now - d.oldest_unsettled_at), 0), 1) AS behind,
               CASE WHEN d.consumer_group IS NULL THEN d.oldest_unsettled_at ELSE d.due_since END AS overdue_at,
               d.groups = 0 AND d.queue IN (SELECT c.queue FROM copies c) AS is_archive
          FROM counted d),
    place AS MATERIALIZED (
        SELECT d.queue, d.consumer_group, d.pending, d.processing, d.total_lag, d.settled, d.behind, d.overdue_at,
               coalesce(d.due, d.total_lag) AS due, round(greatest(extract(epoch FROM now - d.overdue_at), 0), 1) AS overdue,
               d.reason, coalesce(d.workers, 0) AS workers, d.failing, d.failing_since,
               d.partitions, d.late_keys, d.unserved_keys, d.few_keys_late, d.worst_late_pid,
               d.blocked_keys, d.blocked_waiting, d.blocked_since, d.worst_blocked_pid,
               d.paused_keys, d.rate_limited_keys, d.held_messages, d.held_until,
               s.paused_at, s.pause_reason, s.gid, s.registered,
               CASE WHEN s.options IS NULL THEN q.options
                    ELSE (SELECT o.options::text FROM queen.group_option o WHERE o.gid = s.gid) END AS options,
               row_number() OVER (ORDER BY s.paused_at IS NULL, round(greatest(extract(epoch FROM now - d.overdue_at), 0), 1) DESC,
                                           d.behind DESC, d.total_lag DESC, d.queue, d.consumer_group) AS rank
          FROM depth d
          LEFT JOIN queen.queue q ON q.tenant = me AND q.name = d.queue AND d.consumer_group IS NOT NULL
          LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = d.consumer_group
         WHERE d.consumer_group IS NOT NULL OR d.groups = 0 AND d.messages > 0 AND NOT d.is_archive),
    -- A young problem counts as ten minutes old, so that a single burst is not taken for steep growth.
    late AS (
        SELECT g.*, g.due * (1 + 3600 / greatest(g.overdue, 600)) AS harm,
               CASE WHEN g.reason = 'rate_limit' THEN 'info'
                    WHEN g.few_keys_late THEN 'warning'
                    WHEN g.reason = 'no_worker' OR g.gid IS NOT NULL AND (g.due >= 1000 OR g.overdue > 3600) THEN 'critical'
                    ELSE 'warning' END AS severity
          FROM place g WHERE g.paused_at IS NULL AND g.overdue > CASE g.reason WHEN 'no_worker' THEN 60 ELSE 300 END),
    failure AS MATERIALIZED (SELECT ARRAY(SELECT f FROM queen.dlq_failures_v2(max_rows => 50) f) AS list),
    -- A group keeps the messages that it has not settled, also before retention has found them old.
    longest AS (
        SELECT d.queue, d.messages, nullif(array_to_string(ARRAY(
                   SELECT k.name
                     FROM (SELECT h."group", h.messages
                             FROM queen.maintenance m, jsonb_to_recordset(m.held) h(queue text, "group" text, messages bigint)
                            WHERE h.queue = d.queue
                            UNION ALL
                           SELECT g.consumer_group, g.total_lag FROM place g
                            WHERE g.queue = d.queue AND g.gid IS NOT NULL AND g.total_lag > d.messages / 10) k(name, messages)
                    GROUP BY k.name ORDER BY max(k.messages) DESC, k.name LIMIT 5), ', '), '') AS holders
          FROM (SELECT w.queue, w.messages FROM depth w WHERE w.consumer_group IS NULL AND w.messages > 0
                 ORDER BY w.messages DESC, w.queue LIMIT 3) d),
    -- Counting is expensive, so it happens once, above, and each function gets the rows that it needs. The functions are STABLE,
    -- and so share this statement's snapshot. Among problems of equal severity and harm, the lowest urgency comes first.
    item(severity, harm, urgency, since, item) AS (
        SELECT 'critical', NULL::numeric, 0, NULL::timestamptz, json_build_object('kind', b.kind, 'text', b.problem) FROM queen.background_problems() b
         UNION ALL
        SELECT 'critical', NULL, 0, NULL::timestamptz, json_build_object('kind', k.kind, 'text', k.problem) FROM queen.key_problems() k
         UNION ALL
        SELECT * FROM queen.setup_problems(me, now, ARRAY(SELECT c.queue FROM copies c))
         UNION ALL
        SELECT * FROM queen.storage_problems(me, now)
         UNION ALL
        SELECT d.severity, 0, 0, NULL::timestamptz, json_build_object(
                   'kind', 'disk_low', 'freeBytes', d.free_bytes, 'totalBytes', d.total_bytes,
                   'queue', (SELECT l.queue FROM longest l ORDER BY l.messages DESC, l.queue LIMIT 1),
                   'count', (SELECT coalesce(max(l.messages), 0) FROM longest l),
                   'text', format('Only %s of %s are free on the disk. When it is full, all writes fail. Add space, shorten '
                                  'retention, or drop unused groups.%s', pg_size_pretty(d.free_bytes), pg_size_pretty(d.total_bytes),
                                  (SELECT ' The longest queues: ' || string_agg(format('%s (%s messages%s)', l.queue, l.messages,
                                              ', kept for ' || l.holders), '; ' ORDER BY l.messages DESC, l.queue) || '.' FROM longest l)))
          FROM queen.disk_space() d WHERE d.severity IS NOT NULL
         UNION ALL
        SELECT * FROM queen.dead_letter_problems(me, now, (SELECT f.list FROM failure f))
         UNION ALL
        SELECT * FROM queen.group_problems(me, now, (
            SELECT jsonb_agg(g)
              FROM (SELECT queue, consumer_group, gid, rank, total_lag, paused_at, pause_reason, failing, failing_since,
                           blocked_keys, blocked_waiting, blocked_since, worst_blocked_pid
                      FROM place WHERE blocked_keys > 0 OR failing >= 10 OR paused_at IS NOT NULL) g))
         UNION ALL
        SELECT * FROM queen.job_problems(me, now, (
            SELECT jsonb_agg(g)
              FROM (SELECT queue, consumer_group, total_lag, max(behind) OVER (PARTITION BY queue) AS behind FROM place WHERE gid IS NOT NULL) g
             WHERE g.behind > 1800))
         UNION ALL
        -- A transaction also does the harm of the group that it holds up.
        SELECT t.severity,
               t.harm + coalesce((SELECT max(g.harm) FROM late g WHERE (g.queue, g.consumer_group) = (t.item ->> 'queue', t.item ->> 'group')), 0),
               t.urgency, t.since, t.item
          FROM queen.transaction_problems(now) t
         UNION ALL
        SELECT * FROM queen.redelivery_problems(now, (
            SELECT jsonb_agg(g)
              FROM (SELECT queue, consumer_group, gid, registered, rank, options FROM place
                     WHERE gid IS NOT NULL AND paused_at IS NULL AND total_lag > 0 ORDER BY behind DESC, rank LIMIT 50) g))
         UNION ALL
        SELECT * FROM queen.lag_problems(now, (
            SELECT jsonb_agg(g)
              FROM (SELECT w.*, row_number() OVER (PARTITION BY w.consumer_group IS NULL
                                                   ORDER BY array_position(severities, w.severity), w.harm DESC, w.rank) AS place
                      FROM late w) g
             WHERE g.place <= 10))
         UNION ALL
        (SELECT 'warning', 0, 10, NULL, json_build_object(
                    'kind', 'no_retention', 'queue', d.queue, 'count', d.messages - d.total_lag,
                    'text', format('Queue %s keeps %s messages that all its groups have processed. To delete them, set '
                                   'the queue option completedRetentionSeconds. To keep them on purpose, configure only that option, as 0.',
                                   d.queue, d.messages - d.total_lag))
           FROM depth d
           JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
          WHERE d.consumer_group IS NULL AND d.groups > 0 AND d.messages - d.total_lag >= 100000
            AND q.options::jsonb @> '{"maxWaitTimeSeconds": 0}'
            AND (q.options::jsonb @> '{"retentionEnabled": false}'
                 OR q.options::jsonb @> '{"retentionSeconds": 0, "completedRetentionSeconds": 0}')
            AND NOT queen.keeps_history(q.options)
          ORDER BY d.messages - d.total_lag DESC, d.queue LIMIT 10)
         UNION ALL
        (SELECT 'warning', 0, 9, NULL, json_build_object(
                    'kind', 'similar_names', 'queue', coalesce(s.of_queue, s.odd), 'group', CASE WHEN s.of_queue IS NOT NULL THEN s.odd END,
                    'count', s.n,
                    'text', format('The %s %s look alike, but are different: their names differ in spaces, invisible '
                                   'characters or Unicode form.', CASE WHEN s.of_queue IS NULL THEN 'queues' ELSE 'groups' END, s.names))
           FROM (SELECT n.of_queue, count(*) AS n, min(n.name) FILTER (WHERE n.name <> n.plain) AS odd,
                        left(string_agg('"' || n.name || '"', ' and ' ORDER BY n.name), 1000) AS names
                   FROM (SELECT CASE WHEN d.consumer_group IS NOT NULL THEN d.queue END AS of_queue,
                                coalesce(d.consumer_group, d.queue) COLLATE "C" AS name,
                                queen.plain_name(coalesce(d.consumer_group, d.queue)) COLLATE "C" AS plain
                           FROM depth d) n
                  GROUP BY n.of_queue, n.plain HAVING count(*) > 1) s
          ORDER BY s.of_queue, s.odd LIMIT 10)
         UNION ALL
        (SELECT 'warning', 0, 9, NULL, json_build_object('kind', 'added_column', 'text', a.problem) FROM queen.added_columns() a LIMIT 10))
    SELECT json_build_object(
               'at', now,
               'totals', (SELECT json_build_object(
                                     'queues', count(*), 'waiting', coalesce(sum(d.pending), 0),
                                     'inProgress', coalesce(sum(d.processing), 0),
                                     'deadLetters', coalesce((SELECT (f.list[1]).total_messages FROM failure f), 0),
                                     'stored', coalesce(sum(d.settled + d.total_lag), 0), 'settled', coalesce(sum(d.settled), 0))
                            FROM depth d WHERE d.consumer_group IS NULL),
               'attention', (SELECT coalesce(json_agg(i.item::jsonb || jsonb_build_object('severity', i.severity, 'harm', round(i.harm))
                                                      ORDER BY array_position(severities, i.severity), round(i.harm) DESC, i.urgency, i.since), '[]')
                               FROM item i),
               'groups', (SELECT coalesce(json_agg(json_build_object(
                                     'queue', g.queue, 'group', g.consumer_group, 'waiting', g.pending, 'inProgress', g.processing,
                                     'behindSeconds', g.behind, 'stored', g.settled + g.total_lag, 'settled', g.settled,
                                     'paused', g.paused_at IS NOT NULL, 'due', g.due, 'dueSeconds', g.overdue, 'reason', g.reason,
                                     'workers', g.workers, 'pausedKeys', coalesce(g.paused_keys, 0),
                                     'rateLimitedKeys', coalesce(g.rate_limited_keys, 0), 'held', coalesce(g.held_messages, 0),
                                     'heldUntil', g.held_until) ORDER BY g.rank), '[]')
                            FROM place g WHERE max_groups IS NULL OR g.rank <= max_groups),
               'more', (SELECT count(*) FROM place g WHERE g.rank > max_groups))
      INTO result;
    RETURN result;
END
$$;

COMMENT ON FUNCTION queen.status(int) IS
'Returns current problems (failing jobs, dead letters, groups that are paused or behind), and how far each group is.
Example: SELECT a ->> ''kind'' AS kind, a ->> ''queue'' AS queue, a ->> ''count'' AS count FROM json_array_elements(queen.status() -> ''attention'') a;';
REVOKE ALL ON FUNCTION queen.status(int) FROM PUBLIC;

-- functions/admin/cancel_jobs.sql

-- Cancels all jobs that match a filter, each as queen.cancel does.
--
-- Without state, that includes running jobs, and without consumerGroup, all groups. In a queue without groups, it cancels
-- for __QUEUE_MODE__. Commit soon: until then, a group gets no waiting message before the last cancelled one.
--
-- If this transaction has pushed a job that matches, the call first stores its pushes, as queen.flush does. A dry run does
-- not, and so does not count that job.
--
-- A call that changes something writes one audit event, jobs_cancelled. It hides the filter's text if the queue is
-- encrypted or redacted.
--
-- Arguments:
--   filter    As in queen.list_jobs. It must name a queue.
--   dry_run   If true, only count what the call would change.
--   reason    A note for the audit log.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"matched", "changed", "left", "dryRun"}. left counts the unchanged jobs by reason.
--         - busy: another transaction is changing the job, or has just done so. Call again. A dry run does not see this.
--         - otherGroups: the job is scheduled, and so is also for other groups than the filter's.
--         - ordered: it is in an ordered partition.
--         - noGroup: none of the queue's groups reads its partition.
-- Errors: Those of list_jobs; 22023 (no queue, an unknown group, or dry_run or redacted is NULL); 22007 (a time that can be
--         read in two ways); 42501 (the filter includes scheduled jobs, the queue has some, and a service lacks push).
-- Example: SELECT queen.cancel_jobs('{"queue": "emails", "job": "send_newsletter"}', reason => 'wrong link');
-- Tables: Those of cancel.
-- Locks: The changed jobs and their batches, until the transaction ends. Pops of a partition wait while the call writes there.
-- Read-only: no
CREATE FUNCTION queen.cancel_jobs(
    filter jsonb,
    dry_run boolean DEFAULT false,
    reason text DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_cancel_jobs';

COMMENT ON FUNCTION queen.cancel_jobs(jsonb, boolean, text, boolean) IS
'Cancels all jobs that match a filter, each as queen.cancel does.
Example: SELECT queen.cancel_jobs(''{"queue": "emails", "job": "send_newsletter"}'', reason => ''wrong link'');';
REVOKE ALL ON FUNCTION queen.cancel_jobs(jsonb, boolean, text, boolean) FROM PUBLIC;

-- functions/admin/configure.sql

-- Creates a queue or changes its options. Returns all options with their values.
-- With mode merge, options that the call does not name keep their value; with replace, they get their default.
-- null sets the default. Common options: leaseTime, retryLimit, retryBackoff, retryDelay, parallel, concurrency,
-- partitionConcurrency, rateLimit, dedupWindowSeconds, retentionSeconds, completedRetentionSeconds.
--
-- No worker changes an option that you have set. null and the mode replace give an option
-- back to the workers: it gets their value if they have one, and otherwise the default.
--
-- A queue needs no configuration: the first push creates it with the defaults. See docs/reference/defaults.md.
--
-- An option without effect causes a NOTICE. encryptionEnabled without an encryption key causes a WARNING, and pushes
-- are refused until there is one. Only a call that asks for it ends encryption or redaction, and the mode replace does not:
-- see docs/reference/encryption.md#turning-encryption-off.
--
-- A service needs the right declare or manage, and may merge only some options: see docs/reference/rights.md.
--
-- Arguments:
--   queue    Queue name: 1 to 255 characters, not blank, no control characters.
--   options  A JSON object such as {"leaseTime": 120}. See docs/reference/options.md#queue-options.
--   mode     merge or replace.
-- Errors: QN022 (requireDiscardApproval cannot be turned off while dead letters wait); QN009, QN010 (deadLetterPayload
--         becomes encrypt, and there is no valid encryption key);
--         QN001 (invalid name); QN006 (an option has the wrong type or is out of range); QN007 (unknown option); 22023
--         (unknown mode); 42501 (a service lacks the right).
-- Example: SELECT queen.configure('orders', '{"leaseTime": 120, "retryLimit": 5}');
-- Tables: queen.queue (written); queen.dlq_event (written if the call changes an option about dead letters or
--         retention).
-- Locks: The name of the queue, until the transaction ends. Pushes and pops do not wait for this lock.
-- Read-only: no
-- Inherits: configure_json since 0.9.0
CREATE FUNCTION queen.configure(queue text, options jsonb DEFAULT '{}', mode text DEFAULT 'merge')
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure';

COMMENT ON FUNCTION queen.configure(text, jsonb, text) IS
'Creates a queue or changes its options. Returns all options with their values.
With mode merge, options that the call does not name keep their value; with replace, they get their default.
null sets the default. Common options: leaseTime, retryLimit, retryBackoff, retryDelay, parallel, concurrency,
partitionConcurrency, rateLimit, dedupWindowSeconds, retentionSeconds, completedRetentionSeconds.
Example: SELECT queen.configure(''orders'', ''{"leaseTime": 120, "retryLimit": 5}'');';
REVOKE ALL ON FUNCTION queen.configure(text, jsonb, text) FROM PUBLIC;

-- functions/admin/configure_group.sql

-- Gives a consumer group an order and limits of its own, whatever the queue's other groups have.
--
-- The value holds instead of the queue's, and instead of what the group's workers declare. It goes when the group is dropped.
-- A call that reduces parallel visits the partitions in which the group may have messages left. Pops skip those until it commits.
--
-- Arguments:
--   queue              Queue name. A missing queue is created, as by a push.
--   consumer_group     Name of the group. A missing group is created.
--   options            A JSON object with any of the queue options parallel, concurrency, partitionConcurrency, rateLimit,
--                      ratePeriodSeconds, partitionRateLimit, partitionRatePeriodSeconds, maxDeliveries and deadlines. null takes
--                      your earlier value back. A rate is for one second unless you give the group another period.
--                      With blockOnDeadLetter true, a dead letter holds back the later messages of its key until it is replayed,
--                      repaired or discarded. false frees the blocked keys.
--   subscription_mode  Where a new group starts: all or new.
-- Result: The values of these options that apply to the group. It has blockOnDeadLetter once that has been set.
-- Errors: QN001 (invalid name); QN006 (invalid value, blockOnDeadLetter with conflation, or the group has unsettled messages
--         in a parallel partition that would be ordered); QN007 (a group cannot have the option).
-- Example: SELECT queen.configure_group('orders', 'mailer', '{"parallel": "none", "rateLimit": 14}');
-- Tables: queen.queue, queen.subscription, queen.cursor, queen.ready, queen.dlq_event (written).
-- Locks: The names of the queue and of the group, and the cursors of the keys that it frees, until the transaction ends.
--        Pushes and pops do not wait for them.
-- Read-only: no
CREATE FUNCTION queen.configure_group(
    queue text,
    consumer_group text,
    options jsonb DEFAULT '{}',
    subscription_mode text DEFAULT 'all'
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_group';

COMMENT ON FUNCTION queen.configure_group(text, text, jsonb, text) IS
'Gives a consumer group an order and limits of its own, whatever the queue''s other groups have.
Example: SELECT queen.configure_group(''orders'', ''mailer'', ''{"parallel": "none", "rateLimit": 14}'');';
REVOKE ALL ON FUNCTION queen.configure_group(text, text, jsonb, text) FROM PUBLIC;

-- functions/admin/drop_consumer_group.sql

-- Deletes a consumer group: its subscription, cursors and leases. Returns the number of deleted cursors.
--
-- With delete_metadata, the call also deletes the subscription, so that the next pop treats the group as a new group.
-- Without delete_metadata, the group starts again at the position that its subscription names. The group's dead letters
-- are not deleted.
--
-- With delete_metadata, the call fails while the group has running workers or subscribers, because they would create it again,
-- and repeat the stored messages. It works as soon as they have reported their stop (queen.report_worker), or 30 seconds after
-- their last report, queen.declare_events or queen.pop_events. Consumers that only call queen.pop do not count.
--
-- For a subscriber, the call warns that queen.process_once remembers the group's name, so a rebuild needs another name.
-- A further warning counts the messages that the group has not handled, unless it has a rebuild.
--
-- Arguments:
--   consumer_group   Name of the consumer group.
--   queue            Delete cursors and leases only in this queue. NULL means all queues of the tenant.
--   delete_metadata  Whether to delete the subscription, too.
--   force            If true, drop the group even while its workers or subscribers run, with a warning.
-- Result: The number of deleted cursors. A group has one cursor for each partition.
-- Errors: QN001 (invalid name); 55006 (the group has running workers or subscribers).
-- Example: SELECT queen.drop_consumer_group('billing', 'orders');
-- Tables: queen.subscription, queen.cursor, queen.ready (deleted from).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.drop_consumer_group('nobody');
CREATE FUNCTION queen.drop_consumer_group(
    consumer_group text,
    queue text DEFAULT NULL,
    delete_metadata boolean DEFAULT true,
    force boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_drop_consumer_group';

COMMENT ON FUNCTION queen.drop_consumer_group(text, text, boolean, boolean) IS
'Deletes a consumer group: its subscription, cursors and leases. Returns the number of deleted cursors.
Example: SELECT queen.drop_consumer_group(''billing'', ''orders'');';
REVOKE ALL ON FUNCTION queen.drop_consumer_group(text, text, boolean, boolean) FROM PUBLIC;

-- functions/admin/drop_queue.sql

-- Deletes a queue with its messages, timers, consumer groups and dead letters. Returns false if there was nothing to delete.
--
-- After the commit, the data cannot be restored. If another transaction has pushed to the queue and commits later, the
-- commit creates the queue again, like any first push. The earlier pushes of this transaction are deleted, too: if it has any
-- for the queue, the call first stores its pushes, as queen.flush does.
--
-- Arguments:
--   queue  Queue name.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed);
--         QN001 (invalid name); 22023 (the transaction is REPEATABLE READ or SERIALIZABLE).
-- Example: SELECT queen.drop_queue('orders');
-- Tables: All tables of schema queen (deleted from); queen.dlq_event (written).
-- Locks: The timers, then the queue, then its cursors, then its partitions, in ascending order, until the transaction
--        ends. The call waits for running pops, acks, pushes and maintenance of the queue, and new pushes, pops and acks
--        wait for the call. If it has to wait, it lets go after half of deadlock_timeout and begins again, so that they do not
--        fail. After 30 seconds of that, it waits longer each time.
-- Read-only: no
-- Test: SELECT queen.drop_queue('nowhere');
CREATE FUNCTION queen.drop_queue(queue text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_drop_queue';

COMMENT ON FUNCTION queen.drop_queue(text) IS
'Deletes a queue with its messages, timers, consumer groups and dead letters. Returns false if there was nothing to delete.
Example: SELECT queen.drop_queue(''orders'');';
REVOKE ALL ON FUNCTION queen.drop_queue(text) FROM PUBLIC;

-- functions/admin/erase.sql

-- Deletes all messages of a partition, such as those of one customer, with what queen has made of them.
--
-- That includes scheduled messages, the last jobs of flows, dead letters, their copies and planned repairs, errors, results,
-- progress and traces. Leases end, and flows count unfinished members as cancelled. The partition and its groups go on with
-- whatever commits later.
--
-- The audit log gets the entry messages_erased, and one for each dead letter. It keeps the names, transaction ids, notes and filters of
-- earlier entries. PostgreSQL keeps the deleted bytes until it reuses their space, and in its WAL and backups.
--
-- Arguments:
--   queue        Queue name.
--   partition    Name of the partition. It may be NULL only with whole_queue.
--   reason       For the audit log. Must not be blank.
--   dry_run      If true, return the same answer, and delete nothing. It takes as long, and the same locks.
--   whole_queue  If true, erase all partitions. The queue keeps its options and groups.
-- Result: {"messages", "scheduled", "deadLetters", "copies", "traces", "stays"}, and "warnings" with a text for each group that
--         has not handled all of the messages. stays lists the places that may still have a payload:
--         - {"what": "replays", "queue", "partition"}: dead letters were replayed to there.
--         - {"what": "copies", "queue", "partition"}: copies of dead letters are there among other messages.
--         - {"what": "schedule", "name"}: it goes on pushing to the partition, until queen.unschedule.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (no partition or reason, or the transaction is not READ
--         COMMITTED); QN022 (the queue has requireDiscardApproval, and a dead letter is not discarded yet).
-- Example: SELECT queen.erase(queue, 'customer-17', 'request 4711', dry_run => true) FROM queen.queues;
-- Tables: queen.segment, queen.timer, queen.flow, queen.dead_letter_record, queen.trace, queen.cursor, queen.dlq_event and others
--         (written).
-- Locks: The partition and its positions, the names of the queue and its groups, and housekeeping, until the transaction
--        ends. The call waits for open pushes and acknowledgments there, and gives way as queen.drop_queue does.
-- Read-only: no
-- Test: SELECT queen.erase('orders', 'nobody', 'test');
CREATE FUNCTION queen.erase(
    queue text,
    partition text,
    reason text,
    dry_run boolean DEFAULT false,
    whole_queue boolean DEFAULT false
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_erase';

COMMENT ON FUNCTION queen.erase(text, text, text, boolean, boolean) IS
'Deletes all messages of a partition, such as those of one customer, with what queen has made of them.
Example: SELECT queen.erase(queue, ''customer-17'', ''request 4711'', dry_run => true) FROM queen.queues;';
REVOKE ALL ON FUNCTION queen.erase(text, text, text, boolean, boolean) FROM PUBLIC;

-- functions/admin/fail_jobs.sql

-- Gives up on the jobs or events that match a filter: they become dead letters of one group, without further retries.
--
-- It takes retrying messages, and waiting ones only if the filter's state names waiting. In an ordered partition, it begins
-- with the group's next message, and stops at the first one that does not match. With blockOnDeadLetter, the key then waits
-- for each of the dead letters in turn, so their replays keep the order.
--
-- If it takes waiting messages, and this transaction has pushed one that matches, the call first stores its pushes, as
-- queen.flush does. A dry run does not, and so does not count that message.
--
-- The dead letters have the reason and the code given_up, and the message's last error. They do not count towards
-- autoPauseCount. The call warns if the queue redacts dead letters. A call that changes something writes one audit event,
-- jobs_failed.
--
-- In a partition that is returning from parallel delivery to order, the call takes only the messages that the group has
-- received, and leaves the others as busy. These dead letters block nothing, so a blocking group gets a warning.
--
-- Arguments:
--   filter    As in queen.list_jobs. It must name a queue, and a consumerGroup if the queue has several.
--   dry_run   If true, only count what the call would change.
--   reason    A note for the audit log.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"matched", "changed", "left", "dryRun"}. left counts the unchanged jobs by reason.
--         - running, scheduled: the job has this state.
--         - waiting: it waits, and the filter has no state.
--         - leased: another message of its ordered partition is running. Call again.
--         - ordered: an earlier message of its ordered partition stays.
--         - ignored: the group will not get it, usually because of its event type or conflation.
--         - limit: the call has made 10,000 dead letters. Call again.
--         - busy, noGroup: as in queen.cancel_jobs.
-- Errors: Those of cancel_jobs; 22023 (several groups and no consumerGroup, or a queue that keeps no dead letters); 40001
--         (another transaction has just deleted one of the messages).
-- Example: SELECT queen.fail_jobs('{"queue": "orders", "partition": "ada"}', reason => 'bad price');
-- Tables: Those of ack.
-- Locks: Those of cancel_jobs, and the group's position in each changed ordered partition, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.fail_jobs('{"queue": "orders", "consumerGroup": "billing", "partition": "ada"}');
CREATE FUNCTION queen.fail_jobs(
    filter jsonb,
    dry_run boolean DEFAULT false,
    reason text DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_fail_jobs';

COMMENT ON FUNCTION queen.fail_jobs(jsonb, boolean, text, boolean) IS
'Gives up on the jobs or events that match a filter: they become dead letters of one group, without further retries.
Example: SELECT queen.fail_jobs(''{"queue": "orders", "partition": "ada"}'', reason => ''bad price'');';
REVOKE ALL ON FUNCTION queen.fail_jobs(jsonb, boolean, text, boolean) FROM PUBLIC;

-- functions/admin/grant.sql

-- Allows a service to push to, consume, declare or manage some queues. Returns the number of new grants.
--
-- A service is a member of the role queen_service, and may do nothing without a grant. docs/reference/rights.md has the rules.
-- The call warns if the role is not a service, if it also has a role that reaches all queues, or if the grant overlaps one of
-- another service.
--
-- Arguments:
--   rights          One or more of push, consume, declare and manage, separated by commas.
--   queue           A queue's name, or a prefix followed by `*`. The queue need not exist.
--   role            The exact name of a PostgreSQL role. Its members inherit the grant.
--   consumer_group  For all but push: a group's name, or a prefix followed by `*`. NULL means all groups.
-- Errors: 22023 (unknown right, or a group for push alone); QN001 (invalid name); 42704 (no such role).
-- Example: SELECT queen.grant('push', 'mail.*', 'queen_service');  -- to every service
-- Tables: queen.queue_grant, queen.dlq_event, queen.setup_event (written).
-- Locks: The new grants, until the transaction ends. Services do not wait for this lock.
-- Read-only: no
CREATE FUNCTION queen.grant(rights text, queue text, role text, consumer_group text DEFAULT NULL)
    RETURNS integer
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_grant';

COMMENT ON FUNCTION queen.grant(text, text, text, text) IS
'Allows a service to push to, consume, declare or manage some queues. Returns the number of new grants.
Example: SELECT queen.grant(''push'', ''mail.*'', ''queen_service'');  -- to every service';
REVOKE ALL ON FUNCTION queen.grant(text, text, text, text) FROM PUBLIC;

-- functions/admin/has_privilege.sql

-- Tells whether a role may push to, consume, declare or manage a queue.
--
-- The answer includes inherited grants, and roles that reach all queues, such as queen_producer. Of those, only
-- queen_admin includes all of manage.
--
-- Arguments:
--   privilege       push, consume, declare or manage.
--   queue           Queue name. The queue need not exist.
--   role            The exact name of a role. NULL means the caller. For a role that does not exist, the answer is false.
--   consumer_group  For all but push. NULL means the group of consumers that do not name a group.
-- Errors: 22023 (unknown right); QN001 (invalid name); 42501 (a service asks about another role).
-- Example: SELECT queen.has_privilege('consume', 'orders', consumer_group => 'billing');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.has_privilege(privilege text, queue text, role text DEFAULT NULL, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_has_privilege';

COMMENT ON FUNCTION queen.has_privilege(text, text, text, text) IS
'Tells whether a role may push to, consume, declare or manage a queue.
Example: SELECT queen.has_privilege(''consume'', ''orders'', consumer_group => ''billing'');';
REVOKE ALL ON FUNCTION queen.has_privilege(text, text, text, text) FROM PUBLIC;

-- functions/admin/pause_group.sql

-- Pauses a consumer group in a queue: its pops return no messages until resume_group. Returns false if nothing changed.
--
-- Waiting pops continue to wait. The group's consumers can still acknowledge messages, and renew or release leases.
-- Failures are counted as usual. With the queue option autoPauseCount, queen pauses a group by itself.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. __QUEUE_MODE__ means the group of consumers that do not name a group.
--   reason          Why the group is paused, cut at 500 bytes. The view queen.consumer_groups shows the reason.
-- Result: true if the call has paused the group. false if the group was already paused, which does not change the
--         reason, or if the group has never popped from the queue.
-- Errors: QN001 (invalid name); QN013 (no such queue).
-- Example: SELECT queen.pause_group('orders', 'billing', 'the payment provider is down');
-- Tables: queen.subscription (updated); queen.dlq_event (written).
-- Locks: The consumer group, until the transaction ends. The call waits while another open transaction creates the
--        group (its first pop) or pauses it (an ack), but not for other pops and acks.
-- Read-only: no
-- Test: SELECT queen.pause_group('orders', 'nobody');
CREATE FUNCTION queen.pause_group(
    queue text,
    consumer_group text,
    reason text DEFAULT NULL
)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_pause_group';

COMMENT ON FUNCTION queen.pause_group(text, text, text) IS
'Pauses a consumer group in a queue: its pops return no messages until resume_group. Returns false if nothing changed.
Example: SELECT queen.pause_group(''orders'', ''billing'', ''the payment provider is down'');';
REVOKE ALL ON FUNCTION queen.pause_group(text, text, text) FROM PUBLIC;

-- functions/admin/resume_group.sql

-- Resumes a paused consumer group in a queue. Returns false if it was not paused.
--
-- The call wakes waiting pops of the group. If the queue's option autoPauseCount had paused the group, earlier failures
-- no longer count towards the next pause.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. __QUEUE_MODE__ means the group of consumers that do not name a group.
-- Errors: QN001 (invalid name); QN013 (no such queue).
-- Example: SELECT queen.resume_group('orders', 'billing');
-- Tables: queen.subscription (updated); queen.dlq_event (written).
-- Locks: The same as in queen.pause_group.
-- Read-only: no
CREATE FUNCTION queen.resume_group(queue text, consumer_group text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_resume_group';

COMMENT ON FUNCTION queen.resume_group(text, text) IS
'Resumes a paused consumer group in a queue. Returns false if it was not paused.
Example: SELECT queen.resume_group(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.resume_group(text, text) FROM PUBLIC;

-- functions/admin/revoke.sql

-- Takes back what queen.grant has allowed. Returns the number of deleted grants.
--
-- Open sessions obey from their next call after the commit. Scheduled messages, schedules and flows that the service has
-- created stay. The call warns if it finds no such grant, or if the role still has the right in another way.
--
-- Arguments:
--   rights          One or more of push, consume, declare and manage, separated by commas.
--   queue           The name or prefix, exactly as it was granted.
--   role            The exact name of a PostgreSQL role.
--   consumer_group  The name or prefix, exactly as it was granted. NULL means the grants for any group.
-- Errors: 22023 (unknown right, or a group for push alone); QN001 (invalid name); 42704 (no such role).
-- Example: SELECT queen.revoke('push', 'mail.*', 'queen_service');
-- Tables: queen.queue_grant, queen.dlq_event, queen.setup_event (written).
-- Locks: The deleted grants, until the transaction ends. Services do not wait for this lock.
-- Read-only: no
CREATE FUNCTION queen.revoke(rights text, queue text, role text, consumer_group text DEFAULT NULL)
    RETURNS integer
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_revoke';

COMMENT ON FUNCTION queen.revoke(text, text, text, text) IS
'Takes back what queen.grant has allowed. Returns the number of deleted grants.
Example: SELECT queen.revoke(''push'', ''mail.*'', ''queen_service'');';
REVOKE ALL ON FUNCTION queen.revoke(text, text, text, text) FROM PUBLIC;

-- functions/admin/run_jobs_now.sql

-- Makes all scheduled and retrying jobs that match a filter due now, each as queen.run_now does.
--
-- A match that waits in a paused key ends the pause for all jobs of that key.
--
-- A call that changes something writes one audit event, jobs_run_now. It hides the filter's text if the queue is
-- encrypted or redacted.
--
-- Arguments:
--   filter    As in queen.list_jobs. It must name a queue.
--   dry_run   If true, only count what the call would change.
--   reason    A note for the audit log.
--   redacted  If true, search the payloads as queen.messages redacts them.
-- Result: {"matched", "changed", "left", "dryRun"}. left counts the unchanged jobs by reason.
--         - busy: another transaction is changing the job, or has just done so. Call again. A dry run does not see this.
--         - otherGroups: the job is scheduled, and so is also for other groups than the filter's.
--         - running: a consumer has a lease on it.
--         - alreadyDue: it is waiting, or its time has come.
--         - duplicate: it or another message would be dropped as a duplicate. A dry run misses those among the matches.
-- Errors: Those of list_jobs; 22023 (no queue, an unknown group, or dry_run or redacted is NULL); 22007 (a time that can be
--         read in two ways).
-- Example: SELECT queen.run_jobs_now('{"queue": "emails", "state": "retrying"}', reason => 'the mail server is back');
-- Tables: Those of run_now.
-- Locks: The changed jobs or, in an ordered partition, the group's cursor, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.run_jobs_now(
    filter jsonb,
    dry_run boolean DEFAULT false,
    reason text DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_run_jobs_now';

COMMENT ON FUNCTION queen.run_jobs_now(jsonb, boolean, text, boolean) IS
'Makes all scheduled and retrying jobs that match a filter due now, each as queen.run_now does.
Example: SELECT queen.run_jobs_now(''{"queue": "emails", "state": "retrying"}'', reason => ''the mail server is back'');';
REVOKE ALL ON FUNCTION queen.run_jobs_now(jsonb, boolean, text, boolean) FROM PUBLIC;

-- functions/admin/run_now.sql

-- Makes a scheduled message due now, or ends the pause before its retry. Returns due, waiting, running, done or unknown.
--
-- The message keeps its id and its count of failures. The commit wakes waiting consumers, and the audit log records the
-- change. If the message waits in a paused key, the whole key continues. A pause of the group and the queue's limits still apply.
--
-- Arguments:
--   queue           Queue name.
--   message_id      The message_id that queen.push returned. It leads on as in queen.job_result.
--   consumer_group  End the pause only for this group. NULL means all groups. A scheduled message is always for all.
-- Result: Of several groups, the first of these that applies to one.
--         - due: the call has made the message due. Only this result changes something.
--         - running: a consumer has a lease on it.
--         - waiting: it is due already, or waits behind another message, or for delayedProcessing.
--         - done: the group has settled it.
--         - unknown: the queue has no such message, or no such group.
-- Errors: QN001 (invalid name); 22023 (at the new time, this scheduled message or another one would be dropped as a duplicate).
-- Example: SELECT queen.run_now('emails', message_id) FROM queen.push('emails', '{"to": "ada@example.com"}', delay => '1 day');
-- Tables: queen.timer, queen.cursor, queen.delivery, queen.ready, queen.dlq_event (written).
-- Locks: The message or, in an ordered partition, the group's cursor, until the transaction ends. The call waits for a
--        transaction that is changing them.
-- Read-only: no
-- Test: SELECT queen.run_now('orders', :id);
CREATE FUNCTION queen.run_now(queue text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_run_now';

COMMENT ON FUNCTION queen.run_now(text, uuid, text) IS
'Makes a scheduled message due now, or ends the pause before its retry. Returns due, waiting, running, done or unknown.
Example: SELECT queen.run_now(''emails'', message_id) FROM queen.push(''emails'', ''{"to": "ada@example.com"}'', delay => ''1 day'');';
REVOKE ALL ON FUNCTION queen.run_now(text, uuid, text) FROM PUBLIC;

-- functions/admin/seek.sql

-- Moves a consumer group to the end of a queue or to a point in time, in one partition or all. Returns the number of partitions.
-- Use it to rewind a group, or to skip a backlog.
--
-- If the group moves forward, it skips messages. If the group moves backward, it gets messages again. The call ends the
-- group's leases in the affected partitions, and sets its count of failures there to 0. Pass either to_end or
-- to_timestamp.
--
-- A seek to the end does not skip the messages that this transaction has pushed, unless queen.flush has stored them. A seek
-- back stores them first if one creates the queue or the named partition, or has a unique key that was used before.
--
-- A seek to a time fails, and changes nothing, if an existing group would skip a message or go on without a dead letter that
-- blocks its key. Even a rewind can do that, if an older message waits for its retry. With allow_skip or to_end, a warning
-- counts them instead. Other warnings count the messages that are deleted, have open dead letters, or are older than
-- what queen.process_once remembers (docs/reference/gaps.md).
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. If the group does not exist, the call creates it.
--   to_end          If true, continue after the last message.
--   to_timestamp    Continue with the first messages stored at or after this time. A time before the first message
--                   means the beginning.
--   partition       Move the group only in this partition. NULL means all partitions.
--   allow_skip      If true, to_timestamp may skip the unprocessed messages before that time.
-- Result: The number of partitions in which the group's position was set.
-- Errors: QN001 (invalid name); QN013 (no such queue); QN014 (no such partition); QN015 (both or neither of to_end and
--         to_timestamp, or a time that would skip messages).
-- Example: SELECT queen.seek('orders', 'billing', to_timestamp => now() - interval '1 day');
-- Tables: queen.partition, queen.segment (read); queen.subscription, queen.cursor, queen.parallel_cursor,
--         queen.delivery, queen.ready (written).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
--        A seek in a parallel partition also stops the group's pops in all parallel partitions until then.
--        In a queue with many partitions, one lock stands for the cursors of the idle partitions that stay at their end.
-- Read-only: no
-- Test: SELECT queen.seek('orders', 'billing', to_end => true);
CREATE FUNCTION queen.seek(
    queue text,
    consumer_group text,
    to_end boolean DEFAULT NULL,
    to_timestamp timestamptz DEFAULT NULL,
    partition text DEFAULT NULL,
    allow_skip boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_seek';

COMMENT ON FUNCTION queen.seek(text, text, boolean, timestamptz, text, boolean) IS
'Moves a consumer group to the end of a queue or to a point in time, in one partition or all. Returns the number of partitions.
Use it to rewind a group, or to skip a backlog.
Example: SELECT queen.seek(''orders'', ''billing'', to_timestamp => now() - interval ''1 day'');';
REVOKE ALL ON FUNCTION queen.seek(text, text, boolean, timestamptz, text, boolean) FROM PUBLIC;

-- functions/admin/seek_preview.sql

-- Returns how many messages a call of seek would deliver again, and how many it would skip. Changes nothing.
--
-- It takes no allow_skip, and sends the warnings of a call that has it.
--
-- Arguments: The same as in queen.seek.
-- Result: partitions is the number of partitions in which the group would get other messages than without the call. again is
--         the number of messages that the group has settled, and would get again. skipped is the number of messages that
--         the group has not settled, and would not get any more. A message with a dead letter is settled. With conflation, at
--         most one message of a partition comes again.
-- Errors: The same as in queen.seek with allow_skip.
-- Example: SELECT * FROM queen.seek_preview('orders', 'billing', to_end => true);
-- Tables: queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor, queen.substitute,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.seek_preview(
    queue text,
    consumer_group text,
    to_end boolean DEFAULT NULL,
    to_timestamp timestamptz DEFAULT NULL,
    partition text DEFAULT NULL,
    OUT partitions bigint, OUT again bigint, OUT skipped bigint
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_seek_preview';

COMMENT ON FUNCTION queen.seek_preview(text, text, boolean, timestamptz, text) IS
'Returns how many messages a call of seek would deliver again, and how many it would skip. Changes nothing.
Example: SELECT * FROM queen.seek_preview(''orders'', ''billing'', to_end => true);';
REVOKE ALL ON FUNCTION queen.seek_preview(text, text, boolean, timestamptz, text) FROM PUBLIC;

-- functions/admin/set_subscription.sql

-- Changes where a consumer group starts in partitions that it has not read yet. Returns the number of its queues.
--
-- In partitions that the group has already read, its position does not change: use queen.seek for them.
--
-- Arguments:
--   consumer_group  Name of the consumer group.
--   start_at        The group starts with the first messages stored at or after this time. A time before the first
--                   message means the beginning.
-- Errors: QN001 (invalid name); 22023 (start_at is NULL).
-- Example: SELECT queen.set_subscription('billing', now() - interval '1 day');
-- Tables: queen.queue (read); queen.subscription, queen.ready (written).
-- Locks: The group in each queue to which it is subscribed, until the transaction ends. Until then, its pops skip
--        parallel partitions.
-- Read-only: no
-- Test: SELECT queen.set_subscription('nobody', '2026-01-01');
CREATE FUNCTION queen.set_subscription(consumer_group text, start_at timestamptz)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_set_subscription';

COMMENT ON FUNCTION queen.set_subscription(text, timestamptz) IS
'Changes where a consumer group starts in partitions that it has not read yet. Returns the number of its queues.
Example: SELECT queen.set_subscription(''billing'', now() - interval ''1 day'');';
REVOKE ALL ON FUNCTION queen.set_subscription(text, timestamptz) FROM PUBLIC;

-- functions/dead_letters/actor.sql

-- Returns the name that the audit log records for this session: the setting queen.actor or the login.
--
-- The name is the setting queen.actor or, if this setting is empty, the login of the session, even after SET ROLE. Only
-- superusers and queen_sidecar may set queen.actor. The function is written in C, because calling it loads the library,
-- and PostgreSQL checks only then whether the session may set queen.actor.
--
-- Errors: 42501 (the session has set queen.actor without the right to do so).
-- Example: SELECT queen.actor();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.actor()
    RETURNS text
    LANGUAGE c STABLE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'queen_actor';

COMMENT ON FUNCTION queen.actor() IS
'Returns the name that the audit log records for this session: the setting queen.actor or the login.
Example: SELECT queen.actor();';
REVOKE ALL ON FUNCTION queen.actor() FROM PUBLIC;

-- functions/dead_letters/dlq.sql

-- Lists pending and approved dead letters, newest failure first.
--
-- The order is stable, so you can get the next page with skip. For many dead letters or more filters, use
-- queen.dlq_list_v2.
--
-- Arguments:
--   queue              Return only dead letters of this queue.
--   consumer_group     Return only dead letters of this consumer group.
--   max_rows           Return at most this many rows.
--   skip               Skip this many rows first.
--   partition_id       Return only dead letters of this partition.
--   transaction_id     Return only dead letters of this message. Together with partition_id, this search uses an index.
--   jsonb_payload      If false, the column payload is NULL. payload_text always has the payload.
--   max_payload_bytes  Return at most this many bytes of payloads. In later rows, payload and payload_text are NULL.
--   ids                Return only the dead letters with these ids.
--   redacted           If true, redact encrypted payloads even if the caller may read them.
-- Result: The dead letters. A payload that cannot be decrypted is returned as stored, and is_encrypted is then true.
--         stored_encrypted is also true for a payload that was decrypted.
-- Errors: 22023 (max_rows, skip or max_payload_bytes is negative).
-- Example: SELECT queue, consumer_group, transaction_id, error, retry_count, payload FROM queen.dlq('orders');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    max_rows int DEFAULT 100,
    skip int DEFAULT 0,
    partition_id uuid DEFAULT NULL,
    transaction_id text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    max_payload_bytes int DEFAULT NULL,
    ids uuid[] DEFAULT NULL,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq';

COMMENT ON FUNCTION queen.dlq(text, text, int, int, uuid, text, boolean, int, uuid[], boolean) IS
'Lists pending and approved dead letters, newest failure first.
Example: SELECT queue, consumer_group, transaction_id, error, retry_count, payload FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq(text, text, int, int, uuid, text, boolean, int, uuid[], boolean) FROM PUBLIC;

-- functions/dead_letters/dlq_ancestry.sql

-- Returns the original of a replayed message and all its replays, the original first.
--
-- The function reads the audit log, so it works even if the dead letters have been deleted.
--
-- Arguments:
--   message_id  Id of the original message or of any of its replays.
-- Result: One row for each message, the original first. No rows if the message has no replays and is not a replay
--         itself.
-- Example: SELECT a.* FROM queen.messages('orders') m, queen.dlq_ancestry(m.message_id) a;
-- Tables: queen.dlq_event (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_ancestry(:id);
CREATE FUNCTION queen.dlq_ancestry(message_id uuid)
    RETURNS SETOF queen.replay_ancestor
    LANGUAGE sql STABLE SECURITY DEFINER ROWS 10
    SET search_path = pg_catalog, pg_temp
    -- Each step must look its message up, and not read the log.
    SET enable_seqscan = off
    SET jit = off
    AS $$
    WITH RECURSIVE up(id, seq) AS (
        SELECT $1, NULL::bigint
        UNION
        SELECT (e.detail ->> 'originalMessageId')::uuid, e.seq
          FROM up, LATERAL (SELECT * FROM queen.dlq_event e
                             WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = up.id::text OFFSET 0) e
         WHERE e.tenant = queen.current_tenant() AND e.action IN ('replay_moved', 'moved', 'repaired')),
    root AS (
        SELECT up.id FROM up
         WHERE NOT EXISTS (SELECT FROM (SELECT * FROM queen.dlq_event e
                                         WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = up.id::text OFFSET 0) e
                            WHERE e.tenant = queen.current_tenant() AND e.action IN ('replay_moved', 'moved', 'repaired'))
         LIMIT 1),
    down(hops, seq, id) AS (
        SELECT 0, NULL::bigint, root.id FROM root
        UNION ALL
        SELECT d.hops + 1, e.seq, (e.detail ->> 'messageId')::uuid
          FROM down d, LATERAL (SELECT * FROM queen.dlq_event e
                                 WHERE e.detail ? 'messageId' AND e.detail ->> 'originalMessageId' = d.id::text OFFSET 0) e
         WHERE e.tenant = queen.current_tenant() AND e.action IN ('replay_moved', 'moved', 'repaired'))
    SELECT d.hops, d.id,
           CASE WHEN e.seq IS NULL THEN (SELECT f.detail ->> 'originalTransactionId' FROM queen.dlq_event f
                                          WHERE f.detail ->> 'originalMessageId' = d.id::text AND f.detail ? 'messageId' LIMIT 1)
                ELSE e.detail ->> 'transactionId' END,
           (e.detail ->> 'originalMessageId')::uuid, e.dlq_id, e.consumer_group,
           e.detail ->> 'toQueue', e.detail ->> 'toPartition', e.action, e.actor, e.plan_id, e.at
      FROM down d LEFT JOIN queen.dlq_event e ON e.seq = d.seq
     WHERE (SELECT count(*) FROM down) > 1
     ORDER BY d.hops, d.seq
$$;

COMMENT ON FUNCTION queen.dlq_ancestry(uuid) IS
'Returns the original of a replayed message and all its replays, the original first.
Example: SELECT a.* FROM queen.messages(''orders'') m, queen.dlq_ancestry(m.message_id) a;';
REVOKE ALL ON FUNCTION queen.dlq_ancestry(uuid) FROM PUBLIC;

-- functions/dead_letters/dlq_approve_discard.sql

-- Approves another person's request, and discards those of its dead letters that are still pending. Returns their number.
--
-- Arguments:
--   request_id  Id from queen.dlq_request_discard.
-- Errors: QN020 (the request is unknown, decided or expired); QN026 (the caller has made it, perhaps under another spelling
--         of the name).
-- Example: SELECT queen.dlq_approve_discard(request_id) FROM queen.discard_requests WHERE requested_by = 'ada';
-- Tables: queen.discard_request (deleted from); queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The request, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_approve_discard(:id);
CREATE FUNCTION queen.dlq_approve_discard(request_id uuid)
    RETURNS bigint
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me      constant uuid := queen.current_tenant();
    request queen.discard_request;
    reasons jsonb;
    done    bigint;
    closed  uuid[];
BEGIN
    DELETE FROM queen.discard_request r WHERE r.request_id = $1 AND r.tenant = me AND r.expires_at > clock_timestamp()
    RETURNING * INTO request;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the request % is unknown, decided or expired', $1 USING ERRCODE = 'QN020';
    END IF;
    IF queen.is_same_person(request.requested_by, queen.actor()) THEN
        RAISE EXCEPTION 'another person than % must approve this discard', request.requested_by USING ERRCODE = 'QN026';
    END IF;
    reasons := jsonb_strip_nulls(jsonb_build_object('requestId', $1, 'requestedBy', request.requested_by, 'cause', request.cause,
                                                    'note', request.note, 'filter', request.filter));
    PERFORM FROM queen.dead_letter_record r WHERE r.id = ANY (request.ids) ORDER BY r.id FOR UPDATE;
    WITH discarded AS (
        UPDATE queen.dead_letter_record r SET status = 'discarded' WHERE r.id = ANY (request.ids) AND r.status = 'pending'
        RETURNING r.id, r.consumer_group, r.message_id),
    logged AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded', d.id, request.queue, d.consumer_group,
               reasons || jsonb_build_object('originalMessageId', d.message_id)
          FROM discarded d)
    SELECT count(*), array_agg(d.id) INTO done, closed FROM discarded d;
    PERFORM queen.unblock_keys(closed, request.cause), queen.warn_of_discard(closed, request.cause);
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, queen.actor(), 'discard_approved', request.queue, reasons || jsonb_build_object('records', done));
    RETURN done;
END
$$;

COMMENT ON FUNCTION queen.dlq_approve_discard(uuid) IS
'Approves another person''s request, and discards those of its dead letters that are still pending. Returns their number.
Example: SELECT queen.dlq_approve_discard(request_id) FROM queen.discard_requests WHERE requested_by = ''ada'';';
REVOKE ALL ON FUNCTION queen.dlq_approve_discard(uuid) FROM PUBLIC;

-- functions/dead_letters/dlq_count.sql

-- Counts the dead letters that match a filter.
--
-- The result is exact. The cost of the call depends on the number of different kinds of failures, not on the number of
-- dead letters.
--
-- Arguments:
--   queue           Count only dead letters of this queue.
--   consumer_group  Count only dead letters of this consumer group.
--   failure_class   Count only dead letters of this class.
--   error_code      Count only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Count only dead letters with this fingerprint.
--   status          Count only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
-- Errors: 22023 (unknown class or status).
-- Example: SELECT queen.dlq_count('orders', failure_class => 'transient');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq_count(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_count';

COMMENT ON FUNCTION queen.dlq_count(text, text, text, text, text, text) IS
'Counts the dead letters that match a filter.
Example: SELECT queen.dlq_count(''orders'', failure_class => ''transient'');';
REVOKE ALL ON FUNCTION queen.dlq_count(text, text, text, text, text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_delete.sql

-- Deletes the dead letters of one message, for all consumer groups. Returns their number.
--
-- Each consumer group can have its own dead letter of a message. To delete only one dead letter, use
-- queen.dlq_delete_row.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed).
-- Example: SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq('orders') WHERE error = 'test';
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_delete(:id, 'a');
CREATE FUNCTION queen.dlq_delete(partition_id uuid, transaction_id text)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_dlq_delete';

COMMENT ON FUNCTION queen.dlq_delete(uuid, text) IS
'Deletes the dead letters of one message, for all consumer groups. Returns their number.
Example: SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq(''orders'') WHERE error = ''test'';';
REVOKE ALL ON FUNCTION queen.dlq_delete(uuid, text) FROM PUBLIC;

-- functions/dead_letters/dlq_delete_row.sql

-- Deletes one dead letter. Returns 1, or 0 if there is none with this id.
--
-- The message itself stays in its partition until retention removes it.
--
-- Arguments:
--   dlq_id  Id of the dead letter.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed).
-- Example: SELECT queen.dlq_delete_row(id) FROM queen.dlq('orders', max_rows => 1);
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted row, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_delete_row(:id);
CREATE FUNCTION queen.dlq_delete_row(dlq_id uuid)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_dlq_delete_row';

COMMENT ON FUNCTION queen.dlq_delete_row(uuid) IS
'Deletes one dead letter. Returns 1, or 0 if there is none with this id.
Example: SELECT queen.dlq_delete_row(id) FROM queen.dlq(''orders'', max_rows => 1);';
REVOKE ALL ON FUNCTION queen.dlq_delete_row(uuid) FROM PUBLIC;

-- functions/dead_letters/dlq_discard.sql

-- Marks dead letters as discarded, which means that they will not be replayed. They stay stored. Returns their number.
--
-- Lists leave them out by default. The audit log gets an entry for each, and with a filter also the entry
-- discarded_by_filter with their number. The causes are:
-- - obsolete: the business no longer needs the effect of the message.
-- - superseded: a later message had the same effect, or reversed it.
-- - test: it was sent for a test.
-- - malformed: it cannot be read, and must not be repaired.
-- - satisfied: your data shows that it has had its effect.
-- - unlawful: it must not be processed, for legal reasons.
--
-- A key that one of them has blocked goes on. A rebuild of its group skips the message, unless the cause is satisfied.
-- The call and its dry run warn if a rebuild has begun already, or if retention has deleted messages that waited in the key.
--
-- Arguments:
--   ids      The dead letters to discard. The call ignores ids of dead letters that do not exist, or are already
--            replayed or discarded.
--   cause    Why the messages are not needed.
--   note     An explanation for the audit log, which must not be blank. Up to 2000 characters always fit; see the
--            limits in docs/reference/options.md.
--   filter   Pass a filter instead of ids to discard all pending dead letters that match. The keys are the same as in
--            the filter of queen.dlq_plan. Dead letters that are approved for a replay do not match.
--   dry_run  If true, only return the number of dead letters that match, and change nothing.
-- Errors: 22023 (unknown cause, blank or too long note, both or neither of ids and filter, or invalid filter); QN025
--         (the filter matches more than 1000000 dead letters); QN010 (the filter must read an encrypted payload, and the
--         keys are invalid); QN022 (a queue has requireDiscardApproval: use queen.dlq_request_discard; a dry run still counts);
--         QN035 (the filter has a previewId that has expired).
-- Example: SELECT queen.dlq_discard(cause => 'test', note => 'sent by the load test', filter => '{"queue": "orders"}', dry_run => true);
-- Tables: queen.dlq_tally (read); queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_discard('{}', 'test', 'n');
CREATE FUNCTION queen.dlq_discard(
    ids uuid[] DEFAULT NULL,
    cause text DEFAULT NULL,
    note text DEFAULT NULL,
    filter jsonb DEFAULT NULL,
    dry_run boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_discard';

COMMENT ON FUNCTION queen.dlq_discard(uuid[], text, text, jsonb, boolean) IS
'Marks dead letters as discarded, which means that they will not be replayed. They stay stored. Returns their number.
Example: SELECT queen.dlq_discard(cause => ''test'', note => ''sent by the load test'', filter => ''{"queue": "orders"}'', dry_run => true);';
REVOKE ALL ON FUNCTION queen.dlq_discard(uuid[], text, text, jsonb, boolean) FROM PUBLIC;

-- functions/dead_letters/dlq_events.sql

-- Reads the audit log of dead letters: who changed dead letters, groups and queues, how, when and why.
--
-- The function returns the oldest entries first, unless newest_first is true. To read new entries repeatedly, pass the
-- highest seq that you have read as after_seq. An entry gets its seq before its transaction commits, so an entry of a
-- long transaction can appear after entries with a higher seq.
--
-- The log has every replay, repair, discard and deletion of dead letters, every pause, seek and drop of a group,
-- dropped queues, cancelled messages, and changes of options for dead letters or retention. No role can change or
-- delete an entry, but routine ones can expire. For the actions, see docs/guides/dead-letters.md#the-audit-log.
--
-- Arguments:
--   queue         Return only entries of this queue. If a replay plan covers several queues, its entries are returned
--                 for each of these queues.
--   plan_id       Return only entries of this replay plan.
--   dlq_id        Return only entries of this dead letter.
--   after_seq     Return only entries with a higher seq.
--   max_rows      Return at most this many rows.
--   newest_first  If true, return the newest entries first.
--   records       If false, leave out the entries for single dead letters that a replay plan or a discard by filter has
--                 handled. If records is false, each plan has one row with its latest step. The key steps in the column
--                 detail contains all steps of the plan, oldest first: [{"at", "actor", "action", "detail"}].
--   before_seq    Return only entries with a lower seq.
--   actor         Return only entries of this person. If records is false, a plan is returned if this is true of one of its
--                 steps, also for action.
--   action        Return only entries with this action.
-- Result: One row for each entry.
-- Errors: 22023 (max_rows is negative).
-- Example: SELECT at, actor, action, detail FROM queen.dlq_events('orders', newest_first => true, records => false);
-- Tables: queen.dlq_event, queen.setup_event (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_events(
    queue text DEFAULT NULL,
    plan_id uuid DEFAULT NULL,
    dlq_id uuid DEFAULT NULL,
    after_seq bigint DEFAULT 0,
    max_rows int DEFAULT 100,
    newest_first boolean DEFAULT false,
    records boolean DEFAULT true,
    before_seq bigint DEFAULT NULL,
    actor text DEFAULT NULL,
    action text DEFAULT NULL
)
    RETURNS SETOF queen.dlq_audit_event
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 100
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    detail constant text := CASE WHEN records IS NOT false THEN 'e.detail' ELSE
        'CASE WHEN e.plan_id IS NULL THEN e.detail ELSE e.detail || jsonb_build_object(''steps'',
             (SELECT jsonb_agg(jsonb_build_object(''at'', s.at, ''actor'', s.actor, ''action'', s.action, ''detail'', s.detail)
                               ORDER BY s.seq)
                FROM queen.dlq_event s WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL)) END' END;
    matching constant text := 'coalesce(e.actor = $8, $8 IS NULL) AND coalesce(e.action = $9, $9 IS NULL)';
    entries constant text := CASE WHEN NOT EXISTS (SELECT FROM queen.setup_event) THEN 'queen.dlq_event' ELSE
        '(SELECT seq, at, tenant, actor, action, dlq_id, plan_id, queue, consumer_group, detail, login FROM queen.dlq_event UNION ALL
          SELECT seq, at, tenant, actor, action, NULL::uuid, NULL::uuid, queue, consumer_group, detail, login FROM queen.setup_event)' END;
BEGIN
    PERFORM queen.check_size('queue', octet_length(queue)),
            queen.check_size('actor', octet_length(actor)),
            queen.check_size('action', octet_length(action));
    IF max_rows < 0 THEN
        RAISE EXCEPTION 'max_rows must not be negative' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY EXECUTE
        'SELECT e.seq, e.at, e.actor, e.action, e.dlq_id, e.plan_id, e.queue, e.consumer_group, queen.shown_to_caller(' || detail || '), e.login
           FROM ' || entries || ' e
          WHERE e.tenant = $1 AND e.seq > $2'
        || CASE WHEN queue IS NULL THEN '' ELSE ' AND e.queue = $3' END
        || CASE WHEN plan_id IS NULL THEN '' ELSE ' AND e.plan_id = $4' END
        || CASE WHEN dlq_id IS NULL THEN '' ELSE ' AND e.dlq_id = $5' END
        || CASE WHEN before_seq IS NULL THEN '' ELSE ' AND e.seq < $7' END
        || CASE WHEN actor IS NULL AND action IS NULL THEN '' ELSE
           ' AND (' || matching || CASE WHEN records IS NOT false THEN ')' ELSE
           ' OR EXISTS (SELECT FROM queen.dlq_event s
                         WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL AND ' || replace(matching, 'e.', 's.') || '))' END END
        || CASE WHEN records IS NOT false THEN '' ELSE
           -- Repeat the predicate of the index dlq_event_decision_idx, so that PostgreSQL can use it.
           ' AND (e.dlq_id IS NULL OR e.plan_id IS NULL AND NOT e.detail ? ''filter'')
             AND NOT EXISTS (SELECT FROM queen.dlq_event s
                              WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL AND s.seq > e.seq)' END
        || ' ORDER BY e.seq ' || CASE WHEN newest_first THEN 'DESC' ELSE '' END || ' LIMIT $6'
        USING queen.current_tenant(), coalesce(after_seq, 0), queue, plan_id, dlq_id, coalesce(max_rows, 100), before_seq,
              actor, action;
END
$$;

COMMENT ON FUNCTION queen.dlq_events(text, uuid, uuid, bigint, int, boolean, boolean, bigint, text, text) IS
'Reads the audit log of dead letters: who changed dead letters, groups and queues, how, when and why.
Example: SELECT at, actor, action, detail FROM queen.dlq_events(''orders'', newest_first => true, records => false);';
REVOKE ALL ON FUNCTION queen.dlq_events(text, uuid, uuid, bigint, int, boolean, boolean, bigint, text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_export_v2.sql

-- Exports the dead letters that match a filter as JSON Lines, newest failure first.
--
-- Each line is a dead letter as in queen.dlq_list_json, and is redacted as there. Its key data is the stored payload,
-- with spaces for line breaks. If that changes the text, the key payloadText has it byte for byte.
--
-- If the export has payloads that viewers see redacted, the audit log gets the event payload_revealed. So on a standby,
-- operators pass `redacted => true`.
--
-- Arguments:
--   queue           Export only dead letters of this queue.
--   consumer_group  Export only dead letters of this consumer group.
--   failure_class   Export only dead letters of this class.
--   error_code      Export only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Export only dead letters with this fingerprint.
--   status          Export only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Export only dead letters whose message failed at or after this time.
--   to              Export only dead letters whose message failed before this time.
--   job             Export only dead letters of this job type.
--   error           Export only dead letters whose error contains this text, in any case.
--   payload         Export only dead letters for which the first result of this JSON path is neither missing nor false nor null.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   after           Begin after this page_cursor. An empty text means the beginning. If it is not NULL, the call stops after
--                   about 1000 dead letters or 2 MiB. A last row without a line then has the page_cursor to continue from.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
--   flow_id         Export only dead letters of the members of this flow.
-- Result: A row for each dead letter.
-- Errors: Those of queen.dlq_list_v2; QN013 (no such queue); 42601 (payload is no JSON path); 22023 (it never
--         reads the payload, and is neither true nor false).
-- Example: SELECT line FROM queen.dlq_export_v2('orders', partition => 'Default');
-- Tables: Those of queen.dlq_list_v2; queen.dlq_event (written).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_export since 0.6.0
-- Inherits: dlq_export since 0.9.0
CREATE FUNCTION queen.dlq_export_v2(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    job text DEFAULT NULL,
    error text DEFAULT NULL,
    payload text DEFAULT NULL,
    redacted boolean DEFAULT false,
    after text DEFAULT NULL,
    partition text DEFAULT NULL,
    flow_id uuid DEFAULT NULL
)
    RETURNS TABLE (line text, page_cursor text)
    LANGUAGE plpgsql VOLATILE
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    page_bytes constant int := 2097152;
    path     constant jsonpath := queen.payload_filter(payload);
    reveals  constant boolean := redacted IS NOT TRUE AND has_function_privilege('queen.dlq_move_v1(uuid, text, text)', 'EXECUTE');
    listed   queen.dead_letter;
    revealed uuid[] := '{}';
    -- Batches begin small, because a page may have room for only a few payloads.
    batch    int := 4;
    in_batch int;
    checked  bigint := 0;
    bytes    bigint := 0;
    is_full  boolean := false;
BEGIN
    IF greatest(length(job), length(error)) > 65536 THEN
        RAISE EXCEPTION 'job and error must have at most 65536 characters' USING ERRCODE = '22023';
    END IF;
    page_cursor := after;
    LOOP
        in_batch := 0;
        FOR listed IN SELECT * FROM queen.dlq_list_v2($1, $2, $3, $4, $5, $6, $7, $8, page_cursor, batch, redacted, $14) LOOP
            page_cursor := listed.page_cursor;
            in_batch := in_batch + 1;
            -- The line is also NULL if the dead letter was deleted just now.
            line := CASE WHEN num_nonnulls(job, error, path, flow_id) = 0 OR queen.dlq_matches(listed, job, error, path, flow_id)
                         THEN queen.dlq_record_json(listed.id, redacted) END;
            IF line IS NOT NULL THEN
                -- JSON has line breaks only between its tokens.
                line := replace(replace(line, E'\n', ' '), E'\r', ' ');
                IF listed.payload_text ~ E'[\n\r]|^[ \t]|[ \t]$' THEN
                    line := left(line, -1) || ',"payloadText":' || to_json(listed.payload_text) || '}';
                END IF;
                IF reveals AND listed.redaction = 'encrypted' THEN
                    revealed := revealed || listed.id;
                END IF;
                RETURN NEXT;
            END IF;
            checked := checked + 1;
            bytes := bytes + coalesce(octet_length(line), 0);
            is_full := after IS NOT NULL AND (checked >= 1020 OR bytes >= page_bytes);
            EXIT WHEN is_full;
        END LOOP;
        IF cardinality(revealed) >= 10000 OR cardinality(revealed) > 0 AND (is_full OR in_batch < batch) THEN
            PERFORM queen.dlq_record_reveal(revealed);
            revealed := '{}';
        END IF;
        EXIT WHEN is_full OR in_batch < batch;
        batch := least(batch * 2, 512);
    END LOOP;
    -- An empty export must not hide a misspelt name.
    IF checked = 0 AND $1 IS NOT NULL AND NOT EXISTS (SELECT FROM queen.queues q WHERE q.queue = $1) THEN
        RAISE EXCEPTION 'there is no queue %', left($1, 64) USING ERRCODE = 'QN013';
    END IF;
    IF is_full THEN
        line := NULL;
        RETURN NEXT;
    END IF;
END
$$;

COMMENT ON FUNCTION queen.dlq_export_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text, text, uuid) IS
'Exports the dead letters that match a filter as JSON Lines, newest failure first.
Example: SELECT line FROM queen.dlq_export_v2(''orders'', partition => ''Default'');';
REVOKE ALL ON FUNCTION queen.dlq_export_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text, text, uuid) FROM PUBLIC;

-- functions/dead_letters/dlq_failures_v2.sql

-- Lists the failures that dead letters have in common, with their number, times and newest error.
--
-- The function counts with the table dlq_tally, so its cost depends on the number of failures, and not on the number of
-- dead letters. Only with `from` or `to`, it reads an index entry for each dead letter in that time.
-- With partition, it reads all dead letters of that key. total_messages is the number of those that match.
--
-- Arguments:
--   queue           Select only dead letters of this queue.
--   consumer_group  Select only dead letters of this consumer group.
--   failure_class   Select only dead letters of this class.
--   error_code      Select only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Select only dead letters with this fingerprint.
--   status          Select only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Select only dead letters whose message failed at or after this time.
--   to              Select only dead letters whose message failed before this time.
--   after           The page_cursor of the last failure on the previous page. NULL returns the first page.
--   max_rows        Return at most this many rows.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
-- Result: One row for each queue, consumer group, class, code and fingerprint that has selected dead letters. The columns
--         pending, approved, replayed and discarded count the dead letters with any status.
-- Errors: 22023 (unknown class or status, invalid value of after, or negative max_rows).
-- Example: SELECT pending, error FROM queen.dlq_failures_v2('orders', partition => 'Default');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record, queen.queue,
--         queen.dlq_event (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_list since 0.1.0
-- Inherits: dlq_failures since 0.6.0
-- Inherits: dlq_failures since 0.9.0
CREATE FUNCTION queen.dlq_failures_v2(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 50,
    partition text DEFAULT NULL
)
    RETURNS SETOF queen.dlq_failure
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER ROWS 50
    SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = auto
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me       constant uuid := queen.current_tenant();
    every    constant text[] := ARRAY['pending', 'approved', 'replayed', 'discarded'];
    blocking constant boolean := dlq_failures_v2.status IS NOT DISTINCT FROM 'blocking';
    chosen   constant text[] := CASE WHEN dlq_failures_v2.status IS NULL OR blocking THEN every[1:2]
                                     WHEN dlq_failures_v2.status = 'all' THEN every
                                     ELSE ARRAY[dlq_failures_v2.status] END;
    one_by_one constant boolean := blocking OR dlq_failures_v2."from" IS NOT NULL OR dlq_failures_v2."to" IS NOT NULL;
    earliest constant timestamptz := coalesce(dlq_failures_v2."from", '-infinity');
    latest   constant timestamptz := coalesce(dlq_failures_v2."to", 'infinity');
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    previous text[];
BEGIN
    -- dlq_count checks the filter, and merges the counts if there are many rows.
    PERFORM queen.dlq_count($1, $2, $3, $4, $5, nullif($6, 'blocking'));
    PERFORM queen.check_size('after', octet_length($9)),
            queen.check_size('partition', octet_length($11));
    IF coalesce(max_rows, 0) < 0 THEN
        RAISE EXCEPTION 'max_rows must not be below 0' USING ERRCODE = '22023';
    END IF;
    IF after <> '' THEN
        previous := regexp_match(after, '^([0-9]{1,18})-([0-9a-f-]{36})$');
        IF previous IS NULL THEN
            RAISE EXCEPTION 'after must be the page_cursor of a listed failure' USING ERRCODE = '22023';
        END IF;
    END IF;
    IF $11 IS NOT NULL THEN
        -- The best index depends on which other filters are given. The function's own SET ends this at its return.
        SET LOCAL plan_cache_mode = force_custom_plan;
        RETURN QUERY
        WITH of_key AS MATERIALIZED (
            SELECT r.id, r.kind, r.status, r.failed_at, r.status = ANY (chosen) AS is_chosen
              FROM queen.dead_letter_record r
             WHERE r.partition = $11 AND r.tenant = me AND ($1 IS NULL OR r.queue = $1)
               AND ($2 IS NULL OR r.consumer_group = $2) AND ($3 IS NULL OR r.failure_class = $3)
               AND ($4 IS NULL OR r.error_code = $4) AND ($5 IS NULL OR r.fingerprint = $5)),
        failure AS (
            SELECT k.kind, count(*) FILTER (WHERE k.is_chosen) AS selected,
                   count(*) FILTER (WHERE k.status = 'pending') AS pending, count(*) FILTER (WHERE k.status = 'approved') AS approved,
                   count(*) FILTER (WHERE k.status = 'replayed') AS replayed, count(*) FILTER (WHERE k.status = 'discarded') AS discarded,
                   min(k.failed_at) FILTER (WHERE k.is_chosen) AS first_failed_at,
                   (array_agg(k.id ORDER BY k.failed_at DESC, k.id DESC) FILTER (WHERE k.is_chosen))[1] AS newest_id
              FROM of_key k
             WHERE k.failed_at >= earliest AND k.failed_at < latest
               AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = k.id OFFSET 0))
             GROUP BY k.kind
            HAVING bool_or(k.is_chosen)),
        page AS MATERIALIZED (
            SELECT a.*
              FROM (SELECT f.*, count(*) OVER () AS failures, (sum(f.selected) OVER ())::bigint AS messages FROM failure f) a
             WHERE previous IS NULL OR (a.selected, a.kind) < (previous[1]::bigint, previous[2]::uuid)
             ORDER BY a.selected DESC, a.kind DESC
             LIMIT $10),
        recent AS MATERIALIZED (
            SELECT k.kind, date_trunc('minute', k.failed_at) AS at, count(*) AS filed
              FROM of_key k WHERE k.failed_at > this_minute - interval '1 hour' GROUP BY 1, 2)
        SELECT shared.queue, shared.consumer_group, shared.failure_class, shared.error_code, shared.fingerprint,
               queen.short_error(newest.error, 500),
               p.pending, p.approved, p.replayed, p.discarded, p.first_failed_at, newest.failed_at,
               ARRAY(SELECT coalesce(t.filed, 0)
                       FROM generate_series(this_minute - interval '59 minutes', this_minute, interval '1 minute') m(at)
                       LEFT JOIN recent t ON t.kind = p.kind AND t.at = m.at ORDER BY m.at),
               newest.id, shared.owner, shared.runbook, p.failures, p.messages, p.selected || '-' || p.kind,
               shared.note, shared.noted_by, shared.noted_at, newest.job
          FROM page p
         CROSS JOIN LATERAL (SELECT * FROM queen.dead_letter_record r WHERE r.id = p.newest_id OFFSET 0) newest
         -- Owner, runbook and note are the same for all keys.
         CROSS JOIN queen.dlq_failures_v2(newest.queue, newest.consumer_group, newest.failure_class, newest.error_code,
                                          newest.fingerprint, 'all') shared
         ORDER BY p.selected DESC, p.kind DESC;
        RETURN;
    END IF;
    RETURN QUERY
    WITH tally AS MATERIALIZED (
        SELECT t.kind, t.status, min(t.queue) AS queue, min(t.consumer_group) AS consumer_group,
               min(t.failure_class) AS failure_class, min(t.error_code) AS error_code, min(t.fingerprint) AS fingerprint,
               sum(t.n)::bigint AS n
          FROM queen.dlq_tally t
         WHERE t.tenant = me
           AND ($1 IS NULL OR t.queue = $1) AND ($2 IS NULL OR t.consumer_group = $2)
           AND ($3 IS NULL OR t.failure_class = $3) AND ($4 IS NULL OR t.error_code = $4)
           AND ($5 IS NULL OR t.fingerprint = $5)
         GROUP BY t.kind, t.status
        HAVING sum(t.n) > 0),
    counted AS (
        SELECT t.*, CASE WHEN one_by_one THEN r.n ELSE t.n END AS messages
          FROM tally t
         CROSS JOIN LATERAL (SELECT count(*) AS n FROM queen.dead_letter_record r
                              WHERE one_by_one AND r.kind = t.kind AND r.status = t.status
                                AND r.failed_at >= earliest AND r.failed_at < latest
                                AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))) r),
    failure AS (
        SELECT c.kind, min(c.queue) AS queue, min(c.consumer_group) AS consumer_group, min(c.failure_class) AS failure_class,
               min(c.error_code) AS error_code, min(c.fingerprint) AS fingerprint,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'pending'), 0)::bigint AS pending,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'approved'), 0)::bigint AS approved,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'replayed'), 0)::bigint AS replayed,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'discarded'), 0)::bigint AS discarded,
               sum(c.messages) FILTER (WHERE c.status = ANY (chosen))::bigint AS selected
          FROM counted c
         GROUP BY c.kind
        HAVING sum(c.messages) FILTER (WHERE c.status = ANY (chosen)) > 0),
    page AS MATERIALIZED (
        SELECT a.*
          FROM (SELECT f.*, count(*) OVER () AS failures, (sum(f.selected) OVER ())::bigint AS messages FROM failure f) a
         WHERE previous IS NULL OR (a.selected, a.kind) < (previous[1]::bigint, previous[2]::uuid)
         ORDER BY a.selected DESC, a.kind DESC
         LIMIT dlq_failures_v2.max_rows),
    hour AS (
        SELECT p.kind, array_agg(coalesce(t.filed, 0) ORDER BY m.at) AS filed
          FROM page p
         CROSS JOIN generate_series(this_minute - interval '59 minutes', this_minute, interval '1 minute') m(at)
          LEFT JOIN (SELECT w.kind, w.minute, sum(w.filed)::bigint AS filed FROM queen.dlq_tally w
                      WHERE w.tenant = me AND w.minute > this_minute - interval '1 hour'
                      GROUP BY w.kind, w.minute) t ON t.kind = p.kind AND t.minute = m.at
         GROUP BY p.kind)
    SELECT p.queue::text, p.consumer_group::text, p.failure_class::text, p.error_code::text, p.fingerprint::text,
           queen.short_error(newest.error, 500),
           p.pending, p.approved, p.replayed, p.discarded, oldest.failed_at, newest.failed_at,
           h.filed,
           newest.id, coalesce(q.options::json ->> 'owner', ''), coalesce(q.options::json ->> 'runbook', ''),
           p.failures, p.messages, p.selected || '-' || p.kind,
           queen.shown_to_caller(noted.detail) ->> 'note', noted.actor, noted.at, newest.job
      FROM page p
      JOIN hour h ON h.kind = p.kind
      LEFT JOIN queen.queue q ON q.tenant = me AND q.name = p.queue
      LEFT JOIN LATERAL (
           SELECT min(o.failed_at) AS failed_at
             FROM unnest(chosen) s(status)
            CROSS JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                                 WHERE r.kind = p.kind AND r.status = s.status AND r.failed_at >= earliest
                                   AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))
                                 ORDER BY r.failed_at, r.id LIMIT 1) o) oldest ON true
      LEFT JOIN LATERAL (
           SELECT o.*
             FROM unnest(chosen) s(status)
            CROSS JOIN LATERAL (SELECT r.id, r.failed_at, r.error, r.job FROM queen.dead_letter_record r
                                 WHERE r.kind = p.kind AND r.status = s.status AND r.failed_at < latest
                                   AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))
                                 ORDER BY r.failed_at DESC, r.id DESC LIMIT 1) o
            ORDER BY o.failed_at DESC, o.id DESC LIMIT 1) newest ON true
      LEFT JOIN LATERAL (
           SELECT n.*
             FROM (SELECT e.detail, e.actor, e.at FROM queen.dlq_event e
                    WHERE e.tenant = me AND e.queue = p.queue AND e.consumer_group = p.consumer_group
                      AND e.detail ->> 'fingerprint' = p.fingerprint AND e.action = 'failure_noted'
                    ORDER BY e.seq DESC LIMIT 1) n
            WHERE n.detail ->> 'note' <> '') noted ON true
     ORDER BY p.selected DESC, p.kind DESC;
END
$$;

COMMENT ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) IS
'Lists the failures that dead letters have in common, with their number, times and newest error.
Example: SELECT pending, error FROM queen.dlq_failures_v2(''orders'', partition => ''Default'');';
REVOKE ALL ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) FROM PUBLIC;

-- functions/dead_letters/dlq_list_v2.sql

-- Lists the dead letters that match a filter, newest failure first, page by page.
--
-- The order is stable. The cost of a page grows with the number of different failures, but not with the number of dead
-- letters.
--
-- Arguments:
--   queue           Return only dead letters of this queue.
--   consumer_group  Return only dead letters of this consumer group.
--   failure_class   Return only dead letters of this class.
--   error_code      Return only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Return only dead letters with this fingerprint.
--   status          Return only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Return only dead letters whose message failed at or after this time.
--   to              Return only dead letters whose message failed before this time.
--   after           The page_cursor of the last dead letter on the previous page. NULL returns the first page.
--   max_rows        Return at most this many rows.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
-- Result: The dead letters. If the queue's option deadLetterPayload has encrypted a payload, the function decrypts it
--         for roles that may call queen.dlq_move_v1, and redacts it for other roles.
-- Errors: 22023 (unknown class or status, invalid value of after, or negative max_rows).
-- Example: SELECT failed_at, error FROM queen.dlq_list_v2('orders', partition => 'Default');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_list since 0.6.0
-- Inherits: dlq_list since 0.9.0
CREATE FUNCTION queen.dlq_list_v2(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    redacted boolean DEFAULT false,
    partition text DEFAULT NULL
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list_v2';

COMMENT ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) IS
'Lists the dead letters that match a filter, newest failure first, page by page.
Example: SELECT failed_at, error FROM queen.dlq_list_v2(''orders'', partition => ''Default'');';
REVOKE ALL ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) FROM PUBLIC;

-- functions/dead_letters/dlq_move_all.sql

-- Replays all pending dead letters of a queue, and keeps their order within each key.
--
-- It moves each one as queen.dlq_move_v1 does, in one transaction. A message that has failed again after a replay keeps
-- the place of its original. The call works in batches, and costs about as much as a plan for the same dead letters. But pushes
-- to their partitions wait until the transaction ends, which takes seconds for tens of thousands. If producers cannot wait
-- that long, use queen.dlq_plan, which commits each batch, and has a rate and a canary.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Replay only the dead letters of this consumer group. NULL means all groups.
--   filter          Further keys of the filter of queen.dlq_plan, such as {"code": "no_handler"}, or
--                   {"partition": "shop-4"} for one key.
--   if_overtaken    What to do if a replay would come after newer messages of its key, and so could overwrite newer data.
--                   refuse: fail. skip: leave those dead letters pending. replay: replay them, too.
-- Result: {"moved", "duplicate", "gone", "redacted", "overtaken"}. The first four count the results of queen.dlq_move_v1.
--         overtaken counts the dead letters that if_overtaken has skipped or replayed.
--         It can also have "warnings", as in that function.
-- Errors: 22023 (invalid filter); QN028 (a dead letter is overtaken); those of queen.dlq_move_v1. After an error, nothing is moved.
-- Example: SELECT queen.dlq_move_all('orders', if_overtaken => 'skip');
-- Tables: Those of queen.dlq_move_v1.
-- Locks: The dead letters, then their partitions, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_move_all('orders', 'nobody');
CREATE FUNCTION queen.dlq_move_all(queue text, consumer_group text DEFAULT NULL, filter jsonb DEFAULT NULL,
                                   if_overtaken text DEFAULT 'refuse')
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_move_all';

COMMENT ON FUNCTION queen.dlq_move_all(text, text, jsonb, text) IS
'Replays all pending dead letters of a queue, and keeps their order within each key.
Example: SELECT queen.dlq_move_all(''orders'', if_overtaken => ''skip'');';
REVOKE ALL ON FUNCTION queen.dlq_move_all(text, text, jsonb, text) FROM PUBLIC;

-- functions/dead_letters/dlq_move_v1.sql

-- Replays a dead letter: moves its message to the end of its queue or of another queue. The result is moved, duplicate, gone or redacted.
--
-- It pushes the message and deletes the dead letter in one transaction. The new message has the transaction id
-- `dlq:<id of the dead letter>` and no failures, and is encrypted if the destination is. The queue's option replayTo says
-- who gets it: by default only the group that has failed, or else every group. In another queue, every group gets it.
--
-- An encrypted payload stays encrypted in another queue: a new one inherits the encryption, and an existing one must have
-- the option encryptionEnabled.
--
-- Messages arrive in the order of the calls, so replay several with queen.dlq_move_all. If the replay comes after newer
-- messages of an ordered partition, the call warns, and its result has the key `warning`. The replay of a dead letter that
-- blocks its key is delivered before the newer messages.
--
-- The new message keeps its deadline. If that has passed, the call warns, because a group with the option deadlines does not
-- get the message. Its new dead letter has the old error as its last reported failure.
--
-- The name has a version number, because programs depend on the form of the result. Another form would get a new
-- function.
--
-- Arguments:
--   dlq_id        Id of the dead letter.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
-- Result: {"result", "queue", "partition", "consumerGroup", "dlqId", "originalTransactionId", "messageId",
--         "transactionId", "offset"}, and "warnings" if a group will repeat or lack messages. The values of result are:
--         - moved: the message was pushed.
--         - duplicate: the destination has a message with this transaction id, so the dead letter stays. A queue with
--           dedupWindowSeconds 0 does not check this.
--         - gone: there is no such dead letter, or it is already replayed or discarded. Of two concurrent calls, one
--           returns this.
--         - redacted: the payload is redacted, and retention has removed the original message, so the dead letter
--           stays.
-- Errors: QN001 (invalid name); QN009, QN010 (the destination is encrypted and there is no valid encryption key; the
--         dead letter stays); QN022 (the queue has requireApproval, and the dead letter is not approved, or its plan is
--         paused or canary_done); 22023 (the payload is encrypted, and to_queue is not).
-- Example: SELECT queen.dlq_move_v1(id) FROM queen.dlq_list_v2('orders', max_rows => 1);
-- Tables: queen.dead_letter_record (deleted from); queen.dlq_event, queen.replayed_failure (written); the tables of queen.push_batch.
-- Locks: The dead letter, then the destination partition, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_move_v1(:id);
CREATE FUNCTION queen.dlq_move_v1(dlq_id uuid, to_queue text DEFAULT NULL, to_partition text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_move_v1';

COMMENT ON FUNCTION queen.dlq_move_v1(uuid, text, text) IS
'Replays a dead letter: moves its message to the end of its queue or of another queue. The result is moved, duplicate, gone or redacted.
Example: SELECT queen.dlq_move_v1(id) FROM queen.dlq_list_v2(''orders'', max_rows => 1);';
REVOKE ALL ON FUNCTION queen.dlq_move_v1(uuid, text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_note.sql

-- Adds a note to a failure that dead letters have in common, for other people who work on it. dlq_failures_v2 returns it.
--
-- The function queen.dlq_failures_v2 returns the newest note of each failure. The audit log keeps all notes.
--
-- Arguments:
--   queue           Queue of the dead letters.
--   consumer_group  Consumer group of the dead letters.
--   fingerprint     Fingerprint of the failure.
--   note            The note, at most 2000 characters. An empty note removes the last one.
-- Errors: QN027 (there is no dead letter with this queue, consumer group and fingerprint); 22023 (note is NULL or too long).
-- Example: SELECT queen.dlq_note(queue, consumer_group, fingerprint, 'looking into it') FROM queen.dlq_failures_v2() LIMIT 1;
-- Tables: queen.dlq_tally (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_note('orders', 'billing', 'f', 'n');
CREATE FUNCTION queen.dlq_note(queue text, consumer_group text, fingerprint text, note text)
    RETURNS void
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me constant uuid := queen.current_tenant();
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('consumer_group', octet_length($2)),
            queen.check_size('fingerprint', octet_length($3));
    IF note IS NULL THEN
        RAISE EXCEPTION 'note must not be NULL' USING ERRCODE = '22023';
    END IF;
    -- Each list of failures repeats the note.
    PERFORM queen.check_note('note', note, copies => NULL);
    IF NOT EXISTS (SELECT FROM queen.dlq_tally t
                    WHERE t.tenant = me AND t.queue = $1 AND t.consumer_group = $2 AND t.fingerprint = $3) THEN
        RAISE EXCEPTION 'no dead letter has this queue, consumer group and fingerprint' USING ERRCODE = 'QN027';
    END IF;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, consumer_group, detail)
    VALUES (me, queen.actor(), 'failure_noted', $1, $2, jsonb_build_object('fingerprint', $3, 'note', btrim(note)));
END
$$;

COMMENT ON FUNCTION queen.dlq_note(text, text, text, text) IS
'Adds a note to a failure that dead letters have in common, for other people who work on it. dlq_failures_v2 returns it.
Example: SELECT queen.dlq_note(queue, consumer_group, fingerprint, ''looking into it'') FROM queen.dlq_failures_v2() LIMIT 1;';
REVOKE ALL ON FUNCTION queen.dlq_note(text, text, text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_preview.sql

-- Describes the pending dead letters of a selection, and remembers them for an hour, so that an action can take only those.
--
-- Add the previewId of the result to the filter of queen.dlq_discard, queen.dlq_request_discard or queen.dlq_plan. The call
-- then leaves out the dead letters that have failed, or begun to match, since the preview.
--
-- Arguments:
--   filter      As in queen.dlq_plan.
--   ids         Describe these dead letters instead. Ids need no preview, so none is stored.
--   except_ids  Leave out these dead letters.
-- Result: {"previewId", "records", "groups", "keys", "sample", "blockedKeys", "needsApproval"}.
--         - groups: {"count", "sample"}. The sample has the 10 with the most dead letters, as {"queue", "consumerGroup", "records"}.
--         - keys: the number of their partitions.
--         - sample: up to 5, as {"dlqId", "partition", "transactionId"}.
--         - blockedKeys: how many of them block their key.
--         - needsApproval: whether one of their queues has requireDiscardApproval.
-- Errors: 22023 (both or neither of filter and ids, or an invalid filter); QN025 (the filter matches more than 1000000).
-- Example: SELECT queen.dlq_preview('{"queue": "orders", "class": "permanent"}');
-- Tables: queen.dead_letter_record, queen.queue (read); queen.stored_preview (written).
-- Locks: None.
-- Read-only: no
-- Inherits: dlq_discard, dlq_plan, dlq_request_discard since 0.9.0
CREATE FUNCTION queen.dlq_preview(filter jsonb DEFAULT NULL, ids uuid[] DEFAULT NULL, except_ids uuid[] DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    max_records constant int := 1000000;
    me      constant uuid := queen.current_tenant();
    preview uuid;
BEGIN
    PERFORM queen.check_size('except_ids', elements => cardinality(except_ids));
    ids := ARRAY(SELECT s.id FROM queen.dlq_select(me, ids, filter, max_records + 1) s);
    IF cardinality(ids) > max_records THEN
        RAISE EXCEPTION 'the filter matches more than % dead letters', max_records
              USING ERRCODE = 'QN025', HINT = 'Narrow the filter, for example with from and to.';
    END IF;
    IF except_ids <> '{}' THEN
        ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(except_ids));
    END IF;
    IF filter IS NOT NULL THEN
        INSERT INTO queen.stored_preview (tenant, action, dlq_ids) VALUES (me, 'dead_letters', ids) RETURNING preview_id INTO preview;
    END IF;
    RETURN (
        WITH place AS MATERIALIZED (
            SELECT r.queue, r.consumer_group, count(*) AS n, row_number() OVER (ORDER BY count(*) DESC, r.queue, r.consumer_group) AS rank,
                   array_agg(DISTINCT r.partition_id) AS partitions
              FROM unnest(ids) c JOIN queen.dead_letter_record r ON r.id = c GROUP BY 1, 2)
        SELECT jsonb_build_object(
                   'previewId', preview, 'records', cardinality(ids),
                   'groups', jsonb_build_object('count', count(*), 'sample', coalesce(jsonb_agg(jsonb_build_object(
                       'queue', p.queue, 'consumerGroup', p.consumer_group, 'records', p.n) ORDER BY p.rank) FILTER (WHERE p.rank <= 10), '[]')),
                   'keys', (SELECT count(DISTINCT k) FROM place, unnest(place.partitions) k),
                   'sample', (SELECT coalesce(jsonb_agg(jsonb_build_object(
                                  'dlqId', r.id, 'partition', r.partition, 'transactionId', left(r.transaction_id, 200)) ORDER BY c.n), '[]')
                                FROM unnest(ids[1:5]) WITH ORDINALITY c(id, n) JOIN queen.dead_letter_record r ON r.id = c.id),
                   'blockedKeys', (SELECT count(*) FROM unnest(ids) c(id)
                                    WHERE EXISTS (SELECT FROM queen.blocking_group g WHERE g.tenant = me)
                                      AND EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = c.id AND b.blocks_now OFFSET 0)),
                   'needsApproval', coalesce(bool_or(q.options::json ->> 'requireDiscardApproval' = 'true'), false))
          FROM place p LEFT JOIN queen.queue q ON q.tenant = me AND q.name = p.queue);
END
$$;

COMMENT ON FUNCTION queen.dlq_preview(jsonb, uuid[], uuid[]) IS
'Describes the pending dead letters of a selection, and remembers them for an hour, so that an action can take only those.
Example: SELECT queen.dlq_preview(''{"queue": "orders", "class": "permanent"}'');';
REVOKE ALL ON FUNCTION queen.dlq_preview(jsonb, uuid[], uuid[]) FROM PUBLIC;

-- functions/dead_letters/dlq_purge.sql

-- Deletes all dead letters of a queue, or those of one of its consumer groups. Returns their number.
--
-- It deletes them whatever their status is. The queue is required, so no call can delete the dead letters of all
-- queues.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Delete only dead letters of this consumer group.
-- Errors: QN022 (the queue has requireDiscardApproval, and a dead letter is neither discarded nor replayed);
--         QN001 (invalid name).
-- Example: SELECT queen.dlq_purge('orders', 'billing');
-- Tables: queen.dead_letter_record (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_purge('nowhere');
CREATE FUNCTION queen.dlq_purge(queue text, consumer_group text DEFAULT NULL)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_purge';

COMMENT ON FUNCTION queen.dlq_purge(text, text) IS
'Deletes all dead letters of a queue, or those of one of its consumer groups. Returns their number.
Example: SELECT queen.dlq_purge(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.dlq_purge(text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_reject_discard.sql

-- Rejects or withdraws a request to discard dead letters. They stay as they are. Returns their number.
--
-- Arguments:
--   request_id  Id from queen.dlq_request_discard.
-- Errors: QN020 (the request is unknown, decided or expired).
-- Example: SELECT queen.dlq_reject_discard(request_id) FROM queen.discard_requests WHERE queue = 'orders';
-- Tables: queen.discard_request (deleted from); queen.dlq_event (written).
-- Locks: The request, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_reject_discard(:id);
CREATE FUNCTION queen.dlq_reject_discard(request_id uuid)
    RETURNS bigint
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me      constant uuid := queen.current_tenant();
    request queen.discard_request;
BEGIN
    DELETE FROM queen.discard_request r WHERE r.request_id = $1 AND r.tenant = me AND r.expires_at > clock_timestamp()
    RETURNING * INTO request;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the request % is unknown, decided or expired', $1 USING ERRCODE = 'QN020';
    END IF;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, queen.actor(), 'discard_rejected', request.queue,
            jsonb_build_object('requestId', $1, 'requestedBy', request.requested_by, 'records', request.records));
    RETURN request.records;
END
$$;

COMMENT ON FUNCTION queen.dlq_reject_discard(uuid) IS
'Rejects or withdraws a request to discard dead letters. They stay as they are. Returns their number.
Example: SELECT queen.dlq_reject_discard(request_id) FROM queen.discard_requests WHERE queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.dlq_reject_discard(uuid) FROM PUBLIC;

-- functions/dead_letters/dlq_repair.sql

-- Replays a dead letter with a corrected payload, as a new message. The dead letter keeps the original payload.
--
-- The new message has its own id, the transaction id `repair:<uuid>`, and headers with the ids of the original. A
-- consumer that passes the original's id to queen.process_once skips it if it has processed the original. The dead
-- letter gets the status replayed, and the audit log the hashes of both payloads.
--
-- If the queue has requireApproval, first call queen.dlq_plan with the argument repair. After the approval, call
-- queen.dlq_send_repair, or pass the same payload, byte for byte, and the same destination. The repair completes the plan.
--
-- Arguments:
--   dlq_id        Id of the dead letter, which must be pending or approved.
--   payload       The new payload, any JSON.
--   reason        Why the payload was changed. Must not be blank.
--   to_queue      Destination queue, which is created if it does not exist. NULL means the original queue.
--   to_partition  Destination partition, which is created if it does not exist. NULL means the original partition.
--   if_overtaken  What to do if the repair would come after newer messages of its key: refuse, or replay. If the repair
--                 completes an approved plan, the plan's value applies.
-- Result: The same as in queen.dlq_move_v1, with the key partitionId and without warning. The value of result is repaired.
-- Errors: QN028 (the dead letter is overtaken);
--         QN027 (no such dead letter, or it is replayed or discarded); QN022 (this payload is not approved); 22023
--         (blank or too long reason; or the dead letter is encrypted, and to_queue is not);
--         QN002 (payload is NULL or contains `[REDACTED]`: get the missing values from the producer;
--         or the failed group's subscribers ignore the event's type); QN003 (payload too large); QN001 (invalid name); QN009, QN010 (the destination is encrypted and there is no
--         valid encryption key).
-- Example: SELECT queen.dlq_repair(id, '{"id": 7, "total": 12}', 'total was text') FROM queen.dlq('orders', max_rows => 1);
-- Tables: queen.dead_letter_record, queen.replay_plan, queen.replay_item (updated); queen.dlq_event (written); the
--         tables of queen.push_batch.
-- Locks: The replay plan, if there is one, then the locks of queen.dlq_move_v1.
-- Read-only: no
-- Test: SELECT queen.dlq_repair(:id, '1', 'reason');
CREATE FUNCTION queen.dlq_repair(
    dlq_id uuid,
    payload json,
    reason text,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL,
    if_overtaken text DEFAULT 'refuse'
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_repair';

COMMENT ON FUNCTION queen.dlq_repair(uuid, json, text, text, text, text) IS
'Replays a dead letter with a corrected payload, as a new message. The dead letter keeps the original payload.
Example: SELECT queen.dlq_repair(id, ''{"id": 7, "total": 12}'', ''total was text'') FROM queen.dlq(''orders'', max_rows => 1);';
REVOKE ALL ON FUNCTION queen.dlq_repair(uuid, json, text, text, text, text) FROM PUBLIC;

-- functions/dead_letters/dlq_request_discard.sql

-- Asks for a second person to discard pending dead letters of one queue, as its option requireDiscardApproval demands.
--
-- The request covers the dead letters that are selected now, and no later ones. It expires after 24 hours.
--
-- Arguments:
--   ids     The dead letters. Those that are not pending are left out.
--   cause   Why the messages are not needed, as in queen.dlq_discard.
--   note    An explanation for the second person and the audit log.
--   filter  Pass a filter instead of ids, as in queen.dlq_discard.
-- Result: {"requestId", "records", "expiresAt"}.
-- Errors: Those of queen.dlq_discard; QN027 (no pending dead letter is selected); QN025 (more than 100000 are); 22023 (they
--         are of several queues).
-- Example: SELECT queen.dlq_request_discard(ARRAY[id], 'test', 'sent by the load test') FROM queen.dlq('orders') WHERE error = 'test';
-- Tables: queen.dead_letter_record (read); queen.discard_request, queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_request_discard('{}', 'test', 'n');
CREATE FUNCTION queen.dlq_request_discard(ids uuid[] DEFAULT NULL, cause text DEFAULT NULL, note text DEFAULT NULL, filter jsonb DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_records constant int := 100000;
    me      constant uuid := queen.current_tenant();
    queues  text[];
    request queen.discard_request;
BEGIN
    PERFORM queen.check_size('cause', octet_length(cause));
    ids := ARRAY(SELECT s.id FROM queen.dlq_select(me, ids, filter, max_records + 1) s ORDER BY s.n);
    IF cardinality(ids) > max_records THEN
        RAISE EXCEPTION 'a request can have at most % dead letters', max_records
              USING ERRCODE = 'QN025', HINT = 'Narrow the filter, for example with from and to.';
    END IF;
    -- The dry run checks the cause and the note.
    PERFORM queen.dlq_discard(ids, cause, note, dry_run => true), queen.check_note('filter', filter::text, cardinality(ids));
    queues := ARRAY(SELECT DISTINCT r.queue FROM queen.dead_letter_record r WHERE r.id = ANY (ids));
    IF queues = '{}' THEN
        RAISE EXCEPTION 'no pending dead letter is selected' USING ERRCODE = 'QN027';
    ELSIF cardinality(queues) > 1 THEN
        RAISE EXCEPTION 'the dead letters are of % queues; make a request for each', cardinality(queues) USING ERRCODE = '22023';
    END IF;
    filter := queen.recorded_filter(filter, ids);
    INSERT INTO queen.discard_request
    VALUES (gen_random_uuid(), me, queues[1], cardinality(ids), cause, note, filter, queen.actor(), clock_timestamp(),
            clock_timestamp() + interval '24 hours', ids)
    RETURNING * INTO request;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, request.requested_by, 'discard_requested', request.queue, jsonb_strip_nulls(jsonb_build_object(
                'requestId', request.request_id, 'records', request.records, 'cause', cause, 'note', note, 'filter', filter)));
    RETURN jsonb_build_object('requestId', request.request_id, 'records', request.records, 'expiresAt', request.expires_at);
END
$$;

COMMENT ON FUNCTION queen.dlq_request_discard(uuid[], text, text, jsonb) IS
'Asks for a second person to discard pending dead letters of one queue, as its option requireDiscardApproval demands.
Example: SELECT queen.dlq_request_discard(ARRAY[id], ''test'', ''sent by the load test'') FROM queen.dlq(''orders'') WHERE error = ''test'';';
REVOKE ALL ON FUNCTION queen.dlq_request_discard(uuid[], text, text, jsonb) FROM PUBLIC;

-- functions/dead_letters/dlq_stats.sql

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

COMMENT ON FUNCTION queen.dlq_stats(text, text, int) IS
'Returns the number, age, rate and most frequent failures of dead letters, by queue and consumer group.
Example: SELECT queue, consumer_group, pending, net_per_minute, owner FROM queen.dlq_stats(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_stats(text, text, int) FROM PUBLIC;

-- functions/replay/dlq_approve.sql

-- Approves a replay plan that another person has made.
--
-- Its dead letters change from pending to approved. Names that differ only in case, spaces or invisible characters
-- count as the same person.
--
-- Arguments:
--   plan_id  Id of the replay plan, whose state must be planned.
--   note     A note for the audit log.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN026 (the caller has made the plan, perhaps under another spelling of the name); QN021
--         (the state is not planned); QN023 (the plan has expired); QN025 (the plan has more dead letters than its
--         max_records); QN024 (the plan was changed after it was made).
-- Example: SELECT queen.dlq_approve(plan_id, 'looked at change 4711') FROM queen.replay_plans WHERE state = 'planned';
-- Tables: queen.replay_plan, queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The plan, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_approve(:id);
CREATE FUNCTION queen.dlq_approve(plan_id uuid, note text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_approve';

COMMENT ON FUNCTION queen.dlq_approve(uuid, text) IS
'Approves a replay plan that another person has made.
Example: SELECT queen.dlq_approve(plan_id, ''looked at change 4711'') FROM queen.replay_plans WHERE state = ''planned'';';
REVOKE ALL ON FUNCTION queen.dlq_approve(uuid, text) FROM PUBLIC;

-- functions/replay/dlq_cancel_plan.sql

-- Ends a replay plan before it is done. Messages that it has already replayed stay in their queues.
--
-- Messages that the plan has already replayed stay in their queues. Approved dead letters that the plan has not
-- replayed are pending again.
--
-- Arguments:
--   plan_id  Id of the replay plan, which must not have ended yet.
--   note     A note for the audit log.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan has ended); QN023 (the plan has expired).
-- Example: SELECT queen.dlq_cancel_plan(plan_id) FROM queen.replay_plans WHERE state = 'paused';
-- Tables: queen.replay_plan, queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The plan, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_cancel_plan(:id);
CREATE FUNCTION queen.dlq_cancel_plan(plan_id uuid, note text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_cancel_plan';

COMMENT ON FUNCTION queen.dlq_cancel_plan(uuid, text) IS
'Ends a replay plan before it is done. Messages that it has already replayed stay in their queues.
Example: SELECT queen.dlq_cancel_plan(plan_id) FROM queen.replay_plans WHERE state = ''paused'';';
REVOKE ALL ON FUNCTION queen.dlq_cancel_plan(uuid, text) FROM PUBLIC;

-- functions/replay/dlq_effect.sql

-- Tells what dead letters mean for the business, with the functions that the queue option deadLetterEffect names.
--
-- It passes the dead letters of each queue to that queue's function, which has the form `shop.effect(messages jsonb)
-- RETURNS TABLE (label text, value text)`. messages is an array of {"id", "queue", "partition", "consumerGroup",
-- "transactionId", "error", "failedAt", "payload"}. The payload is null if jsonb cannot represent it, and redacted if
-- the caller may not see it. The function must be SECURITY DEFINER, so that it runs with the rights of its owner and
-- not with those of the caller. It cannot write.
--
-- Arguments:
--   ids     The dead letters with these ids, as in queen.dlq_plan.
--   filter  The pending dead letters that match this filter, as in queen.dlq_plan.
-- Result: At most 10 rows of each function, which gets at most 10000 dead letters. No rows if no queue has the option.
-- Errors: 42883 (the function does not exist); 42501 (it is not SECURITY DEFINER, or the caller may not call it); those of
--         queen.dlq_plan for ids and filter; errors of the function itself.
-- Example: SELECT * FROM queen.dlq_effect(filter => '{"queue": "orders"}');
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_effect(ids uuid[] DEFAULT NULL, filter jsonb DEFAULT NULL)
    RETURNS TABLE (label text, value text)
    LANGUAGE plpgsql VOLATILE ROWS 10
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    effect   record;
    function regprocedure;
BEGIN
    -- Select no dead letters if no queue has the option.
    IF NOT EXISTS (SELECT FROM queen.queues q WHERE q.options ->> 'deadLetterEffect' <> '') THEN
        RETURN;
    END IF;
    FOR effect IN
        SELECT q.options ->> 'deadLetterEffect' AS name,
               jsonb_agg(jsonb_build_object(
                   'id', d.id, 'queue', d.queue, 'partition', d.partition, 'consumerGroup', d.consumer_group,
                   'transactionId', d.transaction_id, 'error', d.error, 'failedAt', d.failed_at, 'payload', d.payload)) AS messages
          FROM queen.dlq(ids => queen.dlq_selected(dlq_effect.ids, dlq_effect.filter, 10000), max_rows => 10000,
                         max_payload_bytes => 33554432) d
          JOIN queen.queues q ON q.queue = d.queue
         WHERE q.options ->> 'deadLetterEffect' <> ''
         GROUP BY 1
         ORDER BY 1
    LOOP
        function := to_regprocedure(effect.name || '(jsonb)');
        IF function IS NULL THEN
            RAISE EXCEPTION 'the function %(jsonb) of the option deadLetterEffect does not exist', effect.name
                  USING ERRCODE = '42883';
        END IF;
        IF NOT (SELECT p.prosecdef FROM pg_proc p WHERE p.oid = function) THEN
            RAISE EXCEPTION 'the function % of the option deadLetterEffect must be SECURITY DEFINER', function
                  USING ERRCODE = '42501', HINT = format('ALTER FUNCTION %s SECURITY DEFINER', function);
        END IF;
        -- The handler makes this block a subtransaction, at whose end PostgreSQL restores the caller's right to write.
        -- A SET clause of the function would be simpler, but PostgreSQL 16 and later refuse it for this setting.
        BEGIN
            SET LOCAL transaction_read_only = on;
            RETURN QUERY EXECUTE format('SELECT e.label::text, e.value::text FROM %s($1) e (label, value) LIMIT 10', function::oid::regproc)
                   USING effect.messages;
        EXCEPTION WHEN OTHERS THEN
            RAISE;
        END;
    END LOOP;
END
$$;

COMMENT ON FUNCTION queen.dlq_effect(uuid[], jsonb) IS
'Tells what dead letters mean for the business, with the functions that the queue option deadLetterEffect names.
Example: SELECT * FROM queen.dlq_effect(filter => ''{"queue": "orders"}'');';
REVOKE ALL ON FUNCTION queen.dlq_effect(uuid[], jsonb) FROM PUBLIC;

-- functions/replay/dlq_pause_plan.sql

-- Pauses a running replay plan.
--
-- If the plan is moving a batch of messages, the call waits until this batch is finished. A batch has at most as many
-- messages as the plan moves in a tenth of a second.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan is not running); QN023 (the plan has expired).
-- Example: SELECT queen.dlq_pause_plan(plan_id) FROM queen.replay_plans WHERE state = 'running';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_pause_plan(:id);
CREATE FUNCTION queen.dlq_pause_plan(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_pause_plan';

COMMENT ON FUNCTION queen.dlq_pause_plan(uuid) IS
'Pauses a running replay plan.
Example: SELECT queen.dlq_pause_plan(plan_id) FROM queen.replay_plans WHERE state = ''running'';';
REVOKE ALL ON FUNCTION queen.dlq_pause_plan(uuid) FROM PUBLIC;

-- functions/replay/dlq_plan.sql

-- Plans a replay of dead letters: selects them, their destination and the rate. dlq_run starts the replay.
--
-- The plan replays nothing until queen.dlq_run starts it. If one of its queues has the option requireApproval, even one
-- that got it after the planning, another person must first call queen.dlq_approve.
-- - Its list of dead letters never changes. If a replayed message fails again, the new dead letter is not in the plan,
--   so no message is replayed in a loop.
-- - An approval holds until expires_at, and only while dead letters, destination, replayTo, if_overtaken, rate, canary, reason
--   and expiry are unchanged.
-- - Each message is replayed once, even across a crash, because it is pushed and counted in one transaction. Its dead
--   letter stays, with the status replayed. One that cannot be replayed is counted, and the plan goes on.
-- - In each second, it replays at most 10 % more than rate. It uses this margin to make up for at most ten seconds of
--   an interruption.
-- - A replayed message comes after the newer ones of its partition, unless its dead letter blocks the key. It has the
--   headers `x-causation-id` and `x-original-transaction-id` with the ids of the original, and `x-replay-hops` with the
--   number of replays.
-- - The dead letters of an ordered partition keep their order, also one that has failed again after a replay.
--
-- A dead letter is overtaken if its replay would come after a newer message of its ordered key. One that becomes overtaken
-- after the planning stays pending, and the plan counts it as refused, unless if_overtaken is replay.
--
-- Arguments:
--   reason        Why the messages failed. Must not be blank.
--   remediation   How the cause of the failures was repaired, for example the number of a change or ticket. Must not be
--                 blank.
--   ids           Replay the dead letters with these ids. The call ignores dead letters that do not exist or are not
--                 pending.
--   filter        Instead of ids, all pending dead letters that match all keys: queue, consumerGroup, partition, class, code,
--                 fingerprint, job, error (a part of its text, in any case), from and to (failed_at is at or after from,
--                 and before to), and payload (a jsonpath whose first result is neither missing nor false nor null).
--                 As in a push, partition can be an integer.
--                 {"overtaken": "no"} selects those that no newer message has overtaken, also among messages without a key.
--                 {"blocking": true} selects those that block their key. flowId selects those of a flow's members, and planId
--                 those that another plan has not replayed. With {"redacted": true}, payload matches only what a redacted
--                 list shows. previewId keeps only those that queen.dlq_preview has found.
--   to_queue      Destination queue. NULL means the original queue of each message.
--   to_partition  Destination partition. NULL means the original partition of each message.
--   rate          Replay this many messages per second, 0.0001 to 100000.
--   canary        Replay this many messages first (the canary), and then stop until queen.dlq_widen is called. 0 means
--                 that the plan replays all messages without a stop.
--   auto_widen    If true, the plan continues by itself when all messages of the canary are settled and none has failed
--                 again.
--   expires_in    After this time, the plan can no longer be approved, started or continued; at most 30 days.
--   max_records   Refuse the plan if it selects more dead letters than this; at most 1000000.
--   dry_run       If true, return the plan without storing it.
--   repair        The corrected payload for the one dead letter in ids. queen.dlq_plan_repair shows it, and
--                 queen.dlq_send_repair sends it; queen.dlq_run refuses such a plan. The plan keeps it until it ends,
--                 encrypted if the dead letter, its queue or the destination is. If no key can be used for that, it keeps
--                 only the hash. For a redacted dead letter, it is encrypted if the server has a key.
--   if_overtaken  What to do with overtaken dead letters. refuse: fail, unless this is a dry run. skip: leave them out of
--                 the plan, which is not allowed for a repair. replay: replay them, too.
-- Result: {"planId", "planned", "heldElsewhere", "queues": [{"queue", "records", "needsApproval"}], "needsApproval",
--         "digest", "expiresAt", "repairHash", "replayTo", "failedGroups", "otherGroups", "conflatingGroups",
--         "blockedKeys", "waitingEvents", "warnings", "sample", "overtaken", "createsQueue", "goneGroups"}.
--         - planId: null for a dry run.
--         - heldElsewhere: how many dead letters are also in another plan that has not ended. The first plan replays
--           them, and the other counts them as gone.
--         - repairHash: the SHA-256 of repair in hex, or null.
--         - replayTo: all or group, from the queue option at the time of planning, or mixed if the plan's queues differ.
--           queen.dlq_plan_for chooses it instead.
--         - failedGroups: the groups whose dead letters these are, in the form of otherGroups.
--         - otherGroups: {"count", "sample"}, the groups that also get messages of the plan, even if they have processed
--           the originals; see queen.process_once. The sample has up to 20, as {"queue", "consumerGroup"}.
--         - conflatingGroups: in the same form, the groups with conflation that get messages of the plan. Each gets the
--           newest message of the partition first, if it has not yet, and the older, replayed one after it.
--         - blockedKeys: how many of the dead letters block their key. waitingEvents counts the messages behind them, which
--           rate does not limit.
--         - createsQueue: whether to_queue does not exist, so that the replay creates it.
--         - goneGroups: in the form of otherGroups, the groups that alone would get a replay, but were dropped. Their dead
--           letters stay pending, and count as failed.
--         - warnings: texts, if groups that rely on order get another group's replay, or a blocked key's replay goes elsewhere.
--           They also say what a group will repeat or lack (docs/reference/gaps.md).
--         - sample: up to 5 dead letters. payloadText is the payload as pushed, and payload its form as jsonb, if it
--           has one. Both are null above 8 KiB, and for an encrypted payload.
--         - overtaken: {"count", "checked", "sample"}. The sample has up to 5, with the number of newer messages in `later`.
--           If the result changes nothing, as in a dry run without skip, only the first 10000 dead letters are checked.
-- Errors: 22023 (invalid argument; or a dead letter is encrypted, and to_queue is not);
--         QN001 (invalid name); QN025 (the plan selects more than max_records); QN002 (repair
--         contains "[REDACTED]", or has a type that the failed group ignores); QN003 (repair is too large);
--         QN028 (a dead letter is overtaken); QN035 (the preview has expired); QN010 (the filter must read an encrypted payload, and the keys are invalid).
-- Example: SELECT queen.dlq_plan('warehouse was down', 'change 4711', filter => '{"queue": "orders", "class": "transient"}', dry_run => true);
-- Tables: queen.dead_letter_record, queen.queue (read); queen.replay_plan, queen.replay_item, queen.dlq_event
--         (written).
-- Locks: No other call waits for the locks of this call.
-- Read-only: no
-- Test: SELECT queen.dlq_plan('reason', 'change', ids => ARRAY[:id]);
CREATE FUNCTION queen.dlq_plan(
    reason text,
    remediation text,
    ids uuid[] DEFAULT NULL,
    filter jsonb DEFAULT NULL,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL,
    rate numeric DEFAULT 10,
    canary int DEFAULT 10,
    auto_widen boolean DEFAULT false,
    expires_in interval DEFAULT '24 hours',
    max_records int DEFAULT 100000,
    dry_run boolean DEFAULT false,
    repair json DEFAULT NULL,
    if_overtaken text DEFAULT 'refuse'
)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RETURN queen.dlq_plan_for(NULL, reason, remediation, ids, filter, to_queue, to_partition, rate, canary,
                              auto_widen, expires_in, max_records, dry_run, repair, if_overtaken);
END
$$;

COMMENT ON FUNCTION queen.dlq_plan(text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) IS
'Plans a replay of dead letters: selects them, their destination and the rate. dlq_run starts the replay.
Example: SELECT queen.dlq_plan(''warehouse was down'', ''change 4711'', filter => ''{"queue": "orders", "class": "transient"}'', dry_run => true);';
REVOKE ALL ON FUNCTION queen.dlq_plan(text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) FROM PUBLIC;

-- functions/replay/dlq_plan_for.sql

-- Plans a replay as dlq_plan does, and chooses who gets it, whatever the queue option replayTo says.
--
-- Arguments:
--   replay_to     group: only the group of each dead letter. all: every group of its queue. NULL: as replayTo says.
--   reason        The same as in queen.dlq_plan.
--   remediation   The same as in queen.dlq_plan.
--   ids           The same as in queen.dlq_plan.
--   filter        The same as in queen.dlq_plan.
--   to_queue      The same as in queen.dlq_plan.
--   to_partition  The same as in queen.dlq_plan.
--   rate          The same as in queen.dlq_plan.
--   canary        The same as in queen.dlq_plan.
--   auto_widen    The same as in queen.dlq_plan.
--   expires_in    The same as in queen.dlq_plan.
--   max_records   The same as in queen.dlq_plan.
--   dry_run       The same as in queen.dlq_plan.
--   repair        The same as in queen.dlq_plan.
--   if_overtaken  The same as in queen.dlq_plan.
-- Result: As in queen.dlq_plan.
-- Errors: Those of queen.dlq_plan; 22023 (group with another queue as the destination).
-- Example: SELECT queen.dlq_plan_for('group', 'warehouse was down', 'change 4711', filter => '{"queue": "orders"}', dry_run => true);
-- Tables: Those of queen.dlq_plan.
-- Locks: No other call waits for the locks of this call.
-- Read-only: no
-- Test: SELECT queen.dlq_plan_for('group', 'reason', 'change', ids => ARRAY[:id]);
CREATE FUNCTION queen.dlq_plan_for(
    replay_to text,
    reason text,
    remediation text,
    ids uuid[] DEFAULT NULL,
    filter jsonb DEFAULT NULL,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL,
    rate numeric DEFAULT 10,
    canary int DEFAULT 10,
    auto_widen boolean DEFAULT false,
    expires_in interval DEFAULT '24 hours',
    max_records int DEFAULT 100000,
    dry_run boolean DEFAULT false,
    repair json DEFAULT NULL,
    if_overtaken text DEFAULT 'refuse'
)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
#variable_conflict use_column
DECLARE
    me      constant uuid := queen.current_tenant();
    plan    queen.replay_plan;
    bad     text;
    chosen  uuid[];
    groups  text[];
    sample  jsonb;
    queues  jsonb;
    held    bigint;
    late    jsonb;
    checked int;
    overtaken_ids uuid[];
    audience jsonb;
    blocks  jsonb;
    warning text;
BEGIN
    PERFORM queen.check_size('replay_to', octet_length($1)),
            queen.check_size('to_queue', octet_length($6)),
            queen.check_size('to_partition', octet_length($7)),
            queen.check_size('if_overtaken', octet_length($15)),
            queen.check_size('ids', elements => cardinality($4));
    IF btrim(coalesce(dlq_plan_for.reason, '')) = '' OR btrim(coalesce(dlq_plan_for.remediation, '')) = '' THEN
        RAISE EXCEPTION 'reason and remediation must not be blank' USING ERRCODE = '22023';
    END IF;
    PERFORM queen.check_note('reason', dlq_plan_for.reason), queen.check_note('remediation', dlq_plan_for.remediation),
            queen.check_note('filter', filter::text);
    -- Refuse rates below 0.0001, because the time of the next message would exceed the range of timestamps.
    IF NOT coalesce(dlq_plan_for.rate BETWEEN 0.0001 AND 100000, false) THEN
        RAISE EXCEPTION 'rate must be 0.0001 to 100000 messages a second' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(dlq_plan_for.canary >= 0, false) THEN
        RAISE EXCEPTION 'canary must not be below 0' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(dlq_plan_for.max_records BETWEEN 1 AND 1000000, false) THEN
        RAISE EXCEPTION 'max_records must be 1 to 1000000' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(expires_in > '0' AND expires_in <= '30 days', false) THEN
        RAISE EXCEPTION 'expires_in must be above 0 and at most 30 days' USING ERRCODE = '22023';
    END IF;
    IF repair IS NOT NULL AND cardinality(ids) IS DISTINCT FROM 1 THEN
        RAISE EXCEPTION 'a repair is of one record' USING ERRCODE = '22023', HINT = 'Give its id, alone, in ids.';
    END IF;
    IF replay_to NOT IN ('all', 'group') THEN
        RAISE EXCEPTION 'replay_to must be all or group' USING ERRCODE = '22023';
    END IF;
    plan.if_overtaken := lower(btrim(coalesce(dlq_plan_for.if_overtaken, 'refuse')));
    IF plan.if_overtaken NOT IN ('refuse', 'replay') AND repair IS NOT NULL THEN
        RAISE EXCEPTION 'if_overtaken must be refuse or replay for a repair' USING ERRCODE = '22023';
    ELSIF plan.if_overtaken NOT IN ('refuse', 'skip', 'replay') THEN
        RAISE EXCEPTION 'if_overtaken must be refuse, skip or replay' USING ERRCODE = '22023';
    END IF;
    FOREACH bad IN ARRAY ARRAY[dlq_plan_for.to_queue, dlq_plan_for.to_partition] LOOP
        IF btrim(bad) = '' OR length(bad) > 255 OR bad ~ '[[:cntrl:]]' THEN
            RAISE EXCEPTION 'the destination has a name that is not allowed' USING ERRCODE = 'QN001';
        END IF;
    END LOOP;

    SELECT array_agg(s.id ORDER BY s.n), array_agg(s.consumer_group ORDER BY s.n) INTO chosen, groups
      FROM queen.dlq_select(me, ids, filter, dlq_plan_for.max_records + 1) s;
    IF cardinality(chosen) > dlq_plan_for.max_records THEN
        RAISE EXCEPTION 'the plan selects more than % records', dlq_plan_for.max_records
              USING ERRCODE = 'QN025', HINT = 'Narrow the filter, or raise max_records.';
    END IF;
    chosen := coalesce(chosen, '{}');

    plan.to_queue := queen.replay_destination(dlq_plan_for.to_queue);
    PERFORM queen.check_destination(r.queue, plan.to_queue, bool_or(r.is_encrypted))
       FROM unnest(chosen) c JOIN queen.dead_letter_record r ON r.id = c WHERE plan.to_queue IS NOT NULL GROUP BY r.queue;
    checked := CASE WHEN plan.if_overtaken = 'replay' OR plan.if_overtaken = 'refuse' AND dry_run
                    THEN least(cardinality(chosen), 10000) ELSE cardinality(chosen) END;
    SELECT array_agg(o.id), jsonb_build_object(
               'count', count(*), 'checked', checked,
               'sample', coalesce(jsonb_agg(jsonb_build_object(
                   'dlqId', r.id, 'transactionId', r.transaction_id, 'queue', r.queue, 'partition', r.partition,
                   'consumerGroup', r.consumer_group, 'later', o.later) ORDER BY o.place) FILTER (WHERE r.id IS NOT NULL), '[]'))
      INTO overtaken_ids, late
      FROM (SELECT w.*, row_number() OVER (ORDER BY w.later DESC, w.id) AS place
              FROM queen.dlq_overtaken(chosen[1:checked], false, plan.to_queue, dlq_plan_for.to_partition) w) o
      LEFT JOIN LATERAL (SELECT * FROM queen.dead_letter_record d WHERE d.id = o.id AND o.place <= 5 OFFSET 0) r ON true;
    IF overtaken_ids IS NOT NULL AND plan.if_overtaken = 'skip' THEN
        -- Grouping stays quick whatever the planner estimates, whereas a join could compare each pair of ids.
        SELECT coalesce(array_agg(k.id ORDER BY k.n), '{}'), array_agg(k.consumer_group ORDER BY k.n) INTO chosen, groups
          FROM (SELECT u.id, min(u.n) AS n, min(u.consumer_group) AS consumer_group
                  FROM (SELECT * FROM ROWS FROM (unnest(chosen), unnest(groups)) WITH ORDINALITY c(id, consumer_group, n)
                        UNION ALL
                        SELECT unnest(overtaken_ids), NULL, NULL) u
                 GROUP BY u.id HAVING count(*) = 1) k;
    ELSIF overtaken_ids IS NOT NULL AND plan.if_overtaken = 'refuse' AND dry_run IS NOT TRUE THEN
        RAISE EXCEPTION '% dead letter(s) are overtaken: a replay would come after newer messages of the same key', late -> 'count'
              USING ERRCODE = 'QN028', HINT = CASE WHEN repair IS NULL
                    THEN 'Pass if_overtaken => ''skip'' to leave them pending, or if_overtaken => ''replay'' if they may overwrite newer data.'
                    ELSE 'If it may overwrite newer data, pass if_overtaken => ''replay''. Otherwise discard the dead letter.' END;
    END IF;
    WITH source AS MATERIALIZED (
        SELECT r.queue, r.consumer_group, count(*) AS n
          FROM unnest(chosen) c JOIN queen.dead_letter_record r ON r.id = c GROUP BY 1, 2)
    SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.queue, 'records', q.n, 'needsApproval', q.needs)
                              ORDER BY q.queue), '[]'), coalesce(bool_or(q.needs), false),
           (SELECT coalesce(jsonb_agg(jsonb_strip_nulls(jsonb_build_object(
                       'queue', s.queue, 'consumerGroup', s.consumer_group,
                       'replayTo', CASE WHEN coalesce(plan.to_queue, s.queue) = s.queue
                                        THEN nullif(coalesce(replay_to, o.options::json ->> 'replayTo'), 'all') END))
                       ORDER BY s.queue, s.consumer_group), '[]')
              FROM source s LEFT JOIN queen.queue o ON o.tenant = me AND o.name = s.queue)
      INTO queues, plan.needs_approval, plan.sources
      FROM (SELECT s.queue, sum(s.n) AS n, coalesce((
                     SELECT o.options::jsonb @> '{"requireApproval": true}'
                       FROM queen.queue o WHERE o.tenant = me AND o.name = s.queue), false) AS needs
              FROM source s GROUP BY s.queue) q;
    audience := queen.replay_audience(plan.sources);
    IF replay_to = 'group' AND audience ->> 'replayTo' <> 'group' AND chosen <> '{}' THEN
        RAISE EXCEPTION 'a replay to another queue reaches all groups there, so replay_to cannot be group' USING ERRCODE = '22023';
    END IF;
    SELECT coalesce(jsonb_agg(jsonb_build_object(
               'dlqId', r.id, 'queue', r.queue, 'partition', r.partition, 'consumerGroup', r.consumer_group,
               'messageId', r.message_id, 'transactionId', r.transaction_id, 'failureClass', r.failure_class,
               'errorCode', r.error_code, 'error', r.error, 'failedAt', r.failed_at, 'redaction', r.redaction,
               'payloadText', p.payload_text,
               -- jsonb writes a number such as 1e99999 with all its digits.
               'payload', CASE WHEN regexp_replace(p.payload_text, E'"([^"\\\\]|\\\\.)*"', '', 'g') !~ '[eE][+-]?[0-9]{4}'
                               THEN p.payload_json END)
               ORDER BY c.n), '[]')
      INTO sample
      FROM unnest(chosen[1:5]) WITH ORDINALITY c(id, n) JOIN queen.dead_letter_record r ON r.id = c.id
      -- Leave out long payloads, and encrypted payloads, which not every caller may read.
      LEFT JOIN LATERAL (SELECT (queen.dlq_payload(r.payload, false)).*
                          WHERE NOT r.is_encrypted AND octet_length(r.payload) <= 8192 OFFSET 0) p ON true;

    -- Do not join with the ids: a new plan is not in the statistics, so the planner could compare each item with each id.
    SELECT count(*) INTO held
      FROM (SELECT unnest(chosen)
            INTERSECT
            SELECT i.dlq_id
              FROM queen.replay_plan p JOIN queen.replay_item i ON i.plan_id = p.plan_id AND i.state = 'planned'
             WHERE p.tenant = me AND p.state IN ('planned', 'approved', 'running', 'paused', 'canary_done')
               AND p.expires_at > clock_timestamp()) shared;

    plan.plan_id := gen_random_uuid();
    plan.tenant := me;
    plan.state := 'planned';
    plan.reason := dlq_plan_for.reason;
    plan.remediation := dlq_plan_for.remediation;
    plan.selection := coalesce(queen.recorded_filter(filter, chosen), jsonb_build_object('ids', cardinality(ids)));
    plan.queue := CASE jsonb_array_length(queues) WHEN 0 THEN filter ->> 'queue' WHEN 1 THEN queues -> 0 ->> 'queue' END;
    -- Drop the outer spaces, unless a partition has them.
    plan.to_partition := coalesce((SELECT p.name FROM queen.queue q JOIN queen.partition p ON p.qid = q.qid
                                    WHERE q.tenant = me AND q.name = coalesce(plan.to_queue, plan.queue)
                                      AND p.name = dlq_plan_for.to_partition),
                                  btrim(dlq_plan_for.to_partition));
    plan.rate := dlq_plan_for.rate;
    plan.canary := least(dlq_plan_for.canary, cardinality(chosen));
    plan.phase := CASE WHEN plan.canary > 0 THEN 'canary' ELSE 'rest' END;
    plan.auto_widen := coalesce(dlq_plan_for.auto_widen, false);
    plan.max_records := dlq_plan_for.max_records;
    plan.expires_at := clock_timestamp() + expires_in;
    plan.planned := cardinality(chosen);
    plan.repair_hash := encode(sha256(convert_to(repair::text, 'UTF8')), 'hex');
    IF repair IS NOT NULL THEN
        SELECT s.payload, s.is_encrypted INTO plan.repair_payload, plan.repair_is_encrypted
          FROM queen.seal_repair(coalesce(chosen[1], gen_random_uuid()), repair, plan.to_queue) s;
    END IF;
    plan.planned_by := queen.actor();
    plan.planned_at := clock_timestamp();
    plan.digest := queen.replay_digest(plan, chosen);
    plan.next_n := 0; plan.moved := 0; plan.duplicate := 0; plan.failed := 0; plan.gone := 0; plan.refused := 0;
    plan.recent_at := '{}'; plan.recent_n := '{}';
    blocks := queen.replay_blocks(plan, chosen);
    blocks := jsonb_set(blocks, '{warnings}', (blocks -> 'warnings') || queen.replay_gaps(
        chosen, plan.to_queue, plan.to_partition, queen.replay_group_queues(plan.sources), repair));
    FOR warning IN SELECT jsonb_array_elements_text(blocks -> 'warnings') LOOP
        RAISE WARNING '%', warning;
    END LOOP;
    -- A rebuild follows the repair of a blocked key.
    IF repair IS NOT NULL AND audience ->> 'replayTo' = 'group' AND blocks -> 'blockedKeys' = '0' THEN
        RAISE NOTICE 'only the group that has failed gets the repair; a later group, such as one for a rebuild, gets the original'
              USING HINT = 'To repair it for all, plan with queen.dlq_plan_for(''all'', ...).';
    END IF;
    IF NOT coalesce(dry_run, false) THEN
        INSERT INTO queen.replay_plan SELECT (plan).*;
        INSERT INTO queen.replay_item (plan_id, n, dlq_id, consumer_group)
        SELECT plan.plan_id, c.n - 1, c.id, c.consumer_group
          FROM ROWS FROM (unnest(chosen), unnest(groups)) WITH ORDINALITY c(id, consumer_group, n);
        INSERT INTO queen.dlq_event (tenant, actor, action, plan_id, queue, detail)
        VALUES (me, plan.planned_by, 'plan_created', plan.plan_id, plan.queue, jsonb_build_object(
            'reason', plan.reason, 'remediation', plan.remediation, 'selection', plan.selection, 'planned', plan.planned,
            'toQueue', plan.to_queue, 'toPartition', plan.to_partition, 'rate', plan.rate, 'canary', plan.canary,
            'autoWiden', plan.auto_widen, 'expiresAt', plan.expires_at, 'needsApproval', plan.needs_approval,
            'digest', plan.digest, 'repairHash', plan.repair_hash, 'heldElsewhere', held, 'replayTo', audience -> 'replayTo',
            'ifOvertaken', plan.if_overtaken));
    END IF;
    RETURN jsonb_build_object(
        'planId', CASE WHEN NOT coalesce(dry_run, false) THEN plan.plan_id END, 'planned', plan.planned,
        'heldElsewhere', held, 'queues', queues,
        'needsApproval', plan.needs_approval, 'digest', plan.digest, 'expiresAt', plan.expires_at,
        'repairHash', plan.repair_hash, 'otherGroups', queen.replay_other_groups(me, plan.sources, plan.to_queue),
        'conflatingGroups', queen.replay_conflating_groups(me, plan.sources, plan.to_queue), 'sample', sample,
        'createsQueue', plan.to_queue IS NOT NULL AND NOT EXISTS (SELECT FROM queen.queue q WHERE q.tenant = me AND q.name = plan.to_queue),
        'goneGroups', queen.replay_audience((
            SELECT jsonb_agg(source) FROM jsonb_array_elements(plan.sources) source
             WHERE source ? 'replayTo' AND NOT EXISTS (
                   SELECT FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid
                    WHERE q.tenant = me AND q.name = source ->> 'queue' AND s.name = source ->> 'consumerGroup'))) -> 'failedGroups',
        'overtaken', late) || audience || blocks;
END
$$;

COMMENT ON FUNCTION queen.dlq_plan_for(text, text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) IS
'Plans a replay as dlq_plan does, and chooses who gets it, whatever the queue option replayTo says.
Example: SELECT queen.dlq_plan_for(''group'', ''warehouse was down'', ''change 4711'', filter => ''{"queue": "orders"}'', dry_run => true);';
REVOKE ALL ON FUNCTION queen.dlq_plan_for(text, text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) FROM PUBLIC;

-- functions/replay/dlq_plan_records.sql

-- Lists the dead letters of a replay plan, and whether their messages were replayed, processed or have failed again.
--
-- Arguments:
--   plan_id     Id of the replay plan.
--   with_state  Return only dead letters with this state: planned, moved, duplicate, failed, gone or refused.
--   after       The column n of the last row on the previous page. NULL returns the first page.
--   max_rows    Return at most this many rows.
-- Result: One row for each dead letter, in the order in which the plan replays them.
-- Errors: QN020 (no such plan); 22023 (negative max_rows).
-- Example: SELECT r.transaction_id, r.state, r.progress FROM queen.replay_plans p, queen.dlq_plan_records(p.plan_id) r;
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.dlq_event, queen.partition, queen.queue,
--         queen.subscription, queen.cursor, queen.parallel_cursor, queen.delivery, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_records(:id);
CREATE FUNCTION queen.dlq_plan_records(plan_id uuid, with_state text DEFAULT NULL, after int DEFAULT NULL, max_rows int DEFAULT 100)
    RETURNS SETOF queen.replay_record
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    canary int;
BEGIN
    PERFORM queen.check_size('with_state', octet_length(with_state));
    SELECT p.canary INTO canary FROM queen.replay_plan p
     WHERE p.plan_id = dlq_plan_records.plan_id AND p.tenant = queen.current_tenant();
    IF NOT FOUND THEN
        RAISE EXCEPTION 'there is no replay plan %', dlq_plan_records.plan_id USING ERRCODE = 'QN020';
    END IF;
    IF max_rows < 0 THEN
        RAISE EXCEPTION 'max_rows must not be below 0' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY
    WITH item AS MATERIALIZED (
        SELECT i.*, i.state IN ('moved', 'duplicate') AS is_there
          FROM queen.replay_item i
         WHERE i.plan_id = dlq_plan_records.plan_id AND i.n > coalesce(after, -1)
           AND (with_state IS NULL OR i.state = with_state)
         ORDER BY i.n
         LIMIT max_rows),
    destination AS MATERIALIZED (SELECT DISTINCT to_partition_id, consumer_group FROM item WHERE is_there),
    -- The dead letters of all destination partitions. Read each partition only once, because it can have many.
    again AS MATERIALIZED (
        SELECT r.id, r.partition_id, r.consumer_group, r.at_offset
          FROM destination d
          JOIN queen.dead_letter_record r ON r.partition_id = d.to_partition_id AND r.consumer_group = d.consumer_group)
    SELECT i.n, i.dlq_id, r.queue::text, r.partition::text, i.consumer_group::text,
           coalesce(r.transaction_id, (
               SELECT e.detail ->> 'originalTransactionId' FROM queen.dlq_event e
                WHERE e.dlq_id = i.dlq_id AND e.plan_id = i.plan_id AND e.detail ? 'originalTransactionId' LIMIT 1)),
           i.state, i.n < canary, i.done_at, i.error,
           coalesce(q.name::text, moved.detail ->> 'toQueue'), coalesce(t.name::text, moved.detail ->> 'toPartition'), i.to_partition_id, i.at_offset,
           CASE WHEN NOT i.is_there THEN NULL
                WHEN i.failed_again OR a.id IS NOT NULL OR s.outcome IN ('dead', 'cancelled', 'expired') THEN 'failed_again'
                WHEN (SELECT o.first_offset <= i.at_offset FROM queen.outcome o
                       WHERE o.gid = g.gid AND o.pid = t.pid AND o.at_offset >= i.at_offset ORDER BY o.at_offset LIMIT 1) THEN 'failed_again'
                WHEN s.state IS NULL OR s.state = 'removed' THEN 'unknown'
                WHEN s.state IN ('processed', 'in_progress') THEN s.state
                ELSE 'waiting' END,
           a.id
      FROM item i
      LEFT JOIN queen.dead_letter_record r ON r.id = i.dlq_id
      LEFT JOIN queen.partition t ON t.partition_id = i.to_partition_id
      LEFT JOIN queen.queue q ON q.qid = t.qid
      -- Housekeeping removes a partition once it is empty.
      LEFT JOIN LATERAL (SELECT e.detail FROM queen.dlq_event e
                          WHERE i.is_there AND t.pid IS NULL AND e.dlq_id = i.dlq_id AND e.plan_id = i.plan_id
                            AND e.detail ? 'toQueue' LIMIT 1) moved ON true
      LEFT JOIN queen.subscription g ON g.qid = t.qid AND g.name = i.consumer_group
      LEFT JOIN again a ON i.is_there AND a.partition_id = i.to_partition_id AND a.consumer_group = i.consumer_group
                       AND a.at_offset = i.at_offset
      LEFT JOIN LATERAL queen.offset_state(g.gid, t.pid, i.at_offset) s ON true
     ORDER BY i.n;
END
$$;

COMMENT ON FUNCTION queen.dlq_plan_records(uuid, text, int, int) IS
'Lists the dead letters of a replay plan, and whether their messages were replayed, processed or have failed again.
Example: SELECT r.transaction_id, r.state, r.progress FROM queen.replay_plans p, queen.dlq_plan_records(p.plan_id) r;';
REVOKE ALL ON FUNCTION queen.dlq_plan_records(uuid, text, int, int) FROM PUBLIC;

-- functions/replay/dlq_plan_repair.sql

-- Shows what the repair of a replay plan changes, for the approver.
--
-- If the dead letter is redacted, or encrypted by the option deadLetterPayload, viewers see only the allowed values of
-- both payloads. Roles that may call queen.dlq_move_v1 see the whole corrected payload, and the audit log records that as
-- payload_revealed.
--
-- Arguments:
--   plan_id   Id of the replay plan.
--   redacted  If true, redact the payloads even if the caller may read them.
-- Result: One row, or none if the plan is not for a repair.
--         - original, repaired: the texts of both payloads, NULL if their key is missing. repaired is also NULL if the plan
--           has ended or has kept only the hash.
--         - difference: their unified diff, with one value on each line. NULL if one is NULL or longer than 1 MiB.
--         - is_redacted: values are hidden from the caller, so the difference may lack changes.
-- Errors: QN020 (no such plan); QN024 (the payload is not the planned one); QN010 (it is encrypted and the keys are invalid).
-- Example: SELECT r.difference FROM queen.replay_plans p, queen.dlq_plan_repair(p.plan_id) r WHERE p.state = 'planned';
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.queue (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_repair(:id);
CREATE FUNCTION queen.dlq_plan_repair(plan_id uuid, redacted boolean DEFAULT false)
    RETURNS TABLE (dlq_id uuid, original text, repaired text, difference text, is_redacted boolean)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_dlq_plan_repair';

COMMENT ON FUNCTION queen.dlq_plan_repair(uuid, boolean) IS
'Shows what the repair of a replay plan changes, for the approver.
Example: SELECT r.difference FROM queen.replay_plans p, queen.dlq_plan_repair(p.plan_id) r WHERE p.state = ''planned'';';
REVOKE ALL ON FUNCTION queen.dlq_plan_repair(uuid, boolean) FROM PUBLIC;

-- functions/replay/dlq_plan_status.sql

-- Returns the state and progress of a replay plan, and the results of its canary.
--
-- The states, and the calls that lead on from them:
-- - planned: queen.dlq_approve, or queen.dlq_run if the plan needs no approval.
-- - approved: queen.dlq_run.
-- - running: queen.dlq_pause_plan. The plan becomes canary_done or done by itself.
-- - paused: queen.dlq_resume_plan.
-- - canary_done: queen.dlq_widen, unless auto_widen continues the plan.
-- - done, cancelled (by queen.dlq_cancel_plan) or expired: none. Dead letters that were not replayed are pending again.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: {"planId", "state", "phase", "planned", "moved", "duplicate", "failed", "gone", "refused", "remaining",
--         "rate", "canary", "autoWiden", "needsApproval", "reason", "remediation", "selection", "toQueue",
--         "toPartition", "maxRecords", "digest", "repairHash", "plannedBy", "plannedAt", "approvedBy", "approvedAt",
--         "approvalNote", "startedBy", "startedAt", "endedAt", "expiresAt", "errors", "pausedGroups",
--         "otherGroups", "replayTo", "failedGroups", "canaryRetries", "ifOvertaken"}.
--         - planned: always the sum of moved, duplicate, failed, gone, refused and remaining.
--         - gone: a person or another plan has already handled the dead letter.
--         - refused: the dead letter stays pending, for example because it was overtaken after the planning.
--         - duplicate: the destination has a message with the transaction id `dlq:<id>`. Check that it came from a
--           replay.
--         - canary: {"size", "replayed", "duplicate", "failed", "gone", "refused", "remaining", "failedAgain",
--           "settled", "stillPending"}, for the messages of the canary. failedAgain has all that have ended without a
--           completion, also by a seek, a cancel or retention.
--         - canaryRetries: up to 10 messages of the canary that are being retried or are blocked, as {"dlqId", "queue", "partition",
--           "consumerGroup", "attempt", "error", "dueAt", "blockedBy"}. They count as stillPending. error is redacted as in dead letters,
--           and dueAt is null during an attempt. To go on without them, call queen.dlq_widen, or run `queen dlq widen --force`.
--           blockedBy is null unless the message waits behind that dead letter of its key. Then error says so, and attempt is 0.
--         - errors: up to 5 dead letters that failed or were refused, as {"dlqId", "state", "error"}.
--         - pausedGroups: the groups that should process the canary but are paused, as {"queue", "consumerGroup"}.
--         - otherGroups: as in queen.dlq_plan, with today's groups. null if the plan has ended, or was made by 0.1.0.
-- Errors: QN020 (no such plan).
-- Example: SELECT queen.dlq_plan_status(plan_id) FROM queen.replay_plans;
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record, queen.cursor and others (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_plan_status(:id);
CREATE FUNCTION queen.dlq_plan_status(plan_id uuid)
    RETURNS jsonb
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    p      queen.replay_plan;
    errors jsonb;
    paused jsonb;
    counts jsonb;
BEGIN
    SELECT r.* INTO p FROM queen.replay_plan r
     WHERE r.plan_id = dlq_plan_status.plan_id AND r.tenant = queen.current_tenant();
    IF NOT FOUND THEN
        RAISE EXCEPTION 'there is no replay plan %', dlq_plan_status.plan_id USING ERRCODE = 'QN020';
    END IF;
    IF p.failed + p.refused > 0 THEN
        SELECT jsonb_agg(jsonb_build_object('dlqId', i.dlq_id, 'state', i.state, 'error', i.error) ORDER BY i.n) INTO errors
          FROM (SELECT * FROM queen.replay_item w
                 WHERE w.plan_id = p.plan_id AND w.state IN ('failed', 'refused') ORDER BY w.n LIMIT 5) i;
    END IF;
    IF p.ended_at IS NULL THEN
        SELECT jsonb_agg(jsonb_build_object('queue', g.queue, 'consumerGroup', g.name) ORDER BY g.queue, g.name) INTO paused
          FROM (SELECT DISTINCT q.name AS queue, s.name
                  FROM queen.replay_item i
                  JOIN queen.partition t ON t.partition_id = i.to_partition_id
                  JOIN queen.queue q ON q.qid = t.qid
                  JOIN queen.subscription s ON s.qid = t.qid AND s.name = i.consumer_group AND s.paused_at IS NOT NULL
                 WHERE i.plan_id = p.plan_id AND i.n < p.canary) g;
    END IF;
    counts := queen.replay_canary(p.plan_id, p.canary);
    RETURN queen.shown_to_caller(jsonb_build_object(
        'planId', p.plan_id,
        'state', CASE WHEN p.ended_at IS NULL AND p.expires_at <= clock_timestamp() THEN 'expired' ELSE p.state END,
        'phase', p.phase, 'planned', p.planned, 'moved', p.moved, 'duplicate', p.duplicate, 'failed', p.failed,
        'gone', p.gone, 'refused', p.refused, 'remaining', p.planned - p.next_n, 'rate', p.rate,
        'canary', counts, 'autoWiden', p.auto_widen,
        'canaryRetries', CASE WHEN counts -> 'stillPending' = '0' THEN '[]' ELSE queen.replay_canary_retries(p.plan_id, p.canary) END,
        'needsApproval', p.needs_approval, 'reason', p.reason, 'remediation', p.remediation, 'selection', p.selection)
        || jsonb_build_object(
        'toQueue', p.to_queue, 'toPartition', p.to_partition, 'maxRecords', p.max_records, 'digest', p.digest,
        'repairHash', p.repair_hash, 'ifOvertaken', coalesce(p.if_overtaken, 'replay'),
        'plannedBy', p.planned_by, 'plannedAt', p.planned_at, 'approvedBy', p.approved_by, 'approvedAt', p.approved_at,
        'approvalNote', p.approval_note, 'startedBy', p.started_by, 'startedAt', p.started_at, 'endedAt', p.ended_at,
        'expiresAt', p.expires_at, 'errors', coalesce(errors, '[]'),
        'pausedGroups', coalesce(paused, '[]'),
        'otherGroups', CASE WHEN p.ended_at IS NULL THEN queen.replay_other_groups(p.tenant, p.sources, p.to_queue) END)
        || queen.replay_audience(p.sources));
END
$$;

COMMENT ON FUNCTION queen.dlq_plan_status(uuid) IS
'Returns the state and progress of a replay plan, and the results of its canary.
Example: SELECT queen.dlq_plan_status(plan_id) FROM queen.replay_plans;';
REVOKE ALL ON FUNCTION queen.dlq_plan_status(uuid) FROM PUBLIC;

-- functions/replay/dlq_resume_plan.sql

-- Resumes a paused replay plan.
--
-- The plan continues at its normal rate, and does not replay messages faster to make up for the pause.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan is not paused); QN023 (the plan has expired); QN024 (the plan was
--         changed after it was made or approved); QN025 (the plan has more dead letters than its max_records).
-- Example: SELECT queen.dlq_resume_plan(plan_id) FROM queen.replay_plans WHERE state = 'paused';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_resume_plan(:id);
CREATE FUNCTION queen.dlq_resume_plan(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_resume_plan';

COMMENT ON FUNCTION queen.dlq_resume_plan(uuid) IS
'Resumes a paused replay plan.
Example: SELECT queen.dlq_resume_plan(plan_id) FROM queen.replay_plans WHERE state = ''paused'';';
REVOKE ALL ON FUNCTION queen.dlq_resume_plan(uuid) FROM PUBLIC;

-- functions/replay/dlq_run.sql

-- Starts a replay plan, which first replays its canary.
--
-- A background worker, the sidecar or queen.run_replays then replays the messages.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan was already started or has ended, or is for a repair); QN022 (the plan
--         needs an approval); QN023 (the plan has expired); QN024 (the plan was changed after it was made or approved);
--         QN025 (the plan has more dead letters than its max_records).
-- Example: SELECT queen.dlq_run(plan_id) FROM queen.replay_plans WHERE state = 'approved';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_run(:id);
CREATE FUNCTION queen.dlq_run(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_run';

COMMENT ON FUNCTION queen.dlq_run(uuid) IS
'Starts a replay plan, which first replays its canary.
Example: SELECT queen.dlq_run(plan_id) FROM queen.replay_plans WHERE state = ''approved'';';
REVOKE ALL ON FUNCTION queen.dlq_run(uuid) FROM PUBLIC;

-- functions/replay/dlq_send_repair.sql

-- Sends the corrected payload of a replay plan, with the plan's reason and destination. That completes the plan.
--
-- Arguments:
--   plan_id  Id of a plan that was made with the argument repair.
-- Result: The same as in queen.dlq_repair.
-- Errors: QN020 (no such plan); QN021 (the plan has ended, is not for a repair, or has kept only the hash: use
--         queen.dlq_repair then); QN022 (it needs an approval); QN023 (it has expired); QN024 (it was changed); QN027 (its
--         dead letter is deleted, replayed or discarded); QN028 (it is overtaken, and the plan does not allow that);
--         QN009, QN010 (a key is missing or invalid).
-- Example: SELECT queen.dlq_send_repair(plan_id) FROM queen.replay_plans WHERE state = 'approved';
-- Tables: Those of queen.dlq_repair.
-- Locks: The plan, then the locks of queen.dlq_move_v1.
-- Read-only: no
-- Test: SELECT queen.dlq_send_repair(:id);
CREATE FUNCTION queen.dlq_send_repair(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_send_repair';

COMMENT ON FUNCTION queen.dlq_send_repair(uuid) IS
'Sends the corrected payload of a replay plan, with the plan''s reason and destination. That completes the plan.
Example: SELECT queen.dlq_send_repair(plan_id) FROM queen.replay_plans WHERE state = ''approved'';';
REVOKE ALL ON FUNCTION queen.dlq_send_repair(uuid) FROM PUBLIC;

-- functions/replay/dlq_widen.sql

-- Continues a replay plan that has stopped after its canary.
--
-- The plan replays the remaining messages at the same rate.
--
-- Arguments:
--   plan_id  Id of the replay plan.
-- Result: The same as in queen.dlq_plan_status.
-- Errors: QN020 (no such plan); QN021 (the plan has not stopped after its canary); QN023 (the plan has expired); QN024
--         (the plan was changed after it was made or approved); QN025 (the plan has more dead letters than its
--         max_records).
-- Example: SELECT queen.dlq_widen(plan_id) FROM queen.replay_plans WHERE state = 'canary_done';
-- Tables: queen.replay_plan (updated); queen.dlq_event (written).
-- Locks: The plan, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_widen(:id);
CREATE FUNCTION queen.dlq_widen(plan_id uuid)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_widen';

COMMENT ON FUNCTION queen.dlq_widen(uuid) IS
'Continues a replay plan that has stopped after its canary.
Example: SELECT queen.dlq_widen(plan_id) FROM queen.replay_plans WHERE state = ''canary_done'';';
REVOKE ALL ON FUNCTION queen.dlq_widen(uuid) FROM PUBLIC;

-- functions/replay/run_replays.sql

-- Runs the replay plans that have been started, for the given milliseconds. Not allowed inside a transaction block.
--
-- It commits after each batch. Background workers and the sidecar do the same work, so call it in a loop only if
-- neither runs. Several sessions can: together they keep to each plan's rate, and no message is replayed twice or lost,
-- even if a call is interrupted.
--
-- Arguments:
--   max_ms       Return after this many milliseconds, or earlier if no plan is running.
--   all_tenants  If true, run the plans of all tenants instead of those of the session's tenant. Only for roles that
--                may set queen.tenant.
--   result       Only returns the result; the value that you pass is ignored.
-- Result: result: {"handled": number of dead letters that were replayed, failed or skipped, "running": whether there is
--         more to do}.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative); 42501 (all_tenants
--         without the right to set queen.tenant).
-- Example: CALL queen.run_replays(1000);
-- Tables: queen.replay_plan, queen.replay_item, queen.dead_letter_record (updated); queen.dlq_event (written); the
--         tables of queen.push_batch.
-- Locks: One plan, then its dead letters, then the destination partitions, until the batch is committed. A batch that
--        waits 50 ms for a lock is undone, and tried again later.
-- Read-only: no
-- Test: CALL queen.run_replays(0);
CREATE PROCEDURE queen.run_replays(max_ms int DEFAULT 1000, all_tenants boolean DEFAULT false, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_replays';

COMMENT ON PROCEDURE queen.run_replays(int, boolean, jsonb) IS
'Runs the replay plans that have been started, for the given milliseconds. Not allowed inside a transaction block.
Example: CALL queen.run_replays(1000);';
REVOKE ALL ON PROCEDURE queen.run_replays(int, boolean, jsonb) FROM PUBLIC;

-- functions/traces/delete_traces.sql

-- Deletes trace events that are older than the interval. Returns their number.
--
-- Trace events outlive their messages and their queue. Housekeeping deletes them only if queen.trace_days is set.
--
-- Arguments:
--   older_than  Minimum age of the trace events that are deleted.
-- Errors: 22023 (older_than is NULL).
-- Example: SELECT queen.delete_traces(interval '30 days');
-- Tables: queen.trace, queen.trace_name (deleted from).
-- Locks: The deleted rows, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.delete_traces(older_than interval)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_delete_traces';

COMMENT ON FUNCTION queen.delete_traces(interval) IS
'Deletes trace events that are older than the interval. Returns their number.
Example: SELECT queen.delete_traces(interval ''30 days'');';
REVOKE ALL ON FUNCTION queen.delete_traces(interval) FROM PUBLIC;

-- functions/traces/record_trace.sql

-- Records a trace event about a message, for example a processing step. Returns the id of the event.
--
-- The event is stored with the transaction, and outlives its message and its queue: only queen.delete_traces or
-- queen.trace_days deletes
-- it. Its data is encrypted if its queue is. The call does not check that the message exists.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   data            Data of the trace event: any JSON, kept byte for byte.
--   consumer_group  The consumer group that records the trace event.
--   event_type      Kind of the trace event, chosen by the caller. The rules for queue names apply.
--   trace_names     Names by which queen.traces_by_name finds the trace event, such as an order number. The rules for
--                   queue names apply. Repeated names are stored only once.
-- Errors: QN001 (invalid consumer group, event type or trace name); QN003 (data larger than queen.max_payload_bytes);
--         QN004, QN005 (invalid or too long transaction id); QN014 (no such partition); 22023 (an argument is NULL);
--         QN009, QN010 (the queue is encrypted and there is no valid encryption key).
-- Example: SELECT queen.record_trace(partition_id, transaction_id, '{"step": "paid"}', trace_names => ARRAY['order-1']) FROM queen.pop('orders', 'billing');
-- Tables: queen.partition, queen.queue (read); queen.trace, queen.trace_name (written).
-- Locks: No other call waits for the locks of this call.
-- Read-only: no
-- Test: SELECT queen.record_trace(:partition_id, 'a', '1');
CREATE FUNCTION queen.record_trace(
    partition_id uuid,
    transaction_id text,
    data json,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    event_type text DEFAULT 'info',
    trace_names text[] DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_record_trace';

COMMENT ON FUNCTION queen.record_trace(uuid, text, json, text, text, text[]) IS
'Records a trace event about a message, for example a processing step. Returns the id of the event.
Example: SELECT queen.record_trace(partition_id, transaction_id, ''{"step": "paid"}'', trace_names => ARRAY[''order-1'']) FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.record_trace(uuid, text, json, text, text, text[]) FROM PUBLIC;

-- functions/traces/trace_names.sql

-- Lists the names of trace events with counts, the most recently used first.
--
-- The cost grows with the number of names, and with the number of events that have the returned names.
--
-- Arguments:
--   max_rows  Return at most this many rows.
--   skip      Skip this many rows first.
--   name      Return only the row of this name.
-- Result: One row for each name, with the number of its trace events, the number of their messages, and the time of the
--         last event. total is the number of all names, and is the same in each row.
-- Errors: 22023 (max_rows or skip is negative).
-- Example: SELECT trace_name, trace_count, message_count FROM queen.trace_names();
-- Tables: queen.trace_name (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.trace_names(max_rows int DEFAULT 50, skip int DEFAULT 0, name text DEFAULT NULL)
    RETURNS TABLE (trace_name text, trace_count bigint, message_count bigint, last_seen_at timestamptz, total bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 50
    AS 'MODULE_PATHNAME', 'queen_trace_names';

COMMENT ON FUNCTION queen.trace_names(int, int, text) IS
'Lists the names of trace events with counts, the most recently used first.
Example: SELECT trace_name, trace_count, message_count FROM queen.trace_names();';
REVOKE ALL ON FUNCTION queen.trace_names(int, int, text) FROM PUBLIC;

-- functions/traces/traces.sql

-- Returns the trace events of one message, oldest first.
--
-- Arguments:
--   partition_id    Partition of the message, even if it no longer exists.
--   transaction_id  Transaction id of the message.
-- Result: One row for each trace event.
-- Errors: 22023 (an argument is NULL).
-- Example: SELECT t.* FROM queen.partitions p, queen.traces(p.partition_id, 'order-1') t WHERE p.queue = 'orders';
-- Tables: queen.trace (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.traces(:id, 'a');
CREATE FUNCTION queen.traces(partition_id uuid, transaction_id text)
    RETURNS SETOF queen.trace_event
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_traces';

COMMENT ON FUNCTION queen.traces(uuid, text) IS
'Returns the trace events of one message, oldest first.
Example: SELECT t.* FROM queen.partitions p, queen.traces(p.partition_id, ''order-1'') t WHERE p.queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.traces(uuid, text) FROM PUBLIC;

-- functions/traces/traces_by_name.sql

-- Returns the trace events with one name, newest first.
--
-- The events can belong to different messages. The order is stable, so you can get the next page with skip.
--
-- Arguments:
--   name      The trace name, compared by bytes.
--   max_rows  Return at most this many rows.
--   skip      Skip this many rows first.
-- Result: One row for each trace event.
-- Errors: 22023 (name is NULL, or max_rows or skip is negative).
-- Example: SELECT created_at, queue, transaction_id, event_type, data FROM queen.traces_by_name('order-1');
-- Tables: queen.trace, queen.trace_name (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.traces_by_name(name text, max_rows int DEFAULT 100, skip int DEFAULT 0)
    RETURNS SETOF queen.trace_event
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_traces_by_name';

COMMENT ON FUNCTION queen.traces_by_name(text, int, int) IS
'Returns the trace events with one name, newest first.
Example: SELECT created_at, queue, transaction_id, event_type, data FROM queen.traces_by_name(''order-1'');';
REVOKE ALL ON FUNCTION queen.traces_by_name(text, int, int) FROM PUBLIC;

-- functions/maintain/checkup.sql

-- Lists what is missing for production, each finding with its harm and the statement that mends it. Changes nothing.
--
-- Read the harm, and paste the statement into psql, in the same database and tenant. Those that call a function of queen need
-- queen_admin, and the others a superuser. docs/guides/production.md has what needs a person.
--
-- Kinds for the server and the database, which only the default tenant gets:
--
-- - queen_mq_defaults: queues were created with the defaults of Queen MQ, and nobody has called use_defaults. harm names the first ten.
-- - not_preloaded: shared_preload_libraries does not begin with queen. Only citus may come before it.
-- - no_worker_slot: max_worker_processes has no room for a background worker.
-- - few_connections: over 80 % of the connections for ordinary logins are in use.
-- - no_autovacuum: autovacuum or track_counts is off.
-- - citus_not_atomic: this is a Citus coordinator without the table queen_citus.two_phase of docs/guides/citus.md, so queen refuses
--   to commit together with another node.
-- - trigger_tenant: a trigger pushes to a queue that one tenant reads, and that also exists in others. Only superusers get this row,
--   and only if the function or the trigger's arguments name the queue.
-- - backup_fails: a role can read the tables of an earlier release, but not the newer ones, as after the restore of an older dump.
-- - no_login: only superusers can push and pop.
-- - no_lock_timeout: a login that may push has no lock_timeout.
-- - no_keepalives: the database has no tcp_keepalives_idle.
-- - no_send_timeout: a login that may push or pop, and that cannot dump queen's tables, has no tcp_user_timeout.
-- - no_idle_timeout: the database has no idle_in_transaction_session_timeout.
-- - kept_for_ever: it has no queen.trace_days or queen.audit_log_days. For the last five kinds, an explicit 0 counts as a decision.
--
-- Kinds for the services and the queues of the current tenant:
--
-- - missing_role: a restore has left out permissions for the queue, because their roles did not exist.
-- - wide_service: a member of queen_service has a grant, but also a role or a function that reaches all queues. The subject
--   PUBLIC means that every role may execute such a function.
-- - no_retention: nothing deletes its messages, and nobody has decided that. A decision is an explicit completedRetentionSeconds 0,
--   also from a worker, or retentionEnabled false without an explicit period. A call of configure that also has delayedProcessing,
--   maxSize and windowBuffer decides nothing, because some clients send all options with their defaults.
-- - copies_kept: nothing deletes the copies in a queue that deadLetterTo names, and that no group reads. The same decisions
--   count, and so does retentionSeconds 0.
-- - copies_in_namespace: it gets the copies of a queue in the same namespace or task.
-- - no_max_deliveries: a group has no limit of deliveries, in a queue with dead letters.
-- - short_retries: the retries are over within five minutes. Those of a library are not checked.
-- - shared_replays: it has several groups and the defaults of Queen MQ, so a replay for one group reaches all.
-- - ineffective_max_size: maxSize is set.
-- - ineffective_rules: it has deadLetterRules, but only workers and subscribers of queen's libraries read it, to which they do not
--   apply. A group of workers counts if one of them has run within the last hour.
-- - no_owner: owner is not set.
-- - once_forgets: a group has lately used once or process_once, and its queue keeps messages for longer than those remember them.
--
-- Result: One row for each finding, in this order. subject is a setting, database, function, login or queue. With needs_restart,
--         the row stays until PostgreSQL has restarted.
-- Errors: None.
-- Example: SELECT kind, subject, statement FROM queen.checkup();
-- Tables: queen.queue, queen.subscription, queen.worker_report, queen.compatible_release (read); PostgreSQL's catalog and configuration files.
-- Locks: None.
-- Read-only: yes
-- Inherits: configure_json since 0.4.0
CREATE FUNCTION queen.checkup()
    RETURNS TABLE (kind text, subject text, harm text, statement text, needs_restart boolean)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER PARALLEL UNSAFE COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me constant uuid := queen.current_tenant();
    is_default_tenant constant boolean := me = '00000000-0000-0000-0000-000000000001';
    db constant text := current_database();
    connections constant int := current_setting('max_connections');
    processes constant int := current_setting('max_worker_processes');
BEGIN
    IF is_default_tenant THEN
        RETURN QUERY
        SELECT 'queen_mq_defaults', db,
               format('These queues were created with the defaults of Queen MQ, like each one that HTTP creates: %s. Unless you change '
                      'their options, they keep every message, and give up on a failing one within seconds. A new group over HTTP '
                      'skips what is stored. After the statement, new queues DELETE settled messages after 7 days, and copies of dead '
                      'letters after 30. Existing queues keep their options, and have their own findings.',
                      string_agg(quote_literal(q.name), ', ' ORDER BY q.name)),
               'SELECT queen.use_defaults();', false
          FROM (SELECT q.name FROM queen.queue q WHERE q.tenant = me AND queen.defaults(q.name) IS NULL ORDER BY q.name LIMIT 10) q
        HAVING count(*) > 0 AND NOT EXISTS (SELECT FROM queen.compatible_release WHERE release LIKE 'defaults %');

        -- The configuration of the server.
        RETURN QUERY
        WITH list(is_loaded, names) AS (
            SELECT true, current_setting('shared_preload_libraries')
            UNION ALL
            -- The statement must keep a change that waits for the next restart.
            SELECT false, coalesce((SELECT f.setting FROM pg_file_settings f, pg_settings s
                                     WHERE s.name = 'shared_preload_libraries' AND lower(f.name) = s.name AND s.source <> 'command line'
                                     ORDER BY f.seqno DESC LIMIT 1), current_setting('shared_preload_libraries'))),
        library AS (
            -- citus refuses to start unless it is the first.
            SELECT l.is_loaded, p.path, CASE WHEN p.path ~ '(^|/)citus([.]so)?$' THEN -1 ELSE m.n END AS place,
                   p.path ~ '(^|/)queen([.]so)?$' AS is_queen
              FROM list l, regexp_matches(l.names, '"((?:[^"]|"")*)"|([^",[:space:]][^,]*)', 'g') WITH ORDINALITY m(part, n),
                   coalesce(replace(m.part[1], '""', '"'), btrim(m.part[2])) p(path)
             WHERE p.path <> ''),
        finding(place, kind, name, value, harm) AS (
            SELECT 1, 'not_preloaded', 'shared_preload_libraries',
                   (SELECT string_agg(quote_literal(w.path), ', ' ORDER BY w.place)
                      FROM (SELECT l.path, l.place FROM library l WHERE NOT l.is_loaded AND NOT l.is_queen UNION ALL SELECT 'queen', 0) w),
                   CASE WHEN EXISTS (SELECT FROM library l WHERE l.is_loaded AND l.is_queen)
                        THEN 'Pushes can share commits safely only if queen is the first library.'
                        ELSE 'Waiting consumers must poll, and housekeeping needs the sidecar or a scheduler.' END
             WHERE (SELECT l.is_queen FROM library l WHERE l.is_loaded AND l.place > 0 ORDER BY l.place LIMIT 1) IS NOT TRUE
            UNION ALL
            SELECT 2, 'no_worker_slot', 'max_worker_processes', (processes + 8)::text,
                   'No background worker can start, so housekeeping needs the sidecar or a scheduler. Change standbys first.'
                   -- The launchers of queen and of logical replication take one process each.
             WHERE current_setting('queen.background_worker')::boolean
               AND (processes < 2 + least(current_setting('max_logical_replication_workers')::int, 1)
                    OR EXISTS (SELECT FROM queen.background_problems() b WHERE b.problem ~ 'max_worker_processes'))
            UNION ALL
            SELECT 3, 'few_connections', 'max_connections', (connections + greatest(connections / 2, 20))::text,
                   format('%s of %s connections are in use, so the new workers of a deployment may find none. Change standbys first.',
                          count(*), connections)
              FROM pg_stat_activity a WHERE a.backend_type = 'client backend'
            HAVING count(*) > 0.8 * (connections - current_setting('superuser_reserved_connections')::int
                                                 - coalesce(current_setting('reserved_connections', true)::int, 0))
            UNION ALL
            SELECT 4, 'no_autovacuum', s.name, 'on', 'Autovacuum does not run, so queen''s tables grow with every pop and ack.'
              FROM pg_settings s
             WHERE s.name IN ('autovacuum', 'track_counts') AND s.setting = 'off' AND s.source IN ('configuration file', 'command line'))
        SELECT f.kind, f.name,
               concat_ws(' ', f.harm, CASE s.source WHEN 'command line' THEN 'Also remove the setting from the server''s command line.' END,
                         CASE WHEN r.is_needed THEN 'Restart PostgreSQL after the statement.' END),
               concat(format('ALTER SYSTEM SET %s = %s;', f.name, f.value), CASE WHEN NOT r.is_needed THEN ' SELECT pg_reload_conf();' END),
               r.is_needed
          FROM finding f JOIN pg_settings s ON s.name = f.name
         CROSS JOIN LATERAL (SELECT s.context = 'postmaster' OR s.source = 'command line') r(is_needed)
         ORDER BY f.place, f.name;

        -- src/pg/calls/citus.rs has the same condition for the table, and the same statement.
        IF to_regclass('pg_catalog.pg_dist_placement') IS NOT NULL THEN
            RETURN QUERY
            SELECT 'citus_not_atomic', db,
                   'queen refuses to commit a push, an acknowledgment or once together with a write to another node of Citus. '
                   'For that, it needs an empty table that belongs to a superuser.',
                   'DROP SCHEMA IF EXISTS queen_citus CASCADE; CREATE SCHEMA queen_citus; CREATE TABLE queen_citus.two_phase (); '
                   'SELECT citus_add_local_table_to_metadata(''queen_citus.two_phase'');', false
             WHERE (SELECT l.groupid = 0 FROM pg_catalog.pg_dist_local_group l)
               AND EXISTS (SELECT FROM pg_catalog.pg_dist_placement p WHERE p.groupid <> 0)
               AND NOT EXISTS (SELECT FROM pg_catalog.pg_dist_partition d JOIN pg_class c ON c.oid = d.logicalrelid
                                 JOIN pg_namespace n ON n.oid = c.relnamespace
                                WHERE n.nspname = 'queen_citus' AND c.relname = 'two_phase'
                                  AND (SELECT bool_and(r.rolsuper) FROM pg_roles r WHERE r.oid IN (n.nspowner, c.relowner)));
        END IF;

        -- This row tells of other tenants. A function can set the tenant only with the rights of an owner who may.
        RETURN QUERY
        WITH publisher AS MATERIALIZED (
            SELECT p.oid::regprocedure AS name, p.prosrc, p.prosecdef, p.proconfig, p.proowner::regrole AS owner,
                   has_parameter_privilege(p.proowner, 'queen.tenant', 'SET') AS may_set, array_agg(t.tgargs) AS arguments,
                   array_agg(c.relnamespace) || p.pronamespace AS schemas, string_agg(DISTINCT c.relowner::regrole::text, ', ') AS table_owners
              FROM pg_proc p JOIN pg_trigger t ON t.tgfoid = p.oid JOIN pg_class c ON c.oid = t.tgrelid
             WHERE current_setting('is_superuser')::boolean
               AND p.prosrc ~* 'queen"?[.]"?push' AND concat(p.proconfig, p.prosrc) !~* 'queen[.]tenant'
             GROUP BY p.oid),
        -- The search path of new sessions in this database.
        searched AS (
            SELECT coalesce(replace(m.part[1], '""', '"'), lower(m.part[2])) AS name, m.n
              FROM regexp_matches(coalesce((SELECT substr(c, 13) FROM pg_db_role_setting s JOIN pg_database d ON d.oid = s.setdatabase, unnest(s.setconfig) c
                                             WHERE d.datname = db AND s.setrole = 0 AND c LIKE 'search_path=%'),
                                           (SELECT s.reset_val FROM pg_settings s WHERE s.name = 'search_path')),
                                  '"((?:[^"]|"")*)"|([^",[:space:]]+)', 'g') WITH ORDINALITY m(part, n))
        SELECT 'trigger_tenant', p.name::text,
               concat_ws(' ',
                   format('The trigger pushes to the tenant of whoever changes a row, but only the tenant %s reads its queues, and '
                          'misses the other events. After the statement, ALL pushes of the function go to that tenant, whoever '
                          'has got them so far.', u.readers[1]),
                   CASE WHEN NOT p.prosecdef THEN
                       format('It then runs with the rights of its owner %s and a fixed search_path, and changes of the table FAIL '
                              'if it needs more. So read it, and try a change.', p.owner) END,
                   CASE WHEN NOT p.may_set THEN format('%s can then reach EVERY tenant. If it must not, first give the function another owner.', p.owner) END),
               concat_ws(' ', 'BEGIN;',
                   CASE WHEN NOT p.may_set THEN format('GRANT SET ON PARAMETER queen.tenant TO %s;', p.owner) END,
                   (SELECT format('GRANT USAGE ON SCHEMA queen TO %1$s; GRANT EXECUTE ON FUNCTION %2$s TO %1$s;', p.owner,
                                  string_agg('queen.' || f.proname, ', ' ORDER BY f.proname))
                      FROM pg_proc f
                     WHERE NOT p.prosecdef AND f.pronamespace = 'queen'::regnamespace AND p.prosrc ~* ('queen"?[.]"?' || f.proname || '"?[[:space:]]*[(]')
                       AND has_function_privilege('queen_producer', f.oid, 'EXECUTE') AND NOT has_function_privilege(p.owner, f.oid, 'EXECUTE')
                    HAVING count(*) > 0),
                   -- Others must not attach the function to their tables. A new partition needs the right, too.
                   CASE WHEN NOT p.prosecdef THEN
                       format('REVOKE ALL ON FUNCTION %1$s FROM PUBLIC; GRANT EXECUTE ON FUNCTION %1$s TO %2$s;', p.name, p.table_owners) END,
                   'ALTER FUNCTION', p.name, CASE WHEN NOT p.prosecdef THEN 'SECURITY DEFINER' END,
                   CASE WHEN NOT p.prosecdef AND concat(p.proconfig) !~ 'search_path=' THEN
                       (SELECT format('SET search_path = %s, pg_temp', string_agg(quote_ident(n.nspname), ', ' ORDER BY s.n, n.nspname))
                          FROM pg_namespace n LEFT JOIN searched s ON s.name = n.nspname WHERE n.oid = ANY (p.schemas) OR s.n > 0) END,
                   format('SET queen.tenant = %L; COMMIT;', u.readers[1])) COLLATE "default", false
          FROM publisher p
         CROSS JOIN LATERAL (
               SELECT array_agg(DISTINCT q.tenant) FILTER (WHERE s.gid IS NOT NULL) AS readers,
                      count(DISTINCT q.qid) > count(DISTINCT q.name) AS has_namesakes
                 FROM queen.queue q LEFT JOIN queen.subscription s ON s.qid = q.qid
                WHERE strpos(p.prosrc, '''' || replace(q.name, '''', '''''') || '''') > 0 OR strpos(p.prosrc, quote_literal(q.name)) > 0
                   -- A zero byte ends each argument.
                   OR EXISTS (SELECT FROM unnest(p.arguments) a(bytes), decode('00', 'hex') z(zero)
                               WHERE position(z.zero || convert_to(q.name, getdatabaseencoding()) || z.zero IN z.zero || a.bytes) > 0)) u
         WHERE cardinality(u.readers) = 1 AND u.has_namesakes
         ORDER BY 2;

        RETURN QUERY
        SELECT 'backup_fails', b.reader,
               'This role can read only the tables of an earlier release of queen, so its pg_dump of this database fails.', b.statement, false
          FROM queen.missing_backup_rights() b;

        -- Logins, and what their next sessions get. The values of this session say nothing about that.
        RETURN QUERY
        WITH login AS (
            SELECT r.oid, r.rolname::text COLLATE "default" AS name, bool_or(p.proname ~ '^push') AS may_push
              FROM pg_roles r, pg_proc p
             WHERE r.rolcanlogin AND NOT r.rolsuper AND has_database_privilege(r.oid, db, 'CONNECT')
               AND p.pronamespace = 'queen'::regnamespace AND p.proname ~ '^(push|pop)' AND has_function_privilege(r.oid, p.oid, 'EXECUTE')
             GROUP BY r.oid, r.rolname),
        chosen(login, name) AS (
            SELECT s.setrole, lower(split_part(c, '=', 1)) FROM pg_db_role_setting s, unnest(s.setconfig) c
             WHERE s.setdatabase IN (0, (SELECT d.oid FROM pg_database d WHERE d.datname = db))
            UNION ALL
            SELECT 0, lower(f.name) FROM pg_file_settings f WHERE f.applied
            UNION ALL
            SELECT 0, s.name FROM pg_settings s WHERE s.source IN ('configuration file', 'command line')),
        finding(place, kind, subject, harm, statement) AS (
           (SELECT 1, 'no_login', db,
                   'Only superusers can push and pop, so a flaw in an application exposes the whole server. Give each service a login '
                   'in the role queen_service, and its own queues with queen.grant. For a single application, the statement creates a '
                   'login that can use all queues. Give it a password, and let the application use it.',
                   format('CREATE ROLE %1$I LOGIN IN ROLE queen_producer, queen_consumer; GRANT CONNECT ON DATABASE %2$I TO %1$I; '
                          'ALTER ROLE %1$I SET lock_timeout = ''5s''; ALTER ROLE %1$I SET tcp_user_timeout = ''60s'';', free.name, db)
              FROM generate_series(1, (SELECT count(*) FROM pg_roles)) n, concat('app', nullif(n, 1)) free(name)
             WHERE NOT EXISTS (SELECT FROM login) AND to_regrole(free.name) IS NULL
             ORDER BY n LIMIT 1)
            UNION ALL
            SELECT 2, 'no_lock_timeout', l.name,
                   'A push of this login can wait for ever in its commit, which statement_timeout does not end. The limit '
                   'applies to all statements of its new sessions.',
                   format('ALTER ROLE %I IN DATABASE %I SET lock_timeout = ''5s'';', l.name, db)
              FROM login l WHERE l.may_push AND NOT EXISTS (SELECT FROM chosen c WHERE c.name = 'lock_timeout' AND c.login IN (0, l.oid))
            UNION ALL
            SELECT 3, 'no_keepalives', 'tcp_keepalives_idle',
                   'If a client''s machine vanishes, its transactions hold their messages and keys for two hours. After the '
                   'statement, new sessions end a minute after that. PgBouncer needs keepalives of its own.',
                   string_agg(format('ALTER DATABASE %I SET %s = %s;', db, w.name, w.value), ' ')
              FROM (VALUES ('tcp_keepalives_idle', 30), ('tcp_keepalives_interval', 10), ('tcp_keepalives_count', 3)) w(name, value)
             WHERE NOT EXISTS (SELECT FROM chosen c WHERE c.name IN (w.name, 'tcp_keepalives_idle') AND c.login = 0)
            HAVING count(*) > 0
            UNION ALL
            SELECT 4, 'no_send_timeout', l.name,
                   'If the machine of this login vanishes during a statement, keepalives do not help, and its transaction stays for '
                   '15 minutes. The limit also ENDS a new session that stops reading a large result for a minute, so use another '
                   'login for pg_dump and COPY.',
                   format('ALTER ROLE %I IN DATABASE %I SET tcp_user_timeout = ''60s'';', l.name, db)
              FROM login l
             WHERE NOT has_table_privilege(l.oid, 'queen.segment', 'SELECT')
               AND NOT EXISTS (SELECT FROM chosen c WHERE c.name = 'tcp_user_timeout' AND c.login IN (0, l.oid))
            UNION ALL
            SELECT w.place, w.kind, w.name, w.harm, format('ALTER DATABASE %I SET %s = %L;', db, w.name, w.value)
              FROM (VALUES
                   (5, 'no_idle_timeout', 'idle_in_transaction_session_timeout', '1h',
                    'A forgotten transaction holds its partitions and keeps vacuum back for ever. The limit applies to new sessions.'),
                   (6, 'kept_for_ever', 'queen.trace_days', '30',
                    'Traces and the notes of jobs pile up. The statement DELETES them after 30 days. Restart the sidecars after it.'),
                   (6, 'kept_for_ever', 'queen.audit_log_days', '365',
                    'Routine entries of the audit log pile up. The statement DELETES them after a year; approvals, replays and '
                    'discards stay. Restart the sidecars after it.')) w(place, kind, name, value, harm)
             WHERE NOT EXISTS (SELECT FROM chosen c WHERE c.name = w.name AND c.login = 0))
        SELECT f.kind, f.subject, f.harm, f.statement, false FROM finding f ORDER BY f.place, f.subject;
    END IF;

    -- The type grantee reads a missing role as the oid 1.
    RETURN QUERY
    SELECT 'missing_role', g.queue COLLATE "default",
           format('A restore has left out permissions for this queue (%s), because their roles did not exist. If you need them, create '
                  'the roles, and call queen.grant as queen.dlq_events(action => ''rights_granted'') shows. The statement only dismisses this row.',
                  string_agg(DISTINCT g.privilege, ', ')) COLLATE "default",
           format('DELETE FROM queen.queue_grant WHERE (tenant, role::oid, queue) = (%L, 1, %L);', me, g.queue) COLLATE "default", false
      FROM queen.queue_grant g WHERE g.tenant = me AND g.role::oid = 1 GROUP BY g.queue ORDER BY g.queue;

    RETURN QUERY
    SELECT 'wide_service', w.service,
           CASE w.service WHEN 'PUBLIC' THEN
           'Every service may execute these functions for all queues, whatever its grants are. After the statement, such calls '
           'FAIL without a grant or one of queen''s roles.' ELSE
           'This service also has rights that reach all queues, and its grants do not limit those. After the statement, its calls '
           'FAIL without a grant, and it loses all that the revoked roles allow, in every database.' END, w.statement, false
      FROM queen.wide_services() w;

    RETURN QUERY
    SELECT f.kind, f.queue, f.harm,
           CASE f.kind WHEN 'once_forgets' THEN format('ALTER DATABASE %1$I SET %2$s = %3$s; SET %2$s = %3$s;', db, f.queue, f.changes) ELSE
           format('SELECT queen.configure(%L, %s)%s;', f.queue,
                  CASE f.kind WHEN 'no_owner' THEN 'jsonb_build_object(''owner'', session_user)' ELSE quote_literal(f.changes) END,
                  -- In another tenant, the call would create or change another queue.
                  CASE WHEN NOT is_default_tenant THEN format(' WHERE queen.current_tenant() = %L', me) END) END,
           false
      FROM queen.queue_findings() f;
END
$$;

COMMENT ON FUNCTION queen.checkup() IS
'Lists what is missing for production, each finding with its harm and the statement that mends it. Changes nothing.
Example: SELECT kind, subject, statement FROM queen.checkup();';
REVOKE ALL ON FUNCTION queen.checkup() FROM PUBLIC;

-- functions/maintain/current_tenant.sql

-- Returns the tenant of this session, which is the setting queen.tenant. A session sees only the queues of its tenant.
--
-- Sessions see only the queues of their tenant. Use this function instead of current_setting(), because calling it
-- loads the library, and PostgreSQL checks only then whether the session may set queen.tenant.
--
-- Result: The setting queen.tenant, or 00000000-0000-0000-0000-000000000001 if it is empty.
-- Errors: 22P02 (the setting is not a UUID).
-- Example: SELECT queen.current_tenant();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: maintenance since 0.3.0
CREATE FUNCTION queen.current_tenant()
    RETURNS uuid
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'queen_current_tenant';

COMMENT ON FUNCTION queen.current_tenant() IS
'Returns the tenant of this session, which is the setting queen.tenant. A session sees only the queues of its tenant.
Example: SELECT queen.current_tenant();';
REVOKE ALL ON FUNCTION queen.current_tenant() FROM PUBLIC;

-- functions/maintain/decode_segment.sql

-- Decodes the bytes of one stored segment. A damaged segment raises an error that names the place of the damage.
--
-- The table queen.segment contains the segments. The function checks the format version, the tables and the checksum
-- before it returns messages. Only queen_admin may call this function, because forged bytes could make it use a lot of
-- memory.
--
-- Arguments:
--   segment  The bytes of the segment.
-- Result: The messages in the segment, in order. If segment is NULL, there are no rows.
-- Errors: QN011 (damaged segment; the error names the place); QN012 (unknown segment format); 22023 (the uncompressed
--         size exceeds queen.max_payload_bytes plus 32 MiB, but queen never writes such a segment).
-- Example: SELECT f.* FROM queen.segment s, queen.decode_segment(s.data) f LIMIT 10;  -- as the owner of the tables
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.decode_segment(NULL);
CREATE FUNCTION queen.decode_segment(segment bytea)
    RETURNS SETOF queen.frame
    LANGUAGE c IMMUTABLE STRICT PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_decode_segment';

COMMENT ON FUNCTION queen.decode_segment(bytea) IS
'Decodes the bytes of one stored segment. A damaged segment raises an error that names the place of the damage.
Example: SELECT f.* FROM queen.segment s, queen.decode_segment(s.data) f LIMIT 10;  -- as the owner of the tables';
REVOKE ALL ON FUNCTION queen.decode_segment(bytea) FROM PUBLIC;

-- functions/maintain/defaults.sql

-- Returns the recommended defaults, or tells whether a queue was created with them.
--
-- Arguments:
--   queue  Queue name, or NULL. A queue that does not exist counts as one that HTTP creates now.
-- Result: {"version", "queue", "worker"}, with the options of new queues and the settings of workers. It is the same in each
--         database. NULL if the queue has the defaults of Queen MQ.
-- Errors: None.
-- Example: SELECT queen.defaults() -> 'queue';
-- Tables: queen.compatible_release, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each, declare_jobs, configure_json since 0.4.0
CREATE FUNCTION queen.defaults(queue text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_defaults';

COMMENT ON FUNCTION queen.defaults(text) IS
'Returns the recommended defaults, or tells whether a queue was created with them.
Example: SELECT queen.defaults() -> ''queue'';';
REVOKE ALL ON FUNCTION queen.defaults(text) FROM PUBLIC;

-- functions/maintain/finish_restore.sql

-- Lets background work run again after an incomplete restore, or after a logical subscription was dropped.
--
-- It accepts the tables as they are; a complete restore needs no call. It moves each sequence past the stored ids, and
-- forgets which tables were missing. Housekeeping then deletes the rows that refer to missing ones.
--
-- Errors: 55000 (a table is being loaded, or belongs to a logical subscription).
-- Example: SELECT queen.finish_restore();
-- Tables: All tables with ids of queues, partitions or groups, queen.dlq_event (read); queen.restored_table (deleted from).
-- Locks: None.
CREATE FUNCTION queen.finish_restore()
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_finish_restore';

COMMENT ON FUNCTION queen.finish_restore() IS
'Lets background work run again after an incomplete restore, or after a logical subscription was dropped.
Example: SELECT queen.finish_restore();';
REVOKE ALL ON FUNCTION queen.finish_restore() FROM PUBLIC;

-- functions/maintain/help.sql

-- Lists the functions and views of queen by task, or describes one of them.
--
-- The list begins with the twelve functions that most programs need. Without an argument, it leaves out
-- those for libraries, the console and the sidecar.
-- The texts are the comments of the functions and views, which `\df+` and `\dv+` also show.
--
-- Arguments:
--   name  A function or view, for example push. An empty text lists all of them. If there is no function or view with this name,
--         the result lists those whose comment contains the word.
-- Result: Lines of text. The description of a function has its arguments, its comment with an example, and the roles
--         that may call it.
-- Example: SELECT queen.help('push');
-- Tables: None. The function reads PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.help(name text DEFAULT NULL)
    RETURNS SETOF text
    LANGUAGE plpgsql STABLE ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET quote_all_identifiers = off
    AS $$
#variable_conflict use_column
DECLARE
    word text;
    item record;
BEGIN
    IF length($1) > 1000 THEN
        RAISE EXCEPTION 'name must have at most 1000 characters' USING ERRCODE = '22023';
    END IF;
    word := lower(regexp_replace(btrim(coalesce($1, '')), '^queen[.]|[(].*$', '', 'g'));
    FOR item IN
        SELECT p.oid, p.proname, p.prokind, p.proargnames, p.proargmodes, p.proacl, p.proowner,
               coalesce(p.proallargtypes, p.proargtypes::oid[]) AS types, obj_description(p.oid, 'pg_proc') AS comment,
               regexp_replace(pg_get_function_result(p.oid), 'queen[.]', '', 'g') AS result
          FROM pg_proc p WHERE p.pronamespace = 'queen'::regnamespace AND p.proname = word
    LOOP
        RETURN NEXT CASE item.prokind WHEN 'p' THEN 'CALL ' ELSE '' END || 'queen.' || item.proname || '(';
        RETURN QUERY
        SELECT '    ' || quote_ident(item.proargnames[a.n]) || ' ' || format_type(a.type, NULL)
               || coalesce(' = ' || regexp_replace(pg_get_function_arg_default(item.oid, a.n::int), E'::[a-z ]+(\\[\\])?$', ''), '')
          FROM unnest(item.types) WITH ORDINALITY a(type, n)
         WHERE coalesce(item.proargmodes[a.n], 'i') IN ('i', 'b')
         ORDER BY a.n;
        RETURN NEXT ')' || coalesce(' returns ' || item.result, '');
        RETURN NEXT '';
        RETURN QUERY SELECT regexp_split_to_table(item.comment, E'\n');
        RETURN QUERY
        SELECT 'Roles: ' || string_agg(a.grantee::regrole::text, ', ' ORDER BY a.grantee::regrole::text)
          FROM aclexplode(item.proacl) a WHERE a.grantee <> item.proowner HAVING count(*) > 0;
        RETURN;
    END LOOP;

    FOR item IN
        SELECT c.oid, c.relname, obj_description(c.oid, 'pg_class') AS comment
          FROM pg_class c WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v' AND c.relname = word
    LOOP
        RETURN NEXT 'view queen.' || item.relname;
        RETURN NEXT '';
        RETURN NEXT item.comment;
        RETURN NEXT '';
        RETURN QUERY
        SELECT format('    %-24s %s', a.attname, split_part(col_description(item.oid, a.attnum), '. ', 1))
          FROM pg_attribute a WHERE a.attrelid = item.oid AND a.attnum > 0 ORDER BY a.attnum;
        RETURN;
    END LOOP;

    RETURN QUERY
    -- xtask fills in the tasks from sql/chapters.list.
    WITH task(n, title, is_for_users, names) AS (VALUES
        (0, 'Start with these', true, 'push push_items pop wait ack_lease nack renew_lease configure schedule cancel dlq problems'),
        (1, 'Push messages', true, 'push_many push_batch flush transaction timers timer cancel_timer job_state schedules schedule_runs unschedule run_schedule run_timers'),
        (2, 'Consume messages', true, 'pop_matching next wait_any ack_leases ack ack_batch release renew_leases process_once original_message pop_each'),
        (3, 'Results and flows', true, 'job_result wait_job ack_with_result set_progress open_flow push_to_flow seal_flow flow_state flows cancel_flow configure_flow flow_members'),
        (4, 'Look at queues and messages', true, 'status job job_counts workers queues partitions consumer_groups group_partitions partition_list depths backlog messages message read search_messages find_messages messages_at blocking_transactions count_jobs disk_space list_jobs rate stalls'),
        (5, 'Change queues and consumer groups', true, 'seek seek_preview pause_group resume_group set_subscription grant grants has_privilege revoke cancel_jobs configure_group drop_consumer_group drop_queue erase fail_jobs run_jobs_now run_now'),
        (6, 'Handle dead letters', true, 'dlq_list_v2 dlq_count dlq_failures_v2 dlq_note dlq_stats dlq_depth dlq_classes dlq_partitions blocked_keys blocked_groups dlq_move_all dlq_move_v1 dlq_repair dlq_discard dlq_request_discard discard_requests dlq_approve_discard dlq_reject_discard dlq_delete dlq_delete_row dlq_purge dlq_events actor_names actor dlq_ancestry dlq_export_v2 dlq_preview'),
        (7, 'Replay many dead letters', true, 'dlq_plan dlq_effect dlq_approve dlq_run dlq_widen dlq_plan_status dlq_plan_records replay_plans dlq_pause_plan dlq_resume_plan dlq_cancel_plan dlq_plan_for dlq_plan_repair dlq_send_repair run_replays'),
        (8, 'Trace the work on messages', true, 'record_trace traces traces_by_name trace_names delete_traces'),
        (9, 'Check and maintain', true, 'verify maintain run_maintenance maintenance checkup current_tenant decode_segment defaults help key_problems oldest_transaction use_defaults'),
        (10, 'For library authors', false, 'declare_jobs job_setup pop_jobs refuse_job has_handler declare_events pop_events begin_once finish_once fail_once report_worker has_work keep_schedule keep_rate count_blocked_keys'),
        (11, 'For the console', false, 'find_jobs find_names group_lag history key_history message_endings message_groups message_life message_outcomes queue_status record_counts record_reveal tail_messages'),
        (12, 'For the sidecar', false, 'depths_with_keys shorten_texts')),
    listed(n, title, is_for_users, place, name) AS (
        SELECT t.n, t.title, t.is_for_users, m.place, m.name
          FROM task t CROSS JOIN regexp_split_to_table(t.names, ' ') WITH ORDINALITY m(name, place)),
    described(name, comment, acl) AS (
        SELECT p.proname, obj_description(p.oid, 'pg_proc'), p.proacl FROM pg_proc p WHERE p.pronamespace = 'queen'::regnamespace
        UNION ALL
        SELECT c.relname, obj_description(c.oid, 'pg_class'), c.relacl
          FROM pg_class c WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v'),
    found(n, title, place, text) AS (
        SELECT coalesce(l.n, 99), coalesce(l.title, 'More'), l.place,
               format('    %-20s %s', d.name, rtrim(split_part(split_part(d.comment, E'\n', 1), '. ', 1), '.'))
          FROM described d
          LEFT JOIN listed l ON l.name = d.name
         WHERE strpos(lower(d.name || ' ' || d.comment), word) > 0
           AND ($1 IS NOT NULL OR l.is_for_users IS NOT FALSE)
               -- Functions without a task are public if a role other than queen_sidecar may call them.
           AND (l.name IS NOT NULL OR d.comment NOT LIKE 'Part of %' AND d.name NOT LIKE E'%\\_json' AND EXISTS (
                SELECT FROM aclexplode(d.acl) a WHERE a.grantee <> a.grantor AND a.grantee::regrole::text <> 'queen_sidecar')))
    SELECT f.text FROM (
        SELECT n, place, text FROM found
        UNION ALL
        SELECT DISTINCT n, 0, title FROM found) f
     ORDER BY f.n, f.place, f.text;

    IF NOT FOUND THEN
        RETURN NEXT format('No function, view or comment has the word "%s".', left(word, 64));
    END IF;
    RETURN NEXT '';
    IF $1 IS NULL THEN
        RETURN NEXT 'SELECT queen.help('''') also lists the functions for libraries, the console and the sidecar.';
    END IF;
    RETURN NEXT 'SELECT queen.help(''push'') describes one function or view.';
END
$$;

COMMENT ON FUNCTION queen.help(text) IS
'Lists the functions and views of queen by task, or describes one of them.
Example: SELECT queen.help(''push'');';
REVOKE ALL ON FUNCTION queen.help(text) FROM PUBLIC;

-- functions/maintain/key_problems.sql

-- Returns why the encryption keys cannot be used: the key file is malformed, or lacks a key that something waits for.
--
-- That is the key of a schedule, or one for which a pop or a scheduled message has failed within five minutes. A server that has not
-- preloaded queen knows only the first.
--
-- Result: One row with the kind invalid_keys and the cause, which never contains a key. No row if the keys are valid,
--         or none are configured.
-- Errors: None.
-- Example: SELECT * FROM queen.key_problems();
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: status since 0.2.0
CREATE FUNCTION queen.key_problems()
    RETURNS TABLE (kind text, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_key_problems';

COMMENT ON FUNCTION queen.key_problems() IS
'Returns why the encryption keys cannot be used: the key file is malformed, or lacks a key that something waits for.
Example: SELECT * FROM queen.key_problems();';
REVOKE ALL ON FUNCTION queen.key_problems() FROM PUBLIC;

-- functions/maintain/maintain.sql

-- Applies retention and removes unused rows. Returns the numbers of deleted messages and rows.
--
-- It works on all queues of the session's tenant, and also merges counters. queen does the same by itself in small
-- steps (see queen.run_maintenance), so call it only if queen.automatic_maintenance is off, or to do all work immediately.
-- Only those steps remove empty partitions. Each call searches the next 64 partitions of each group for unused rows.
-- Like each automatic round, it also checks the next 1,000 partitions of all tenants for lost delivery hints.
--
-- Result: A JSON object with the counts segmentsRemoved, messagesRemoved, orphansRemoved (rows that are no longer
--         needed) and processedForgotten (see queen.process_once). If another session is running maintenance, skipped
--         is true, and the call has changed nothing. The same holds during a restore and on a logical subscriber, with a
--         warning.
-- Example: SELECT queen.maintain();
-- Tables: queen.segment, queen.trimmed, queen.transaction_id, queen.cursor, queen.ready, queen.dropped_duplicate
--         (written, deleted from).
-- Locks: Pushes, pops and acks never wait for the call, even if its transaction stays open. Only a partition
--        whose retry pause the call has ended stays locked for its group.
-- Read-only: no
CREATE FUNCTION queen.maintain()
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_maintain';

COMMENT ON FUNCTION queen.maintain() IS
'Applies retention and removes unused rows. Returns the numbers of deleted messages and rows.
Example: SELECT queen.maintain();';
REVOKE ALL ON FUNCTION queen.maintain() FROM PUBLIC;

-- functions/maintain/needed_keys.sql

-- Lists which encryption keys this database still needs, and for what, over all tenants.
--
-- It decrypts everything that is stored, as of one instant, while pushes, pops and acks continue. It shows the queues of all
-- tenants, so only a superuser may call it, and those to whom one grants that. See docs/guides/operate.md#rotate-a-key.
--
-- Result: One row for each key, queue and place. key_id is NULL for values that no configured key decrypts. place is
--         messages, scheduled messages, schedules, dead letters, closed dead letters (replayed or discarded), planned
--         repairs, last jobs of flows, results, progress reports or trace events. A WARNING says if a prepared transaction
--         may hold more.
-- Errors: QN010 (the keys are invalid); QN011, QN012 (a segment is damaged, or has an unknown format; see queen.verify).
-- Example: SELECT key_id, queue, place, count FROM queen.needed_keys();
-- Tables: queen.segment, queen.timer, queen.dead_letter_record, queen.replay_plan, queen.flow, queen.job_value, queen.trace (read).
-- Locks: None.
CREATE FUNCTION queen.needed_keys()
    RETURNS TABLE (key_id text, tenant uuid, queue text, place text, count bigint)
    LANGUAGE plpgsql STABLE SECURITY DEFINER PARALLEL UNSAFE COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    IF EXISTS (SELECT FROM pg_prepared_xacts x WHERE x.database = current_database()) THEN
        RAISE WARNING 'the list lacks what prepared transactions have stored' USING HINT = 'Call it again when they have ended.';
    END IF;
    RETURN QUERY
    SELECT k.key_id, v.tenant, v.queue COLLATE "default", v.place, sum(k.payloads)::bigint
      FROM queen.encryptable_value v CROSS JOIN LATERAL queen.keys_of(v.value, v.is_encrypted) k
     GROUP BY 1, 2, 3, 4 ORDER BY 1 NULLS FIRST, 2, 3, 4;
END
$$;

COMMENT ON FUNCTION queen.needed_keys() IS
'Lists which encryption keys this database still needs, and for what, over all tenants.
Example: SELECT key_id, queue, place, count FROM queen.needed_keys();';
REVOKE ALL ON FUNCTION queen.needed_keys() FROM PUBLIC;

-- functions/maintain/oldest_transaction.sql

-- Returns how long the transaction has been running that most keeps vacuum from removing deleted rows.
--
-- While a transaction holds a snapshot, vacuum cannot remove rows that were deleted since, so queen's tables grow. The
-- function sees the transactions of all users, which the view pg_stat_activity hides from ordinary logins.
--
-- Result: The time since the transaction began. NULL if there is none.
-- Example: SELECT queen.oldest_transaction();
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.oldest_transaction()
    RETURNS interval
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT clock_timestamp() - t.since
      FROM (SELECT a.xact_start AS since, a.backend_xmin AS xmin FROM pg_stat_activity a
             WHERE a.backend_xmin IS NOT NULL AND a.pid <> pg_backend_pid()
             UNION ALL
            SELECT p.prepared, p.transaction FROM pg_prepared_xacts p) t
     ORDER BY age(t.xmin) DESC, t.since
     LIMIT 1
$$;

COMMENT ON FUNCTION queen.oldest_transaction() IS
'Returns how long the transaction has been running that most keeps vacuum from removing deleted rows.
Example: SELECT queen.oldest_transaction();';
REVOKE ALL ON FUNCTION queen.oldest_transaction() FROM PUBLIC;

-- functions/maintain/run_maintenance.sql

-- Applies retention and removes unused rows, in short transactions. Not allowed inside a transaction block.
--
-- It does only the work that is due. Background workers and the sidecar do the same, so call it in a loop only if
-- neither runs. All callers share one schedule: they process all queues and tenants every 30 seconds, or less often if
-- the search takes longer than 1.5 seconds. A round goes on until it has deleted all expired messages. It does nothing
-- if queen.automatic_maintenance is off. Unlike queen.maintain, it also removes empty partitions that nothing needs
-- (docs/guides/operate.md#housekeeping).
--
-- Arguments:
--   max_ms  Return after this many milliseconds, or earlier if there is no more work.
--   result  Only returns the result; the value that you pass is ignored.
-- Result: result is {"nextMs": milliseconds until the next work is necessary}. 0 means that there is more work now.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (max_ms is negative).
-- Example: CALL queen.run_maintenance();
-- Tables: The same as in queen.maintain; queen.maintenance_progress (updated).
-- Locks: A push to a partition without messages may wait for the current step, which takes at most about 250 ms.
-- Read-only: no
-- Inherits: maintain since 0.1.0
CREATE PROCEDURE queen.run_maintenance(max_ms int DEFAULT 1000, INOUT result jsonb DEFAULT NULL)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_run_maintenance';

COMMENT ON PROCEDURE queen.run_maintenance(int, jsonb) IS
'Applies retention and removes unused rows, in short transactions. Not allowed inside a transaction block.
Example: CALL queen.run_maintenance();';
REVOKE ALL ON PROCEDURE queen.run_maintenance(int, jsonb) FROM PUBLIC;

-- functions/maintain/use_defaults.sql

-- Gives the recommended defaults to queues that HTTP creates, too. Affects all tenants.
--
-- Without this call, those queues get the defaults of Queen MQ, which its clients expect. Queues that SQL, a library or the
-- console creates need no call. Existing queues keep their options, but all count failures for each message from now on.
-- See docs/reference/defaults.md. Dumps keep the choice.
--
-- Arguments:
--   version  Leave it out. NULL withdraws the choice, and '0.4' to '0.7' all make it.
-- Result: One line that says what holds.
-- Errors: 22023 (unknown version); 42501 (the login is bound to another tenant than the default one).
-- Example: SELECT queen.use_defaults();
-- Tables: queen.compatible_release (inserted, deleted); queen.dlq_event (inserted).
-- Locks: May wait for another transaction that has called this function.
-- Read-only: no
-- Test: SELECT queen.use_defaults(NULL);
CREATE FUNCTION queen.use_defaults(version text DEFAULT '0.7')
    RETURNS SETOF text
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_use_defaults';

COMMENT ON FUNCTION queen.use_defaults(text) IS
'Gives the recommended defaults to queues that HTTP creates, too. Affects all tenants.
Example: SELECT queen.use_defaults();';
REVOKE ALL ON FUNCTION queen.use_defaults(text) FROM PUBLIC;

-- functions/maintain/verify.sql

-- Checks the stored data. Returns one row for each problem, and none if everything is correct.
--
-- It decodes every segment and checks its checksum. It reports gaps and overlaps of offsets, cursors outside of their
-- partition, indexes with missing entries, messages that pops would not find, columns that were added to queen's
-- tables, values whose key is missing, and a restore that is not complete. It changes nothing, and pushes, pops and acks can continue. See
-- docs/reference/troubleshooting.md#damaged-data.
--
-- Arguments:
--   queue  Check only this queue.
-- Result: One row for each problem, with advice. base_offset is the first offset of the affected segment. It and
--         partition_id are NULL for a problem that is in no segment or partition.
-- Example: SELECT * FROM queen.verify('orders');
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.verify();
CREATE FUNCTION queen.verify(queue text DEFAULT NULL)
    RETURNS TABLE (partition_id uuid, base_offset bigint, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_verify';

COMMENT ON FUNCTION queen.verify(text) IS
'Checks the stored data. Returns one row for each problem, and none if everything is correct.
Example: SELECT * FROM queen.verify(''orders'');';
REVOKE ALL ON FUNCTION queen.verify(text) FROM PUBLIC;

-- functions/libraries/begin_once.sql

-- Tells an exactly-once handler which of its messages are new. Call it first in the handler's transaction.
--
-- Do the work for the new messages, call queen.finish_once, and commit. The libraries' `once` does all that.
-- Unless client_connection_check_interval is chosen, the call sets it to a second for this transaction. So a statement ends,
-- and frees its locks, when its client has closed the connection.
--
-- Arguments:
--   consumer        The same as in queen.process_once, whose entries the call reads. The libraries pass the name of a
--                   job, or `event`.
--   message_ids     Ids that stay the same through replays, from queen.pop_events or queen.original_message.
--   consumer_group  The group that has got the messages.
-- Result: {"transaction", "isNew"}. transaction is the text of pg_current_xact_id(). isNew has a boolean for each id,
--         which is false if the message was processed before, or stands earlier in the array.
-- Errors: QN001 (invalid name); 22023 (an id is NULL).
-- Example: SELECT queen.begin_once('billing', ARRAY[message_id], 'billing') FROM queen.pop('orders', 'billing');
-- Tables: queen.processed_message, queen.processed_in_group (read).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.begin_once('c', '{}', 'billing');
CREATE FUNCTION queen.begin_once(consumer text, message_ids uuid[], consumer_group text)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_begin_once';

COMMENT ON FUNCTION queen.begin_once(text, uuid[], text) IS
'Tells an exactly-once handler which of its messages are new. Call it first in the handler''s transaction.
Example: SELECT queen.begin_once(''billing'', ARRAY[message_id], ''billing'') FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.begin_once(text, uuid[], text) FROM PUBLIC;

-- functions/libraries/count_blocked_keys.sql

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

COMMENT ON FUNCTION queen.count_blocked_keys(text, text) IS
'Counts the keys of a consumer group that a dead letter blocks. A worker asks this for its log.
Example: SELECT queen.count_blocked_keys(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.count_blocked_keys(text, text) FROM PUBLIC;

-- functions/libraries/declare_events.sql

-- Sets up the group of a subscriber. The libraries call it at each start. It changes no option of the queue.
--
-- - A new group gets its own values of parallel, rateLimit, partitionRateLimit, maxDeliveries and deadlines, so
--   that no worker of another group decides them. The last two stay the queue's if an administrator has set them there.
-- - The handlers' types are added to those of the group, and the ignored ones are removed. A note says how many events of a new
--   type the group has ignored already, among the newest 5000 of the queue, or its newest 16 MB.
-- - ordered, rate, keyRate, keyConcurrency and ignore are a proposal, which lives for 30 seconds after this call, the subscriber's last
--   report (queen.report_worker) or its last renewal by queen.pop_events. The newest version with a living proposal holds, but
--   the group is ordered while any proposal asks for that. A session's call replaces its earlier one.
-- - Each change of an existing group goes to the server's log, and to the audit log as subscription_changed.
-- - A note warns of settings above 64 KiB, because each pop repeats them.
--
-- Arguments:
--   queue           Queue name. A missing queue is created, as by a push.
--   consumer_group  The subscriber's group.
--   settings        A JSON object with:
--                   - handlers: a list of {"types", "batch"}. The type * stands for all without another handler. batch, 1 to
--                     10000, is the most events of one call. Without it, the handler takes single events.
--                   - ignore: types that the group ignores, although it has handled them before, or has *.
--                   - typeAt: the path to the type in a payload, as a list of names. By default, the type is the header
--                     ce-type or ce_type, else the payload's type, else its job_type. As in the HTTP binding of CloudEvents,
--                     ce-type may have any case, and a quoted or percent-encoded value.
--                   - ordered (true): the events of a partition come one after the other.
--                   - keyConcurrency: without order, the group's partitionConcurrency.
--                   - rate: [events, seconds].
--                   - keyRate: the same for each key.
--                   - attempts (5): the highest number of attempts among the handlers.
--                   - blockOnDeadLetter: whether a dead letter holds back the later events of its key. Without it, the group
--                     keeps its value, or gets true from an ordered first subscriber. false stops new blocks, and frees no key.
--                   - rebuildOf: another group of the queue. If this call creates the group, it gets the repairs that the
--                     other has got so far in the places of their originals, and skips what that has discarded. It needs order.
--                   - start: oldest or now, for a group that this call creates. Without it, the group starts with the oldest
--                     event, but is refused if it is a rebuild that lacks deleted events, or seems renamed.
--                     With it, the first subscriber of an existing group is refused if the group stands elsewhere.
-- Result: {"mode", "notes", "changes"}, as in queen.declare_jobs. mode is the one that holds once the other versions have stopped.
--         For a new group, changes says how many events are stored and deleted.
-- Errors: QN001 (invalid name); QN006 (invalid settings, or a refused group).
-- Example: SELECT queen.declare_events('shop', 'payment', '{"handlers": [{"types": ["InventoryReserved"]}]}');
-- Tables: queen.queue, queen.subscription, queen.event_type, queen.subscriber_claim, queen.dlq_event, queen.ready (written).
-- Locks: Those of queen.configure_group.
-- Read-only: no
CREATE FUNCTION queen.declare_events(
    queue text,
    consumer_group text,
    settings jsonb
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_declare_events';

COMMENT ON FUNCTION queen.declare_events(text, text, jsonb) IS
'Sets up the group of a subscriber. The libraries call it at each start. It changes no option of the queue.
Example: SELECT queen.declare_events(''shop'', ''payment'', ''{"handlers": [{"types": ["InventoryReserved"]}]}'');';
REVOKE ALL ON FUNCTION queen.declare_events(text, text, jsonb) FROM PUBLIC;

-- functions/libraries/declare_jobs.sql

-- Sets up a queue for a worker of jobs, and returns how the worker must take them. The job libraries call it at each start.
--
-- - The first worker turns deadlines on. Unless that one is ordered, each worker sets parallel to all for its own group, so
--   other groups keep their order. No default overwrites what somebody has chosen with queen.configure.
-- - An ordered worker gives its group an order of its own, unless that has read in parallel before.
-- - Every worker raises maxDeliveries to seven more than its attempts. A value from queen.configure stays, also 0, until
--   it is set to null.
-- - If another group reads an ordered queue that no worker has set up, the worker may lengthen its retention, and changes no other
--   option of it. The worker's group gets maxDeliveries and deadlines for itself.
-- - A worker neither starts nor shortens retention if the queue has another group. A note names each setting that is left out.
-- - If the queue deletes finished jobs, the group is created, so that its jobs stay until its worker has run them.
-- - A new group gets all stored jobs, unless start says otherwise.
--
-- Arguments:
--   queue           Queue name. A missing queue is created.
--   consumer_group  The worker's group.
--   settings        A JSON object with any of:
--                   - attempts (5): the highest number of attempts among the worker's jobs.
--                   - ordered (false): the worker keeps the order of each partition.
--                   - copies (true): the first worker sets an empty deadLetterTo to .dead.
--                   - keepSeconds (0): the first worker sets completedRetentionSeconds, if the queue has no retention
--                     and no other group.
--                   - deadLetterTo, setKeepSeconds: set these two options, also in a queue that is set up. A value
--                     from queen.configure wins.
--                   - start: oldest or now, for a group that this call creates. now skips all stored jobs.
--                   - refuseGap (true): without start, the call fails if the group is new, and another group has run a stored
--                     job. With false, which is for a program that may only enqueue, a note counts those jobs.
-- Result: {"mode", "notes", "changes"}. notes are warnings for the worker's log. changes is a text for it, and is missing unless
--         the call has changed a queue that existed. mode is one of:
--         - parallel: several jobs may share a lease.
--         - ordered: queen.pop_jobs gives each job a lease of its own. Defer with the status release.
-- Errors: QN001 (invalid name); QN006 (a setting has the wrong type or is out of range, or a refused group); QN007 (unknown setting).
-- Example: SELECT queen.declare_jobs('emails', settings => '{"attempts": 25, "keepSeconds": 604800}');
-- Tables: queen.first_wait (read); queen.subscription (written as by a first pop); queen.queue, queen.dlq_event (written as by queen.configure).
-- Locks: The name of the queue, until the transaction ends. Pushes and pops do not wait for this lock.
-- Read-only: no
-- Inherits: configure since 0.2.0
CREATE FUNCTION queen.declare_jobs(queue text, consumer_group text DEFAULT '__QUEUE_MODE__', settings jsonb DEFAULT '{}')
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_declare_jobs';

COMMENT ON FUNCTION queen.declare_jobs(text, text, jsonb) IS
'Sets up a queue for a worker of jobs, and returns how the worker must take them. The job libraries call it at each start.
Example: SELECT queen.declare_jobs(''emails'', settings => ''{"attempts": 25, "keepSeconds": 604800}'');';
REVOKE ALL ON FUNCTION queen.declare_jobs(text, text, jsonb) FROM PUBLIC;

-- functions/libraries/fail_once.sql

-- Makes dead letters of the messages of an exactly-once handler that has committed early, and completes the rest of its lease.
--
-- Nobody knows which messages of such a batch were handled, so none of them may be delivered again by itself.
-- With blockOnDeadLetter, a key waits for each of its dead letters in turn, and its other messages behind the first come again.
--
-- Arguments:
--   lease_id     The lease of the batch.
--   message_ids  The ids that queen.begin_once has called new.
--   failure      An object with error, and optionally reason, class, code, job, traceback and retryPolicy, as in queen.ack_batch.
-- Result: The number of dead letters; 0 if the lease has ended.
-- Errors: QN008 (failure has no error); 22023 (an id is NULL).
-- Example: SELECT queen.fail_once(lease_id, ARRAY[message_id], '{"error": "committed early"}') FROM queen.pop('orders', 'billing');
-- Tables: Those of ack.
-- Locks: Those of ack_lease.
-- Read-only: no
-- Test: SELECT queen.fail_once(:id, '{}', '{"error": "e"}');
CREATE FUNCTION queen.fail_once(lease_id uuid, message_ids uuid[], failure json)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_fail_once';

COMMENT ON FUNCTION queen.fail_once(uuid, uuid[], json) IS
'Makes dead letters of the messages of an exactly-once handler that has committed early, and completes the rest of its lease.
Example: SELECT queen.fail_once(lease_id, ARRAY[message_id], ''{"error": "committed early"}'') FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.fail_once(uuid, uuid[], json) FROM PUBLIC;

-- functions/libraries/finish_once.sql

-- Completes the messages of an exactly-once handler, and remembers them as processed. Raises an error if its work must not commit.
--
-- So you can send COMMIT without waiting for the answer. A result that this call stores outlasts a seek back, after
-- which the handler is skipped.
--
-- Arguments:
--   transaction     From the result of queen.begin_once.
--   consumer        The same as in queen.begin_once.
--   message_ids     Only the ids that were new. The array may be empty.
--   consumer_group  The same as in queen.begin_once.
--   lease_id        The lease of the messages.
--   messages        How many messages the lease has, new or not. The call completes them all.
--   acks            To complete only some messages of the lease, or to store results: their completions, as for
--                   queen.ack_batch. messages is then ignored.
-- Result: true.
-- Errors: QN032 (this is another transaction, so a part of the work may be stored; see queen.fail_once); QN033 (the
--         lease has ended); QN034 (a message was processed meanwhile, so begin again); QN008 (acks has no completions);
--         40001 as in process_once; those of begin_once.
-- Example: SELECT queen.finish_once(queen.begin_once('billing', '{}', 'billing') ->> 'transaction', 'billing', '{}', 'billing', lease_id) FROM queen.pop('orders', 'billing');
-- Tables: Those of ack and process_once.
-- Locks: Those of ack_lease, and then those of process_once.
-- Read-only: no
-- Test: SELECT queen.finish_once(pg_catalog.pg_current_xact_id()::pg_catalog.text, 'c', '{}', 'billing', :id);
CREATE FUNCTION queen.finish_once(
    transaction text,
    consumer text,
    message_ids uuid[],
    consumer_group text,
    lease_id uuid,
    messages int DEFAULT 1,
    acks json DEFAULT NULL
)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_finish_once';

COMMENT ON FUNCTION queen.finish_once(text, text, uuid[], text, uuid, int, json) IS
'Completes the messages of an exactly-once handler, and remembers them as processed. Raises an error if its work must not commit.
Example: SELECT queen.finish_once(queen.begin_once(''billing'', ''{}'', ''billing'') ->> ''transaction'', ''billing'', ''{}'', ''billing'', lease_id) FROM queen.pop(''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.finish_once(text, text, uuid[], text, uuid, int, json) FROM PUBLIC;

-- functions/libraries/has_handler.sql

-- Returns whether another worker can run a job of this type. A worker that cannot should then give the job back.
--
-- It counts the workers of the group that read the queue, are alive and not stuck, and have named the type or * in jobTypes of
-- queen.report_worker. After an outage, and after the asking worker's start, silent ones get 30 seconds to report again.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
--   job_type        Name of the job.
--   worker          Name of the asking worker, which does not count.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.has_handler('emails', NULL, 'send_email', 'web-1 4711');
-- Tables: queen.worker_report (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop since 0.3.0
CREATE FUNCTION queen.has_handler(queue text, consumer_group text, job_type text, worker text)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_has_handler';

COMMENT ON FUNCTION queen.has_handler(text, text, text, text) IS
'Returns whether another worker can run a job of this type. A worker that cannot should then give the job back.
Example: SELECT queen.has_handler(''emails'', NULL, ''send_email'', ''web-1 4711'');';
REVOKE ALL ON FUNCTION queen.has_handler(text, text, text, text) FROM PUBLIC;

-- functions/libraries/has_work.sql

-- Returns whether a consumer group has a message that is not settled. A worker that runs until its queue is empty asks
-- this after an empty pop.
--
-- Messages count while they run, wait for a retry or at a limit, or are due in a timer. So does the last job of a flow whose members
-- all run or have ended. Those for later do not count, nor do those of a key that a dead letter blocks.
-- A paused group has no work.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group, which its first pop creates. NULL means __QUEUE_MODE__.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.has_work('emails');
-- Tables: queen.timer, queen.flow, queen.watched_job, and those of depths (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop since 0.3.0
CREATE FUNCTION queen.has_work(queue text, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_has_work';

COMMENT ON FUNCTION queen.has_work(text, text) IS
'Returns whether a consumer group has a message that is not settled. A worker that runs until its queue is empty asks
this after an empty pop.
Example: SELECT queen.has_work(''emails'');';
REVOKE ALL ON FUNCTION queen.has_work(text, text) FROM PUBLIC;

-- functions/libraries/job_setup.sql

-- Tells a worker that may not call queen.declare_jobs how it must take the jobs of a queue. Changes nothing.
--
-- Arguments:
--   queue           The same as in queen.declare_jobs.
--   consumer_group  The same as in queen.declare_jobs.
--   settings        The same as in queen.declare_jobs.
-- Result: {"mode", "isDeclared", "rateLimit", "ratePeriodSeconds", "partitionRateLimit", "partitionRatePeriodSeconds",
--         "partitionConcurrency"}. mode is as in queen.declare_jobs. isDeclared says whether that call
--         would change nothing. The others are the queue's options.
-- Errors: Those of declare_jobs, but a renamed group only with refuseGap true; QN006 also if start is now, the group is new, and the queue has jobs.
-- Example: SELECT queen.job_setup('emails');
-- Tables: queen.queue, queen.subscription, queen.first_wait, and for a new group the positions of the others (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each since 0.4.0
CREATE FUNCTION queen.job_setup(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    settings jsonb DEFAULT '{}'
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_job_setup';

COMMENT ON FUNCTION queen.job_setup(text, text, jsonb) IS
'Tells a worker that may not call queen.declare_jobs how it must take the jobs of a queue. Changes nothing.
Example: SELECT queen.job_setup(''emails'');';
REVOKE ALL ON FUNCTION queen.job_setup(text, text, jsonb) FROM PUBLIC;

-- functions/libraries/keep_rate.sql

-- Sets a limit of a queue for a worker. The job libraries call it; other programs use queen.configure.
--
-- Call it when the worker starts, and again after again_in seconds. Versions rank as in queen.keep_schedule. A later call
-- sets the limit only if the newer version that has set it is gone. An administrator's limit stays, also when a worker
-- starts, until the administrator sets the option to null.
--
-- Arguments:
--   worker          Name of the worker, as in queen.report_worker.
--   is_start        True until one call of this worker for the queue has succeeded.
--   queue           Queue name. A missing queue is created at the start.
--   rate_limit      The value of the option. 0 means no limit.
--   period_seconds  The period of a rate.
--   option          rateLimit, partitionRateLimit or partitionConcurrency. Versions rank for each by itself.
-- Result: One row. status is created (the queue), changed, unchanged, or superseded while a newer version or an
--         administrator's limit holds.
-- Errors: QN001 (invalid name); QN006 (a value is out of range); 22023 (unknown option).
-- Example: SELECT * FROM queen.keep_rate('web-1 4711', true, 'newsletters', 14, 1);
-- Tables: queen.queue, queen.worker_claim (written); queen.worker_report (read).
-- Locks: At the start, or if the queue has another limit: the name of the queue, as in declare_jobs.
-- Read-only: no
-- Inherits: configure since 0.3.0
CREATE FUNCTION queen.keep_rate(
    worker text,
    is_start boolean,
    queue text,
    rate_limit integer,
    period_seconds integer,
    option text DEFAULT 'rateLimit'
)
    RETURNS TABLE (status text, again_in double precision)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_keep_rate';

COMMENT ON FUNCTION queen.keep_rate(text, boolean, text, integer, integer, text) IS
'Sets a limit of a queue for a worker. The job libraries call it; other programs use queen.configure.
Example: SELECT * FROM queen.keep_rate(''web-1 4711'', true, ''newsletters'', 14, 1);';
REVOKE ALL ON FUNCTION queen.keep_rate(text, boolean, text, integer, integer, text) FROM PUBLIC;

-- functions/libraries/keep_schedule.sql

-- Declares a schedule for as long as a worker runs. The job libraries call it; other programs use queen.schedule.
--
-- Call it when the worker starts, and again after again_in seconds. Without calls, the schedule ends after two runs.
--
-- If workers declare it differently, the version that has started last holds, until its workers have stopped or are silent
-- (see queen.report_worker). A worker that starts beside others of its version is as old as they are. When a worker gets its
-- schedule back, one run makes up for its missed times, unless the other version has run less than half an interval before.
--
-- Arguments:
--   worker     Name of the worker, as in queen.report_worker.
--   is_start   True until one call of this worker for the schedule has succeeded.
--   queue      Queue name.
--   name       Name of the schedule in this queue.
--   cron       As in queen.schedule.
--   payload    Any JSON value.
--   partition  Partition name.
--   headers    A JSON object.
-- Result: One row. status is created, changed, unchanged, or superseded while a newer version holds.
-- Errors: Those of schedule, if it creates or changes one. The renewal of an unchanged schedule waits for no other change.
-- Example: SELECT * FROM queen.keep_schedule('web-1 4711', true, 'reports', 'weekly', '@weekly', '{"job_type": "report", "payload": {}}');
-- Tables: queen.timer, queen.worker_claim (written); queen.queue, queen.worker_report (read).
-- Locks: Those of schedule.
-- Read-only: no
-- Inherits: schedule since 0.3.0
CREATE FUNCTION queen.keep_schedule(
    worker text,
    is_start boolean,
    queue text,
    name text,
    cron text,
    payload jsonb,
    partition text DEFAULT 'Default',
    headers jsonb DEFAULT NULL
)
    RETURNS TABLE (status text, next_run_at timestamptz, again_in double precision)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_keep_schedule';

COMMENT ON FUNCTION queen.keep_schedule(text, boolean, text, text, text, jsonb, text, jsonb) IS
'Declares a schedule for as long as a worker runs. The job libraries call it; other programs use queen.schedule.
Example: SELECT * FROM queen.keep_schedule(''web-1 4711'', true, ''reports'', ''weekly'', ''@weekly'', ''{"job_type": "report", "payload": {}}'');';
REVOKE ALL ON FUNCTION queen.keep_schedule(text, boolean, text, text, text, jsonb, text, jsonb) FROM PUBLIC;

-- functions/libraries/pop_events.sql

-- Takes events for a subscriber, with one row and one lease for each call of a handler. The libraries call it.
--
-- - It completes the events whose type the group has not declared, and counts them in queen.consumer_groups.passed. They use
--   none of the rate. After about 5000, it returns, perhaps without a row. It also returns after 1000 keys that had
--   nothing for the group, for example only replays for another one. queen.has_work tells whether events are left.
-- - A batch has events of one handler, from any partitions, and those of each in order. After a failure, give all its
--   events back with the status retry and no delay: each then comes alone, as after an expired lease. With the status release,
--   they come as a batch again. So they do after a retry with a delay and no reason, which counts in deferrals without order.
--   In a queue that counts for each batch, as Queen MQ does, that retry splits an ordered batch.
-- - An event of the group that has no handler in settings is left to a living worker that has reported its type
--   (queen.report_worker). For a second, waits of the same session do not return for it. The event is delivered if there is no
--   such worker, if 1000 events wait for one, or if the session pops again and again without a wait: see queen.refuse_job.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  The subscriber's group. If no subscriber has declared it, the call does.
--   settings        The JSON for queen.declare_events.
--   leases          Return at most this many rows.
--   lease_seconds   The same as in queen.pop.
--   prefetch        Return up to this many further rows, as in queen.pop_jobs.
-- Result: payload_text is the event, or a JSON array of events if the handler takes batches. event is {"type", "key",
--         "problem", "ids", "others"}. problem says why the event cannot be read, or is null. ids has an id for each event
--         that stays the same through replays, for queen.process_once. others has {"partitionId", "transactionId"} of each
--         event of the lease but the first, also of the foreign ones between those of a batch.
--         If the handler takes batches, event also has "events", with {"messageId", "key", "type", "headers"} for each id.
--         It has "more": true if the call has seen a further event that waits for this lease, so pop again when you complete it.
--         All else describes the first event, as in queen.pop.
-- Errors: Those of pop and declare_events.
-- Example: SELECT payload_text, queen.ack_lease(lease_id) FROM queen.pop_events('shop', 'audit', '{"handlers": [{"types": ["*"], "batch": 100}]}');
-- Tables: Those of pop and declare_events; queen.worker_report (read); queen.missed_count, queen.ignored_event (written).
-- Locks: Those of pop, and of declare_events if it sets the group up. The call waits for neither.
-- Read-only: no
-- Test: SELECT queen.pop_events('events', 'g', '{"handlers": [{"types": ["a"]}]}');
CREATE FUNCTION queen.pop_events(
    queue text,
    consumer_group text,
    settings text,
    leases int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    prefetch int DEFAULT 0
)
    RETURNS TABLE (lease_id uuid, payload_text text, event json, partition_id uuid, "offset" bigint, message_id uuid,
                   transaction_id text, headers jsonb, created_at timestamptz, delivery_attempt int, failures int, deferrals int)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_events';

COMMENT ON FUNCTION queen.pop_events(text, text, text, int, int, int) IS
'Takes events for a subscriber, with one row and one lease for each call of a handler. The libraries call it.
Example: SELECT payload_text, queen.ack_lease(lease_id) FROM queen.pop_events(''shop'', ''audit'', ''{"handlers": [{"types": ["*"], "batch": 100}]}'');';
REVOKE ALL ON FUNCTION queen.pop_events(text, text, text, int, int, int) FROM PUBLIC;

-- functions/libraries/pop_jobs.sql

-- Takes jobs for a worker that runs them side by side. The job libraries call it.
--
-- Jobs share a lease only if all partitions of the queue are parallel at this moment. Otherwise the call is a queen.pop_each,
-- so the acknowledgment of one job never completes another. A new group starts with the oldest message.
-- The call splits its batch evenly among the keys that wait.
--
-- Arguments:
--   queue           The same as in queen.pop.
--   consumer_group  The same as in queen.pop.
--   batch           Return at most this many messages, from any partitions, apart from the prefetch.
--   lease_seconds   The same as in queen.pop.
--   own_leases      If true, each job gets a lease of its own in any case. Jobs that are acknowledged in their own
--                   transactions need that.
--   settings        The JSON for queen.declare_jobs. If the caller may call that, and the queue is not set up, as after
--                   queen.drop_queue, the call sets it up first. It ignores start, and refuses no group.
--   prefetch        If the batch is full, return up to this many further messages, for a worker that starts them within 50 ms
--                   or releases them. There are none under rateLimit, partitionRateLimit, concurrency, partitionConcurrency or a maxDeliveries of 1 or 2,
--                   and none beside a message whose lease has once expired. They end before such a message, before one whose deadline
--                   is less than 100 ms away, and when the call has returned 1 MiB of payloads.
-- Result: The messages. The column payload is NULL; payload_text has the payload.
-- Errors: Those of pop and declare_jobs.
-- Example: SELECT payload_text, queen.ack_lease(lease_id) FROM queen.pop_jobs('emails', batch => 10);
-- Tables: Those of pop and declare_jobs.
-- Locks: Those of pop, and of declare_jobs if it sets the queue up. The call waits for neither.
-- Read-only: no
-- Inherits: pop, pop_each since 0.4.0
-- Test: SELECT queen.pop_jobs('nowhere');
CREATE FUNCTION queen.pop_jobs(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    own_leases boolean DEFAULT false,
    settings text DEFAULT NULL,
    prefetch int DEFAULT 0
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_jobs';

COMMENT ON FUNCTION queen.pop_jobs(text, text, int, int, boolean, text, int) IS
'Takes jobs for a worker that runs them side by side. The job libraries call it.
Example: SELECT payload_text, queen.ack_lease(lease_id) FROM queen.pop_jobs(''emails'', batch => 10);';
REVOKE ALL ON FUNCTION queen.pop_jobs(text, text, int, int, boolean, text, int) FROM PUBLIC;

-- functions/libraries/refuse_job.sql

-- Decides about a job that a worker cannot run, because it does not know the type or the arguments. The job libraries call it.
--
-- The job waits until `wait` after its first refusal, and also while another worker may be able to run it. For an unknown type, that is one which
-- queen.has_handler knows. For arguments that do not fit, it is one that has started later, unless it lacks the type. The delivery does not count
-- towards the rate limit. The worker settles the job afterwards, so that it can first report a dead letter.
--
-- Arguments:
--   lease_id        The lease under which the job was delivered.
--   transaction_id  Transaction id of the message.
--   worker          Name of the asking worker.
--   job_type        The unknown type. NULL if only the arguments do not fit.
--   wait            NULL means unknownJobsWait of queen.defaults, which is 15 minutes. If that is missing, the job waits only
--                   for another worker. With 0, it does not wait at all.
-- Result: The seconds for which the worker gives the job back, with the status release. NULL if it becomes a dead letter. 0 if the
--         lease has ended.
-- Errors: QN017 (the lease has this transaction id in several partitions).
-- Example: SELECT queen.refuse_job(lease_id, transaction_id, 'web-1 4711', 'send_fax', '15 minutes') FROM queen.pop_jobs('emails');
-- Tables: queen.cursor, queen.delivery, queen.segment, queen.worker_report (read); queen.refused_job, queen.rate_window (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
-- Inherits: pop, pop_each since 0.4.0
-- Test: SELECT queen.refuse_job(:id, 't', 'w', 'j');
CREATE FUNCTION queen.refuse_job(
    lease_id uuid,
    transaction_id text,
    worker text,
    job_type text,
    wait interval DEFAULT NULL
)
    RETURNS float8
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_refuse_job';

COMMENT ON FUNCTION queen.refuse_job(uuid, text, text, text, interval) IS
'Decides about a job that a worker cannot run, because it does not know the type or the arguments. The job libraries call it.
Example: SELECT queen.refuse_job(lease_id, transaction_id, ''web-1 4711'', ''send_fax'', ''15 minutes'') FROM queen.pop_jobs(''emails'');';
REVOKE ALL ON FUNCTION queen.refuse_job(uuid, text, text, text, interval) FROM PUBLIC;

-- functions/libraries/report_worker.sql

-- Reports that a worker is alive, for the view workers and for status. Call it every 10 seconds.
--
-- It keeps a subscriber's proposal alive (see queen.declare_events), and gives the group the order and limits that hold now.
-- If the transaction changes nothing else, its commit does not wait for the disk.
-- queen keeps the last report of a worker for an hour, and at most 5000 workers of a tenant.
--
-- Arguments:
--   worker          Name of the worker, such as its host and process id.
--   consumer_group  Its consumer group. NULL means __QUEUE_MODE__.
--   queues          The queues that it reads, at most 1000. They need not exist.
--   details         An object with the optional keys library (a text), concurrency (an integer), leases (the ids of the
--                   leases that it holds), stopped (true in its last call), jobTypes (up to 10,000 names, for
--                   queen.has_handler), stuck and stallReason (as in the view), and subscriber (the settings of queen.declare_events).
--                   Other keys are ignored, and so are the last four if they have another form.
-- Errors: QN001 (invalid name); 22023 (too many queues, or a key of details has the wrong type).
-- Example: SELECT queen.report_worker('web-1 4711', 'billing', '{orders}', '{"concurrency": 4}');
-- Tables: queen.worker_report (written); for a subscriber, those of declare_events.
-- Locks: Those of declare_events if it changes a subscriber's group. The call does not wait for them.
-- Read-only: no
-- Inherits: pop since 0.2.0
CREATE FUNCTION queen.report_worker(worker text, consumer_group text, queues text[], details jsonb DEFAULT '{}')
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_report_worker';

COMMENT ON FUNCTION queen.report_worker(text, text, text[], jsonb) IS
'Reports that a worker is alive, for the view workers and for status. Call it every 10 seconds.
Example: SELECT queen.report_worker(''web-1 4711'', ''billing'', ''{orders}'', ''{"concurrency": 4}'');';
REVOKE ALL ON FUNCTION queen.report_worker(text, text, text[], jsonb) FROM PUBLIC;

-- functions/console/dlq_list_json.sql

-- Returns the same as queen.dlq_list_v2 without a partition, as one JSON text.
--
-- Arguments:
--   queue           Return only dead letters of this queue.
--   consumer_group  Return only dead letters of this consumer group.
--   failure_class   Return only dead letters of this class.
--   error_code      Return only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Return only dead letters with this fingerprint.
--   status          Return only dead letters with this status. all means every status; NULL means pending and
--                   approved.
--   from            Return only dead letters whose message failed at or after this time.
--   to              Return only dead letters whose message failed before this time.
--   after           The value of next on the previous page. NULL returns the first page.
--   max_rows        Return at most this many dead letters.
--   redacted        If true, redact encrypted payloads even if the caller may read them.
--   payload_chars   If not NULL, replace the key data by payloadText, a string with at most this many characters of the
--                   payload, and payloadBytes, the length of the whole payload.
-- Result: {"records": [...], "next": value of after for the next page, or null on the last page}. The key data of a
--         dead letter is the payload, exactly as stored. blocksKey tells whether it blocks its key. A page has at most 16 MiB.
-- Errors: The same as in queen.dlq_list_v2; 22023 (negative payload_chars).
-- Example: SELECT queen.dlq_list_json('orders', max_rows => 10)::json -> 'next';
-- Tables: The same as in queen.dlq_list_v2.
-- Locks: The same as in queen.dlq_list_v2.
-- Read-only: yes
CREATE FUNCTION queen.dlq_list_json(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    redacted boolean DEFAULT false,
    payload_chars int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list_json';

COMMENT ON FUNCTION queen.dlq_list_json(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, int) IS
'Returns the same as queen.dlq_list_v2 without a partition, as one JSON text.
Example: SELECT queen.dlq_list_json(''orders'', max_rows => 10)::json -> ''next'';';
REVOKE ALL ON FUNCTION queen.dlq_list_json(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, int) FROM PUBLIC;

-- functions/console/dlq_record_json.sql

-- Returns one dead letter as JSON, or NULL if it does not exist.
--
-- Arguments:
--   dlq_id         Id of the dead letter.
--   redacted       If true, redact an encrypted payload even if the caller may read it.
--   payload_chars  Return only the beginning of the payload, as in queen.dlq_list_json.
-- Result: The dead letter, whatever its status is, in the same form as in queen.dlq_list_json. NULL if the dead letter
--         does not exist.
-- Errors: 22023 (dlq_id is NULL, or payload_chars is negative).
-- Example: SELECT queen.dlq_record_json(id)::json ->> 'error' FROM queen.dlq('orders');
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_record_json(:id);
CREATE FUNCTION queen.dlq_record_json(dlq_id uuid, redacted boolean DEFAULT false, payload_chars int DEFAULT NULL)
    RETURNS text
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_record_json';

COMMENT ON FUNCTION queen.dlq_record_json(uuid, boolean, int) IS
'Returns one dead letter as JSON, or NULL if it does not exist.
Example: SELECT queen.dlq_record_json(id)::json ->> ''error'' FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_record_json(uuid, boolean, int) FROM PUBLIC;

-- functions/console/find_jobs.sql

-- Finds scheduled messages by id or timer key, schedules by name, and retries and dead letters by job type or error.
--
-- Arguments:
--   search    A whole message id or timer key, or a part of the other texts, in which upper and lower case are the same.
--   redacted  If true, take job types from payloads as queen.messages redacts them.
-- Result: {"scheduled", "cancelled", "retrying", "schedules", "failures"}, each with at most 5 entries.
--         - scheduled, retrying: jobs as in queen.job. Only the 1000 retries that are due first are searched.
--         - cancelled: {"queue", "messageId"} of a message that was cancelled while it was scheduled.
--         - schedules: {"queue", "name"}.
--         - failures: {"queue", "group", "fingerprint", "jobType", "error", "count"}. Only the newest error of the first 200
--           rows of queen.dlq_failures_v2 is searched.
-- Errors: 22023 (search has more than 1000 characters).
-- Example: SELECT queen.find_jobs('timeout');
-- Tables: Those of list_jobs and dlq_failures_v2; queen.cancelled_timer, queen.dlq_event (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.find_jobs(search text, redacted boolean DEFAULT false)
    RETURNS json
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
DECLARE
    me     constant uuid := queen.current_tenant();
    needle text;
    id     uuid;
BEGIN
    IF length(search) > 1000 THEN
        RAISE EXCEPTION 'search must have at most 1000 characters' USING ERRCODE = '22023';
    END IF;
    needle := nullif(lower(btrim(search)), '');
    id := substring(translate(btrim(needle, '"''{}'), '-', '') FROM '^[0-9a-f]{32}$');
    RETURN json_build_object(
        'scheduled', (
            -- Visit each queue with timers once, because the key is only a part of the index.
            WITH RECURSIVE q(name) AS (
                (SELECT t.queue FROM queen.timer t WHERE t.tenant = me ORDER BY t.queue LIMIT 1)
                 UNION ALL
                SELECT (SELECT t.queue FROM queen.timer t WHERE t.tenant = me AND t.queue > q.name ORDER BY t.queue LIMIT 1)
                  FROM q WHERE q.name IS NOT NULL),
            found(queue, timer_key) AS (
                SELECT q.name AS queue, k.key COLLATE "C" FROM q CROSS JOIN (VALUES (search), (btrim(search))) k(key)
                 WHERE q.name IS NOT NULL
                 UNION
                SELECT t.queue, t.timer_key FROM queen.timer t WHERE t.message_id = id AND t.tenant IS NOT DISTINCT FROM me)
            SELECT coalesce(json_agg(j.job), '[]')
              FROM (SELECT queen.job_with_reason(j) AS job
                      FROM found f CROSS JOIN queen.scheduled_job(f.queue, f.timer_key, redacted) j
                     ORDER BY j.due_at LIMIT 5) j),
        'cancelled', (
            SELECT coalesce(json_agg(json_build_object('queue', c.queue, 'messageId', c.message_id)), '[]')
              FROM (SELECT c.queue, c.message_id FROM queen.cancelled_timer c WHERE c.message_id = id AND c.tenant = me
                     UNION
                    SELECT e.queue, id FROM (SELECT * FROM queen.dlq_event e WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = id::text OFFSET 0) e
                     WHERE e.tenant = me AND e.action = 'message_cancelled' AND e.detail -> 'scheduled' = 'true') c),
        'retrying', (
            SELECT coalesce(json_agg(queen.job_with_reason(j)), '[]')
              FROM queen.received_jobs('retrying', search => needle, max_rows => 5, redacted => redacted) j
             WHERE needle IS NOT NULL AND (EXISTS (SELECT FROM queen.failed_attempt) OR EXISTS (SELECT FROM queen.wait_reason))),
        'schedules', (
            SELECT coalesce(json_agg(s), '[]')
              FROM (SELECT s.queue, s.name FROM queen.schedules s WHERE strpos(lower(s.name COLLATE "default"), needle) > 0
                     ORDER BY s.name, s.queue LIMIT 5) s),
        'failures', (
            SELECT coalesce(json_agg(f), '[]')
              FROM (SELECT f.queue, f.consumer_group AS "group", f.fingerprint, f.job AS "jobType", f.error,
                           f.pending + f.approved AS count
                      FROM queen.dlq_failures_v2(max_rows => 200) f
                     WHERE strpos(lower(concat_ws(chr(10), f.job, f.error)), needle) > 0 LIMIT 5) f));
END
$$;

COMMENT ON FUNCTION queen.find_jobs(text, boolean) IS
'Finds scheduled messages by id or timer key, schedules by name, and retries and dead letters by job type or error.
Example: SELECT queen.find_jobs(''timeout'');';
REVOKE ALL ON FUNCTION queen.find_jobs(text, boolean) FROM PUBLIC;

-- functions/console/find_names.sql

-- Finds queues, consumer groups and partitions whose names begin with a text.
--
-- Arguments:
--   prefix    The beginning of the name. Upper and lower case are the same, except for partitions.
--   max_rows  Return at most this many names of each kind.
-- Result: {"queues": [name], "groups": [{"queue", "group"}], "partitions": [{"queue", "partition", "partitionId"}]}, sorted by
--         name.
-- Example: SELECT queen.find_names('ord');
-- Tables: queen.queue, queen.subscription, queen.partition (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.find_names(prefix text, max_rows int DEFAULT 5)
    RETURNS json
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    SELECT queen.check_size('prefix', octet_length($1));
    -- No name has more than 255 characters, so the rest of a prefix need not be converted for each of them.
    WITH own AS MATERIALIZED (SELECT q.qid, q.name FROM queen.queue q WHERE q.tenant = queen.current_tenant())
    SELECT json_build_object(
               'queues', (SELECT coalesce(json_agg(f.name ORDER BY f.name), '[]')
                            FROM (SELECT q.name FROM own q WHERE starts_with(lower(q.name), lower(left($1, 256)))
                                   ORDER BY q.name LIMIT $2) f),
               'groups', (SELECT coalesce(json_agg(json_build_object('queue', f.queue, 'group', f.name) ORDER BY f.name, f.queue), '[]')
                            FROM (SELECT q.name AS queue, s.name FROM own q JOIN queen.subscription s ON s.qid = q.qid
                                   WHERE starts_with(lower(s.name), lower(left($1, 256))) ORDER BY s.name, q.name LIMIT $2) f),
               'partitions', (SELECT coalesce(json_agg(json_build_object('queue', f.queue, 'partition', f.name, 'partitionId', f.partition_id)
                                                       ORDER BY f.name, f.queue), '[]')
                                FROM (SELECT q.name AS queue, p.name, p.partition_id
                                        FROM own q
                                       -- The last character of Unicode ends the range, so that the index finds the names.
                                       CROSS JOIN LATERAL (SELECT p.name, p.partition_id FROM queen.partition p
                                                            WHERE p.qid = q.qid AND p.name >= $1 AND p.name < $1 || chr(1114111)
                                                            ORDER BY p.name LIMIT $2) p
                                       ORDER BY p.name, q.name LIMIT $2) f))
$$;

COMMENT ON FUNCTION queen.find_names(text, int) IS
'Finds queues, consumer groups and partitions whose names begin with a text.
Example: SELECT queen.find_names(''ord'');';
REVOKE ALL ON FUNCTION queen.find_names(text, int) FROM PUBLIC;

-- functions/console/group_lag.sql

-- Returns how far the consumer groups of a queue are behind, and in how many partitions.
--
-- The function reads the same partitions as queen.depths, and those that it lists.
--
-- Arguments:
--   queue           Queue name.
--   prefix          List only partitions whose name begins with this text in the column partition_ids.
--   max_partitions  List at most this many partitions for each group.
--   band            List only partitions that distribution counts at this place, from 0.
-- Result: One row for each consumer group, or one row with consumer_group NULL if the queue has none. distribution contains
--         seven numbers of partitions that the group reads: those without unsettled messages, and those whose oldest unsettled
--         message is younger than 1 second, 10 seconds, 1 minute, 10 minutes, 1 hour, and older. partition_ids are the
--         partitions in which the group is furthest behind, and then those that were written last. The last four
--         columns are those of queen.depths.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (max_partitions or band is negative).
-- Example: SELECT consumer_group, pending, distribution FROM queen.group_lag('orders');
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.group_lag(queue text, prefix text DEFAULT NULL, max_partitions int DEFAULT 50, band int DEFAULT NULL)
    RETURNS TABLE (consumer_group text, pending bigint, processing bigint, oldest_unsettled_at timestamptz, distribution bigint[],
                   partition_ids uuid[], due bigint, due_since timestamptz, reason text, workers int)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_group_lag';

COMMENT ON FUNCTION queen.group_lag(text, text, int, int) IS
'Returns how far the consumer groups of a queue are behind, and in how many partitions.
Example: SELECT consumer_group, pending, distribution FROM queen.group_lag(''orders'');';
REVOKE ALL ON FUNCTION queen.group_lag(text, text, int, int) FROM PUBLIC;

-- functions/console/history.sql

-- Returns how many messages were pushed and processed in the past, and how far consumer groups were behind, for charts.
--
-- It covers 30 days: the last 2 in minutes, and the time before in quarters of an hour. There is data only for the
-- times at which queen.record_counts was called. Without a sidecar, call that once a minute, for example with pg_cron.
--
-- Arguments:
--   queue           Return the history of this queue. NULL means all queues together.
--   consumer_group  Return the history of this group of the queue. NULL means the group that was furthest behind.
--   "from"          Start of the time range. NULL means an hour before its end.
--   "to"            End of the time range. NULL means now.
-- Result: {"step": seconds between two points, "points": [{"at", "in", "out", "waiting", "behind", "failed", "deadLetters"}]}, at
--         most 400 points, oldest first. in and out are messages per second since the previous point, failed is the number of
--         new dead letters since then. waiting, behind (in seconds) and deadLetters are the values at this time. If there is no
--         recent earlier point, because nothing was recorded, a point is missing.
-- Example: SELECT queen.history('orders', 'billing', "from" => now() - interval '1 day');
-- Tables: queen.count_history, queen.queue, queen.subscription (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.history();
CREATE FUNCTION queen.history(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL
)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me     constant uuid := queen.current_tenant();
    until  constant timestamptz := least("to", clock_timestamp());
    since  constant timestamptz := greatest(coalesce("from", until - interval '1 hour'), until - interval '31 days');
    -- Only quarters of an hour are older than 2 days.
    step   constant int := (SELECT min(s) FROM unnest(ARRAY[60, 120, 300, 600, 900, 1800, 3600, 7200]) s
                             WHERE s >= extract(epoch FROM until - since) / 400
                               AND (s >= 900 OR since > clock_timestamp() - interval '2 days'));
    longest_gap constant interval := greatest(make_interval(secs => 2 * step), interval '5 minutes');
    keys   constant text[] := CASE WHEN $1 IS NULL THEN ARRAY['0'] ELSE ARRAY(
        SELECT s.gid::text FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid
         WHERE q.tenant = me AND q.name = $1 AND ($2 IS NULL OR s.name = $2)
         UNION ALL
        -- The counts of a queue without groups have the negative key of the queue.
        SELECT (-q.qid)::text FROM queen.queue q WHERE q.tenant = me AND q.name = $1 AND $2 IS NULL) END;
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('consumer_group', octet_length($2));
    RETURN (
        -- Choose the rows before reading their counts, because these are long.
        WITH chosen AS MATERIALIZED (
            SELECT max(h.at) AS at FROM queen.count_history h
             WHERE h.tenant = me AND h.at >= since - longest_gap AND h.at <= until
             GROUP BY floor(extract(epoch FROM h.at) / step)),
        recorded AS MATERIALIZED (
            SELECT h.at, h.counts::jsonb AS counts FROM chosen c JOIN queen.count_history h ON h.tenant = me AND h.at = c.at),
        value AS (
            SELECT r.at, max((c ->> 0)::bigint) AS stored, min((c ->> 0)::bigint - (c ->> 1)::bigint) AS settled,
                   max((c ->> 2)::bigint) AS waiting, max((c ->> 3)::numeric) AS behind, sum((c ->> 4)::bigint) AS filed,
                   sum((c ->> 5)::bigint) AS open
              FROM recorded r
             CROSS JOIN unnest(keys) k
             CROSS JOIN LATERAL (SELECT r.counts -> k) one(c)
             WHERE c IS NOT NULL
             GROUP BY r.at),
        point AS (
            SELECT v.*, extract(epoch FROM v.at - lag(v.at) OVER w) AS seconds, v.stored - lag(v.stored) OVER w AS pushed,
                   v.settled - lag(v.settled) OVER w AS processed, v.filed - lag(v.filed) OVER w AS failed
              FROM value v WINDOW w AS (ORDER BY v.at))
        SELECT json_build_object('step', step, 'points', coalesce(json_agg(json_build_object(
                   'at', p.at, 'in', round(greatest(p.pushed, 0) / p.seconds, 2), 'out', round(greatest(p.processed, 0) / p.seconds, 2),
                   'waiting', p.waiting, 'behind', p.behind, 'failed', greatest(p.failed, 0), 'deadLetters', p.open) ORDER BY p.at), '[]'))
          FROM point p
         WHERE p.at >= since AND p.seconds <= extract(epoch FROM longest_gap));
END
$$;

COMMENT ON FUNCTION queen.history(text, text, timestamptz, timestamptz) IS
'Returns how many messages were pushed and processed in the past, and how far consumer groups were behind, for charts.
Example: SELECT queen.history(''orders'', ''billing'', "from" => now() - interval ''1 day'');';
REVOKE ALL ON FUNCTION queen.history(text, text, timestamptz, timestamptz) FROM PUBLIC;

-- functions/console/key_history.sql

-- Returns the stored events of one key, newest first, each with its type and with what every group has done.
--
-- Arguments:
--   queue      Queue name.
--   partition  The key.
--   after      The value next of the previous page: return only lower offsets.
--   max_rows   Return at most this many events, up to 200.
--   redacted   If true, redact payloads as queen.messages does. A type stays readable if a subscriber of the queue handles or
--              ignores it by name.
-- Result: {"partitionId", "firstOffset", "next", "groups", "events"}, or NULL if the queue has no such key.
--         - groups: {"group", "blockedBy", "waiting", "deadLetter", "current"} for each group that reads the key. waiting
--           counts the group's pending events. blockedBy is the open dead letter that blocks the key, and deadLetter has its
--           {"offset", "error", "attempts", "failedAt"}. current is the event that the group retries next, or else one that
--           it runs, as an entry of queen.job: with attempt, error, waitReason and dueAt. These three can be null.
--         - events: {"offset", "createdAt", "transactionId", "type", "payloadText", "origin", "groups"}. payloadText has the
--           first 300 characters. groups is as in queen.message_life. The origin of a replay is {"isRepair", "offset"}. That
--           offset is null if the failed message has another key, or if its dead letter is gone and it is not on this page.
-- Errors: 22023 (max_rows is not between 0 and 200); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT queen.key_history('orders', 'Default', max_rows => 5);
-- Tables: Those of message_life and list_jobs; queen.event_type (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: message_life since 0.5.0
CREATE FUNCTION queen.key_history(
    queue text,
    partition text,
    after bigint DEFAULT NULL,
    max_rows int DEFAULT 50,
    redacted boolean DEFAULT false
)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me      constant uuid := queen.current_tenant();
    place   record;
    newest  bigint;
    oldest  bigint;
    offsets bigint[];
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('partition', octet_length($2));
    IF $4 NOT BETWEEN 0 AND 200 THEN
        RAISE EXCEPTION 'max_rows must be between 0 and 200, got %', $4 USING ERRCODE = '22023';
    END IF;
    SELECT e.* INTO place
      FROM queen.partition_extent e
     WHERE e.qid = (SELECT q.qid FROM queen.queue q WHERE q.tenant = me AND q.name = $1) AND e.name = $2;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    newest := greatest(least(place.last_offset + 1, $3), 0) - 1;
    oldest := greatest(newest - coalesce($4, 50) + 1, place.log_start);
    offsets := ARRAY(SELECT generate_series(oldest, newest));
    RETURN json_build_object(
        'partitionId', place.partition_id,
        'firstOffset', place.log_start,
        'next', nullif(oldest, place.log_start),
        'groups', (
            SELECT coalesce(json_agg(json_build_object(
                       'group', g.consumer_group, 'blockedBy', b.id, 'waiting', g.pending,
                       'deadLetter', (
                           SELECT json_build_object('offset', r.at_offset, 'error', r.error, 'attempts', r.attempts, 'failedAt', r.failed_at)
                             FROM queen.dead_letter_record r WHERE r.id = b.id),
                       'current', (
                           SELECT queen.job_with_reason(j)
                             FROM unnest(ARRAY['retrying', 'running']) s(state)
                            CROSS JOIN queen.received_jobs(s.state, $1, g.consumer_group, place.partition_id, max_rows => 1, redacted => $5) j
                            WHERE b.id IS NULL ORDER BY s.state = 'running' LIMIT 1))
                       ORDER BY g.consumer_group COLLATE "C"), '[]')
              FROM queen.group_position g CROSS JOIN queen.blocking_dead_letter(g.gid, g.pid) b(id)
             WHERE g.pid = place.pid AND g.gid IS NOT NULL),
        'events', (
            WITH page AS MATERIALIZED (
                SELECT * FROM queen.messages_at(array_fill(place.partition_id, ARRAY[cardinality(offsets)]), offsets, $5, 300, false))
            SELECT coalesce(json_agg(json_build_object(
                       'offset', m."offset", 'createdAt', m.created_at, 'transactionId', m.transaction_id,
                       'type', left(t.event_type, 255), 'payloadText', m.payload_text,
                       'origin', (
                           SELECT json_build_object('isRepair', e.action = 'repaired', 'offset', coalesce(
                                      (SELECT min(o."offset") FROM page o WHERE o.message_id::text = e.detail ->> 'originalMessageId'),
                                      (SELECT r.at_offset FROM queen.dead_letter_record r
                                        WHERE r.id = e.dlq_id AND r.partition_id = place.partition_id)))
                             FROM (SELECT * FROM queen.dlq_event e
                                    WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = m.message_id::text OFFSET 0) e
                            WHERE e.tenant = me AND e.action IN ('replay_moved', 'moved', 'repaired') LIMIT 1),
                       'groups', queen.groups_json(place.partition_id, m."offset", m.message_id)) ORDER BY m."offset" DESC), '[]')
              FROM page m
              JOIN queen.event_types_at(place.partition_id, offsets, $5) t ON t.at_offset = m."offset"));
END
$$;

COMMENT ON FUNCTION queen.key_history(text, text, bigint, int, boolean) IS
'Returns the stored events of one key, newest first, each with its type and with what every group has done.
Example: SELECT queen.key_history(''orders'', ''Default'', max_rows => 5);';
REVOKE ALL ON FUNCTION queen.key_history(text, text, bigint, int, boolean) FROM PUBLIC;

-- functions/console/message_endings.sql

-- Returns the rows of queen.message_outcomes, and tells an event that a group has ignored from one that it has handled.
--
-- A subscriber ignores the events for whose type its group has no handler. Their outcome is completed, too.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Result: is_ignored says what the group did when it last reached the event, whatever types it has now. It is NULL if the
--         event was stored before version 0.5.0, which began to record this, and the group may have ignored it then.
--         is_for_other_group is true if the message is the replay of another group, which this one has skipped.
-- Example: SELECT e.* FROM queen.partitions p, queen.message_endings(p.partition_id, 0) e WHERE p.queue = 'orders';
-- Tables: Those of message_outcomes; queen.ignored_event, queen.missed_count, queen.version_history,
--         queen.group_replay (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: message_outcomes since 0.5.0
-- Test: SELECT queen.message_endings(:partition_id, 0);
CREATE FUNCTION queen.message_endings(partition_id uuid, at_offset bigint)
    RETURNS TABLE (consumer_group text, outcome text, ended_by text, ended_at timestamptz, is_ignored boolean,
                   is_for_other_group boolean)
    LANGUAGE sql STABLE SECURITY DEFINER ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    SELECT o.*, CASE WHEN o.outcome NOT IN ('completed', 'settled') THEN false ELSE (
           SELECT CASE WHEN queen.is_ignored(s.gid, p.pid, $2) THEN true
                       WHEN NOT EXISTS (SELECT FROM queen.missed_count m WHERE m.gid = s.gid AND m.cause = 'passed') THEN false
                       WHEN greatest(s.created_at, (SELECT g.created_at FROM queen.segment g
                                                     WHERE g.pid = p.pid AND g.base <= $2 ORDER BY g.base DESC LIMIT 1))
                            < (SELECT min(v.at) FROM queen.version_history v
                                WHERE v.version NOT IN ('0.0.1', '0.1.0', '0.2.0', '0.3.0', '0.4.0')) THEN NULL
                       ELSE false END
             FROM queen.partition p
             JOIN queen.subscription s ON s.qid = p.qid AND s.name = o.consumer_group
            WHERE p.partition_id = $1) END,
           o.outcome = 'skipped' AND o.ended_by IS NULL AND EXISTS (
           SELECT FROM queen.partition p JOIN queen.group_replay r ON (r.qid, r.pid, r.at_offset) = (p.qid, p.pid, $2)
            WHERE p.partition_id = $1 AND r.consumer_group <> o.consumer_group)
      FROM queen.message_outcomes($1, $2) o
$$;

COMMENT ON FUNCTION queen.message_endings(uuid, bigint) IS
'Returns the rows of queen.message_outcomes, and tells an event that a group has ignored from one that it has handled.
Example: SELECT e.* FROM queen.partitions p, queen.message_endings(p.partition_id, 0) e WHERE p.queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.message_endings(uuid, bigint) FROM PUBLIC;

-- functions/console/message_groups.sql

-- Returns what each consumer group has done with one message: processed, in_progress, waiting, resting, dead_letter or removed.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Result: One row for each group that reads the partition. first_unsettled is the offset of the first message that the
--         group has not settled. state is one of:
--         - processed: the group has settled the message. outcome, ended_by and ended_at say how, as in queen.job_result.
--           queen.message_endings tells whether a subscriber has only ignored it.
--         - in_progress: a consumer of the group has a lease on it until lease_expires_at.
--         - waiting: it waits for the group, or behind a dead letter that blocks its key.
--         - resting: the same, but the group pauses until due_at, because a message has failed.
--         - dead_letter: it is a dead letter of the group, and was not replayed. After a seek it can be
--           unsettled or leased again, which is_settled and lease_expires_at show.
--         - removed: retention removed it before the group had settled it.
-- Example: SELECT g.consumer_group, g.state FROM queen.partitions p, queen.message_groups(p.partition_id, 0) g WHERE p.queue = 'orders';
-- Tables: queen.partition, queen.queue, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: messages since 0.1.0
-- Test: SELECT queen.message_groups(:id, 0);
CREATE FUNCTION queen.message_groups(partition_id uuid, at_offset bigint)
    RETURNS TABLE (consumer_group text, state text, first_unsettled bigint, lease_expires_at timestamptz, due_at timestamptz,
                   is_settled boolean, outcome text, ended_by text, ended_at timestamptz)
    LANGUAGE sql STABLE SECURITY DEFINER ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH place AS MATERIALIZED (
        SELECT p.pid FROM queen.partition p JOIN queen.queue q ON q.qid = p.qid
         WHERE p.partition_id = $1 AND q.tenant = queen.current_tenant()),
    dead AS MATERIALIZED (
        SELECT r.consumer_group FROM queen.dead_letter_record r
         WHERE r.partition_id = $1 AND r.at_offset = $2 AND r.status <> 'replayed')
    SELECT g.consumer_group,
           CASE WHEN g.consumer_group IN (SELECT d.consumer_group FROM dead d) THEN 'dead_letter'
                WHEN s.state = 'blocked' THEN 'waiting' ELSE s.state END,
           g.settled + 1,
           CASE WHEN s.state = 'in_progress' THEN s.until END,
           CASE WHEN s.state = 'resting' THEN s.until END,
           s.state = 'processed', s.outcome, s.ended_by, s.ended_at
      FROM place t
     CROSS JOIN LATERAL (SELECT g.gid, g.consumer_group, g.settled FROM queen.group_position g
                          WHERE g.pid = t.pid AND g.gid IS NOT NULL OFFSET 0) g
     CROSS JOIN LATERAL queen.offset_state(g.gid, t.pid, $2) s
     WHERE s.state IS NOT NULL
$$;

COMMENT ON FUNCTION queen.message_groups(uuid, bigint) IS
'Returns what each consumer group has done with one message: processed, in_progress, waiting, resting, dead_letter or removed.
Example: SELECT g.consumer_group, g.state FROM queen.partitions p, queen.message_groups(p.partition_id, 0) g WHERE p.queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.message_groups(uuid, bigint) FROM PUBLIC;

-- functions/console/message_life.sql

-- Returns what is known about one message: content, state of each group, dead letters, replays and traces.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
--   redacted      If true, redact the message as queen.messages does.
-- Result: {"address": {"queue", "partition", "partitionId", "offset"}, "message", "firstOffset", "lastOffset",
--         "groups", "deadLetters", "events", "copies", "traces"}. NULL if there is neither a message nor a dead letter.
--         - message: null if retention has removed the message. payloadText has at most the first 256000 characters of
--           the payload; payloadBytes is the length of the whole payload.
--         - problem: {"code", "error"} if the message is damaged, otherwise null.
--         - firstOffset, lastOffset: the stored messages of the partition, or null if the partition is gone.
--         - groups: {"group", "state", "position", "leaseExpiresAt", "dueAt", "outcome", "endedBy", "endedAt"} for each
--           group that reads the partition, as in queen.message_groups. position is the offset of the first message that the group has not settled.
--           Each also has "ignored", as is_ignored of queen.message_endings; "blockedBy", the dead letter behind which the
--           message waits; "forOtherGroup", which is true for another group's replay; "deadLetterId"; and "decision". That is open,
--           replayed, repaired, discarded or null, or replaced if a rebuild or a second reading gets a replay in this place.
--           "replay" then has its {"partitionId", "offset"}. "inPlaceOf" is the offset in whose place the group gets a replay.
--           "waitsFor" is the offset of another message of its key, if this one rests only because that one does.
--         - events: entries of the audit log about the dead letters and their replay plans, and about queen.run_now,
--           oldest first. "was" is the state in which run_now has found the job.
--         - copies: earlier (replayed_from) and later (replayed_to) messages with the same content. now is what the
--           group of the dead letter has done with a later message, as in queen.dlq_plan_records. A message that has
--           failed again remains failed_again after its own replay. outcome and ignored say how the group has settled it.
-- Errors: None.
-- Example: SELECT queen.message_life(partition_id, 0) FROM queen.partitions WHERE queue = 'orders';
-- Tables: queen.partition, queen.queue, queen.segment, queen.trimmed, queen.subscription, queen.cursor,
--         queen.parallel_cursor, queen.delivery, queen.dead_letter_record, queen.dlq_event, queen.replay_item, queen.trace
--         (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.message_life(:id, 0);
CREATE FUNCTION queen.message_life(partition_id uuid, at_offset bigint, redacted boolean DEFAULT false)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me        constant uuid := queen.current_tenant();
    -- The actions in the audit log that have stored a copy of a message. Other actions also name a message, such as
    -- message_cancelled.
    replays   constant text[] := ARRAY['replay_moved', 'moved', 'repaired'];
    place     record;
    message   queen.stored_message;
    dead      uuid[];
    oldest    record;
    problem   json;
    result    json;
BEGIN
    SELECT q.name AS queue, e.* INTO place
      FROM queen.partition p
      JOIN queen.queue q ON q.qid = p.qid AND q.tenant = me
      JOIN queen.partition_extent e ON e.pid = p.pid
     WHERE p.partition_id = $1;
    BEGIN
        SELECT m.* INTO message
          FROM queen.messages_at(ARRAY[$1], ARRAY[$2], redacted => $3, payload_chars => 256000, jsonb_payload => false) m;
    EXCEPTION WHEN SQLSTATE 'QN011' OR SQLSTATE 'QN012' THEN
        problem := json_build_object('code', SQLSTATE, 'error', SQLERRM);
    END;
    -- Keep only the ids, because an array of rows would contain copies of the payload.
    dead := ARRAY(SELECT r.id FROM queen.dead_letter_record r
                   WHERE r.partition_id = $1 AND r.at_offset = $2 AND r.tenant = me ORDER BY r.failed_at, r.id);
    SELECT r.queue, r.partition, r.message_id, r.transaction_id INTO oldest FROM queen.dead_letter_record r WHERE r.id = dead[1];
    IF message.message_id IS NULL AND cardinality(dead) = 0 AND problem IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT json_build_object(
               'address', json_build_object(
                   'queue', coalesce(place.queue, oldest.queue), 'partition', coalesce(place.name, oldest.partition),
                   'partitionId', $1, 'offset', $2),
               'message', CASE WHEN message.message_id IS NOT NULL THEN json_build_object(
                   'transactionId', message.transaction_id, 'messageId', message.message_id, 'createdAt', message.created_at,
                   'producer', message.producer, 'payloadText', message.payload_text,
                   'payloadBytes', message.payload_bytes, 'headers', message.headers, 'traceId', message.trace_id,
                   'redacted', message.is_redacted, 'encrypted', message.is_encrypted) END,
               'problem', problem,
               'firstOffset', place.log_start,
               'lastOffset', place.last_offset,
               'groups', queen.groups_json($1, $2, coalesce(message.message_id, oldest.message_id)),
               'deadLetters', (
                   SELECT coalesce(json_agg(json_build_object(
                              'id', d.id, 'group', d.consumer_group, 'status', d.status, 'error', d.error,
                              'class', d.failure_class, 'code', d.error_code, 'fingerprint', d.fingerprint,
                              'attempts', d.attempts, 'failedAt', d.failed_at) ORDER BY d.failed_at, d.id), '[]')
                     FROM queen.dead_letter_record d WHERE d.id = ANY (dead)),
               'events', (
                   SELECT coalesce(json_agg(json_build_object(
                              'at', e.at, 'action', e.action, 'actor', e.actor, 'planId', e.plan_id, 'dlqId', e.dlq_id,
                              'was', CASE WHEN e.action = 'message_run_now' THEN e.detail -> 'was' END,
                              'reason', queen.shown_to_caller(to_jsonb(coalesce(e.detail ->> 'reason', e.detail ->> 'note'))))
                              ORDER BY e.seq), '[]')
                     FROM (SELECT e.* FROM queen.dlq_event e
                            WHERE e.dlq_id = ANY (dead) AND e.tenant = me
                            UNION
                           SELECT e.* FROM queen.dlq_event e
                            WHERE e.plan_id IN (SELECT i.plan_id FROM queen.replay_item i
                                                 WHERE i.dlq_id = ANY (dead))
                              AND e.dlq_id IS NULL AND e.tenant = me
                            UNION
                           SELECT e.* FROM (SELECT * FROM queen.dlq_event e
                                             WHERE e.detail ->> 'messageId' = coalesce(message.message_id, oldest.message_id)::text
                                               AND e.detail ? 'messageId' OFFSET 0) e
                            WHERE e.action = 'message_run_now' AND e.tenant = me
                            ORDER BY seq LIMIT 200) e),
               'copies', (
                   SELECT coalesce(json_agg(json_build_object(
                              'relation', c.relation, 'queue', c.queue, 'partition', c.partition, 'partitionId', c.partition_id,
                              'offset', c.at_offset, 'transactionId', c.transaction_id, 'at', c.at,
                              'outcome', o.outcome, 'ignored', o.outcome IS NOT NULL AND o.is_ignored,
                              'now', CASE
                                  WHEN c.relation = 'replayed_from' THEN NULL
                                  WHEN c.failed_again
                                    OR EXISTS (SELECT FROM queen.dead_letter_record r
                                                WHERE r.partition_id = c.partition_id AND r.at_offset = c.at_offset
                                                  AND r.consumer_group = c.consumer_group) THEN 'failed_again'
                                  ELSE coalesce((
                                      SELECT CASE g.state WHEN 'resting' THEN 'waiting' WHEN 'removed' THEN 'unknown' ELSE g.state END
                                        FROM queen.message_groups(c.partition_id, c.at_offset) g
                                       WHERE g.consumer_group = c.consumer_group), 'unknown') END) ORDER BY c.at), '[]')
                     FROM (SELECT 'replayed_to' AS relation, e.detail ->> 'toQueue' AS queue, e.detail ->> 'toPartition' AS partition,
                                  (e.detail ->> 'partitionId')::uuid AS partition_id, (e.detail ->> 'offset')::bigint AS at_offset,
                                  e.detail ->> 'transactionId' AS transaction_id, e.at, e.consumer_group,
                                  -- The new dead letter may have been deleted, for example because it was replayed, too.
                                  EXISTS (SELECT FROM queen.replay_item i
                                           WHERE i.dlq_id = e.dlq_id AND i.plan_id = e.plan_id AND i.failed_again)
                                  OR EXISTS (SELECT FROM queen.dlq_event f
                                              WHERE f.detail ->> 'originalMessageId' = e.detail ->> 'messageId'
                                                AND f.detail ? 'messageId' AND f.tenant = me AND f.action = ANY (replays)
                                                AND f.consumer_group = e.consumer_group) AS failed_again
                             FROM queen.dlq_event e
                            WHERE e.detail ->> 'originalMessageId' = coalesce(message.message_id, oldest.message_id)::text
                              AND e.detail ? 'messageId' AND e.tenant = me AND e.action = ANY (replays)
                            UNION ALL
                           SELECT 'replayed_from', e.queue, r.partition, r.partition_id, r.at_offset,
                                  e.detail ->> 'originalTransactionId', e.at, e.consumer_group, false
                             FROM queen.dlq_event e
                             LEFT JOIN queen.dead_letter_record r ON r.id = e.dlq_id
                            WHERE e.detail ->> 'messageId' = coalesce(message.message_id, oldest.message_id)::text
                              AND e.detail ? 'messageId' AND e.tenant = me AND e.action = ANY (replays)) c
                     LEFT JOIN LATERAL (SELECT * FROM queen.message_endings(c.partition_id, c.at_offset) o
                                         WHERE c.relation = 'replayed_to' AND o.consumer_group = c.consumer_group) o ON true),
               'traces', (
                   SELECT coalesce(json_agg(json_build_object(
                              'at', t.created_at, 'name', t.event_type, 'data', t.data, 'group', t.consumer_group)
                              ORDER BY t.created_at, t.id), '[]')
                     FROM queen.traces($1, coalesce(message.transaction_id, oldest.transaction_id, '')) t))
      INTO result;
    RETURN result;
END
$$;

COMMENT ON FUNCTION queen.message_life(uuid, bigint, boolean) IS
'Returns what is known about one message: content, state of each group, dead letters, replays and traces.
Example: SELECT queen.message_life(partition_id, 0) FROM queen.partitions WHERE queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.message_life(uuid, bigint, boolean) FROM PUBLIC;

-- functions/console/message_outcomes.sql

-- Returns how a stored message has ended, for each group that has settled it. The columns are those of queen.job_result.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Example: SELECT o.* FROM queen.partitions p, queen.message_outcomes(p.partition_id, 0) o WHERE p.queue = 'orders';
-- Tables: Those of job_result.
-- Locks: None.
-- Read-only: yes
-- Inherits: message_groups since 0.3.0
-- Test: SELECT queen.message_outcomes(:id, 0);
CREATE FUNCTION queen.message_outcomes(partition_id uuid, at_offset bigint)
    RETURNS TABLE (consumer_group text, outcome text, ended_by text, ended_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_message_outcomes';

COMMENT ON FUNCTION queen.message_outcomes(uuid, bigint) IS
'Returns how a stored message has ended, for each group that has settled it. The columns are those of queen.job_result.
Example: SELECT o.* FROM queen.partitions p, queen.message_outcomes(p.partition_id, 0) o WHERE p.queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.message_outcomes(uuid, bigint) FROM PUBLIC;

-- functions/console/queue_status.sql

-- Returns the consumer groups of a queue, its options, and the partitions in which a group is furthest behind.
--
-- It costs about as much as queen.group_lag.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Show the partitions as this group sees them. NULL means the group that is furthest behind.
--   sort            The order of the partitions. lag: oldest unsettled message first. name: by name.
--   prefix          List only partitions whose name begins with this text.
--   after           The value of next on the previous page. With sort => 'name', that is the name of a partition.
--   max_rows        List at most this many partitions.
--   band            List only partitions that distribution counts at this place, from 0. The order is then always lag.
-- Result: {"queue", "group", "total", "next", "distribution", "partitions", "groups", "options", "preset"}.
--         - total: the number of partitions of the queue.
--         - next: the value of after for the next page. null if there is none.
--         - distribution: the group's partitions by lag, as in queen.group_lag.
--         - partitions: {"partition", "partitionId", "waiting", "inProgress", "behindSeconds", "deadLetters",
--           "lastMessageAt"}. deadLetters counts those of the group.
--         - groups: {"group", "waiting", "inProgress", "behindSeconds", "deadLetters", "paused", "pausedBy",
--           "pausedAt", "pausedReason", "due", "dueSeconds", "reason", "workers"}, those that are furthest behind first.
--           The last four are as in queen.status. "ownOptions" has the options that the group does not take from the queue.
--         - preset: recommended or queen_mq, the defaults with which the queue was created.
-- Errors: QN013 (no such queue); 22023 (unknown sort, invalid after, or negative max_rows).
-- Example: SELECT queen.queue_status('orders') -> 'distribution';
-- Tables: Those of depths; queen.dlq_tally, queen.dead_letter_record, queen.dlq_event (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.queue_status(
    queue text,
    consumer_group text DEFAULT NULL,
    sort text DEFAULT 'lag',
    prefix text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 50,
    band int DEFAULT NULL
)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me     constant uuid := queen.current_tenant();
    now    constant timestamptz := clock_timestamp();
    this   queen.queue;
    by_lag constant boolean := $3 = 'lag' OR $7 IS NOT NULL;
    -- In the order of the lag, which changes all the time, a page begins after a number of partitions.
    skip   int := 0;
    result json;
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('consumer_group', octet_length($2)),
            queen.check_size('sort', octet_length($3)),
            queen.check_size('prefix', octet_length($4)),
            queen.check_size('after', octet_length($5));
    SELECT q.* INTO this FROM queen.queue q WHERE q.tenant = me AND q.name = $1;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'there is no queue "%"', left($1, 64) USING ERRCODE = 'QN013';
    END IF;
    IF NOT coalesce($3 IN ('lag', 'name'), false) THEN
        RAISE EXCEPTION 'sort must be lag or name' USING ERRCODE = '22023';
    ELSIF by_lag AND $5 !~ '^[0-9]{1,9}$' THEN
        RAISE EXCEPTION 'in the order of the lag, after must be the value of next from an earlier page' USING ERRCODE = '22023';
    ELSIF by_lag THEN
        skip := coalesce($5::int, 0);
    END IF;
    max_rows := least(coalesce(max_rows, 50), 1000000000);
    WITH lag AS MATERIALIZED (
        SELECT l.*, round(coalesce(extract(epoch FROM now - l.oldest_unsettled_at), 0), 1) AS behind,
               row_number() OVER (ORDER BY l.oldest_unsettled_at, l.consumer_group) AS rank
          FROM queen.group_lag($1, $4, CASE WHEN by_lag AND $6 > 0 THEN skip + $6 + 1 ELSE $6 END, $7) l),
    chosen AS MATERIALIZED (
        SELECT l.* FROM lag l WHERE l.consumer_group = $2 OR $2 IS NULL AND l.rank = 1),
    page AS MATERIALIZED (
        SELECT l.*
          FROM chosen c
         CROSS JOIN LATERAL queen.partition_list(
               $1, c.consumer_group, after => CASE WHEN NOT by_lag THEN $5 END, prefix => $4, max_rows => $6,
               partition_ids => CASE WHEN by_lag THEN c.partition_ids[skip + 1 : skip + $6] END) WITH ORDINALITY l)
    SELECT json_build_object(
               'queue', this.name,
               'group', coalesce($2, (SELECT c.consumer_group FROM chosen c)),
               'total', (SELECT coalesce(sum(p.partitions), 0) FROM queen.queue_size_part p WHERE p.qid = this.qid),
               'next', CASE WHEN by_lag THEN (SELECT (skip + $6)::text FROM chosen c WHERE cardinality(c.partition_ids) > skip + $6)
                            ELSE (SELECT p.partition FROM page p WHERE p.ordinality = $6) END,
               'preset', CASE WHEN queen.defaults($1) IS NULL THEN 'queen_mq' ELSE 'recommended' END,
               'distribution', coalesce((SELECT c.distribution FROM chosen c), '{0,0,0,0,0,0,0}'),
               'partitions', (
                   SELECT coalesce(json_agg(json_build_object(
                              'partition', p.partition, 'partitionId', p.partition_id, 'waiting', p.pending, 'inProgress', p.processing,
                              'behindSeconds', round(coalesce(extract(epoch FROM now - p.oldest_unsettled_at), 0), 1),
                              'deadLetters', d.n, 'lastMessageAt', p.last_write_at) ORDER BY p.ordinality), '[]')
                     FROM page p
                    CROSS JOIN LATERAL (SELECT count(*) AS n FROM queen.dead_letter_record r
                                         WHERE r.partition_id = p.partition_id AND r.status IN ('pending', 'approved')
                                           AND coalesce(r.consumer_group = (SELECT c.consumer_group FROM chosen c), true)) d),
               'groups', (
                   SELECT coalesce(json_agg(json_build_object(
                              'group', l.consumer_group, 'waiting', l.pending, 'inProgress', l.processing, 'behindSeconds', l.behind,
                              'deadLetters', coalesce(d.n, 0), 'paused', s.paused_at IS NOT NULL, 'pausedAt', s.paused_at,
                              'pausedReason', s.pause_reason, 'due', l.due, 'reason', l.reason, 'workers', l.workers,
                              'dueSeconds', round(greatest(extract(epoch FROM now - l.due_since), 0), 1),
                              'ownOptions', (SELECT o.own FROM queen.group_option o WHERE o.gid = s.gid)
                                  || jsonb_strip_nulls(jsonb_build_object('blockOnDeadLetter', s.options::jsonb -> 'blockOnDeadLetter',
                                                                          'rebuildOf', s.options::jsonb -> 'rebuildOf')),
                              'pausedBy', CASE WHEN s.paused_at IS NOT NULL THEN (
                                  SELECT e.actor FROM queen.dlq_event e
                                   WHERE e.tenant = me AND e.dlq_id IS NULL AND e.action IN ('group_paused', 'group_auto_paused') AND e.queue = this.name
                                     AND e.consumer_group = s.name ORDER BY e.seq DESC LIMIT 1) END) ORDER BY l.rank), '[]')
                     FROM lag l
                     JOIN queen.subscription s ON s.qid = this.qid AND s.name = l.consumer_group
                     LEFT JOIN (SELECT t.consumer_group, sum(t.n) AS n FROM queen.dlq_tally t
                                 WHERE t.tenant = me AND t.queue = this.name AND t.status IN ('pending', 'approved')
                                 GROUP BY t.consumer_group) d ON d.consumer_group = s.name),
               'options', regexp_replace(this.options, ',"jobSetup":[{].*$', '}')::json)
      INTO result;
    RETURN result;
END
$$;

COMMENT ON FUNCTION queen.queue_status(text, text, text, text, text, int, int) IS
'Returns the consumer groups of a queue, its options, and the partitions in which a group is furthest behind.
Example: SELECT queen.queue_status(''orders'') -> ''distribution'';';
REVOKE ALL ON FUNCTION queen.queue_status(text, text, text, text, text, int, int) FROM PUBLIC;

-- functions/console/record_counts.sql

-- Records the message counts of all consumer groups, for queen.history. The sidecar calls it once a minute.
--
-- The function keeps one row a minute for 2 days, and one row for each quarter of an hour for 30 days. It does nothing if there
-- is a row for this minute, or if another session is recording. If recording takes longer than 6 seconds, the function pauses
-- for ten times as long. It records nothing during a restore, or on a logical subscriber.
--
-- Arguments:
--   all_tenants  If true, record the counts of all tenants instead of the current one.
-- Example: SELECT queen.record_counts();
-- Tables: Those of queen.depths; queen.dlq_tally (read); queen.count_history (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
CREATE FUNCTION queen.record_counts(all_tenants boolean DEFAULT false)
    RETURNS void
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    -- A row has at most this many groups: first those with waiting messages, then those with the most messages.
    max_groups  constant int := 1000;
    -- Transactions that create a dead letter can commit this much later, and are still counted.
    max_delay   constant interval := '10 minutes';
    session_tenant constant text := coalesce(current_setting('queen.tenant', true), '');
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    tenants     uuid[];
    me          uuid;
    began       timestamptz;
    all_counts  text;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('queen.record_counts', 0)) OR NOT queen.begin_background_work() THEN
        RETURN;
    END IF;
    tenants := ARRAY(SELECT DISTINCT q.tenant FROM queen.queue q
                      WHERE (all_tenants OR q.tenant = queen.current_tenant())
                        AND NOT EXISTS (SELECT FROM queen.count_history h
                                         WHERE h.tenant = q.tenant
                                           AND h.at > this_minute - greatest(interval '1 minute', 10 * h.took)));
    FOREACH me IN ARRAY tenants LOOP
        began := clock_timestamp();
        PERFORM set_config('queen.tenant', me::text, true);
        WITH previous AS MATERIALIZED (
            SELECT h.at, h.counts::jsonb AS counts FROM queen.count_history h WHERE h.tenant = me ORDER BY h.at DESC LIMIT 1),
        depth AS MATERIALIZED (
            SELECT d.queue, d.consumer_group, d.settled + d.total_lag AS stored, d.total_lag, d.pending,
                   round(coalesce(extract(epoch FROM began - d.oldest_unsettled_at), 0)) AS behind,
                   count(d.consumer_group) OVER (PARTITION BY d.queue) AS groups
              FROM queen.depths() d),
        dead AS MATERIALIZED (
            -- Do not compare the numbers of existing dead letters, because some may have been deleted. dlq_tally has the
            -- number of new dead letters in each minute of the last hour.
            SELECT t.queue, t.consumer_group,
                   coalesce(sum(t.filed) FILTER (WHERE t.minute >= (SELECT p.at FROM previous p) - max_delay), 0) AS since_previous,
                   coalesce(sum(t.filed) FILTER (WHERE t.minute >= this_minute - max_delay), 0) AS recent,
                   coalesce(sum(t.n) FILTER (WHERE t.status IN ('pending', 'approved')), 0) AS open
              FROM queen.dlq_tally t WHERE t.tenant = me GROUP BY t.queue, t.consumer_group),
        counted AS (
            SELECT coalesce(s.gid, -q.qid) AS key, d.stored, d.total_lag, d.pending, d.behind,
                   coalesce(f.since_previous, 0) AS since_previous, coalesce(f.recent, 0) AS recent, coalesce(f.open, 0) AS open
              FROM depth d
              JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
              LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = d.consumer_group
              LEFT JOIN dead f ON f.queue = d.queue AND f.consumer_group = d.consumer_group
             WHERE d.consumer_group IS NOT NULL OR d.groups = 0
             ORDER BY d.pending > 0 DESC, d.stored DESC
             LIMIT max_groups)
        SELECT json_object_agg(c.key, json_build_array(
                   c.stored, c.total_lag, c.pending, c.behind,
                   coalesce((p.last ->> 4)::bigint, 0) + greatest(c.since_previous - coalesce((p.last ->> 6)::bigint, 0), 0),
                   c.open, c.recent))
          INTO all_counts
          FROM (SELECT * FROM counted
                 UNION ALL
                SELECT 0, sum(d.stored), sum(d.total_lag), sum(d.pending), max(d.behind),
                       (SELECT coalesce(sum(f.since_previous), 0) FROM dead f), (SELECT coalesce(sum(f.recent), 0) FROM dead f),
                       (SELECT coalesce(sum(f.open), 0) FROM dead f)
                  FROM depth d WHERE d.consumer_group IS NULL) c
          LEFT JOIN LATERAL (SELECT p.counts -> c.key::text AS last FROM previous p) p ON true;
        INSERT INTO queen.count_history (tenant, at, took, counts) VALUES (me, this_minute, clock_timestamp() - began, all_counts);
    END LOOP;
    PERFORM set_config('queen.tenant', session_tenant, true);
    DELETE FROM queen.count_history h
     WHERE h.at < this_minute - interval '30 days'
        OR h.at < this_minute - interval '2 days'
           AND EXISTS (SELECT FROM queen.count_history o
                        WHERE o.tenant = h.tenant AND o.at < h.at AND o.at >= date_bin('15 minutes', h.at, '2000-01-01 UTC'));
END
$$;

COMMENT ON FUNCTION queen.record_counts(boolean) IS
'Records the message counts of all consumer groups, for queen.history. The sidecar calls it once a minute.
Example: SELECT queen.record_counts();';
REVOKE ALL ON FUNCTION queen.record_counts(boolean) FROM PUBLIC;

-- functions/console/record_reveal.sql

-- Records in the audit log that a person reads a message that is otherwise shown redacted. Does not return the message.
--
-- The console and other programs for operators call this function before they show the whole message. If the message has dead
-- letters, each gets an entry, so that its history shows the reading.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Result: true if the partition exists.
-- Example: SELECT queen.record_reveal(partition_id, 0) FROM queen.partitions WHERE queue = 'orders';
-- Tables: queen.queue, queen.partition, queen.dead_letter_record (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.record_reveal(:id, 0);
CREATE FUNCTION queen.record_reveal(partition_id uuid, at_offset bigint)
    RETURNS boolean
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    WITH event AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, detail)
        SELECT q.tenant, queen.actor(), 'payload_revealed', r.id, q.name,
               jsonb_build_object('partition', p.name, 'partitionId', p.partition_id, 'offset', $2)
          FROM queen.partition p JOIN queen.queue q ON q.qid = p.qid
          LEFT JOIN queen.dead_letter_record r ON r.partition_id = $1 AND r.at_offset = $2
         WHERE p.partition_id = $1 AND q.tenant = queen.current_tenant()
        RETURNING 1)
    SELECT EXISTS (SELECT FROM event)
$$;

COMMENT ON FUNCTION queen.record_reveal(uuid, bigint) IS
'Records in the audit log that a person reads a message that is otherwise shown redacted. Does not return the message.
Example: SELECT queen.record_reveal(partition_id, 0) FROM queen.partitions WHERE queue = ''orders'';';
REVOKE ALL ON FUNCTION queen.record_reveal(uuid, bigint) FROM PUBLIC;

-- functions/console/tail_messages.sql

-- Returns the messages of a queue that were committed since the last call, without consuming them. messages_at reads them.
--
-- The cost of a call grows with the partitions that were written in about the last minute, or since the previous call. To
-- wait for new messages, call queen.wait or queen.wait_changes between two calls.
--
-- Arguments:
--   queue      Queue name.
--   partition  Return only messages of this partition.
--   after      The value of next from the previous call. NULL returns the newest messages of all.
--   max_rows   Return at most this many messages, the newest ones.
-- Result: partition_ids and offsets of the messages, newest first, for queen.messages_at. skipped is the number of new
--         messages that max_rows has left out. No message is returned twice, and a message is never missed because its
--         transaction took long, up to one day. While a transaction with more than 64 subtransactions (savepoints) runs, new
--         messages are returned only after its end. Successive calls keep the order of each partition: where pushes
--         overlap, a message is returned when those before it have committed or failed.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (invalid after, or negative max_rows).
-- Example: SELECT m.* FROM queen.tail_messages('orders') t, queen.messages_at(t.partition_ids, t.offsets) m;
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.tail_messages('orders');
CREATE FUNCTION queen.tail_messages(
    queue text,
    partition text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT skipped bigint, OUT next text
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_tail_messages';

COMMENT ON FUNCTION queen.tail_messages(text, text, text, int) IS
'Returns the messages of a queue that were committed since the last call, without consuming them. messages_at reads them.
Example: SELECT m.* FROM queen.tail_messages(''orders'') t, queen.messages_at(t.partition_ids, t.offsets) m;';
REVOKE ALL ON FUNCTION queen.tail_messages(text, text, text, int) FROM PUBLIC;

-- functions/sidecar/ack_many_json.sql

-- Applies the acknowledgments of several HTTP requests in one call, for the sidecar.
--
-- So many clients share one commit. The requests are applied in order, each like a call of queen.ack_batch by the rules of
-- the Queen MQ API. A failed message affects only messages of its own request. An SQL error undoes all requests, and the
-- sidecar then sends each one separately.
--
-- Arguments:
--   requests  A JSON array of objects {consumerGroup, acknowledgments}, with acknowledgments as in queen.ack_batch, but an
--             unknown status counts as failed. A consumerGroup that is missing, null or empty means __QUEUE_MODE__.
--             Missing or null acknowledgments are an empty list.
-- Result: A JSON array with one array for each request, in order. That has one object for each acknowledgment, as the Queen MQ
--         API defines it. If a conflating group completes a message, the object also has conflated, the number of skipped messages.
-- Errors: The same as in queen.ack_batch, except that an unknown status is not an error. The error text begins with the number
--         of the request, counted from 0.
-- Example: SELECT queen.ack_many_json('[{"consumerGroup": "billing", "acknowledgments": []}]');
-- Tables: The same as in queen.ack_batch.
-- Locks: The cursors of all groups and partitions that the requests name, until the transaction ends. The call locks
--        all cursors first, ordered by group name and partition. Every function that locks several cursors uses this
--        order, so such calls cannot deadlock.
-- Read-only: no
CREATE FUNCTION queen.ack_many_json(requests text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_ack_many_json';

COMMENT ON FUNCTION queen.ack_many_json(text) IS
'Applies the acknowledgments of several HTTP requests in one call, for the sidecar.
Example: SELECT queen.ack_many_json(''[{"consumerGroup": "billing", "acknowledgments": []}]'');';
REVOKE ALL ON FUNCTION queen.ack_many_json(text) FROM PUBLIC;

-- functions/sidecar/configure_json.sql

-- configure with JSON text as argument and result, and with the defaults of the Queen MQ API, for the sidecar.
--
-- These defaults make all partitions ordered. They apply to every queue that a function for the sidecar creates.
--
-- Arguments:
--   queue    Queue name: 1 to 255 characters, not blank, no control characters.
--   options  The options to set: a JSON object such as {"leaseTime": 120}.
--   mode     merge or replace.
-- Result: All options of the queue with their values, as one JSON object.
-- Errors: The same as in queen.configure.
-- Example: SELECT queen.configure_json('orders', '{"leaseTime": 120}');
-- Tables: The same as in queen.configure.
-- Locks: The same as in queen.configure.
-- Read-only: no
-- Inherits: configure since 0.1.0
CREATE FUNCTION queen.configure_json(queue text, options text, mode text DEFAULT 'merge')
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_json';

COMMENT ON FUNCTION queen.configure_json(text, text, text) IS
'configure with JSON text as argument and result, and with the defaults of the Queen MQ API, for the sidecar.
Example: SELECT queen.configure_json(''orders'', ''{"leaseTime": 120}'');';
REVOKE ALL ON FUNCTION queen.configure_json(text, text, text) FROM PUBLIC;

-- functions/sidecar/confirm.sql

-- Does what queen.preview has shown, and nothing else. A preview can be confirmed once.
--
-- The actions on jobs and a seek forward leave newer work as it is. The other actions cannot be partial, so they fail if there
-- is more to change than was shown: a flow has got members, a queue has got work, an option has another value, or a group that
-- goes back has settled further messages. The argument force lets the action include these, apart from configure.
--
-- Arguments:
--   action      As in queen.preview.
--   arguments   As in queen.preview.
--   preview_id  The previewId of its result.
-- Result: What has changed.
--         - The actions on jobs: their result, and shown, the number of the preview. left counts the other matches as notShown.
--         - seek: {"partitions", "again", "skipped", "waiting"}. waiting counts the messages that the group still gets.
--         - cancel_flow and configure: as in queen.preview.
--         - drop_queue: {"deleted"}.
-- Errors: Those of the action; QN035 (the preview has expired, is confirmed already, or has not shown everything).
-- Example: SELECT queen.confirm('cancel_jobs', a, (queen.preview('cancel_jobs', a) ->> 'previewId')::uuid) FROM CAST('{"filter": {"queue": "orders"}}' AS jsonb) a;
-- Tables: Those of the action; queen.stored_preview (deleted from).
-- Locks: Those of the action.
-- Read-only: no
-- Test: SELECT queen.confirm('cancel_jobs', '{"filter": {"queue": "orders"}}', :id);
CREATE FUNCTION queen.confirm(action text, arguments jsonb, preview_id uuid)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_confirm';

COMMENT ON FUNCTION queen.confirm(text, jsonb, uuid) IS
'Does what queen.preview has shown, and nothing else. A preview can be confirmed once.
Example: SELECT queen.confirm(''cancel_jobs'', a, (queen.preview(''cancel_jobs'', a) ->> ''previewId'')::uuid) FROM CAST(''{"filter": {"queue": "orders"}}'' AS jsonb) a;';
REVOKE ALL ON FUNCTION queen.confirm(text, jsonb, uuid) FROM PUBLIC;

-- functions/sidecar/depths_with_keys.sql

-- Returns the rows of queen.depths with each group's late, blocked and paused keys, so that status and the metrics read each key once.
--
-- Result: The columns of depths, and these, which are NULL without a group:
--         - late_keys: the partitions that are not blocked, and whose first unsettled message has waited for over 5 minutes.
--         - unserved_keys: those of them that a consumer could have taken for 5 minutes.
--         - few_keys_late: whether only a few keys are late, while others flow.
--         - blocked_keys, blocked_waiting, blocked_since: as in the view blocked_groups.
--         - worst_late_pid, worst_blocked_pid: internal id of the partition in which the most messages wait.
--         - paused_keys, rate_limited_keys: the keys whose messages wait for the end of a pause_key, or for partitionRateLimit.
--         - held_messages, held_until: those messages, and when the first of the keys continues.
-- Example: SELECT queue, consumer_group, late_keys FROM queen.depths_with_keys();
-- Tables: Those of depths; queen.dead_letter_record, queen.outcome, queen.ignored_event (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: depths since 0.6.0
CREATE FUNCTION queen.depths_with_keys()
    RETURNS TABLE (queue text, consumer_group text, partitions bigint, messages bigint, pending bigint, processing bigint,
                   oldest_pending_at timestamptz, partitions_with_lag bigint, total_lag bigint, oldest_unsettled_at timestamptz,
                   active_leases bigint, leased_partitions bigint, settled bigint, partitions_pending bigint,
                   partitions_with_messages bigint, due bigint, due_since timestamptz, reason text, workers int, failing bigint,
                   failing_since timestamptz, retries bigint, late_keys bigint, unserved_keys bigint, few_keys_late boolean,
                   worst_late_pid bigint, blocked_keys bigint, blocked_waiting bigint,
                   blocked_since timestamptz, worst_blocked_pid bigint, paused_keys bigint, rate_limited_keys bigint,
                   held_messages bigint, held_until timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_depths_with_keys';

COMMENT ON FUNCTION queen.depths_with_keys() IS
'Returns the rows of queen.depths with each group''s late, blocked and paused keys, so that status and the metrics read each key once.
Example: SELECT queue, consumer_group, late_keys FROM queen.depths_with_keys();';
REVOKE ALL ON FUNCTION queen.depths_with_keys() FROM PUBLIC;

-- functions/sidecar/dlq_move_json.sql

-- dlq_move_v1 with JSON text as result, for the routes of the Queen MQ API.
--
-- As that API prescribes, it also moves an encrypted payload into an existing queue that is not encrypted.
--
-- Arguments:
--   dlq_id        Id of the dead letter.
--   to_queue      Destination queue. NULL means the original queue.
--   to_partition  Destination partition. NULL means the original partition.
-- Result: The same as in queen.dlq_move_v1.
-- Errors: The same as in queen.dlq_move_v1, except for that destination.
-- Example: SELECT queen.dlq_move_json(id) FROM queen.dlq_list_v2('orders', max_rows => 1);
-- Tables: The same as in queen.dlq_move_v1.
-- Locks: The same as in queen.dlq_move_v1.
-- Read-only: no
-- Inherits: dlq_move_v1 since 0.9.0
-- Test: SELECT queen.dlq_move_json(:id);
CREATE FUNCTION queen.dlq_move_json(dlq_id uuid, to_queue text DEFAULT NULL, to_partition text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_move_json';

COMMENT ON FUNCTION queen.dlq_move_json(uuid, text, text) IS
'dlq_move_v1 with JSON text as result, for the routes of the Queen MQ API.
Example: SELECT queen.dlq_move_json(id) FROM queen.dlq_list_v2(''orders'', max_rows => 1);';
REVOKE ALL ON FUNCTION queen.dlq_move_json(uuid, text, text) FROM PUBLIC;

-- functions/sidecar/due_json.sql

-- Returns in how many milliseconds a pop may find a message, for each [queue, consumer_group] or [queue, consumer_group, partition].
--
-- Some messages become available only because time passes, for example when a lease expires, and queen.wait_changes
-- does not report them, because it reports only commits. The function reserves no messages, so another consumer may
-- receive a message first.
--
-- Arguments:
--   watches  A JSON array of [queue, consumer_group] or [queue, consumer_group, partition]. A consumer_group of null
--            means __QUEUE_MODE__; a partition of null means any partition.
-- Result: A JSON array with one element for each watch, in order. 0 means that a pop may find a message now, or that
--         the function cannot exclude it. A number n means that no message will be available in the next n
--         milliseconds, so ask again after this time. null means that no message will become available without a
--         commit, or that the partition does not exist. If the queue or the group does not exist, the result is 0,
--         because the next pop creates it.
-- Errors: 22023 (watches is NULL or not such an array).
-- Example: SELECT queen.due_json('[["orders", "billing"], ["orders", "billing", "eu"]]');
-- Tables: queen.queue, queen.subscription, queen.ready, queen.partition, queen.cursor, queen.segment, queen.trimmed
--         (read); queen.group_activity (written, unless the transaction is read-only).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.due_json(watches text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_due_json';

COMMENT ON FUNCTION queen.due_json(text) IS
'Returns in how many milliseconds a pop may find a message, for each [queue, consumer_group] or [queue, consumer_group, partition].
Example: SELECT queen.due_json(''[["orders", "billing"], ["orders", "billing", "eu"]]'');';
REVOKE ALL ON FUNCTION queen.due_json(text) FROM PUBLIC;

-- functions/sidecar/earlier_answer.sql

-- Returns the answer that a request has got in the last hour. If it is new, reserves its id, and returns NULL.
--
-- The sidecar calls it for a request with an idempotency key. After NULL, it makes the change and calls queen.keep_answer in
-- the same transaction.
--
-- Arguments:
--   request_id   Identifies the request and its repetitions.
--   fingerprint  A hash of its content.
-- Errors: 22023 (the id was used with another content, or by somebody else, or an erasure has removed its answer).
-- Example: SELECT queen.earlier_answer('7c9e6679-7425-40de-944b-e07fc1f90ae7', '16fd2706-8baf-433b-82eb-8c7fada847da');
-- Tables: queen.kept_answer (written).
-- Locks: The call waits for an open transaction that has the same id.
-- Read-only: no
CREATE FUNCTION queen.earlier_answer(request_id uuid, fingerprint uuid)
    RETURNS text
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    kept queen.kept_answer;
BEGIN
    IF $1 IS NULL OR $2 IS NULL THEN
        RAISE EXCEPTION 'request_id and fingerprint must not be NULL' USING ERRCODE = '22023';
    END IF;
    -- The update only locks and returns the row that is there.
    INSERT INTO queen.kept_answer AS k (request_id, tenant, actor, fingerprint)
    VALUES ($1, queen.current_tenant(), queen.actor(), $2)
    ON CONFLICT ON CONSTRAINT kept_answer_pkey DO UPDATE SET expires_at = k.expires_at
    RETURNING * INTO kept;
    IF (kept.tenant, kept.actor, kept.fingerprint) <> (queen.current_tenant(), queen.actor(), $2) THEN
        RAISE EXCEPTION 'an earlier request with this idempotency key was carried out, with other values or before an erasure; this one has changed nothing'
              USING ERRCODE = '22023';
    END IF;
    RETURN kept.answer;
END
$$;

COMMENT ON FUNCTION queen.earlier_answer(uuid, uuid) IS
'Returns the answer that a request has got in the last hour. If it is new, reserves its id, and returns NULL.
Example: SELECT queen.earlier_answer(''7c9e6679-7425-40de-944b-e07fc1f90ae7'', ''16fd2706-8baf-433b-82eb-8c7fada847da'');';
REVOKE ALL ON FUNCTION queen.earlier_answer(uuid, uuid) FROM PUBLIC;

-- functions/sidecar/encrypted_queues.sql

-- Lists the queues with the option encryptionEnabled, whose pushes the sidecar must not buffer on its disk.
--
-- Arguments:
--   all_tenants  If true, list the queues of all tenants instead of those of the session's tenant. Only for roles that
--                may set queen.tenant.
-- Result: One row for each queue.
-- Errors: 42501 (all_tenants without that right).
-- Example: SELECT queue FROM queen.encrypted_queues();
-- Tables: queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: push_batch_json since 0.9.0
CREATE FUNCTION queen.encrypted_queues(all_tenants boolean DEFAULT false)
    RETURNS TABLE (tenant uuid, queue text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_encrypted_queues';

COMMENT ON FUNCTION queen.encrypted_queues(boolean) IS
'Lists the queues with the option encryptionEnabled, whose pushes the sidecar must not buffer on its disk.
Example: SELECT queue FROM queen.encrypted_queues();';
REVOKE ALL ON FUNCTION queen.encrypted_queues(boolean) FROM PUBLIC;

-- functions/sidecar/keep_answer.sql

-- Keeps the answer to the request that queen.earlier_answer has reserved, and returns it.
--
-- Payloads must not outlive their dead letters, so the sample of a replay plan becomes empty.
--
-- Arguments:
--   request_id  As in queen.earlier_answer.
--   answer      The result of the change. NULL means that nothing was changed, and frees the id.
-- Example: SELECT queen.keep_answer('7c9e6679-7425-40de-944b-e07fc1f90ae7', 'true');
-- Tables: queen.kept_answer (updated, deleted from).
-- Locks: The request, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.keep_answer(request_id uuid, answer text)
    RETURNS text
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT queen.check_size('answer', octet_length($2));
    DELETE FROM queen.kept_answer k WHERE $2 IS NULL AND k.request_id = $1 AND k.tenant = queen.current_tenant() AND k.answer IS NULL;
    UPDATE queen.kept_answer k
       SET answer = CASE WHEN $2 LIKE '{%"planId": %' THEN jsonb_set($2::jsonb, '{sample}', '[]', false)::text ELSE $2 END
     WHERE k.request_id = $1 AND k.tenant = queen.current_tenant() AND k.answer IS NULL
    RETURNING k.answer
$$;

COMMENT ON FUNCTION queen.keep_answer(uuid, text) IS
'Keeps the answer to the request that queen.earlier_answer has reserved, and returns it.
Example: SELECT queen.keep_answer(''7c9e6679-7425-40de-944b-e07fc1f90ae7'', ''true'');';
REVOKE ALL ON FUNCTION queen.keep_answer(uuid, text) FROM PUBLIC;

-- functions/sidecar/limit_to.sql

-- Limits the rest of the transaction to the grants of a service. The sidecar calls it for a token that names a role.
--
-- The functions that push, pop and acknowledge then check that role's grants, even for a superuser. Views and SECURITY DEFINER
-- functions are not limited. A rollback to a savepoint does not lift the limit.
--
-- Arguments:
--   role     The exact name of a member of queen_service that is not a superuser. Its other rights do not count.
--   push_to  Queues to which the role must be allowed to push.
-- Errors: 42501 (the role is not a service, or may not push to one of the queues; the transaction is limited already).
-- Example: SELECT queen.limit_to('queen_service');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.limit_to(role text, push_to text[] DEFAULT NULL)
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_limit_to';

COMMENT ON FUNCTION queen.limit_to(text, text[]) IS
'Limits the rest of the transaction to the grants of a service. The sidecar calls it for a token that names a role.
Example: SELECT queen.limit_to(''queen_service'');';
REVOKE ALL ON FUNCTION queen.limit_to(text, text[]) FROM PUBLIC;

-- functions/sidecar/pop_json.sql

-- pop with the result as JSON text, for the sidecar.
--
-- Arguments:
--   queue              The same as in queen.pop.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   partition          The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   conflation         The same as in queen.pop.
--   max_bytes          Return at most this many bytes of messages; at least 1. The call always returns the first
--                      message, and the next pop returns the messages that did not fit. The size of a message is the
--                      size of its stored payload, headers, transaction id and producer, plus 64 to 100 bytes. NULL
--                      means about 64 MiB.
-- Result: A JSON object with leaseId and batches. Each batch is for one partition and has queue, partition,
--         partitionId, consumerGroup, deliveryAttempt and segments. Each segment has createdAt, messages, and the
--         offset of its first message. Each message has id, data (the payload, byte for byte) and, if present,
--         transactionId (unless it equals id), failures (unless 0), traceId, producerSub, headers and isEncrypted. The object has conflation
--         true if the group conflates, or will conflate once it is subscribed. The object has conflationConflict true
--         if the argument conflation differs from the group's setting. The object has subscribed false if the group is
--         not subscribed yet, because the partition does not exist, or because another transaction is creating the
--         queue or subscribing the group.
-- Errors: The same as in queen.pop.
-- Example: SELECT queen.pop_json('orders', 'billing', batch => 10);
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
CREATE FUNCTION queen.pop_json(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    conflation boolean DEFAULT NULL,
    max_bytes int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_pop_json';

COMMENT ON FUNCTION queen.pop_json(text, text, int, text, int, int, boolean, text, text, boolean, int) IS
'pop with the result as JSON text, for the sidecar.
Example: SELECT queen.pop_json(''orders'', ''billing'', batch => 10);';
REVOKE ALL ON FUNCTION queen.pop_json(text, text, int, text, int, int, boolean, text, text, boolean, int) FROM PUBLIC;

-- functions/sidecar/pop_matching_json.sql

-- pop_matching with the result as JSON text, for the sidecar.
--
-- Arguments:
--   namespace          The same as in queen.pop_matching.
--   task               The same as in queen.pop_matching.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   conflation         The same as in queen.pop.
--   max_bytes          The same as in queen.pop_json.
-- Result: The same as in queen.pop_json. subscribed is false if the group is not subscribed to any matching queue yet.
-- Errors: The same as in queen.pop_matching.
-- Example: SELECT queen.pop_matching_json(namespace => 'shop', batch => 10);
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
CREATE FUNCTION queen.pop_matching_json(
    namespace text DEFAULT NULL,
    task text DEFAULT NULL,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    conflation boolean DEFAULT NULL,
    max_bytes int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_pop_matching_json';

COMMENT ON FUNCTION queen.pop_matching_json(text, text, text, int, int, int, boolean, text, text, boolean, int) IS
'pop_matching with the result as JSON text, for the sidecar.
Example: SELECT queen.pop_matching_json(namespace => ''shop'', batch => 10);';
REVOKE ALL ON FUNCTION queen.pop_matching_json(text, text, text, int, int, int, boolean, text, text, boolean, int) FROM PUBLIC;

-- functions/sidecar/preview.sql

-- Returns what an action would do, and remembers that for an hour, so that queen.confirm can do only that.
--
-- The sidecar calls it for the web console. In SQL, call the action in a transaction instead, and roll back if its result is
-- not the expected one.
--
-- Arguments:
--   action     cancel_jobs, fail_jobs, run_jobs_now, seek, cancel_flow, drop_queue or configure.
--   arguments  For the three actions on jobs: {"filter", "redacted", "reason"}. For seek: {"queue", "consumerGroup",
--              "timestamp", "force"}, and no timestamp means the end. For cancel_flow: {"flowId", "force"}. For drop_queue:
--              {"queue", "force"}. For configure: {"queue", "options"}.
-- Result: {"previewId"}, and the effects.
--         - The actions on jobs: the result of their dry run.
--         - seek: the columns of queen.seek_preview.
--         - cancel_flow: its result, and deadLetters, which says how many of the cancelled jobs are dead letters.
--         - drop_queue: {"exists", "messages", "unfinished", "scheduled", "schedules", "flows", "deadLetters",
--           "openDeadLetters"}. unfinished has a number for each group.
--         - configure: changes, which has {"from", "to"} for each option that changes, also as a consequence.
-- Errors: Those of the action; 22023 (unknown action, other arguments, or seek for a group that does not exist); QN013 (seek or
--         configure for a queue that does not exist).
-- Example: SELECT queen.preview('cancel_jobs', '{"filter": {"queue": "orders"}}');
-- Tables: Those of the action (read); queen.stored_preview (written).
-- Locks: cancel_flow and configure run, and are undone, so they wait for the locks of the action. The others take none.
-- Read-only: no
CREATE FUNCTION queen.preview(action text, arguments jsonb)
    RETURNS json
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_preview';

COMMENT ON FUNCTION queen.preview(text, jsonb) IS
'Returns what an action would do, and remembers that for an hour, so that queen.confirm can do only that.
Example: SELECT queen.preview(''cancel_jobs'', ''{"filter": {"queue": "orders"}}'');';
REVOKE ALL ON FUNCTION queen.preview(text, jsonb) FROM PUBLIC;

-- functions/sidecar/push_batch_json.sql

-- push_batch with JSON text as argument and result, for the sidecar.
--
-- Arguments:
--   items  The same as in queen.push_batch, with the additional key producer, a string or null: the name of the client
--          that has sent the message. The caller must have authenticated this client. queen.push_batch ignores the key
--          producer.
-- Result: A JSON array with one object for each item: messageId, offset and, for a duplicate, duplicate true.
-- Errors: The same as in queen.push_batch; QN008 also if producer is not a string or has control characters.
-- Example: SELECT queen.push_batch_json('[{"queue": "orders", "payload": {"id": 1}}]');
-- Tables: The same as in queen.push_batch.
-- Locks: The same as in queen.push_batch.
-- Read-only: no
CREATE FUNCTION queen.push_batch_json(items text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_push_batch_json';

COMMENT ON FUNCTION queen.push_batch_json(text) IS
'push_batch with JSON text as argument and result, for the sidecar.
Example: SELECT queen.push_batch_json(''[{"queue": "orders", "payload": {"id": 1}}]'');';
REVOKE ALL ON FUNCTION queen.push_batch_json(text) FROM PUBLIC;

-- functions/sidecar/renew_lease_json.sql

-- renew_lease with the result as JSON text, for the sidecar.
--
-- Arguments:
--   lease_id  The same as in queen.renew_lease.
--   seconds   The same as in queen.renew_lease.
-- Result: A JSON object with success, renewed (the number of partitions), newExpiresAt, expiresAt and lease_expires_at.
--         newExpiresAt, expiresAt and lease_expires_at all contain the new end of the lease, or null if it has ended or
--         expired.
-- Errors: The same as in queen.renew_lease.
-- Example: SELECT queen.renew_lease_json(gen_random_uuid());
-- Tables: The same as in queen.renew_lease.
-- Locks: The same as in queen.renew_lease.
-- Read-only: no
CREATE FUNCTION queen.renew_lease_json(lease_id uuid, seconds int DEFAULT 60)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_renew_lease_json';

COMMENT ON FUNCTION queen.renew_lease_json(uuid, int) IS
'renew_lease with the result as JSON text, for the sidecar.
Example: SELECT queen.renew_lease_json(gen_random_uuid());';
REVOKE ALL ON FUNCTION queen.renew_lease_json(uuid, int) FROM PUBLIC;

-- functions/sidecar/require_grant.sql

-- Fails unless the service of queen.limit_to has a grant. The sidecar asks before it reads views for that service.
--
-- In a transaction without a limit, the call does nothing.
--
-- Arguments:
--   privilege       As in queen.has_privilege.
--   queue           Queue name. NULL means all queues, which no service may read.
--   consumer_group  Name of the consumer group. NULL means all groups.
-- Errors: 42501 (the grant is missing); 22023 (unknown right); QN001 (invalid name).
-- Example: SELECT queen.require_grant('consume', 'orders', 'billing');
-- Tables: queen.queue_grant (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: limit_to since 0.6.0
CREATE FUNCTION queen.require_grant(privilege text, queue text, consumer_group text)
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_require_grant';

COMMENT ON FUNCTION queen.require_grant(text, text, text) IS
'Fails unless the service of queen.limit_to has a grant. The sidecar asks before it reads views for that service.
Example: SELECT queen.require_grant(''consume'', ''orders'', ''billing'');';
REVOKE ALL ON FUNCTION queen.require_grant(text, text, text) FROM PUBLIC;

-- functions/sidecar/set_actor_name.sql

-- Stores the name that is shown beside the id of a person.
--
-- The sidecar calls it with the claim that JWT_NAME_CLAIM selects. Only the id decides who is a second person.
--
-- Arguments:
--   actor  The id, as the audit log has it: 1 to 500 characters.
--   name   The name: 1 to 200 characters. NULL deletes it.
--   as_of  When the person had this name, such as the time of a token. It replaces no later name. NULL means now.
-- Result: true if the name was stored or deleted.
-- Errors: 22023 (actor or name is empty or too long).
-- Example: SELECT queen.set_actor_name('6f1c0b0e', 'ada@shop.example');
-- Tables: queen.actor_name (written).
-- Locks: The person's row.
-- Read-only: no
CREATE FUNCTION queen.set_actor_name(actor text, name text, as_of timestamptz DEFAULT NULL)
    RETURNS boolean
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me constant uuid := queen.current_tenant();
BEGIN
    IF coalesce(length($1), 0) NOT BETWEEN 1 AND 500 OR length($2) NOT BETWEEN 1 AND 200 THEN
        RAISE EXCEPTION 'actor must have 1 to 500 characters, and name 1 to 200' USING ERRCODE = '22023';
    END IF;
    IF $2 IS NULL THEN
        DELETE FROM queen.actor_name n WHERE n.tenant = me AND n.actor = $1;
    ELSE
        INSERT INTO queen.actor_name AS n VALUES (me, $1, $2, least($3, clock_timestamp()))
            ON CONFLICT ON CONSTRAINT actor_name_pkey
            DO UPDATE SET name = excluded.name, as_of = excluded.as_of WHERE n.as_of <= excluded.as_of;
    END IF;
    RETURN FOUND;
END
$$;

COMMENT ON FUNCTION queen.set_actor_name(text, text, timestamptz) IS
'Stores the name that is shown beside the id of a person.
Example: SELECT queen.set_actor_name(''6f1c0b0e'', ''ada@shop.example'');';
REVOKE ALL ON FUNCTION queen.set_actor_name(text, text, timestamptz) FROM PUBLIC;

-- functions/sidecar/shorten_texts.sql

-- Cuts the long texts in one item of a list, so that huge notes and reasons cannot make the list too large to send.
--
-- Arguments:
--   item   Any JSON, such as the detail of an entry of the audit log.
--   items  The length of the list. Each text keeps 1000000 characters divided by this number, and at least 2000.
-- Result: The item, in which a text that was cut ends with three dots.
-- Errors: None.
-- Example: SELECT queen.shorten_texts(detail, 100) FROM queen.dlq_events();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_list_json since 0.2.0
-- Test: SELECT queen.shorten_texts('1', 1);
CREATE FUNCTION queen.shorten_texts(item jsonb, items bigint)
    RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE STRICT
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_chars constant int := greatest(1000000 / greatest(items, 1), 2000);
BEGIN
    IF octet_length(item::text) <= max_chars THEN
        RETURN item;
    END IF;
    RETURN CASE
        WHEN jsonb_typeof(item) = 'object' THEN
            (SELECT jsonb_object_agg(m.key, queen.shorten_texts(m.value, items)) FROM jsonb_each(item) m)
        WHEN jsonb_typeof(item) = 'array' THEN
            (SELECT jsonb_agg(queen.shorten_texts(e.value, items) ORDER BY e.n)
               FROM jsonb_array_elements(item) WITH ORDINALITY e(value, n))
        WHEN length(item #>> '{}') > max_chars THEN to_jsonb(left(item #>> '{}', max_chars) || '...')
        ELSE item END;
END
$$;

COMMENT ON FUNCTION queen.shorten_texts(jsonb, bigint) IS
'Cuts the long texts in one item of a list, so that huge notes and reasons cannot make the list too large to send.
Example: SELECT queen.shorten_texts(detail, 100) FROM queen.dlq_events();';
REVOKE ALL ON FUNCTION queen.shorten_texts(jsonb, bigint) FROM PUBLIC;

-- functions/sidecar/timers_json.sql

-- Schedules and cancels messages, with JSON text as argument and result, for the sidecar.
--
-- In SQL, use the argument delay of queen.push, and queen.cancel_timer.
--
-- Arguments:
--   operations  A request body of the Queen MQ API: an array of at most 256 operations, or an object {"operations":
--               [...]}. An operation is {"op": "schedule", "queue", "timerKey", "delayMs", "txn", "payload", "partition"}
--               or {"op": "cancel", "queue", "timerKey"}. txn is the transaction id of the message, and payload its
--               JSON in base64. Each timer can occur only once.
--   producer    Name of the client that has sent the messages. NULL means that the client is unknown.
-- Result: {"results": [{"ok", "status", "queue", "timerKey", "txn", "messageId", "deliverAt"}, ...]} in the order of the
--         operations. status is scheduled, rescheduled, cancelled or absent.
-- Errors: QN029 (an operation is invalid); QN030 (delayMs is more than queen.timer_horizon_days); QN003 (a payload has
--         more than 1 MiB); QN009, QN010 (the queue is encrypted and there is no valid encryption key). After an error,
--         nothing has changed.
-- Example: SELECT queen.timers_json('[{"op": "cancel", "queue": "reminders", "timerKey": "invoice-7"}]');
-- Tables: queen.timer (written, deleted from); queen.queue (read).
-- Locks: The rows of the timers, in ascending order, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.timers_json(operations text, producer text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_timers_json';

COMMENT ON FUNCTION queen.timers_json(text, text) IS
'Schedules and cancels messages, with JSON text as argument and result, for the sidecar.
Example: SELECT queen.timers_json(''[{"op": "cancel", "queue": "reminders", "timerKey": "invoice-7"}]'');';
REVOKE ALL ON FUNCTION queen.timers_json(text, text) FROM PUBLIC;

-- functions/sidecar/transaction_json.sql

-- transaction with JSON text as argument and result, for the sidecar.
--
-- The caller needs only the role queen_sidecar, because the sidecar has checked the rights of its client.
--
-- Arguments:
--   operations  A request body of the Queen MQ API: {"operations": [...], "requiredLeases": [...]} or an array of
--               operations. A push has either the fields of one message, or a list items. The payload is in the key
--               payload or data; if both keys are missing, the payload is {}. A traceId that is not a UUID is ignored.
--               kv must be missing, null or empty. timers is a list of operations as in queen.timers_json. An unknown
--               status counts as failed.
--   producer    Name of the client that has sent the messages. NULL means that the client is unknown.
-- Result: The same as in queen.transaction, as JSON text.
-- Errors: QN008 (the Queen MQ API does not allow these operations; or producer has control characters); QN029 (invalid
--         timers).
-- Example: SELECT queen.transaction_json('[{"type": "push", "queue": "invoices", "payload": {"order": 1}}]', 'ada');
-- Tables: The same as in queen.transaction.
-- Locks: The same as in queen.transaction.
-- Read-only: no
CREATE FUNCTION queen.transaction_json(operations text, producer text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_transaction_json';

COMMENT ON FUNCTION queen.transaction_json(text, text) IS
'transaction with JSON text as argument and result, for the sidecar.
Example: SELECT queen.transaction_json(''[{"type": "push", "queue": "invoices", "payload": {"order": 1}}]'', ''ada'');';
REVOKE ALL ON FUNCTION queen.transaction_json(text, text) FROM PUBLIC;

-- functions/sidecar/wait_changes.sql

-- Sleeps until a commit after position since has changed any queue, or until timeout_ms milliseconds have passed.
-- Not allowed inside a transaction block.
--
-- The sidecar calls it in a loop, and so needs one connection for all waiting pops. To miss no commit, call it before
-- you pop, and pass on the position that it returns. It reports pushes, released leases, seeks, new and dropped groups,
-- and changed options. It does not report messages that become available because time passes (queen.due_json does), nor
-- COMMIT PREPARED. It holds no snapshot while it sleeps.
--
-- queen keeps the last 8192 changes in shared memory. If the library is not preloaded, a call sleeps at most 50 ms and
-- then reports that all queues may have changed.
--
-- Arguments:
--   since       The position that the previous call has returned. For NULL or an invalid position, the call returns the
--               current position immediately.
--   timeout_ms  Sleep at most this many milliseconds. 0 checks once and returns.
--   changes     Only returns the result; the value that you pass is ignored.
-- Result: changes is a JSON object with position, for the next call, and either queues or all. queues lists the tenant
--         and name of each queue that has changed, for all tenants, at most 1000; the next call returns further queues.
--         The list is empty after the timeout. all is true if any queue may have changed, because since is too old or
--         from before a restart of PostgreSQL, or because a queue was dropped.
-- Errors: 25001 (inside a transaction block, or called by a function); 22023 (timeout_ms is negative).
-- Example: CALL queen.wait_changes(NULL, 5000);
-- Tables: queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Test: CALL queen.wait_changes(NULL, 0);
CREATE PROCEDURE queen.wait_changes(
    since text,
    timeout_ms int,
    INOUT changes text DEFAULT NULL
)
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_wait_changes';

COMMENT ON PROCEDURE queen.wait_changes(text, int, text) IS
'Sleeps until a commit after position since has changed any queue, or until timeout_ms milliseconds have passed.
Not allowed inside a transaction block.
Example: CALL queen.wait_changes(NULL, 5000);';
REVOKE ALL ON PROCEDURE queen.wait_changes(text, int, text) FROM PUBLIC;

-- functions/internal/added_columns.sql

-- Part of verify and status: reports the columns that an administrator has added to the tables of the extension.
--
-- A dump contains the values of such a column, but not its definition, so the restore fails to load the table. The
-- library reads columns by position, and an added column takes the position that a later version may need.
--
-- Result: One row for each column. problem ends with the statement that removes it.
-- Example: SELECT * FROM queen.added_columns();
-- Tables: None. The function reads PostgreSQL's catalog.
-- Locks: None.
CREATE FUNCTION queen.added_columns()
    RETURNS TABLE (table_name text, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_added_columns';

COMMENT ON FUNCTION queen.added_columns() IS
'Part of verify and status: reports the columns that an administrator has added to the tables of the extension.
Example: SELECT * FROM queen.added_columns();';
REVOKE ALL ON FUNCTION queen.added_columns() FROM PUBLIC;

-- functions/internal/background_problems.sql

-- Part of status: returns what keeps housekeeping, scheduled messages and replays from running.
--
-- Result: One row for each problem. kind is held_back or no_worker_slot, and problem gives the cause and the remedy.
-- Example: SELECT * FROM queen.background_problems();
-- Tables: Those of queen.hold_reason.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.background_problems()
    RETURNS TABLE (kind text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_background_problems';

COMMENT ON FUNCTION queen.background_problems() IS
'Part of status: returns what keeps housekeeping, scheduled messages and replays from running.
Example: SELECT * FROM queen.background_problems();';
REVOKE ALL ON FUNCTION queen.background_problems() FROM PUBLIC;

-- functions/internal/begin_background_work.sql

-- Part of record_counts: returns whether background work may run in this transaction.
--
-- Result: false during a restore, and on a logical subscriber.
-- Example: SELECT queen.begin_background_work();
-- Tables: Those of queen.hold_reason.
-- Locks: After true, a restore waits until the transaction ends.
CREATE FUNCTION queen.begin_background_work()
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_begin_background_work';

COMMENT ON FUNCTION queen.begin_background_work() IS
'Part of record_counts: returns whether background work may run in this transaction.
Example: SELECT queen.begin_background_work();';
REVOKE ALL ON FUNCTION queen.begin_background_work() FROM PUBLIC;

-- functions/internal/blocking_dead_letter.sql

-- Part of message_life and key_history: returns the open dead letter that blocks a key for a group, or NULL.
--
-- Arguments:
--   gid  The group.
--   pid  The key's partition.
-- Example: SELECT queen.blocking_dead_letter(1, 1);
-- Tables: queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
CREATE FUNCTION queen.blocking_dead_letter(gid bigint, pid bigint)
    RETURNS uuid
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT d.id FROM queen.dead_letter_record d
     WHERE d.id = (SELECT c.blocked_by FROM queen.cursor c WHERE c.gid = $1 AND c.pid = $2 ORDER BY c.seq DESC LIMIT 1)
       AND d.status IN ('pending', 'approved')
$$;

COMMENT ON FUNCTION queen.blocking_dead_letter(bigint, bigint) IS
'Part of message_life and key_history: returns the open dead letter that blocks a key for a group, or NULL.
Example: SELECT queen.blocking_dead_letter(1, 1);';
REVOKE ALL ON FUNCTION queen.blocking_dead_letter(bigint, bigint) FROM PUBLIC;

-- functions/internal/check_destination.sql

-- Part of dlq_plan: refuses a replay that would store an encrypted payload as plain text.
--
-- Arguments:
--   from_queue    Queue of the dead letters.
--   to_queue      Destination of the replay.
--   is_encrypted  Whether one of the dead letters is stored encrypted.
-- Errors: 22023 (the destination exists, and is not encrypted).
-- Example: SELECT queen.check_destination('orders', 'orders.retry', false);
-- Tables: queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.check_destination(from_queue text, to_queue text, is_encrypted boolean)
    RETURNS void
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_check_destination';

COMMENT ON FUNCTION queen.check_destination(text, text, boolean) IS
'Part of dlq_plan: refuses a replay that would store an encrypted payload as plain text.
Example: SELECT queen.check_destination(''orders'', ''orders.retry'', false);';
REVOKE ALL ON FUNCTION queen.check_destination(text, text, boolean) FROM PUBLIC;

-- functions/internal/check_note.sql

-- Part of other functions: refuses a note, reason or filter that is too long for the audit log.
--
-- Arguments:
--   argument  Name of the caller's argument, for the error message.
--   note      The text. NULL is allowed.
--   copies    How often the text will be stored. NULL for a text that is repeated without a limit, and so must be short.
-- Errors: 22023 (too long).
-- Example: SELECT queen.check_note('reason', 'warehouse was down');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.check_note(argument text, note text, copies bigint DEFAULT 1)
    RETURNS void
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_check_note';

COMMENT ON FUNCTION queen.check_note(text, text, bigint) IS
'Part of other functions: refuses a note, reason or filter that is too long for the audit log.
Example: SELECT queen.check_note(''reason'', ''warehouse was down'');';
REVOKE ALL ON FUNCTION queen.check_note(text, text, bigint) FROM PUBLIC;

-- functions/internal/check_size.sql

-- Part of other functions: gives an argument of a function in SQL the limit that it has in the functions in Rust.
--
-- Arguments:
--   argument  Name of the caller's argument.
--   bytes     The size of a text, or NULL.
--   elements  The length of an array, or NULL.
-- Errors: QN019 (too large).
-- Example: SELECT queen.check_size('queue', octet_length('orders'));
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.check_size(argument text, bytes int DEFAULT NULL, elements int DEFAULT NULL)
    RETURNS void
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_check_size';

COMMENT ON FUNCTION queen.check_size(text, int, int) IS
'Part of other functions: gives an argument of a function in SQL the limit that it has in the functions in Rust.
Example: SELECT queen.check_size(''queue'', octet_length(''orders''));';
REVOKE ALL ON FUNCTION queen.check_size(text, int, int) FROM PUBLIC;

-- functions/internal/common_error.sql

-- Part of status: returns the first of some similar errors, with # for each number that not all of them have.
--
-- So a status code stays, and the number of an order goes.
--
-- Arguments:
--   errors  Texts of one failure.
-- Example: SELECT queen.common_error('{order 7: HTTP 503, order 8: HTTP 503}');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.common_error(errors text[])
    RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    SET search_path = pg_catalog, pg_temp
    AS $$
    WITH other AS MATERIALIZED (SELECT regexp_split_to_array(e, '[^0-9]+') AS numbers FROM unnest($1[2:]) e)
    SELECT coalesce(string_agg(CASE WHEN p.part[1] IS NULL THEN p.part[2]
                                    WHEN EXISTS (SELECT FROM other o WHERE p.part[1] <> ALL (o.numbers)) THEN '#'
                                    ELSE p.part[1] END, '' ORDER BY p.n), $1[1])
      FROM regexp_matches($1[1], '([0-9]+)|([^0-9]+)', 'g') WITH ORDINALITY p(part, n)
$$;

COMMENT ON FUNCTION queen.common_error(text[]) IS
'Part of status: returns the first of some similar errors, with # for each number that not all of them have.
Example: SELECT queen.common_error(''{order 7: HTTP 503, order 8: HTTP 503}'');';
REVOKE ALL ON FUNCTION queen.common_error(text[]) FROM PUBLIC;

-- functions/internal/commonest_failure.sql

-- Part of status: returns the commonest error among up to 200 messages that a group retries.
--
-- Arguments:
--   of_gid  The group.
-- Result: The error, and the job type if all with that error have the same. No row if no consumer has reported an error.
-- Example: SELECT f.* FROM queen.subscription s, queen.commonest_failure(s.gid) f;
-- Tables: queen.delivery, queen.cursor, queen.failed_attempt (read).
-- Locks: None.
CREATE FUNCTION queen.commonest_failure(of_gid bigint)
    RETURNS TABLE (error text, job text)
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RETURN QUERY
    SELECT queen.common_error(k.errors), k.job
      FROM (SELECT array_agg(f.error ORDER BY f.failed_at DESC) AS errors, CASE WHEN min(f.job) = max(f.job) THEN min(f.job) END AS job
              FROM (SELECT d.pid, d.first_offset, d.last_offset, d.failures FROM queen.delivery d
                     WHERE d.gid = of_gid AND d.failures > 0 AND d.last_end IS DISTINCT FROM 2
                     UNION ALL
                    SELECT c.pid, coalesce(c.replay_at, c.committed + 1), 9223372036854775807, c.retries
                      FROM (SELECT DISTINCT a.pid FROM queen.failed_attempt a WHERE a.gid = of_gid) failed
                     -- OFFSET 0 keeps the planner from reading the cursors of idle partitions.
                     CROSS JOIN LATERAL (SELECT * FROM queen.cursor w
                                          WHERE w.gid = of_gid AND w.pid = failed.pid AND w.retries > 0 OFFSET 0) c
                     LIMIT 200) m
             CROSS JOIN LATERAL (SELECT queen.short_error(a.error, 200) AS error, a.job, a.failed_at FROM queen.failed_attempt a
                                  WHERE (a.gid, a.pid, a.failures) = (of_gid, m.pid, m.failures) AND a.error IS NOT NULL
                                    AND a.at_offset BETWEEN m.first_offset AND m.last_offset ORDER BY a.at_offset LIMIT 1) f
             -- Words with a digit are mostly ids.
             GROUP BY regexp_replace(f.error, '[[:alnum:]-]*[0-9][[:alnum:]-]*', '#', 'g')
             ORDER BY count(*) DESC, max(f.failed_at) DESC LIMIT 1) k;
END
$$;

COMMENT ON FUNCTION queen.commonest_failure(bigint) IS
'Part of status: returns the commonest error among up to 200 messages that a group retries.
Example: SELECT f.* FROM queen.subscription s, queen.commonest_failure(s.gid) f;';
REVOKE ALL ON FUNCTION queen.commonest_failure(bigint) FROM PUBLIC;

-- functions/internal/compatibility_changed.sql

-- Part of the table compatible_release: tells all sessions that it has changed.
--
-- The trigger also fires for a row that a restore or logical replication brings.
--
-- Errors: None.
-- Example: SELECT queen.use_defaults();  -- fires the trigger
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.compatibility_changed()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_compatibility_changed';

COMMENT ON FUNCTION queen.compatibility_changed() IS
'Part of the table compatible_release: tells all sessions that it has changed.
Example: SELECT queen.use_defaults();  -- fires the trigger';
REVOKE ALL ON FUNCTION queen.compatibility_changed() FROM PUBLIC;

CREATE TRIGGER compatibility_changed AFTER INSERT OR UPDATE OR DELETE ON queen.compatible_release
    FOR EACH ROW EXECUTE FUNCTION queen.compatibility_changed();
ALTER TABLE queen.compatible_release ENABLE ALWAYS TRIGGER compatibility_changed;

-- functions/internal/dead_letter_problems.sql

-- Part of status: returns the worst failures, and the replays and discards that wait for a person.
--
-- Arguments:
--   me        The current tenant.
--   now       The time of the call.
--   failures  Rows of queen.dlq_failures_v2.
-- Example: SELECT * FROM queen.dead_letter_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '{}');
-- Read-only: yes
CREATE FUNCTION queen.dead_letter_problems(me uuid, now timestamptz, failures queen.dlq_failure[])
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH failure AS MATERIALIZED (
        SELECT f.*, r.recent, f.pending + f.approved + 6 * r.recent AS harm,
               (f.pending + f.approved >= 100 OR r.recent >= 10 OR f.failure_class = 'policy') IS TRUE AS is_critical
          FROM unnest(failures) f CROSS JOIN LATERAL (SELECT sum(n) FROM unnest(f.last_hour[51:60]) n) r(recent)
         ORDER BY is_critical DESC, harm DESC, f.page_cursor LIMIT 10),
    plan AS MATERIALIZED (
        SELECT * FROM queen.replay_plan p
         WHERE p.tenant = me AND p.state IN ('planned', 'canary_done') AND p.expires_at > now
         ORDER BY p.planned_at DESC LIMIT 50)
    SELECT CASE WHEN replay.has_all THEN 'info' WHEN f.is_critical THEN 'critical' ELSE 'warning' END,
           f.harm::numeric, 1, f.first_failed_at, json_build_object(
               'kind', 'dead_letters', 'queue', f.queue, 'group', f.consumer_group, 'count', f.pending + f.approved,
               'since', f.first_failed_at,
               'perMinute', round(f.recent / 10, 1), 'planId', replay.plan_id,
               'fingerprint', f.fingerprint, 'class', f.failure_class, 'code', f.error_code, 'job', f.job,
               'text', queen.common_error(queen.short_error(f.error, 200) || oldest.errors), 'owner', f.owner, 'runbook', f.runbook)
      FROM failure f
     CROSS JOIN LATERAL (
           SELECT array_agg(o.error) AS errors, (array_agg(o.id ORDER BY o.failed_at))[1] AS id
             FROM unnest('{pending, approved}'::text[]) s(status)
            CROSS JOIN LATERAL (SELECT r.id, r.failed_at, queen.short_error(r.error, 200) AS error FROM queen.dead_letter_record r
                                 WHERE r.kind = (SELECT n.kind FROM queen.dead_letter_record n WHERE n.id = f.newest_id)
                                   AND r.status = s.status ORDER BY r.failed_at, r.id LIMIT 10) o) oldest
      -- Two dead letters stand for all, because a plan can have a million.
      LEFT JOIN LATERAL (
           SELECT p.plan_id, count(*) = 2 AND p.planned - p.next_n >= f.pending + f.approved AS has_all
             FROM unnest(ARRAY[oldest.id, f.newest_id]) e(id)
            CROSS JOIN LATERAL (SELECT i.plan_id FROM queen.replay_item i WHERE i.dlq_id = e.id AND i.state = 'planned' OFFSET 0) i
             JOIN queen.replay_plan p ON p.plan_id = i.plan_id AND p.state = 'running'
            GROUP BY p.plan_id ORDER BY has_all DESC LIMIT 1) replay ON true
     UNION ALL
    (SELECT 'warning', r.records, 3, r.requested_at, json_build_object(
                'kind', 'discard_approval', 'requestId', r.request_id, 'queue', r.queue, 'count', r.records, 'since', r.requested_at,
                'by', r.requested_by, 'expiresAt', r.expires_at, 'text', left(r.note, 200))
       FROM queen.discard_requests r ORDER BY r.requested_at DESC LIMIT 50)
     UNION ALL
    SELECT 'warning', p.planned, 3, p.planned_at, json_build_object(
               'kind', 'approval', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned, 'since', p.planned_at,
               'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
      FROM plan p WHERE p.state = 'planned' AND p.needs_approval
     UNION ALL
    SELECT 'warning', p.planned - p.next_n, 4, p.started_at, json_build_object(
               'kind', 'canary_done', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned - p.next_n,
               'since', (SELECT i.done_at FROM queen.replay_item i WHERE i.plan_id = p.plan_id AND i.n = p.next_n - 1),
               'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
      FROM plan p WHERE p.state = 'canary_done'
     UNION ALL
    (SELECT 'warning', 0, 8, NULL, json_build_object('kind', 'unprotected', 'queue', u.queue, 'count', u.n)
       FROM (SELECT f.queue, count(*) AS n
               FROM failure f
              -- OFFSET 0 keeps the planner from parsing the options of all queues.
              CROSS JOIN LATERAL (SELECT w.options FROM queen.queue w WHERE w.tenant = me AND w.name = f.queue OFFSET 0) q
               JOIN queen.dead_letter_record r ON r.id = f.newest_id
              WHERE q.options::json ->> 'deadLetterPayload' IN ('redact', 'encrypt')
                AND (r.redaction = 'none' OR q.options::json ->> 'deadLetterPayload' = 'encrypt' AND r.redaction = 'redacted')
              GROUP BY f.queue) u);
END
$$;

COMMENT ON FUNCTION queen.dead_letter_problems(uuid, timestamptz, queen.dlq_failure[]) IS
'Part of status: returns the worst failures, and the replays and discards that wait for a person.
Example: SELECT * FROM queen.dead_letter_problems(queen.current_tenant(), CURRENT_TIMESTAMP, ''{}'');';
REVOKE ALL ON FUNCTION queen.dead_letter_problems(uuid, timestamptz, queen.dlq_failure[]) FROM PUBLIC;

-- functions/internal/depth.sql

-- Part of the views queues and consumer_groups: counts the messages of a queue by state, in total or for one consumer group.
--
-- The function reads the last offset and the group's position in the same partitions as queen.depths, but no messages.
-- The function always sees the latest committed state, even in a REPEATABLE READ transaction.
--
-- Arguments:
--   of_qid  Internal id of the queue.
--   of_gid  Internal id of the consumer group. NULL counts for the queue as a whole: in each partition, the function
--           uses the slowest named group. If no named group reads the partition, the function uses __QUEUE_MODE__, the
--           group of consumers that do not name a group. If no group reads the partition, all messages are pending.
-- Result: The same counts as in the views. All counts are NULL if the queue belongs to another tenant.
-- Example: SELECT pending FROM queen.depth(1, NULL);
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
-- Inherits: queues, consumer_groups since 0.1.0
CREATE FUNCTION queen.depth(of_qid bigint, of_gid bigint, OUT partitions bigint, OUT messages bigint, OUT pending bigint,
                            OUT processing bigint, OUT oldest_pending_at timestamptz, OUT partitions_with_lag bigint,
                            OUT total_lag bigint, OUT oldest_unsettled_at timestamptz, OUT active_leases bigint,
                            OUT leased_partitions bigint, OUT settled bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_depth';

COMMENT ON FUNCTION queen.depth(bigint, bigint) IS
'Part of the views queues and consumer_groups: counts the messages of a queue by state, in total or for one consumer group.
Example: SELECT pending FROM queen.depth(1, NULL);';
REVOKE ALL ON FUNCTION queen.depth(bigint, bigint) FROM PUBLIC;

-- functions/internal/discard_records.sql

-- Part of dlq_discard: does its work, without checking the grants of a service.
--
-- Arguments: The same as in queen.dlq_discard.
-- Result: The number of dead letters, or an error of the class QN, which would lose its SQLSTATE if it were raised through Rust.
--         warn_of has the ids that may need a warning. The caller sends it, because it knows which groups it may name.
-- Example: SELECT queen.discard_records('{}', 'test', 'sent by the load test', NULL, false);
-- Tables: Those of queen.dlq_discard.
-- Locks: The dead letters, until the transaction ends.
CREATE FUNCTION queen.discard_records(ids uuid[], cause text, note text, filter jsonb, dry_run boolean,
                                      OUT done bigint, OUT error_state text, OUT error_message text, OUT error_hint text,
                                      OUT warn_of uuid[])
    LANGUAGE plpgsql VOLATILE
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_records constant int := 1000000;
    me          constant uuid := queen.current_tenant();
    open_states constant text[] := CASE WHEN filter IS NULL THEN ARRAY['pending', 'approved'] ELSE ARRAY['pending'] END;
    audit_note  jsonb;
    guarded text;
BEGIN
    IF (ids IS NULL) = (filter IS NULL) THEN
        RAISE EXCEPTION 'pass either ids or filter' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(cause = ANY (ARRAY['obsolete', 'superseded', 'test', 'malformed', 'satisfied', 'unlawful']), false) THEN
        RAISE EXCEPTION 'cause must be obsolete, superseded, test, malformed, satisfied or unlawful'
              USING ERRCODE = '22023';
    END IF;
    IF btrim(coalesce(note, '')) = '' THEN
        RAISE EXCEPTION 'note must not be blank' USING ERRCODE = '22023';
    END IF;
    PERFORM queen.check_note('note', note), queen.check_note('filter', filter::text);
    -- dlq_tally has the counts for these keys, so the dry run reads no dead letters.
    IF dry_run AND (CASE WHEN jsonb_typeof(filter) = 'object'
                         THEN filter - ARRAY['queue', 'consumerGroup', 'class', 'code', 'fingerprint'] IN ('{}', '{"from": "-infinity"}') END) THEN
        -- This call only checks the filter.
        PERFORM FROM queen.dlq_select(me, NULL, filter, 0);
        SELECT coalesce(sum(t.n), 0) INTO done FROM queen.dlq_tally t
         WHERE t.tenant = me AND t.status = 'pending'
           AND filter - 'from' <@ jsonb_build_object('queue', t.queue, 'consumerGroup', t.consumer_group, 'class', t.failure_class,
                                            'code', t.error_code, 'fingerprint', t.fingerprint);
        -- Only a rebuild, or a blocking group that has lost messages, can get a warning, which needs the dead letters.
        IF done <= max_records AND NOT EXISTS (
            SELECT FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid
             WHERE q.tenant = me AND q.name = coalesce(filter ->> 'queue', q.name)
               AND (s.options::jsonb ? 'rebuildOf' OR s.options::jsonb ? 'blockOnDeadLetter'
                    AND EXISTS (SELECT FROM queen.missed_count m WHERE m.gid = s.gid AND m.cause = 'deleted_unread')))
        THEN
            PERFORM queen.check_note('note', note, done), queen.check_note('filter', filter::text, done);
            RETURN;
        END IF;
    END IF;
    IF filter IS NOT NULL THEN
        ids := ARRAY(SELECT s.id FROM queen.dlq_select(me, NULL, filter, max_records + 1) s);
        IF cardinality(ids) > max_records THEN
            RAISE EXCEPTION 'the filter matches more than % dead letters', max_records
                  USING ERRCODE = 'QN025', HINT = 'Narrow the filter, for example with from and to.';
        END IF;
        done := cardinality(ids);
    ELSE
        done := (SELECT count(*) FROM queen.dead_letter_record r
                  WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states));
    END IF;
    PERFORM queen.check_note('note', note, done), queen.check_note('filter', filter::text, done);
    IF dry_run THEN
        warn_of := ARRAY(SELECT r.id FROM queen.dead_letter_record r
                          WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states));
        RETURN;
    END IF;
    PERFORM FROM queen.dead_letter_record r WHERE r.id = ANY (ids) AND r.tenant = me ORDER BY r.id FOR UPDATE;
    SELECT q.name INTO guarded
      FROM (SELECT DISTINCT r.queue FROM queen.dead_letter_record r
             WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states)) d
      JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
     WHERE q.options::json ->> 'requireDiscardApproval' = 'true';
    IF FOUND THEN
        RAISE EXCEPTION 'a second person must approve discards in queue "%", which has requireDiscardApproval', guarded
              USING ERRCODE = 'QN022', HINT = 'Ask with queen.dlq_request_discard, or with queen dlq discard --request.';
    END IF;
    audit_note := jsonb_strip_nulls(jsonb_build_object('cause', cause, 'note', note, 'filter', queen.recorded_filter(filter, ids)));
    WITH discarded AS (
        UPDATE queen.dead_letter_record r SET status = 'discarded'
         WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states)
        RETURNING r.id, r.queue, r.consumer_group, r.message_id),
    decision AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded_by_filter',
               CASE WHEN min(d.queue) = max(d.queue) THEN min(d.queue) END,
               CASE WHEN min(d.consumer_group) = max(d.consumer_group) THEN min(d.consumer_group) END,
               audit_note || jsonb_build_object('records', count(*))
          FROM discarded d
         WHERE filter IS NOT NULL HAVING count(*) > 0),
    logged AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded', d.id, d.queue, d.consumer_group,
               audit_note || jsonb_build_object('originalMessageId', d.message_id)
          FROM discarded d)
    SELECT count(*), array_agg(d.id) INTO done, ids FROM discarded d;
    PERFORM queen.unblock_keys(ids, cause);
    warn_of := ids;
EXCEPTION WHEN SQLSTATE 'QN000' THEN
    GET STACKED DIAGNOSTICS error_state = RETURNED_SQLSTATE, error_message = MESSAGE_TEXT, error_hint = PG_EXCEPTION_HINT;
END
$$;

COMMENT ON FUNCTION queen.discard_records(uuid[], text, text, jsonb, boolean) IS
'Part of dlq_discard: does its work, without checking the grants of a service.
Example: SELECT queen.discard_records(''{}'', ''test'', ''sent by the load test'', NULL, false);';
REVOKE ALL ON FUNCTION queen.discard_records(uuid[], text, text, jsonb, boolean) FROM PUBLIC;

-- functions/internal/dlq_blocks_key.sql

-- Part of lists and exports: returns whether a dead letter blocks its key.
--
-- They ask for each row, and planning the view costs far more than reading it. PL/pgSQL keeps the plan.
--
-- Arguments:
--   dlq_id  Id of the dead letter.
-- Example: SELECT queen.dlq_blocks_key(id) FROM queen.dlq('orders');
-- Tables: Those of the view blocked_keys.
-- Locks: None.
CREATE FUNCTION queen.dlq_blocks_key(dlq_id uuid)
    RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    -- The tables may be small when the plan is made.
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = $1);
END
$$;

COMMENT ON FUNCTION queen.dlq_blocks_key(uuid) IS
'Part of lists and exports: returns whether a dead letter blocks its key.
Example: SELECT queen.dlq_blocks_key(id) FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_blocks_key(uuid) FROM PUBLIC;

-- functions/internal/dlq_event_refuse.sql

-- Part of the table dlq_event: refuses to change entries of the audit log, or to delete any but expired ones.
--
-- The trigger also affects the extension's owner and functions, and fires even if session_replication_role is replica.
-- Only a superuser can drop the trigger. With queen.audit_log_days, the trigger in may_expire.sql decides about each row.
--
-- Errors: 42501.
-- Example: DELETE FROM queen.dlq_event;  -- is refused
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.dlq_event_refuse()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$BEGIN IF (TG_OP, TG_LEVEL) = ('DELETE', 'STATEMENT') AND current_setting('queen.audit_log_days', true) <> '0'
                  AND current_setting('session_replication_role') <> 'replica' THEN RETURN NULL; END IF;
    RAISE EXCEPTION 'the audit log of dead letters is append-only' USING ERRCODE = 'insufficient_privilege';
END
$$;

COMMENT ON FUNCTION queen.dlq_event_refuse() IS
'Part of the table dlq_event: refuses to change entries of the audit log, or to delete any but expired ones.
Example: DELETE FROM queen.dlq_event;  -- is refused';
REVOKE ALL ON FUNCTION queen.dlq_event_refuse() FROM PUBLIC;

CREATE TRIGGER dlq_event_append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON queen.dlq_event
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_event_refuse();
ALTER TABLE queen.dlq_event ENABLE ALWAYS TRIGGER dlq_event_append_only;

-- functions/internal/dlq_matches.sql

-- Part of lists and exports: returns whether a listed dead letter passes the filters that have no index.
--
-- Arguments:
--   listed  The dead letter as the caller sees it, so that a filter cannot find out hidden values.
--   job     The job type, or NULL for any.
--   error   A part of the error text, in any case, or NULL for any.
--   path    A path whose first result in the payload is neither missing nor false nor null, or NULL for any payload.
--   flow    The flow of which the message is a member, or NULL for any message.
-- Example: SELECT queen.dlq_matches(d, NULL, 'timeout', '$.order == 1040') FROM queen.dlq_list_v2() d;
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_list_json since 0.2.0
-- Test: SELECT queen.dlq_matches(NULL, NULL, NULL, NULL);
CREATE FUNCTION queen.dlq_matches(listed queen.dead_letter, job text, error text, path jsonpath, flow uuid DEFAULT NULL)
    RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT coalesce(($2 IS NULL OR $1.job = $2) AND ($3 IS NULL OR strpos(lower($1.error), lower($3)) > 0)
               AND ($5 IS NULL OR $1.headers ->> 'x-queen-flow' = $5::text AND NOT $1.headers ? 'x-original-queue') AND CASE
               WHEN $4 IS NULL THEN true
               -- On a deeper payload, the path could exhaust the stack.
               WHEN octet_length($1.payload_text) > 8000
                AND jsonb_path_exists($1.payload, 'strict $.**{4000} ? (@.type() == "array" || @.type() == "object")') THEN false
               ELSE queen.payload_matches($1.payload, $4) END, false)
$$;

COMMENT ON FUNCTION queen.dlq_matches(queen.dead_letter, text, text, jsonpath, uuid) IS
'Part of lists and exports: returns whether a listed dead letter passes the filters that have no index.
Example: SELECT queen.dlq_matches(d, NULL, ''timeout'', ''$.order == 1040'') FROM queen.dlq_list_v2() d;';
REVOKE ALL ON FUNCTION queen.dlq_matches(queen.dead_letter, text, text, jsonpath, uuid) FROM PUBLIC;

-- functions/internal/dlq_overtaken.sql

-- Part of other functions: returns the dead letters whose replays would come after newer messages of their key.
--
-- docs/reference/dead-letters.md says which messages count. Dead letters of parallel partitions, and those that block
-- their key, are never overtaken.
--
-- Arguments:
--   ids                Ids of dead letters.
--   in_all_partitions  If true, also check messages without a key, and groups that have turned blocking off.
--   to_queue           Destination of the replays. In another queue, they are new messages.
--   to_partition       The same for the partition.
-- Result: The id of each overtaken dead letter, and the number of newer messages. The partitions share a budget of 10,000
--         messages, beyond which that number is an upper bound.
-- Example: SELECT o.later FROM queen.dlq_overtaken(ARRAY(SELECT id FROM queen.dead_letter_record)) o;
-- Tables: queen.dead_letter_record, queen.cursor, queen.segment, queen.outcome, queen.ignored_event, and those of
--         first_place (read).
-- Locks: None.
CREATE FUNCTION queen.dlq_overtaken(ids uuid[], in_all_partitions boolean DEFAULT false, to_queue text DEFAULT NULL,
                                    to_partition text DEFAULT NULL)
    RETURNS TABLE (id uuid, later bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_overtaken';

COMMENT ON FUNCTION queen.dlq_overtaken(uuid[], boolean, text, text) IS
'Part of other functions: returns the dead letters whose replays would come after newer messages of their key.
Example: SELECT o.later FROM queen.dlq_overtaken(ARRAY(SELECT id FROM queen.dead_letter_record)) o;';
REVOKE ALL ON FUNCTION queen.dlq_overtaken(uuid[], boolean, text, text) FROM PUBLIC;

-- functions/internal/dlq_payload.sql

-- Part of other functions: returns the decrypted payload of a dead letter.
--
-- Arguments:
--   payload       The payload as the dead letter stores it.
--   is_encrypted  Whether the stored bytes are encrypted.
-- Result: payload_text is the payload, or the stored text if it cannot be decrypted. payload_json is the payload as
--         jsonb, or NULL if the payload cannot be decrypted, jsonb cannot represent it, or it is too deep for a JSON path.
-- Errors: QN010 (the payload is encrypted and the keys are invalid).
-- Example: SELECT (queen.dlq_payload(payload, is_encrypted)).payload_json FROM queen.dead_letter_record;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.dlq_payload(payload bytea, is_encrypted boolean, OUT payload_text text, OUT payload_json jsonb)
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_dlq_payload';

COMMENT ON FUNCTION queen.dlq_payload(bytea, boolean) IS
'Part of other functions: returns the decrypted payload of a dead letter.
Example: SELECT (queen.dlq_payload(payload, is_encrypted)).payload_json FROM queen.dead_letter_record;';
REVOKE ALL ON FUNCTION queen.dlq_payload(bytea, boolean) FROM PUBLIC;

-- functions/internal/dlq_record_reveal.sql

-- Part of dlq_export_v2: records in the audit log that a person reads dead letters which viewers see redacted.
--
-- Arguments:
--   ids  Ids of the dead letters. Each of their queues gets one event.
-- Example: SELECT queen.dlq_record_reveal(ARRAY[id]) FROM queen.dlq('orders');
-- Tables: queen.dead_letter_record (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_record_reveal('{}');
CREATE FUNCTION queen.dlq_record_reveal(ids uuid[])
    RETURNS void
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT queen.check_size('ids', elements => cardinality($1));
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    SELECT r.tenant, queen.actor(), 'payload_revealed', r.queue,
           jsonb_build_object('reason', 'export', 'records', count(*), 'firstFailedAt', min(r.failed_at), 'lastFailedAt', max(r.failed_at))
      FROM queen.dead_letter_record r
     WHERE r.id = ANY ($1) AND r.tenant = queen.current_tenant()
     GROUP BY r.tenant, r.queue
$$;

COMMENT ON FUNCTION queen.dlq_record_reveal(uuid[]) IS
'Part of dlq_export_v2: records in the audit log that a person reads dead letters which viewers see redacted.
Example: SELECT queen.dlq_record_reveal(ARRAY[id]) FROM queen.dlq(''orders'');';
REVOKE ALL ON FUNCTION queen.dlq_record_reveal(uuid[]) FROM PUBLIC;

-- functions/internal/dlq_select.sql

-- Part of other functions: returns the pending dead letters that match a filter.
--
-- Arguments:
--   of_tenant    Tenant of the dead letters.
--   ids          Return the dead letters with these ids. The function ignores dead letters that do not exist or are not
--                pending.
--   filter       Pass a filter instead of ids to return the dead letters that match all keys, as in queen.dlq_plan.
--   max_records  Return at most this many records.
-- Result: The dead letters. n numbers them from 1, in the order in which their messages were pushed. Within a
--         partition, queen.first_place decides.
-- Errors: 22023 (both or neither of ids and filter; filter is not an object, is empty or has an unknown key; payload never
--         reads the payload),
--         22007 (from or to is no time, or is ambiguous); QN035 (the preview has expired).
-- Example: SELECT id FROM queen.dlq_select(queen.current_tenant(), NULL, '{"queue": "orders"}', 100);
-- Tables: queen.dlq_tally, queen.dead_letter_record, queen.stored_preview, queen.replay_item (read).
-- Locks: None.
CREATE FUNCTION queen.dlq_select(of_tenant uuid, ids uuid[], filter jsonb, max_records int)
    RETURNS TABLE (n bigint, id uuid, consumer_group text)
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    -- The best index depends on the keys of the filter.
    SET plan_cache_mode = force_custom_plan
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    bad   text;
    path  jsonpath;
    kinds uuid[];
    since timestamptz;
    until timestamptz;
    flow  uuid;
BEGIN
    PERFORM queen.check_size('ids', elements => cardinality(ids)), queen.check_size('filter', pg_column_size(filter)),
            queen.check_note('filter', filter::text);
    IF (ids IS NULL) = (filter IS NULL) THEN
        RAISE EXCEPTION 'pass either ids or filter' USING ERRCODE = '22023';
    END IF;
    IF jsonb_typeof(filter) <> 'object' OR filter = '{}' THEN
        RAISE EXCEPTION 'filter must be an object with at least one key' USING ERRCODE = '22023';
    END IF;
    FOREACH bad IN ARRAY ARRAY['blocking', 'redacted'] LOOP
        IF filter -> bad NOT IN ('true', '"true"') THEN
            RAISE EXCEPTION 'the only value of the key "%" is true', bad USING ERRCODE = '22023';
        END IF;
    END LOOP;
    -- It changes only how payloads are read, so it would select everything.
    IF filter - 'redacted' = '{}' THEN
        RAISE EXCEPTION 'filter must have another key than redacted' USING ERRCODE = '22023';
    END IF;
    -- As in a push, 7, 7.0 and "7" are the same key.
    IF jsonb_typeof(filter -> 'partition') <> 'string' THEN
        IF (filter -> 'partition')::text !~ '^-?[0-9]+([.]0)?$' THEN
            RAISE EXCEPTION 'the filter''s partition must be a string or an integer' USING ERRCODE = '22023';
        END IF;
        filter := filter || jsonb_build_object('partition', split_part(filter ->> 'partition', '.', 1));
    END IF;
    SELECT k.key INTO bad FROM jsonb_each(filter - 'blocking' - 'redacted') k
     WHERE k.key NOT IN ('queue', 'consumerGroup', 'partition', 'class', 'code', 'fingerprint', 'job', 'error', 'from', 'to',
                         'payload', 'overtaken', 'flowId', 'planId', 'previewId')
        OR jsonb_typeof(k.value) <> 'string';
    IF FOUND THEN
        RAISE EXCEPTION 'the key "%" of filter is unknown, or its value is not a string', left(bad, 64)
              USING ERRCODE = '22023',
                    HINT = 'Allowed keys are queue, consumerGroup, partition, class, code, fingerprint, job, error, from, to, payload, redacted, overtaken, blocking, flowId, planId and previewId.';
    END IF;
    IF filter ->> 'overtaken' <> 'no' THEN
        RAISE EXCEPTION 'the only value of the key "overtaken" is "no"' USING ERRCODE = '22023';
    END IF;
    -- An empty variable of a script must not select everything.
    IF filter ->> 'error' = '' THEN
        RAISE EXCEPTION 'the key "error" of filter must not be empty' USING ERRCODE = '22023';
    END IF;
    flow := filter ->> 'flowId';
    IF filter ? 'previewId' THEN
        SELECT p.dlq_ids INTO ids FROM queen.stored_preview p
         WHERE p.preview_id = (filter ->> 'previewId')::uuid AND p.tenant = of_tenant AND p.action = 'dead_letters'
           AND p.expires_at > clock_timestamp();
        IF NOT FOUND THEN
            RAISE EXCEPTION 'the preview has expired, or is for another action, so nothing was changed'
                  USING ERRCODE = 'QN035', HINT = 'Make a new preview.';
        END IF;
    END IF;
    IF filter ? 'planId' THEN
        ids := ARRAY(SELECT i.dlq_id FROM queen.replay_item i
                      WHERE i.plan_id = (filter ->> 'planId')::uuid AND i.state NOT IN ('moved', 'duplicate')
                        AND (ids IS NULL OR i.dlq_id = ANY (ids)));
    END IF;
    path := queen.payload_filter(filter ->> 'payload');
    since := queen.read_time(filter ->> 'from', 'from');
    until := queen.read_time(filter ->> 'to', 'to');
    IF filter ?| ARRAY['from', 'to'] THEN
        RAISE NOTICE 'the filter selects failures from % to %', to_json(coalesce(since, '-infinity')) #>> '{}',
              to_json(coalesce(until, 'infinity')) #>> '{}';
    END IF;
    -- Translate the filter into kinds of dead letters, because only these and the keys have an index.
    IF NOT filter ? 'partition' AND filter ?| ARRAY['queue', 'consumerGroup', 'class', 'code', 'fingerprint'] THEN
        kinds := ARRAY(
            SELECT DISTINCT t.kind FROM queen.dlq_tally t
             WHERE t.tenant = of_tenant
               AND (filter ->> 'queue' IS NULL OR t.queue = filter ->> 'queue')
               AND (filter ->> 'consumerGroup' IS NULL OR t.consumer_group = filter ->> 'consumerGroup')
               AND (filter ->> 'class' IS NULL OR t.failure_class = filter ->> 'class')
               AND (filter ->> 'code' IS NULL OR t.error_code = filter ->> 'code')
               AND (filter ->> 'fingerprint' IS NULL OR t.fingerprint = filter ->> 'fingerprint'));
    END IF;
    RETURN QUERY
    WITH matching AS (
        SELECT r.id, r.enqueued_at, r.partition_id, r.at_offset, r.consumer_group, r.message_id,
               r.transaction_id LIKE ANY ('{dlq:%,repair:%}') AS may_be_replay
          FROM queen.dead_letter_record r
         WHERE r.tenant = of_tenant AND r.status = 'pending'
           AND (ids IS NULL OR r.id = ANY (ids))
           AND (filter ->> 'partition' IS NULL OR r.partition = filter ->> 'partition')
           AND (kinds IS NULL OR r.kind = ANY (kinds))
           AND (filter ->> 'queue' IS NULL OR r.queue = filter ->> 'queue')
           AND (filter ->> 'consumerGroup' IS NULL OR r.consumer_group = filter ->> 'consumerGroup')
           AND (filter ->> 'class' IS NULL OR r.failure_class = filter ->> 'class')
           AND (filter ->> 'code' IS NULL OR r.error_code = filter ->> 'code')
           AND (filter ->> 'fingerprint' IS NULL OR r.fingerprint = filter ->> 'fingerprint')
           AND (filter ->> 'job' IS NULL OR r.job = filter ->> 'job')
           AND (filter ->> 'error' IS NULL OR strpos(lower(r.error), lower(filter ->> 'error')) > 0)
           AND (since IS NULL OR r.failed_at >= since)
           AND (until IS NULL OR r.failed_at < until)
           AND (filter ->> 'blocking' IS NULL OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))
           -- Check the payload last, because this is slow: it has to be decrypted and parsed.
           AND CASE WHEN flow IS NOT NULL AND NOT r.is_encrypted AND coalesce(position(convert_to(flow::text, 'UTF8') IN r.headers), 0) = 0 THEN false
                    WHEN flow IS NOT NULL OR path IS NOT NULL AND filter ? 'redacted' AND r.redaction = 'encrypted'
                    THEN EXISTS (SELECT FROM queen.dlq(ids => ARRAY[r.id], redacted => filter ? 'redacted') listed
                                  WHERE queen.dlq_matches(listed, NULL, NULL, path, flow))
                    WHEN path IS NULL THEN true
                    ELSE queen.payload_matches((queen.dlq_payload(r.payload, r.is_encrypted)).payload_json, path) END
         -- Only the filter by overtaken needs all dead letters that match the other keys.
         LIMIT CASE WHEN filter ->> 'overtaken' IS NULL THEN max_records END),
    placed AS (
        SELECT s.*, coalesce(f.first_id, s.message_id) AS first_id, coalesce(f.first_offset, s.at_offset) AS first_offset,
               bool_or(s.may_be_replay AND f.first_offset IS NULL) OVER (PARTITION BY s.partition_id) AS lacks_offsets
          FROM (SELECT m.* FROM matching m
                 WHERE filter ->> 'overtaken' IS NULL
                    OR m.id NOT IN (SELECT o.id FROM queen.dlq_overtaken(ARRAY(SELECT id FROM matching), true) o)
                 LIMIT max_records) s
          LEFT JOIN LATERAL (SELECT * FROM queen.first_place(s.partition_id, s.consumer_group, s.message_id, s.at_offset)
                              WHERE s.may_be_replay OFFSET 0) f ON true),
    -- Where an offset is unknown, the times in the ids give the order. A message that has failed again takes the turn of
    -- the first one that must follow it. Without one it stays at the end, and so does not fail the next canary, too.
    timed AS (
        SELECT p.id, p.consumer_group, p.partition_id, min(p.enqueued_at) OVER newest_first AS turn, row_number() OVER newest_first AS age
          FROM placed p
        WINDOW newest_first AS (PARTITION BY p.partition_id
                                ORDER BY CASE WHEN p.lacks_offsets THEN p.first_id END DESC, p.first_offset DESC, p.id DESC))
    SELECT row_number() OVER (ORDER BY t.turn, t.partition_id, t.age DESC), t.id, t.consumer_group::text FROM timed t;
END
$$;

COMMENT ON FUNCTION queen.dlq_select(uuid, uuid[], jsonb, int) IS
'Part of other functions: returns the pending dead letters that match a filter.
Example: SELECT id FROM queen.dlq_select(queen.current_tenant(), NULL, ''{"queue": "orders"}'', 100);';
REVOKE ALL ON FUNCTION queen.dlq_select(uuid, uuid[], jsonb, int) FROM PUBLIC;

-- functions/internal/dlq_selected.sql

-- Part of dlq_effect: returns the ids of the pending dead letters that a replay plan would contain.
--
-- Arguments:
--   ids          The dead letters with these ids, as in queen.dlq_plan.
--   filter       The pending dead letters that match this filter, as in queen.dlq_plan.
--   max_records  Return at most this many ids.
-- Result: The ids.
-- Errors: 22023 (both or neither of ids and filter; invalid filter).
-- Example: SELECT queen.dlq_selected(NULL, '{"queue": "orders"}', 100);
-- Tables: queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_selected(ids uuid[], filter jsonb, max_records int)
    RETURNS uuid[]
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT coalesce(array_agg(s.id ORDER BY s.n), '{}') FROM queen.dlq_select(queen.current_tenant(), $1, $2, $3) s
$$;

COMMENT ON FUNCTION queen.dlq_selected(uuid[], jsonb, int) IS
'Part of dlq_effect: returns the ids of the pending dead letters that a replay plan would contain.
Example: SELECT queen.dlq_selected(NULL, ''{"queue": "orders"}'', 100);';
REVOKE ALL ON FUNCTION queen.dlq_selected(uuid[], jsonb, int) FROM PUBLIC;

-- functions/internal/event_types_at.sql

-- Part of key_history: returns the types of stored events.
--
-- Arguments:
--   partition_id  Partition of the events.
--   offsets       Their offsets.
--   redacted      If true, redact a type as the queue's payloads, unless a subscriber has declared it.
-- Example: SELECT t.* FROM queen.partitions p, queen.event_types_at(p.partition_id, '{0}', true) t;
-- Tables: Those of messages_at; queen.event_type (read).
-- Locks: None.
CREATE FUNCTION queen.event_types_at(partition_id uuid, offsets bigint[], redacted boolean)
    RETURNS TABLE (at_offset bigint, event_type text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_event_types_at';

COMMENT ON FUNCTION queen.event_types_at(uuid, bigint[], boolean) IS
'Part of key_history: returns the types of stored events.
Example: SELECT t.* FROM queen.partitions p, queen.event_types_at(p.partition_id, ''{0}'', true) t;';
REVOKE ALL ON FUNCTION queen.event_types_at(uuid, bigint[], boolean) FROM PUBLIC;

-- functions/internal/first_place.sql

-- Part of other functions: returns where a replayed message has first stood in its partition.
--
-- It follows the audit log back through the group's own replays within the partition. Another group's replay, or one from
-- elsewhere, is a new message. So is every replay in a partition that the group reads in parallel.
--
-- Arguments:
--   in_partition  Id of the partition.
--   of_group      Name of the consumer group.
--   message_id    Id of the message.
--   at_offset     Its offset.
-- Result: Id and offset of the first message. The offset is NULL if a release up to 0.4.0 has replayed that message, and
--         both it and its dead letter are deleted.
-- Example: SELECT queen.first_place(partition_id, consumer_group, message_id, at_offset) FROM queen.dead_letter_record;
-- Tables: queen.dlq_event, queen.dead_letter_record, and those of locate_message and the view stored_position (read).
-- Locks: None.
CREATE FUNCTION queen.first_place(in_partition uuid, of_group text, message_id uuid, at_offset bigint)
    RETURNS TABLE (first_id uuid, first_offset bigint)
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    SET enable_seqscan = off
    AS $$
DECLARE
    is_ordered constant boolean := NOT EXISTS (
        SELECT FROM queen.stored_position w WHERE w.partition_id = in_partition AND w.consumer_group = of_group AND w.is_parallel);
    replay         queen.dlq_event;
    from_id        uuid;
    from_partition uuid;
    from_offset    bigint;
BEGIN
    first_id := message_id;
    first_offset := at_offset;
    WHILE is_ordered LOOP
        SELECT e.* INTO replay FROM queen.dlq_event e
         WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = first_id::text
           AND e.action IN ('replay_moved', 'moved', 'repaired') AND e.consumer_group = of_group
           AND e.detail ->> 'toQueue' = e.queue AND NOT e.detail ? 'fromPartition';
        EXIT WHEN NOT FOUND;
        from_id := replay.detail ->> 'originalMessageId';
        from_offset := replay.detail ->> 'fromOffset';
        -- Releases up to 0.4.0 have not recorded fromOffset, and those up to 0.3.0 no fromPartition.
        IF from_offset IS NULL THEN
            SELECT r.partition_id, r.at_offset INTO from_partition, from_offset FROM queen.dead_letter_record r WHERE r.id = replay.dlq_id;
            IF NOT FOUND THEN
                SELECT m.partition_id, m.at_offset INTO from_partition, from_offset FROM queen.locate_message(replay.queue, from_id) m;
            END IF;
            EXIT WHEN from_partition <> in_partition;
        END IF;
        first_id := from_id;
        first_offset := from_offset;
    END LOOP;
    RETURN NEXT;
END
$$;

COMMENT ON FUNCTION queen.first_place(uuid, text, uuid, bigint) IS
'Part of other functions: returns where a replayed message has first stood in its partition.
Example: SELECT queen.first_place(partition_id, consumer_group, message_id, at_offset) FROM queen.dead_letter_record;';
REVOKE ALL ON FUNCTION queen.first_place(uuid, text, uuid, bigint) FROM PUBLIC;

-- functions/internal/flow_row.sql

-- Part of flow_state: reads one flow, without checking the grants of a service.
--
-- The function is VOLATILE so that it sees what the calling statement has changed.
--
-- Arguments:
--   id  The flow's id.
-- Example: SELECT * FROM queen.flow_row(NULL);
-- Tables: queen.flow, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.flow_row(id uuid)
    RETURNS TABLE (flow_id uuid, name text, queue text, parent_id uuid, state text, total bigint, unfinished bigint,
                   completed bigint, dead bigint, cancelled bigint, skipped bigint, expired bigint, settled bigint,
                   created_at timestamptz, sealed_at timestamptz, ended_at timestamptz)
    LANGUAGE plpgsql VOLATILE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT f.flow_id, f.name, f.queue, f.parent_id, f.state, f.total, f.unfinished, f.completed, f.dead, f.cancelled, f.skipped,
           f.expired, f.settled, f.created_at, f.sealed_at, f.ended_at
      FROM queen.flows f WHERE f.flow_id = $1;
END
$$;

COMMENT ON FUNCTION queen.flow_row(uuid) IS
'Part of flow_state: reads one flow, without checking the grants of a service.
Example: SELECT * FROM queen.flow_row(NULL);';
REVOKE ALL ON FUNCTION queen.flow_row(uuid) FROM PUBLIC;

-- functions/internal/grants_changed.sql

-- Part of the table queue_grant: tells all sessions that it has changed.
--
-- The trigger also fires for a row that a restore or logical replication brings.
--
-- Errors: None.
-- Example: SELECT queen.grant('push', 'mail.*', 'queen_service');  -- fires the trigger
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.grants_changed()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_grants_changed';

COMMENT ON FUNCTION queen.grants_changed() IS
'Part of the table queue_grant: tells all sessions that it has changed.
Example: SELECT queen.grant(''push'', ''mail.*'', ''queen_service'');  -- fires the trigger';
REVOKE ALL ON FUNCTION queen.grants_changed() FROM PUBLIC;

CREATE TRIGGER grants_changed AFTER INSERT OR UPDATE OR DELETE ON queen.queue_grant
    FOR EACH ROW EXECUTE FUNCTION queen.grants_changed();
ALTER TABLE queen.queue_grant ENABLE ALWAYS TRIGGER grants_changed;

-- functions/internal/group_problems.sql

-- Part of status: returns the groups that have blocked keys, are failing, or are paused.
--
-- Arguments:
--   me      The current tenant.
--   now     The time of the call.
--   groups  The counts of those groups. NULL skips the call.
-- Example: SELECT * FROM queen.group_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.group_problems(me uuid, now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH place AS MATERIALIZED (
        SELECT * FROM jsonb_to_recordset(groups) g(
            queue text, consumer_group text, gid bigint, rank bigint, total_lag bigint, paused_at timestamptz, pause_reason text,
            failing bigint, failing_since timestamptz, blocked_keys bigint, blocked_waiting bigint, blocked_since timestamptz,
            worst_blocked_pid bigint))
    (SELECT CASE WHEN b.keys >= 100 OR b.blocked_since < now - interval '1 hour' THEN 'critical' ELSE 'warning' END,
            (b.keys + b.waiting) * (1 + 3600 / greatest(extract(epoch FROM now - b.blocked_since), 600)), 0, b.blocked_since, json_build_object(
                'kind', 'keys_blocked', 'queue', b.queue, 'group', b.consumer_group, 'count', b.keys, 'waiting', b.waiting,
                'since', b.blocked_since, 'partition', p.name, 'partitionId', p.partition_id,
                'text', format('Dead letters block %s key(s) of group %s, and %s event(s) wait behind them%s. The view queen.blocked_keys '
                               'lists them. Fix the cause, and free them with queen dlq replay --blocking, or repair or '
                               'discard each dead letter.', b.keys, b.consumer_group, b.waiting,
                               CASE WHEN b.waiting > 0 THEN '; most in ' || p.name END))
       FROM (SELECT d.queue, d.consumer_group, d.blocked_keys AS keys, d.blocked_waiting AS waiting, d.blocked_since, d.worst_blocked_pid
               FROM place d WHERE d.blocked_keys > 0) b
       LEFT JOIN LATERAL (SELECT w.name, w.partition_id FROM queen.partition w WHERE w.pid = b.worst_blocked_pid OFFSET 0) p ON true
      -- 'critical' sorts before 'warning'.
      ORDER BY 1, 2 DESC, b.queue, b.consumer_group LIMIT 10)
     UNION ALL
    SELECT CASE WHEN g.failing >= 100 THEN 'critical' ELSE 'warning' END,
           g.failing * (1 + 3600 / greatest(extract(epoch FROM now - g.failing_since), 600)), 1, g.failing_since, json_build_object(
               'kind', 'failing', 'queue', g.queue, 'group', g.consumer_group, 'count', g.failing, 'since', g.failing_since,
               'text', f.error, 'job', f.job)
      FROM (SELECT * FROM place w WHERE w.failing >= 10 ORDER BY w.failing DESC, w.rank LIMIT 10) g
      LEFT JOIN LATERAL queen.commonest_failure(g.gid) f ON true
     UNION ALL
    (SELECT 'warning', g.total_lag, 2, g.paused_at, json_build_object(
                'kind', 'paused', 'queue', g.queue, 'group', g.consumer_group, 'count', g.total_lag, 'since', g.paused_at,
                'by', (SELECT e.actor FROM queen.dlq_event e
                        WHERE e.tenant = me AND e.dlq_id IS NULL AND e.action IN ('group_paused', 'group_auto_paused') AND e.queue = g.queue
                          AND e.consumer_group = g.consumer_group ORDER BY e.seq DESC LIMIT 1),
                'text', g.pause_reason)
       FROM place g WHERE g.paused_at IS NOT NULL ORDER BY g.rank LIMIT 10);
END
$$;

COMMENT ON FUNCTION queen.group_problems(uuid, timestamptz, jsonb) IS
'Part of status: returns the groups that have blocked keys, are failing, or are paused.
Example: SELECT * FROM queen.group_problems(queen.current_tenant(), CURRENT_TIMESTAMP, ''[]'');';
REVOKE ALL ON FUNCTION queen.group_problems(uuid, timestamptz, jsonb) FROM PUBLIC;

-- functions/internal/groups_json.sql

-- Part of message_life and key_history: returns what each group has done with a message, as their member "groups".
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
--   message_id    Its id.
-- Example: SELECT queen.groups_json(partition_id, "offset", message_id) FROM queen.messages('orders');
-- Tables: Those of message_groups and message_endings; queen.dlq_event, queen.substitute, queen.group_replay (read).
-- Locks: None.
CREATE FUNCTION queen.groups_json(partition_id uuid, at_offset bigint, message_id uuid)
    RETURNS json
    LANGUAGE sql STABLE COST 1000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH dead AS MATERIALIZED (
        SELECT r.id, r.consumer_group, r.status
          FROM (SELECT * FROM queen.dead_letter_record r WHERE r.message_id = $3 OFFSET 0) r
         WHERE r.partition_id = $1 AND r.at_offset = $2),
    -- A move deletes its dead letter, so only the audit log tells.
    replay AS MATERIALIZED (
        SELECT DISTINCT ON (e.consumer_group) e.consumer_group, e.action,
               json_build_object('partitionId', e.detail -> 'partitionId', 'offset', e.detail -> 'offset') AS address
          FROM (SELECT * FROM queen.dlq_event e WHERE e.detail ? 'messageId' AND e.detail ->> 'originalMessageId' = $3::text OFFSET 0) e
         WHERE e.tenant = queen.current_tenant() AND e.action IN ('replay_moved', 'moved', 'repaired')
         ORDER BY e.consumer_group, e.seq DESC)
    SELECT coalesce(json_agg(json_build_object(
               'group', g.consumer_group, 'state', g.state, 'position', g.first_unsettled, 'leaseExpiresAt', g.lease_expires_at,
               'dueAt', g.due_at, 'outcome', g.outcome, 'endedBy', g.ended_by, 'endedAt', g.ended_at,
               'ignored', g.outcome IS NOT NULL AND e.is_ignored,
               'blockedBy', CASE WHEN g.state = 'waiting' AND NOT f.is_foreign THEN queen.blocking_dead_letter(s.gid, p.pid) END,
               -- The pause of a cursor belongs to one message, and holds back all others.
               'waitsFor', CASE WHEN g.state = 'resting' AND NOT f.is_foreign AND EXISTS (
                                     SELECT FROM queen.cursor k WHERE (k.gid, k.pid, k.not_before) = (s.gid, p.pid, g.due_at) OFFSET 0)
                                THEN (SELECT nullif(min(h.first_offset), $2)
                                        FROM queen.queue q CROSS JOIN queen.received_ranges(q.name, s.name, $1, 'retrying') h
                                       WHERE q.qid = p.qid) END,
               'forOtherGroup', f.is_foreign, 'inPlaceOf', CASE WHEN own.taken THEN own.place END,
               'deadLetterId', d.id, 'decision', c.decision,
               'replay', CASE WHEN c.decision IN ('replayed', 'repaired') THEN r.address
                              WHEN c.decision = 'replaced' THEN json_build_object('partitionId', $1, 'offset', u.replay_at) END)
               ORDER BY g.consumer_group COLLATE "C"), '[]')
      FROM queen.message_groups($1, $2) g
      JOIN queen.partition p ON p.partition_id = $1
      JOIN queen.subscription s ON s.qid = p.qid AND s.name = g.consumer_group
      LEFT JOIN queen.message_endings($1, $2) e ON e.consumer_group = g.consumer_group
      LEFT JOIN dead d ON d.consumer_group = g.consumer_group
      LEFT JOIN replay r ON r.consumer_group = g.consumer_group
      -- What has come in the place of an event that a rebuild or a second reading has skipped.
      LEFT JOIN LATERAL (
           SELECT u.place, u.replay_at FROM queen.substitute u
            WHERE g.outcome = 'skipped' AND g.ended_by IS NULL
              AND (u.qid, u.consumer_group, u.pid, u.place) = (p.qid, s.name, p.pid, $2) AND u.taken
            ORDER BY u.replay_at DESC NULLS FIRST LIMIT 1) u ON true
     CROSS JOIN LATERAL (
           SELECT CASE WHEN d.status IN ('pending', 'approved') THEN 'open'
                       WHEN u.replay_at IS NOT NULL THEN 'replaced'
                       WHEN u.place IS NOT NULL THEN 'discarded'
                       -- After a seek, the second reading counts.
                       WHEN NOT g.is_settled OR g.outcome = 'completed' THEN NULL
                       WHEN d.status = 'discarded' THEN 'discarded'
                       WHEN r.action = 'repaired' THEN 'repaired'
                       WHEN r.action IS NOT NULL THEN 'replayed' END AS decision) c
      LEFT JOIN LATERAL (
           SELECT o.place, o.taken FROM queen.substitute o
            WHERE (o.qid, o.consumer_group, o.pid, o.replay_at) = (p.qid, s.name, p.pid, $2) LIMIT 1) own ON true
     CROSS JOIN LATERAL (
           SELECT own.place IS NULL AND EXISTS (
                  SELECT FROM queen.group_replay o
                   WHERE (o.qid, o.pid, o.at_offset) = (p.qid, p.pid, $2) AND o.consumer_group <> s.name) AS is_foreign
           OFFSET 0) f
$$;

COMMENT ON FUNCTION queen.groups_json(uuid, bigint, uuid) IS
'Part of message_life and key_history: returns what each group has done with a message, as their member "groups".
Example: SELECT queen.groups_json(partition_id, "offset", message_id) FROM queen.messages(''orders'');';
REVOKE ALL ON FUNCTION queen.groups_json(uuid, bigint, uuid) FROM PUBLIC;

-- functions/internal/hold_reason.sql

-- Part of background work: looks for signs of a restore or of a logical subscription.
--
-- The function is VOLATILE so that it sees each COPY that has committed before the caller got its lock.
--
-- Result: No row, or one. sign is subscription (subject is its name), tables (subject lists those that a restore has not
--         loaded yet), sequence (subject is one that is behind the stored ids) or session (subject is its process id).
-- Example: SELECT * FROM queen.hold_reason();
-- Tables: queen.restored_table, queen.queue, queen.partition, queen.subscription, queen.dlq_event, queen.cursor,
--         queen.parallel_cursor, queen.delivery, pg_stat_activity (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.hold_reason()
    RETURNS TABLE (sign text, subject text)
    LANGUAGE plpgsql VOLATILE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT 'subscription', s.subname::text
      FROM pg_subscription_rel r
      JOIN pg_subscription s ON s.oid = r.srsubid
     WHERE (SELECT c.relnamespace FROM pg_class c WHERE c.oid = r.srrelid) = 'queen'::regnamespace
     LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A dump has the tables of the release that wrote it. So expect a release's tables only if one of them, or a later one,
    -- has been loaded.
    RETURN QUERY
    WITH dumped AS (
        SELECT r.release, t.name, t.name IN (SELECT l.name FROM queen.restored_table l) AS is_loaded
          FROM (VALUES ('{0,0,1}'::int[], '{cursor, dead_letter_record, dlq_event, dlq_tally, dlq_tally_filed, dropped_duplicate, partition, queue, ready, replay_item, replay_plan, segment, subscription, transaction_id, trimmed}'::text[]),
                       ('{0,1,0}'::int[], '{count_history, delivery, parallel_cursor, timer}'::text[]),
                       ('{0,2,0}'::int[], '{compatible_release, first_wait, version_history}'::text[]),
                       ('{0,3,0}'::int[], '{actor_name, cancelled_timer, flow, job_value, outcome, schedule_run, watched_job}'::text[]),
                       ('{0,4,0}'::int[], '{early_loss, event_type, first_poll, flow_member, group_replay, job_alias, kept_outcome, missed_count, start_offset}'::text[]),
                       ('{0,5,0}'::int[], '{ignored_event, substitute}'::text[])) r(release, names)
         CROSS JOIN unnest(r.names) t(name))
    SELECT 'tables', string_agg(d.name, ', ' ORDER BY d.name COLLATE "C")
      FROM dumped d
     WHERE NOT d.is_loaded AND d.release <= (SELECT max(l.release) FROM dumped l WHERE l.is_loaded)
    HAVING count(*) > 0;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A restore sets the sequences last, and loads the positions of groups before any table that has a sequence.
    RETURN QUERY
    SELECT 'sequence', 'queue_qid_seq' FROM queen.queue_qid_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.qid) FROM queen.queue t)
     UNION ALL
    SELECT 'sequence', 'partition_pid_seq' FROM queen.partition_pid_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.pid) FROM queen.partition t)
     UNION ALL
    SELECT 'sequence', 'dlq_event_seq_seq' FROM queen.dlq_event_seq_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.seq) FROM queen.dlq_event t)
     UNION ALL
    SELECT 'sequence', 'subscription_gid_seq' FROM queen.subscription_gid_seq s
     WHERE CASE WHEN s.is_called THEN s.last_value < (SELECT max(t.gid) FROM queen.subscription t)
                ELSE EXISTS (SELECT FROM queen.subscription t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.cursor t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.parallel_cursor t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.delivery t WHERE t.gid >= s.last_value) END
     LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A restore that fires no trigger shows in the last statement of its session. Where queues are in use, that counts only
    -- briefly, because an administrator may have left the session open, and a pg_restore may be one of other tables.
    PERFORM pg_stat_clear_snapshot();
    RETURN QUERY
    SELECT 'session', a.pid::text
      FROM pg_stat_get_activity(NULL) a, queen.queue_qid_seq s
     WHERE CASE WHEN a.application_name = 'pg_restore' AND NOT s.is_called THEN true
                WHEN a.query !~ ('^(INSERT INTO|COPY|ALTER TABLE) "?queen"?[.][^ ]+ +([(][^)]*[)] )?'
                                 '(VALUES|OVERRIDING SYSTEM VALUE|FROM stdin|(DIS|EN)ABLE TRIGGER ALL)') THEN false
                ELSE a.application_name = 'pg_restore' OR NOT s.is_called OR a.state = 'active'
                     OR a.state_change > clock_timestamp() - interval '30 seconds' END
       AND a.pid <> pg_backend_pid() AND a.datid = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
       -- Any login can choose its name, or send a statement that fails.
       AND (has_table_privilege(a.usesysid, 'queen.segment', 'INSERT')
            OR pg_has_role(a.usesysid, (SELECT e.extowner FROM pg_extension e WHERE e.extname = 'queen'), 'MEMBER'))
     LIMIT 1;
END
$$;

COMMENT ON FUNCTION queen.hold_reason() IS
'Part of background work: looks for signs of a restore or of a logical subscription.
Example: SELECT * FROM queen.hold_reason();';
REVOKE ALL ON FUNCTION queen.hold_reason() FROM PUBLIC;

-- functions/internal/is_ignored.sql

-- Part of message_endings: tells whether a group has ignored a settled event because of its type.
--
-- Arguments:
--   gid        The group.
--   pid        The partition.
--   at_offset  Offset of the event.
-- Example: SELECT queen.is_ignored(1, 1, 0);
-- Tables: queen.ignored_event (read).
-- Locks: None.
CREATE FUNCTION queen.is_ignored(gid bigint, pid bigint, at_offset bigint)
    RETURNS boolean
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10
    AS 'MODULE_PATHNAME', 'queen_is_ignored';

COMMENT ON FUNCTION queen.is_ignored(bigint, bigint, bigint) IS
'Part of message_endings: tells whether a group has ignored a settled event because of its type.
Example: SELECT queen.is_ignored(1, 1, 0);';
REVOKE ALL ON FUNCTION queen.is_ignored(bigint, bigint, bigint) FROM PUBLIC;

-- functions/internal/is_same_person.sql

-- Part of dlq_approve_discard: returns whether two names differ only in case, spaces or invisible characters.
--
-- Arguments:
--   one    The name of an actor.
--   other  Another one.
-- Example: SELECT queen.is_same_person('ada', 'Ada ');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.is_same_person(one text, other text)
    RETURNS boolean
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_is_same_person';

COMMENT ON FUNCTION queen.is_same_person(text, text) IS
'Part of dlq_approve_discard: returns whether two names differ only in case, spaces or invisible characters.
Example: SELECT queen.is_same_person(''ada'', ''Ada '');';
REVOKE ALL ON FUNCTION queen.is_same_person(text, text) FROM PUBLIC;

-- functions/internal/job_problems.sql

-- Part of status: returns stuck workers, failed schedules, stalls and unsealed flows.
--
-- Arguments:
--   me      The current tenant.
--   now     The time of the call.
--   groups  The groups of the queues that are searched for stalls.
-- Example: SELECT * FROM queen.job_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.job_problems(me uuid, now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH place AS MATERIALIZED (SELECT * FROM jsonb_to_recordset(groups) g(queue text, consumer_group text, total_lag bigint))
    (SELECT 'warning',
            w.stuck::numeric + w.running * w.cannot_work::int, 3, w.stuck_since, json_build_object(
                'kind', 'worker_stuck', 'name', w.name, 'queue', CASE WHEN cardinality(w.queues) = 1 THEN w.queues[1] END,
                'group', w.consumer_group, 'count', w.stuck, 'since', w.stuck_since,
                'text', coalesce('Worker ' || w.name || ' is stalled: ' || w.stall_reason,
                                 format('In worker %s, %s handler(s) go on after their timeout, their cancellation or the loss of '
                                        'their lease. Each holds a worker slot, and may hold back its ordered key. Restart the '
                                        'worker, and give the calls of those handlers timeouts of their own.', w.name, w.stuck)))
       FROM (SELECT v.*, (v.stall_reason IS NOT NULL OR v.stuck >= v.concurrency) IS TRUE AS cannot_work FROM queen.workers v) w
      WHERE w.state = 'alive' AND (w.stall_reason IS NOT NULL OR w.last_seen_at >= w.stuck_since + interval '15 seconds')
      ORDER BY w.cannot_work DESC, w.stuck DESC, w.name LIMIT 10)
     UNION ALL
    (SELECT 'critical', 1, 5, r.run_at, json_build_object(
                'kind', 'schedule_failed', 'queue', s.queue, 'name', s.name, 'since', r.run_at, 'outcome', r.outcome,
                'messageId', r.message_id, 'lastCompletedAt', s.last_completed_run_at,
                'text', format('The last run of schedule %s has %s.', s.name, CASE r.outcome WHEN 'dead' THEN 'failed' ELSE 'expired' END))
       FROM (SELECT f.queue, f.name, f.failed_message_id, f.last_completed_run_at
               FROM queen.schedules f WHERE f.failed_message_id IS NOT NULL OFFSET 0) s,
            LATERAL (SELECT n.run_at, n.message_id, (queen.run_state(n.queue, n.message_id)).outcome FROM queen.schedule_run n
                      WHERE (n.tenant, n.queue, n.name, n.message_id) = (me, s.queue, s.name, s.failed_message_id) LIMIT 1) r
      ORDER BY r.run_at DESC LIMIT 10)
     UNION ALL
    (SELECT 'warning', n.open, 2, s.since, json_build_object(
                'kind', 'stalled', 'what', s.what, 'cause', s.cause, 'queue', s.queue, 'group', s.consumer_group, 'count', n.open,
                'since', s.since, 'name', s.name, 'flowId', s.flow_id, 'messageId', s.message_id,
                'text', CASE WHEN s.cause = 'key_pause' THEN format(
                        'Key %s in queue %s is paused again and again, and none of its jobs ends. queen.list_jobs shows the reason '
                        'that its workers give. Fix the cause, or cancel the jobs.', s.name, s.queue)
                             WHEN s.what = 'group' AND s.message_id IS NOT NULL THEN format(
                        'A message of key %s in queue %s keeps coming back. Its consumers answer with retry, or defer it, so it never '
                        'becomes a dead letter. Fix the cause, or cancel it. If it waits on purpose, let it report progress, or '
                        'pause for more than 10 minutes.', s.name, s.queue) ELSE
                        CASE s.what WHEN 'group' THEN format('Nothing ends in queue %s. ', s.queue)
                                    WHEN 'schedule' THEN format('Schedule %s skips its times, because its last run does not end. ', s.name)
                                    ELSE format('Flow %s cannot end. ', coalesce(s.name, s.flow_id::text)) END
                     || CASE s.cause WHEN 'running' THEN 'A job runs without reporting progress. If it hangs, cancel it, and give it a time limit.'
                                     WHEN 'deferred' THEN 'Workers keep putting jobs off. Their log says why.'
                                     WHEN 'blocked' THEN 'A dead letter blocks the key of its job. Replay, repair or discard that dead letter.'
                                     WHEN 'dead' THEN 'Its last job waits for a member that is a dead letter in queue ' || s.queue
                                          || '. Replay or repair that dead letter. Discarding it cancels the last job.'
                                     ELSE coalesce('It waits for group ' || s.consumer_group || ', which does not read', 'No group reads')
                                          || ' its jobs in queue ' || s.queue || '.' END END)
       FROM queen.stalls(ARRAY(SELECT DISTINCT g.queue FROM place g)) s
      CROSS JOIN LATERAL (
            SELECT CASE s.what WHEN 'group' THEN (SELECT g.total_lag FROM place g WHERE (g.queue, g.consumer_group) = (s.queue, s.consumer_group))
                               WHEN 'flow' THEN (SELECT count(*) FROM queen.watched_job w WHERE w.watcher = s.flow_id)
                                              + (SELECT f.dead + f.expired FROM queen.flow f WHERE f.flow_id = s.flow_id) * (s.cause = 'dead')::int
                               ELSE 1 END OFFSET 0) n(open)
      ORDER BY row_number() OVER (PARTITION BY s.what ORDER BY n.open DESC, s.since) LIMIT 10)
     UNION ALL
    (SELECT 'warning', count(*), 7, min(f.created_at), json_build_object(
                'kind', 'unsealed_flow', 'queue', f.queue, 'count', count(*), 'since', min(f.created_at),
                'flowId', (array_agg(f.flow_id ORDER BY f.created_at, f.flow_id))[1],
                'name', (array_agg(f.name ORDER BY f.created_at, f.flow_id))[1],
                'text', 'The last job of a flow starts only after queen.seal_flow. To give a flow up, pass its id to queen.cancel_flow.')
       FROM queen.flow f
      WHERE f.tenant = me AND f.ended_at IS NULL AND f.sealed_at IS NULL AND f.cancelled_at IS NULL
        AND f.created_at < now - interval '24 hours'
      GROUP BY f.queue ORDER BY count(*) DESC, f.queue LIMIT 10);
END
$$;

COMMENT ON FUNCTION queen.job_problems(uuid, timestamptz, jsonb) IS
'Part of status: returns stuck workers, failed schedules, stalls and unsealed flows.
Example: SELECT * FROM queen.job_problems(queen.current_tenant(), CURRENT_TIMESTAMP, ''[]'');';
REVOKE ALL ON FUNCTION queen.job_problems(uuid, timestamptz, jsonb) FROM PUBLIC;

-- functions/internal/job_type_of.sql

-- Part of the lists of jobs: returns the job_type of a payload, unless it is redacted or no text.
--
-- Arguments:
--   payload  The payload, as a viewer may see it.
-- Example: SELECT queen.job_type_of('{"job_type": "send_email"}');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.job_type_of(payload jsonb)
    RETURNS text
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$ SELECT nullif(left($1 ->> 'job_type', 255), '[REDACTED]') WHERE jsonb_typeof($1 -> 'job_type') = 'string' $$;

COMMENT ON FUNCTION queen.job_type_of(jsonb) IS
'Part of the lists of jobs: returns the job_type of a payload, unless it is redacted or no text.
Example: SELECT queen.job_type_of(''{"job_type": "send_email"}'');';
REVOKE ALL ON FUNCTION queen.job_type_of(jsonb) FROM PUBLIC;

-- functions/internal/job_with_reason.sql

-- Part of job, find_jobs and key_history: returns a job as JSON, with "waitReason" if a consumer has said why it waits.
-- It has "heldBy" if its whole key waits.
--
-- Arguments:
--   job  A row of received_jobs or scheduled_job.
-- Example: SELECT queen.job_with_reason(j) FROM queen.received_jobs('retrying') j;
-- Tables: queen.partition, queen.subscription, queen.wait_reason (read); those of key_hold.
-- Locks: None.
CREATE FUNCTION queen.job_with_reason(job queen.job_entry)
    RETURNS json
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    said constant jsonb := (
        SELECT jsonb_build_object('waitReason', w.reason)
          FROM queen.partition p
          JOIN queen.subscription s ON s.qid = p.qid AND s.name = job.consumer_group
          JOIN queen.wait_reason w ON (w.gid, w.pid, w.at_offset, w.due_at) = (s.gid, p.pid, job."offset", job.due_at)
         WHERE p.partition_id = job.partition_id LIMIT 1);
    held constant jsonb := (
        SELECT jsonb_strip_nulls(jsonb_build_object('heldBy', h.held_by, 'dueAt', h.until, 'waitReason', h.reason))
          FROM queen.partition p
          JOIN queen.subscription s ON s.qid = p.qid AND s.name = job.consumer_group
         CROSS JOIN LATERAL queen.key_hold(s.gid, p.pid) h
         WHERE p.partition_id = job.partition_id AND h.until >= job.due_at LIMIT 1);
BEGIN
    RETURN CASE WHEN held IS NULL THEN coalesce(said, '{}') ELSE '{}' END || jsonb_build_object(
        'state', job.state, 'queue', job.queue, 'group', job.consumer_group, 'partition', job.partition,
        'partitionId', job.partition_id, 'offset', job."offset", 'messageId', job.message_id,
        'transactionId', job.transaction_id, 'timerKey', job.timer_key, 'jobType', job.job_type, 'attempt', job.attempt,
        'error', job.error, 'traceback', job.traceback, 'failedAt', job.failed_at, 'dueAt', job.due_at,
        'runningSince', job.running_since, 'leaseExpiresAt', job.lease_expires_at, 'worker', job.worker,
        'ordered', job.is_ordered) || coalesce(held, '{}');
END
$$;

COMMENT ON FUNCTION queen.job_with_reason(queen.job_entry) IS
'Part of job, find_jobs and key_history: returns a job as JSON, with "waitReason" if a consumer has said why it waits.
It has "heldBy" if its whole key waits.
Example: SELECT queen.job_with_reason(j) FROM queen.received_jobs(''retrying'') j;';
REVOKE ALL ON FUNCTION queen.job_with_reason(queen.job_entry) FROM PUBLIC;

-- functions/internal/keeps_history.sql

-- Part of status: returns whether somebody has decided that a queue keeps its settled messages for ever.
--
-- Arguments:
--   options  The column options of queen.queue.
-- Example: SELECT queen.keeps_history(options) FROM queen.queue;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.keeps_history(options text)
    RETURNS boolean
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_keeps_history';

COMMENT ON FUNCTION queen.keeps_history(text) IS
'Part of status: returns whether somebody has decided that a queue keeps its settled messages for ever.
Example: SELECT queen.keeps_history(options) FROM queen.queue;';
REVOKE ALL ON FUNCTION queen.keeps_history(text) FROM PUBLIC;

-- functions/internal/key_hold.sql

-- Part of job_with_reason: tells why all messages of a key wait for a group, if they do.
--
-- Arguments:
--   gid  Internal id of the consumer group.
--   pid  Internal id of the partition.
-- Result: One row or none. held_by is key_pause or key_rate_limit, and reason is what the consumer has said about a pause.
-- Example: SELECT * FROM queen.key_hold(1, 1);
-- Tables: queen.key_pause, queen.key_rate_window (read).
-- Locks: None.
CREATE FUNCTION queen.key_hold(gid bigint, pid bigint)
    RETURNS TABLE (held_by text, until timestamptz, reason text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_key_hold';

COMMENT ON FUNCTION queen.key_hold(bigint, bigint) IS
'Part of job_with_reason: tells why all messages of a key wait for a group, if they do.
Example: SELECT * FROM queen.key_hold(1, 1);';
REVOKE ALL ON FUNCTION queen.key_hold(bigint, bigint) FROM PUBLIC;

-- functions/internal/keys_of.sql

-- Part of needed_keys and verify: returns the key of each encrypted payload in a stored value.
--
-- Arguments:
--   value         A payload, or a segment.
--   is_encrypted  Whether queen has encrypted the payload. NULL for a segment.
-- Result: The id of the key, or NULL if it is not configured. An envelope that a producer has pushed has a row only if a
--         configured key decrypts it.
-- Errors: QN010 (the keys are invalid); QN011, QN012 (the segment is damaged, or has an unknown format).
-- Example: SELECT * FROM queen.keys_of('1', false);
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.keys_of(value bytea, is_encrypted boolean)
    RETURNS TABLE (key_id text, payloads bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_keys_of';

COMMENT ON FUNCTION queen.keys_of(bytea, boolean) IS
'Part of needed_keys and verify: returns the key of each encrypted payload in a stored value.
Example: SELECT * FROM queen.keys_of(''1'', false);';
REVOKE ALL ON FUNCTION queen.keys_of(bytea, boolean) FROM PUBLIC;

-- functions/internal/lag_problems.sql

-- Part of status: returns the problems behind and no_reader.
--
-- Arguments:
--   now     The time of the call.
--   groups  The late groups and unread queues to describe, with severity and harm. NULL skips the call.
-- Example: SELECT * FROM queen.lag_problems(CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.lag_problems(now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT g.severity, g.harm, CASE WHEN g.consumer_group IS NULL THEN 7 ELSE 6 END, g.overdue_at, (jsonb_build_object(
               'kind', CASE WHEN g.consumer_group IS NULL THEN 'no_reader' ELSE 'behind' END,
               'queue', g.queue, 'group', g.consumer_group, 'count', g.due, 'since', g.overdue_at, 'reason', g.reason,
               -- At most a hundred years, which every client can read.
               'endsAt', CASE g.reason WHEN 'rate_limit' THEN now + make_interval(secs => least(
                             ceil(g.due / nullif((g.options::json ->> 'rateLimit')::numeric, 0))
                             * (g.options::json ->> 'ratePeriodSeconds')::int, 3e9)) END) || coalesce(k.keys, '{}')
               || CASE WHEN k.keys ->> 'keysText' IS NOT NULL
                       THEN jsonb_build_object('text', k.keys -> 'keysText') ELSE '{}' END)::json
      FROM jsonb_to_recordset(groups) g(
               severity text, harm numeric, queue text, consumer_group text, due bigint, overdue_at timestamptz, reason text,
               options text, partitions bigint, late_keys bigint, unserved_keys bigint, few_keys_late boolean, worst_late_pid bigint)
      LEFT JOIN LATERAL (
           SELECT jsonb_build_object(
                      'keys', g.partitions, 'lateKeys', g.late_keys, 'fewKeysLate', g.few_keys_late,
                      'partition', p.name, 'partitionId', p.partition_id,
                      'keysText', CASE WHEN g.reason IN ('slow', 'retry_pause') THEN format(
                          'Messages are late in %s of %s keys; most in %s. %s', g.late_keys, g.partitions, p.name,
                          CASE WHEN g.few_keys_late THEN 'The other keys flow.'
                               WHEN g.unserved_keys > 0 THEN 'The workers do not keep up.'
                               ELSE 'Too few other keys flow to rule out a fault of the whole service.' END) END)
             FROM queen.partition p WHERE p.pid = g.worst_late_pid AND g.partitions > 1 OFFSET 0) k(keys) ON true;
END
$$;

COMMENT ON FUNCTION queen.lag_problems(timestamptz, jsonb) IS
'Part of status: returns the problems behind and no_reader.
Example: SELECT * FROM queen.lag_problems(CURRENT_TIMESTAMP, ''[]'');';
REVOKE ALL ON FUNCTION queen.lag_problems(timestamptz, jsonb) FROM PUBLIC;

-- functions/internal/locate_message.sql

-- Part of job: finds a stored message by its id.
--
-- Arguments:
--   queue       Queue name.
--   message_id  Id of the message.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.locate_message('orders', gen_random_uuid());
-- Tables: queen.queue, queen.partition, queen.segment, queen.transaction_id (read).
-- Locks: None.
CREATE FUNCTION queen.locate_message(queue text, message_id uuid)
    RETURNS TABLE (partition_id uuid, at_offset bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_locate_message';

COMMENT ON FUNCTION queen.locate_message(text, uuid) IS
'Part of job: finds a stored message by its id.
Example: SELECT * FROM queen.locate_message(''orders'', gen_random_uuid());';
REVOKE ALL ON FUNCTION queen.locate_message(text, uuid) FROM PUBLIC;

-- functions/internal/may_expire.sql

-- Part of the table dlq_event: returns whether queen.audit_log_days applies to an entry of the audit log.
--
-- Whatever was decided about dead letters stays for ever, and so do the changes of that setting.
--
-- Arguments:
--   action  The column action of the entry.
--   detail  Its column detail.
-- Example: SELECT count(*) FROM queen.dlq_event WHERE queen.may_expire(action, detail);
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.may_expire(action text, detail jsonb)
    RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT $1 IN ('message_cancelled', 'message_run_now', 'schedule_run', 'schedule_removed', 'group_dropped',
                  'group_repositioned', 'subscription_changed', 'queue_configured', 'schedule_changed', 'schedule_ended')
        OR $1 IN ('jobs_cancelled', 'jobs_run_now')
        OR $1 = 'queue_dropped' AND $2 @> '{"records": 0}'
$$;

COMMENT ON FUNCTION queen.may_expire(text, jsonb) IS
'Part of the table dlq_event: returns whether queen.audit_log_days applies to an entry of the audit log.
Example: SELECT count(*) FROM queen.dlq_event WHERE queen.may_expire(action, detail);';
REVOKE ALL ON FUNCTION queen.may_expire(text, jsonb) FROM PUBLIC;

CREATE TRIGGER dlq_event_expired_only BEFORE DELETE ON queen.dlq_event FOR EACH ROW
    WHEN (current_setting('queen.audit_log_days', true) <> '0' AND NOT (
          queen.may_expire(OLD.action, OLD.detail)
          AND OLD.at < now() - make_interval(hours => 24 * current_setting('queen.audit_log_days', true)::int)))
    EXECUTE FUNCTION queen.dlq_event_refuse();

-- functions/internal/missing_backup_rights.sql

-- Part of the update and of checkup: lists the roles that could dump an earlier release, but cannot read what was added since.
--
-- A role is left out if it would inherit the right from another one in the list.
--
-- Result: One row for each role, with the statement that grants what it lacks.
-- Example: SELECT * FROM queen.missing_backup_rights();
-- Tables: queen.version_history (read); PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.missing_backup_rights()
    RETURNS TABLE (reader text, statement text)
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    WITH dumped AS MATERIALIZED (
        SELECT r.release, c.oid, c.relname, c.relkind, c.relacl
          FROM (VALUES ('{0,0,1}'::int[], '{cursor, dead_letter_record, dlq_event, dlq_event_seq_seq, dlq_tally, dlq_tally_filed, dropped_duplicate, partition, partition_pid_seq, processed_message, queue, queue_qid_seq, ready, replay_item, replay_plan, segment, subscription, subscription_gid_seq, trace, trace_name, transaction_id, trimmed}'::text[]),
                       ('{0,1,0}'::int[], '{count_history, delivery, parallel_cursor, timer}'::text[]),
                       ('{0,2,0}'::int[], '{compatible_release, first_wait, version_history}'::text[]),
                       ('{0,3,0}'::int[], '{actor_name, cancelled_timer, flow, job_value, outcome, schedule_run, watched_job}'::text[]),
                       ('{0,4,0}'::int[], '{early_loss, event_type, first_poll, flow_member, group_replay, job_alias, kept_outcome, missed_count, start_offset}'::text[]),
                       ('{0,5,0}'::int[], '{ignored_event, processed_in_group, queue_grant, substitute}'::text[]),
                       ('{0,6,0}'::int[], '{mark_horizon, setup_event}'::text[]),
                       ('{0,9,0}'::int[], '{key_pause}'::text[])) r(release, names)
         CROSS JOIN unnest(r.names) t(name) JOIN pg_class c ON c.oid = to_regclass('queen.' || t.name)),
    access AS MATERIALIZED (
        SELECT r.oid AS role, r.rolname, d.release, d.relname, d.relkind, has_table_privilege(r.oid, d.oid, 'SELECT') AS may_read
          FROM pg_roles r, dumped d
         WHERE has_table_privilege(r.oid, 'queen.segment', 'SELECT')
           AND (r.rolcanlogin OR r.oid IN (SELECT (aclexplode(g.relacl)).grantee FROM dumped g))),
    first_gap AS (
        SELECT a.role, min(a.release) AS release FROM access a WHERE NOT a.may_read AND a.relkind = 'r'
         GROUP BY a.role HAVING min(a.release) > (SELECT min(d.release) FROM dumped d)),
    missing AS MATERIALIZED (
        SELECT a.role, a.rolname, a.relname FROM access a JOIN first_gap g ON g.role = a.role AND g.release <= a.release
         WHERE NOT a.may_read
           -- An administrator has withheld a table on purpose if it was installed together with one that the role can read.
           AND (a.release > ANY (SELECT string_to_array(coalesce(v.updated_from, v.version), '.')::int[] FROM queen.version_history v)
                OR NOT EXISTS (SELECT FROM access o WHERE o.role = a.role AND o.release >= a.release AND o.may_read)))
    SELECT m.rolname::text COLLATE "default",
           format('GRANT SELECT ON %s TO %I;', string_agg(format('queen.%I', m.relname), ', ' ORDER BY m.relname), m.rolname) COLLATE "default"
      FROM missing m
     WHERE NOT EXISTS (SELECT FROM missing p WHERE p.relname = m.relname AND p.role <> m.role AND pg_has_role(m.role, p.role, 'USAGE'))
     GROUP BY m.rolname ORDER BY m.rolname;
END
$$;

COMMENT ON FUNCTION queen.missing_backup_rights() IS
'Part of the update and of checkup: lists the roles that could dump an earlier release, but cannot read what was added since.
Example: SELECT * FROM queen.missing_backup_rights();';
REVOKE ALL ON FUNCTION queen.missing_backup_rights() FROM PUBLIC;

-- functions/internal/next_timers.sql

-- Part of the lists of jobs: returns the keys of scheduled messages in the order of their times, from an index.
--
-- Arguments:
--   of_queue  Only this queue.
--   after     The page_cursor of a scheduled job, which the caller has checked.
--   max_rows  Return this many rows, and further ones that were scheduled in the same microsecond as the last.
-- Example: SELECT * FROM queen.next_timers('reminders', NULL, 10);
-- Tables: queen.timer (read).
-- Locks: None.
CREATE FUNCTION queen.next_timers(of_queue text, after text, max_rows int)
    RETURNS TABLE (queue text, timer_key text, due_at timestamptz, updated_at timestamptz, message_id uuid)
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    SET enable_sort = off
    SET enable_incremental_sort = off
    SET jit = off
    AS $$
DECLARE
    part constant text[] := string_to_array(after, '.');
BEGIN
    RETURN QUERY EXECUTE format(
        'SELECT t.queue COLLATE "default", t.timer_key COLLATE "default", t.due_at, t.updated_at, t.message_id
           FROM queen.timer t
          WHERE %s AND (t.due_at, t.updated_at) >= ($3, $4) AND ((t.due_at, t.updated_at) <> ($3, $4) OR t.message_id > $5)
            AND t.cron IS NULL
          ORDER BY t.due_at, t.updated_at FETCH FIRST ($6) ROWS WITH TIES',
        CASE WHEN of_queue IS NULL THEN 't.tenant = $1' ELSE 't.tenant::text || t.queue = $1::text || $2' END)
    USING queen.current_tenant(), of_queue, timestamptz 'epoch' + (coalesce(part[1], '0') || ' us')::interval,
          timestamptz 'epoch' + (coalesce(part[2], '0') || ' us')::interval, part[3]::uuid, max_rows;
END
$$;

COMMENT ON FUNCTION queen.next_timers(text, text, int) IS
'Part of the lists of jobs: returns the keys of scheduled messages in the order of their times, from an index.
Example: SELECT * FROM queen.next_timers(''reminders'', NULL, 10);';
REVOKE ALL ON FUNCTION queen.next_timers(text, text, int) FROM PUBLIC;

-- functions/internal/note_restore.sql

-- Part of the extension's tables: records which of them a restore has loaded. A trigger function, not to be called.
--
-- pg_dump writes a COPY for each table, even for an empty one. The record commits with the table's rows, so hold_reason can
-- tell which tables are still missing. If the table has a record already, another restore has begun, and all records are
-- deleted first.
--
-- Example: SELECT name FROM queen.restored_table;
-- Tables: queen.restored_table (written, deleted from).
-- Locks: Waits for running background work, and keeps new work from starting until the transaction ends.
CREATE FUNCTION queen.note_restore()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_note_restore';

COMMENT ON FUNCTION queen.note_restore() IS
'Part of the extension''s tables: records which of them a restore has loaded. A trigger function, not to be called.
Example: SELECT name FROM queen.restored_table;';
REVOKE ALL ON FUNCTION queen.note_restore() FROM PUBLIC;

-- Each table with "Dumped: yes" in its header gets this trigger, from xtask/src/declarations/table.rs. The tables that are "not
-- awaited" have none: consumers insert into them all the time, and no background work depends on their rows.
CREATE TRIGGER note_restore BEFORE INSERT ON queen.version_history FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.compatible_release FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dead_letter_record FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_tally FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_tally_filed FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_event FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.replay_plan FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.replay_item FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.group_replay FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.substitute FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.actor_name FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.flow FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.flow_member FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.watched_job FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.subscription FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.event_type FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.ignored_event FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.first_wait FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.start_offset FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.first_poll FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.early_loss FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.missed_count FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.count_history FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.outcome FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.job_value FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.kept_outcome FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.schedule_run FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.cursor FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.parallel_cursor FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.delivery FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.timer FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.cancelled_timer FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.job_alias FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dropped_duplicate FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.queue FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.partition FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.segment FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.trimmed FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.transaction_id FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.ready FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();

-- functions/internal/offset_before.sql

-- Part of the views: returns the offset of the last message of a partition that was stored before a given time.
--
-- The views call the function for consumer groups that have not popped from the partition yet. The function uses binary
-- search, because storage times rise with the offsets. With a subquery instead of a function, the planner would expect
-- a thousand times as many rows, and spend more time on JIT compilation than on the query.
--
-- Arguments:
--   of_pid    Internal id of the partition.
--   low       Offset of a message that was stored before start_at.
--   high      Offset of a later message that was stored at or after start_at.
--   start_at  The given time.
-- Result: The offset of this message, or low if the partition belongs to another tenant.
-- Example: SELECT queen.offset_before(1, -1, 100, now());
-- Tables: queen.segment, queen.partition, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: partitions, group_partitions since 0.1.0
-- Test: SELECT queen.offset_before(1, -1, 0, '2026-01-01');
CREATE FUNCTION queen.offset_before(of_pid bigint, low bigint, high bigint, start_at timestamptz)
    RETURNS bigint
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    middle record;
BEGIN
    IF NOT EXISTS (SELECT FROM queen.partition p JOIN queen.queue q ON q.qid = p.qid
                    WHERE p.pid = of_pid AND q.tenant = queen.current_tenant()) THEN
        RETURN low;
    END IF;
    WHILE high - low > 1 LOOP
        SELECT s.base, s.frames, s.created_at INTO middle
          FROM queen.segment s
         WHERE s.pid = of_pid AND s.base <= low + (high - low) / 2
         ORDER BY s.base DESC LIMIT 1;
        IF NOT FOUND OR middle.created_at < start_at THEN
            -- The middle may lie in a hole, also in one before the oldest message.
            low := greatest(middle.base + middle.frames - 1, low + (high - low) / 2);
        ELSE
            high := middle.base;
        END IF;
    END LOOP;
    RETURN low;
END
$$;

COMMENT ON FUNCTION queen.offset_before(bigint, bigint, bigint, timestamptz) IS
'Part of the views: returns the offset of the last message of a partition that was stored before a given time.
Example: SELECT queen.offset_before(1, -1, 100, now());';
REVOKE ALL ON FUNCTION queen.offset_before(bigint, bigint, bigint, timestamptz) FROM PUBLIC;

-- functions/internal/offset_state.sql

-- Part of other functions: returns what one consumer group has done with one offset.
--
-- A comparison with the group's position does not tell that, because messages can be settled out of order.
-- The function always sees the latest committed state. Its caller checks the tenant.
--
-- Arguments:
--   gid        Internal id of the consumer group.
--   pid        Internal id of the partition.
--   at_offset  Offset of the message.
-- Result: All columns are NULL if there is no such group or partition. state is one of:
--         - processed: it is settled. While it is stored, outcome, ended_by and ended_at say how, as in queen.job_result.
--         - in_progress: it is leased up to the time in until.
--         - resting: it waits for the end of a pause, at the time in until.
--         - waiting: it waits for a consumer.
--         - blocked: it waits behind the open dead letter of its key.
--         - removed: retention removed it before the group had settled it.
-- Example: SELECT state FROM queen.offset_state(1, 1, 0);
-- Tables: Those of job_result.
-- Locks: None.
CREATE FUNCTION queen.offset_state(gid bigint, pid bigint, at_offset bigint, OUT state text, OUT until timestamptz,
                                   OUT outcome text, OUT ended_by text, OUT ended_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_offset_state';

COMMENT ON FUNCTION queen.offset_state(bigint, bigint, bigint) IS
'Part of other functions: returns what one consumer group has done with one offset.
Example: SELECT state FROM queen.offset_state(1, 1, 0);';
REVOKE ALL ON FUNCTION queen.offset_state(bigint, bigint, bigint) FROM PUBLIC;

-- functions/internal/oldest_live_lease.sql

-- Part of blocking_transactions: returns when the oldest lease of any tenant began that has not ended, or NULL.
--
-- Errors: None.
-- Example: SELECT queen.oldest_live_lease();
-- Tables: queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.oldest_live_lease()
    RETURNS timestamptz
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_oldest_live_lease';

COMMENT ON FUNCTION queen.oldest_live_lease() IS
'Part of blocking_transactions: returns when the oldest lease of any tenant began that has not ended, or NULL.
Example: SELECT queen.oldest_live_lease();';
REVOKE ALL ON FUNCTION queen.oldest_live_lease() FROM PUBLIC;

-- functions/internal/overdue_leases.sql

-- Part of blocking_transactions: lists the open transactions that hold messages whose lease has ended.
--
-- Result: transaction is an xid.
-- Errors: None.
-- Example: SELECT queen.overdue_leases();
-- Tables: queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.overdue_leases()
    RETURNS TABLE (transaction bigint, queue text, consumer_group text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_overdue_leases';

COMMENT ON FUNCTION queen.overdue_leases() IS
'Part of blocking_transactions: lists the open transactions that hold messages whose lease has ended.
Example: SELECT queen.overdue_leases();';
REVOKE ALL ON FUNCTION queen.overdue_leases() FROM PUBLIC;

-- functions/internal/payload_filter.sql

-- Part of other functions: reads the JSON path by which a filter selects payloads.
--
-- Arguments:
--   path  The path as the user has written it.
-- Errors: 42601 (the text is no JSON path); 22023 (the path never reads the payload, and is neither true nor false;
--         it is too long, or has more than two ** or keyvalue(), several lists of subscripts, 21 commas, or an exponent above 999).
-- Example: SELECT queen.payload_filter('$.order == 1040');
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: search_messages since 0.2.0
CREATE FUNCTION queen.payload_filter(path text)
    RETURNS jsonpath
    LANGUAGE plpgsql STABLE STRICT
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    -- The path as PostgreSQL prints it, without its texts, keys and variables. A $ that is left stands for the payload.
    skeleton text;
BEGIN
    IF length(path) > 65536 THEN
        RAISE EXCEPTION 'the payload filter must have at most 65536 characters' USING ERRCODE = '22023';
    END IF;
    -- PostgreSQL prints every digit of a number. Look for numbers outside of texts and comments.
    IF regexp_replace(path, E'"(?:[^"\\\\]|\\\\.)*"|/[*](?:[^*]|[*]+[^*/])*[*]+/', ' ', 'g') ~* E'\\m[0-9][0-9_.]*e[+-]?[0-9_]{4}' THEN
        RAISE EXCEPTION 'an exponent in the payload filter must have at most 3 digits' USING ERRCODE = '22023';
    END IF;
    skeleton := regexp_replace(path::jsonpath::text, E'^strict |[$]?"([^"\\\\]|\\\\.)*"', '', 'g');
    -- An order number is a valid path, and would select every payload.
    IF strpos(skeleton, '$') = 0 AND skeleton NOT IN ('true', 'false') THEN
        RAISE EXCEPTION 'the payload filter never reads the payload, so it would select all or nothing; compare a field, '
                        'as in $.order == 1040, or all values, as in $.** == "acme"' USING ERRCODE = '22023';
    END IF;
    -- Each **, list of subscripts and keyvalue() multiplies the values, and nothing can interrupt PostgreSQL while it compares two sets.
    IF regexp_count(skeleton, '[*][*]') > 2 THEN
        RAISE EXCEPTION 'the payload filter must have at most two **; name the fields, or test several values behind one **, '
                        'as in exists($.** ? (@ == 1 || @ == 2))' USING ERRCODE = '22023';
    END IF;
    IF regexp_count(skeleton, ',') > 20 OR skeleton ~ ',.*[][].*,' THEN
        RAISE EXCEPTION 'the payload filter must have at most one list of subscripts, with at most 20 commas; use a range, '
                        'as in $.items[0 to 30]' USING ERRCODE = '22023';
    END IF;
    IF regexp_count(skeleton, 'keyvalue') > 2 THEN
        RAISE EXCEPTION 'the payload filter must have at most two keyvalue()' USING ERRCODE = '22023';
    END IF;
    RETURN path::jsonpath;
EXCEPTION WHEN syntax_error THEN
    -- The sidecar passes on no hints, so the advice is in the message.
    RAISE EXCEPTION 'the payload filter must be a JSON path, in which a field begins with $. and a text has double quotes, '
                    'such as $.order == 1040 or $.total > 100 && $.state == "paid"'
          USING ERRCODE = SQLSTATE, DETAIL = SQLERRM;
END
$$;

COMMENT ON FUNCTION queen.payload_filter(text) IS
'Part of other functions: reads the JSON path by which a filter selects payloads.
Example: SELECT queen.payload_filter(''$.order == 1040'');';
REVOKE ALL ON FUNCTION queen.payload_filter(text) FROM PUBLIC;

-- functions/internal/payload_matches.sql

-- Part of other functions: returns whether the first result of a JSON path is neither missing nor false nor null.
--
-- Arguments:
--   payload  The payload.
--   path     A result of queen.payload_filter.
-- Errors: 22023 (the path needs too much memory or time for this payload).
-- Example: SELECT queen.payload_matches('{"order": 1040}', '$.order == 1040');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.payload_matches(payload jsonb, path jsonpath)
    RETURNS boolean
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_payload_matches';

COMMENT ON FUNCTION queen.payload_matches(jsonb, jsonpath) IS
'Part of other functions: returns whether the first result of a JSON path is neither missing nor false nor null.
Example: SELECT queen.payload_matches(''{"order": 1040}'', ''$.order == 1040'');';
REVOKE ALL ON FUNCTION queen.payload_matches(jsonb, jsonpath) FROM PUBLIC;

-- functions/internal/plain_name.sql

-- Part of status: returns a name as a person reads it, so that names that look alike become equal.
--
-- Arguments:
--   name  Name of a queue or consumer group.
-- Result: The name without outer spaces and invisible characters, with ordinary spaces, in Unicode's form NFC.
-- Example: SELECT queen.plain_name('orders ');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.plain_name(name text)
    RETURNS text
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_plain_name';

COMMENT ON FUNCTION queen.plain_name(text) IS
'Part of status: returns a name as a person reads it, so that names that look alike become equal.
Example: SELECT queen.plain_name(''orders '');';
REVOKE ALL ON FUNCTION queen.plain_name(text) FROM PUBLIC;

-- functions/internal/queue_findings.sql

-- Part of checkup: returns what the queues of the current tenant lack for production.
--
-- Result: One row for each finding, in the order of checkup. changes has the options that end it. For once_forgets, queue
--         is a setting, and changes its value.
-- Example: SELECT * FROM queen.queue_findings();
-- Tables: queen.queue, queen.subscription, queen.worker_report, queen.processed_message, queen.processed_in_group (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.queue_findings()
    RETURNS TABLE (kind text, queue text, harm text, changes jsonb)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'queen_queue_findings';

COMMENT ON FUNCTION queen.queue_findings() IS
'Part of checkup: returns what the queues of the current tenant lack for production.
Example: SELECT * FROM queen.queue_findings();';
REVOKE ALL ON FUNCTION queen.queue_findings() FROM PUBLIC;

-- functions/internal/queued_commits.sql

-- Returns the partitions without overlap for which commits keep waiting.
--
-- Result: A row for each, with the number of waits since a time. No rows unless the library is preloaded.
-- Errors: None.
-- Example: SELECT * FROM queen.queued_commits();
-- Tables: queen.partition, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.queued_commits()
    RETURNS TABLE (queue text, partition text, waits bigint, since timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_queued_commits';

COMMENT ON FUNCTION queen.queued_commits() IS
'Returns the partitions without overlap for which commits keep waiting.
Example: SELECT * FROM queen.queued_commits();';
REVOKE ALL ON FUNCTION queen.queued_commits() FROM PUBLIC;

-- functions/internal/read_time.sql

-- Part of other functions: reads a time that a person has typed. DateStyle has no effect.
--
-- Arguments:
--   value  The text. Without a zone, it is in the session's time zone.
--   name   What an error calls the value.
-- Result: The time, or NULL if value is NULL.
-- Errors: 22007 (value is no time, or is ambiguous).
-- Example: SELECT queen.read_time('2026-12-25 14:00 Europe/Berlin', 'from');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.read_time(value text, name text)
    RETURNS timestamptz
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_read_time';

COMMENT ON FUNCTION queen.read_time(text, text) IS
'Part of other functions: reads a time that a person has typed. DateStyle has no effect.
Example: SELECT queen.read_time(''2026-12-25 14:00 Europe/Berlin'', ''from'');';
REVOKE ALL ON FUNCTION queen.read_time(text, text) FROM PUBLIC;

-- functions/internal/received_jobs.sql

-- Part of the lists of jobs: describes messages that groups run or retry.
--
-- Arguments:
--   of_state      running or retrying. NULL means both.
--   of_queue      Only this queue.
--   of_group      Only this consumer group.
--   of_partition  Only this partition.
--   at_offset     Only this offset.
--   search        Only jobs among the first 1000 with this text in their error, or in the job that their last failure has named.
--   after         The page_cursor of such a job, which the caller has checked.
--   max_rows      Return at most this many rows.
--   redacted      If true, take the job type from the redacted payload.
-- Example: SELECT * FROM queen.received_jobs('retrying', 'orders');
-- Tables: Those of depths and messages_at; queen.failed_attempt, queen.wait_reason, queen.worker_report (read).
-- Locks: None.
CREATE FUNCTION queen.received_jobs(
    of_state text DEFAULT NULL,
    of_queue text DEFAULT NULL,
    of_group text DEFAULT NULL,
    of_partition uuid DEFAULT NULL,
    at_offset bigint DEFAULT NULL,
    search text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 1000,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.job_entry
    LANGUAGE plpgsql STABLE ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    -- A page_cursor is the key of a range (time, partition id and gid), then an offset of 19 digits.
    after_key    constant text := coalesce(left(after, -20), '');
    after_offset constant bigint := right(after, 19);
    wanted       constant int := CASE WHEN search IS NULL THEN max_rows ELSE 1000 END;
BEGIN
    RETURN QUERY
    WITH keyed AS (
        SELECT r.*, concat_ws('.', queen.time_key(coalesce(r.running_since, r.due_at)), r.partition_id,
                              lpad(r.gid::text, 19, '0')) COLLATE "C" AS key
          FROM queen.received_ranges(of_queue, of_group, of_partition, of_state, $5,
                                     least(coalesce(left(after, 19)::numeric, 0), 9e18)::bigint, wanted) r
        OFFSET 0),
    rest AS (
        SELECT k.*, greatest(k.first_offset, $5, CASE WHEN k.key = after_key THEN after_offset + 1 END) AS start,
               least(k.last_offset, $5) AS stop
          FROM keyed k WHERE k.key > after_key OR k.key = after_key AND k.last_offset > after_offset
         ORDER BY k.key, k.first_offset LIMIT wanted),
    single AS (
        SELECT r.*, o.n
          FROM (SELECT w.*, (sum(w.stop - w.start + 1) OVER (ORDER BY w.key, w.start) - wanted)::bigint AS excess FROM rest w) r
         CROSS JOIN generate_series(r.start, r.stop - greatest(r.excess, 0)) o(n)),
    page AS MATERIALIZED (
        SELECT s.*, f.job, coalesce(f.error, w.reason) AS error, f.traceback, f.failed_at
          FROM single s
          LEFT JOIN LATERAL (
               SELECT * FROM queen.failed_attempt f
                WHERE (f.gid, f.pid, f.at_offset, f.failures) = (s.gid, s.pid, s.n, s.failures) AND f.failed_at >= s.failing_since
                ORDER BY f.failed_at DESC LIMIT 1) f ON true
          LEFT JOIN LATERAL (
               SELECT w.reason FROM queen.wait_reason w
                WHERE f.failed_at IS NULL AND s.running_since IS NULL
                  AND (w.gid, w.pid, w.at_offset, w.due_at) = (s.gid, s.pid, s.n, s.due_at) LIMIT 1) w ON true
         WHERE search IS NULL OR strpos(lower(concat_ws(chr(10), f.job, f.error, w.reason)), lower(search)) > 0
         ORDER BY s.key, s.n LIMIT max_rows),
    message AS MATERIALIZED (
        SELECT m.queue, m.partition, m.partition_id, m."offset", m.message_id, m.transaction_id,
               queen.job_type_of(m.payload) AS job_type
          FROM (SELECT array_agg(a.partition_id) AS ids, array_agg(a.n) AS offsets
                  FROM (SELECT DISTINCT p.partition_id, p.n FROM page p) a HAVING count(*) > 0) a
         CROSS JOIN queen.messages_at(a.ids, a.offsets, redacted) m),
    holder AS MATERIALIZED (
        SELECT DISTINCT ON (l.id) l.id, w.name COLLATE "default" AS name
          FROM queen.worker_report w CROSS JOIN string_to_table(w.leases, ',') l(id)
         WHERE w.tenant = queen.current_tenant() AND of_state IS DISTINCT FROM 'retrying'
           AND l.id IN (SELECT p.lease_id::text FROM page p WHERE p.running_since IS NOT NULL)
         ORDER BY l.id, w.seen_at DESC)
    SELECT CASE WHEN p.running_since IS NULL THEN 'retrying' ELSE 'running' END, m.queue, p.consumer_group, m.partition,
           p.partition_id, p.n, m.message_id, m.transaction_id, NULL, coalesce(p.job, m.job_type), p.attempts, p.error,
           p.traceback, p.failed_at, CASE WHEN p.running_since IS NULL THEN p.due_at END, p.running_since,
           CASE WHEN p.running_since IS NOT NULL THEN p.due_at END, h.name, p.is_ordered,
           (p.key || '.' || lpad(p.n::text, 19, '0')) COLLATE "default"
      FROM page p
      JOIN message m ON m.partition_id = p.partition_id AND m."offset" = p.n
      LEFT JOIN holder h ON h.id = p.lease_id::text
     ORDER BY p.key, p.n;
END
$$;

COMMENT ON FUNCTION queen.received_jobs(text, text, text, uuid, bigint, text, text, int, boolean) IS
'Part of the lists of jobs: describes messages that groups run or retry.
Example: SELECT * FROM queen.received_jobs(''retrying'', ''orders'');';
REVOKE ALL ON FUNCTION queen.received_jobs(text, text, text, uuid, bigint, text, text, int, boolean) FROM PUBLIC;

-- functions/internal/received_ranges.sql

-- Part of the lists of jobs: returns the offsets that groups run or retry, in ordered and parallel partitions.
--
-- Arguments:
--   of_queue      Only this queue.
--   of_group      Only this consumer group.
--   of_partition  Only this partition.
--   of_state      running or retrying. NULL means both.
--   at_offset     Only ranges with this offset.
--   from_micros   Only ranges that run since this time or later, or are due then; in microseconds since 1970.
--   max_rows      Stop after this many ranges with a later time, and those with the time of the last.
-- Result: One row for neighbouring messages with the same state. They are running if running_since is not NULL, and
--         due_at is then the end of their lease.
-- Example: SELECT * FROM queen.received_ranges('orders', NULL, NULL);
-- Tables: Those of depths; queen.ready (read).
-- Locks: None.
CREATE FUNCTION queen.received_ranges(of_queue text, of_group text, of_partition uuid, of_state text DEFAULT NULL,
                                      at_offset bigint DEFAULT NULL, from_micros bigint DEFAULT NULL, max_rows int DEFAULT NULL)
    RETURNS TABLE (consumer_group text, partition_id uuid, gid bigint, pid bigint, first_offset bigint, last_offset bigint,
                   attempts int, failures int, failing_since timestamptz, due_at timestamptz, lease_id uuid,
                   running_since timestamptz, is_ordered boolean)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_received_ranges';

COMMENT ON FUNCTION queen.received_ranges(text, text, uuid, text, bigint, bigint, int) IS
'Part of the lists of jobs: returns the offsets that groups run or retry, in ordered and parallel partitions.
Example: SELECT * FROM queen.received_ranges(''orders'', NULL, NULL);';
REVOKE ALL ON FUNCTION queen.received_ranges(text, text, uuid, text, bigint, bigint, int) FROM PUBLIC;

-- functions/internal/recorded_filter.sql

-- Part of other functions: returns a filter for dead letters as plans, requests and the audit log keep it.
--
-- Viewers read those records. So if payloads are redacted or encrypted, a ? replaces each text and number of the key payload.
--
-- Arguments:
--   filter  A valid filter.
--   ids     The dead letters that it has selected.
-- Example: SELECT queen.recorded_filter('{"queue": "orders", "payload": "$.order == 1040"}', '{}');
-- Tables: queen.queue, queen.dead_letter_record (read).
-- Locks: None.
CREATE FUNCTION queen.recorded_filter(filter jsonb, ids uuid[])
    RETURNS jsonb
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    -- The preview expires, and the other keys say what was selected.
    filter := coalesce(nullif(filter - 'previewId', '{}'), filter);
    IF jsonb_typeof(filter -> 'partition') = 'number' THEN
        filter := filter || jsonb_build_object('partition', split_part(filter ->> 'partition', '.', 1));
    END IF;
    IF filter ->> 'payload' IS NULL
       OR NOT EXISTS (SELECT FROM queen.queue q
                       WHERE q.tenant = queen.current_tenant() AND q.name = coalesce(filter ->> 'queue', q.name)
                         AND (q.options::json ->> 'deadLetterPayload' IN ('redact', 'encrypt') OR q.options::json ->> 'encryptionEnabled' = 'true'))
      AND NOT EXISTS (SELECT FROM queen.dead_letter_record r WHERE r.id = ANY (ids) AND (r.redaction <> 'none' OR r.is_encrypted)) THEN
        RETURN filter;
    END IF;
    -- PostgreSQL prints each key as a dot and a quoted text.
    RETURN filter || jsonb_build_object('payload', (
        SELECT string_agg(CASE WHEN t.token[1] ~ '^["0-9]' THEN '?' ELSE t.token[1] END, '' ORDER BY t.n)
          FROM regexp_matches((filter ->> 'payload')::jsonpath::text, E'[.]?"(?:[^"\\\\]|\\\\.)*"|[0-9]+(?:[.][0-9]+)?|.', 'g')
               WITH ORDINALITY t(token, n)));
END
$$;

COMMENT ON FUNCTION queen.recorded_filter(jsonb, uuid[]) IS
'Part of other functions: returns a filter for dead letters as plans, requests and the audit log keep it.
Example: SELECT queen.recorded_filter(''{"queue": "orders", "payload": "$.order == 1040"}'', ''{}'');';
REVOKE ALL ON FUNCTION queen.recorded_filter(jsonb, uuid[]) FROM PUBLIC;

-- functions/internal/redelivery_problems.sql

-- Part of status: returns the groups whose messages keep being delivered without an answer.
--
-- Arguments:
--   now     The time of the call.
--   groups  The groups to search. NULL skips the call.
-- Example: SELECT * FROM queen.redelivery_problems(CURRENT_TIMESTAMP, '[]');
-- Read-only: yes
CREATE FUNCTION queen.redelivery_problems(now timestamptz, groups jsonb)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    -- Messages with the number of their deliveries that have ended without an answer. A limit that the planner cannot see
    -- makes it prefer the index to a table of empty pages.
    WITH unanswered AS MATERIALIZED (
        SELECT g.queue, g.consumer_group, g.rank, nullif(g.options::json ->> 'maxDeliveries', '0') AS most, m.*
          FROM jsonb_to_recordset(groups) g(queue text, consumer_group text, gid bigint, registered boolean, rank bigint, options text)
         CROSS JOIN LATERAL (
               (SELECT d.pid, d.first_offset, d.last_offset - d.first_offset + 1 AS messages,
                       d.attempts - d.failures - (d.lease_id IS NOT NULL AND d.due_at > now)::int AS deliveries
                  FROM queen.delivery d WHERE d.gid = g.gid ORDER BY d.pid, d.due_at LIMIT (SELECT 200))
                UNION ALL
               -- Bytes 8 to 11 of `deliveries` count the first unsettled message, little-endian.
               SELECT c.pid, coalesce(c.replay_at, c.passed + 1), 1,
                      (SELECT sum(get_byte(c.deliveries, 8 + n) << 8 * n)::int FROM unnest('{0,1,2,3}'::int[]) n)
                          - c.retries - coalesce(c.expires_at > now, false)::int
                 FROM ((SELECT r.pid FROM queen.ready r WHERE r.gid = g.gid ORDER BY r.due_at LIMIT (SELECT 200))
                        UNION
                       (SELECT w.pid FROM queen.cursor w WHERE w.gid = g.gid AND NOT g.registered ORDER BY w.pid LIMIT 200)) h
                CROSS JOIN LATERAL (SELECT * FROM queen.stored_position w WHERE w.pid = h.pid AND w.gid = g.gid OFFSET 0) c
                WHERE length(c.deliveries) >= 12 AND coalesce(c.replay_at, c.passed + 1) >= c.log_start
                  AND coalesce(c.not_before <= now, true)) m
         WHERE m.deliveries >= 5)
    SELECT DISTINCT ON (u.rank) 'critical', sum(u.messages) OVER (PARTITION BY u.rank), 5, NULL::timestamptz, json_build_object(
               'kind', 'redelivered', 'queue', u.queue, 'group', u.consumer_group,
               'count', sum(u.messages) OVER (PARTITION BY u.rank),
               'partitionId', (SELECT p.partition_id FROM queen.partition p WHERE p.pid = u.pid),
               'offset', u.first_offset, 'deliveries', u.deliveries,
               'text', format('A message was delivered to group %s %s times without an answer, and may be killing its '
                              'consumers. %s', u.consumer_group, u.deliveries,
                              coalesce('After ' || u.most || ' deliveries (maxDeliveries), it becomes a dead letter.',
                                       'Set the queue option maxDeliveries to make such messages dead letters.')))
      FROM unanswered u ORDER BY u.rank, u.deliveries DESC, u.pid, u.first_offset LIMIT 10;
END
$$;

COMMENT ON FUNCTION queen.redelivery_problems(timestamptz, jsonb) IS
'Part of status: returns the groups whose messages keep being delivered without an answer.
Example: SELECT * FROM queen.redelivery_problems(CURRENT_TIMESTAMP, ''[]'');';
REVOKE ALL ON FUNCTION queen.redelivery_problems(timestamptz, jsonb) FROM PUBLIC;

-- functions/internal/refuse_truncate.sql

-- Part of the extension's tables: refuses TRUNCATE, because consumer groups would skip new messages afterwards.
--
-- After a TRUNCATE, the offsets of new messages would start at 0 again. Consumer groups would skip the new messages,
-- because the cursors (positions) of the groups are already at higher offsets.
--
-- Errors: The function always raises 0A000.
-- Example: TRUNCATE queen.segment;  -- is refused
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.refuse_truncate()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RAISE EXCEPTION 'table queen.% cannot be truncated', TG_TABLE_NAME
          USING ERRCODE = 'feature_not_supported',
                DETAIL = 'Consumer groups would skip new messages, because offsets would start at 0 again.',
                HINT = 'Use queen.drop_queue(queue) to delete a queue, or the queue option retentionSeconds to delete old messages.';
END
$$;

COMMENT ON FUNCTION queen.refuse_truncate() IS
'Part of the extension''s tables: refuses TRUNCATE, because consumer groups would skip new messages afterwards.
Example: TRUNCATE queen.segment;  -- is refused';
REVOKE ALL ON FUNCTION queen.refuse_truncate() FROM PUBLIC;

-- The audit log, queen.dlq_event, has its own trigger (dlq_event_refuse.sql).
DO $$
DECLARE t pg_catalog.regclass;
BEGIN
  FOR t IN SELECT c.oid FROM pg_catalog.pg_class c
            WHERE c.relnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
              AND c.relkind OPERATOR(pg_catalog.=) 'r' AND c.relname OPERATOR(pg_catalog.<>) 'dlq_event'
  LOOP
    EXECUTE pg_catalog.format('CREATE OR REPLACE TRIGGER refuse_truncate BEFORE TRUNCATE ON %s '
                              'FOR EACH STATEMENT EXECUTE FUNCTION queen.refuse_truncate()', t);
  END LOOP;
END $$;

-- functions/internal/replay_audience.sql

-- Part of other functions: says who gets the messages of a plan.
--
-- Arguments:
--   sources  The column sources of the plan.
-- Result: The members replayTo and failedGroups of the result of queen.dlq_plan.
-- Example: SELECT queen.replay_audience(sources) FROM queen.replay_plan;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_audience(sources jsonb)
    RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT jsonb_build_object(
               'replayTo', CASE WHEN bool_and(f.source ? 'replayTo') THEN 'group' WHEN bool_or(f.source ? 'replayTo') THEN 'mixed' ELSE 'all' END,
               'failedGroups', jsonb_build_object('count', count(*), 'sample',
                   coalesce(jsonb_agg(f.source - 'replayTo' ORDER BY f.n) FILTER (WHERE f.n <= 20), '[]')))
      FROM jsonb_array_elements($1) WITH ORDINALITY f (source, n)
$$;

COMMENT ON FUNCTION queen.replay_audience(jsonb) IS
'Part of other functions: says who gets the messages of a plan.
Example: SELECT queen.replay_audience(sources) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_audience(jsonb) FROM PUBLIC;

-- functions/internal/replay_blocks.sql

-- Part of dlq_plan: says what a plan means for blocked keys.
--
-- Arguments:
--   plan  The row of the replay plan.
--   ids   The ids of its dead letters.
-- Result: The members blockedKeys, waitingEvents and warnings of the result of queen.dlq_plan.
-- Example: SELECT queen.replay_blocks(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;
-- Tables: Those of the view blocked_keys.
-- Locks: None.
CREATE FUNCTION queen.replay_blocks(plan queen.replay_plan, ids uuid[])
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH blocked AS (
        SELECT count(*) AS keys, coalesce(sum(b.waiting), 0) AS waiting,
               count(*) FILTER (WHERE r.queue <> $1.to_queue OR r.partition <> $1.to_partition) AS elsewhere
          FROM unnest($2) i(id)
         CROSS JOIN LATERAL (SELECT w.queue, w.partition FROM queen.dead_letter_record w WHERE w.id = i.id OFFSET 0) r
         CROSS JOIN LATERAL (SELECT w.waiting FROM queen.blocking_dead_letter w WHERE w.id = i.id AND w.blocks_now OFFSET 0) b
         WHERE EXISTS (SELECT FROM queen.blocking_group g WHERE g.tenant = $1.tenant)),
    -- Groups that rely on order, and get another group's replay.
    bystander AS (
        SELECT FROM jsonb_to_recordset($1.sources) f (queue text, "consumerGroup" text, "replayTo" text)
          JOIN queen.queue q ON q.tenant = $1.tenant AND q.name = f.queue
          JOIN queen.subscription s ON s.qid = q.qid AND s.name <> f."consumerGroup"
         WHERE f."replayTo" IS NULL AND coalesce($1.to_queue, f.queue) = f.queue
           AND (s.options::jsonb ->> 'blockOnDeadLetter' = 'true' OR (SELECT b.keys > 0 FROM blocked b)))
    SELECT jsonb_build_object('blockedKeys', b.keys, 'waitingEvents', b.waiting, 'warnings', array_remove(ARRAY[
               CASE WHEN EXISTS (SELECT FROM bystander)
                    THEN 'other groups get each replay as the newest event of its key, and it frees none of their blocked keys' END,
               CASE WHEN b.elsewhere > 0
                    THEN format('%s blocked key(s) will go on without the failed event, because its replay goes to another queue or key',
                                b.elsewhere) END], NULL))
      FROM blocked b
$$;

COMMENT ON FUNCTION queen.replay_blocks(queen.replay_plan, uuid[]) IS
'Part of dlq_plan: says what a plan means for blocked keys.
Example: SELECT queen.replay_blocks(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;';
REVOKE ALL ON FUNCTION queen.replay_blocks(queen.replay_plan, uuid[]) FROM PUBLIC;

-- functions/internal/replay_canary.sql

-- Part of other functions: returns the outcomes of the first messages of a replay plan.
--
-- The function reports what the consumer group of each dead letter has done with the replayed message. A message that
-- has failed again counts as failedAgain even if its new dead letter was deleted, moved, discarded or replayed. So does
-- one that has ended in another way than by a completion: dropped, expired, cancelled, skipped or deleted unread.
--
-- Arguments:
--   id    Id of the replay plan.
--   size  Number of messages in the canary.
-- Result: {"size", "replayed", "duplicate", "failed", "gone", "refused", "remaining", "failedAgain", "settled",
--         "stillPending"}; the sum of replayed and duplicate is the sum of failedAgain, settled and stillPending.
-- Example: SELECT queen.replay_canary(plan_id, canary) FROM queen.replay_plan;
-- Tables: queen.replay_item, queen.dead_letter_record, queen.partition, queen.cursor and others (read).
-- Locks: None.
CREATE FUNCTION queen.replay_canary(id uuid, size int)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    WITH seen AS MATERIALIZED (
        SELECT i.state,
               i.state IN ('moved', 'duplicate') AS there,
               i.failed_again OR
               -- offset_state also sees a failure that is newer than this statement's snapshot.
               (s.outcome IN ('dead', 'cancelled', 'expired')) IS TRUE OR
               (SELECT o.first_offset <= i.at_offset FROM queen.outcome o
                 WHERE o.gid = g.gid AND o.pid = p.pid AND o.at_offset >= i.at_offset ORDER BY o.at_offset LIMIT 1) IS TRUE OR
               EXISTS (SELECT FROM queen.dead_letter_record r
                        WHERE r.partition_id = i.to_partition_id AND r.consumer_group = i.consumer_group
                          AND r.at_offset = i.at_offset) AS again,
               (s.state IN ('processed', 'removed')
                -- Housekeeping removes the partition only when it is empty, and the plan has ended.
                OR p.pid IS NULL AND (SELECT l.ended_at IS NOT NULL FROM queen.replay_plan l WHERE l.plan_id = $1)) IS TRUE AS settled
          FROM queen.replay_item i
          LEFT JOIN LATERAL (SELECT w.pid, w.qid FROM queen.partition w WHERE w.partition_id = i.to_partition_id OFFSET 0) p ON true
          LEFT JOIN queen.subscription g ON g.qid = p.qid AND g.name = i.consumer_group
          LEFT JOIN LATERAL queen.offset_state(g.gid, p.pid, i.at_offset) s ON true
         WHERE i.plan_id = $1 AND i.n < $2)
    SELECT jsonb_build_object(
        'size', count(*),
        'replayed', count(*) FILTER (WHERE state = 'moved'),
        'duplicate', count(*) FILTER (WHERE state = 'duplicate'),
        'failed', count(*) FILTER (WHERE state = 'failed'),
        'gone', count(*) FILTER (WHERE state = 'gone'),
        'refused', count(*) FILTER (WHERE state = 'refused'),
        'remaining', count(*) FILTER (WHERE state = 'planned'),
        'failedAgain', count(*) FILTER (WHERE there AND again),
        'settled', count(*) FILTER (WHERE there AND NOT again AND settled),
        'stillPending', count(*) FILTER (WHERE there AND NOT again AND NOT settled))
      FROM seen
$$;

COMMENT ON FUNCTION queen.replay_canary(uuid, int) IS
'Part of other functions: returns the outcomes of the first messages of a replay plan.
Example: SELECT queen.replay_canary(plan_id, canary) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_canary(uuid, int) FROM PUBLIC;

-- functions/internal/replay_canary_retries.sql

-- Part of dlq_plan_status: describes the first ten messages of a canary that their group is retrying, or that a dead letter blocks.
--
-- Arguments:
--   id    Id of the replay plan.
--   size  Number of messages in the canary.
-- Result: The member canaryRetries of the result of queen.dlq_plan_status.
-- Example: SELECT queen.replay_canary_retries(plan_id, canary) FROM queen.replay_plan;
-- Tables: Those of received_ranges and of the view blocked_keys; queen.replay_item, queen.failed_attempt, queen.wait_reason (read).
-- Locks: None.
CREATE FUNCTION queen.replay_canary_retries(id uuid, size int)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    SELECT to_jsonb(ARRAY(
        SELECT jsonb_build_object(
                   'dlqId', i.dlq_id, 'queue', p.queue, 'partition', p.name, 'consumerGroup', i.consumer_group,
                   'attempt', coalesce(r.attempts, 0), 'blockedBy', b.id,
                   'error', coalesce('waits behind the dead letter ' || b.id || '; replay, repair or discard that one',
                                     left(coalesce(f.error, d.reason), 500)),
                   'dueAt', CASE WHEN r.running_since IS NULL THEN r.due_at END)
          FROM queen.replay_item i
         CROSS JOIN LATERAL (SELECT w.qid, w.pid, w.name, q.name AS queue FROM queen.partition w JOIN queen.queue q ON q.qid = w.qid
                              WHERE w.partition_id = i.to_partition_id OFFSET 0) p
         -- received_jobs would also read the message, which can fail.
          LEFT JOIN queen.received_ranges(p.queue, i.consumer_group, i.to_partition_id, NULL, i.at_offset) r ON true
          LEFT JOIN LATERAL (
               SELECT c.blocked_by AS id
                 FROM queen.subscription g
                CROSS JOIN LATERAL (SELECT w.blocked_by FROM queen.cursor_block w
                                     WHERE w.gid = g.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
                WHERE g.qid = p.qid AND g.name = i.consumer_group AND NOT i.failed_again
                  AND c.blocked_by IS NOT NULL AND queen.dlq_blocks_key(c.blocked_by)
                  AND EXISTS (SELECT FROM queen.offset_state(g.gid, p.pid, i.at_offset) s
                               WHERE s.state NOT IN ('processed', 'removed') AND s.outcome IS NULL) OFFSET 0) b ON true
          LEFT JOIN LATERAL (
               SELECT w.error, w.failed_at FROM queen.failed_attempt w
                WHERE (w.gid, w.pid, w.at_offset, w.failures) = (r.gid, r.pid, i.at_offset, r.failures) AND w.failed_at >= r.failing_since
                ORDER BY w.failed_at DESC LIMIT 1) f ON true
          LEFT JOIN LATERAL (
               SELECT w.reason FROM queen.wait_reason w
                WHERE (w.gid, w.pid, w.at_offset, w.due_at) = (r.gid, r.pid, i.at_offset, r.due_at) LIMIT 1) d ON true
         WHERE i.plan_id = $1 AND i.n < $2 AND i.state IN ('moved', 'duplicate') AND i.at_offset IS NOT NULL
           -- In an ordered batch, the attempts are those of its first message.
           AND (b.id IS NOT NULL OR r.gid IS NOT NULL AND r.running_since IS NULL OR f.failed_at IS NOT NULL
                OR r.attempts > 1 AND (NOT r.is_ordered OR r.first_offset = i.at_offset))
         ORDER BY i.n LIMIT 10))
$$;

COMMENT ON FUNCTION queen.replay_canary_retries(uuid, int) IS
'Part of dlq_plan_status: describes the first ten messages of a canary that their group is retrying, or that a dead letter blocks.
Example: SELECT queen.replay_canary_retries(plan_id, canary) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_canary_retries(uuid, int) FROM PUBLIC;

-- functions/internal/replay_conflating_groups.sql

-- Part of dlq_plan: returns the conflating groups that get a message of a replay plan.
--
-- Arguments:
--   of_tenant  Tenant of the plan.
--   sources    The column sources of the plan.
--   to_queue   Destination queue of the plan, or NULL.
-- Result: As in queen.replay_other_groups.
-- Example: SELECT queen.replay_conflating_groups(tenant, sources, to_queue) FROM queen.replay_plan;
-- Tables: queen.queue, queen.subscription (read).
-- Locks: None.
CREATE FUNCTION queen.replay_conflating_groups(of_tenant uuid, sources jsonb, to_queue text)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT jsonb_build_object('count', count(*), 'sample', coalesce(
               jsonb_agg(jsonb_build_object('queue', c.queue, 'consumerGroup', c.name) ORDER BY c.n) FILTER (WHERE c.n <= 20), '[]'))
      FROM (SELECT q.name AS queue, s.name, row_number() OVER (ORDER BY q.name, s.name) AS n
              FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid AND s.conflation
             WHERE q.tenant = $1 AND EXISTS (
                   SELECT FROM jsonb_to_recordset($2) f (queue text, "consumerGroup" text, "replayTo" text)
                    WHERE coalesce($3, f.queue) = q.name AND (f."replayTo" IS NULL OR f."consumerGroup" = s.name))) c
$$;

COMMENT ON FUNCTION queen.replay_conflating_groups(uuid, jsonb, text) IS
'Part of dlq_plan: returns the conflating groups that get a message of a replay plan.
Example: SELECT queen.replay_conflating_groups(tenant, sources, to_queue) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_conflating_groups(uuid, jsonb, text) FROM PUBLIC;

-- functions/internal/replay_destination.sql

-- Part of other functions: returns the queue that a replay's argument to_queue means.
--
-- Arguments:
--   to_queue  The name as the caller has given it.
-- Result: The name without outer spaces, unless a queue has exactly this name.
-- Example: SELECT queen.replay_destination('orders ');
-- Tables: queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.replay_destination(to_queue text)
    RETURNS text
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_replay_destination';

COMMENT ON FUNCTION queen.replay_destination(text) IS
'Part of other functions: returns the queue that a replay''s argument to_queue means.
Example: SELECT queen.replay_destination(''orders '');';
REVOKE ALL ON FUNCTION queen.replay_destination(text) FROM PUBLIC;

-- functions/internal/replay_digest.sql

-- Part of other functions: returns a hash of everything that a replay plan decides.
--
-- Arguments:
--   plan  The row of the replay plan.
--   ids   The ids of the plan's dead letters, in order.
-- Result: A SHA-256 hash of the plan's settings and dead letters. The hash shows whether the plan was changed after its
--         approval.
-- Example: SELECT queen.replay_digest(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_digest(plan queen.replay_plan, ids uuid[])
    RETURNS text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC'
    SET datestyle = 'ISO'
    AS $$
    SELECT encode(sha256(convert_to(
        concat_ws(E'\n', jsonb_build_array(
            $1.plan_id, $1.tenant, $1.reason, $1.remediation, $1.selection, $1.to_queue, $1.to_partition, $1.rate,
            $1.canary, $1.auto_widen, $1.max_records, $1.expires_at, $1.planned_by, $1.needs_approval,
            $1.repair_hash),
            array_to_string($2, ','), queen.replay_group_queues($1.sources), $1.if_overtaken), 'UTF8')), 'hex')
$$;

COMMENT ON FUNCTION queen.replay_digest(queen.replay_plan, uuid[]) IS
'Part of other functions: returns a hash of everything that a replay plan decides.
Example: SELECT queen.replay_digest(p, ARRAY[]::uuid[]) FROM queen.replay_plan p;';
REVOKE ALL ON FUNCTION queen.replay_digest(queen.replay_plan, uuid[]) FROM PUBLIC;

-- functions/internal/replay_failed_again.sql

-- Part of queen.dead_letter_record: records in replay plans that a replayed message has failed again. Only a trigger calls it.
--
-- If a replayed message fails again, its new dead letter shows the failure. Before the dead letter of a replayed
-- message is deleted or moved, the function stores the failure in the replay plans that have replayed the message.
-- Without this, a plan could treat its canary as successful after a cleanup. The function finds the replay plans in the
-- audit log.
--
-- Example: SELECT failed_again FROM queen.replay_item;
-- Tables: queen.dlq_event (read), queen.replay_item (updated).
-- Locks: The items of the plans, until the transaction ends.
CREATE FUNCTION queen.replay_failed_again()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    -- Search only for messages that were replayed, because most dead letters belong to other messages.
    UPDATE queen.replay_item i SET failed_again = true
      FROM before b
      JOIN queen.dlq_event e ON e.detail ->> 'messageId' = b.message_id::text AND e.detail ? 'messageId'
     WHERE (b.hops > 0 OR b.transaction_id LIKE 'dlq:%' OR b.transaction_id LIKE 'repair:%')
       AND i.plan_id = e.plan_id AND i.dlq_id = e.dlq_id AND i.message_id = b.message_id
       AND i.consumer_group = b.consumer_group AND NOT i.failed_again;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION queen.replay_failed_again() IS
'Part of queen.dead_letter_record: records in replay plans that a replayed message has failed again. Only a trigger calls it.
Example: SELECT failed_again FROM queen.replay_item;';
REVOKE ALL ON FUNCTION queen.replay_failed_again() FROM PUBLIC;

CREATE TRIGGER replay_failed_again_delete AFTER DELETE ON queen.dead_letter_record
    REFERENCING OLD TABLE AS before
    FOR EACH STATEMENT EXECUTE FUNCTION queen.replay_failed_again();

-- functions/internal/replay_gaps.sql

-- Part of dlq_plan: says what groups will repeat or lack if these dead letters are replayed.
--
-- Arguments:
--   ids           The dead letters.
--   to_queue      The plan's destination, or NULL.
--   to_partition  The same for the partition.
--   group_queues  The queues in which only the group that has failed gets a replay.
--   repair        The corrected payload, or NULL.
-- Result: A list of warnings.
-- Errors: QN002 (the failed group ignores the type of the repair).
-- Example: SELECT queen.replay_gaps('{}', NULL, NULL, NULL, NULL);
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor, queen.trimmed, queen.event_type (read).
-- Locks: None.
CREATE FUNCTION queen.replay_gaps(ids uuid[], to_queue text, to_partition text, group_queues text[], repair json)
    RETURNS jsonb
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_replay_gaps';

COMMENT ON FUNCTION queen.replay_gaps(uuid[], text, text, text[], json) IS
'Part of dlq_plan: says what groups will repeat or lack if these dead letters are replayed.
Example: SELECT queen.replay_gaps(''{}'', NULL, NULL, NULL, NULL);';
REVOKE ALL ON FUNCTION queen.replay_gaps(uuid[], text, text, text[], json) FROM PUBLIC;

-- functions/internal/replay_group_queues.sql

-- Part of other functions: returns the queues in which a plan replays only to the groups that have failed.
--
-- Arguments:
--   sources  The column sources of the plan.
-- Result: Their names, or NULL if there is none.
-- Example: SELECT queen.replay_group_queues(sources) FROM queen.replay_plan;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.replay_group_queues(sources jsonb)
    RETURNS text[]
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT array_agg(DISTINCT f.queue COLLATE "C") FROM jsonb_to_recordset($1) f (queue text, "replayTo" text) WHERE f."replayTo" = 'group'
$$;

COMMENT ON FUNCTION queen.replay_group_queues(jsonb) IS
'Part of other functions: returns the queues in which a plan replays only to the groups that have failed.
Example: SELECT queen.replay_group_queues(sources) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_group_queues(jsonb) FROM PUBLIC;

-- functions/internal/replay_other_groups.sql

-- Part of other functions: returns the groups that get a message of a replay plan, although it is another group's dead letter.
--
-- Arguments:
--   of_tenant  Tenant of the plan.
--   sources    The column sources of the plan.
--   to_queue   Destination queue of the plan, or NULL.
-- Result: {"count", "sample"}, with the first 20 as {"queue", "consumerGroup"}. NULL if sources is NULL.
-- Example: SELECT queen.replay_other_groups(tenant, sources, to_queue) FROM queen.replay_plan;
-- Tables: queen.queue, queen.subscription (read).
-- Locks: None.
CREATE FUNCTION queen.replay_other_groups(of_tenant uuid, sources jsonb, to_queue text)
    RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    WITH other AS (
        SELECT q.name AS queue, s.name, row_number() OVER (ORDER BY q.name, s.name) AS n
          FROM (SELECT coalesce($3, f.queue) AS queue, array_agg(DISTINCT f."consumerGroup") AS failed
                  FROM jsonb_to_recordset($2) f (queue text, "consumerGroup" text, "replayTo" text)
                 WHERE f."replayTo" IS NULL GROUP BY 1) d
          JOIN queen.queue q ON q.tenant = $1 AND q.name = d.queue
          JOIN queen.subscription s ON s.qid = q.qid AND s.name <> ANY (d.failed))
    SELECT jsonb_build_object('count', count(*), 'sample', coalesce(
               jsonb_agg(jsonb_build_object('queue', o.queue, 'consumerGroup', o.name) ORDER BY o.n) FILTER (WHERE o.n <= 20), '[]'))
      FROM other o
    HAVING $2 IS NOT NULL
$$;

COMMENT ON FUNCTION queen.replay_other_groups(uuid, jsonb, text) IS
'Part of other functions: returns the groups that get a message of a replay plan, although it is another group''s dead letter.
Example: SELECT queen.replay_other_groups(tenant, sources, to_queue) FROM queen.replay_plan;';
REVOKE ALL ON FUNCTION queen.replay_other_groups(uuid, jsonb, text) FROM PUBLIC;

-- functions/internal/resolve_job.sql

-- Part of job: returns the first stored or scheduled message to which the id of a job leads.
--
-- Arguments:
--   queue       Queue name.
--   message_id  The message_id that queen.push returned.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.resolve_job('orders', gen_random_uuid());
-- Tables: Those of job_state.
-- Locks: None.
CREATE FUNCTION queen.resolve_job(queue text, message_id uuid)
    RETURNS TABLE (in_queue text, as_message uuid)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_resolve_job';

COMMENT ON FUNCTION queen.resolve_job(text, uuid) IS
'Part of job: returns the first stored or scheduled message to which the id of a job leads.
Example: SELECT * FROM queen.resolve_job(''orders'', gen_random_uuid());';
REVOKE ALL ON FUNCTION queen.resolve_job(text, uuid) FROM PUBLIC;

-- functions/internal/run_state.sql

-- Part of the views of schedules: returns state and outcome of a run, for all groups that read it.
--
-- Arguments:
--   queue       Queue name.
--   message_id  Id of the run's message. For NULL, both columns are NULL.
-- Example: SELECT r.* FROM queen.schedules s, queen.run_state(s.queue, s.last_message_id) r;
-- Tables: Those of job_result; queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: schedules since 0.3.0
-- Test: SELECT queen.run_state('orders', :id);
CREATE FUNCTION queen.run_state(queue text, message_id uuid, OUT state text, OUT outcome text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_run_state';

COMMENT ON FUNCTION queen.run_state(text, uuid) IS
'Part of the views of schedules: returns state and outcome of a run, for all groups that read it.
Example: SELECT r.* FROM queen.schedules s, queen.run_state(s.queue, s.last_message_id) r;';
REVOKE ALL ON FUNCTION queen.run_state(text, uuid) FROM PUBLIC;

-- functions/internal/scheduled_job.sql

-- Part of the lists of jobs: describes one scheduled message.
--
-- Arguments:
--   queue      Queue name.
--   timer_key  Key of its timer.
--   redacted   If true, take the job type from the redacted payload.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.scheduled_job('reminders', 'invoice-7', false);
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.scheduled_job(queue text, timer_key text, redacted boolean)
    RETURNS SETOF queen.job_entry
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT 'scheduled', $1, NULL, t.partition COLLATE "default", NULL::uuid, NULL::bigint, t.message_id,
           coalesce(t.transaction_id, t.message_id::text), $2, queen.job_type_of((queen.timer($1, $2, $3)).payload), 0,
           t.last_error, NULL, NULL::timestamptz, t.due_at, NULL::timestamptz, NULL::timestamptz, NULL, false,
           concat_ws('.', queen.time_key(t.due_at), queen.time_key(t.updated_at), t.message_id)
      FROM queen.timer t
     WHERE (t.tenant, t.queue, t.timer_key) = (queen.current_tenant(), $1, $2) AND t.cron IS NULL;
END
$$;

COMMENT ON FUNCTION queen.scheduled_job(text, text, boolean) IS
'Part of the lists of jobs: describes one scheduled message.
Example: SELECT * FROM queen.scheduled_job(''reminders'', ''invoice-7'', false);';
REVOKE ALL ON FUNCTION queen.scheduled_job(text, text, boolean) FROM PUBLIC;

-- functions/internal/seal_repair.sql

-- Part of dlq_plan: checks a corrected payload, and returns it as its plan stores it.
--
-- Arguments:
--   dlq_id    Id of the dead letter.
--   repair    The corrected payload.
--   to_queue  Destination queue of the plan, or NULL.
-- Result: The stored bytes, and whether they are encrypted. Both are NULL if there is no such dead letter, or if the
--         payload must be encrypted and no key can be used.
-- Errors: QN002 (the payload contains `[REDACTED]`); QN003 (payload too large).
-- Example: SELECT (queen.seal_repair(id, '1', NULL)).is_encrypted FROM queen.dead_letter_record;
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.seal_repair(dlq_id uuid, repair json, to_queue text, OUT payload bytea, OUT is_encrypted boolean)
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_seal_repair';

COMMENT ON FUNCTION queen.seal_repair(uuid, json, text) IS
'Part of dlq_plan: checks a corrected payload, and returns it as its plan stores it.
Example: SELECT (queen.seal_repair(id, ''1'', NULL)).is_encrypted FROM queen.dead_letter_record;';
REVOKE ALL ON FUNCTION queen.seal_repair(uuid, json, text) FROM PUBLIC;

-- functions/internal/setup_event_moved.sql

-- Part of the table setup_event: refuses to delete an entry that has not arrived in the table dlq_event.
--
-- Errors: 42501.
-- Example: DELETE FROM queen.setup_event;  -- is refused
-- Tables: queen.dlq_event (read).
-- Locks: None.
CREATE FUNCTION queen.setup_event_moved()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    IF EXISTS (SELECT FROM deleted d WHERE NOT EXISTS (
               SELECT FROM queen.dlq_event e WHERE (e.tenant, e.at, e.action, e.detail) = (d.tenant, d.at, d.action, d.detail))) THEN
        RAISE EXCEPTION 'the audit log of dead letters is append-only' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION queen.setup_event_moved() IS
'Part of the table setup_event: refuses to delete an entry that has not arrived in the table dlq_event.
Example: DELETE FROM queen.setup_event;  -- is refused';
REVOKE ALL ON FUNCTION queen.setup_event_moved() FROM PUBLIC;

CREATE TRIGGER setup_event_moved AFTER DELETE ON queen.setup_event REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION queen.setup_event_moved();
CREATE TRIGGER setup_event_unchanged BEFORE UPDATE ON queen.setup_event
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_event_refuse();
ALTER TABLE queen.setup_event ENABLE ALWAYS TRIGGER setup_event_moved, ENABLE ALWAYS TRIGGER setup_event_unchanged;

-- functions/internal/setup_problems.sql

-- Part of status: returns the problems that come from an option or a mistaken name.
--
-- Arguments:
--   me      The current tenant.
--   now     The time of the call.
--   copies  The queues that get copies of dead letters.
-- Example: SELECT * FROM queen.setup_problems(queen.current_tenant(), CURRENT_TIMESTAMP, '{}');
-- Read-only: yes
CREATE FUNCTION queen.setup_problems(me uuid, now timestamptz, copies text[])
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    (SELECT 'info', 0::numeric, 6, c.since, json_build_object(
                'kind', 'commits_queue_up', 'queue', c.queue, 'partition', c.partition, 'count', c.waits, 'since', c.since,
                'text', format('Pushes to partition %s of queue %s keep waiting for each other, because it makes one commit '
                               'at a time. With the option overlappingPushes, they commit together and keep their order, but a '
                               'failed one can leave its offset unused: SELECT queen.configure(%L, %L);',
                               c.partition, c.queue, c.queue, '{"overlappingPushes": "all"}'))
       FROM queen.queued_commits() c ORDER BY c.waits DESC LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 7, NULL, json_build_object(
                'kind', 'outside_namespace', 'queue', q.name, 'group', min(p.consumer_group),
                'text', format('Group %s reads the namespace %s, but misses queue %s, which has none. To add it, run: '
                               'SELECT queen.configure(%L, %L);', min(p.consumer_group), p.namespace, q.name, q.name,
                               json_build_object('namespace', p.namespace, 'task', coalesce(nullif(o.task, ''), split_part(q.name, '.', 2)))))
       FROM queen.first_poll p
       JOIN queen.queue q ON q.tenant = me AND split_part(q.name, '.', 1) = p.namespace AND q.name <> p.namespace
      CROSS JOIN LATERAL json_to_record(q.options::json) o(namespace text, task text)
      WHERE p.tenant = me AND p.namespace <> '' AND o.namespace = '' AND coalesce(p.task = split_part(q.name, '.', 2), true)
        AND q.name NOT LIKE '%.dead' AND q.name NOT IN (SELECT unnest(copies))
        AND NOT EXISTS (SELECT FROM queen.subscription s WHERE s.qid = q.qid AND s.name = p.consumer_group)
        AND EXISTS (SELECT FROM string_to_table(coalesce(p.queue_names, '*'), chr(10)) n(pattern)
                     WHERE n.pattern = q.name OR (right(n.pattern, 1) = '*' AND starts_with(q.name, left(n.pattern, -1))))
      GROUP BY q.name, p.namespace, o.task ORDER BY q.name LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 10, min(w.at), json_build_object(
                'kind', 'abandoned_wait', 'queue', w.queue, 'group', w.consumer_group, 'since', min(w.at),
                'text', format('A consumer has waited for group %s of queue %s, which has never popped. If the name was a '
                               'mistake, call queen.drop_consumer_group with both names.', w.consumer_group, w.queue))
       FROM queen.first_wait w WHERE w.tenant = me AND isfinite(w.at)
      GROUP BY w.queue, w.consumer_group HAVING max(w.at) < now - interval '25 hours' ORDER BY min(w.at) LIMIT 10);
END
$$;

COMMENT ON FUNCTION queen.setup_problems(uuid, timestamptz, text[]) IS
'Part of status: returns the problems that come from an option or a mistaken name.
Example: SELECT * FROM queen.setup_problems(queen.current_tenant(), CURRENT_TIMESTAMP, ''{}'');';
REVOKE ALL ON FUNCTION queen.setup_problems(uuid, timestamptz, text[]) FROM PUBLIC;

-- functions/internal/short_error.sql

-- Part of dlq_failures_v2 and status: cuts an error so that its cause stays.
--
-- Arguments:
--   error      A stored error. Its cause is in a line that begins with "caused by: ".
--   max_chars  The most characters of the result. If both parts are long, each gets half.
-- Example: SELECT queen.short_error(error, 200) FROM queen.dead_letter_record;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.short_error(error text, max_chars int)
    RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT left(left(p.start, greatest($2 / 2, $2 - length($1) + length(p.start))) || substr($1, length(p.start) + 1), $2)
      FROM split_part($1, E'\ncaused by: ', 1) p(start)
$$;

COMMENT ON FUNCTION queen.short_error(text, int) IS
'Part of dlq_failures_v2 and status: cuts an error so that its cause stays.
Example: SELECT queen.short_error(error, 200) FROM queen.dead_letter_record;';
REVOKE ALL ON FUNCTION queen.short_error(text, int) FROM PUBLIC;

-- functions/internal/shown_to_caller.sql

-- Part of views and other functions: masks the secrets in a replay plan, an entry of the audit log or a note, if the caller is a viewer.
--
-- Arguments:
--   data  The plan, the entry, or a text as a JSON string.
-- Result: For a viewer, the JSON with "[REDACTED]" in place of secrets and of hashes of payloads. For others, the same JSON.
-- Example: SELECT queen.shown_to_caller('{"password": "x"}');
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: replay_plans, discard_requests since 0.9.0
CREATE FUNCTION queen.shown_to_caller(data jsonb)
    RETURNS jsonb
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_shown_to_caller';

COMMENT ON FUNCTION queen.shown_to_caller(jsonb) IS
'Part of views and other functions: masks the secrets in a replay plan, an entry of the audit log or a note, if the caller is a viewer.
Example: SELECT queen.shown_to_caller(''{"password": "x"}'');';
REVOKE ALL ON FUNCTION queen.shown_to_caller(jsonb) FROM PUBLIC;

-- functions/internal/storage_problems.sql

-- Part of status: returns the problems of retention, and of messages that groups have missed.
--
-- Arguments:
--   me   The current tenant.
--   now  The time of the call.
-- Example: SELECT * FROM queen.storage_problems(queen.current_tenant(), CURRENT_TIMESTAMP);
-- Read-only: yes
CREATE FUNCTION queen.storage_problems(me uuid, now timestamptz)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH missed AS MATERIALIZED (
        SELECT q.name AS queue, s.name AS consumer_group, m.cause, sum(m.messages) AS messages, min(m.at) AS since
          FROM queen.missed_count m JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid)
         WHERE q.tenant = me AND m.at > now - interval '24 hours' GROUP BY 1, 2, 3)
    SELECT 'warning', 0, 6, m.next_at, json_build_object(
               'kind', 'retention_behind', 'since', m.next_at,
               'text', 'Retention is more than 5 minutes behind, so expired messages take up disk space. If your scheduler '
                       'calls queen.run_maintenance, call it more often, or with a larger max_ms.')
      FROM queen.maintenance m WHERE m.behind > interval '5 minutes'
     UNION ALL
    (SELECT 'warning', 0, 6, NULL::timestamptz, json_build_object(
                'kind', 'retention_held', 'queue', h.queue, 'group', h."group", 'count', h.messages,
                'partition', h.partition, 'offset', h."offset", 'cause', b.cause,
                'text', format(CASE WHEN b.cause = 'blocked' THEN
                               'Retention keeps %s old messages of queue %s, because a dead letter of group %s blocks the key '
                               '%5$s. Replay, repair or discard that dead letter. The view queen.blocked_keys has its id.' ELSE
                               'Retention keeps %s old messages of queue %s, because group %s has not settled offset %s of '
                               'partition %s. %s If nobody uses the group%s, drop it: SELECT queen.drop_consumer_group(%s);' END,
                               h.messages, h.queue, h."group", h."offset", h.partition,
                               CASE WHEN s.registered THEN 'If that job rests before a retry, queen.run_now ends its pause.'
                                    WHEN NOT s.registered THEN 'It pops only the partitions that it names.'
                                    ELSE 'It has waited for the queue, or popped its namespace or task, but has never read it.' END,
                               CASE WHEN s.gid IS NULL THEN ' in any queue' END,
                               concat_ws(', ', quote_literal(h."group"), CASE WHEN s.gid IS NOT NULL THEN quote_literal(h.queue) END)))
       FROM queen.maintenance m, jsonb_to_recordset(m.held) h(queue text, "group" text, partition text, "offset" bigint, messages bigint)
       JOIN queen.queue q ON q.tenant = me AND q.name = h.queue
       LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = h."group"
       LEFT JOIN LATERAL (
            SELECT 'blocked' FROM queen.partition p
             CROSS JOIN LATERAL (SELECT w.blocked_by FROM queen.cursor w WHERE w.gid = s.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
             WHERE p.qid = q.qid AND p.name = h.partition
               AND EXISTS (SELECT FROM queen.blocking_dead_letter d WHERE d.id = c.blocked_by OFFSET 0) OFFSET 0) b(cause) ON true
      WHERE h.messages >= 10000 ORDER BY h.messages DESC LIMIT 10)
     UNION ALL
    (SELECT 'warning', 0, 6, NULL::timestamptz, json_build_object(
                'kind', 'partitions_held', 'queue', h.queue, 'group', h."group", 'count', h.partitions,
                'text', format('Retention keeps %s empty partitions of queue %s, because group %s pops them by name, and could '
                               'otherwise miss messages that another group has settled. Give it a queue of its own, or drop a group that nobody uses.',
                               h.partitions, h.queue, h."group"))
       FROM queen.maintenance m, jsonb_to_recordset(m.held_partitions) h(queue text, "group" text, partitions bigint)
      WHERE h.partitions >= 1000 ORDER BY h.partitions DESC LIMIT 10)
     UNION ALL
    (SELECT 'info', 0, 10, NULL::timestamptz, json_build_object(
                'kind', 'dated_ahead', 'queue', q.name, 'count', count(*), 'endsAt', max(e.last_write_at),
                'partition', (array_agg(e.name ORDER BY e.last_write_at DESC))[1],
                'text', 'The clock was set back, so these partitions date their messages in the future. Deliveries and '
                        'retention go on, but a seek or a search by time uses those dates.')
       FROM (WITH RECURSIVE ahead(pid) AS (
                 SELECT min(pid) FROM queen.stored_time UNION ALL
                 SELECT (SELECT min(t.pid) FROM queen.stored_time t WHERE t.pid > a.pid) FROM ahead a WHERE a.pid IS NOT NULL)
             TABLE ahead) a
      CROSS JOIN LATERAL (SELECT * FROM queen.partition_extent w WHERE w.pid = a.pid OFFSET 0) e
       JOIN queen.queue q ON q.qid = e.qid AND q.tenant = me
      WHERE e.last_write_at > now GROUP BY q.name ORDER BY count(*) DESC, q.name LIMIT 10)
     UNION ALL
    (SELECT 'warning', m.messages, 2, m.since, json_build_object(
                'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                'text', format('Retention has deleted %s message(s) of queue %s before group %s had settled them. Raise '
                               'retentionSeconds or maxWaitTimeSeconds, or use completedRetentionSeconds, which waits for the groups.',
                               m.messages, m.queue, m.consumer_group))
       FROM missed m WHERE m.cause = 'deleted_unread' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
     UNION ALL
    (SELECT 'critical', m.messages, 2, m.since, json_build_object(
                'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                'text', format('Group %s has got %s message(s) of queue %s still encrypted, because their key is not configured. '
                               'Add the key, and move the group back with queen.seek before retention deletes them. '
                               'It then also gets the other messages since that time again; queen.seek_preview counts them.',
                               m.consumer_group, m.messages, m.queue))
       FROM missed m WHERE m.cause = 'undecrypted' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
     UNION ALL
    SELECT 'warning', 0, 10, NULL::timestamptz, json_build_object(
               'kind', 'lost_hints', 'count', m.lost_hints,
               'text', 'Housekeeping has replaced lost delivery hints, which had delayed messages. The log of PostgreSQL names the queues.')
      FROM queen.maintenance m WHERE m.lost_hints > 0;
END
$$;

COMMENT ON FUNCTION queen.storage_problems(uuid, timestamptz) IS
'Part of status: returns the problems of retention, and of messages that groups have missed.
Example: SELECT * FROM queen.storage_problems(queen.current_tenant(), CURRENT_TIMESTAMP);';
REVOKE ALL ON FUNCTION queen.storage_problems(uuid, timestamptz) FROM PUBLIC;

-- functions/internal/time_key.sql

-- Part of the lists of jobs: writes a time as 19 digits of microseconds since 1970, which sort as a text.
--
-- Arguments:
--   at  The time.
-- Example: SELECT queen.time_key(now());
-- Tables: None.
-- Locks: None.
-- Test: SELECT queen.time_key('2026-01-01');
CREATE FUNCTION queen.time_key(at timestamptz)
    RETURNS text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$ SELECT lpad(floor(extract(epoch FROM $1) * 1000000)::text, 19, '0') $$;

COMMENT ON FUNCTION queen.time_key(timestamptz) IS
'Part of the lists of jobs: writes a time as 19 digits of microseconds since 1970, which sort as a text.
Example: SELECT queen.time_key(now());';
REVOKE ALL ON FUNCTION queen.time_key(timestamptz) FROM PUBLIC;

-- functions/internal/transaction_problems.sql

-- Part of status: returns the open transactions that hold up others.
--
-- Arguments:
--   now  The time of the call.
-- Example: SELECT * FROM queen.transaction_problems(CURRENT_TIMESTAMP);
-- Read-only: yes
CREATE FUNCTION queen.transaction_problems(now timestamptz)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT CASE WHEN b.since < now - interval '5 minutes' THEN 'critical' ELSE 'warning' END,
           1 + b.waiting::numeric, 1, b.since, json_build_object(
               'kind', 'blocking_transaction', 'queue', b.queue, 'group', b.consumer_group, 'since', b.since,
               'pid', b.pid, 'statement', b.statement,
               'text', format(CASE WHEN b.pid IS NULL
                                   THEN 'A prepared transaction of %2$s has been undecided for %3$s seconds, and %4$s. '
                                        'Commit it if its transaction manager has decided so. Otherwise roll it back: %5$s'
                                   ELSE 'Session %s of %s has had a transaction open for %s seconds, and %s. '
                                        'If its client has vanished or hangs, roll it back: %s' END,
                              b.pid, b.login, round(extract(epoch FROM now - b.since)),
                              CASE WHEN b.queue IS NOT NULL THEN 'holds messages whose lease has ended'
                                   WHEN b.waiting > 0 THEN 'other sessions wait for it'
                                   ELSE 'keeps the locks of a handler that has lost its lease' END,
                              b.statement))
      FROM queen.blocking_transactions() b LIMIT 10;
END
$$;

COMMENT ON FUNCTION queen.transaction_problems(timestamptz) IS
'Part of status: returns the open transactions that hold up others.
Example: SELECT * FROM queen.transaction_problems(CURRENT_TIMESTAMP);';
REVOKE ALL ON FUNCTION queen.transaction_problems(timestamptz) FROM PUBLIC;

-- functions/internal/unblock_keys.sql

-- Part of dlq_discard and dlq_approve_discard: lets the keys go on that have waited for these dead letters.
--
-- Arguments:
--   ids    The dead letters that the caller has just discarded.
--   cause  The cause of the discard. A rebuild skips the messages, unless it is satisfied.
-- Result: The number of dead letters for which a key has waited.
-- Example: SELECT queen.unblock_keys('{}', 'test');
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor (read); queen.substitute, queen.ready (written).
-- Locks: None.
CREATE FUNCTION queen.unblock_keys(ids uuid[], cause text)
    RETURNS bigint
    LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_unblock_keys';

COMMENT ON FUNCTION queen.unblock_keys(uuid[], text) IS
'Part of dlq_discard and dlq_approve_discard: lets the keys go on that have waited for these dead letters.
Example: SELECT queen.unblock_keys(''{}'', ''test'');';
REVOKE ALL ON FUNCTION queen.unblock_keys(uuid[], text) FROM PUBLIC;

-- functions/internal/verify_summaries.sql

-- Part of verify: compares the summaries of idle partitions with their messages, and adds them up again.
--
-- Arguments:
--   of_tenant   The tenant.
--   only_queue  Name of a queue, or NULL for all.
-- Result: A text for each queue with a wrong summary.
-- Example: SELECT * FROM queen.verify_summaries(queen.current_tenant(), NULL);
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.queue_summary, queen.partition_summary,
--         queen.changed_partition (read).
-- Locks: None.
CREATE FUNCTION queen.verify_summaries(of_tenant uuid, only_queue text)
    RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
SELECT format('the summaries of idle partitions in queue "%s" differ from its messages, so counts may be wrong. '
              'Housekeeping writes them again after: DELETE FROM queen.queue_summary WHERE qid = %s', q.name, q.qid)
  FROM queen.queue q
  JOIN queen.queue_summary t USING (qid)
 WHERE q.tenant = of_tenant AND (only_queue IS NULL OR q.name = only_queue)
   AND ((t.partitions, t.partitions_with_messages, t.messages, t.appended, t.segments, t.bytes) <> (
            SELECT count(*), count(*) FILTER (WHERE s.messages > 0), coalesce(sum(s.messages), 0), coalesce(sum(s.appended), 0),
                   coalesce(sum(s.segments), 0), coalesce(sum(s.bytes), 0)
              FROM queen.partition_summary s WHERE s.qid = q.qid)
        OR EXISTS (
            SELECT FROM (SELECT p.pid FROM queen.partition p WHERE p.qid = q.qid AND p.pid <= t.upto_pid) p
              FULL JOIN (SELECT * FROM queen.partition_summary s WHERE s.qid = q.qid) s ON s.pid = p.pid
             CROSS JOIN LATERAL (SELECT coalesce(max(d.upto) + 1, 0) AS deleted FROM queen.trimmed d WHERE d.pid = p.pid) d
             CROSS JOIN LATERAL (
                   SELECT coalesce(min(g.created_at), '-infinity') AS oldest_at, coalesce(max(g.created_at), '-infinity') AS newest_at,
                          coalesce(max(g.base + g.frames), d.deleted) AS appended, count(*) AS segments,
                          coalesce(sum(octet_length(g.data)), 0) AS bytes
                     FROM queen.segment g WHERE g.pid = p.pid) g
             WHERE ((s.pid, s.oldest_at, s.newest_at, s.messages, s.appended, s.segments, s.bytes)
                        IS DISTINCT FROM (p.pid, g.oldest_at, g.newest_at, g.appended - d.deleted, g.appended, g.segments, g.bytes)
                    OR s.newest_at > t.horizon)
               AND NOT EXISTS (SELECT FROM queen.changed_partition c WHERE c.qid = q.qid AND c.pid = coalesce(p.pid, s.pid))))
 ORDER BY q.name
$$;

COMMENT ON FUNCTION queen.verify_summaries(uuid, text) IS
'Part of verify: compares the summaries of idle partitions with their messages, and adds them up again.
Example: SELECT * FROM queen.verify_summaries(queen.current_tenant(), NULL);';
REVOKE ALL ON FUNCTION queen.verify_summaries(uuid, text) FROM PUBLIC;

-- functions/internal/verify_tables.sql

-- Part of verify: compares the tables with their indexes and with each other.
--
-- An index may be damaged, so the queries read the tables without indexes, except where they compare an index with its
-- table. All queries see the same snapshot, so concurrent pushes, pops and acks cause no false reports.
--
-- Arguments:
--   of_tenant  Check only queues of this tenant. Indexes are always checked completely.
--   of_queue   Check only this queue.
-- Result: The same as in queen.verify.
-- Example: SELECT * FROM queen.verify_tables(queen.current_tenant(), NULL);
-- Tables: All tables of schema queen (read).
-- Locks: None.
CREATE FUNCTION queen.verify_tables(of_tenant uuid, of_queue text)
    RETURNS TABLE (partition_id uuid, base_offset bigint, problem text)
    LANGUAGE plpgsql STABLE PARALLEL UNSAFE COST 10000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = on
    SET enable_sort = on
    SET enable_indexscan = off
    SET enable_indexonlyscan = off
    SET enable_bitmapscan = off
    -- With outdated statistics, a nested loop would read a whole table for each partition.
    SET enable_nestloop = off
    SET jit = off
    AS $$
DECLARE
  blocked constant timestamptz := '9999-12-31 00:00+00';   -- the time of a blocked key's hint
  i record;
  in_table bigint;
  in_index bigint;
BEGIN
  RETURN QUERY SELECT NULL::uuid, NULL::bigint, a.problem FROM queen.added_columns() a;

  RETURN QUERY SELECT NULL::uuid, NULL::bigint,
      format('the foreign key %I refers to the table %s, whose rows queen deletes and inserts again when it changes them: '
             'ALTER TABLE %s DROP CONSTRAINT %1$I', c.conname, c.confrelid::regclass, c.conrelid::regclass)
    FROM pg_constraint c JOIN pg_class t ON t.oid = c.confrelid
   WHERE c.contype = 'f' AND t.relnamespace = 'queen'::regnamespace
     AND t.relname IN ('cursor', 'parallel_cursor', 'delivery', 'ready', 'trimmed', 'failed_attempt', 'first_wait',
                       'group_activity', 'rate_window', 'worker_report', 'subscriber_claim', 'wait_reason',
                       'key_rate_window', 'key_pause')
   ORDER BY c.conname;

  -- Only dumps of 0.0.1 lack the table timer.
  IF (SELECT bool_or(l.name = 'segment') AND NOT bool_or(l.name = 'timer') FROM queen.restored_table l) THEN
    RETURN QUERY SELECT NULL::uuid, NULL::bigint,
      'a dump of queen 0.0.1 was restored without its version. Messages and positions are whole, but its leases cannot be renewed, '
      'audit events have a wrong login, plans lack their queue, grants on functions and rows of the type queen.message may be '
      'missing, and its defaults do not apply. Restore again after CREATE EXTENSION queen VERSION ''0.0.1'', or accept this with '
      'SELECT queen.finish_restore()'
     WHERE NOT EXISTS (SELECT FROM queen.hold_reason());
  END IF;

  FOR i IN
    SELECT c.relname AS name, t.relname AS of_table, coalesce(pg_get_expr(x.indpred, x.indrelid), 'true') AS condition,
           (SELECT string_agg(pg_get_indexdef(x.indexrelid, n, false), ', ' ORDER BY n)
              FROM generate_series(1, x.indnkeyatts) n) AS keys
      FROM pg_index x
      JOIN pg_class c ON c.oid = x.indexrelid
      JOIN pg_class t ON t.oid = x.indrelid
      JOIN pg_am a ON a.oid = c.relam
     WHERE t.relnamespace = 'queen'::regnamespace AND t.relkind = 'r' AND a.amname = 'btree' AND x.indisvalid
     ORDER BY t.relname, c.relname
  LOOP
    EXECUTE format('SELECT count(*) FROM ONLY queen.%I WHERE %s', i.of_table, i.condition) INTO in_table;
    PERFORM set_config('enable_seqscan', 'off', true), set_config('enable_sort', 'off', true),
            set_config('enable_indexscan', 'on', true), set_config('enable_indexonlyscan', 'on', true);
    EXECUTE format('SELECT count(*) FROM (SELECT FROM ONLY queen.%I WHERE %s ORDER BY %s OFFSET 0) entry',
                   i.of_table, i.condition, i.keys) INTO in_index;
    PERFORM set_config('enable_seqscan', 'on', true), set_config('enable_sort', 'on', true),
            set_config('enable_indexscan', 'off', true), set_config('enable_indexonlyscan', 'off', true);
    IF in_table <> in_index THEN
      RETURN QUERY SELECT NULL::uuid, NULL::bigint,
        format('index %s does not have one entry for each row of its table: REINDEX INDEX CONCURRENTLY queen.%I', i.name, i.name);
    END IF;
  END LOOP;

  RETURN QUERY
  SELECT p.partition_id, s.base, format('%s segments begin at this offset: push the messages of one of them again, then delete its row', s.n)
    FROM (SELECT pid, base, count(*) AS n FROM queen.segment GROUP BY pid, base HAVING count(*) > 1) s
    JOIN queen.partition p ON p.pid = s.pid
    JOIN queen.queue q ON q.qid = p.qid
   WHERE q.tenant = of_tenant AND (of_queue IS NULL OR q.name = of_queue);

  RETURN QUERY
  SELECT p.partition_id, NULL::bigint,
         format('pops that name no partition do not find the messages of group %s here: pop this partition by name once', g.name)
    FROM (SELECT gid, pid, committed FROM (SELECT DISTINCT ON (gid, pid) * FROM queen.cursor ORDER BY gid, pid, seq DESC) o
           WHERE NOT EXISTS (SELECT FROM queen.parallel_cursor p WHERE p.gid = o.gid AND p.pid = o.pid)
          UNION ALL
          -- A group needs a delivery hint for messages that are not settled, even if it has received all messages.
          SELECT n.gid, n.pid, CASE WHEN d.gid IS NULL THEN n.upto ELSE -1 END
            FROM (SELECT DISTINCT ON (gid, pid) * FROM queen.parallel_cursor ORDER BY gid, pid, seq DESC) n
            LEFT JOIN (SELECT DISTINCT gid, pid FROM queen.delivery) d ON d.gid = n.gid AND d.pid = n.pid) c
    JOIN queen.subscription g ON g.gid = c.gid AND g.registered
    JOIN queen.partition p ON p.pid = c.pid
    JOIN queen.queue q ON q.qid = p.qid
    JOIN (SELECT pid, max(base + frames - 1) AS last FROM queen.segment GROUP BY pid) s ON s.pid = c.pid
   WHERE q.tenant = of_tenant AND (of_queue IS NULL OR q.name = of_queue)
     AND c.committed < s.last
     AND NOT EXISTS (SELECT FROM queen.ready r WHERE r.gid = c.gid AND r.pid = c.pid)
     AND NOT EXISTS (SELECT FROM queen.ready r WHERE r.gid = c.gid AND r.pid < 0);

  -- Each key that is held up has an open dead letter, or something that leads a pop there.
  RETURN QUERY
  SELECT p.partition_id, NULL::bigint, format(f.problem, g.name)
    FROM (SELECT DISTINCT ON (gid, pid) * FROM queen.cursor ORDER BY gid, pid, seq DESC) c
    JOIN queen.subscription g ON g.gid = c.gid
    JOIN queen.partition p ON p.pid = c.pid
    JOIN queen.queue q ON q.qid = p.qid
    LEFT JOIN (SELECT pid, min(base) AS first, max(base + frames - 1) AS last FROM queen.segment GROUP BY pid) s ON s.pid = c.pid
    LEFT JOIN queen.dead_letter_record d ON d.id = c.blocked_by AND d.status IN ('pending', 'approved')
    LEFT JOIN queen.substitute u ON (u.qid, u.consumer_group, u.pid, u.replay_at) = (g.qid, g.name, c.pid, c.replay_at) AND u.taken
    LEFT JOIN (SELECT gid, pid, bool_or(due_at = blocked) AS is_listed, bool_or(due_at < blocked) AS leads_pops
                 FROM queen.ready GROUP BY gid, pid) h ON h.gid = c.gid AND h.pid = c.pid
    LEFT JOIN (SELECT DISTINCT gid FROM queen.ready WHERE pid < 0) sweep ON sweep.gid = c.gid
   CROSS JOIN LATERAL (SELECT CASE
         WHEN d.id IS NOT NULL AND h.is_listed IS NOT TRUE THEN
              'a dead letter blocks this key for group %s, but queen.blocked_keys does not show that: replay or discard the dead letter'
         WHEN d.id IS NULL AND g.registered AND c.committed < s.last AND NOT h.leads_pops AND sweep.gid IS NULL THEN
              'this key is stuck for group %s, although no open dead letter blocks it: pop this partition by name once'
         WHEN c.replay_at >= s.first AND u.pid IS NULL THEN
              'group %s will get the current replay of this key twice, because its row in queen.substitute is missing'
         END) f (problem)
   WHERE q.tenant = of_tenant AND (of_queue IS NULL OR q.name = of_queue)
     AND (c.blocked_by IS NOT NULL OR c.replay_at IS NOT NULL) AND f.problem IS NOT NULL;
END
$$;

COMMENT ON FUNCTION queen.verify_tables(uuid, text) IS
'Part of verify: compares the tables with their indexes and with each other.
Example: SELECT * FROM queen.verify_tables(queen.current_tenant(), NULL);';
REVOKE ALL ON FUNCTION queen.verify_tables(uuid, text) FROM PUBLIC;

-- functions/internal/warn_of_discard.sql

-- Part of dlq_approve_discard: warns of what groups will lack if these dead letters are discarded.
--
-- Arguments:
--   ids    The dead letters.
--   cause  The cause of the discard.
-- Result: The number of warnings.
-- Example: SELECT queen.warn_of_discard('{}', 'test');
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor, queen.trimmed (read).
-- Locks: None.
CREATE FUNCTION queen.warn_of_discard(ids uuid[], cause text)
    RETURNS bigint
    LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_warn_of_discard';

COMMENT ON FUNCTION queen.warn_of_discard(uuid[], text) IS
'Part of dlq_approve_discard: warns of what groups will lack if these dead letters are discarded.
Example: SELECT queen.warn_of_discard(''{}'', ''test'');';
REVOKE ALL ON FUNCTION queen.warn_of_discard(uuid[], text) FROM PUBLIC;

-- functions/internal/wide_services.sql

-- Part of checkup: lists the services with a grant whose other roles or single grants reach all queues.
--
-- Result: One row for each such role, and one for PUBLIC, with the statements that revoke those rights.
-- Example: SELECT * FROM queen.wide_services();
-- Tables: queen.queue_grant, queen.service_role (read); PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.wide_services()
    RETURNS TABLE (service text, statement text)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    WITH member AS MATERIALIZED (
        SELECT r.oid, r.rolname FROM pg_roles r
         WHERE NOT r.rolsuper AND EXISTS (SELECT FROM queen.service_role s WHERE pg_has_role(r.oid, s.role, 'USAGE'))),
    granted AS MATERIALIZED (
        SELECT m.oid FROM member m
         WHERE EXISTS (SELECT FROM queen.queue_grant g WHERE g.tenant = queen.current_tenant() AND pg_has_role(m.oid, g.role, 'USAGE'))),
    wide AS MATERIALIZED (
        SELECT a.grantee, string_agg(format('queen.%I', p.proname), ', ' ORDER BY p.proname) AS functions
          FROM pg_proc p CROSS JOIN aclexplode(p.proacl) a
         WHERE p.pronamespace = 'queen'::regnamespace AND a.grantee NOT IN (SELECT s.role::oid FROM queen.service_role s)
         GROUP BY a.grantee)
    SELECT m.rolname::text COLLATE "default", string_agg(format('REVOKE %s FROM %I;', x.what, m.rolname), ' ' ORDER BY x.what) COLLATE "default"
      FROM member m
     CROSS JOIN LATERAL (
           SELECT 'ALL ON ROUTINE ' || w.functions FROM wide w WHERE w.grantee = m.oid
            UNION
           -- A parent that is a service itself gets a row of its own.
           SELECT l.roleid::regrole::text FROM pg_auth_members l JOIN wide w ON pg_has_role(l.roleid, w.grantee, 'USAGE')
            WHERE l.member = m.oid AND l.roleid NOT IN (SELECT o.oid FROM member o)) x(what)
     WHERE EXISTS (SELECT FROM granted g WHERE pg_has_role(g.oid, m.oid, 'USAGE'))
     GROUP BY m.rolname
     UNION ALL
    SELECT 'PUBLIC', format('REVOKE ALL ON ROUTINE %s FROM PUBLIC;', w.functions) COLLATE "default"
      FROM wide w WHERE w.grantee = 0 AND EXISTS (SELECT FROM granted)
     ORDER BY 1;
END
$$;

COMMENT ON FUNCTION queen.wide_services() IS
'Part of checkup: lists the services with a grant whose other roles or single grants reach all queues.
Example: SELECT * FROM queen.wide_services();';
REVOKE ALL ON FUNCTION queen.wide_services() FROM PUBLIC;

-- views/storage.sql

-- Internal views of what is stored.

-- Internal: every stored value that can be encrypted. A test compares this list with the catalog. No role may select from
-- this view. is_encrypted is NULL for a segment, whose messages say so themselves.
CREATE VIEW queen.encryptable_value (place, tenant, queue, value, is_encrypted) AS
SELECT 'messages', q.tenant, q.name, s.data, NULL::boolean
  FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
 UNION ALL
SELECT CASE WHEN t.cron IS NULL THEN 'scheduled messages' ELSE 'schedules' END, t.tenant, t.queue, convert_to(t.payload, 'UTF8'), t.is_encrypted
  FROM queen.timer t WHERE t.runs_left IS DISTINCT FROM 0
 UNION ALL
SELECT CASE WHEN r.status IN ('pending', 'approved') THEN 'dead letters' ELSE 'closed dead letters' END, r.tenant, r.queue, r.payload, r.is_encrypted
  FROM queen.dead_letter_record r
 UNION ALL
SELECT 'planned repairs', p.tenant, p.queue, p.repair_payload, coalesce(p.repair_is_encrypted, false)
  FROM queen.replay_plan p WHERE p.repair_payload IS NOT NULL
 UNION ALL
SELECT 'last jobs of flows', f.tenant, f.queue, convert_to(f.payload, 'UTF8'), f.is_encrypted
  FROM queen.flow f WHERE f.payload IS NOT NULL
 UNION ALL
SELECT 'results', k.tenant, k.queue, convert_to(k.value, 'UTF8'), k.is_encrypted
  FROM queen.kept_outcome k WHERE k.value IS NOT NULL
 UNION ALL
SELECT 'trace events', t.tenant, t.queue, convert_to(t.data, 'UTF8'), t.is_encrypted
  FROM queen.trace t
 UNION ALL
SELECT CASE WHEN v.is_result THEN 'results' ELSE 'progress reports' END, q.tenant, q.name, convert_to(v.value, 'UTF8'), v.is_encrypted
  FROM queen.job_value v JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid) WHERE v.value IS NOT NULL;
COMMENT ON VIEW queen.encryptable_value IS 'Part of needed_keys and verify: every stored value that can be encrypted.';

-- Internal: the first and the last offset of each partition. No role may select from this view.
CREATE VIEW queen.partition_extent AS
SELECT p.qid,
       p.pid,
       p.name,
       p.partition_id,
       p.created_at,
       coalesce(t.upto + 1, 0)                               AS log_start,
       greatest(s.base + s.frames - 1, coalesce(t.upto, -1)) AS last_offset,   -- greatest() ignores NULL
       s.created_at                                          AS last_write_at
  FROM queen.partition p
  LEFT JOIN LATERAL (SELECT base, frames, created_at FROM queen.segment
                      WHERE pid = p.pid ORDER BY base DESC LIMIT 1) s ON true
  LEFT JOIN LATERAL (SELECT upto FROM queen.trimmed
                      WHERE pid = p.pid ORDER BY upto DESC LIMIT 1) t ON true;
COMMENT ON VIEW queen.partition_extent IS 'Part of the other views: first and last offset of each partition.';

-- views/position.sql

-- Internal views of how far each group is in each partition.

-- Internal: the stored position of each consumer group in each partition that the group reads. A partition that no group
-- reads has one row without a group. A registered group reads every partition of its queue. All other groups have named
-- a partition in every pop, and read only these partitions. No role may select from this view.
--
-- Only this view chooses between the two cursors: the parallel one counts wherever both exist. The messages up to
-- `passed` are settled, except those in `unconfirmed` and in the table delivery. `passed` is NULL without a cursor.
CREATE VIEW queen.stored_position AS
SELECT e.qid, e.pid, e.partition_id, e.created_at, e.last_write_at, e.log_start, e.last_offset, g.*
  FROM queen.partition_extent e
  LEFT JOIN LATERAL (
       SELECT r.gid, r.name AS consumer_group, r.start_at, c.*
         FROM queen.subscription r
         -- Branches with a LIMIT run one after the other, so the second one runs only if the first has no row.
         LEFT JOIN LATERAL (
             (SELECT true AS is_parallel, c.upto AS passed,
                     -- The offsets of pops that are open or rolled back: `taken` lists them with a row that is not
                     -- visible. Each entry is seq, first and last offset, as little-endian numbers of 8 bytes.
                     CASE WHEN c.oldest < c.seq THEN (
                          SELECT range_agg(int8range(('x' || t[2])::bit(64)::bigint, ('x' || t[3])::bit(64)::bigint, '[]'))
                            FROM regexp_matches(regexp_replace(encode(c.taken, 'hex'), repeat('(..)', 8),
                                                               E'\\8\\7\\6\\5\\4\\3\\2\\1', 'g'),
                                                repeat('(.{16})', 3), 'g') t
                           WHERE ('x' || t[1])::bit(64)::bigint <> ALL (ARRAY(
                                 SELECT w.seq FROM queen.parallel_cursor w
                                  WHERE w.gid = c.gid AND w.pid = c.pid AND w.seq >= c.oldest))) END AS unconfirmed,
                     NULL::uuid AS lease_id, NULL::bigint AS batch_end, NULL::timestamptz AS expires_at, 0 AS retries,
                     NULL::timestamptz AS not_before, NULL::bytea AS deliveries, NULL::uuid AS blocked_by, NULL::bigint AS replay_at
                FROM queen.parallel_cursor c
               WHERE c.gid = r.gid AND c.pid = e.pid ORDER BY c.seq DESC LIMIT 1)
               UNION ALL
             (SELECT false, c.committed, NULL, c.lease_id, c.batch_end, c.expires_at, c.retries, c.not_before, c.deliveries,
                     c.blocked_by, c.replay_at
                FROM queen.cursor c
               WHERE c.gid = r.gid AND c.pid = e.pid ORDER BY c.seq DESC LIMIT 1)
               LIMIT 1) c ON true
        WHERE r.qid = e.qid AND (r.registered OR c.passed IS NOT NULL)) g ON true;
COMMENT ON VIEW queen.stored_position IS 'Part of the other views: the cursor of each consumer group in each partition that it reads.';

-- Internal: the rows of stored_position with the counts that follow from them. No role may select from this view.
--
-- Offsets up to `settled` are settled or removed by retention. Later offsets up to `held` have an active lease, and
-- later offsets up to `last_offset` are pending. Replays are exceptions, so ask queen.offset_state about a single offset.
CREATE VIEW queen.group_position AS
WITH clock AS MATERIALIZED (SELECT clock_timestamp() AS now)
SELECT g.qid,
       g.pid,
       g.log_start,
       g.last_offset,
       g.gid,
       g.consumer_group,
       least(x.settled, d.first_unsettled - 1) AS settled,
       -- The offset before the first message that is neither settled nor leased.
       least(l.leased_upto, d.first_waiting - 1) AS held,
       CASE WHEN g.expires_at > clock.now THEN g.lease_id ELSE d.lease_id END AS lease_id,
       CASE WHEN g.expires_at > clock.now THEN g.expires_at ELSE d.expires_at END AS lease_expires_at,
       g.last_offset - l.leased_upto
           + coalesce(d.waiting, 0)
           - CASE WHEN EXISTS (SELECT FROM queen.group_replay) THEN
                 (SELECT count(*) FROM queen.group_replay r
                   WHERE r.qid = g.qid AND r.pid = g.pid AND r.consumer_group <> g.consumer_group
                     AND r.at_offset > least(l.leased_upto, lower(d.unread) - 1)
                     AND (r.at_offset > l.leased_upto OR r.at_offset <@ d.unread))
             ELSE 0 END
           -- A taken replay counts in the place of its original, and an untaken one for itself, whichever group it was meant for.
           - CASE WHEN EXISTS (SELECT FROM queen.substitute) AND (l.leased_upto < g.last_offset OR d.unread IS NOT NULL)
                       AND NOT (SELECT s.conflation FROM queen.subscription s WHERE s.gid = g.gid) THEN
                 (SELECT coalesce(sum(u.taken::int - (SELECT count(*)::int FROM queen.group_replay r
                                                       WHERE (r.qid, r.pid, r.at_offset) = (u.qid, u.pid, u.replay_at)
                                                         AND r.consumer_group <> u.consumer_group)), 0)
                    FROM queen.substitute u
                   WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.consumer_group, g.pid)
                     AND u.replay_at > least(l.leased_upto, lower(d.unread) - 1)
                     AND (u.replay_at > l.leased_upto OR u.replay_at <@ d.unread))
                 -- These are dead letters already.
                 + (SELECT count(*) FROM queen.substitute u
                     WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.consumer_group, g.pid) AND u.place > l.leased_upto
                       AND u.replay_at IS NULL AND NOT u.taken)
             ELSE 0 END
           + (l.has_replay AND (g.expires_at > clock.now) IS NOT TRUE)::int AS pending,
       l.leased_upto - x.settled + (l.has_replay AND (g.expires_at > clock.now) IS TRUE)::int
           + coalesce(d.leased, 0)
           -- The lease of a conflating group can cover replays for other groups.
           - CASE WHEN g.expires_at > clock.now AND EXISTS (SELECT FROM queen.group_replay) THEN
                 (SELECT count(*) FROM queen.group_replay r
                   WHERE r.qid = g.qid AND r.pid = g.pid AND r.consumer_group <> g.consumer_group
                     AND r.at_offset > x.settled AND r.at_offset <= l.leased_upto
                     AND NOT EXISTS (SELECT FROM queen.substitute u
                                      WHERE (u.qid, u.consumer_group, u.pid, u.replay_at) = (g.qid, g.consumer_group, g.pid, r.at_offset)
                                        AND NOT (SELECT s.conflation FROM queen.subscription s WHERE s.gid = g.gid) OFFSET 0))
             ELSE 0 END AS processing,
       coalesce(g.retries, 0) AS retries,
       clock.now,
       g.is_parallel,
       g.passed,
       g.unconfirmed,
       g.not_before,
       g.blocked_by,
       g.replay_at
  FROM clock
 CROSS JOIN queen.stored_position g
 CROSS JOIN LATERAL (
       SELECT greatest(g.log_start - 1,
              CASE WHEN g.gid IS NULL THEN -1
                   WHEN g.passed IS NOT NULL THEN g.passed
                   -- The group has no cursor yet, so it starts where its subscription says.
                   WHEN g.created_at > g.start_at THEN -1
                   ELSE least(CASE WHEN coalesce(g.last_write_at < g.start_at, true) THEN g.last_offset
                                   ELSE queen.offset_before(g.pid, g.log_start - 1, g.last_offset, g.start_at) END,
                              (SELECT min(o.after_offset) FROM queen.start_offset o
                                WHERE o.gid = g.gid AND o.pid = g.pid
                                  AND (SELECT s.mode FROM queen.subscription s WHERE s.gid = o.gid) = 'new'))
              END) AS settled
       OFFSET 0) x   -- OFFSET 0 keeps the planner from inlining the subquery, so it is computed only once for each row.
  -- The lease of a replay that runs ahead of the cursor covers nothing else.
 CROSS JOIN LATERAL (
       SELECT greatest(x.settled, CASE WHEN g.expires_at > clock.now AND g.replay_at IS NULL THEN g.batch_end END) AS leased_upto,
              (g.replay_at >= g.log_start) IS TRUE AS has_replay) l
  -- Received messages of a parallel partition that are not settled.
  LEFT JOIN LATERAL (
       SELECT min(v.first_offset) AS first_unsettled,
              min(v.first_offset) FILTER (WHERE NOT v.is_leased) AS first_waiting,
              sum(v.last_offset - v.first_offset + 1) FILTER (WHERE NOT v.is_leased)::bigint AS waiting,
              sum(v.last_offset - v.first_offset + 1) FILTER (WHERE v.is_leased)::bigint AS leased,
              -- A cancel lists all offsets before its own, also the replays that the group passes.
              range_agg(int8range(v.first_offset, v.last_offset, '[]')) FILTER (WHERE v.is_unread AND NOT v.is_leased) AS unread,
              (array_agg(v.lease_id ORDER BY v.due_at) FILTER (WHERE v.is_leased))[1] AS lease_id,
              min(v.due_at) FILTER (WHERE v.is_leased) AS expires_at
         FROM (SELECT greatest(w.first_offset, g.log_start) AS first_offset, w.last_offset, w.lease_id, w.due_at,
                      w.lease_id IS NOT NULL AND w.due_at > clock.now AS is_leased, w.attempts = 0 AS is_unread
                 FROM queen.delivery w
                WHERE g.is_parallel AND w.gid = g.gid AND w.pid = g.pid
                UNION ALL
               SELECT greatest(lower(u), g.log_start), upper(u) - 1, NULL, NULL, false, true
                 FROM unnest(g.unconfirmed) u
                WHERE g.unconfirmed IS NOT NULL) v
        WHERE v.last_offset >= g.log_start) d ON true;
COMMENT ON VIEW queen.group_position IS 'Part of the other views: position of each consumer group in each partition that it reads.';

-- views/queues.sql

-- Queues, their partitions, and the rights of services on them.

-- Internal: the sums of these rows are the size of a queue. No role may select from this view.
CREATE VIEW queen.queue_size_part AS
SELECT s.qid, s.partitions, s.segments, s.bytes FROM queen.queue_summary s
 UNION ALL
-- Each active partition adds what it has now, less what its outdated summary has added above.
SELECT q.qid,
       a.partitions,
       (SELECT count(*) FROM queen.segment s WHERE s.pid = a.pid) - a.summarized_segments,
       (SELECT coalesce(sum(octet_length(s.data)), 0) FROM queen.segment s WHERE s.pid = a.pid) - a.summarized_bytes
  FROM queen.queue q
 CROSS JOIN LATERAL (SELECT coalesce(max(s.upto_pid), 0) AS upto_pid FROM queen.queue_summary s WHERE s.qid = q.qid) u
 CROSS JOIN LATERAL (
       -- The planner cannot know how few rows these are. The order and a limit that it cannot see make it use the index.
       (SELECT p.pid, 1::bigint AS partitions, 0::bigint AS summarized_segments, 0::bigint AS summarized_bytes
          FROM queen.partition p
         WHERE (p.qid, p.pid) > (q.qid, u.upto_pid) AND p.qid <= q.qid
         ORDER BY p.qid, p.pid LIMIT (SELECT NULL::bigint))
        UNION ALL
       SELECT c.pid, (SELECT count(*) FROM queen.partition p WHERE p.pid = c.pid) - (s.pid IS NOT NULL)::int,
              coalesce(s.segments, 0), coalesce(s.bytes, 0)
         FROM (SELECT DISTINCT w.pid FROM queen.changed_partition w WHERE w.qid = q.qid AND w.pid <= u.upto_pid) c
         LEFT JOIN LATERAL (SELECT w.pid, w.segments, w.bytes FROM queen.partition_summary w
                             WHERE w.qid = q.qid AND w.pid = c.pid LIMIT 1) s ON true) a;
COMMENT ON VIEW queen.queue_size_part IS 'Part of the other views: rows that add up to the partitions, segments and bytes of each queue.';

-- The columns pending and processing count the messages of the slowest consumer group in each partition. __QUEUE_MODE__
-- counts only if no other group reads the partition. If no group reads the partition, all its messages are pending.
CREATE VIEW queen.queues WITH (security_barrier) AS
SELECT q.name                                   AS queue,
       q.options::jsonb ->> 'namespace'         AS namespace,
       q.options::jsonb ->> 'task'              AS task,
       (SELECT coalesce(sum(p.partitions), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS partitions,
       d.messages,
       d.pending,
       d.processing,
       coalesce(f.dead_letters, 0)::bigint      AS dead_letters,
       (SELECT coalesce(sum(p.bytes), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS retained_bytes,
       d.oldest_pending_at,
       q.options::jsonb - 'jobSetup'            AS options,
       (SELECT coalesce(sum(c.pushes), 0)::bigint FROM queen.dropped_duplicate c
         WHERE c.qid = q.qid)                   AS duplicates_dropped,
       lpad(to_hex(q.qid), 32, '0')::uuid       AS id,
       q.created_at,
       (SELECT coalesce(sum(p.segments), 0)::bigint FROM queen.queue_size_part p
         WHERE p.qid = q.qid)                   AS segments
  FROM queen.queue q
  -- Use aggregates, which always return one row, so that the planner can skip this join if none of its columns is
  -- selected.
  LEFT JOIN LATERAL (
       SELECT max(w.messages) AS messages, max(w.pending) AS pending, max(w.processing) AS processing,
              max(w.oldest_pending_at) AS oldest_pending_at
         FROM queen.depth(q.qid, NULL) w) d ON true
  LEFT JOIN (SELECT t.tenant, t.queue, sum(t.n) AS dead_letters FROM queen.dlq_tally t
              WHERE t.status IN ('pending', 'approved') GROUP BY t.tenant, t.queue) f ON f.tenant = q.tenant AND f.queue = q.name
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.queues IS 'Queues of the current tenant, with the number of their messages. Select only the columns that you need: the others are then not computed.';
COMMENT ON COLUMN queen.queues.queue IS 'Queue name.';
COMMENT ON COLUMN queen.queues.namespace IS 'The queue option namespace. pop_matching selects queues by it.';
COMMENT ON COLUMN queen.queues.task IS 'The queue option task. pop_matching selects queues by it.';
COMMENT ON COLUMN queen.queues.partitions IS 'Number of partitions.';
COMMENT ON COLUMN queen.queues.messages IS 'Stored messages, consumed or not.';
COMMENT ON COLUMN queen.queues.pending IS 'Messages that wait for delivery, without those in processing. Each partition counts for the named consumer group that is furthest behind; if no named group reads it, for __QUEUE_MODE__. All messages are pending if no group reads the partition.';
COMMENT ON COLUMN queen.queues.processing IS 'Messages under an active lease of the same consumer group.';
COMMENT ON COLUMN queen.queues.dead_letters IS 'Pending and approved dead letters of all consumer groups.';
COMMENT ON COLUMN queen.queues.retained_bytes IS 'Compressed size of the stored messages in bytes. The cost of this column grows with the segments of recently written partitions.';
COMMENT ON COLUMN queen.queues.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.queues.options IS 'All options of the queue with their values.';
COMMENT ON COLUMN queen.queues.duplicates_dropped IS 'Number of pushed messages that were found to be duplicates only at commit, and dropped. Their push had returned the status queued.';
COMMENT ON COLUMN queen.queues.id IS 'Id of the queue. If the queue is dropped and created again, it gets another id.';
COMMENT ON COLUMN queen.queues.created_at IS 'When the queue was created.';
COMMENT ON COLUMN queen.queues.segments IS 'Number of stored segments. It costs as much as retained_bytes.';

CREATE VIEW queen.partitions WITH (security_barrier) AS
SELECT q.name AS queue,
       e.name AS partition,
       e.partition_id,
       e.log_start,
       e.last_offset,
       e.created_at,
       e.last_write_at,
       d.pending,
       d.processing,
       coalesce(f.dead_letters, 0)::bigint AS dead_letters,
       (SELECT s.created_at FROM queen.segment s
         WHERE s.pid = e.pid AND s.base >= e.log_start ORDER BY s.base LIMIT 1) AS oldest_message_at
  FROM queen.queue q
  JOIN queen.partition_extent e ON e.qid = q.qid
  LEFT JOIN LATERAL (
       SELECT g.pending, g.processing
         FROM queen.group_position g
        WHERE g.pid = e.pid
        ORDER BY g.consumer_group = '__QUEUE_MODE__', g.settled, g.held
        LIMIT 1) d ON true
  -- Count the dead letters of all partitions together, because a separate count for each partition would read all dead
  -- letters each time.
  LEFT JOIN (SELECT r.partition_id, count(*) AS dead_letters FROM queen.dead_letter_record r
              WHERE r.status IN ('pending', 'approved') GROUP BY r.partition_id) f ON f.partition_id = e.partition_id
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.partitions IS 'Partitions of the current tenant, with the number of their messages.';
COMMENT ON COLUMN queen.partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.partitions.partition IS 'Partition name.';
COMMENT ON COLUMN queen.partitions.partition_id IS 'Id of the partition, the same as in messages.';
COMMENT ON COLUMN queen.partitions.log_start IS 'Lowest stored offset. last_offset + 1 if no message is stored.';
COMMENT ON COLUMN queen.partitions.last_offset IS 'Highest offset ever assigned. -1 before the first message.';
COMMENT ON COLUMN queen.partitions.created_at IS 'When the partition was created.';
COMMENT ON COLUMN queen.partitions.last_write_at IS 'When the last message was stored. NULL if retention has removed it.';
COMMENT ON COLUMN queen.partitions.pending IS 'Messages that wait for delivery to the named consumer group that is furthest behind, without those in processing. See pending in queues.';
COMMENT ON COLUMN queen.partitions.processing IS 'Messages under an active lease of the same consumer group.';
COMMENT ON COLUMN queen.partitions.dead_letters IS 'Pending and approved dead letters of all consumer groups.';
COMMENT ON COLUMN queen.partitions.oldest_message_at IS 'When the oldest message that is still stored was stored. NULL if there is none.';

CREATE VIEW queen.grants WITH (security_barrier) AS
SELECT DISTINCT ON (r.rolname, g.privilege, g.queue, g.consumer_group)
       r.rolname::text AS role,
       g.privilege,
       g.queue,
       CASE WHEN g.privilege <> 'push' THEN g.consumer_group END AS consumer_group,
       g.granted_by,
       g.granted_at
  FROM queen.queue_grant g
  JOIN pg_catalog.pg_roles r ON r.oid = g.role
 WHERE g.tenant = (SELECT queen.current_tenant())
 ORDER BY r.rolname, g.privilege, g.queue, g.consumer_group, g.granted_at;
COMMENT ON VIEW queen.grants IS 'What queen.grant has allowed the services of the current tenant. Roles that reach all queues are not listed.';
COMMENT ON COLUMN queen.grants.role IS 'The role that has the grant. Its members inherit it.';
COMMENT ON COLUMN queen.grants.privilege IS 'push, consume, declare or manage.';
COMMENT ON COLUMN queen.grants.queue IS 'The name of a queue, or a prefix followed by a star.';
COMMENT ON COLUMN queen.grants.consumer_group IS 'The name of a group, or a prefix followed by a star. NULL for push.';
COMMENT ON COLUMN queen.grants.granted_by IS 'Who has granted it, as in the audit log.';
COMMENT ON COLUMN queen.grants.granted_at IS 'When it was granted.';

-- views/groups.sql

-- Consumer groups, with their options and their lag.

-- The options that apply to each group, and those among them that are its own.
CREATE VIEW queen.group_option AS
SELECT g.gid, q.options::jsonb - 'jobSetup' || o.own AS options, o.own
  FROM queen.subscription g
  JOIN queen.queue q ON q.qid = g.qid
 CROSS JOIN LATERAL (SELECT coalesce((g.options::jsonb -> 'declared') || (g.options::jsonb -> 'chosen'), '{}')) o (own);
COMMENT ON VIEW queen.group_option IS 'Part of the other views: the options that apply to each group.';

CREATE VIEW queen.consumer_groups WITH (security_barrier) AS
SELECT g.name AS consumer_group,
       q.name AS queue,
       d.partitions,
       d.pending,
       d.processing,
       d.oldest_pending_at,
       CASE WHEN g.registered THEN g.mode END AS subscription_mode,
       -- Drivers fail on a whole result if one of its times is outside the years 1 to 9999.
       CASE WHEN g.registered AND g.start_at >= '0001-01-02 00:00+00'
            THEN least(g.start_at, '9999-12-31 00:00+00') END AS subscription_timestamp,
       CASE WHEN g.registered THEN g.created_at END AS subscription_created_at,
       d.partitions_with_lag,
       d.total_lag,
       d.max_time_lag_seconds,
       d.active_leases,
       d.settled,
       g.conflation,
       g.paused_at,
       g.pause_reason,
       d.leased_partitions,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m
         WHERE m.gid = g.gid AND m.cause = 'deleted_unread')
           + coalesce((SELECT e.messages FROM queen.early_loss e
                        WHERE e.qid = g.qid AND e.consumer_group = g.name AND g.registered), 0) AS deleted_unread,
       (SELECT o.options FROM queen.group_option o WHERE o.gid = g.gid) AS options,
       (SELECT array_agg(t.name ORDER BY t.name) FROM queen.event_type t WHERE t.gid = g.gid) AS event_types,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m WHERE m.gid = g.gid AND m.cause = 'passed') AS passed,
       (SELECT coalesce(sum(m.messages), 0)::bigint FROM queen.missed_count m WHERE m.gid = g.gid AND m.cause = 'erased') AS erased_unread
  FROM queen.queue q
  JOIN queen.subscription g ON g.qid = q.qid
  LEFT JOIN LATERAL (
       SELECT max(w.partitions) AS partitions, max(w.pending) AS pending, max(w.processing) AS processing,
              max(w.oldest_pending_at) AS oldest_pending_at, max(w.partitions_with_lag) AS partitions_with_lag,
              max(w.total_lag) AS total_lag,
              -- Read the clock here instead of in the other view, because the planner computes volatile columns even if
              -- they are not selected.
              coalesce(max(extract(epoch FROM clock_timestamp() - w.oldest_unsettled_at)), 0)::double precision AS max_time_lag_seconds,
              max(w.active_leases) AS active_leases, max(w.leased_partitions) AS leased_partitions,
              max(w.settled) AS settled
         FROM queen.depth(q.qid, g.gid) w) d ON true
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.consumer_groups IS 'Consumer groups of the current tenant, with one row for each queue that they read.';
COMMENT ON COLUMN queen.consumer_groups.consumer_group IS 'Name of the consumer group. __QUEUE_MODE__ is the group of consumers that name none.';
COMMENT ON COLUMN queen.consumer_groups.queue IS 'Queue name.';
COMMENT ON COLUMN queen.consumer_groups.partitions IS 'Number of partitions that the group reads. These are all partitions of the queue or, if every pop of the group has named a partition, the named ones.';
COMMENT ON COLUMN queen.consumer_groups.pending IS 'Messages that wait for delivery to the group, without those in processing.';
COMMENT ON COLUMN queen.consumer_groups.processing IS 'Messages under an active lease of the group.';
COMMENT ON COLUMN queen.consumer_groups.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.consumer_groups.subscription_mode IS 'Where the group started: all, new or timestamp. NULL if every pop of the group has named a partition.';
COMMENT ON COLUMN queen.consumer_groups.subscription_timestamp IS 'The group started with messages stored at or after this time. NULL if it started at the beginning, or if every pop of the group has named a partition.';
COMMENT ON COLUMN queen.consumer_groups.subscription_created_at IS 'When the group first popped without naming a partition. NULL if it never has.';
COMMENT ON COLUMN queen.consumer_groups.partitions_with_lag IS 'Partitions with a message that the group has not settled.';
COMMENT ON COLUMN queen.consumer_groups.total_lag IS 'Messages that the group has not settled: pending plus processing.';
COMMENT ON COLUMN queen.consumer_groups.max_time_lag_seconds IS 'Age in seconds of the oldest message that the group has not settled. 0 if there is none.';
COMMENT ON COLUMN queen.consumer_groups.active_leases IS 'Number of active leases of the group. One lease can cover several partitions.';
COMMENT ON COLUMN queen.consumer_groups.event_types IS 'The types that its subscribers have declared, or NULL if it has had none.';
COMMENT ON COLUMN queen.consumer_groups.passed IS 'Number of events of other types that its subscribers have passed. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.erased_unread IS 'Number of messages that queen.erase has deleted before the group had settled them. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.options IS 'The options of the queue as they apply to this group, with its own order and limits.';
COMMENT ON COLUMN queen.consumer_groups.deleted_unread IS 'Number of messages that retention has deleted before the group had settled them. settled includes them.';
COMMENT ON COLUMN queen.consumer_groups.leased_partitions IS 'Number of partitions with messages under an active lease of the group.';
COMMENT ON COLUMN queen.consumer_groups.settled IS 'Messages that the group has settled, that it skipped when it started, or that retention has removed.';
COMMENT ON COLUMN queen.consumer_groups.conflation IS 'Whether the group receives only the newest message of each partition. The messages before it count as pending until the newest is settled.';
COMMENT ON COLUMN queen.consumer_groups.paused_at IS 'When the group was paused. Its pops return no messages since. NULL if it is not paused.';
COMMENT ON COLUMN queen.consumer_groups.pause_reason IS 'Why the group was paused. For an automatic pause, it names the fingerprint of the failures.';

CREATE VIEW queen.group_partitions WITH (security_barrier) AS
SELECT q.name         AS queue,
       w.consumer_group,
       p.name         AS partition,
       p.partition_id,
       w.settled,
       w.last_offset,
       w.pending,
       w.processing,
       w.lease_id,
       w.lease_expires_at,
       w.retries,
       CASE WHEN w.pending > 0 THEN
           -- If the offset lies in a hole, the next message counts.
           coalesce((SELECT CASE WHEN s.base + s.frames > w.held + 1 THEN s.created_at END FROM queen.segment s
                      WHERE s.pid = w.pid AND s.base <= w.held + 1 ORDER BY s.base DESC LIMIT 1),
                    (SELECT s.created_at FROM queen.segment s
                      WHERE s.pid = w.pid AND s.base > w.held + 1 ORDER BY s.base LIMIT 1)) END AS oldest_pending_at,
       o.created_at AS oldest_unsettled_at,
       coalesce(extract(epoch FROM w.now - o.created_at), 0)::double precision AS lag_seconds
  FROM queen.queue q
  JOIN queen.partition p ON p.qid = q.qid
 -- Add OFFSET 0, so that a query for one partition does not compute all partitions.
 CROSS JOIN LATERAL (SELECT * FROM queen.group_position g WHERE g.pid = p.pid AND g.gid IS NOT NULL OFFSET 0) w
  -- Use an aggregate, which always returns one row, so that the planner can skip this join if none of its columns is
  -- selected.
  LEFT JOIN LATERAL (
       SELECT max(f.created_at) AS created_at
         FROM (SELECT coalesce(
                   (SELECT CASE WHEN s.base + s.frames > w.settled + 1 THEN s.created_at END FROM queen.segment s
                     WHERE s.pid = w.pid AND s.base <= w.settled + 1 ORDER BY s.base DESC LIMIT 1),
                   (SELECT s.created_at FROM queen.segment s
                     WHERE s.pid = w.pid AND s.base > w.settled + 1 ORDER BY s.base LIMIT 1)) AS created_at
                WHERE w.settled < w.last_offset AND w.pending + w.processing > 0) f) o ON true
 WHERE q.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.group_partitions IS 'Position of each consumer group of the current tenant in each partition that it reads.';
COMMENT ON COLUMN queen.group_partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.group_partitions.consumer_group IS 'Name of the consumer group. __QUEUE_MODE__ is the group of consumers that name none.';
COMMENT ON COLUMN queen.group_partitions.partition IS 'Partition name.';
COMMENT ON COLUMN queen.group_partitions.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.group_partitions.settled IS 'Highest offset that the group has settled or that retention has removed. -1 if there is none.';
COMMENT ON COLUMN queen.group_partitions.last_offset IS 'Highest offset ever assigned in the partition. -1 before the first message.';
COMMENT ON COLUMN queen.group_partitions.pending IS 'Messages that wait for delivery to the group, without those in processing.';
COMMENT ON COLUMN queen.group_partitions.processing IS 'Messages under an active lease of the group.';
COMMENT ON COLUMN queen.group_partitions.lease_id IS 'Id of the active lease. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.lease_expires_at IS 'When the lease expires. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.retries IS 'Counted failures of the messages that are delivered next.';
COMMENT ON COLUMN queen.group_partitions.oldest_pending_at IS 'When the oldest pending message was stored. NULL if none is pending.';
COMMENT ON COLUMN queen.group_partitions.oldest_unsettled_at IS 'When the oldest message that the group has not settled was stored. NULL if there is none.';
COMMENT ON COLUMN queen.group_partitions.lag_seconds IS 'Age in seconds of the oldest message that the group has not settled. 0 if there is none.';

-- views/dead_letters.sql

-- Dead letters, the keys that they block, and their replays.

-- Counts dead letters by queue and consumer group. The counts come from dlq_tally, and the times from the index of dead
-- letters.
CREATE VIEW queen.dlq_depth WITH (security_barrier) AS
WITH kinds AS (
    -- Evaluate the tenant even if there are no rows, so that a session without the right to set its tenant gets an error.
    SELECT one.*
      FROM (SELECT queen.current_tenant() AS tenant OFFSET 0) me
     CROSS JOIN LATERAL (SELECT t.queue, t.consumer_group, t.kind, t.status, sum(t.n) AS n
                           FROM queen.dlq_tally t
                          WHERE t.tenant = me.tenant
                          GROUP BY t.queue, t.consumer_group, t.kind, t.status HAVING sum(t.n) > 0) one)
SELECT k.queue,
       k.consumer_group,
       coalesce(sum(k.n) FILTER (WHERE k.status IN ('pending', 'approved')), 0)::bigint AS dead_letters,
       min(o.failed_at) AS oldest_failed_at,
       max(w.failed_at) AS newest_failed_at,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'pending'), 0)::bigint   AS pending,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'approved'), 0)::bigint  AS approved,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'replayed'), 0)::bigint  AS replayed,
       coalesce(sum(k.n) FILTER (WHERE k.status = 'discarded'), 0)::bigint AS discarded
  FROM kinds k
  LEFT JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                      WHERE r.kind = k.kind AND r.status = k.status AND k.status IN ('pending', 'approved')
                      ORDER BY r.failed_at, r.id LIMIT 1) o ON true
  LEFT JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                      WHERE r.kind = k.kind AND r.status = k.status AND k.status IN ('pending', 'approved')
                      ORDER BY r.failed_at DESC, r.id DESC LIMIT 1) w ON true
 GROUP BY k.queue, k.consumer_group;
COMMENT ON VIEW queen.dlq_depth IS 'Number of dead letters of the current tenant, by queue and consumer group.';
COMMENT ON COLUMN queen.dlq_depth.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_depth.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_depth.dead_letters IS 'Number of pending and approved dead letters.';
COMMENT ON COLUMN queen.dlq_depth.oldest_failed_at IS 'When the oldest pending or approved dead letter was created. NULL if there is none.';
COMMENT ON COLUMN queen.dlq_depth.newest_failed_at IS 'When the newest pending or approved dead letter was created. NULL if there is none.';
COMMENT ON COLUMN queen.dlq_depth.pending IS 'Dead letters that are neither approved, replayed nor discarded.';
COMMENT ON COLUMN queen.dlq_depth.approved IS 'Dead letters that are approved for a replay.';
COMMENT ON COLUMN queen.dlq_depth.replayed IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.dlq_depth.discarded IS 'Dead letters that were discarded.';

-- Inherits: dlq_depth since 0.3.0
CREATE VIEW queen.dlq_classes WITH (security_barrier) AS
SELECT t.queue, t.consumer_group, t.failure_class, sum(t.n)::bigint AS pending
  FROM queen.dlq_tally t
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.status = 'pending'
 GROUP BY t.queue, t.consumer_group, t.failure_class HAVING sum(t.n) > 0;
COMMENT ON VIEW queen.dlq_classes IS 'Number of pending dead letters of the current tenant, by queue, consumer group and failure class.';
COMMENT ON COLUMN queen.dlq_classes.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_classes.consumer_group IS 'The consumer group that could not process the messages.';
COMMENT ON COLUMN queen.dlq_classes.failure_class IS 'The class, such as transient or policy.';
COMMENT ON COLUMN queen.dlq_classes.pending IS 'Number of dead letters without a decision.';

CREATE VIEW queen.discard_requests WITH (security_barrier) AS
SELECT r.request_id, r.queue, r.records, r.cause, queen.shown_to_caller(to_jsonb(r.note)) #>> '{}' AS note,
       queen.shown_to_caller(r.filter) AS filter, r.requested_by, r.requested_at, r.expires_at, r.ids
  FROM queen.discard_request r
 WHERE r.tenant = (SELECT queen.current_tenant()) AND r.expires_at > (SELECT clock_timestamp());
COMMENT ON VIEW queen.discard_requests IS 'Requests of the current tenant to discard dead letters, which wait for a second person.';
COMMENT ON COLUMN queen.discard_requests.request_id IS 'Id for dlq_approve_discard and dlq_reject_discard.';
COMMENT ON COLUMN queen.discard_requests.queue IS 'Queue of the dead letters.';
COMMENT ON COLUMN queen.discard_requests.records IS 'Their number.';
COMMENT ON COLUMN queen.discard_requests.cause IS 'Why they are not needed, as in dlq_discard.';
COMMENT ON COLUMN queen.discard_requests.note IS 'The explanation for the audit log.';
COMMENT ON COLUMN queen.discard_requests.filter IS 'The filter that has selected them. NULL if they were named by id.';
COMMENT ON COLUMN queen.discard_requests.requested_by IS 'Who has asked, and so cannot approve.';
COMMENT ON COLUMN queen.discard_requests.requested_at IS 'When that was.';
COMMENT ON COLUMN queen.discard_requests.expires_at IS 'When the request ends without a decision.';
COMMENT ON COLUMN queen.discard_requests.ids IS 'Ids of the dead letters.';

CREATE VIEW queen.actor_names WITH (security_barrier) AS
SELECT n.actor, n.name, n.as_of
  FROM queen.actor_name n
 WHERE n.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.actor_names IS 'Names of the people of the current tenant who have signed in to a sidecar with JWT_NAME_CLAIM.';
COMMENT ON COLUMN queen.actor_names.actor IS 'Id of the person, as in plans and in the audit log.';
COMMENT ON COLUMN queen.actor_names.name IS 'The last known name.';
COMMENT ON COLUMN queen.actor_names.as_of IS 'When the person was last known to have it.';

-- Inherits: dlq_list since 0.1.0
CREATE VIEW queen.dlq_partitions WITH (security_barrier) AS
SELECT r.queue, r.partition_id, count(*) AS dead_letters
  FROM queen.dead_letter_record r
 WHERE r.tenant = (SELECT queen.current_tenant()) AND r.status IN ('pending', 'approved')
 GROUP BY r.queue, r.partition_id;
COMMENT ON VIEW queen.dlq_partitions IS 'Partitions with pending or approved dead letters. Reads all dead letters of the selected partitions.';
COMMENT ON COLUMN queen.dlq_partitions.queue IS 'Queue name.';
COMMENT ON COLUMN queen.dlq_partitions.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.dlq_partitions.dead_letters IS 'Number of pending and approved dead letters of the partition.';

-- Internal: the groups that may have blocked keys. Each such key has a delivery hint at hint_at. No role may select from this view.
CREATE VIEW queen.blocking_group AS
SELECT q.tenant, q.qid, q.name AS queue, s.gid, s.name AS consumer_group, h.due_at AS hint_at
  FROM queen.queue q
  JOIN queen.subscription s ON s.qid = q.qid
 CROSS JOIN LATERAL (SELECT w.due_at FROM queen.ready w WHERE w.gid = s.gid AND w.due_at >= '9999-12-31 00:00:00+00'
                      ORDER BY w.due_at LIMIT 1) h
 -- After the option was turned off, or a switch to parallel, the next pops free the keys.
 WHERE CASE WHEN h.due_at = '9999-12-31 00:00:00+00'
            THEN s.options::jsonb -> 'freesKeys' IS DISTINCT FROM 'true'
                 AND (SELECT o.options ->> 'parallel' FROM queen.group_option o WHERE o.gid = s.gid) IS DISTINCT FROM 'all' END;
COMMENT ON VIEW queen.blocking_group IS 'Part of the other views: consumer groups that may have blocked keys.';

-- Internal: the rows of cursor, with the number of messages behind a block. No role may select from this view.
CREATE VIEW queen.cursor_block AS
SELECT c.gid, c.pid, c.seq, c.blocked_by,
       coalesce((SELECT greatest(s.base + s.frames - 1 - a.upto, 0)
                        - (SELECT count(*) FROM (
                               SELECT r.at_offset FROM queen.group_replay r
                                WHERE r.qid = g.qid AND r.pid = c.pid AND r.at_offset > a.upto AND r.consumer_group <> g.name
                               EXCEPT
                               SELECT u.replay_at FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.replay_at > a.upto
                                UNION
                               -- These are dead letters already.
                               SELECT u.place FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.place > a.upto
                                  AND u.replay_at IS NULL AND NOT u.taken
                                UNION
                               SELECT u.replay_at FROM queen.substitute u
                                WHERE (u.qid, u.consumer_group, u.pid) = (g.qid, g.name, c.pid) AND u.replay_at > a.upto AND u.taken) passed)
                   FROM (SELECT base, frames FROM queen.segment WHERE pid = c.pid ORDER BY base DESC LIMIT 1) s,
                        (SELECT greatest(c.committed, max(upto)) AS upto FROM queen.trimmed WHERE pid = c.pid) a,
                        queen.subscription g
                  WHERE g.gid = c.gid AND s.base + s.frames - 1 > c.committed), 0) AS waiting
  FROM queen.cursor c;
COMMENT ON VIEW queen.cursor_block IS 'Part of the other views: what blocks a cursor, and how many messages wait behind it.';

-- Internal: the blocked keys of all tenants, for a search by group. No role may select from this view.
CREATE VIEW queen.blocked_key AS
SELECT g.tenant, g.gid, g.queue, g.consumer_group, d.partition, d.partition_id, d.id AS dlq_id, d.failed_at AS blocked_since, c.waiting,
       d.failure_class, d.error_code
  FROM queen.blocking_group g
 CROSS JOIN LATERAL (SELECT w.pid FROM queen.ready w WHERE w.gid = g.gid AND w.due_at = g.hint_at ORDER BY w.pid OFFSET 0) h
 CROSS JOIN LATERAL (SELECT * FROM queen.cursor_block w WHERE w.gid = g.gid AND w.pid = h.pid ORDER BY w.seq DESC LIMIT 1) c
 CROSS JOIN LATERAL (SELECT w.id, w.partition, w.partition_id, w.failed_at, w.failure_class, w.error_code, w.status
                       FROM queen.dead_letter_record w WHERE w.id = c.blocked_by OFFSET 0) d
 WHERE d.status IN ('pending', 'approved');
COMMENT ON VIEW queen.blocked_key IS 'Part of the other views: the keys that an open dead letter blocks.';

-- Internal: the dead letters that block a key, for a search by id. Further ones of a failed batch have reserved their
-- places, and block the key next. No role may select from this view.
CREATE VIEW queen.blocking_dead_letter AS
SELECT d.id, c.waiting, c.blocked_by = d.id AS blocks_now
  FROM queen.dead_letter_record d
 CROSS JOIN LATERAL (SELECT w.gid FROM queen.subscription w WHERE w.qid = d.qid AND w.name = d.consumer_group OFFSET 0) s
 CROSS JOIN LATERAL (SELECT w.pid FROM queen.partition w WHERE w.partition_id = d.partition_id OFFSET 0) p
 CROSS JOIN LATERAL (SELECT * FROM queen.cursor_block w WHERE w.gid = s.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
 WHERE d.status NOT IN ('replayed', 'discarded')
   AND (c.blocked_by = d.id AND s.gid = ANY (ARRAY(SELECT g.gid FROM queen.blocking_group g))
        OR EXISTS (SELECT FROM queen.substitute u
                    WHERE (u.qid, u.consumer_group, u.pid, u.place) = (d.qid, d.consumer_group, p.pid, d.at_offset)
                      AND u.dlq_id = d.id AND NOT u.taken AND u.replay_at IS NULL OFFSET 0)
        -- A replay has reserved the place of its original.
        OR EXISTS (SELECT FROM queen.substitute r
                    CROSS JOIN LATERAL (SELECT FROM queen.substitute u
                                         WHERE (u.qid, u.consumer_group, u.pid, u.place) = (r.qid, r.consumer_group, r.pid, r.place)
                                           AND u.dlq_id = d.id AND NOT u.taken AND u.replay_at IS NULL OFFSET 0) u
                    WHERE (r.qid, r.consumer_group, r.pid, r.replay_at) = (d.qid, d.consumer_group, p.pid, d.at_offset) OFFSET 0));
COMMENT ON VIEW queen.blocking_dead_letter IS 'Part of filters and plans: the open dead letters that block a key.';

-- Inherits: dlq_depth since 0.5.0
CREATE VIEW queen.blocked_keys WITH (security_barrier) AS
SELECT b.queue, b.consumer_group, b.partition, b.partition_id, b.dlq_id, b.blocked_since, b.waiting, b.failure_class, b.error_code
  FROM queen.blocked_key b
 WHERE b.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.blocked_keys IS 'Keys of the current tenant that wait until a dead letter is replayed, repaired or discarded, because of the group option blockOnDeadLetter.';
COMMENT ON COLUMN queen.blocked_keys.queue IS 'Queue name.';
COMMENT ON COLUMN queen.blocked_keys.consumer_group IS 'The consumer group for which the key is blocked.';
COMMENT ON COLUMN queen.blocked_keys.partition IS 'The key, which is the name of its partition.';
COMMENT ON COLUMN queen.blocked_keys.partition_id IS 'Id of the partition.';
COMMENT ON COLUMN queen.blocked_keys.dlq_id IS 'Id of the dead letter that blocks the key.';
COMMENT ON COLUMN queen.blocked_keys.blocked_since IS 'When the message of that dead letter failed.';
COMMENT ON COLUMN queen.blocked_keys.waiting IS 'Messages that wait behind it, including events of types that the group will ignore.';
COMMENT ON COLUMN queen.blocked_keys.failure_class IS 'Class of the failure, such as transient.';
COMMENT ON COLUMN queen.blocked_keys.error_code IS 'Code of the failure, or an empty text.';

-- Inherits: dlq_depth since 0.5.0
CREATE VIEW queen.blocked_groups WITH (security_barrier) AS
SELECT g.queue, g.consumer_group, b.keys, b.waiting, b.blocked_since
  FROM queen.blocking_group g
 -- GROUP BY could sort all keys in a temporary file, for which a full disk has no room.
 CROSS JOIN LATERAL (SELECT count(*) AS keys, sum(w.waiting)::bigint AS waiting, min(w.blocked_since) AS blocked_since
                       FROM queen.blocked_key w WHERE w.gid = g.gid AND w.tenant = g.tenant) b
 WHERE g.tenant = (SELECT queen.current_tenant()) AND b.keys > 0;
COMMENT ON VIEW queen.blocked_groups IS 'Totals of queen.blocked_keys, for each consumer group that has a blocked key.';
COMMENT ON COLUMN queen.blocked_groups.queue IS 'Queue name.';
COMMENT ON COLUMN queen.blocked_groups.consumer_group IS 'Name of the consumer group.';
COMMENT ON COLUMN queen.blocked_groups.keys IS 'Number of blocked keys.';
COMMENT ON COLUMN queen.blocked_groups.waiting IS 'Messages that wait in these keys.';
COMMENT ON COLUMN queen.blocked_groups.blocked_since IS 'When the oldest of their dead letters was created.';

CREATE VIEW queen.replay_plans WITH (security_barrier) AS
SELECT p.plan_id,
       CASE WHEN p.ended_at IS NULL AND p.expires_at <= clock_timestamp() THEN 'expired' ELSE p.state END AS state,
       p.phase,
       p.planned,
       p.moved,
       p.duplicate,
       p.failed,
       p.gone,
       p.refused,
       p.planned - p.next_n AS remaining,
       p.rate,
       p.canary,
       p.needs_approval,
       queen.shown_to_caller(to_jsonb(p.reason)) #>> '{}' AS reason,
       queen.shown_to_caller(to_jsonb(p.remediation)) #>> '{}' AS remediation,
       queen.shown_to_caller(p.selection) AS selection,
       p.to_queue,
       p.to_partition,
       p.planned_by,
       p.planned_at,
       p.approved_by,
       p.approved_at,
       p.started_by,
       p.started_at,
       p.ended_at,
       p.expires_at
  FROM queen.replay_plan p
 WHERE p.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.replay_plans IS 'Replay plans of the current tenant and their progress. dlq_plan_status returns more about one plan.';
COMMENT ON COLUMN queen.replay_plans.plan_id IS 'Id of the plan.';
COMMENT ON COLUMN queen.replay_plans.state IS 'planned, approved, running, paused, canary_done, done, cancelled or expired.';
COMMENT ON COLUMN queen.replay_plans.phase IS 'canary while the first messages are replayed, then rest.';
COMMENT ON COLUMN queen.replay_plans.planned IS 'Number of dead letters in the plan.';
COMMENT ON COLUMN queen.replay_plans.moved IS 'Dead letters whose message was replayed.';
COMMENT ON COLUMN queen.replay_plans.duplicate IS 'Dead letters that were not replayed because the destination already had the message.';
COMMENT ON COLUMN queen.replay_plans.failed IS 'Dead letters that could not be replayed because of an error.';
COMMENT ON COLUMN queen.replay_plans.gone IS 'Dead letters that had been deleted, replayed or discarded before the plan reached them.';
COMMENT ON COLUMN queen.replay_plans.refused IS 'Dead letters that must not be replayed.';
COMMENT ON COLUMN queen.replay_plans.remaining IS 'Dead letters that the plan has not reached yet.';
COMMENT ON COLUMN queen.replay_plans.rate IS 'Messages per second.';
COMMENT ON COLUMN queen.replay_plans.canary IS 'Number of messages that are replayed first.';
COMMENT ON COLUMN queen.replay_plans.needs_approval IS 'Whether another person must approve the plan.';
COMMENT ON COLUMN queen.replay_plans.reason IS 'Why the messages are replayed.';
COMMENT ON COLUMN queen.replay_plans.remediation IS 'What was done about the cause of the failures.';
COMMENT ON COLUMN queen.replay_plans.selection IS 'The filter or, if ids were given, their number.';
COMMENT ON COLUMN queen.replay_plans.to_queue IS 'Queue that the messages are replayed to. NULL: each to its original queue.';
COMMENT ON COLUMN queen.replay_plans.to_partition IS 'Partition that the messages are replayed to. NULL: each to its original partition.';
COMMENT ON COLUMN queen.replay_plans.planned_by IS 'Who created the plan.';
COMMENT ON COLUMN queen.replay_plans.planned_at IS 'When the plan was created.';
COMMENT ON COLUMN queen.replay_plans.approved_by IS 'Who approved the plan, or NULL.';
COMMENT ON COLUMN queen.replay_plans.approved_at IS 'When the plan was approved, or NULL.';
COMMENT ON COLUMN queen.replay_plans.started_by IS 'Who started the plan, or NULL.';
COMMENT ON COLUMN queen.replay_plans.started_at IS 'When the plan was started, or NULL.';
COMMENT ON COLUMN queen.replay_plans.ended_at IS 'When the plan was done, cancelled or expired. NULL if it has not ended.';
COMMENT ON COLUMN queen.replay_plans.expires_at IS 'When the plan expires. It must be approved, started and done before.';

-- views/produce.sql

-- Scheduled messages and schedules.

CREATE VIEW queen.timers WITH (security_barrier) AS
SELECT t.queue,
       t.timer_key,
       t.partition,
       greatest(t.deliver_at, t.updated_at) AS deliver_at,
       t.message_id,
       coalesce(t.transaction_id, t.message_id::text) AS transaction_id,
       t.last_error,
       t.created_at,
       t.updated_at
  FROM queen.timer t
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.cron IS NULL;
COMMENT ON VIEW queen.timers IS 'Messages of the current tenant that are scheduled for later. The function timer returns their payload.';
COMMENT ON COLUMN queen.timers.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.timers.timer_key IS 'Key to cancel or replace the message. The message id if the producer has chosen no key.';
COMMENT ON COLUMN queen.timers.partition IS 'Partition name.';
COMMENT ON COLUMN queen.timers.deliver_at IS 'When the message will be stored in its queue. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.timers.message_id IS 'Id that the message will have (UUIDv7).';
COMMENT ON COLUMN queen.timers.transaction_id IS 'Transaction id that the message will have.';
COMMENT ON COLUMN queen.timers.last_error IS 'Why the last attempt to store the message failed. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.timers.created_at IS 'When a message was first scheduled with this key.';
COMMENT ON COLUMN queen.timers.updated_at IS 'When the message was last replaced.';

-- Inherits: timers since 0.2.0
CREATE VIEW queen.schedules WITH (security_barrier) AS
SELECT t.queue,
       substr(t.timer_key, 2) AS name,
       t.cron,
       t.time_zone,
       t.partition,
       CASE WHEN NOT t.is_encrypted THEN left(jsonb_path_query_first(t.payload::jsonb, 'strict $.job_type ? (@.type() == "string")',
                                                                     silent => true) #>> '{}', 200) END AS job_type,
       t.next_run_at,
       t.last_run_at,
       t.last_message_id,
       t.runs_left,
       t.last_error,
       t.created_at,
       t.updated_at,
       coalesce(t.headers::jsonb ->> 'x-skip-if-unfinished' = 'true', false) AS skips_if_unfinished,
       (queen.run_state(t.queue, newest.id)).state AS last_state,
       (queen.run_state(t.queue, newest.id)).outcome AS last_outcome,
       (SELECT r.run_at
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).outcome = 'completed' ORDER BY r.run_at DESC LIMIT 1) AS last_completed_run_at,
       coalesce(t.skipped_runs, 0) AS skipped_runs,
       t.producer AS declared_by,
       (SELECT CASE WHEN (queen.run_state(r.queue, r.message_id)).outcome IN ('dead', 'expired') THEN r.message_id END
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).state = 'ended' ORDER BY r.run_at DESC LIMIT 1) AS failed_message_id
  -- OFFSET 0 and the range, which counts as narrow without statistics, keep the planner from reading all timers.
  FROM (SELECT * FROM queen.timer t WHERE t.cron IS NOT NULL AND t.next_run_at BETWEEN '-infinity' AND 'infinity' OFFSET 0) t
 CROSS JOIN LATERAL (
       SELECT coalesce((SELECT r.message_id FROM queen.schedule_run r
                         WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                         ORDER BY r.run_at DESC LIMIT 1), t.last_message_id)) newest(id)
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.runs_left IS DISTINCT FROM 0;
COMMENT ON VIEW queen.schedules IS 'Schedules of the current tenant, with their last and next run, but without payloads.';
COMMENT ON COLUMN queen.schedules.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.schedules.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedules.cron IS 'The cron expression, without the time zone.';
COMMENT ON COLUMN queen.schedules.time_zone IS 'Time zone of the expression.';
COMMENT ON COLUMN queen.schedules.partition IS 'Partition name.';
COMMENT ON COLUMN queen.schedules.job_type IS 'The text in the field job_type of the payload. NULL if there is none, or the payload is encrypted.';
COMMENT ON COLUMN queen.schedules.next_run_at IS 'When the next message will be stored. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.schedules.last_run_at IS 'When the last message was stored, or a time was skipped. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_message_id IS 'Id of that message, for job_result.';
COMMENT ON COLUMN queen.schedules.runs_left IS 'After how many runs the schedule ends, unless it is declared again. NULL means never.';
COMMENT ON COLUMN queen.schedules.last_error IS 'Why the due run is not stored yet. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.schedules.created_at IS 'When the schedule was created.';
COMMENT ON COLUMN queen.schedules.updated_at IS 'When its expression or message last changed.';
COMMENT ON COLUMN queen.schedules.skips_if_unfinished IS 'Whether it skips a time while its last run waits or runs.';
COMMENT ON COLUMN queen.schedules.last_state IS 'State of the newest row in queen.schedule_runs. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_outcome IS 'Its outcome, once it has ended.';
COMMENT ON COLUMN queen.schedules.last_completed_run_at IS 'When the last run was pushed that has been completed.';
COMMENT ON COLUMN queen.schedules.skipped_runs IS 'How many times it has skipped.';
COMMENT ON COLUMN queen.schedules.declared_by IS 'The queen.actor of its last change, if that was set. Its runs have this producer.';
COMMENT ON COLUMN queen.schedules.failed_message_id IS 'The newest run that has ended, if it has died or expired. It stays while later runs wait or run.';

-- Inherits: schedules since 0.3.0
CREATE VIEW queen.schedule_runs WITH (security_barrier) AS
SELECT r.queue,
       r.name,
       r.run_at,
       r.message_id,
       (queen.run_state(r.queue, r.message_id)).state,
       (queen.run_state(r.queue, r.message_id)).outcome,
       NOT EXISTS (SELECT FROM queen.timer t
                    WHERE (t.tenant, t.queue, t.timer_key) = (r.tenant, r.queue, chr(10) || r.name)
                      AND t.runs_left IS DISTINCT FROM 0 OFFSET 0) AS schedule_has_ended
  FROM queen.schedule_run r
 WHERE r.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.schedule_runs IS 'The last ten runs of each schedule and its last completed one, with their outcomes.';
COMMENT ON COLUMN queen.schedule_runs.queue IS 'Queue name.';
COMMENT ON COLUMN queen.schedule_runs.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedule_runs.run_at IS 'When the run was pushed, by the schedule or by run_schedule.';
COMMENT ON COLUMN queen.schedule_runs.message_id IS 'Id of its message.';
COMMENT ON COLUMN queen.schedule_runs.state IS 'waiting, running, ended or unknown, for all groups that read it. A dead letter that was replayed has the state of its replay.';
COMMENT ON COLUMN queen.schedule_runs.outcome IS 'As in job_result; the worst of its groups. It outlives retention.';
COMMENT ON COLUMN queen.schedule_runs.schedule_has_ended IS 'Whether the schedule was removed, or has had its last run. Its runs then stay until they are 30 days old.';

-- views/flows.sql

-- Flows and their progress.

CREATE VIEW queen.flows WITH (security_barrier) AS
SELECT f.flow_id,
       f.name,
       f.queue,
       f.parent_id,
       CASE WHEN f.cancelled_at IS NOT NULL THEN 'cancelled' WHEN f.ended_at IS NOT NULL THEN 'finished'
            WHEN f.sealed_at IS NOT NULL THEN 'sealed' ELSE 'open' END AS state,
       m.unfinished + f.completed + f.dead + f.cancelled + f.skipped + f.expired + f.settled AS total,
       m.unfinished,
       f.completed,
       f.dead,
       f.cancelled,
       f.skipped,
       f.expired,
       f.settled,
       f.created_at,
       f.sealed_at,
       f.ended_at,
       f.consumer_group,
       f.keeps_members,
       f.stops_on_failure,
       f.ended_at IS NULL AND f.cancelled_at IS NULL AND EXISTS (
           WITH RECURSIVE nested(flow_id, has_failed) AS (
               SELECT f.flow_id, f.stops_on_failure AND f.dead + f.expired > 0
                UNION ALL
               SELECT c.flow_id, c.stops_on_failure AND c.dead + c.expired > 0
                 FROM nested n, LATERAL (SELECT k.flow_id, k.stops_on_failure, k.dead, k.expired FROM queen.flow k
                                          WHERE k.parent_id = n.flow_id AND k.ended_at IS NULL AND k.cancelled_at IS NULL OFFSET 0) c)
           SELECT FROM nested WHERE has_failed) AS is_stopped
  FROM queen.flow f
  LEFT JOIN LATERAL (SELECT count(*) FROM queen.watched_job w WHERE w.watcher = f.flow_id AND f.ended_at IS NULL) m(unfinished) ON true
 WHERE f.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.flows IS 'Flows of the current tenant with their progress, until seven days after their end.';
COMMENT ON COLUMN queen.flows.flow_id IS 'Id of the flow, and message id of its last job.';
COMMENT ON COLUMN queen.flows.name IS 'The name that open_flow has got.';
COMMENT ON COLUMN queen.flows.queue IS 'Queue of the last job.';
COMMENT ON COLUMN queen.flows.parent_id IS 'The flow of which the last job is a member.';
COMMENT ON COLUMN queen.flows.state IS 'open, sealed, finished (the last job is pushed) or cancelled (it never will be).';
COMMENT ON COLUMN queen.flows.total IS 'Number of members.';
COMMENT ON COLUMN queen.flows.unfinished IS 'Members that have not ended, or are not counted yet.';
COMMENT ON COLUMN queen.flows.completed IS 'Members that a consumer has completed.';
COMMENT ON COLUMN queen.flows.dead IS 'Members that have failed for the last time. With stops_on_failure or keeps_members, a replay changes that.';
COMMENT ON COLUMN queen.flows.cancelled IS 'Members that were cancelled, or dropped with their queue.';
COMMENT ON COLUMN queen.flows.skipped IS 'Members that their group was moved past, or began behind.';
COMMENT ON COLUMN queen.flows.expired IS 'Members whose deadline has passed, or that retention has deleted first.';
COMMENT ON COLUMN queen.flows.settled IS 'Members that have ended in a way that queen does not know.';
COMMENT ON COLUMN queen.flows.created_at IS 'When the flow was opened.';
COMMENT ON COLUMN queen.flows.sealed_at IS 'When it was sealed or cancelled.';
COMMENT ON COLUMN queen.flows.ended_at IS 'When its last member was counted after that.';
COMMENT ON COLUMN queen.flows.consumer_group IS 'The group that must settle its members. NULL means all that read them.';
COMMENT ON COLUMN queen.flows.keeps_members IS 'As set by configure_flow.';
COMMENT ON COLUMN queen.flows.stops_on_failure IS 'Whether the last job runs only if all members are completed. configure_flow can turn that off.';
COMMENT ON COLUMN queen.flows.is_stopped IS 'Whether its last job waits for the replay of a member, also of a flow within it.';

-- views/workers.sql

-- What workers and subscribers have reported.

CREATE VIEW queen.workers WITH (security_barrier) AS
SELECT DISTINCT ON (w.name, w.consumer_group)
       w.name,
       w.consumer_group,
       string_to_array(w.queues, chr(10)) AS queues,
       w.library,
       w.concurrency,
       w.running,
       w.started_at,
       w.seen_at AS last_seen_at,
       CASE WHEN w.is_stopped THEN 'stopped'
            WHEN w.seen_at > clock_timestamp() - interval '30 seconds' THEN 'alive' ELSE 'silent' END AS state,
       w.stuck,
       w.stall_reason,
       w.stuck_since
  FROM queen.worker_report w
 WHERE w.tenant = (SELECT queen.current_tenant()) AND w.seen_at > (SELECT clock_timestamp() - interval '1 hour')
 ORDER BY w.name, w.consumer_group, w.seen_at DESC;
COMMENT ON VIEW queen.workers IS 'Workers of the current tenant that have called report_worker in the last hour. Other consumers are not listed.';
COMMENT ON COLUMN queen.workers.name IS 'Name of the worker. The libraries use its host and process id.';
COMMENT ON COLUMN queen.workers.consumer_group IS 'Its consumer group.';
COMMENT ON COLUMN queen.workers.queues IS 'The queues that it reads.';
COMMENT ON COLUMN queen.workers.library IS 'Name and version of its library, or NULL.';
COMMENT ON COLUMN queen.workers.concurrency IS 'How many jobs it can run concurrently, or NULL.';
COMMENT ON COLUMN queen.workers.running IS 'Number of its leases at its last report.';
COMMENT ON COLUMN queen.workers.started_at IS 'Since when it has reported without a stop or a silence.';
COMMENT ON COLUMN queen.workers.last_seen_at IS 'When it last reported.';
COMMENT ON COLUMN queen.workers.state IS 'alive; silent, if it has not reported for 30 seconds; or stopped, if it has said so.';
COMMENT ON COLUMN queen.workers.stuck IS 'How many of its worker slots are held by functions that go on after their time limit, their cancellation or the loss of their lease. If these are all, status does not count the worker.';
COMMENT ON COLUMN queen.workers.stall_reason IS 'Why it makes no progress, and what helps, in its own words. NULL if it has reported no stall.';
COMMENT ON COLUMN queen.workers.stuck_since IS 'Since when each of its reports has had a stuck worker slot or a stall, or NULL.';

-- views/housekeeping.sql

-- The progress of housekeeping.

CREATE VIEW queen.maintenance WITH (security_barrier) AS
SELECT m.ended_at, make_interval(secs => m.last_spent / 1e6) AS took, m.due_at AS next_at, m.lost_hints,
       CASE WHEN m.spent > 0 AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off'
            THEN greatest(clock_timestamp() - m.due_at, '0') ELSE '0' END AS behind,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', coalesce(s.name, h.absent_group), 'partition', p.name,
                                                     'offset', h."offset", 'messages', h.messages) ORDER BY h.messages DESC), '[]')
          FROM json_to_recordset(m.held::json) h(qid bigint, gid bigint, absent_group text, pid bigint, "offset" bigint, messages bigint)
          JOIN queen.queue q ON q.qid = h.qid AND q.tenant = queen.current_tenant()
         CROSS JOIN LATERAL (SELECT w.name FROM queen.partition w WHERE w.pid = h.pid OFFSET 0) p
          LEFT JOIN queen.subscription s ON s.gid = h.gid
         -- Leave out a group that was dropped since, and an absent one that has arrived.
         WHERE h.messages > 0 AND (s.gid IS NOT NULL OR h.absent_group IN (
                   SELECT f.consumer_group FROM queen.first_poll f WHERE f.tenant = q.tenant
                    UNION SELECT f.consumer_group FROM queen.first_wait f WHERE f.tenant = q.tenant AND f.queue = q.name
                   EXCEPT SELECT g.name FROM queen.subscription g WHERE g.qid = q.qid))) AS held,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', s.name, 'partitions', h.empty_partitions)
                                  ORDER BY h.empty_partitions DESC), '[]')
          FROM json_to_recordset(m.held::json) h(gid bigint, empty_partitions bigint)
          JOIN queen.subscription s ON s.gid = h.gid
          JOIN queen.queue q ON q.qid = s.qid AND q.tenant = queen.current_tenant()
         WHERE h.empty_partitions > 0
           AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off') AS held_partitions
  FROM queen.maintenance_progress m
 -- A logical subscriber has its own row and that of the publisher.
 ORDER BY m.ended_at DESC NULLS LAST LIMIT 1;
COMMENT ON VIEW queen.maintenance IS 'When automatic maintenance (retention and cleanup) last ran in this database, for all tenants.';
COMMENT ON COLUMN queen.maintenance.ended_at IS 'When the last round over all queues ended. NULL before the first one.';
COMMENT ON COLUMN queen.maintenance.took IS 'How long the last round worked, without pauses between its steps.';
COMMENT ON COLUMN queen.maintenance.next_at IS 'When the next step is due.';
COMMENT ON COLUMN queen.maintenance.lost_hints IS 'How often due messages were hidden from pops until maintenance found them. Should be 0.';
COMMENT ON COLUMN queen.maintenance.behind IS 'For how long the current round has been due. 0 between rounds.';
COMMENT ON COLUMN queen.maintenance.held IS 'The groups that kept the most messages beyond completedRetentionSeconds in the last round or call of maintain, as [{"queue", "group", "messages", "partition", "offset"}]. The last two name a message that the group has not settled.';
COMMENT ON COLUMN queen.maintenance.held_partitions IS 'The groups that kept the most empty partitions in the last round, as [{"queue", "group", "partitions"}]. Each pops only by partition name, beside another reader.';

-- 90-revoke-default-rights.sql

-- Revokes all rights on the extension's objects from every role except their owner. ALTER DEFAULT PRIVILEGES may have
-- granted such rights when the objects were created. xtask/src/schema.rs moves the GRANT statements of the other files
-- behind this block, so that only the rights in these statements remain. An update runs both again, and then repeats
-- what administrators have granted and revoked (update/frame.sql).
DO $rights$
DECLARE
    o record;
BEGIN
    FOR o IN
        WITH member AS (SELECT d.classid, d.objid FROM pg_catalog.pg_depend d
                          JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid
                         WHERE d.deptype = 'e' AND e.extname = 'queen')
        SELECT x.kind, x.name,
               string_agg(DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, ', ') AS grantees
          FROM (SELECT 'SCHEMA' AS kind, n.nspname::text AS name, n.nspacl AS acl, n.nspowner AS owner
                  FROM pg_catalog.pg_namespace n
                 WHERE n.nspname = 'queen'
                UNION ALL
                SELECT CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, c.oid::regclass::text, c.relacl, c.relowner
                  FROM pg_catalog.pg_class c JOIN member m ON m.classid = 'pg_class'::regclass AND m.objid = c.oid
                UNION ALL
                SELECT 'ROUTINE', p.oid::regprocedure::text, coalesce(p.proacl, acldefault('f', p.proowner)), p.proowner
                  FROM pg_catalog.pg_proc p JOIN member m ON m.classid = 'pg_proc'::regclass AND m.objid = p.oid
                UNION ALL
                SELECT 'TYPE', format_type(t.oid, NULL), t.typacl, t.typowner
                  FROM pg_catalog.pg_type t JOIN member m ON m.classid = 'pg_type'::regclass AND m.objid = t.oid) x
         CROSS JOIN aclexplode(x.acl) a
               -- Let PUBLIC use the types, because users could otherwise not declare columns and arguments of these
               -- types.
         WHERE a.grantee <> x.owner AND (a.grantee <> 0 OR x.kind <> 'TYPE')
         GROUP BY x.kind, x.name
    LOOP
        EXECUTE format('REVOKE ALL ON %s %s FROM %s CASCADE', o.kind, o.name, o.grantees);
    END LOOP;
END
$rights$;

-- GRANT statements of all files

GRANT USAGE ON SCHEMA queen
   TO queen_producer, queen_consumer, queen_viewer, queen_operator, queen_admin, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.cancel(text, uuid, text) TO queen_producer, queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.cancel_timer(text, text, text) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.flush() TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.job_state(text, uuid, text) TO queen_producer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.push(text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.push_batch(json) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.push_items(text) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.push_many(text, jsonb[], text, text[]) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.run_schedule(text, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON PROCEDURE queen.run_timers(int, boolean, jsonb) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.schedule(text, text, text, jsonb, text, jsonb, integer) TO queen_producer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.timer(text, text, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.transaction(json) TO queen_producer, queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.unschedule(text, text) TO queen_producer, queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.ack(uuid, text, text, text, uuid, text, text, interval) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.ack_batch(json, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.ack_lease(uuid) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.ack_leases(uuid[]) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.nack(uuid, text, text, text, text, interval, text, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON PROCEDURE queen.next(text, text, uuid, json, bigint, int, int, int, int) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.original_message(uuid, bigint) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.pop(text, text, int, text, int, int, boolean, text, text, boolean, boolean) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.pop_each(text, text, int, text, int, text, text, boolean, boolean) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.pop_matching(text, text, text, int, int, int, boolean, text, text, boolean, boolean) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.process_once(text, uuid, text) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.release(uuid) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.renew_lease(uuid, int) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.renew_leases(uuid[], int) TO queen_consumer, queen_service;
GRANT EXECUTE ON PROCEDURE queen.wait(text, text, int, boolean) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON PROCEDURE queen.wait_any(text[], text, int, text[]) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.ack_with_result(uuid, text, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.cancel_flow(uuid) TO queen_producer, queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.configure_flow(uuid, boolean, boolean) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.flow_members(uuid, boolean) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.flow_state(uuid) TO queen_producer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.job_result(text, uuid, text, boolean) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.open_flow(text, jsonb, text, jsonb, text, uuid, text) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.push_to_flow(uuid, text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.seal_flow(uuid) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.set_progress(uuid, text, jsonb) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON PROCEDURE queen.wait_job(text, uuid, int, text, text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.backlog(text, text) TO queen_consumer, queen_viewer, queen_service;
GRANT EXECUTE ON FUNCTION queen.blocking_transactions() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.count_jobs(jsonb, int, boolean) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.depths() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.disk_space() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.find_messages(text, text, int, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.job(text, uuid, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.job_counts(text, text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.list_jobs(jsonb, text, int, int, boolean) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.message(uuid, text, boolean, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.messages(text, text, timestamptz, timestamptz, text, int, int, boolean, int, uuid[], boolean, text, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.messages_at(uuid[], bigint[], boolean, int, boolean, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.partition_list(text, text, text, text, int, text, uuid[]) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.problems() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.rate(text, timestamptz, interval, timestamptz) TO queen_viewer;
GRANT EXECUTE ON FUNCTION queen.read(uuid, bigint, int) TO queen_viewer;
GRANT EXECUTE ON FUNCTION queen.search_messages(jsonpath, text, text, timestamptz, timestamptz, text, text, int, int, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.stalls(text[]) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.status(int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.cancel_jobs(jsonb, boolean, text, boolean) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.configure(text, jsonb, text) TO queen_admin, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.configure_group(text, text, jsonb, text) TO queen_admin, queen_service;
GRANT EXECUTE ON FUNCTION queen.drop_consumer_group(text, text, boolean, boolean) TO queen_admin, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.drop_queue(text) TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.erase(text, text, text, boolean, boolean) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.fail_jobs(jsonb, boolean, text, boolean) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.grant(text, text, text, text) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.has_privilege(text, text, text, text) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.pause_group(text, text, text) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.resume_group(text, text) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.revoke(text, text, text, text) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.run_jobs_now(jsonb, boolean, text, boolean) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.run_now(text, uuid, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.seek(text, text, boolean, timestamptz, text, boolean) TO queen_admin, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.seek_preview(text, text, boolean, timestamptz, text) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.set_subscription(text, timestamptz) TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.actor() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq(text, text, int, int, uuid, text, boolean, int, uuid[], boolean) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_ancestry(uuid) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_approve_discard(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_count(text, text, text, text, text, text) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_delete(uuid, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_delete_row(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_discard(uuid[], text, text, jsonb, boolean) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_events(text, uuid, uuid, bigint, int, boolean, boolean, bigint, text, text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_export_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, text, text, boolean, text, text, uuid) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) TO queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_move_all(text, text, jsonb, text) TO queen_operator, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_move_v1(uuid, text, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_note(text, text, text, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_preview(jsonb, uuid[], uuid[]) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_purge(text, text) TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_reject_discard(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_repair(uuid, json, text, text, text, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_request_discard(uuid[], text, text, jsonb) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_stats(text, text, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_approve(uuid, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_cancel_plan(uuid, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_effect(uuid[], jsonb) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_pause_plan(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_plan(text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_for(text, text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json, text) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_records(uuid, text, int, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_repair(uuid, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_plan_status(uuid) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_resume_plan(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_run(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_send_repair(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_widen(uuid) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON PROCEDURE queen.run_replays(int, boolean, jsonb) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.delete_traces(interval) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.record_trace(uuid, text, json, text, text, text[]) TO queen_consumer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.trace_names(int, int, text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.traces(uuid, text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.traces_by_name(text, int, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.checkup() TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.current_tenant() TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.decode_segment(bytea) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.defaults(text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.help(text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
GRANT EXECUTE ON FUNCTION queen.key_problems() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.maintain() TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.oldest_transaction() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON PROCEDURE queen.run_maintenance(int, jsonb) TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.use_defaults(text) TO queen_admin;
GRANT EXECUTE ON FUNCTION queen.verify(text) TO queen_viewer;
GRANT EXECUTE ON FUNCTION queen.begin_once(text, uuid[], text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.count_blocked_keys(text, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.declare_events(text, text, jsonb) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.declare_jobs(text, text, jsonb) TO queen_admin, queen_service;
GRANT EXECUTE ON FUNCTION queen.fail_once(uuid, uuid[], json) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.finish_once(text, text, uuid[], text, uuid, int, json) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.has_handler(text, text, text, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.has_work(text, text) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.job_setup(text, text, jsonb) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.keep_rate(text, boolean, text, integer, integer, text) TO queen_admin, queen_service;
GRANT EXECUTE ON FUNCTION queen.keep_schedule(text, boolean, text, text, text, jsonb, text, jsonb) TO queen_producer, queen_service;
GRANT EXECUTE ON FUNCTION queen.pop_events(text, text, text, int, int, int) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.pop_jobs(text, text, int, int, boolean, text, int) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.refuse_job(uuid, text, text, text, interval) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.report_worker(text, text, text[], jsonb) TO queen_consumer, queen_service;
GRANT EXECUTE ON FUNCTION queen.dlq_list_json(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_record_json(uuid, boolean, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.find_jobs(text, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.find_names(text, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.group_lag(text, text, int, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.history(text, text, timestamptz, timestamptz) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.key_history(text, text, bigint, int, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.message_endings(uuid, bigint) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.message_groups(uuid, bigint) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.message_life(uuid, bigint, boolean) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.message_outcomes(uuid, bigint) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.queue_status(text, text, text, text, text, int, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.record_counts(boolean) TO queen_admin, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.record_reveal(uuid, bigint) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.tail_messages(text, text, text, int) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.ack_many_json(text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.configure_json(text, text, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.confirm(text, jsonb, uuid) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.depths_with_keys() TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_move_json(uuid, text, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.due_json(text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.earlier_answer(uuid, uuid) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.encrypted_queues(boolean) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.keep_answer(uuid, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.limit_to(text, text[]) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.pop_json(text, text, int, text, int, int, boolean, text, text, boolean, int) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.pop_matching_json(text, text, text, int, int, int, boolean, text, text, boolean, int)
   TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.preview(text, jsonb) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.push_batch_json(text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.renew_lease_json(uuid, int) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.require_grant(text, text, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.set_actor_name(text, text, timestamptz) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.shorten_texts(jsonb, bigint) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.timers_json(text, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.transaction_json(text, text) TO queen_sidecar;
GRANT EXECUTE ON PROCEDURE queen.wait_changes(text, int, text) TO queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.depth(bigint, bigint) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_matches(queen.dead_letter, text, text, jsonpath, uuid) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_record_reveal(uuid[]) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.dlq_selected(uuid[], jsonb, int) TO queen_operator, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.offset_before(bigint, bigint, bigint, timestamptz) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.payload_filter(text) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.run_state(text, uuid) TO queen_viewer, queen_sidecar;
GRANT EXECUTE ON FUNCTION queen.shown_to_caller(jsonb) TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.queues TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.partitions TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.grants TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.consumer_groups TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.group_partitions TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.dlq_depth TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.dlq_classes TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.discard_requests TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.actor_names TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.dlq_partitions TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.blocked_keys TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.blocked_groups TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.replay_plans TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.timers TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.schedules TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.schedule_runs TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.flows TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.workers TO queen_viewer, queen_sidecar;
GRANT SELECT ON queen.maintenance TO queen_viewer, queen_sidecar;
