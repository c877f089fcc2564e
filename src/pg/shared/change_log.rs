//! The change log: a ring buffer in shared memory that lists the most recently changed queues. The sidecar (queen's
//! HTTP server) reads the change log to learn which queues may have new messages.
//!
//! A commit writes one numbered entry to the change log for each queue that the transaction has changed. Sessions write
//! and read the change log without locks. If change log entries are overwritten before a reader gets to them, the
//! reader reports that any queue may have changed.
//!
//! The diagram shows the ring buffer while its second pass (lap 2) overwrites the first (lap 1). In the diagram, `db`
//! is a database's oid, and `next` is the number of the next entry to write:
//!
//! ```text
//!        lap 2                lap 1
//! [ db │ qid ][ db │ qid ]▲[ db │ qid ][ db │ qid ]     entry of number n: place n % ENTRIES, lap 1 + n / ENTRIES
//!                         └ next
//! ```
//!
//! Each entry records in both of its 64-bit words how often the ring buffer has wrapped around, so that readers detect
//! half-written and overwritten entries. Commits write nothing to the log of changed queues until the first session has
//! started to read it.

use crate::pg::process::latch::{backends, my_slot, set_latch, wait_latch};
use crate::pg::process::{database, interrupts};
use crate::pg::shared::area::Shared;
use queen_core::types::QueueNo;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};

const ENTRIES: u64 = 8192;
/// Length of the array that counts the sessions that sleep until a queue changes. Sessions that wait for a queue to
/// change are counted per database oid modulo `COUNTERS`, so several databases may share a counter.
const COUNTERS: usize = 64;
/// Number of bits for a queue's id in an entry of the change log. Queue ids come from a sequence, whose values do not
/// reach 2^48 in practice.
const QID_BITS: u32 = 48;
/// Stands for "any queue" in the change log, if a queue's id does not fit into [`QID_BITS`] bits.
const ANY_QUEUE: u64 = 0;
/// How long a reader of the change log waits for an entry that another session is still writing, in milliseconds.
const UNWRITTEN_ENTRY_TIMEOUT_MS: usize = 200;
/// Maximum time that a reader of the change log sleeps, in milliseconds. Readers of the change log must wake regularly,
/// because changes in other databases can overwrite log entries that a sleeping reader has not read yet.
const MAX_SLEEP_MS: i64 = 1000;
/// Maximum sleep of `queen.wait_changes` when there is no shared memory, in milliseconds.
const POLL_MS: i64 = 50;

/// An entry of the change log: a queue that has changed. A change log entry has two 64-bit words, for the database's
/// oid and the queue's id, whose spare 32 and 16 bits count how often the ring buffer has wrapped around.
#[derive(Default)]
struct Entry(AtomicU64, AtomicU64);

pub(in crate::pg) struct Log {
    /// A random number that is chosen when PostgreSQL starts and is copied into each reader's [`LogOffset`], so that
    /// change log positions from before a restart can be refused.
    server: u64,
    next: AtomicU64,
    /// Whether any session has read the log of changed queues since PostgreSQL started.
    has_readers: AtomicBool,
    /// Counters of the sessions that wait for a queue to change (see [`COUNTERS`]), which may be too high, but never
    /// too low.
    sleeping: [AtomicU32; COUNTERS],
    entries: [Entry; ENTRIES as usize],
}

impl Default for Log {
    fn default() -> Self {
        Self {
            server: uuid::Uuid::new_v4().as_u128() as u64,
            next: 0.into(),
            has_readers: false.into(),
            sleeping: std::array::from_fn(|_| 0.into()),
            entries: std::array::from_fn(|_| Entry::default()),
        }
    }
}

pub(in crate::pg) static LOG: Shared<Log> = Shared::new(c"queen changes", || 1);
/// For each backend, the oid of the database whose changes it waits for, or 0 if it is not waiting.
pub(in crate::pg) static ASLEEP: Shared<AtomicU32> = Shared::new(c"queen readers of changes", backends);

fn counter(s: &Log, database: u32) -> &AtomicU32 {
    &s.sleeping[database as usize % COUNTERS]
}

/// Encodes a change log entry as two 64-bit words.
fn words(number: u64, database: u32, qid: u64) -> (u64, u64) {
    let lap = number / ENTRIES + 1;
    (lap << 32 | u64::from(database), lap << QID_BITS | qid)
}

/// Adds the queues that a transaction has changed to the change log, and wakes the sessions that wait for changes. A
/// transaction's changes must be logged only after its commit, when other sessions can see them.
pub(in crate::pg) fn record(queues: impl ExactSizeIterator<Item = QueueNo>) {
    let Some(s) = LOG.get(0).filter(|s| queues.len() > 0 && s.has_readers.load(SeqCst)) else { return };
    let (database, n) = (database::current().to_u32(), queues.len() as u64);
    let first = s.next.fetch_add(n, SeqCst);
    for (number, qid) in (first..).zip(queues) {
        let qid = u64::try_from(qid.raw()).ok().filter(|q| q >> QID_BITS == 0).unwrap_or(ANY_QUEUE);
        let (one, two) = words(number, database, qid);
        let entry = &s.entries[(number % ENTRIES) as usize];
        entry.0.store(one, SeqCst);
        entry.1.store(two, SeqCst);
    }
    // Whenever another quarter of the ring buffer has been written, wake the readers in all databases, so that they
    // catch up before entries are overwritten.
    let quarter = |number: u64| number / (ENTRIES / 4);
    if quarter(first) != quarter(first + n) {
        wake(s, |_| true);
    } else if counter(s, database).load(SeqCst) > 0 {
        wake(s, |listens| listens == database);
    }
}

