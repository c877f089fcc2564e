//! Keeps a transaction's pushes until it commits. Until then they lock no partition, and a rollback has nothing to undo.

use crate::broker::produce::append::{Preparation, append, append_part, forget_first_offsets, prepare};
use crate::broker::produce::kept_duplicates::{self, Original};
use crate::broker::produce::large_append;
use crate::broker::produce::message::{Push, Pushed, TransactionPhase, UniqueUntil, new_message_ids_in};
use crate::broker::produce::pending_timers;
use crate::broker::produce::push_index::PushIndex;
use crate::broker::produce::push_log::{self, PushLog};
use crate::error::Result;
use crate::pg::commit::transaction::nest_level;
use crate::pg::process::{clock, interrupts, out_of_memory};
use crate::pg::rows::table::Tables;
use crate::tables::flows::flow_member::{self, Listed};
use crate::tables::flows::flow_wait;
use crate::tables::flows::watched_job;
use crate::tables::produce::job_alias::Alias;
use foldhash::HashMap;
use queen_core::types::{MessageId, TenantId};
use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::ops::Range;

/// Number of message ids reserved at once for a partition, so that messages stored together get consecutive ids.
const RESERVED_IDS: u64 = 1 << 20;
/// Number of partitions for which a transaction keeps its reserved ids.
const MAX_RESERVATIONS: usize = 10_000;

/// Tenant, queue and partition.
type Destination = (TenantId, String, String);
/// The next id of a block, and how many are left.
type Ids = (MessageId, u64);

#[derive(Default)]
struct Pending {
    log: PushLog,
    /// The position in `log` up to which the pushes are appended. They stay there, because a rollback to a savepoint can
    /// undo the append, and because `keys` refers to them.
    appended: u64,
    /// What a rollback must restore, for each savepoint since which something has changed.
    savepoints: Vec<Savepoint>,
    /// The message ids that this transaction has reserved for the partition of its last push.
    current: Option<(Destination, Ids)>,
    /// The same for its other partitions.
    reserved: HashMap<Destination, Ids>,
    /// The position of the latest kept push with each hash of a destination and a deduplication key.
    keys: HashMap<u64, u64>,
    /// The hashes that were added within a savepoint, in order, so that a rollback visits only its own.
    recent_keys: Vec<u64>,
    /// The same for the hashes that have got another position.
    replaced_keys: Vec<ReplacedKey>,
    /// The ids that no caller has got.
    unreturned: HashMap<MessageId, KnownTo>,
    index: PushIndex,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum KnownTo {
    Nobody,
    Flow,
}

struct ReplacedKey {
    hash: u64,
    before: u64,
    position: u64,
}

#[derive(Clone, Copy)]
struct Savepoint {
    level: i32,
    end: u64,
    appended: u64,
    taken: usize,
}

impl Pending {
    fn next_id(&mut self, push: &Push<'_>) -> MessageId {
        // Pushes in a row mostly go to one partition, and then need neither a key nor a lookup.
        let is_other =
            |(to, _): &mut (Destination, Ids)| to.0 != push.tenant || to.1 != push.queue || to.2 != push.partition;
        if let Some((to, ids)) = self.current.take_if(is_other) {
            if self.reserved.len() >= MAX_RESERVATIONS {
                self.reserved.clear();
            }
            self.reserved.insert(to, ids);
        }
        let (_, (next, left)) = self.current.get_or_insert_with(|| {
            let to = (push.tenant, push.queue.to_string(), push.partition.to_string());
            let ids = self.reserved.get(&to).copied().unwrap_or_default();
            (to, ids)
        });
        if *left == 0 {
            (*next, *left) = (new_message_ids_in(&push.partition, clock::now(), RESERVED_IDS), RESERVED_IDS);
        }
        *left -= 1;
        std::mem::replace(next, next.next())
    }

    /// Must be called before each change.
    fn note_savepoint(&mut self) {
        let level = nest_level();
        if level > 1 && self.savepoints.last().is_none_or(|last| last.level < level) {
            self.savepoints.push(Savepoint {
                level,
                end: self.log.end(),
                appended: self.appended,
                taken: self.index.taken_count(),
            });
        }
    }

