//! Creates the dead letter of a failed message, in the transaction that moves the consumer group past that message.
//! [`queen_core::delivery::ack::settle`] and `consume/read/undeliverable.rs` decide when a message becomes a dead letter.
//!
//! Creating a dead letter never fails because of the message's content: an unknown failure gets the class `unknown`.
//! It does fail while keys that it needs are missing or invalid.

use crate::broker::groups::pause;
use crate::broker::position::Consumer;
use crate::broker::position::blocked::Followers;
use crate::broker::produce::message::{Push, new_id};
use crate::broker::produce::pending;
use crate::broker::storage::encryption::{Opener, note_missing_key, required_keys};
use crate::broker::storage::{original, segment_cache};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::{interrupts, report};
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::database::http_preset;
use crate::tables::dead_letters::dead_letter::{self, Deletable};
use crate::tables::dead_letters::dead_letter_record::{ENCRYPTED, NOT_REDACTED, PENDING, REDACTED, Record};
use crate::tables::dead_letters::dead_letter_state::{self, Status};
use crate::tables::dead_letters::replayed_failure;
use crate::tables::groups::subscription::Subscription;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::settle::failed_attempt::FailedAttempt;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment;
use queen_core::defaults::Preset;
use queen_core::failure::classify::{Class, FailureReport, Rules, classify};
use queen_core::failure::fingerprint::fingerprint;
use queen_core::failure_text;
use queen_core::headers::{self, Headers};
use queen_core::jobs::job_queue;
use queen_core::jobs::job_queue::Setup;
use queen_core::options::{DeadLetterPayload, Interface, QueueOptions, WorkerRetries};
use queen_core::replay::replay_headers;
use queen_core::secrets::mask;
use queen_core::secrets::redact::{AllowedPaths, redact};
use queen_core::segment::{Frame, OwnedFrame};
use queen_core::types::{DeadLetterId, Offset, PartitionNo, TenantId, Timestamp};
use queen_core::{id, names};
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// Prefix of the deduplication key (`transaction_id`) of a failed message that is copied to a dead letter queue.
pub const COPY_PREFIX: &str = "dead:";

/// Describes which message a consumer group could not process, and why.
pub struct Failure<'a> {
    pub offset: Offset,
    /// The error text that the consumer has reported.
    pub text: Cow<'a, str>,
    /// The reason why the message became a dead letter, such as `retries_exhausted`, `fatal`, `no_handler`,
    /// `decode_error`, `malformed_envelope`, `expired`, `max_deliveries`, or a reason that the consumer has chosen.
    pub reason: Cow<'a, str>,
    /// The failure class (such as transient) that the consumer has reported, or `None` if queen must infer it.
    pub class: Option<Class>,
    pub code: Option<String>,
    pub job: Option<&'a str>,
    pub traceback: Option<&'a str>,
    pub own_retries: Option<&'a WorkerRetries>,
    /// Number of earlier failures of the same message.
    pub retries: i32,
    pub attempts: i32,
    pub first_failed_at: Timestamp,
    pub now: Timestamp,
    pub followers: Followers,
    /// Whether an operator has given the message up, which is no reason to pause its group.
    pub is_by_operator: bool,
}

thread_local! {
    // Caches the parsed queue options `deadLetterRules` and `redactionAllow`, keyed by their JSON text.
    static COMPILED: RefCell<HashMap<String, Rc<(Rules, AllowedPaths)>>> = RefCell::default();
}

/// Parses the queue's rules for classifying failures (`deadLetterRules`), and the payload fields that it exempts from
/// redaction (`redactionAllow`), or returns `None` if neither option is set.
pub fn compiled(options: &QueueOptions) -> Option<Rc<(Rules, AllowedPaths)>> {
    if options.dead_letter_rules.is_empty() && options.redaction_allow.is_empty() {
        return None;
    }
    let key = serde_json::to_string(&(&options.dead_letter_rules, &options.redaction_allow)).ok()?;
    COMPILED.with_borrow_mut(|known| {
        if let Some(found) = known.get(&key) {
            return Some(found.clone());
        }
        if known.len() >= 100 {
            known.clear();
        }
        let rules = Rules::from_stored(&options.dead_letter_rules);
        let made = Rc::new((rules, AllowedPaths::from_stored(&options.redaction_allow)));
        known.insert(key, made.clone());
        Some(made)
    })
}

