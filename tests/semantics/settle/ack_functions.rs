//! All functions that acknowledge messages have the same effect.

use crate::support::{Batch, Db, INVALID_LEASE, ack_items, quote, verdict_columns};
use queen_tests::by_engine;
use queen_tests::sidecar_sql;

#[derive(Clone, Copy, Debug, PartialEq)]
enum AckFunction {
    /// `ack`, one call per message.
    Ack,
    /// `ack_many_json`, one call per message.
    AckWithoutLease,
    AckBatch,
    AckManyJson,
    /// `nack`, which accepts every status.
    Nack,
    Transaction,
}

impl AckFunction {
    /// In an ordered partition, it raises an error for a completion behind an unsettled message, and names only one.
    fn must_keep_order(self) -> bool {
        matches!(self, Self::Ack | Self::Nack)
    }
}

const ACK_FUNCTIONS: [AckFunction; 6] = [
    AckFunction::Ack,
    AckFunction::AckWithoutLease,
    AckFunction::AckBatch,
    AckFunction::AckManyJson,
    AckFunction::Nack,
    AckFunction::Transaction,
];

/// Acknowledges the items and returns the last verdict, as `verdict_columns` does. Flags that the function does not
/// return are missing.
async fn acknowledge(db: &Db, function: AckFunction, batch: &Batch, items: &[(&str, &str)]) -> String {
    let mut last = String::new();
    match function {
        AckFunction::Ack => {
            for (id, status) in items {
                last = db.ack(batch, id, status).await;
            }
        }
        AckFunction::AckWithoutLease => {
            for (id, status) in items {
                last = db.ack_without_lease(batch, id, status).await;
            }
        }
        AckFunction::Nack => {
            for (id, status) in items {
                last = db
                    .rows(&format!(
                        "SELECT {} FROM queen.nack('{}', {}, NULL, {}) a",
                        verdict_columns("a"),
                        batch.lease,
                        quote(id),
                        quote(status)
                    ))
                    .await;
            }
        }
        AckFunction::AckBatch => {
            let all = db.ack_all(batch, items).await;
            last = all.lines().last().unwrap_or_default().to_owned();
        }
        AckFunction::AckManyJson => {
            let text =
                db.rows(&format!("SELECT {}", sidecar_sql::acknowledge(ack_items(batch, items), &batch.group))).await;
            let responses: Vec<serde_json::Value> = serde_json::from_str(&text).unwrap();
            assert_eq!(responses.len(), items.len());
            let response = responses.last().unwrap();
            last = match response["error"].as_str() {
                Some(error) => format!("no: {error}"),
                None => {
                    assert_eq!(response["success"], true);
                    let mut words = vec!["ok"];
                    for (key, word) in
                        [("leaseReleased", "released"), ("dlq", "dlq"), ("dropped", "dropped"), ("noop", "noop")]
                    {
                        if response[key] == true {
                            words.push(word);
                        }
                    }
                    words.join(" ")
                }
            };
        }
        AckFunction::Transaction => {
            let operations: Vec<serde_json::Value> = items
                .iter()
                .map(|(id, status)| {
                    serde_json::json!({"type": "ack", "transactionId": id, "partitionId": batch.partition_id,
                        "leaseId": batch.lease, "status": status, "consumerGroup": batch.group})
                })
                .collect();
            let text = db
                .rows(&format!(
                    "SELECT queen.transaction({})",
                    quote(&serde_json::Value::Array(operations).to_string())
                ))
                .await;
            let response: serde_json::Value = serde_json::from_str(&text).unwrap();
            last = if response["success"] == true {
                let results = response["results"].as_array().unwrap();
                assert_eq!(results.len(), items.len());
                if results.last().unwrap()["dlq"] == true { "ok dlq".to_owned() } else { "ok".to_owned() }
            } else {
                assert_eq!(response["results"], serde_json::json!([]));
                format!("no: {}", response["error"].as_str().unwrap())
            };
        }
    }
    last
}

const TEN_IDS: &str = "m1 m2 m3 m4 m5 m6 m7 m8 m9 m10";
const LAST_SEVEN_IDS: &str = "m4 m5 m6 m7 m8 m9 m10";

#[queen_tests::on_ordered_engine]
async fn messages_not_acknowledged_before_the_lease_expires_are_redelivered_in_order() {
    for function in ACK_FUNCTIONS {
        let db = Db::new().await;
        db.push("q", TEN_IDS).await;
        let batch = db.pop("'q', 'g', batch => 10, subscription_mode => 'all'").await;
        assert_eq!(batch.ids, TEN_IDS);
        let three = [("m1", "completed"), ("m2", "completed"), ("m3", "completed")];
        assert!(acknowledge(&db, function, &batch, &three).await.starts_with("ok"), "{function:?}");
        assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "", "{function:?}: still leased");
        db.expire_leases().await;
        let rest = db.pop("'q', 'g', batch => 10").await;
        assert_eq!((rest.ids.as_str(), rest.attempt), (LAST_SEVEN_IDS, 2), "{function:?}");
        // The same function acknowledges the other seven.
        let all: Vec<(&str, &str)> = LAST_SEVEN_IDS.split(' ').map(|id| (id, "completed")).collect();
        assert!(acknowledge(&db, function, &rest, &all).await.starts_with("ok"), "{function:?}");
        assert_eq!(db.cursor("q", "g").await, "9|0|f", "{function:?}");
        assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "", "{function:?}");
        db.verify().await;
    }
}

