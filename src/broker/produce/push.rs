//! Checks the messages that clients push, and stores them immediately, or when the transaction commits.
//! `append.rs` inserts the messages, and `pg/commit/transaction.rs` decides whether the commit waits for the WAL flush.

use crate::broker::produce::kept_duplicates::{self, Original};
use crate::broker::produce::message::{Push, Pushed, UniqueUntil};
use crate::broker::produce::pending::{self, Added, Earlier};
use crate::broker::produce::unique::{self, Caller};
use crate::broker::rights;
use crate::broker::storage::encryption;
use crate::broker::storage::find_message::{self, FoundMessage};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition;
use queen_core::options::Interface;
use queen_core::request::PushItem;
use queen_core::types::{MessageId, Micros, Offset, PartitionId, TenantId};
use queen_core::{deadline, limits, names};
use std::collections::HashSet;

pub struct Deferred {
    /// The message id or, for a duplicate, the id of the original message.
    pub message_id: MessageId,
    pub duplicate: bool,
    /// For a duplicate, the partition and offset of the original message, or `None` if this transaction has not stored
    /// the original message yet.
    pub original: Option<(PartitionId, Offset)>,
    /// The id that a duplicate gets if the commit stores it after all.
    pub own_id: Option<MessageId>,
}

/// Keeps a push until the transaction commits. Returns an error if the queue's encryption key
/// is missing, because the commit would otherwise fail.
pub fn push_at_commit(tables: &Tables, push: Push<'_>) -> Result<Deferred> {
    let queue = match &push.transaction_id {
        Some(_) => queue::find(tables, push.tenant, &push.queue)?,
        // Without a deduplication key, the push need not search its queue for duplicates, so a possibly outdated cache
        // entry for the queue is enough. The queue cache may miss a queue created in the last second, but the queue is
        // looked up again at commit.
        None => queue::find_recent(tables, push.tenant, &push.queue)?,
    };
    if let Some(queue) = &queue {
        encryption::sealer(&queue.name, &queue.options)?;
        let window = Micros::from_seconds(queue.options.dedup_window_seconds.into());
        if let Some(transaction_id) = push.transaction_id.as_deref()
            && (window > Micros::ZERO || push.unique_until.is_some())
            && let Some(partition) = partition::find(tables, queue.qid, &push.partition)
            && let Some(original) = match push.unique_until {
                Some(until) => unique::original(tables, queue, &partition, transaction_id, until, Caller::Push)?,
                None => find_message::duplicate(tables, partition.pid, transaction_id, clock::now() - window)?,
            }
        {
            let FoundMessage { message_id, offset, .. } = original;
            let is_kept = push.unique_until == Some(UniqueUntil::Started);
            let own_id = is_kept.then(|| keep_duplicate(&push, original.into()));
            transaction::note_confirmation();
            return Ok(Deferred { message_id, duplicate: true, original: Some((partition.id, offset)), own_id });
        }
    }
    let (message_id, duplicate) = match pending::add(&push) {
        Added::Queued(id) => (id, false),
        Added::Repeats(earlier) if still_holds_key(tables, queue.as_ref(), &earlier, &push)? => {
            pending::note_returned(earlier.message_id);
            kept_duplicates::forget(earlier.message_id);
            (earlier.message_id, true)
        }
        Added::Repeats(_) => (pending::add_again(&push), false),
    };
    Ok(Deferred { message_id, duplicate, original: None, own_id: None })
}

/// Keeps a duplicate for the commit, because it stops being one if a consumer gets the original before then. Returns the id
/// under which the transaction's message with this key is stored in that case.
fn keep_duplicate(push: &Push<'_>, original: Original) -> MessageId {
    let has_no_other_original = |id| kept_duplicates::original_of(id).is_none_or(|other| other == original);
    let id = match pending::add(push) {
        // No other session can get the original.
        Added::Repeats(earlier) if earlier.message_id == original.message_id => return earlier.message_id,
        Added::Repeats(earlier) if !earlier.is_appended && has_no_other_original(earlier.message_id) => {
            pending::note_returned(earlier.message_id);
            earlier.message_id
        }
        added => {
            let id = if let Added::Queued(id) = added { id } else { pending::add_again(push) };
            pending::note_unreturned(id);
            id
        }
    };
    kept_duplicates::note(id, original);
    id
}

