//! The only module that writes and deletes **delivery hints**: rows that tell a pop in which partition, and from when
//! on, a consumer group may find messages.
//!
//! **Invariant:** if a partition has messages for a group that can pop from any partition (a **registered** group), a
//! delivery hint leads the group to these messages. Without a delivery hint, only pops that name the partition find its
//! messages. An unnecessary delivery hint only costs a pop one lookup. When in doubt, code must write or keep a
//! delivery hint.
//!
//! - An append writes a delivery hint only if the group had caught up in the partition, because otherwise a hint
//!   already exists.
//! - While a partition is leased or waits for a retry, the group has a hint that is due when that ends, or earlier.
//! - Without a lease or retry pause, the group has a hint whenever it has unread messages, even uncommitted ones.
//! - A pop that leases messages usually keeps the delivery hint that it followed, and stores the hint's time in the
//!   cursor (`hint_at`). A transaction must lock a cursor before it postpones or deletes that cursor's delivery hint.
//! - A **sweep hint** makes pops check the queue's partitions one by one, starting after a given partition.
//!
//! An append and an acknowledgment of the partition's last message may run at the same time, without waiting for each
//! other. Appends and acknowledgments both write first, and then read each other's rows, including uncommitted ones.
//! When an append races with an acknowledgment, at least one of them therefore sees that a delivery hint is needed.

use crate::pg::clock;
use crate::pg::index_scan::Visibility;
use crate::pg::table::Tables;
use crate::tables::cursor::{self, Cursor};
use crate::tables::delivery;
use crate::tables::delivery_hint::{self, DueHint, Hint};
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::segment;
use crate::tables::subscription::{self, Subscription};

/// The queue option `windowBuffer` delays messages, so that pops deliver many of them together. The `windowBuffer`
/// delay ends early once this many messages are waiting in a partition.
pub const WINDOW_FULL: i32 = 100;
/// Time for which pops skip a partition after they have found a damaged segment there, in microseconds.
const DAMAGED_RETRY_INTERVAL: i64 = 60_000_000;
/// Age at which a pop replaces a delivery hint instead of reusing it, in microseconds. An old delivery hint slows pops
/// down, because they scan all hints after it, including deleted ones that VACUUM cannot remove yet.
const MAX_HINT_AGE: i64 = 1_000_000;
/// Maximum number of leased partitions that a pop skips without postponing their delivery hints. After skipping this
/// many, a pop postpones the hint of each further leased partition until the lease ends.
pub const MAX_SKIPPED: usize = 8;

/// Returns the earliest time at which the messages of a segment can be delivered. `created_at` is the time at which the
/// segment was stored. In a queue without a delay, messages are due now even if `created_at` is in the future because
/// the clock was set back.
pub fn due_at(queue: &Queue, created_at: i64) -> i64 {
    let delay = i64::from(queue.options.delayed_processing.max(queue.options.window_buffer));
    if delay > 0 { created_at + delay * 1_000_000 } else { created_at.min(clock::now()) }
}

pub struct Appended {
    pub before: segment::Tail,
    pub end: i64,
    pub created_at: i64,
}

/// Writes a delivery hint for appended messages, unless the group already has a hint for this partition.
pub fn add_for_append(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    appended: &Appended,
) {
    let Appended { before, end, created_at } = *appended;
    let of_parallel = if is_parallel(queue, partition, group) {
        parallel_cursor::may_be_drained(tables, group.gid, partition.pid, before.offset)
    } else {
        None
    };
    let idle = of_parallel
        .or_else(|| cursor::may_be_drained(tables, group.gid, partition.pid, before.offset))
        // If the group has no cursor yet, only the first append after the group's start time must write a delivery
        // hint. If the clock was set back, always write a delivery hint, because timestamps no longer show which append
        // was the first.
        .unwrap_or_else(|| before.written_at.is_none_or(|at| at < group.start_at) || created_at > clock::now());
    // If retention has emptied the partition, always write a delivery hint, because a pop may have deleted the previous
    // one.
    let retains = queue.options.retention_enabled || queue.options.max_wait_time_seconds > 0;
    let idle = idle || (retains && segment::trimmed(tables, partition.pid) >= before.offset);
    if idle {
        delivery_hint::insert(tables, group.gid, due_at(queue, created_at), partition.pid);
    }
    if queue.options.window_buffer > 0 {
        let committed = cursor::newest(tables, group.gid, partition.pid).map_or(-1, |c| c.committed);
        let full = i64::from(WINDOW_FULL);
        if before.offset - committed < full && end - committed >= full {
            delivery_hint::insert(tables, group.gid, clock::now(), partition.pid);
        }
    }
}