/// Wakes the sleeping readers of the change log in all databases whose oid the predicate `wanted` accepts.
fn wake(s: &Log, wanted: impl Fn(u32) -> bool) {
    for (n, flag) in ASLEEP.all().iter().enumerate() {
        let database = flag.load(SeqCst);
        if database != 0 && wanted(database) && flag.compare_exchange(database, 0, SeqCst, SeqCst).is_ok() {
            counter(s, database).fetch_sub(1, SeqCst);
            set_latch(n);
        }
    }
}

pub enum Changes {
    Queues(Vec<QueueNo>),
    /// Any queue may have changed, because the reader could not read all entries of the change log.
    AnyQueue,
}

/// A reader's position in the log of changed queues, or `None` if there is no shared memory.
pub struct LogOffset(Option<(u64, u64)>);

impl LogOffset {
    /// Returns the position after the last entry of the change log. A query that starts after this function returns
    /// sees every change logged before the returned position.
    pub fn end() -> LogOffset {
        LogOffset(LOG.get(0).map(|s| {
            s.has_readers.store(true, SeqCst);
            (s.server, s.next.load(SeqCst))
        }))
    }

    /// Parses the result of [`LogOffset::text`]. Returns `None` if `text` is not a valid change log position, or dates
    /// from before PostgreSQL's last restart.
    pub fn parse(text: &str) -> Option<LogOffset> {
        let Some(s) = LOG.get(0) else { return (text == LogOffset(None).text()).then_some(LogOffset(None)) };
        let (server, number) = text.split_once('-')?;
        let (server, number) = (u64::from_str_radix(server, 16).ok()?, number.parse().ok()?);
        let known = server == s.server && s.has_readers.load(SeqCst) && number <= s.next.load(SeqCst);
        known.then_some(LogOffset(Some((server, number))))
    }

    /// Returns this change log position as text, which the client passes to its next call of `queen.wait_changes`.
    pub fn text(&self) -> String {
        self.0.map_or_else(|| "none".to_owned(), |(server, number)| format!("{server:016x}-{number}"))
    }

    /// Returns `true` if the change log is unavailable because there is no shared memory.
    pub fn is_without_changes(&self) -> bool {
        self.0.is_none()
    }

    /// Returns at most `limit` queues that have changed after this position in the change log, and moves the position
    /// forward.
    pub fn read(&mut self, limit: usize) -> Changes {
        let mut queues: Vec<QueueNo> = Vec::new();
        let (Some(s), Some((_, number))) = (LOG.get(0), &mut self.0) else { return Changes::Queues(queues) };
        let (database, mut known) = (database::current().to_u32(), std::collections::HashSet::new());
        let mut wait_ms = UNWRITTEN_ENTRY_TIMEOUT_MS;
        while *number < s.next.load(SeqCst) {
            let entry = &s.entries[(*number % ENTRIES) as usize];
            let (one, two) = (entry.0.load(SeqCst), entry.1.load(SeqCst));
            let (of, qid) = (one as u32, two & ((1 << QID_BITS) - 1));
            if (one, two) != words(*number, of, qid) {
                // Another session is still writing this entry of the change log, or has overwritten it. Return any
                // changed queues found so far, and let the next call retry the log entry that could not be read.
                if !queues.is_empty() {
                    break;
                }
                let overrun = s.next.load(SeqCst) - *number > ENTRIES;
                if overrun || wait_ms == 0 {
                    *self = LogOffset::end();
                    return Changes::AnyQueue;
                }
                wait_ms -= 1;
                wait_latch(1);
                interrupts::check();
                continue;
            }
            if of == database {
                if qid == ANY_QUEUE {
                    *self = LogOffset::end();
                    return Changes::AnyQueue;
                }
                if !known.contains(&qid) {
                    if queues.len() == limit {
                        break;
                    }
                    known.insert(qid);
                    queues.push(QueueNo::new(qid as i64));
                }
            }
            *number += 1;
        }
        Changes::Queues(queues)
    }

    /// Sleeps until the change log has an entry after this position, or for at most `timeout_ms` milliseconds. Spurious
    /// wake-ups are possible.
    pub fn sleep(&self, timeout_ms: i64) {
        let (Some(s), Some((_, number)), Some(_)) = (LOG.get(0), self.0, flag()) else {
            wait_latch(timeout_ms.clamp(1, POLL_MS));
            interrupts::check();
            return;
        };
        // Register as a sleeping reader before checking for new entries, so that no wake-up is lost.
        let sleeping = SleepingReader::register(s);
        if s.next.load(SeqCst) == number {
            wait_latch(timeout_ms.clamp(1, MAX_SLEEP_MS));
        }
        // Unregister this reader before checking for interrupts, because an interrupt may end the process without
        // running destructors.
        drop(sleeping);
        interrupts::check();
    }
}

/// Returns the word in shared memory that says for which database's changes this backend is waiting.
fn flag() -> Option<&'static AtomicU32> {
    ASLEEP.get(my_slot())
}

/// Keeps this backend registered as waiting for a queue to change until the value is dropped.
struct SleepingReader;

impl SleepingReader {
    fn register(s: &Log) -> SleepingReader {
        let database = database::current().to_u32();
        // Count this reader before marking it as asleep, because commits skip the wake-up if they count no sleepers.
        counter(s, database).fetch_add(1, SeqCst);
        if let Some(flag) = flag() {
            flag.store(database, SeqCst);
        }
        SleepingReader
    }
}

impl Drop for SleepingReader {
    /// Unregisters this sleeping reader, unless the session that woke it has already done so.
    fn drop(&mut self) {
        if let (Some(s), Some(flag)) = (LOG.get(0), flag()) {
            let database = flag.swap(0, SeqCst);
            if database != 0 {
                counter(s, database).fetch_sub(1, SeqCst);
            }
        }
    }
}
