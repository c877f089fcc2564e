//! Caches which of the partitions `__URGENT__` and `__LOW__` a queue has, so that pops of other queues read nothing.
//!
//! Creating one clears the caches at once, and a lookup includes uncommitted rows. At the commit it would be too late,
//! because that wakes consumers before it sends its invalidations.

use crate::pg::rows::invalidation::queue_generation;
use crate::pg::rows::table::Tables;
use crate::tables::storage::partition;
use queen_core::priority::{LOW_PARTITION, URGENT_PARTITION};
use queen_core::types::{PartitionNo, QueueNo};
use std::cell::RefCell;
use std::collections::BTreeMap;

const MAX_QUEUES: usize = 20_000;

/// The `pid` of each. The partition may be uncommitted, rolled back or dropped.
#[derive(Clone, Copy)]
pub struct Reserved {
    pub urgent: Option<PartitionNo>,
    pub low: Option<PartitionNo>,
}

thread_local! {
    /// By `qid`, with the [`queue_generation`] from before the lookup.
    static CACHE: RefCell<BTreeMap<QueueNo, (u64, Option<Reserved>)>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns `None` if the queue has neither.
pub fn of_queue(tables: &Tables, qid: QueueNo) -> Option<Reserved> {
    let generation = queue_generation();
    if let Some((read_in, reserved)) = CACHE.with_borrow(|cache| cache.get(&qid).copied())
        && read_in == generation
    {
        return reserved;
    }
    let [urgent, low] = [URGENT_PARTITION, LOW_PARTITION].map(|name| partition::known_pid(tables, qid, name));
    let reserved = urgent.or(low).map(|_| Reserved { urgent, low });
    CACHE.with_borrow_mut(|cache| {
        if cache.len() >= MAX_QUEUES {
            cache.clear();
        }
        cache.insert(qid, (generation, reserved));
    });
    reserved
}
