//! Remembers the groups of a queue for appends, which of them are behind, and the horizon of its summaries.

use crate::pg::process::clock;
use crate::pg::rows::invalidation::queue_generation;
use crate::pg::rows::table::Tables;
use crate::pg::shared::group_changes;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::storage::queue_summary;
use foldhash::HashMap;
use queen_core::types::{GroupNo, Micros, Offset, PartitionNo, QueueNo, Steady, Timestamp};
use std::cell::RefCell;
use std::rc::Rc;

const MAX_QUEUES: usize = 1000;
const MAX_POSITIONS: usize = 1000;
/// A restore and logical replication write rows without counting them.
const MAX_AGE: Micros = Micros::from_seconds(1);

pub struct Groups {
    pub all: Vec<Subscription>,
    /// See [`queue_summary::horizon`].
    pub horizon: Option<Timestamp>,
    /// The [`queue_generation`] and the count of changes from before they were read.
    version: (u64, Option<u64>),
    read_at: Steady,
    /// Whether it is certain that no other transaction was changing one of them.
    is_lasting: bool,
    /// By group and partition: the count of moves during an append that has found the group behind, and that append's end.
    behind: RefCell<HashMap<(GroupNo, PartitionNo), (u64, Offset)>>,
}

thread_local! {
    static CACHE: RefCell<HashMap<QueueNo, Rc<Groups>>> = RefCell::default();
}

/// Returns [`subscription::for_hints`], after the caller has written its segments.
pub fn for_hints(tables: &Tables, qid: QueueNo) -> Rc<Groups> {
    let (version, now) = ((queue_generation(), group_changes::of_queue(qid)), clock::steady());
    let known = CACHE.with_borrow(|cache| cache.get(&qid).cloned());
    if let Some(groups) = known.filter(|groups| groups.version == version && now - groups.read_at < MAX_AGE) {
        return groups;
    }
    let lasting = version.1.and_then(|_| subscription::unless_changing(tables, qid));
    let is_lasting = lasting.is_some();
    let all = lasting.unwrap_or_else(|| subscription::for_hints(tables, qid));
    let horizon = queue_summary::horizon(tables, qid);
    let groups = Rc::new(Groups { all, horizon, version, read_at: now, is_lasting, behind: RefCell::default() });
    if is_lasting {
        CACHE.with_borrow_mut(|cache| {
            if cache.len() >= MAX_QUEUES {
                cache.clear();
            }
            cache.insert(qid, groups.clone());
        });
    }
    groups
}

/// Returns [`subscription::of_queue`], which differs from [`for_hints`] only while a group is being changed.
pub fn of_queue(tables: &Tables, qid: QueueNo) -> Vec<Subscription> {
    let cached = group_changes::of_queue(qid).map(|_| for_hints(tables, qid)).filter(|groups| groups.is_lasting);
    cached.map_or_else(|| subscription::of_queue(tables, qid), |groups| groups.all.clone())
}

impl Groups {
    /// Returns whether a group may have reached `tail`, for an open append behind it that ends at `end`. No position has
    /// reached that end yet. So a later append needs `look` only if one has moved since, and perhaps far enough.
    pub fn may_have_reached(
        &self,
        (gid, pid): (GroupNo, PartitionNo),
        tail: Offset,
        end: Offset,
        look: impl FnOnce() -> bool,
    ) -> bool {
        let Some((moves, furthest)) = group_changes::moves(gid, pid) else { return look() };
        let known = self.behind.borrow().get(&(gid, pid)).copied();
        if known.is_some_and(|(seen, unread)| unread <= tail && (seen == moves || furthest < tail)) {
            return false;
        }
        let (may_have, mut behind) = (look(), self.behind.borrow_mut());
        if !may_have && (known.is_some() || behind.len() < MAX_POSITIONS) {
            behind.insert((gid, pid), (moves, end));
        }
        may_have
    }
}

/// A rollback changes rows without counting that.
pub fn clear() {
    CACHE.take();
}
