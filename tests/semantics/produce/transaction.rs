//! `queen.transaction` runs several pushes and acknowledgments together, or none of them.

use crate::support::{Batch, Db, quote};
use queen_tests::by_engine;
use serde_json::{Value, json};

async fn transaction(db: &Db, operations: Value) -> Value {
    let text = db.rows(&format!("SELECT queen.transaction({})", quote(&operations.to_string()))).await;
    serde_json::from_str(&text).unwrap()
}

async fn transaction_as_queen_mq(db: &Db, operations: Value) -> Value {
    let text = db.rows(&format!("SELECT queen.transaction_json({})", quote(&operations.to_string()))).await;
    serde_json::from_str(&text).unwrap()
}

/// Pushes message a to queue `in` and leases it to group `g`.
async fn lease_one(db: &Db) -> Batch {
    db.push("in", "a").await;
    db.pop("'in', 'g', subscription_mode => 'all'").await
}

fn ack(batch: &Batch, id: &str) -> Value {
    json!({"type": "ack", "transactionId": id, "partitionId": batch.partition_id, "leaseId": batch.lease, "consumerGroup": batch.group})
}

#[queen_tests::on_both_engines]
async fn results_of_pushes_and_acks_are_in_the_order_of_the_operations() {
    let db = Db::new().await;
    let batch = lease_one(&db).await;
    let response = transaction(
        &db,
        json!({"operations": [
            {"type": "push", "items": [{"queue": "out", "payload": 1, "transactionId": "x"}, {"queue": "out", "data": 2}]},
            ack(&batch, "a"),
            {"type": "push", "queue": "out", "partition": "p", "payload": {"k": 1}, "transactionId": "y"}]}),
    )
    .await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(response["transactionId"].as_str().unwrap().len(), 36);
    let results = response["results"].as_array().unwrap();
    let kinds: Vec<_> = results.iter().map(|r| (r["index"].as_i64().unwrap(), r["type"].as_str().unwrap())).collect();
    assert_eq!(kinds, [(0, "push"), (1, "push"), (2, "ack"), (3, "push")]);
    assert_eq!(results[0]["transactionId"], "x");
    assert_eq!(results[1]["transactionId"], results[1]["messageId"]);
    assert_eq!(results[0]["queueName"], "out");
    assert_eq!(results[2]["error"], Value::Null);
    assert_eq!(db.cursor("in", "g").await, "0|0|f");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('out')").await, "3");
}

#[queen_tests::on_both_engines]
async fn operations_may_be_an_array_and_the_payload_defaults_to_an_empty_object() {
    let db = Db::new().await;
    let response = transaction(
        &db,
        json!([{"type": "push", "queue": "out"}, {"type": "push", "queue": "out", "data": 1, "payload": 2}]),
    )
    .await;
    assert_eq!(response["success"], true);
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('out') ORDER BY \"offset\"").await, "{}\n2");
}

#[queen_tests::on_both_engines]
async fn a_duplicate_of_a_stored_message_undoes_all_operations() {
    let db = Db::new().await;
    db.push("out", "x").await;
    let batch = lease_one(&db).await;
    let response = transaction(
        &db,
        json!([{"type": "push", "queue": "out", "payload": 1, "transactionId": "new"}, ack(&batch, "a"),
               {"type": "push", "queue": "out", "payload": 1, "transactionId": "x"}]),
    )
    .await;
    assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("duplicate")));
    assert!(response["error"].as_str().unwrap().starts_with("QDUP "), "{response}");
    assert_eq!(response["results"], json!([]));
    assert_eq!(db.cursor("in", "g").await, "-1|0|t");
    assert_eq!(db.stored_ids("out").await, "x");
}

#[queen_tests::on_both_engines]
async fn a_repeated_transaction_id_in_one_call_undoes_nothing() {
    let db = Db::new().await;
    let push = json!({"type": "push", "queue": "out", "payload": 1, "transactionId": "x"});
    let response = transaction(&db, json!([push, push])).await;
    assert_eq!(response["success"], true);
    assert_eq!(response["results"][0].get("duplicate"), None);
    assert_eq!(response["results"][1]["duplicate"], true);
    assert_eq!(response["results"][1]["messageId"], response["results"][0]["messageId"]);
    assert_eq!(db.stored_ids("out").await, "x");
}

