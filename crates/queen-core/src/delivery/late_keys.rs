//! Tells a few late keys from a group that stands.
//!
//! Their share of all keys cannot: with a key for each order, or at night, most keys have no message, whether the service
//! works or not. So a key counts as flowing only if the group has completed a message that is newer than the late ones.

use crate::types::{Micros, Timestamp};

/// A key is late if its next message has waited for longer than this.
pub const LATE: Micros = Micros::from_minutes(5);
/// So many late keys are never a few.
pub const MANY: usize = 100;
/// Number of keys that must flow for each late one.
const FLOWING_PER_LATE: usize = 3;

/// Returns whether the late keys are few in every period up to now, so that a good day hides no stop in the evening.
/// `late` has the time of each late key's next message, and `flowing` that of the last completed one of other keys.
pub fn are_few(mut late: Vec<Timestamp>, mut flowing: Vec<Timestamp>) -> bool {
    late.sort_unstable();
    flowing.sort_unstable();
    let flowing_since = |time: Timestamp| flowing.len() - flowing.partition_point(|&other| other <= time);
    (1..MANY).contains(&late.len())
        && late.iter().rev().zip(1..).all(|(&time, keys)| flowing_since(time) >= FLOWING_PER_LATE * keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_late_key_needs_three_that_have_overtaken_it() {
        assert!(are_few(vec![Timestamp::new(1)], vec![Timestamp::new(2); 3]));
        assert!(!are_few(vec![Timestamp::new(1)], vec![Timestamp::new(1), Timestamp::new(2), Timestamp::new(2)]));
        assert!(!are_few(vec![Timestamp::new(1), Timestamp::new(1)], vec![Timestamp::new(2); 5]));
        assert!(are_few(
            vec![Timestamp::new(3), Timestamp::new(1)],
            vec![
                Timestamp::new(4),
                Timestamp::new(2),
                Timestamp::new(4),
                Timestamp::new(2),
                Timestamp::new(4),
                Timestamp::new(2)
            ]
        ));
        assert!(!are_few(vec![Timestamp::new(1), Timestamp::new(3)], vec![Timestamp::new(2); 1000]));
        assert!(!are_few(vec![Timestamp::new(1); MANY], vec![Timestamp::new(2); 1000]));
        assert!(!are_few(vec![], vec![Timestamp::new(2); 3]));
    }
}