/// Writes a delivery hint if any messages follow the cursor, even uncommitted ones. The caller has checked that the
/// cursor has neither a lease nor a retry pause.
pub fn add_for_rest(tables: &Tables, cursor: &Cursor) {
    if has_rest(tables, cursor) {
        delivery_hint::insert(tables, cursor.gid, clock::now(), cursor.pid);
    }
}

/// Stores a group's changed cursor. Also updates the delivery hint if the cursor's lease or retry pause has changed.
pub fn replace_cursor(tables: &Tables, before: &Cursor, after: &Cursor, group: &Subscription) {
    cursor::replace(tables, after);
    if group.registered && (before.lease != after.lease || before.not_before != after.not_before) {
        move_to_cursor(tables, before.hinted_at(), after);
    }
}

/// Stores the group's cursor after a pop has claimed messages from the partition that the hint `due` points to. Usually
/// keeps the delivery hint `due` for the next pop. If it is the turn of other waiting partitions, gives the hint the
/// current time, so that pops read them first.
pub fn replace_claimed_cursor(tables: &Tables, cursor: &mut Cursor, due: &DueHint) {
    let hint = &due.hint;
    // Date a new hint after all hints that this pop reads, even if the clock was set back, or the pop would read the
    // new hint, too.
    let now = clock::now().max(due.visited_until + 1);
    // Check that the delivery hint still exists, because another pop may have moved or deleted it before the cursor was
    // locked.
    let stays = (!due.others_wait || keeps_turn(tables, cursor, due))
        && now - hint.due_at < MAX_HINT_AGE
        && delivery_hint::find(tables, cursor.gid, hint.due_at, cursor.pid).is_some();
    let former = cursor.hint_at.replace(if stays { hint.due_at } else { now });
    cursor::replace(tables, cursor);
    if let Some(time) = former.filter(|&time| time != hint.due_at) {
        delivery_hint::delete_exact(tables, cursor.gid, time, cursor.pid);
    }
    let is_needed = cursor.lease.is_some() || has_rest(tables, cursor);
    if !is_needed || !stays {
        delivery_hint::delete(tables, hint);
    }
    if is_needed && !stays {
        delivery_hint::insert(tables, cursor.gid, now, cursor.pid);
    }
}

/// Updates a cursor's delivery hint after the caller has changed the cursor. Deletes the hint for the time
/// `former_end`, at which the previous lease or retry pause would have ended. Keeps the delivery hint at
/// `cursor.hint_at` until the group has caught up or must pause after a failure. If there is no delivery hint with the
/// time `cursor.hint_at`, writes a new one if the group needs it.
pub fn move_to_cursor(tables: &Tables, former_end: Option<i64>, cursor: &Cursor) {
    let Some(hint) = cursor.hint_at.and_then(|time| delivery_hint::find(tables, cursor.gid, time, cursor.pid)) else {
        return move_to(tables, former_end, cursor, cursor.hinted_at());
    };
    if let Some(time) = former_end {
        delivery_hint::delete_exact(tables, cursor.gid, time, cursor.pid);
    }
    if cursor.not_before.is_some() || (cursor.lease.is_none() && !has_rest(tables, cursor)) {
        delivery_hint::delete(tables, &hint);
    }
    if let Some(pause_end) = cursor.not_before {
        delivery_hint::insert(tables, cursor.gid, pause_end, cursor.pid);
    }
}

/// Minimum backlog, in messages, at which pops stay with an ordered partition for [`MESSAGES_PER_TURN`] messages.
const LONG_BACKLOG: i64 = 100;
/// Number of messages that pops take from a long backlog before they move on to the next partition. Moving the delivery
/// hint after each message would nearly double the WAL of a pop and its acknowledgment.
const MESSAGES_PER_TURN: i64 = 16;

/// Returns whether a partition keeps its place among the waiting partitions after a pop has leased its messages.
fn keeps_turn(tables: &Tables, cursor: &Cursor, due: &DueHint) -> bool {
    let Some(lease) = &cursor.lease else { return false };
    let left = segment::tail(tables, cursor.pid, Visibility::CommittedNow).offset - lease.batch_end;
    let turn_after = |offset: i64| (offset + 1) / MESSAGES_PER_TURN;
    // Pops stay only with the longest-waiting partition, because all other pops must skip it while it is leased. After
    // a redelivery, pops move on, so that a message that keeps failing does not hold up the other partitions.
    let has_long_turn = due.is_oldest && left >= LONG_BACKLOG && cursor.deliveries.attempts() <= 1;
    left <= 0 || (has_long_turn && turn_after(cursor.committed) == turn_after(lease.batch_end))
}

