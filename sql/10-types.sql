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
