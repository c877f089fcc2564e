//! Rules for parallel partitions, whose messages consumers acknowledge one by one.
//!
//! [`Received`] stores which messages a consumer group has received from a parallel partition.

mod received;
#[cfg(test)]
mod tests;

use crate::types::Offset;
pub use received::{Received, Taken, Writer};
use std::collections::BTreeSet;

/// Returns the range of offsets from `first` to `last` without the offsets in `removed`, as a list of smaller ranges.
pub fn without(first: Offset, last: Offset, removed: &BTreeSet<Offset>) -> Vec<(Offset, Offset)> {
    let mut remaining = Vec::new();
    let mut next = first;
    for &offset in removed.range(first..=last) {
        if offset > next {
            remaining.push((next, offset - 1));
        }
        next = offset + 1;
    }
    if next <= last {
        remaining.push((next, last));
    }
    remaining
}
