//! A backend's [`ScanStart`] for each range of an index that it scans again and again.

use crate::pg::process::clock;
use foldhash::HashMap;
use queen_core::scan_start::ScanStart;
use queen_core::types::{GroupNo, Micros, PartitionNo, Timestamp};
use std::cell::RefCell;

/// Maximum time by which the `due_at` of a new row may lie in the past when other sessions can first
/// see it. Only a full scan is sure to find an older one.
pub const MAX_WRITE_DELAY: Micros = Micros::from_millis(100);
/// Number of ranges at which a backend forgets all of them.
pub const MAX_REMEMBERED: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scanned {
    Hints { gid: GroupNo },
    HintsOfPartition { gid: GroupNo, pid: PartitionNo },
    Deliveries { gid: GroupNo, pid: PartitionNo },
}

thread_local! {
    static STARTS: RefCell<HashMap<Scanned, ScanStart>> = RefCell::default();
}

/// Makes the next scans full ones, because a rollback may have restored deleted rows.
pub fn forget() {
    STARTS.with_borrow_mut(HashMap::clear);
}

/// A running scan in the order of `due_at`.
pub struct BoundedScan {
    range: Scanned,
    start: ScanStart,
    lowest: Timestamp,
}

impl BoundedScan {
    pub fn begin(range: Scanned) -> BoundedScan {
        let now = clock::now();
        let start = STARTS.with_borrow(|starts| starts.get(&range).copied().unwrap_or_default());
        BoundedScan { range, start: start.begin(now), lowest: now - MAX_WRITE_DELAY }
    }

    /// Returns the lowest `due_at` that the scan must read.
    pub fn from(&self) -> Timestamp {
        self.start.from
    }

    /// Notes a row, committed or not, that the next scan must read again.
    pub fn saw(&mut self, due_at: Timestamp) {
        self.lowest = self.lowest.min(due_at);
    }

    pub fn end(self) {
        STARTS.with_borrow_mut(|starts| {
            if starts.len() > MAX_REMEMBERED {
                starts.clear();
            }
            starts.insert(self.range, self.start.end(self.lowest, clock::now()));
        });
    }
}
