//! Lets one transaction store the messages that several sessions push to the same partition (a shared append).
//!
//! This serves partitions whose appends do not overlap. If a session finds the partition locked, it **offers** its
//! messages to other sessions: it writes them to shared memory. The session that locks the partition next takes the
//! messages of waiting pushes from shared memory, and writes them together with its own messages. One commit then
//! stores the messages of many producers, which would otherwise commit one after the other. A transaction that stores
//! the messages of concurrent pushes tells their sessions whether it has committed. Each session whose messages another
//! session has stored then waits until that commit is as durable as its own `synchronous_commit` demands.
//!
//! - If a session stores the messages of a concurrent push along with its own, it stores all of them or none.
//! - A transaction lets another session store its messages only if it has written nothing else, because it cannot roll
//!   back messages that the other session has committed.
//! - A transaction stores messages of other sessions only when it is about to commit. If a transaction rolls back after
//!   collecting the messages of concurrent pushes, each of these pushes stores its own messages.
//! - A session does not include in its commit the messages of sessions whose `synchronous_commit` is stricter than its
//!   own, because consumers could then see these messages while a crash can still lose them.
//! - Sessions pass messages to each other through shared memory, so `shared_preload_libraries` must contain queen.
//!   Without shared memory, every session waits for the partition's lock and stores its own messages.
//!
//! The states of the messages that one session offers for another session to store:
//!
//! ```text
//! FREE ──offer──► WAITING ──take──► TAKEN ──commit──► DONE ──► FREE
//!   ▲               │                 ├────abort────► RETURNED ─► FREE
//!   └───withdraw────┘                 └──terminate──► ABANDONED ─► FREE
//! ```
#![allow(unsafe_code)]

use super::commit_durability::{last_commit, level};
use super::database;
use super::latch::{backends, my_slot, set_latch, wait_latch};
use super::row::Lock;
use crate::pg::area::Shared;
use pgrx::pg_sys;
use std::cell::{Cell, UnsafeCell};
use std::sync::atomic::{AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering::SeqCst};

/// Maximum total size of the payloads that a push can hand to a concurrent push, to be stored in one commit, in bytes.
const MAX_OFFERED_BYTES: usize = 4048;
/// Maximum number of messages that a push can hand to a concurrent push, to be stored in one commit.
const MAX_OFFERED_MESSAGES: usize = 16;
const MAX_OFFERS_PER_APPEND: usize = 128;
/// How long a session waits for another session to store its messages before it falls back to storing them itself, in
/// milliseconds. Once a concurrent push has begun to store a session's messages, the session waits for it without a
/// timeout.
const OFFER_TIMEOUT_MS: i64 = 500;

const WAITING: u64 = 1;
const TAKEN: u64 = 2;
const DONE: u64 = 3;
const RETURNED: u64 = 4;
const ABANDONED: u64 = 5;
const STATE: u64 = 7;

/// The shared memory in which a session leaves its messages for another session to store. A session copies its messages
/// into its `Slot` before it sets the state `WAITING`, and other sessions read the `Slot` only after seeing that state.
#[derive(Default)]
pub(super) struct Slot {
    pid: AtomicI64,
    database: AtomicU32,
    /// The `synchronous_commit` of the session that pushed the messages.
    level: AtomicI32,
    offset: AtomicI64,
    /// The WAL position after the commit record of the transaction that has stored these messages.
    lsn: AtomicU64,
    messages: UnsafeCell<Messages>,
}

/// The messages of one transaction, in a form that fits into shared memory. Memory that is filled with zeros is a
/// valid, empty list of messages.
#[derive(Clone, Copy)]
pub struct Messages {
    count: usize,
    ids: [u128; MAX_OFFERED_MESSAGES],
    /// The payload of message `n` is `payloads[starts[n]..starts[n + 1]]`.
    starts: [usize; MAX_OFFERED_MESSAGES + 1],
    payloads: [u8; MAX_OFFERED_BYTES],
}

impl Messages {
    pub const EMPTY: Messages = Messages { count: 0, ids: [0; _], starts: [0; _], payloads: [0; _] };

    /// Adds a message, or returns `false` if that would exceed `MAX_OFFERED_MESSAGES` or `MAX_OFFERED_BYTES`.
    pub fn add(&mut self, id: u128, payload: &[u8]) -> bool {
        let start = self.starts[self.count];
        let end = start + payload.len();
        if self.count == MAX_OFFERED_MESSAGES || end > MAX_OFFERED_BYTES {
            return false;
        }
        self.payloads[start..end].copy_from_slice(payload);
        self.ids[self.count] = id;
        self.count += 1;
        self.starts[self.count] = end;
        true
    }

    /// Returns the id and the payload of each message.
    pub fn iter(&self) -> impl Iterator<Item = (u128, &[u8])> {
        (0..self.count).map(|n| (self.ids[n], &self.payloads[self.starts[n]..self.starts[n + 1]]))
    }
}