#[queen_tests::on_both_engines]
async fn items_in_any_order_complete_messages_of_several_segments() {
    for function in ACK_FUNCTIONS {
        let db = Db::new().await;
        for id in TEN_IDS.split(' ') {
            db.push("q", id).await;
        }
        let batch = db.pop("'q', 'g', batch => 10, subscription_mode => 'all'").await;
        let mut three = [("m3", "completed"), ("m1", "completed"), ("m2", "completed")];
        if by_engine(function.must_keep_order(), false) {
            three.sort_unstable();
        }
        assert!(acknowledge(&db, function, &batch, &three).await.starts_with("ok"), "{function:?}");
        db.expire_leases().await;
        assert_eq!(db.pop_all("'q', 'g', batch => 10").await, LAST_SEVEN_IDS, "{function:?}");
    }
}

#[queen_tests::on_both_engines]
async fn ack_lease_completes_the_rest_after_a_partial_ack() {
    let db = Db::new().await;
    db.push("q", TEN_IDS).await;
    let batch = db.pop("'q', batch => 10").await;
    assert_eq!(db.ack_through(&batch, "m3", "completed").await, "ok");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "7");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "0");
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "9|0|f");
}

#[queen_tests::on_both_engines]
async fn every_function_refuses_an_expired_lease() {
    for function in ACK_FUNCTIONS {
        if function == AckFunction::AckWithoutLease {
            continue;
        }
        let db = Db::new().await;
        db.configure("q", r#"{"maxDeliveries": 0}"#).await;
        db.push("q", TEN_IDS).await;
        let old = db.pop("'q', 'g', batch => 10, subscription_mode => 'all'").await;
        db.expire_leases().await;
        let new = db.pop("'q', 'g', batch => 10").await;
        for status in ["completed", "failed", "retry", "dlq"] {
            let verdict = acknowledge(&db, function, &old, &[("m3", status)]).await;
            assert!(verdict.contains("invalid or expired lease"), "{function:?} {status}: {verdict}");
        }
        assert_eq!(db.cursor("q", "g").await, "-1|0|t", "{function:?}");
        assert_eq!(db.ack_through(&new, by_engine("m10", "m1"), "completed").await, "ok released", "{function:?}");
    }
}

#[queen_tests::on_both_engines]
async fn every_function_counts_retries_and_files_dead_letters_alike() {
    // Failures are only accepted with a lease id.
    for function in ACK_FUNCTIONS.into_iter().filter(|function| *function != AckFunction::AckWithoutLease) {
        let db = Db::new().await;
        db.retry_at_once("q").await;
        db.configure("q", r#"{"retryLimit": 1}"#).await;
        db.push("q", by_engine("a b", "a")).await;
        let pop = async || db.pop("'q', 'g', batch => 2, subscription_mode => 'all'").await;
        acknowledge(&db, function, &pop().await, &[("a", "retry")]).await;
        assert_eq!(db.cursor("q", "g").await, "-1|0|f", "{function:?}");
        acknowledge(&db, function, &pop().await, &[("a", "failed")]).await;
        assert_eq!(db.cursor("q", "g").await, "-1|1|f", "{function:?}");
        let verdict = acknowledge(&db, function, &pop().await, &[("a", "failed")]).await;
        assert!(verdict.ends_with("dlq"), "{function:?} {verdict}");
        assert_eq!(db.cursor("q", "g").await, "0|0|f", "{function:?}");
        db.push_if_parallel("q", "b").await;
        let verdict = acknowledge(&db, function, &pop().await, &[("b", "dlq")]).await;
        assert!(verdict.ends_with("dlq"), "{function:?} {verdict}");
        let filed = db.rows("SELECT transaction_id, retry_count, consumer_group FROM queen.dlq() ORDER BY 1").await;
        assert_eq!(filed, "a|1|g\nb|0|g", "{function:?}");
    }
}

/// Regression: after retention had removed the first messages of a leased batch, acks did not find the remaining ones.
#[queen_tests::on_ordered_engine]
async fn messages_can_be_acknowledged_after_retention_removed_others_of_their_batch() {
    for function in ACK_FUNCTIONS {
        let db = Db::new().await;
        db.configure("q", r#"{"maxWaitTimeSeconds": 100}"#).await;
        db.push("q", "m1 m2").await;
        db.age("q", 101).await;
        db.push("q", "m3 m4 m5").await;
        let batch = db.pop("'q', 'g', batch => 9, subscription_mode => 'all'").await;
        assert_eq!(batch.ids, "m1 m2 m3 m4 m5");
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.stored_ids("q").await, "m3 m4 m5");
        let verdict = acknowledge(&db, function, &batch, &[("m3", "completed")]).await;
        assert!(verdict.starts_with("ok"), "{function:?} {verdict}");
        assert_eq!(db.cursor("q", "g").await, "2|0|t", "{function:?}");
        let function = if function == AckFunction::AckWithoutLease { AckFunction::Ack } else { function };
        let verdict = acknowledge(&db, function, &batch, &[("m4", "dlq")]).await;
        assert!(verdict.ends_with("dlq"), "{function:?} {verdict}");
        assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "m5", "{function:?}");
    }
}

#[queen_tests::on_both_engines]
async fn messages_without_a_transaction_id_are_acknowledged_by_their_message_id() {
    for function in ACK_FUNCTIONS {
        let db = Db::new().await;
        db.run("BEGIN; SELECT queen.push('q', '1'), queen.push('q', '2'), queen.push('q', '3'); SELECT pg_sleep(0.03); COMMIT").await;
        db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":4},{"queue":"q","payload":5}]')"#).await;
        let batch = db.pop("'q', 'g', batch => 9, subscription_mode => 'all'").await;
        let ids: Vec<&str> = batch.ids.split(' ').collect();
        if by_engine(true, false) {
            acknowledge(&db, function, &batch, &[(ids[0], "completed")]).await;
        }
        acknowledge(&db, function, &batch, &[(ids[1], "completed")]).await;
        assert_eq!(db.cursor("q", "g").await, by_engine("1|0|t", "-1|0|t"), "{function:?}");
        // Several ids in one call are looked up in another way than a single one.
        let all: Vec<(&str, &str)> = ids.iter().map(|id| (*id, "completed")).collect();
        acknowledge(&db, function, &batch, &all).await;
        assert_eq!(db.cursor("q", "g").await, "4|0|f", "{function:?}");
    }
}

#[queen_tests::on_both_engines]
async fn explicit_and_default_ids_can_be_acknowledged_together() {
    let db = Db::new().await;
    db.run("SELECT count(*) FROM queen.push_many('q', (SELECT array_agg(to_jsonb(n)) FROM generate_series(0, 99) n),
              transaction_ids => (SELECT array_agg(CASE WHEN n % 3 > 0 THEN 'id' || n END ORDER BY n) FROM generate_series(0, 99) n))").await;
    let batch = db.pop("'q', batch => 100").await;
    let ids: Vec<&str> = batch.ids.split(' ').collect();
    // Messages 49 to 0 are completed, and message 50 is to be retried.
    let mut items: Vec<(&str, &str)> = ids[..50].iter().rev().map(|id| (*id, "completed")).collect();
    items.push((ids[50], "retry"));
    items.push(("nowhere", "completed"));
    let verdicts = db.ack_all(&batch, &items).await;
    assert_eq!(verdicts.lines().filter(|l| *l == by_engine("ok released", "ok")).count(), 51);
    assert_eq!(verdicts.lines().last(), Some(crate::support::UNRESOLVABLE));
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, by_engine("49|0|f", "49|0|t"));
}

