//! Remembers the partitions of this session's last lease. Most consumers pop and acknowledge in the same session, so an
//! acknowledgment usually finds its lease's partitions in the session's memory, without searching the tables.

use crate::tables::delivery::Delivery;
use std::cell::Cell;

/// The partitions from which the messages of a lease were popped.
#[derive(Clone, Copy)]
pub enum LeasedFrom {
    OneOrdered {
        gid: i64,
        pid: i64,
    },
    /// The pop has stored this one row of `delivery`, which may have changed since.
    OneDelivery {
        qid: i64,
        delivery: Delivery,
    },
    OnlyParallel,
    /// The lease's partitions are not known, and must be looked up.
    Any,
}

thread_local! {
    static LAST_LEASE: Cell<(u128, LeasedFrom)> = const { Cell::new((0, LeasedFrom::Any)) };
}

/// Records that a pop has added messages of a partition to a lease.
pub fn record(lease: u128, partition: LeasedFrom) {
    use LeasedFrom::{Any, OneDelivery, OnlyParallel};
    let (last, so_far) = LAST_LEASE.get();
    let all = match (so_far, partition) {
        _ if last != lease => partition,
        (OneDelivery { .. } | OnlyParallel, OneDelivery { .. }) => OnlyParallel,
        _ => Any,
    };
    LAST_LEASE.set((lease, all));
}

/// Returns the partitions of a lease, or [`LeasedFrom::Any`] if it is not the session's last lease.
pub fn partitions_of(lease: u128) -> LeasedFrom {
    let (last, partitions) = LAST_LEASE.get();
    if last == lease { partitions } else { LeasedFrom::Any }
}