/// Returns whether messages, committed or not, follow the cursor. May also return `true` for messages that were rolled
/// back, which only costs an unnecessary delivery hint.
fn has_rest(tables: &Tables, cursor: &Cursor) -> bool {
    segment::has_seen_after(cursor.pid, cursor.committed)
        || segment::tail(tables, cursor.pid, Visibility::IncludingUncommitted).offset > cursor.committed
}

/// Moves a group's delivery hint for a partition to `time`, because the next message there is delayed until `time`.
pub fn move_to_delay(tables: &Tables, former_end: Option<i64>, cursor: &Cursor, time: i64) {
    move_to(tables, former_end, cursor, Some(time));
}

fn move_to(tables: &Tables, former_end: Option<i64>, cursor: &Cursor, next: Option<i64>) {
    if let Some(time) = former_end {
        delivery_hint::delete_exact(tables, cursor.gid, time, cursor.pid);
    }
    match next {
        Some(time) => delivery_hint::insert(tables, cursor.gid, time, cursor.pid),
        None => add_for_rest(tables, cursor),
    }
}

/// Deletes a delivery hint whose messages a pop has found in another way, for example by partition name. `written_at`
/// is the time at which the oldest claimed message was stored.
pub fn remove_for_found_messages(tables: &Tables, queue: &Queue, cursor: &Cursor, written_at: i64) {
    delivery_hint::delete_exact(tables, cursor.gid, due_at(queue, written_at), cursor.pid);
}

/// How a pop treats the delivery hint of a partition that is already leased.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfLeased {
    /// The pop leaves the delivery hint unchanged, and continues with the group's next one.
    Skip,
    /// The pop sets the time of the delivery hint to the end of the lease.
    MoveHint,
}

/// Decides whether a pop skips or postpones a delivery hint if it finds the hint's partition leased. `skipped` is the
/// number of leased partitions that the pop has already skipped.
pub fn if_leased(hint: &Hint, skipped: usize) -> IfLeased {
    let is_old = clock::now() - hint.due_at > MAX_HINT_AGE;
    if skipped < MAX_SKIPPED && !is_old { IfLeased::Skip } else { IfLeased::MoveHint }
}

/// Deletes a delivery hint that a pop has followed. The caller has checked that no message still needs this delivery
/// hint.
pub fn remove_followed(tables: &Tables, hint: &Hint) {
    delivery_hint::delete(tables, hint);
}

/// Moves a delivery hint to the time at which the partition's messages can be delivered. Returns `false` if another
/// transaction has locked or deleted the delivery hint.
pub fn postpone(tables: &Tables, gid: i64, hint: &Hint, time: i64) -> bool {
    let taken = delivery_hint::delete(tables, hint);
    if taken {
        // Delete any delivery hint with the same partition and time first, to avoid a duplicate.
        delivery_hint::delete_exact(tables, gid, time, hint.pid);
        delivery_hint::insert(tables, gid, time, hint.pid);
    }
    taken
}

/// Postpones the delivery hint for a partition with a damaged segment, so that pops read other partitions first.
/// Returns `false` if another transaction has locked or deleted the delivery hint.
pub fn postpone_damaged(tables: &Tables, gid: i64, hint: &Hint) -> bool {
    let taken = delivery_hint::delete(tables, hint);
    if taken {
        add_for_damaged(tables, gid, hint.pid);
    }
    taken
}

/// Writes a delivery hint so that pops try a partition with a damaged segment again later.
pub fn add_for_damaged(tables: &Tables, gid: i64, pid: i64) {
    delivery_hint::insert(tables, gid, clock::now() + DAMAGED_RETRY_INTERVAL, pid);
}

/// Writes a delivery hint for a partition that another transaction is creating. The partition's creator has written no
/// delivery hint if it appended its messages before the group existed.
pub fn add_for_new_partition(tables: &Tables, gid: i64, pid: i64) {
    delivery_hint::insert(tables, gid, clock::now(), pid);
}

/// Makes pops return to a partition in which messages were left, for example because the cursor was locked.
pub fn add_for_busy_partition(tables: &Tables, gid: i64, pid: i64) {
    delivery_hint::insert(tables, gid, clock::now(), pid);
}

/// Makes pops return to a partition whose only new messages were uncommitted.
pub fn add_for_open_append(tables: &Tables, gid: i64, pid: i64) {
    delivery_hint::insert(tables, gid, clock::now(), pid);
}

/// Makes pops return to a partition at `time`, when its messages can be delivered.
pub fn add_for_delay(tables: &Tables, gid: i64, pid: i64, time: i64) {
    delivery_hint::insert(tables, gid, time, pid);
}

