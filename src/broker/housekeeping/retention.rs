//! Retention: deletes the oldest messages of a partition, once they have [expired](super::expiry) or are erased. Messages that
//! share a table row (a segment) are only deleted together.

use super::losses::Losses;
use crate::broker::outcomes::lookout::Lookout;
use crate::broker::outcomes::watch;
use crate::broker::position::progress::Readers;
use crate::broker::storage::late_ids;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::substitute;
use crate::tables::groups::subscription;
use crate::tables::housekeeping::maintenance_progress::Held;
use crate::tables::outcomes::group_offsets;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment::Head;
use crate::tables::storage::{changed_partition, overlap, segment, transaction_id};
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{Micros, Offset, Steady};

/// Number of segments that [`trim`] deletes between two looks at the clock.
const BATCH_SEGMENTS: usize = 1000;

#[derive(Default)]
pub struct Removed {
    pub segments: i64,
    pub messages: i64,
    pub partitions: i64,
    /// How long deleting them took, and a complete pass over many that are kept.
    pub took: Micros,
    /// Whether a partition's turn has ended before all its expired messages were deleted.
    pub has_left_some: bool,
    /// Whether it has stopped, because the disk had no room to record a deletion.
    pub lacked_room: bool,
    /// What groups have kept retention from deleting.
    pub held: Vec<Held>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EmptyPartition {
    Keep,
    /// Remove it, if [nothing needs it](super::empty_partitions).
    Drop,
}

pub(super) struct Rules<E, D, B> {
    pub is_expired: E,
    /// Returns how many of the first of these expired segments may go.
    pub deletable: D,
    pub before_deletion: B,
    /// How a flow counts a member that is deleted before it has ended.
    pub if_unfinished: Outcome,
}

/// Deletes all messages of a partition, and returns their number. The caller keeps appends and housekeeping out.
pub fn delete_all(tables: &Tables, queue: &Queue, partition: &Partition) -> i64 {
    let (groups, mut removed) = (subscription::of_queue(tables, queue.qid), Removed::default());
    let (readers, losses) = (Readers::of(tables, queue, partition, &groups), Losses::default());
    loop {
        let rules = Rules {
            is_expired: |_: &Head| true,
            deletable: <[Head]>::len,
            before_deletion: |deleted: &[Head]| {
                losses.judge_canaries(&readers, partition, deleted[0].base, deleted[deleted.len() - 1].end)
            },
            if_unfinished: Outcome::Cancelled,
        };
        let before = removed.messages;
        match trim(tables, queue, partition, rules, None, &mut removed) {
            Trimmed::WasEmpty => return before,
            // Another transaction is storing the outcome of a flow's member.
            _ if removed.messages == before => watch::before_erasure(queue),
            _ => {}
        }
        interrupts::check();
    }
}

pub(super) enum Trimmed {
    WasEmpty,
    /// This segment has not expired, and is the first that stays.
    UpTo(Head),
    Done,
    /// More segments may have expired.
    OutOfTime,
}

/// Deletes expired segments from the start of a partition, until none is left or the time `until` has passed.
pub(super) fn trim(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    rules: Rules<impl Fn(&Head) -> bool, impl FnMut(&[Head]) -> usize, impl FnMut(&[Head])>,
    until: Option<Steady>,
    removed: &mut Removed,
) -> Trimmed {
    let Rules { is_expired, mut deletable, mut before_deletion, if_unfinished } = rules;
    // Begin behind the rows that are deleted already, which the index keeps until vacuum.
    let first = segment::trimmed(tables, partition.pid) + 1;
    let mut oldest = None;
    segment::heads(tables, partition.pid, first, Offset::MAX, |head| oldest.replace(head).is_some());
    match oldest {
        None => return Trimmed::WasEmpty,
        Some(oldest) if !is_expired(&oldest) => return Trimmed::UpTo(oldest),
        Some(_) => {}
    }
    let (mut next, end) = (first, overlap::settled_tail(tables, partition.pid).offset);
    let outcome = loop {
        let began = clock::steady();
        let (mut expired, mut kept) = (Vec::new(), None);
        segment::heads(tables, partition.pid, next, end, |head| {
            let is_taken = expired.len() < BATCH_SEGMENTS && is_expired(&head);
            if is_taken {
                expired.push(head)
            } else {
                kept = Some(head)
            }
            is_taken
        });
        let at_end = kept.map_or(Trimmed::Done, Trimmed::UpTo);
        if expired.is_empty() {
            break at_end;
        }
        let ready = deletable(&expired);
        // No group is to blame for what stays behind a spared segment.
        let at_end = if ready < expired.len() { Trimmed::Done } else { at_end };
        expired.truncate(ready);
        if expired.is_empty() || !partition::keep(tables, partition) {
            break Trimmed::Done;
        }
        // A flow's members commit with their messages, so look for them after the segments.
        let mut is_cut_short = false;
        if let Some(mut lookout) = Lookout::if_needed(tables, queue) {
            let is_ready = |head: &&Head| {
                is_cut_short = head.base > expired[0].base && until.is_some_and(|until| clock::steady() >= until);
                !is_cut_short && lookout.before_deletion(partition, head.base, if_unfinished)
            };
            let ready = expired.iter().take_while(is_ready).count();
            expired.truncate(ready);
        }
        let Some(last) = expired.last() else { break Trimmed::Done };
        before_deletion(&expired);
        for head in &expired {
            forget_ids(tables, partition, head);
            removed.segments += 1;
            removed.messages += head.end - head.base + 1;
        }
        let deleted = segment::delete(tables, partition.pid, next, last.end);
        changed_partition::note_deletion(tables, queue.qid, partition.pid, deleted);
        for group in subscription::of_queue(tables, queue.qid) {
            group_offsets::delete_range(tables, group.gid, partition.pid, next..=last.end);
        }
        next = last.end + 1;
        let now = clock::steady();
        removed.took += now - began;
        if expired.len() < BATCH_SEGMENTS && !is_cut_short {
            break at_end;
        }
        if until.is_some_and(|until| now >= until) {
            break Trimmed::OutOfTime;
        }
    };
    if next > first {
        segment::set_trimmed(tables, partition.pid, next - 1);
        substitute::remove_expired(tables, queue.qid, partition.pid, first..=next - 1);
    }
    outcome
}

/// Deletes the rows of `transaction_id` that lead to a segment. Those of a damaged one stay, which is harmless.
fn forget_ids(tables: &Tables, partition: &Partition, head: &Head) {
    let Some(stored) = segment::holding(tables, partition.pid, head.base) else { return };
    let Ok(parsed) = stored.parse() else { return };
    late_ids::delete(tables, &stored, &parsed);
    for i in 0..parsed.len() {
        if let Some(hash) = parsed.hash(i).filter(|&hash| hash != 0) {
            transaction_id::delete(tables, partition.pid, hash, stored.base + i as i64);
        }
    }
}