impl Default for Messages {
    fn default() -> Self {
        Self::EMPTY
    }
}

// SAFETY: the state in `HEADS` gives the cell to one process at a time.
unsafe impl Sync for Slot {}

/// The number of offers that nobody has taken.
pub(super) static WAITING_OFFERS: Shared<AtomicU32> = Shared::new(c"queen waiting offers", || 1);
/// For each backend, the state of its offer with the [`tag`] of the partition, or 0.
pub(super) static HEADS: Shared<AtomicU64> = Shared::new(c"queen states of offers", backends);
pub(super) static SLOTS: Shared<Slot> = Shared::new(c"queen shared appends", backends);

/// Returns a 61-bit hash of a partition's id, leaving the lowest 3 bits zero for the state of a push, such as
/// `WAITING`. Two partitions can have the same hash, so a waiting push also writes its partition's full id to shared
/// memory.
fn tag(pid: i64) -> u64 {
    (u64::from(database::current().to_u32()) << 32 ^ pid as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) & !STATE
}

pub enum Offer {
    /// Another session has stored the caller's messages in the partition, starting at `offset`, and its commit record
    /// ends at the WAL position `lsn`.
    Stored {
        offset: i64,
        lsn: u64,
    },
    /// The caller has acquired the partition's lock and must store its messages itself.
    Locked,
    Gone,
    /// The caller must wait for the partition's lock and then store its messages itself.
    Wait,
}

/// This session's messages, while they wait in shared memory for another session to store them. Dropping this guard
/// withdraws this session's messages, unless a concurrent push has begun to store them, so that a failed push is not
/// stored later.
struct PublishedOffer<'s> {
    waiting: &'s AtomicU32,
    head: &'s AtomicU64,
    tag: u64,
}

impl PublishedOffer<'_> {
    fn state(&self) -> u64 {
        self.head.load(SeqCst) & STATE
    }

    /// Withdraws this session's messages from shared memory, so that no other session can store them. Returns `false`
    /// if another session has already started to store this session's messages.
    fn withdraw(&self) -> bool {
        let withdrawn = self.head.compare_exchange(self.tag | WAITING, 0, SeqCst, SeqCst).is_ok();
        if withdrawn {
            self.waiting.fetch_sub(1, SeqCst);
        }
        withdrawn
    }

    /// Leaves taken messages to the session that has taken them, which then frees the slot.
    fn abandon(&self) -> bool {
        self.head.compare_exchange(self.tag | TAKEN, self.tag | ABANDONED, SeqCst, SeqCst).is_ok()
    }
}

impl Drop for PublishedOffer<'_> {
    fn drop(&mut self) {
        while self.head.load(SeqCst) != 0 && !self.withdraw() {
            match self.state() {
                // Another session has begun to store this session's messages, so wait until it commits or rolls back.
                TAKEN | WAITING => std::thread::yield_now(),
                _ => self.head.store(0, SeqCst),
            }
        }
    }
}

/// Leaves this session's messages in shared memory, so that the next session to lock the partition can store them, and
/// waits for the result. `try_lock` tries to lock the partition, but does not wait for the lock.
pub fn offer(pid: i64, messages: &Messages, mut try_lock: impl FnMut() -> Lock) -> Offer {
    let Some(waiting) = WAITING_OFFERS.get(0) else { return Offer::Wait };
    let (n, tag) = (my_slot(), tag(pid));
    // The slot may still have what an earlier process has abandoned.
    let Some(head) = HEADS.all().get(n).filter(|head| head.load(SeqCst) == 0) else { return Offer::Wait };
    let slot = &SLOTS.all()[n];
    // SAFETY: this backend has not published its `Slot` in shared memory yet, so no other backend reads or writes it.
    unsafe { *slot.messages.get() = *messages };
    slot.pid.store(pid, SeqCst);
    slot.database.store(database::current().to_u32(), SeqCst);
    slot.level.store(level(), SeqCst);
    head.store(tag | WAITING, SeqCst);
    waiting.fetch_add(1, SeqCst);
    let published = PublishedOffer { waiting, head, tag };
    let until = super::clock::steady() + OFFER_TIMEOUT_MS * 1000;
    let mut locked = false;
    loop {
        match published.state() {
            DONE => return Offer::Stored { offset: slot.offset.load(SeqCst), lsn: slot.lsn.load(SeqCst) },
            RETURNED => return if locked { Offer::Locked } else { Offer::Wait },
            // Another session is appending this session's messages along with its own, so wait for its commit. Ignore
            // query cancellation while a concurrent push stores this session's messages along with its own, because the
            // client would get an error although its messages are stored.
            TAKEN if locked => std::hint::spin_loop(),
            // SAFETY: `ProcDiePending` is a global variable of this process, which a signal handler may set.
            TAKEN if unsafe { (&raw const pg_sys::ProcDiePending).read_volatile() } != 0 && published.abandon() => {
                // As for a commit that waits for a standby, the client of a terminated session learns no outcome.
                let message = c"terminating connection due to administrator command";
                super::error::end_session(pgrx::PgSqlErrorCode::ERRCODE_ADMIN_SHUTDOWN, message, None)
            }
            TAKEN => wait_latch(10),
            // Keep trying to lock the partition, unless a concurrent push gets the lock first and stores this session's
            // messages along with its own. When a partition is unlocked, `wake_next` wakes one of the sessions that
            // wait for it. No wake-up is lost: if the partition was unlocked before this session began to wait,
            // `try_lock` succeeds.
            _ => match try_lock() {
                Lock::Held if published.withdraw() => return Offer::Locked,
                Lock::Held => locked = true,
                Lock::Gone if published.withdraw() => return Offer::Gone,
                Lock::Gone => {}
                // SAFETY: `InterruptPending` is a global variable of this process, which has only one thread.
                Lock::Busy if unsafe { pg_sys::InterruptPending } != 0 || super::clock::steady() > until => {
                    if published.withdraw() {
                        pgrx::check_for_interrupts!();
                        return Offer::Wait;
                    }
                }
                Lock::Busy => wait_latch(10),
            },
        }
    }
}