    /// Removes the savepoints from this level on, and returns the oldest of them.
    fn take_savepoint(&mut self, level: i32) -> Option<Savepoint> {
        let first = self.savepoints.partition_point(|savepoint| savepoint.level < level);
        self.savepoints.drain(first..).next()
    }

    fn key_hash(&self, push: &Push<'_>) -> Option<u64> {
        push.transaction_id.as_ref().map(|key| self.keys.hasher().hash_one((push.destination(), key)))
    }

    /// Returns the push at `position` if `push` repeats it.
    fn earlier_at(&mut self, position: u64, push: &Push<'_>) -> Option<Earlier> {
        let mut buffer = Vec::new();
        let (earlier, _) = self.log.outline(position, &mut buffer);
        let is_same = earlier.destination() == push.destination() && earlier.transaction_id == push.transaction_id;
        let is_appended = position < self.appended || self.index.is_taken(position);
        earlier.id.filter(|_| is_same).map(|message_id| Earlier { message_id, is_appended })
    }

    /// Reads the whole push at `position` into `bytes`, and returns the position of the next one.
    fn read_push(&mut self, position: u64, bytes: &mut Vec<u8>) -> u64 {
        let next = self.log.outline(position, bytes).1;
        bytes.clear();
        self.log.read(position..next, bytes);
        next
    }
}

thread_local! {
    static PENDING: RefCell<Pending> = RefCell::default();
    static IS_APPENDING: Cell<bool> = const { Cell::new(false) };
}

/// The result of [`add`].
pub enum Added {
    /// With the id of the message.
    Queued(MessageId),
    /// The push was not kept, because the transaction has used its deduplication key before.
    Repeats(Earlier),
}

/// The transaction's latest push with some destination and deduplication key.
pub struct Earlier {
    pub message_id: MessageId,
    /// Whether an append has stored or dropped it. Its message may have ended since.
    pub is_appended: bool,
}

/// Keeps a push until the transaction commits, unless it repeats an earlier one.
pub fn add(push: &Push<'_>) -> Added {
    PENDING.with_borrow_mut(|p| {
        let hash = p.key_hash(push);
        // If another key has the same hash, the append finds the duplicates of this one.
        let known = hash.and_then(|hash| p.keys.get(&hash).copied());
        if let Some(earlier) = known.and_then(|position| p.earlier_at(position, push)) {
            return Added::Repeats(earlier);
        }
        let new_hash = hash.filter(|_| known.is_none());
        if new_hash.is_some() {
            out_of_memory::reserve(|| p.keys.try_reserve(1));
        }
        p.note_savepoint();
        let (id, position) = (p.next_id(push), p.log.end());
        p.log.add(push, id);
        p.keys.extend(new_hash.map(|hash| (hash, position)));
        if let Some(hash) = new_hash.filter(|_| !p.savepoints.is_empty()) {
            p.recent_keys.push(hash);
        }
        Added::Queued(id)
    })
}

/// Keeps a push whose key the transaction has used before, and returns its id.
pub(super) fn add_again(push: &Push<'_>) -> MessageId {
    PENDING.with_borrow_mut(|p| {
        p.note_savepoint();
        let (id, position) = (push.id.unwrap_or_else(|| p.next_id(push)), p.log.end());
        out_of_memory::reserve(|| p.replaced_keys.try_reserve(1));
        p.log.add(push, id);
        if let Some(hash) = p.key_hash(push)
            && let Some(known) = p.keys.get_mut(&hash)
        {
            let before = std::mem::replace(known, position);
            if !p.savepoints.is_empty() {
                p.replaced_keys.push(ReplacedKey { hash, before, position });
            }
        }
        id
    })
}

/// Notes that the caller of a push gets the id of a stored original in place of this one.
pub(super) fn note_unreturned(id: MessageId) {
    PENDING.with_borrow_mut(|p| {
        out_of_memory::reserve(|| p.unreturned.try_reserve(1));
        p.unreturned.insert(id, KnownTo::Nobody);
    });
}

pub(super) fn note_returned(id: MessageId) {
    PENDING.with_borrow_mut(|p| p.unreturned.remove(&id));
}

/// Must be called when a flow begins to wait for a message, whose id may be [unreturned](note_unreturned).
pub fn note_member(id: MessageId) {
    PENDING.with_borrow_mut(|p| {
        if let Some(known_to) = p.unreturned.get_mut(&id) {
            *known_to = KnownTo::Flow;
        }
    });
}

/// Returns the payload of the [`Earlier`] push that `push` repeats.
pub fn earlier_payload(push: &Push<'_>) -> Option<String> {
    PENDING.with_borrow_mut(|p| {
        let (position, mut bytes) = (*p.keys.get(&p.key_hash(push)?)?, Vec::new());
        p.read_push(position, &mut bytes);
        push_log::pushes_in(&bytes).pop().map(|earlier| earlier.payload.into_owned())
    })
}

/// Returns whether a pending push has the destination and the deduplication key of `push`.
pub fn has_key_of(push: &Push<'_>) -> bool {
    PENDING.with_borrow_mut(|p| {
        let position = p.key_hash(push).and_then(|hash| p.keys.get(&hash).copied());
        position.and_then(|position| p.earlier_at(position, push)).is_some_and(|earlier| !earlier.is_appended)
    })
}

/// Returns whether `is_wanted` accepts one of the pending pushes to a queue.
pub(super) fn any(tenant: TenantId, queue: &str, is_wanted: impl Fn(&Push<'_>) -> Result<bool>) -> Result<bool> {
    if is_empty() {
        return Ok(false);
    }
    let mut bytes = Vec::new();
    for mut range in PENDING.with_borrow_mut(|p| p.index.of_queue(&mut p.log, tenant, queue, p.appended)) {
        while !range.is_empty() {
            interrupts::check();
            range.start = PENDING.with_borrow_mut(|p| p.read_push(range.start, &mut bytes));
            let push = &push_log::pushes_in(&bytes)[0];
            if (push.tenant, &*push.queue) == (tenant, queue) && is_wanted(push)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

pub fn is_empty() -> bool {
    PENDING.with_borrow(|p| p.appended == p.log.end())
}

/// Returns whether this transaction has pushed the message, and has not stored it yet.
pub fn contains(tenant: TenantId, queue: &str, message_id: MessageId) -> bool {
    content(tenant, queue, message_id).is_some()
}

/// Returns the payload and the headers of such a message.
pub fn content(tenant: TenantId, queue: &str, message_id: MessageId) -> Option<(String, Option<String>)> {
    PENDING.with_borrow_mut(|p| {
        let near = (p.appended < p.log.end()).then(|| p.index.near_id(&mut p.log, message_id))??;
        let (mut position, mut buffer) = (near.start.max(p.appended), Vec::new());
        while position < near.end {
            let (push, next) = p.log.outline(position, &mut buffer);
            if push.id == Some(message_id) && push.tenant == tenant && push.queue == queue {
                let mut bytes = Vec::new();
                p.log.read(position..next, &mut bytes);
                let push = push_log::pushes_in(&bytes).pop()?;
                return Some((push.payload.into_owned(), push.headers.map(Into::into)));
            }
            position = next;
        }
        None
    })
}

/// After the release of a savepoint, treats its pushes like those of the enclosing transaction or savepoint.
pub fn keep(level: i32) {
    kept_duplicates::keep(level);
    PENDING.with_borrow_mut(|p| {
        let (released, outer) = (p.take_savepoint(level), level - 1);
        if outer > 1 && p.savepoints.last().is_none_or(|last| last.level < outer) {
            p.savepoints.extend(released.map(|released| Savepoint { level: outer, ..released }));
        }
        if p.savepoints.is_empty() {
            p.recent_keys.clear();
            p.replaced_keys.clear();
        }
    });
}

/// After a rollback to the savepoint at the nesting level `level`, discards the pushes that were made since the
/// savepoint. Earlier ones that were appended since then are pending again.
pub fn discard(level: i32) {
    // Forget where this transaction's messages begin in each partition, because the rollback may have unlocked the
    // partition for other producers. In a queue without a deduplication window, a push after a rollback to a savepoint
    // may not be recognised as a duplicate of a push before the savepoint.
    forget_first_offsets();
    kept_duplicates::discard(level);
    PENDING.with_borrow_mut(|p| {
        let Some(Savepoint { end, appended, taken, .. }) = p.take_savepoint(level) else { return };
        p.appended = appended;
        p.index.roll_back(end, taken);
        if end < p.log.end() {
            p.log.truncate(end);
            while let Some(ReplacedKey { hash, before, .. }) = p.replaced_keys.pop_if(|key| key.position >= end) {
                p.keys.entry(hash).and_modify(|position| *position = before);
            }
            while let Some(hash) = p.recent_keys.pop_if(|hash| p.keys.get(hash).is_none_or(|&position| position >= end))
            {
                p.keys.remove(&hash);
            }
        }
    });
}

/// Frees what the appended pushes have needed. Must be called before a commit.
pub fn close() {
    PENDING.with_borrow_mut(|p| {
        if p.appended > 0 || p.current.is_some() {
            p.log.close();
            p.appended = 0;
            p.keys.clear();
            p.index.clear();
        }
    });
}

/// Clears the pending pushes of the transaction when the transaction ends.
pub fn clear() {
    PENDING.with_borrow_mut(|p| {
        if p.current.is_some() || !p.savepoints.is_empty() {
            p.log.forget();
            (p.appended, p.current) = (0, None);
            p.savepoints.clear();
            (p.reserved, p.keys, p.recent_keys, p.replaced_keys, p.unreturned) = Default::default();
            p.index.clear();
            kept_duplicates::clear();
        }
    });
    forget_first_offsets();
}

/// A running [`append_all`]. A trigger can flush again, while the outer call still reads the log.
struct Appending {
    is_nested: bool,
}

impl Appending {
    fn begin() -> Self {
        Self { is_nested: IS_APPENDING.replace(true) }
    }
}

impl Drop for Appending {
    fn drop(&mut self) {
        IS_APPENDING.set(self.is_nested);
    }
}

/// Appends all pending pushes. Returns the number of messages that this call has written to their partitions. Skips
/// pushes that turn out to be duplicates during the append, and counts them in their queue's statistics.
pub fn append_all(phase: TransactionPhase) -> Result<i64> {
    append_all_dropping(phase, &|_| false)
}

/// Tells which pushes are dropped for good if they are duplicates now. Others may become [`kept_duplicates`].
type IsDropped<'a> = &'a dyn Fn(&Push<'_>) -> bool;

/// Like [`append_all`].
pub(super) fn append_all_dropping(phase: TransactionPhase, is_dropped: IsDropped<'_>) -> Result<i64> {
    // Timers are locked before partitions. A commit has written them already.
    if phase == TransactionPhase::Running {
        pending_timers::write_all();
    }
    if is_empty() {
        return Ok(0);
    }
    let ranges = PENDING.with_borrow_mut(|p| {
        p.note_savepoint();
        let start = std::mem::replace(&mut p.appended, p.log.end());
        p.index.rest_of(start..p.appended)
    });
    let appending = Appending::begin();
    let stored = append_ranges(&ranges, phase, is_dropped)?;
    // A long import that flushes from time to time needs no file.
    if phase == TransactionPhase::Running
        && !appending.is_nested
        && nest_level() == 1
        && is_empty()
        && PENDING.with_borrow(|p| p.keys.is_empty())
    {
        close();
    }
    Ok(stored)
}

/// Appends `pushes` at once, behind the pending pushes of their partitions. Those of other partitions stay pending.
pub fn append_behind(tables: &Tables, pushes: &[Push<'_>]) -> Result<Vec<Pushed>> {
    if !pushes.is_empty() {
        // Another commit could otherwise hold one of the timers, and wait for one of these partitions.
        pending_timers::write_all();
    }
    if !is_empty() {
        let earlier: Vec<_> = PENDING.with_borrow_mut(|p| {
            p.note_savepoint();
            let taken = p.index.take(&mut p.log, pushes).into_iter();
            taken.map(|range| range.start.max(p.appended)..range.end).filter(|range| !range.is_empty()).collect()
        });
        if !earlier.is_empty() {
            let _appending = Appending::begin();
            // Two appends would take the partitions out of order.
            prepare(tables, pushes, Preparation::Hold)?;
            append_ranges(&earlier, TransactionPhase::Running, &|_| false)?;
        }
    }
    append(tables, pushes, TransactionPhase::Running)
}

/// Appends the pushes at these positions of the log, and returns the number of those that are no duplicates.
fn append_ranges(ranges: &[Range<u64>], phase: TransactionPhase, is_dropped: IsDropped<'_>) -> Result<i64> {
    let Some(first) = ranges.iter().map(|range| range.start).min() else { return Ok(0) };
    if let Some((bytes, start)) = PENDING.with_borrow(|p| p.log.in_memory(first)) {
        let at = |position: u64| start + (position - first) as usize;
        let read = |range: &Range<u64>| push_log::pushes_in(&bytes[at(range.start)..at(range.end)]);
        let (tables, mut pushes) = (Tables::default(), read(&ranges[0]));
        ranges[1..].iter().for_each(|range| pushes.extend(read(range)));
        return finish(&tables, &pushes, append(&tables, &pushes, phase)?, phase, is_dropped);
    }
    let mut stored = 0;
    large_append::in_parts(&|read| PENDING.with_borrow_mut(|p| read(&mut p.log)), ranges, |tables, pushes| {
        stored += finish(tables, pushes, append_part(tables, pushes, phase)?, phase, is_dropped)?;
        Ok(())
    })?;
    Ok(stored)
}

/// Deals with the duplicates among appended pushes, and returns the number of the others.
fn finish(
    tables: &Tables,
    pushes: &[Push<'_>],
    mut results: Vec<Pushed>,
    phase: TransactionPhase,
    is_dropped: IsDropped<'_>,
) -> Result<i64> {
    let stored = results.iter().filter(|r| !r.duplicate).count() as i64;
    for (push, result) in pushes.iter().zip(&mut results) {
        // After a flush, a consumer may still get the original before the commit, so check such a push again then.
        if result.duplicate
            && push.unique_until == Some(UniqueUntil::Started)
            && phase == TransactionPhase::Running
            && !is_dropped(push)
        {
            kept_duplicates::note(add_again(push), Original { message_id: result.message_id, offset: result.offset });
            result.duplicate = false;
        }
    }
    count_duplicates(tables, pushes, &results)?;
    Ok(stored)
}

/// Counts duplicate pushes in the statistics of their queues. A client is not told about a duplicate that is detected
/// after its push has returned, so its id leads to the original.
pub fn count_duplicates(tables: &Tables, pushes: &[Push<'_>], results: &[Pushed]) -> Result<()> {
    let mut duplicates: HashMap<(TenantId, &str), i64> = HashMap::default();
    for (push, result) in pushes.iter().zip(results) {
        if result.duplicate {
            *duplicates.entry((push.tenant, &push.queue)).or_default() += 1;
            if let Some(dropped) = push.id.filter(|&id| id != result.message_id) {
                lead_to_original(tables, push, dropped, result.message_id);
            }
        }
    }
    for ((tenant, queue), n) in &duplicates {
        crate::tables::queues::queue::count_duplicates(tables, *tenant, queue, *n)?;
    }
    Ok(())
}

#[cold]
fn lead_to_original(tables: &Tables, push: &Push<'_>, dropped: MessageId, original: MessageId) {
    let is_returned = match PENDING.with_borrow(|p| p.unreturned.get(&dropped).copied()) {
        Some(KnownTo::Nobody) => return,
        Some(KnownTo::Flow) => false,
        None => true,
    };
    if is_returned {
        Alias::new(push.tenant, &push.queue, dropped, original).insert(tables);
    }
    flow_wait::wake_for(push.tenant, &push.queue, [dropped]);
    watched_job::hand_over(tables, push.tenant, &push.queue, dropped, original);
    for (tid, member) in flow_member::of_message(tables, push.tenant, &push.queue, dropped) {
        let member_id = if is_returned { member.member_id } else { original };
        flow_member::update(tables, tid, &Listed { member_id, message_id: original, is_duplicate: true, ..member });
    }
}