/// The stored message from which a dead letter is created.
pub struct SourceMessage {
    pub frame: OwnedFrame,
    /// Time at which the message was stored.
    pub stored_at: Timestamp,
}

/// Reads the message at `offset`. Returns an error if the message was deleted or is damaged.
fn find(tables: &Tables, pid: PartitionNo, offset: Offset) -> Result<SourceMessage> {
    let gone = || {
        let what = format!("the message at offset {offset} cannot be filed as a dead letter: its segment was deleted");
        error(ErrorKind::CorruptSegment, what)
    };
    let head = segment::at_or_before(tables, pid, offset).filter(|h| h.end >= offset).ok_or_else(gone)?;
    // Try the cache of message segments first, because this session has usually just delivered the failed message.
    let frame = match segment_cache::cached_message(pid, head.base, head.created_at, offset) {
        Some(frame) => frame,
        None => segment::holding(tables, pid, offset).ok_or_else(gone)?.frame(offset)?,
    };
    Ok(SourceMessage { frame, stored_at: head.created_at })
}

/// Creates the dead letter of a message for a consumer group, or reopens a discarded one. The caller has locked the
/// group's cursor. Counts the dead letter towards the queue option `autoPauseCount`, which pauses a group after too
/// many failures. A caller that has already read the message passes it as the argument `found`. Returns the error
/// `CorruptSegment` if the message was deleted or is damaged. Otherwise returns the dead letter's id if it must block the key.
pub fn file(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    failure: &Failure<'_>,
    found: Option<SourceMessage>,
) -> Result<Option<DeadLetterId>> {
    let traceback = failure.traceback.and_then(|text| failure_text::traceback(&queue.options, text));
    file_with_traceback(&Consumer { tables, queue, partition, group }, failure, found, traceback)
}

/// Like [`file()`], for a message that no pop may deliver. Its traceback tells of the `last` failure that a consumer has reported,
/// or else of the one for which the message was replayed.
pub fn file_undeliverable(
    consumer: &Consumer<'_>,
    failure: &Failure<'_>,
    last: Option<FailedAttempt>,
) -> Result<Option<DeadLetterId>> {
    let Consumer { tables, queue, partition, group } = *consumer;
    let own = last.and_then(|FailedAttempt { job, error, traceback, .. }| {
        failure_text::last_reported(&queue.options, job.as_deref(), error.as_deref(), traceback.as_deref())
    });
    let before_replay = || {
        replayed_failure::find(tables, partition.pid, failure.offset, &group.name, |earlier| {
            failure_text::last_reported(&queue.options, earlier.job, earlier.error, earlier.traceback)
        })?
    };
    let is_expired = failure.class == Some(Class::Expired);
    file_with_traceback(consumer, failure, None, own.or_else(|| is_expired.then(before_replay)?))
}