/// The messages of another session that this transaction is going to store.
pub struct Taken {
    slot: usize,
    pub messages: Messages,
}

thread_local! {
    /// The slots that this transaction has taken. They need no allocation, so they are given back even without memory.
    static TAKEN_SLOTS: [Cell<usize>; MAX_OFFERS_PER_APPEND] = const { [const { Cell::new(0) }; MAX_OFFERS_PER_APPEND] };
    static TAKEN_COUNT: Cell<usize> = const { Cell::new(0) };
}

/// Returns whether any message, in any partition, is waiting for another session to store it.
pub fn any() -> bool {
    WAITING_OFFERS.get(0).is_some_and(|waiting| waiting.load(SeqCst) > 0)
}

/// Takes over the messages that other sessions want to append to this partition. The caller's transaction must have
/// locked the partition, and must be about to commit.
pub fn take(pid: i64) -> Vec<Taken> {
    let Some(waiting) = WAITING_OFFERS.get(0) else { return Vec::new() };
    let mut taken = Vec::new();
    if waiting.load(SeqCst) == 0 {
        return taken;
    }
    let tag = tag(pid);
    for (n, head) in HEADS.all().iter().enumerate() {
        if TAKEN_COUNT.get() < MAX_OFFERS_PER_APPEND
            && head.compare_exchange(tag | WAITING, tag | TAKEN, SeqCst, SeqCst).is_ok()
        {
            let slot = &SLOTS.all()[n];
            let is_for_partition =
                slot.pid.load(SeqCst) == pid && slot.database.load(SeqCst) == database::current().to_u32();
            if !is_for_partition || slot.level.load(SeqCst) > level() {
                if head.compare_exchange(tag | TAKEN, tag | WAITING, SeqCst, SeqCst).is_err() {
                    waiting.fetch_sub(1, SeqCst);
                    head.store(0, SeqCst);
                }
                continue;
            }
            waiting.fetch_sub(1, SeqCst);
            TAKEN_SLOTS.with(|slots| slots[TAKEN_COUNT.replace(TAKEN_COUNT.get() + 1)].set(n));
            // SAFETY: a session copies its messages into its `Slot` before it sets the state `WAITING`, and does not
            // change the `Slot` while another session reads it (state `TAKEN`).
            taken.push(Taken { slot: n, messages: unsafe { *slot.messages.get() } });
        }
    }
    taken
}

impl Taken {
    /// Records the offset of the first message, for the session that has offered it.
    pub fn set_offset(&self, offset: i64) {
        SLOTS.all()[self.slot].offset.store(offset, SeqCst);
    }
}

/// Reports this transaction's commit or rollback to the sessions whose messages it has taken.
pub(super) fn finish(committed: bool) {
    for at in 0..TAKEN_COUNT.take() {
        let n = TAKEN_SLOTS.with(|slots| slots[at].get());
        SLOTS.all()[n].lsn.store(last_commit(), SeqCst);
        let outcome = if committed { DONE } else { RETURNED };
        let next = |head: u64| Some(if head & STATE == ABANDONED { 0 } else { head & !STATE | outcome });
        _ = HEADS.all()[n].fetch_update(SeqCst, SeqCst, next);
        set_latch(n);
    }
}

/// Wakes one waiting producer per partition, after the transaction that had locked these partitions has ended.
pub fn wake_next(partitions: &[i64]) {
    let Some(waiting) = WAITING_OFFERS.get(0) else { return };
    if waiting.load(SeqCst) == 0 {
        return;
    }
    for &pid in partitions {
        let waiting = tag(pid) | WAITING;
        if let Some(n) = HEADS.all().iter().position(|h| h.load(SeqCst) == waiting) {
            set_latch(n);
        }
    }
}
