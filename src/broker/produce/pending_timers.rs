//! Keeps a transaction's timers that have a key until it commits, and then writes them in the order of their keys. So a
//! debounce holds no lock while the application takes its own.
//!
//! A call that locks any timer or a partition writes all of them first. One that reads such a timer finds it here.

use crate::broker::produce::message::Push;
use crate::broker::produce::push_log::{self, PushLog};
use crate::pg::commit::transaction::nest_level;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::process::{interrupts, out_of_memory};
use crate::pg::rows::table::Tables;
use crate::pg::values::sorter::Sorter;
use crate::tables::produce::timer::{self, NewTimer, Timer};
use queen_core::types::{MessageId, TenantId, Timestamp};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::hash::{BuildHasher, Hash};

/// `deliver_at`, `now`, `is_encrypted` and the length of the key, with 8 bytes each.
const HEADER_BYTES: usize = 4 * 8;

#[derive(Default)]
struct Pending {
    /// For each timer, a header, its key and its push.
    log: PushLog,
    entries: Vec<Entry>,
    /// Each hash of an entry, with its place in `entries`.
    by_hash: BTreeSet<(u64, usize)>,
    /// How many entries are written. They stay, because a rollback to a savepoint can undo that.
    written: usize,
    /// What a rollback must restore, for each savepoint since which something has changed.
    savepoints: Vec<Savepoint>,
}

struct Entry {
    /// Where the timer ends in the log.
    end: u64,
    /// Of its tenant, queue and key, and of its message id.
    hashes: [u64; 2],
}

struct Savepoint {
    level: i32,
    entries: usize,
    written: usize,
}

thread_local! {
    static PENDING: RefCell<Pending> = RefCell::default();
}

fn hash(value: impl Hash) -> u64 {
    foldhash::quality::FixedState::default().hash_one(value)
}

impl Pending {
    fn start_of(&self, n: usize) -> u64 {
        self.entries[..n].last().map_or(0, |entry| entry.end)
    }

    /// Must be called before each change.
    fn note_savepoint(&mut self) {
        let level = nest_level();
        if level > 1 && self.savepoints.last().is_none_or(|last| last.level < level) {
            self.savepoints.push(Savepoint { level, entries: self.entries.len(), written: self.written });
        }
    }
}

/// Keeps `timer`, which is the row for `push`.
pub(super) fn add(push: &Push<'_>, timer: &NewTimer<'_>) {
    let key = timer.key.unwrap_or_default();
    let header = [
        timer.deliver_at.to_le_bytes(),
        timer.now.to_le_bytes(),
        i64::from(timer.is_encrypted).to_le_bytes(),
        (key.len() as i64).to_le_bytes(),
    ];
    let hashes = [hash((timer.tenant, timer.queue, key)), hash(timer.message_id)];
    PENDING.with_borrow_mut(|p| {
        out_of_memory::reserve(|| p.entries.try_reserve(1));
        p.note_savepoint();
        p.log.add_bytes(&[header.as_flattened(), key.as_bytes()]);
        p.log.add(&Push { payload: timer.payload.into(), ..push.clone() }, timer.message_id);
        p.by_hash.extend(hashes.map(|hash| (hash, p.entries.len())));
        p.entries.push(Entry { end: p.log.end(), hashes });
    });
}

