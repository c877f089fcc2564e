//! The schedule of background workers: a table in shared memory with the time at which each database needs its next
//! worker. The launcher, a process that starts queen's background workers, reads in shared memory when each database
//! needs one. Background workers update the time at which their database next has work, and so do sessions when they
//! commit work for a later time, such as a timer.

use crate::pg::process::latch::{my_slot, set_latch};
use crate::pg::process::{clock, database};
use crate::pg::shared::area::Shared;
use crate::pg::shared::atomic_time::AtomicTimestamp;
use pgrx::pg_sys::Oid;
use queen_core::types::{Micros, Timestamp};
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

/// Maximum time until the next background worker starts in a database that has the extension.
pub const LONGEST: Duration = Duration::from_secs(30);
/// Time until a database gets another worker after one was ended or has failed. It doubles up to [`LONGEST`].
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// Interval at which a background worker checks a database in which queen is not installed. In a database without the
/// extension, a background worker only checks whether the extension was installed.
const WITHOUT_EXTENSION: Duration = Duration::from_secs(3600);
/// A time that never comes, stored in unused entries of the schedule of background workers so that they start no
/// worker.
const NEVER: Timestamp = Timestamp::MAX;
/// Maximum number of databases that get background workers. In databases without a background worker, queen's HTTP
/// server or a call of `queen.maintain()` must run maintenance tasks, such as deleting old messages.
const MAX_DATABASES: usize = 1024;

pub(in crate::pg) struct Entry {
    /// Oid of the database, or 0 if this entry of the schedule of background workers is free.
    database: AtomicU32,
    /// Time at which the database needs its next background worker.
    due_at: AtomicTimestamp,
    /// The same time without housekeeping, for which nobody waits.
    urgent_at: AtomicTimestamp,
    /// 1 + the index of the database's latest worker in PostgreSQL's array of processes, or 0 if no worker has run yet.
    worker: AtomicU32,
    /// How many workers have started since one has finished a round, and at least 1 during a round.
    unfinished: AtomicU32,
}

#[derive(Default)]
pub(in crate::pg) struct Launcher {
    /// 1 + the index, in PostgreSQL's array of processes, of the process that launches queen's workers, or 0 if it has
    /// not started yet.
    launcher: AtomicU32,
    /// Whether the launcher has work, but cannot start any worker because all `max_worker_processes` are in use.
    lacks_worker_slot: AtomicBool,
    /// Whether a database is due, but must wait until another one's worker has ended.
    is_slot_wanted: AtomicBool,
}

pub(in crate::pg) static LAUNCHER: Shared<Launcher> = Shared::new(c"queen launcher", || 1);
pub(in crate::pg) static ENTRIES: Shared<Entry> = Shared::new(c"queen schedule", || MAX_DATABASES);

thread_local! {
    /// Whether this session has added its database to the schedule of background workers.
    static IS_KNOWN: Cell<bool> = const { Cell::new(false) };
}

impl Default for Entry {
    fn default() -> Self {
        Self {
            database: 0.into(),
            due_at: AtomicTimestamp::new(NEVER),
            urgent_at: AtomicTimestamp::new(NEVER),
            worker: 0.into(),
            unfinished: 0.into(),
        }
    }
}

impl Entry {
    fn set(&self, due_at: Timestamp) {
        self.urgent_at.store(NEVER, SeqCst);
        self.due_at.store(due_at, SeqCst);
    }
}

/// Returns the entry of a database in the schedule of background workers, and adds an entry if the database has none
/// yet. Returns `None` if the library is not preloaded, or if the schedule of background workers has no free entry.
fn entry(database: Oid) -> Option<&'static Entry> {
    let database = database.to_u32();
    let entries = ENTRIES.all();
    let known = entries.iter().find(|e| e.database.load(SeqCst) == database);
    known.or_else(|| {
        entries.iter().find(|e| match e.database.compare_exchange(0, database, SeqCst, SeqCst) {
            Ok(_) => true,
            // If another session has just added this database to the schedule of background workers, use that entry,
            // because a second one would make queen start workers endlessly.
            Err(other) => other == database,
        })
    })
}

fn micros(wait: Duration) -> Micros {
    Micros::from(wait).min(Micros::MAX / 2)
}

/// Records that this process is the launcher of background workers, so that [`bring_forward`] can wake it.
pub fn announce_launcher() {
    if let Some(s) = LAUNCHER.get(0) {
        s.launcher.store(my_slot() as u32 + 1, SeqCst);
    }
}

/// Records that the calling process is the background worker of this database, so that [`bring_forward`] can wake it.
pub fn announce_worker(database: Oid) {
    if let Some(entry) = entry(database) {
        entry.worker.store(my_slot() as u32 + 1, SeqCst);
    }
}

/// Returns whether the launcher of background workers has started, which requires queen in `shared_preload_libraries`.
pub fn has_launcher() -> bool {
    LAUNCHER.get(0).is_some_and(|s| s.launcher.load(SeqCst) != 0)
}

/// Returns whether the launcher starts workers in the current database. Needs a transaction.
pub fn serves_this_database() -> bool {
    has_launcher() && !database::is_template() && entry(database::current()).is_some()
}

