//! Counts the writes of groups and of their positions, committed or not, so that an append knows when it must read them
//! again. Writers count after the write, and before they look for new messages. Those that share a slot only cause
//! needless reads.

use crate::pg::shared::area::{self, Shared};
use queen_core::types::{GroupNo, Offset, PartitionNo, QueueNo};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};

#[derive(Default)]
pub(in crate::pg) struct Moves {
    count: AtomicU64,
    /// No position that was written since the server's start lies further. It never falls.
    furthest: AtomicI64,
}

pub(in crate::pg) static GROUPS: Shared<AtomicU64> = Shared::new(c"queen changes of groups", || 1024);
pub(in crate::pg) static MOVES: Shared<Moves> = Shared::new(c"queen moves of groups", || 4096);

pub fn note_group(qid: QueueNo) {
    if let Some(count) = GROUPS.by_hash(area::hash(qid)) {
        count.fetch_add(1, SeqCst);
    }
}

/// Returns a number that changes with the groups of a queue, or `None` without shared memory.
pub fn of_queue(qid: QueueNo) -> Option<u64> {
    Some(GROUPS.by_hash(area::hash(qid))?.load(SeqCst))
}

fn slot(gid: GroupNo, pid: PartitionNo) -> Option<&'static Moves> {
    MOVES.by_hash(area::hash(gid.raw().wrapping_mul(1_000_003).wrapping_add(pid.raw())))
}

pub fn note_move(gid: GroupNo, pid: PartitionNo, offset: Offset) {
    if let Some(moves) = slot(gid, pid) {
        moves.furthest.fetch_max(offset.raw(), SeqCst);
        moves.count.fetch_add(1, SeqCst);
    }
}

/// Returns a number that changes with a position, and an offset that no such change has passed.
pub fn moves(gid: GroupNo, pid: PartitionNo) -> Option<(u64, Offset)> {
    slot(gid, pid).map(|moves| (moves.count.load(SeqCst), Offset::new(moves.furthest.load(SeqCst))))
}
