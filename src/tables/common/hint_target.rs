//! Encodes in the column `pid` of the table `ready` where a delivery hint leads.

use queen_core::types::PartitionNo;

/// The partitions to which a hint leads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Partition(PartitionNo),
    /// All partitions of the queue with a higher number.
    SweepAfter(PartitionNo),
    /// Each partition that has a hint already, whose time may be too late.
    Review,
    /// A review that begins only when no transaction is changing the queue's options.
    ReviewAfterChange,
}

const REVIEW: i64 = i64::MIN + 1;
const REVIEW_AFTER_CHANGE: i64 = i64::MIN;

impl Target {
    /// Decodes the column `pid`, in which all but a partition are negative.
    #[inline]
    pub(in crate::tables) fn from_stored(pid: PartitionNo) -> Self {
        match pid.raw() {
            0.. => Self::Partition(pid),
            REVIEW => Self::Review,
            REVIEW_AFTER_CHANGE => Self::ReviewAfterChange,
            sweep => Self::SweepAfter(PartitionNo::new(-1 - sweep)),
        }
    }

    #[inline]
    pub(in crate::tables) fn stored(self) -> PartitionNo {
        match self {
            Self::Partition(pid) => pid,
            Self::SweepAfter(after) => PartitionNo::new(-1 - after.raw()),
            Self::Review => PartitionNo::new(REVIEW),
            Self::ReviewAfterChange => PartitionNo::new(REVIEW_AFTER_CHANGE),
        }
    }

    pub fn partition(self) -> Option<PartitionNo> {
        if let Self::Partition(pid) = self { Some(pid) } else { None }
    }

    pub fn sweep_after(self) -> Option<PartitionNo> {
        if let Self::SweepAfter(after) = self { Some(after) } else { None }
    }

    pub fn is_review(self) -> bool {
        matches!(self, Self::Review | Self::ReviewAfterChange)
    }
}

impl From<PartitionNo> for Target {
    #[inline]
    fn from(pid: PartitionNo) -> Self {
        Self::Partition(pid)
    }
}
