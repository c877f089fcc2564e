//! What `maxDeliveries` allows for the next delivery of a message.
//!
//! Most leases expire because of a deployment or a network, so a batch is repeated whole once. After that, one of its
//! messages may be crashing the consumers, and each comes alone, so that only that one reaches the limit.

/// After so many expired leases, a message comes alone.
pub const EXPIRIES_UNTIL_ALONE: i32 = 2;

/// How a message may be delivered next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Allowed {
    /// Together with any other messages.
    InBatch,
    /// As the only message that its call returns.
    Alone,
    /// The message becomes a dead letter.
    NotAgain,
}

/// What has happened to an unsettled message so far.
#[derive(Clone, Copy, Debug)]
pub struct History {
    /// The deliveries that count towards the limit.
    pub deliveries: i32,
    /// How many of the deliveries have ended with an expired lease.
    pub expiries: i32,
}

impl History {
    /// A `limit` of 0 means none.
    pub fn allowed(self, limit: i32) -> Allowed {
        if limit <= 0 || self.deliveries <= 0 {
            Allowed::InBatch
        } else if self.deliveries >= limit {
            Allowed::NotAgain
        } else if self.deliveries == limit - 1 || self.expiries >= EXPIRIES_UNTIL_ALONE {
            Allowed::Alone
        } else {
            Allowed::InBatch
        }
    }
}

/// Returns a warning if `changes`, a JSON object of options, sets a limit that leaves no delivery for coming alone.
pub fn warning(changes: &str) -> Option<&'static str> {
    let changes: serde_json::Value = serde_json::from_str(changes).ok()?;
    (changes["maxDeliveries"].as_f64() == Some(1.0)).then_some(
        "with maxDeliveries 1, all unacknowledged messages of a batch become dead letters together if its lease expires, \
         or if the batch fails in an ordered partition; pop one message at a time, or allow 2 deliveries",
    )
}

#[cfg(test)]
mod tests {
    use super::Allowed::{Alone, InBatch, NotAgain};
    use super::*;

    #[test]
    fn a_message_comes_alone_from_its_second_expiry() {
        let life = |limit| [0, 1, 2, 3].map(|count| History { deliveries: count, expiries: count }.allowed(limit));
        assert_eq!(life(0), [InBatch; 4]);
        assert_eq!(life(1), [InBatch, NotAgain, NotAgain, NotAgain]);
        assert_eq!(life(2), [InBatch, Alone, NotAgain, NotAgain]);
        assert_eq!(life(3), [InBatch, InBatch, Alone, NotAgain]);
        assert_eq!(life(i32::MAX), [InBatch, InBatch, Alone, Alone]);
    }

    #[test]
    fn only_a_limit_of_one_gets_a_warning() {
        assert!(warning(r#"{"maxDeliveries": 1}"#).is_some_and(|text| text.contains("allow 2 deliveries")));
        assert_eq!([r#"{"maxDeliveries": 2}"#, r#"{"maxDeliveries": 0}"#, "{}"].map(warning), [None; 3]);
    }

    #[test]
    fn without_expiries_only_the_last_redelivery_comes_alone() {
        let life = [18, 19, 20].map(|deliveries| History { deliveries, expiries: 0 }.allowed(20));
        assert_eq!(life, [InBatch, Alone, NotAgain]);
    }
}