#[queen_tests::on_both_engines]
async fn a_refused_ack_undoes_all_operations_but_not_the_callers_transaction() {
    let db = Db::new().await;
    let batch = lease_one(&db).await;
    db.run("CREATE TABLE t (n int); BEGIN; INSERT INTO t VALUES (1)").await;
    let mut stale = ack(&batch, "a");
    stale["leaseId"] = json!("0190aaaa-0000-7000-8000-00000000000f");
    for (refused, message) in [
        (ack(&batch, "nowhere"), "QTXN ack references unknown transactionId"),
        (stale, "invalid or expired lease"),
        (
            json!({"type": "ack", "transactionId": "a", "partitionId": "no uuid", "leaseId": batch.lease}),
            "partitionId is not a UUID",
        ),
        (json!({"type": "ack", "transactionId": "a", "leaseId": batch.lease}), "partitionId is required"),
    ] {
        let response =
            transaction(&db, json!([{"type": "push", "queue": "out", "payload": 1}, ack(&batch, "a"), refused])).await;
        assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("ack_rejected")));
        let error = response["error"].as_str().unwrap();
        assert!(error.starts_with("QTXN ") && error.contains(message), "{error}");
    }
    db.run("COMMIT").await;
    assert_eq!(db.rows("SELECT n FROM t").await, "1");
    assert_eq!(db.cursor("in", "g").await, "-1|0|t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues WHERE queue = 'out'").await, "0");
}

