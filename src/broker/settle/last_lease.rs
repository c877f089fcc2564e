//! Remembers the partitions of this session's last leases. Most consumers pop and acknowledge in the same session, so an
//! acknowledgment usually finds its lease's partitions in the session's memory, without searching the tables.

use crate::tables::position::delivery::Delivery;
use queen_core::types::{GroupNo, LeaseId, PartitionNo, QueueNo};
use std::cell::RefCell;
use std::collections::VecDeque;

const MAX_LEASES: usize = 256;

/// The partitions from which the messages of a lease were popped.
#[derive(Clone, Copy)]
pub enum LeasedFrom {
    OneOrdered {
        gid: GroupNo,
        pid: PartitionNo,
    },
    /// The pop has stored this one row of `delivery`, which may have changed since.
    OneDelivery {
        qid: QueueNo,
        delivery: Delivery,
    },
    OnlyParallel,
    /// The lease's partitions are not known, and must be looked up.
    Any,
}

thread_local! {
    /// Oldest first. A pop fills one lease after the other, so only the last one can still grow.
    static LAST_LEASES: RefCell<VecDeque<(LeaseId, LeasedFrom)>> = const { RefCell::new(VecDeque::new()) };
}

/// Records that a pop has added messages of a partition to a lease.
pub fn record(lease: LeaseId, partition: LeasedFrom) {
    use LeasedFrom::{Any, OneDelivery, OnlyParallel};
    LAST_LEASES.with_borrow_mut(|leases| {
        if let Some((_, so_far)) = leases.back_mut().filter(|(last, _)| *last == lease) {
            *so_far = match (*so_far, partition) {
                (OneDelivery { .. } | OnlyParallel, OneDelivery { .. }) => OnlyParallel,
                _ => Any,
            };
            return;
        }
        if leases.len() == MAX_LEASES {
            leases.pop_front();
        }
        leases.push_back((lease, partition));
    });
}

/// Returns the partitions of a lease, or [`LeasedFrom::Any`] if the session does not remember it.
pub fn partitions_of(lease: LeaseId) -> LeasedFrom {
    LAST_LEASES
        .with_borrow(|leases| leases.iter().rfind(|(id, _)| *id == lease).map_or(LeasedFrom::Any, |&(_, from)| from))
}
