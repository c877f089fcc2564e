//! Writes and reads the headers by which a replayed message names the original message.
//!
//! A replay pushes a new message with its own id. The headers of a replay contain the ids of the original message and
//! the number of replays. If the new message is replayed again, the headers still contain the ids of the first message.

use crate::headers::{Headers, REPLAY_HOPS};
use crate::jobs::flow::FLOW_ID;

/// Header with the message id of the original message.
pub const CAUSATION_ID: &str = "x-causation-id";
/// Header with the transaction id of the original message.
pub const ORIGINAL_TRANSACTION_ID: &str = "x-original-transaction-id";

/// Returns whether a transaction id has the form that replays and repairs get. A producer can choose such an id, too.
pub fn has_replay_prefix(transaction_id: &str) -> bool {
    ["dlq:", "repair:"].iter().any(|prefix| transaction_id.starts_with(prefix))
}

/// Returns how often a message has been replayed.
///
/// `by_broker` is a stored flag of the message, which is true if the broker itself has pushed the message. Returns 0 if
/// `by_broker` is false, because a producer can write the same headers as a replay.
pub fn hops(by_broker: bool, transaction_id: &str, headers: Option<&Headers<'_>>) -> i32 {
    let is_replay = by_broker && has_replay_prefix(transaction_id);
    let hops = headers.filter(|_| is_replay).and_then(|headers| headers.get(REPLAY_HOPS));
    hops.and_then(|hops| hops.parse().ok()).unwrap_or(0).max(0)
}

/// Returns the headers for a new replay of a message, and the number of replays since the original message.
///
/// The arguments describe the message that is being replayed: its headers (a JSON object), its ids, and how often it
/// was replayed before (see [`hops`]). Other headers are copied unchanged, but for that of a flow, which
/// waits for a replay only if it keeps its members.
pub fn for_replay(headers: Option<&str>, message_id: &str, transaction_id: &str, hops: i32) -> (String, i32) {
    let headers = headers.and_then(Headers::parse).unwrap_or_default();
    let (hops, original_id, original_transaction_id) =
        match (headers.get(CAUSATION_ID), headers.get(ORIGINAL_TRANSACTION_ID)) {
            (Some(id), Some(transaction_id)) if hops > 0 => (hops.saturating_add(1), id, transaction_id),
            _ => (1, message_id.to_owned(), transaction_id.to_owned()),
        };
    let new = [
        (CAUSATION_ID, original_id),
        (ORIGINAL_TRANSACTION_ID, original_transaction_id),
        (REPLAY_HOPS, hops.to_string()),
    ];
    (headers.without(FLOW_ID).with(&new), hops)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parsed(headers: Option<&str>, id: &str, transaction: &str, hops: i32) -> Value {
        serde_json::from_str(&for_replay(headers, id, transaction, hops).0).unwrap()
    }

    #[test]
    fn hops_are_zero_unless_the_broker_wrote_the_headers() {
        let headers = Headers::parse(r#"{"x-replay-hops": "3"}"#).unwrap();
        for (by_broker, transaction_id, expected) in
            [(true, "dlq:r", 3), (true, "repair:r", 3), (true, "dead:r", 0), (false, "dlq:r", 0), (false, "t", 0)]
        {
            assert_eq!(hops(by_broker, transaction_id, Some(&headers)), expected, "{by_broker} {transaction_id}");
        }
        let by_broker = true;
        assert_eq!(hops(by_broker, "dlq:r", None), 0);
        for bad in [r#"{"x-replay-hops": -4}"#, r#"{"x-replay-hops": "x"}"#] {
            assert_eq!(hops(by_broker, "dlq:r", Headers::parse(bad).as_ref()), 0, "{bad}");
        }
    }

    #[test]
    fn first_replay_names_its_original() {
        assert_eq!(
            parsed(None, "m1", "t1", 0),
            json!({"x-causation-id": "m1", "x-original-transaction-id": "t1", "x-replay-hops": "1"})
        );
    }

    #[test]
    fn later_replays_name_the_first_message_and_count() {
        let (first, hops) = for_replay(None, "m1", "t1", 0);
        assert_eq!(hops, 1);
        let (second, hops) = for_replay(Some(&first), "m2", "dlq:r1", hops);
        assert_eq!(hops, 2);
        let third = parsed(Some(&second), "m3", "repair:x", hops);
        assert_eq!(third, json!({"x-causation-id": "m1", "x-original-transaction-id": "t1", "x-replay-hops": "3"}));
    }

    #[test]
    fn headers_forged_by_a_producer_are_ignored() {
        let forged = r#"{"x-causation-id": "other", "x-original-transaction-id": "o", "x-replay-hops": 7}"#;
        for transaction_id in ["t1", "dlq:forged"] {
            let headers = parsed(Some(forged), "m1", transaction_id, 0);
            assert_eq!((&headers["x-causation-id"], &headers["x-replay-hops"]), (&"m1".into(), &"1".into()));
        }
        for bad in [r#"{"x-causation-id": "m0"}"#, "[]", "no json"] {
            assert_eq!(parsed(Some(bad), "m1", "dlq:r", 1)["x-replay-hops"], "1", "{bad}");
        }
        assert_eq!(parsed(Some(forged), "m", "dlq:r", i32::MAX)["x-replay-hops"], i32::MAX.to_string());
    }

    #[test]
    fn other_headers_are_copied_byte_for_byte() {
        let (headers, _) = for_replay(Some(r#"{"n": 1.50, "big": 12345678901234567890123}"#), "m", "t", 0);
        assert!(headers.contains("\"n\":1.50") && headers.contains("12345678901234567890123"), "{headers}");
    }
}