/// Asks one of the workers in these databases to end soon, or takes that back if there are none.
pub fn want_slot_of(databases: &[Oid]) {
    let Some(s) = LAUNCHER.get(0) else { return };
    s.is_slot_wanted.store(!databases.is_empty(), SeqCst);
    databases.iter().filter_map(|&database| entry(database)).for_each(|entry| wake(&entry.worker));
}

/// Returns whether the calling worker must end for another database. Only one worker gets that answer.
pub fn gives_up_slot() -> bool {
    LAUNCHER.get(0).is_some_and(|s| s.is_slot_wanted.swap(false, SeqCst))
}

fn wake(process: &AtomicU32) {
    // A background worker that changes the schedule must not set its own latch, or it would never sleep.
    if let Some(slot) = (process.load(SeqCst) as usize).checked_sub(1).filter(|&slot| slot != my_slot()) {
        set_latch(slot);
    }
}

pub fn set_lacks_worker_slot(lacks: bool) {
    if let Some(s) = LAUNCHER.get(0) {
        s.lacks_worker_slot.store(lacks, SeqCst);
    }
}

/// Returns whether work is due, but other processes occupy all `max_worker_processes`.
pub fn lacks_worker_slot() -> bool {
    LAUNCHER.get(0).is_some_and(|s| s.lacks_worker_slot.load(SeqCst))
}

/// Schedules the database's next background worker to start within the given duration. If a database now needs its
/// worker earlier than before, wakes the process that launches workers, and the database's running worker, if any.
pub fn bring_forward(database: Oid, wait: Duration, work: Work) {
    bring_forward_to(database, clock::now() + micros(wait), work);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Timers and replays.
    Urgent,
    Housekeeping,
}

fn bring_forward_to(database: Oid, at: Timestamp, work: Work) {
    let (Some(s), Some(entry)) = (LAUNCHER.get(0), entry(database)) else { return };
    if work == Work::Urgent {
        entry.urgent_at.fetch_min(at, SeqCst);
    }
    if entry.due_at.fetch_min(at, SeqCst) > at {
        wake(&s.launcher);
        wake(&entry.worker);
    }
}

/// Postpones the database's next worker by [`LONGEST`]. The launcher calls this when it has started one.
pub fn note_start(database: Oid) {
    if let Some(entry) = entry(database) {
        entry.unfinished.fetch_add(1, SeqCst);
    }
    postpone_by(database, LONGEST);
}

/// Postpones the database's next worker by [`LONGEST`], and runs a round of the calling worker, which brings it forward again.
pub fn in_round<T>(database: Oid, round: impl FnOnce() -> T) -> T {
    let unfinished = entry(database).map(|entry| &entry.unfinished);
    unfinished.inspect(|count| _ = count.fetch_max(1, SeqCst));
    // Afterwards, this could overwrite an earlier time that a session has requested meanwhile.
    postpone_by(database, LONGEST);
    let result = round();
    unfinished.inspect(|count| count.store(0, SeqCst));
    result
}

/// After a worker has ended, soon starts another one if it was cancelled or terminated, or has failed. It has then not said
/// when its work is due.
pub fn note_end(database: Oid) {
    if let Some(doublings) = entry(database).and_then(|entry| entry.unfinished.load(SeqCst).checked_sub(1)) {
        bring_forward(database, (FIRST_RETRY * 2u32.saturating_pow(doublings)).min(LONGEST), Work::Urgent);
    }
}

/// If queen is not installed in a database, lets a background worker check that database again in one hour.
pub fn postpone_without_extension(database: Oid) {
    postpone_by(database, WITHOUT_EXTENSION);
}

fn postpone_by(database: Oid, wait: Duration) {
    if let Some(entry) = entry(database) {
        entry.set(clock::now() + micros(wait));
    }
}

/// Removes a dropped database from the schedule of background workers.
pub fn forget(database: Oid) {
    if let Some(entry) = entry(database) {
        entry.set(NEVER);
        entry.database.store(0, SeqCst);
    }
}

/// Returns each known database and the time until it needs its next background worker, soonest first. Of those that are
/// due now, timers and replays come before housekeeping that is less than [`LONGEST`] late.
pub fn by_due_time() -> Vec<(Oid, Duration)> {
    let now = clock::now();
    let place = |entry: &Entry| {
        let due_at = entry.due_at.load(SeqCst);
        let rank = entry.urgent_at.load(SeqCst).min(due_at.saturating_add(micros(LONGEST)));
        (due_at.max(now), rank, entry.database.load(SeqCst))
    };
    let mut all: Vec<_> = ENTRIES.all().iter().map(place).filter(|place| place.2 != 0).collect();
    all.sort_unstable();
    all.into_iter()
        .map(|(at, _, database)| (Oid::from(database), Duration::from_micros((at - now).raw() as u64)))
        .collect()
}

/// After a commit, makes sure that a background worker starts in time for the work that the transaction has scheduled.
/// `due_at` is the time at which the committed transaction needs a worker, for example to push a scheduled message.
/// Each session adds its database to the schedule of background workers even if it has no work for them, because the
/// extension may have just been installed.
pub fn committed(due_at: Option<Timestamp>) {
    match due_at {
        Some(at) => bring_forward_to(database::current(), at, Work::Urgent),
        None if !IS_KNOWN.replace(true) => bring_forward(database::current(), LONGEST, Work::Housekeeping),
        None => {}
    }
}