fn file_with_traceback(
    consumer: &Consumer<'_>,
    failure: &Failure<'_>,
    found: Option<SourceMessage>,
    masked_traceback: Option<String>,
) -> Result<Option<DeadLetterId>> {
    let Consumer { tables, queue, partition, group } = *consumer;
    transaction::require_durable();
    let offset = failure.offset;
    let found = match found {
        Some(found) => found,
        None => find(tables, partition.pid, offset)?,
    };
    let frame = found.frame.as_frame();
    let compiled = compiled(&queue.options);
    let nothing = AllowedPaths::default();
    let allow = compiled.as_ref().map_or(&nothing, |c| &c.1);
    let evidence = Kept::of(&frame, queue, allow)?;
    let report = FailureReport { reason: None, class: failure.class, code: failure.code.clone() };
    let (class, code) = classify(&report, &failure.reason, &failure.text, compiled.as_ref().map(|c| &c.0));
    // Mask secrets in error texts even if the payload is stored unchanged, because exceptions often contain connection
    // strings.
    let [error, reason] = [&failure.text, &failure.reason].map(|text| failure_text::error(&queue.options, text));
    let code = queen_core::failure::classify::clean_code(&mask::mask(&code));
    // No worker names the job of a dead letter that the broker makes. Take it from the payload, unless that is protected.
    let is_by_broker_itself =
        (failure.is_by_operator || matches!(&*failure.reason, "expired" | "max_deliveries")) && !evidence.sealed;
    let of_payload = is_by_broker_itself.then(|| job_queue::job_type(&evidence.kept)).flatten();
    let job =
        failure.job.or(of_payload.as_deref().filter(|job| *job != mask::REDACTED)).and_then(names::clean_job_name);
    let read = evidence.headers();
    let is_kept = |text: &str| evidence.redaction == NOT_REDACTED || headers::is_traceparent(text);
    let mask_header = |text: String| if is_kept(&text) { text } else { mask::error_text(&text) };
    let traceparent = read.as_ref().and_then(|headers| headers.get(headers::TRACEPARENT)).map(mask_header);
    let transaction_id = frame.transaction_id_text();
    let by_broker = is_by_broker(queue.tenant, &frame, &transaction_id, found.stored_at);
    let mut record = Record {
        id: new_id(failure.now),
        tenant: queue.tenant,
        qid: queue.qid,
        queue: queue.name.clone(),
        partition: partition.name.clone(),
        partition_id: partition.id,
        group: group.name.clone(),
        offset,
        message_id: frame.id,
        hops: replay_headers::hops(by_broker, &transaction_id, read.as_ref()),
        transaction_id: transaction_id.into_owned(),
        payload: evidence.kept.as_bytes().to_vec(),
        headers: evidence.kept_headers(read.as_ref()),
        trace_id: frame.trace_id,
        producer: frame.producer.map(str::to_owned),
        retry_count: failure.retries,
        enqueued_at: found.stored_at,
        first_failed_at: failure.first_failed_at,
        failed_at: failure.now,
        is_encrypted: evidence.sealed,
        class: class.as_str().to_owned(),
        fingerprint: fingerprint(&error, &code, job.as_deref()),
        job,
        traceback: masked_traceback,
        code,
        payload_hash: evidence.keyed_hash(),
        attempts: failure.attempts,
        retry_policy: match failure.own_retries {
            Some(retries) => retries.policy(&group.options(queue)),
            None => group.options(queue).retry_policy(),
        },
        traceparent: traceparent.map(|text| names::cut(&names::clean_error_text(&text), 256)),
        redaction: evidence.redaction.to_owned(),
        status: PENDING.to_owned(),
        error: Some(error),
        reason,
    };
    let blocks = failure.followers == Followers::Wait;
    if blocks {
        if !store_blocking(tables, &mut record)? {
            return Ok(Some(record.id));
        }
    } else if !dead_letter::file(tables, &record) {
        let Some(id) = dead_letter::reopen(&record) else { return Ok(None) };
        record.id = id;
    }
    // Do not copy a failed message to a dead letter queue if the broker created it as such a copy. Recognise the
    // broker's copies of dead letters by the flag `by_broker`, because any producer can choose a `transaction_id` that
    // starts with `COPY_PREFIX`.
    if !(by_broker && record.transaction_id.starts_with(COPY_PREFIX)) {
        forward(tables, queue, &record, &evidence, allow)?;
    }
    let blocking = blocks.then_some(record.id);
    if !failure.is_by_operator {
        pause::add_failure(queue, group, record);
    }
    Ok(blocking)
}

/// Sees to it that the message has an open dead letter, although it may have died before a seek, and gives `record` its id.
/// Returns `false` if it had one already. Nobody can close that before the block is committed.
fn store_blocking(tables: &Tables, record: &mut Record) -> Result<bool> {
    while !dead_letter::file(tables, record) {
        interrupts::check();
        let Some(earlier) = dead_letter_state::lock_earlier(tables, record) else { continue };
        let id = earlier.address.id;
        match earlier.status {
            Status::Open => {
                record.id = id;
                return Ok(false);
            }
            Status::Discarded if dead_letter::reopen(record).is_some() => {
                record.id = id;
                break;
            }
            // The next replay needs a new id, or it would be a duplicate of the first.
            Status::Replayed if dead_letter::delete_row(record.tenant, id, Deletable::All)?.count > 0 => {}
            _ => transaction::fail_to_serialize("another transaction has closed the message's dead letter"),
        }
    }
    Ok(true)
}

/// Returns whether the broker itself has pushed a message, as a replay or as a copy of a dead letter.
fn is_by_broker(tenant: TenantId, frame: &Frame<'_>, transaction_id: &str, stored_at: Timestamp) -> bool {
    frame.by_broker
        || original::is_replay(tenant, frame, stored_at)
        || (transaction_id.starts_with(COPY_PREFIX) && original::lacks_flag(stored_at))
}

struct Kept<'a> {
    /// The payload as its producer pushed it, or `None` if the payload is encrypted with a key that is not configured.
    plain: Option<Cow<'a, str>>,
    raw_headers: Option<&'a str>,
    kept: Cow<'a, str>,
    sealed: bool,
    redaction: &'static str,
    /// Whether the message is stored encrypted in its queue.
    secret: bool,
}

