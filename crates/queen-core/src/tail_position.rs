//! Remembers how far a client has followed a queue.

use crate::seen_transactions::SeenTransactions;
use crate::types::{Offset, PartitionNo};
use std::collections::BTreeMap;

/// The client has passed the messages of the transactions in `seen`, except those that were held back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TailPosition {
    /// The transactions that had ended.
    pub seen: SeenTransactions,
    /// For each partition in which committed messages waited behind an open append, the offset of that append. A later
    /// call could not derive it, because a failed append leaves no row.
    pub held_from: BTreeMap<PartitionNo, Offset>,
}

impl TailPosition {
    /// Writes the position as a text that needs no escapes in a URL.
    pub fn to_text(&self) -> String {
        let held =
            self.held_from.iter().map(|(partition, offset)| format!("_{:x}.{:x}", partition.raw(), offset.raw()));
        std::iter::once(self.seen.to_text()).chain(held).collect()
    }

    /// Reads a text that [`TailPosition::to_text`] has written. Returns `None` for other texts.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('_');
        let seen = SeenTransactions::parse(parts.next()?)?;
        let held = parts.map(|part| {
            let (partition, offset) = part.split_once('.')?;
            Some((
                PartitionNo::new(i64::from_str_radix(partition, 16).ok()?),
                Offset::new(i64::from_str_radix(offset, 16).ok()?),
            ))
        });
        Some(Self { seen, held_from: held.collect::<Option<_>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_with_and_without_held_partitions() {
        for text in ["7.64.6e.69", "7.64.6e_1.0_1f.a0"] {
            assert_eq!(TailPosition::parse(text).unwrap().to_text(), text);
        }
        for text in ["_1.0", "7.64.6e_", "7.64.6e_1", "7.64.6e_1.x"] {
            assert_eq!(TailPosition::parse(text), None, "{text}");
        }
    }
}