/// [`add_for_delivery`] rounds times up to a multiple of this interval (in microseconds), so that many messages share
/// one delivery hint. Rounding can delay a redelivery by up to 100 milliseconds after the lease has ended.
const SHARED_HINT_INTERVAL: i64 = 100_000;

/// Ensures that a delivery hint exists for messages of a parallel partition that can be redelivered at `time`.
pub fn add_for_delivery(tables: &Tables, gid: i64, pid: i64, time: i64) {
    let time = (time.div_euclid(SHARED_HINT_INTERVAL) + 1) * SHARED_HINT_INTERVAL;
    if delivery_hint::find(tables, gid, time, pid).is_none() {
        delivery_hint::insert(tables, gid, time, pid);
    }
}

/// Writes hints for redelivering the messages of a parallel partition that the group has received but not finished. The
/// group may have no delivery hints yet, because pops that name a partition do not need them.
pub fn add_for_received(tables: &Tables, gid: i64, pid: i64) {
    for delivery in delivery::of_partition(tables, gid, pid) {
        add_for_delivery(tables, gid, pid, delivery.due_at);
    }
}

/// Writes a delivery hint for messages that can be redelivered at `time`, for example after a nack.
pub fn add_for_returned(tables: &Tables, gid: i64, pid: i64, time: i64) {
    delivery_hint::insert(tables, gid, time, pid);
}

/// Maximum time for which a group's pops try the same parallel partition first, in microseconds.
const TURN: i64 = 100_000;

/// Moves a delivery hint that is older than [`TURN`] to the current time, so that the next pops read other partitions
/// first.
pub fn end_turn(tables: &Tables, gid: i64, hint: &Hint) {
    let now = clock::now();
    if now - hint.due_at > TURN {
        postpone(tables, gid, hint, now);
    }
}

/// Deletes the hint that asks for a check of all partitions, because the caller is starting that check. If the caller
/// does not check all partitions, it must call [`continue_sweep`], so that the next pop checks the rest. Returns
/// `false` if another transaction is already checking the partitions.
pub fn take_sweep(tables: &Tables, sweep: &Hint) -> bool {
    delivery_hint::delete(tables, sweep)
}

/// Makes the group's next pop check the remaining partitions, starting after the partition `after`.
pub fn continue_sweep(tables: &Tables, gid: i64, after: i64) {
    delivery_hint::insert_sweep(tables, gid, after);
}

/// Makes a group check all partitions for existing messages once it can pop without naming a partition.
pub fn sweep_for_new_group(tables: &Tables, gid: i64) {
    delivery_hint::insert_sweep(tables, gid, 0);
}

/// Makes a resumed group check all partitions. Pausing or resuming replaces the group's row, so a concurrent append may
/// have missed the group and written no delivery hint.
pub fn sweep_for_resumed_group(tables: &Tables, gid: i64) {
    delivery_hint::insert_sweep(tables, gid, 0);
}

/// Makes a group check all partitions after its start position was moved back, because the older messages may have no
/// delivery hints.
pub fn sweep_for_new_start(tables: &Tables, gid: i64) {
    delivery_hint::insert_sweep(tables, gid, 0);
}

/// Makes each group check all partitions after the queue's delay was shortened, because the existing delivery hints are
/// now due too late.
pub fn sweep_for_shorter_delay(tables: &Tables, qid: i64) {
    for group in subscription::of_queue(tables, qid).iter().filter(|group| group.registered) {
        delivery_hint::insert_sweep(tables, group.gid, 0);
    }
}

pub fn remove_of_group(gid: i64) {
    delivery_hint::delete_of_group(gid);
}

/// Makes a group check all partitions when it starts over after its cursors and delivery hints were deleted.
pub fn sweep_for_restarted_group(tables: &Tables, gid: i64) {
    delivery_hint::insert_sweep(tables, gid, 0);
}

pub fn remove_of_queue(qid: i64) {
    delivery_hint::delete_of_queue(qid);
}

/// Deletes the delivery hints of groups and partitions that no longer exist.
pub fn remove_orphans() -> i64 {
    delivery_hint::delete_orphans()
}

/// Gives a group's old delivery hints the current time, so that the option `groupIdleSeconds` does not drop the group
/// as idle. Pops that name a partition call this function, because they use no hints and would let them grow old.
pub fn renew_for_active_group(tables: &Tables, queue: &Queue, gid: i64) {
    let idle_time = i64::from(queue.options.group_idle_seconds) * 1_000_000;
    if idle_time > 0 {
        let now = clock::now();
        for hint in delivery_hint::due_since(tables, gid, now - idle_time / 10) {
            postpone(tables, gid, &hint, clock::now());
        }
    }
}