#[queen_tests::on_both_engines]
async fn an_invalid_name_or_id_undoes_all_operations() {
    let db = Db::new().await;
    for (item, reason) in [
        (json!({"type": "push", "queue": "", "payload": 1}), "invalid_name"),
        (json!({"type": "push", "queue": "out", "partition": "", "payload": 1}), "invalid_name"),
        (json!({"type": "push", "queue": "out", "payload": 1, "transactionId": ""}), "invalid_transaction_id"),
        (
            json!({"type": "ack", "transactionId": "a", "partitionId": "x", "leaseId": "x", "consumerGroup": " "}),
            "invalid_name",
        ),
    ] {
        let response = transaction(&db, json!([{"type": "push", "queue": "first", "payload": 1}, item])).await;
        assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!(reason)), "{item}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

/// Regression: the limit did not apply to `queen.transaction`.
#[queen_tests::on_both_engines]
async fn a_payload_over_the_limit_undoes_all_operations() {
    let db = Db::new().await;
    db.run("SET queen.max_payload_bytes = 100").await;
    let response = transaction(&db, json!([{"type": "push", "queue": "out", "payload": "x".repeat(99)}])).await;
    assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("payload_too_large")));
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[queen_tests::on_both_engines]
async fn malformed_operations_are_an_error() {
    let db = Db::new().await;
    for body in [
        "{}",
        "[]",
        "5",
        "\"x\"",
        "null",
        r#"{"operations": []}"#,
        r#"{"operations": {}}"#,
        r#"[{"type": "kv"}]"#,
        r#"[{"queue": "q"}]"#,
        r#"[{"type": ""}]"#,
        r#"[{"type": "push"}]"#,
        r#"[{"type": "ack", "transactionId": 5}]"#,
        r#"{"operations": [{"type": "push", "queue": "q"}], "requiredLeases": 5}"#,
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.transaction({})", quote(body))).await, "QN008", "{body}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_failure_needs_the_lease_id_in_its_ack_or_in_required_leases() {
    let db = Db::new().await;
    db.retry_at_once("in").await;
    let batch = lease_one(&db).await;
    let ack_without_lease = |status: &str| json!({"type": "ack", "transactionId": "a", "partitionId": batch.partition_id, "consumerGroup": "g", "status": status});
    // Without the lease id, Queen MQ's route accepts only completions.
    let response = transaction_as_queen_mq(&db, json!([ack_without_lease("failed")])).await;
    assert_eq!(response["success"], false, "{response}");
    assert_eq!(db.cursor("in", "g").await, "-1|0|t");
    let response =
        transaction(&db, json!({"operations": [ack_without_lease("failed")], "requiredLeases": [batch.lease]})).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(db.cursor("in", "g").await, "-1|1|f");
    db.pop("'in', 'g'").await;
    let response = transaction_as_queen_mq(&db, json!([ack_without_lease("completed")])).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(db.cursor("in", "g").await, "0|0|f");
}

#[queen_tests::on_both_engines]
async fn a_failure_finds_its_lease_among_several_required_ones() {
    let db = Db::new().await;
    let batch = lease_one(&db).await;
    db.push("other", "x").await;
    let other = db.pop("'other'").await;
    let failure = json!({"type": "ack", "transactionId": "a", "partitionId": batch.partition_id, "consumerGroup": "g", "status": "failed"});
    let response =
        transaction(&db, json!({"operations": [failure], "requiredLeases": [other.lease, batch.lease]})).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(db.cursor("in", "g").await, "-1|1|f");
}

#[queen_tests::on_both_engines]
async fn an_expired_required_lease_is_refused() {
    let db = Db::new().await;
    let old = lease_one(&db).await;
    db.expire_leases().await;
    let new = db.pop("'in', 'g'").await;
    let response = transaction(
        &db,
        json!({"operations": [{"type": "ack", "transactionId": "a", "partitionId": old.partition_id, "consumerGroup": "g"}],
               "requiredLeases": [old.lease]}),
    )
    .await;
    assert_eq!(response["success"], false, "{response}");
    assert_eq!(db.ack(&new, "a", "completed").await, "ok released");
}

#[queen_tests::on_both_engines]
async fn acks_of_several_groups_and_partitions_can_be_combined() {
    let db = Db::new().await;
    db.push_to("in", "p1", "a b").await;
    db.push_to("in", "p2", "a").await;
    let one = db.pop("'in', 'g', partition => 'p1', batch => 2, subscription_mode => 'all'").await;
    let two = db.pop("'in', 'g', partition => 'p2', subscription_mode => 'all'").await;
    let other = db.pop("'in', 'h', partition => 'p1', batch => 2, subscription_mode => 'all'").await;
    let response = transaction(&db, json!([ack(&other, "a"), ack(&one, "b"), ack(&two, "a"), ack(&one, "a")])).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(db.cursor("in", "g").await, "1|0|f\n0|0|f");
    assert_eq!(db.cursor("in", "h").await, "0|0|t");
}

#[queen_tests::on_both_engines]
async fn a_rollback_of_the_callers_transaction_undoes_all_operations() {
    let db = Db::new().await;
    let batch = lease_one(&db).await;
    db.run("BEGIN").await;
    let response = transaction(&db, json!([{"type": "push", "queue": "out", "payload": 1}, ack(&batch, "a")])).await;
    assert_eq!(response["success"], true);
    db.run("ROLLBACK").await;
    assert_eq!(db.cursor("in", "g").await, "-1|0|t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues WHERE queue = 'out'").await, "0");
}

#[queen_tests::on_both_engines]
async fn pop_insert_push_and_ack_in_one_sql_transaction_are_atomic() {
    let db = Db::new().await;
    db.push("in", "a b").await;
    db.run("CREATE TABLE effect (id text)").await;
    let work = |end: &str| {
        format!(
            "BEGIN;
             CREATE TEMP TABLE got ON COMMIT DROP AS SELECT * FROM queen.pop('in', 'g', subscription_mode => 'all');
             INSERT INTO effect SELECT transaction_id FROM got;
             SELECT queen.push('out', payload, transaction_id => 'out-' || transaction_id) FROM got;
             SELECT queen.ack_lease(lease_id) FROM got;
             {end}"
        )
    };
    db.run(&work("ROLLBACK")).await;
    assert_eq!(db.rows("SELECT * FROM effect").await, "");
    db.run(&work("COMMIT")).await;
    db.run(&work("COMMIT")).await;
    db.run(&work("COMMIT")).await;
    assert_eq!(db.rows("SELECT id FROM effect ORDER BY id").await, "a\nb");
    assert_eq!(db.stored_ids("out").await, "out-a out-b");
}

#[queen_tests::on_both_engines]
async fn a_push_beside_a_completion_that_settles_nothing_is_rejected() {
    for (statuses, has_push, expected) in [
        (["failed", "completed"], true, by_engine("ack_rejected|~|~", "~|0|1")),
        (["failed", "completed"], false, by_engine("~|0|0", "~|0|1")),
        (["completed", "failed"], true, "~|1|0"),
        (["failed", "release"], true, "~|0|0"),
        (["completed", "completed"], true, "~|1|1"),
    ] {
        let db = Db::new().await;
        db.push("in", "a b").await;
        let batch = db.pop("'in', 'g', batch => 2, subscription_mode => 'all'").await;
        let mut operations = vec![ack(&batch, "a"), ack(&batch, "b")];
        operations.iter_mut().zip(statuses).for_each(|(ack, status)| ack["status"] = status.into());
        operations.extend(has_push.then(|| json!({"type": "push", "queue": "out"})));
        let call = format!("queen.transaction({})", quote(&json!(operations).to_string()));
        let columns = "t ->> 'reason', t #> '{results,0,settled}', t #> '{results,1,settled}'";
        assert_eq!(db.rows(&format!("SELECT {columns} FROM {call} t")).await, expected, "{statuses:?}");
    }
}
