//! Remembers which transactions had ended at a moment, so that a reader of new messages gets each message once.
//!
//! The time at which a message was stored cannot tell this, because a transaction can commit long after it has stored its
//! messages.

use crate::types::Timestamp;

/// The transactions that had ended when a snapshot was taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenTransactions {
    /// The time of the snapshot.
    pub at: Timestamp,
    /// All transactions with lower ids had ended.
    xmin: u32,
    /// No transaction with this id or a higher one had begun to write.
    xmax: u32,
    /// The transactions between `xmin` and `xmax` that were running, sorted.
    running: Vec<u32>,
}

/// Returns whether the transaction id `one` comes before `other`. Ids begin again at 3 after the highest one.
fn precedes(one: u32, other: u32) -> bool {
    (one.wrapping_sub(other) as i32) < 0
}

impl SeenTransactions {
    /// Creates the value from the fields of a snapshot of PostgreSQL.
    pub fn new(at: Timestamp, xmin: u32, xmax: u32, mut running: Vec<u32>) -> Self {
        running.sort_unstable();
        Self { at, xmin, xmax, running }
    }

    /// Returns whether the transaction had ended.
    pub fn contains(&self, xid: u32) -> bool {
        precedes(xid, self.xmin) || precedes(xid, self.xmax) && self.running.binary_search(&xid).is_err()
    }

    /// Returns whether `other` may contain transactions that this value does not contain.
    pub fn is_behind(&self, other: &Self) -> bool {
        precedes(self.xmax, other.xmax)
    }

    /// Returns an id before which all transactions had ended.
    pub fn first_unseen(&self) -> u32 {
        self.xmin
    }

    /// Returns an id before which no transaction has ended since `earlier`. One that still runs does not hold it back.
    pub fn first_ended_since(&self, earlier: &Self) -> u32 {
        let ended = earlier.running.iter().copied().filter(|&xid| self.contains(xid));
        ended.fold(earlier.xmax, |first, xid| if precedes(xid, first) { xid } else { first })
    }

    /// Writes the value as a short text.
    pub fn to_text(&self) -> String {
        let numbers = [self.xmin, self.xmax].into_iter().chain(self.running.iter().copied());
        numbers.fold(format!("{:x}", self.at.raw()), |text, number| format!("{text}.{number:x}"))
    }

    /// Reads a text that [`SeenTransactions::to_text`] has written. Returns `None` for other texts.
    pub fn parse(text: &str) -> Option<Self> {
        let (at, rest) = text.split_once('.')?;
        let at = Timestamp::new(i64::from_str_radix(at, 16).ok()?);
        let numbers: Option<Vec<u32>> = rest.split('.').map(|number| u32::from_str_radix(number, 16).ok()).collect();
        match numbers?.as_slice() {
            [xmin, xmax, running @ ..] => Some(Self::new(at, *xmin, *xmax, running.to_vec())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contains_ended_transactions_only() {
        let seen = SeenTransactions::new(Timestamp::new(7), 100, 110, vec![105, 100]);
        for (xid, wanted) in [(3, true), (99, true), (100, false), (101, true), (105, false), (109, true), (110, false)]
        {
            assert_eq!(seen.contains(xid), wanted, "{xid}");
        }
        assert_eq!(SeenTransactions::parse(&seen.to_text()), Some(seen));
    }

    #[test]
    fn ids_may_begin_again_after_the_highest_one() {
        let seen = SeenTransactions::new(Timestamp::new(7), u32::MAX - 1, 5, vec![u32::MAX - 1, 4]);
        for (xid, wanted) in
            [(u32::MAX - 2, true), (u32::MAX - 1, false), (u32::MAX, true), (3, true), (4, false), (5, false)]
        {
            assert_eq!(seen.contains(xid), wanted, "{xid}");
        }
    }

    #[test]
    fn only_transactions_that_have_ended_meanwhile_are_looked_for() {
        let old = u32::MAX - 1;
        let earlier = SeenTransactions::new(Timestamp::new(7), old, 10, vec![old, 4]);
        for (xmin, running, wanted) in [(old, vec![old, 4], 10), (old, vec![old], 4), (20, vec![], old)] {
            assert_eq!(SeenTransactions::new(Timestamp::new(8), xmin, 20, running).first_ended_since(&earlier), wanted);
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "1", "1.2", "1.2.x", "1.2.100000000", "x.1.2", "1.2.3."] {
            assert_eq!(SeenTransactions::parse(text), None, "{text}");
        }
    }
}