impl<'a> Kept<'a> {
    fn of(frame: &Frame<'a>, queue: &Queue, allow: &AllowedPaths) -> Result<Kept<'a>> {
        let stored = || Cow::Borrowed(std::str::from_utf8(frame.payload).unwrap_or_default());
        let plain = if frame.encrypted {
            let (plain, still_sealed) = Opener::new().open(frame.payload, true)?;
            (!still_sealed).then_some(plain)
        } else {
            Some(stored())
        };
        let text = plain.as_deref().unwrap_or_default();
        let (kept, sealed, redaction) = match queue.options.dead_letter_payload {
            DeadLetterPayload::Keep => (stored(), frame.encrypted, NOT_REDACTED),
            DeadLetterPayload::Redact => (Cow::Owned(redact(text, allow)), false, REDACTED),
            DeadLetterPayload::Encrypt if frame.encrypted => (stored(), true, ENCRYPTED),
            DeadLetterPayload::Encrypt => (Cow::Owned(seal(queue, text)?), true, ENCRYPTED),
        };
        let raw_headers = frame.headers.and_then(|h| std::str::from_utf8(h).ok());
        Ok(Kept { plain, raw_headers, kept, sealed, redaction, secret: frame.encrypted })
    }
}

/// Without a key, the message stays in its queue. Plain text is forbidden, and a redacted payload could be lost for good.
fn seal(queue: &Queue, plain: &str) -> Result<String> {
    let ring = required_keys()?;
    if ring.is_empty() {
        note_missing_key(queue.qid);
        let name = names::cut(&queue.name, 64);
        let message = format!("queue \"{name}\" encrypts its dead letters, and no key is configured");
        return Err(error(ErrorKind::InvalidKey, message).with_hint(
            "Set queen.encryption_key_file or queen.encryption_keys, or change the queue's option deadLetterPayload. \
             No message is lost.",
        ));
    }
    Ok(ring.encrypt(plain.as_bytes())?)
}

impl Kept<'_> {
    /// Returns an HMAC of the original payload, or `None` if no encryption key is configured. A dead letter with a
    /// plain-text payload gets no HMAC, because its readers can hash the payload themselves.
    ///
    /// With an unkeyed hash, a reader could recover a redacted payload by hashing guesses.
    fn keyed_hash(&self) -> Option<String> {
        let plain = self.plain.as_deref().filter(|_| self.sealed || self.redaction != NOT_REDACTED)?;
        settings::key_ring().ok()?.payload_hash(plain.as_bytes())
    }

    fn headers(&self) -> Option<Headers<'_>> {
        self.raw_headers.and_then(Headers::parse)
    }

    fn kept_headers(&self, read: Option<&Headers<'_>>) -> Option<Vec<u8>> {
        let raw = self.raw_headers?;
        let kept = match read {
            // If the payload is stored unchanged, store the headers unchanged, too, because a replay pushes both.
            _ if self.redaction == NOT_REDACTED => raw.to_owned(),
            Some(headers) => headers.redacted(),
            // Headers that are not valid JSON cannot be redacted, so do not store them.
            None => "{}".to_owned(),
        };
        Some(kept.into_bytes())
    }
}