/// Calls `visit` with the timer of entry `n`. It may add timers, as a trigger can.
fn read<T>(n: usize, visit: impl FnOnce(&NewTimer<'_>) -> T) -> T {
    interrupts::check();
    let mut bytes = Vec::new();
    PENDING.with_borrow_mut(|p| p.log.read(p.start_of(n)..p.entries[n].end, &mut bytes));
    let [deliver_at, now, is_encrypted, length] = std::array::from_fn(|n| i64::from_le_bytes(bytes.as_chunks().0[n]));
    let (key, push) = bytes[HEADER_BYTES..].split_at(length as usize);
    let push = &push_log::pushes_in(push)[0];
    visit(&NewTimer {
        tenant: push.tenant,
        queue: &push.queue,
        key: Some(&String::from_utf8_lossy(key)),
        partition: &push.partition,
        deliver_at: Timestamp::new(deliver_at),
        message_id: push.id.unwrap_or_default(),
        transaction_id: push.transaction_id.as_deref(),
        payload: &push.payload,
        is_encrypted: is_encrypted != 0,
        headers: push.headers.as_deref(),
        trace_id: push.trace_id,
        producer: push.producer.as_deref(),
        interface: push.interface,
        is_unique: push.unique_until.is_some(),
        now: Timestamp::new(now),
    })
}

/// Returns the newest unwritten timer that has this hash and is wanted.
fn newest(hash: u64, is_wanted: impl Fn(&NewTimer<'_>) -> bool) -> Option<Timer> {
    let before = |&n: &usize| {
        PENDING.with_borrow(|p| p.by_hash.range((hash, p.written)..(hash, n)).next_back().map(|&(_, n)| n))
    };
    std::iter::successors(before(&usize::MAX), before)
        .find_map(|n| read(n, |timer| is_wanted(timer).then(|| timer.to_timer())))
}

/// Returns the timer that the commit will leave under this key.
pub fn find(tenant: TenantId, queue: &str, key: &str) -> Option<Timer> {
    newest(hash((tenant, queue, key)), |timer| (timer.tenant, timer.queue, timer.key) == (tenant, queue, Some(key)))
}

/// Returns the unwritten timer with this message id, or the one that will replace it.
pub fn find_message(tenant: TenantId, queue: &str, message_id: MessageId) -> Option<Timer> {
    let is_wanted = |timer: &NewTimer<'_>| (timer.tenant, timer.queue, timer.message_id) == (tenant, queue, message_id);
    find(tenant, queue, &newest(hash(message_id), is_wanted)?.key)
}

pub fn is_empty() -> bool {
    PENDING.with_borrow(|p| p.written == p.entries.len())
}

/// Must be called before the timer with this key is deleted.
pub fn write_for_key(tenant: TenantId, queue: &str, key: &str) {
    if !is_empty() && (find(tenant, queue, key).is_some() || timer::exists_now(&Tables::default(), tenant, queue, key))
    {
        write_all();
    }
}

/// Must be called before the timer with this message id is changed.
pub fn write_for_message(tenant: TenantId, queue: &str, message_id: MessageId) {
    if !is_empty()
        && (find_message(tenant, queue, message_id).is_some() || timer::has_message(tenant, queue, message_id))
    {
        write_all();
    }
}

/// Writes the timers by tenant, queue and key. Those with the same key replace each other in the order of their pushes.
pub fn write_all() {
    if is_empty() {
        return;
    }
    let unwritten = PENDING.with_borrow_mut(|p| {
        p.note_savepoint();
        std::mem::replace(&mut p.written, p.entries.len())..p.entries.len()
    });
    let (mut sorter, memory) = (Sorter::new(), TemporaryContext::new());
    for n in unwritten {
        read(n, |timer| {
            // Names and keys have no NUL.
            let (queue, key) = (timer.queue.as_bytes(), timer.key.unwrap_or_default().as_bytes());
            sorter.add(&[&timer.tenant.to_be_bytes()[..], queue, &[0], key, &[0], &n.to_be_bytes()].concat());
        });
    }
    let (mut key, mut entries) = (Vec::new(), Vec::new());
    let Ok(()) = sorter.each::<Infallible>(|sorted| {
        let Some((next_key, &n)) = sorted.split_last_chunk() else { return Ok(()) };
        if next_key != key {
            write_key(&std::mem::take(&mut entries), &memory);
            next_key.clone_into(&mut key);
        }
        out_of_memory::reserve(|| entries.try_reserve(1));
        entries.push(usize::from_be_bytes(n));
        Ok(())
    });
    write_key(&entries, &memory);
}

/// Writes only the first and the last timer of a key. PostgreSQL cannot prune a transaction's own row versions, so each
/// further write would pass all earlier ones.
fn write_key(entries: &[usize], memory: &TemporaryContext) {
    let [first, later @ ..] = entries else { return };
    memory.run(|| read(*first, timer::put));
    let [between @ .., last] = later else { return };
    read(*last, |last| {
        let Some(series) = memory.run(|| timer::put(last)) else { return };
        for &n in between {
            memory.run(|| timer::note_replacement(read(n, |replaced| replaced.message_id), last, series));
        }
    });
}

/// After the release of a savepoint, treats its timers like those of the enclosing transaction or savepoint.
pub fn keep(level: i32) {
    PENDING.with_borrow_mut(|p| {
        let (released, outer) = (p.savepoints.pop_if(|last| last.level >= level), level - 1);
        if outer > 1 && p.savepoints.last().is_none_or(|last| last.level < outer) {
            p.savepoints.extend(released.map(|released| Savepoint { level: outer, ..released }));
        }
    });
}

/// After a rollback to a savepoint, discards the later timers. Earlier ones that were written since are pending again.
pub fn discard(level: i32) {
    PENDING.with_borrow_mut(|p| {
        let Some(Savepoint { entries, written, .. }) = p.savepoints.pop_if(|last| last.level >= level) else { return };
        p.written = written;
        p.log.truncate(p.start_of(entries));
        for (n, entry) in (entries..).zip(p.entries.drain(entries..)) {
            for hash in entry.hashes {
                p.by_hash.remove(&(hash, n));
            }
        }
    });
}

/// Deletes the temporary file. Must be called before a commit.
pub fn close() {
    PENDING.with_borrow_mut(|p| p.log.close());
    clear();
}

/// Forgets the timers when the transaction ends.
pub fn clear() {
    PENDING.with_borrow_mut(|p| {
        if p.entries.capacity() > 0 {
            p.log.forget();
            (p.entries, p.by_hash, p.written, p.savepoints) = Default::default();
        }
    });
}