#[queen_tests::on_ordered_engine]
async fn ack_batch_settles_each_partition_and_lease_on_its_own() {
    let db = Db::new().await;
    db.push_to("q", "p1", "a b").await;
    db.push_to("q", "p2", "a b").await;
    let one = db.pop("'q', partition => 'p1', batch => 2").await;
    let two = db.pop("'q', partition => 'p2', batch => 2").await;
    db.ack(&one, "a", "completed").await;
    let mut items: Vec<serde_json::Value> = serde_json::from_str(&ack_items(&one, &[("b", "completed")])).unwrap();
    items.extend(
        serde_json::from_str::<Vec<serde_json::Value>>(&ack_items(&two, &[("a", "failed"), ("b", "completed")]))
            .unwrap(),
    );
    let stale = Batch { lease: one.lease.clone(), ..two.clone() };
    items.extend(serde_json::from_str::<Vec<serde_json::Value>>(&ack_items(&stale, &[("a", "completed")])).unwrap());
    items.push(serde_json::json!({"transactionId": "a", "partitionId": "not a uuid", "leaseId": one.lease}));
    items.push(serde_json::json!({"transactionId": "a", "partitionId": one.partition_id, "leaseId": "not a uuid"}));
    items.push(serde_json::json!({"transactionId": "a", "leaseId": one.lease}));
    let response = db
        .rows(&format!(
            "SELECT index, transaction_id, {} FROM queen.ack_batch({}) a",
            verdict_columns("a"),
            quote(&serde_json::Value::Array(items).to_string())
        ))
        .await;
    assert_eq!(
        response,
        format!(
            "0|b|ok released\n1|a|ok released\n2|b|ok released\n3|a|{INVALID_LEASE}\n4|a|no: partitionId is not a UUID\n5|a|{INVALID_LEASE}\n6|a|no: partitionId is required"
        )
    );
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "1|0|f\n-1|1|f");
}