/// When the transaction commits, pushes a copy of the dead letter's message to the queue that the option `deadLetterTo`
/// names.
fn forward(tables: &Tables, queue: &Queue, record: &Record, evidence: &Kept<'_>, allow: &AllowedPaths) -> Result<()> {
    let Some(to) = queue.options.dead_letter_destination(&queue.name) else { return Ok(()) };
    let secret = evidence.secret || record.redaction == ENCRYPTED;
    let target = match queue::find(tables, queue.tenant, &to)? {
        Some(target) => target,
        None => create_target(tables, queue, &to, secret)?,
    };
    let seals = target.options.encryption_enabled && !required_keys()?.is_empty();
    if target.options.encryption_enabled && !seals {
        // Do not copy the message to an encrypted dead letter queue while no key is configured, because the push would
        // fail and roll back the dead letter.
        report::warning!(
            "a dead letter was filed but not forwarded, because the queue for dead letters is encrypted and no key is configured"
        );
        return Ok(());
    }
    // Redact the payload that is pushed to the dead letter queue if the dead letter is redacted, or if that queue would
    // store an encrypted payload as plain text.
    let whole = record.redaction != REDACTED && (!secret || seals);
    let payload = match &evidence.plain {
        Some(plain) if whole => plain.as_ref().to_owned(),
        Some(plain) => redact(plain, allow),
        None => redact("", allow),
    };
    // A message that is copied to a dead letter queue gets a header with its number of processing attempts. Expired
    // leases count in the header `x-attempts` only if the dead letter was caused by the queue's limit `maxDeliveries`.
    let attempts = match record.reason.as_str() {
        "max_deliveries" => record.attempts,
        _ => record.attempts.min(record.retry_count.saturating_add(1)),
    };
    let kept = record.headers.as_deref().and_then(|h| std::str::from_utf8(h).ok());
    let kept = kept.and_then(Headers::parse).unwrap_or_default();
    let headers = kept.with(&[
        (headers::DEATH_REASON, record.reason.clone()),
        (headers::ORIGINAL_QUEUE, record.queue.clone()),
        (headers::ATTEMPTS, attempts.to_string()),
        (headers::ORIGINAL_MESSAGE_ID, id::format(record.message_id)),
    ]);
    pending::add(&Push {
        tenant: record.tenant,
        queue: Cow::Owned(to),
        partition: Cow::Borrowed(&record.partition),
        payload: Cow::Owned(payload),
        transaction_id: Some(Cow::Owned(format!("{COPY_PREFIX}{}", id::format(record.id)))),
        unique_until: None,
        trace_id: record.trace_id,
        headers: Some(Cow::Owned(headers)),
        producer: record.producer.as_deref().map(Cow::Borrowed),
        by_broker: true,
        interface: Interface::Sql,
        id: None,
    });
    Ok(())
}

/// Creates a dead letter queue for the queue `source`, whose encryption it inherits if the argument `secret` is true. If
/// `source` has the preset of Queen MQ, it gets the one that HTTP would give it.
fn create_target(tables: &Tables, source: &Queue, name: &str, secret: bool) -> Result<Queue> {
    queue::lock_name(tables, source.tenant, name);
    if let Some(queue) = queue::find(tables, source.tenant, name)? {
        return Ok(queue);
    }
    let preset = match source.setup.preset {
        Preset::Recommended => Preset::Recommended,
        Preset::QueenMq => http_preset::read(),
    };
    let mut options = QueueOptions {
        namespace: String::new(),
        task: String::new(),
        ..preset.options_of_pushed_queue(name, &http_preset::base_options(Interface::Sql)?)
    };
    if secret {
        options.inherit_encryption(Some(&source.options));
    }
    queue::create(tables, source.tenant, name, options, Setup::new(preset))
}

/// The payload and the headers that are pushed again when a dead letter is replayed.
pub struct Payload {
    pub text: String,
    pub headers: Option<String>,
}

/// The payload with which a dead letter can be replayed, or the reason why the dead letter cannot be replayed.
pub enum Replayable {
    Payload(Payload),
    /// The payload is unknown, because the dead letter is redacted and the original message was deleted.
    Redacted,
    KeyMissing,
}

/// Returns the payload and the headers as the producer pushed them. If the dead letter is redacted, reads payload and
/// headers from the original message. Returns `CorruptSegment` if the stored original message is damaged.
pub fn replayable_payload(tables: &Tables, record: &Record) -> Result<Replayable> {
    let opener = Opener::new();
    let text_of = |bytes: &[u8]| std::str::from_utf8(bytes).unwrap_or_default().to_owned();
    if record.redaction != NOT_REDACTED
        && let Some(partition) = partition::by_id(tables, record.partition_id)
        && let Some(stored) = segment::holding(tables, partition.pid, record.offset)
    {
        let frame = stored.frame(record.offset)?;
        let frame = frame.as_frame();
        if frame.id == record.message_id {
            let (text, sealed) = opener.open(frame.payload, frame.encrypted)?;
            let headers = frame.headers.map(text_of);
            return Ok(replayable(text, sealed, headers));
        }
    }
    if record.redaction == REDACTED {
        return Ok(Replayable::Redacted);
    }
    let (text, sealed) = opener.open(&record.payload, record.is_encrypted)?;
    let headers = record.headers.as_deref().map(text_of);
    Ok(replayable(text, sealed, headers))
}

fn replayable(text: Cow<'_, str>, sealed: bool, headers: Option<String>) -> Replayable {
    if sealed { Replayable::KeyMissing } else { Replayable::Payload(Payload { text: text.into_owned(), headers }) }
}
