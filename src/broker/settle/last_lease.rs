//! Remembers the partitions of this session's last lease. Most consumers pop and acknowledge in the same session, so an
//! acknowledgment usually finds its lease's partitions in the session's memory, without searching the tables.

use std::cell::Cell;

/// The partitions from which the messages of a lease were popped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LeasedFrom {
    OneOrdered {
        gid: i64,
        pid: i64,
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
    let (last, so_far) = LAST_LEASE.get();
    LAST_LEASE.set((lease, if last != lease || so_far == partition { partition } else { LeasedFrom::Any }));
}

/// Returns the partitions of a lease, or [`LeasedFrom::Any`] if it is not the session's last lease.
pub fn partitions_of(lease: u128) -> LeasedFrom {
    let (last, partitions) = LAST_LEASE.get();
    if last == lease { partitions } else { LeasedFrom::Any }
}
