//! The pagination token of a list of stored messages.

use crate::types::{Offset, PartitionNo, Timestamp};

/// The key by which the list is sorted.
#[derive(Clone, Copy)]
pub struct ListPlace {
    /// When the message was stored.
    pub created_at: Timestamp,
    /// Its partition.
    pub pid: PartitionNo,
    /// Its offset.
    pub offset: Offset,
}

impl ListPlace {
    /// Reads a result of [`Self::to_text`].
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('-').map(|number| i64::from_str_radix(number, 16).ok());
        let place = Self {
            created_at: Timestamp::new(numbers.next()??),
            pid: PartitionNo::new(numbers.next()??),
            offset: Offset::new(numbers.next()??),
        };
        numbers.next().is_none().then_some(place)
    }

    /// Pads the numbers with zeros, so that tokens sort like their messages.
    pub fn to_text(self) -> String {
        format!("{:016x}-{:016x}-{:016x}", self.created_at.raw(), self.pid.raw(), self.offset.raw())
    }
}