/// Returns whether an earlier push of this transaction makes `push` a duplicate, for which the search has found no original.
fn still_holds_key(tables: &Tables, queue: Option<&Queue>, earlier: &Earlier, push: &Push<'_>) -> Result<bool> {
    let kept_for = kept_duplicates::original_of(earlier.message_id);
    if !earlier.is_appended && kept_for.is_none() {
        return Ok(true);
    }
    let (Some(queue), Some(key)) = (queue, &push.transaction_id) else { return Ok(false) };
    let Some(partition) = partition::find(tables, queue.qid, &push.partition) else { return Ok(false) };
    Ok(match kept_for {
        // The commit will store the kept duplicate if a consumer has started its original.
        Some(original) if !earlier.is_appended => {
            push.unique_until.is_some() && unique::has_started(tables, queue, &partition, original)
        }
        // The search has judged the stored messages, except for a plain key in a queue without a window.
        _ => {
            push.unique_until.is_none()
                && queue.options.dedup_window_seconds <= 0
                && !find_message::find(tables, partition.pid, key)?.is_empty()
        }
    })
}

/// Appends messages immediately instead of at commit. Creates missing queues with the default options of the interface
/// (SQL or HTTP) that the client has used.
///
/// # Errors
/// If an item is invalid, the error text begins with the item's position in `items`.
pub fn push_now<'a>(
    tables: &Tables,
    tenant: TenantId,
    items: Vec<PushItem<'a>>,
    interface: Interface,
) -> Result<Vec<(Push<'a>, Pushed)>> {
    let mut pushes = Vec::with_capacity(items.len());
    for (n, item) in items.into_iter().enumerate() {
        pushes.push(checked(tables, tenant, item, interface).map_err(|mut e| {
            e.message = format!("item {n}: {}", e.message);
            e
        })?);
    }
    check_new_queues(tables, &pushes)?;
    let results = pending::append_behind(tables, &pushes)?;
    Ok(pushes.into_iter().zip(results).collect())
}

/// Validates a client's message, and converts it to a [`Push`]. Every way to push or schedule a message begins here.
pub fn checked<'a>(tables: &Tables, tenant: TenantId, item: PushItem<'a>, interface: Interface) -> Result<Push<'a>> {
    names::check_queue(&item.queue)?;
    rights::require_for_message(tenant, &item.queue)?;
    names::check_partition(&item.partition)?;
    if let Some(transaction_id) = &item.transaction_id {
        names::check_transaction_id(transaction_id)?;
    }
    if let Some(producer) = &item.producer {
        names::check_producer(producer)?;
        limits::check_note("producer", producer)?;
    }
    check_size("payload", item.payload)?;
    if let Some(headers) = item.headers {
        if !headers.starts_with('{') {
            return Err(error(ErrorKind::InvalidPayload, "headers must be a JSON object"));
        }
        limits::check_headers(headers)?;
        // Invalid deadlines are rare, so only they need the queue's options.
        if let Err(e) = deadline::from_headers(headers.as_bytes())
            && queue::find(tables, tenant, &item.queue)?.is_some_and(|queue| queue.options.deadlines)
        {
            return Err(e.into());
        }
    }
    Ok(Push {
        transaction_id: item.transaction_id,
        trace_id: item.trace_id,
        headers: item.headers.map(Into::into),
        producer: item.producer,
        interface,
        ..Push::new(tenant, item.queue, item.partition, item.payload)
    })
}

/// Returns an error if `json` exceeds the limits of payloads. `name` is what the error text calls the value, for
/// example "payload".
pub fn check_size(name: &str, json: &str) -> Result<()> {
    let limit = settings::max_payload_bytes();
    if json.len() > limit {
        let message = format!("the {name} has {} bytes, the limit queen.max_payload_bytes is {limit}", json.len());
        return Err(error(ErrorKind::PayloadTooLarge, message));
    }
    limits::check_nesting(name, json)
}

/// Refuses a push that would create too many queues, as happens if a client passes an id as the queue's name.
pub fn check_new_queues(tables: &Tables, pushes: &[Push<'_>]) -> Result<()> {
    if pushes.len() <= limits::MAX_NAMES_PER_CALL {
        return Ok(());
    }
    let mut new = 0;
    for (tenant, name) in pushes.iter().map(|push| (push.tenant, &*push.queue)).collect::<HashSet<_>>() {
        new += usize::from(queue::find(tables, tenant, name)?.is_none());
    }
    limits::check_name_count("new queues", new)
}
