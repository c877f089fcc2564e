//! message_life: the content of a message, and what happened to it.

use crate::support::{Db, file_dead_letter};
use serde_json::{Value, json};

async fn life(db: &Db, partition: &str, offset: i64) -> Value {
    let text = db.rows(&format!("SELECT queen.message_life('{partition}', {offset})")).await;
    if text == "~" { Value::Null } else { serde_json::from_str(&text).unwrap() }
}

/// Returns the state of each group, as `group=state`.
fn states(life: &Value) -> String {
    let groups = life["groups"].as_array().unwrap().iter();
    groups
        .map(|g| format!("{}={}", g["group"].as_str().unwrap(), g["state"].as_str().unwrap()))
        .collect::<Vec<_>>()
        .join(" ")
}

#[queen_tests::on_ordered_engine]
async fn each_group_has_a_state_for_each_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryBackoff": "fixed", "retryDelay": 60000}"#).await;
    db.push("q", "a b c d").await;
    let partition = db.partition_id("q", "Default").await;
    db.pop("'q', 'done', 2, subscription_mode => 'all', auto_ack => true").await;
    let batch = db.pop("'q', 'failed', 1, subscription_mode => 'all'").await;
    db.ack(&batch, "a", "dlq").await;
    let batch = db.pop("'q', 'failed', 2").await;
    db.ack(&batch, "b", "failed").await;
    db.pop("'q', 'leased', 2, subscription_mode => 'all'").await;
    for (offset, wanted) in [
        (0, "done=processed failed=dead_letter leased=in_progress"),
        (1, "done=processed failed=resting leased=in_progress"),
        (3, "done=waiting failed=resting leased=waiting"),
    ] {
        let life = life(&db, &partition, offset).await;
        assert_eq!(states(&life), wanted, "{offset}");
        assert_eq!(life["groups"][1]["dueAt"].is_string(), offset > 0, "{life}");
        assert_eq!(life["groups"][2]["leaseExpiresAt"].is_string(), offset < 3, "{life}");
    }
    assert_eq!(life(&db, &partition, 4).await, Value::Null);
    assert_eq!(life(&db, "0190aaaa-0000-7000-8000-00000000000f", 0).await, Value::Null);

    // Retention removes the messages before group `leased` has processed them.
    db.run("SELECT queen.configure('q', '{\"maxWaitTimeSeconds\": 1}')").await;
    db.age("q", 60).await;
    db.run("SELECT queen.maintain()").await;
    let removed = life(&db, &partition, 0).await;
    assert_eq!(states(&removed), "done=processed failed=dead_letter leased=removed");
    assert_eq!((&removed["message"], &removed["address"]["queue"]), (&Value::Null, &json!("q")));
    assert_eq!(
        life(&db, &partition, 1).await,
        Value::Null,
        "nothing is known about a removed message without a dead letter"
    );
}

#[queen_tests::on_both_engines]
async fn a_message_is_removed_for_a_group_that_has_not_read_its_partition_yet() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 600}"#).await;
    db.push("q", "a").await;
    db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
    db.push_to("q", "new", "b").await;
    db.age("q", 3600).await;
    db.push_to("q", "new", "c").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "c");
    let partition = db.partition_id("q", "new").await;
    let state = |offset: u32| format!("SELECT state FROM queen.message_groups('{partition}', {offset})");
    assert_eq!([db.rows(&state(0)).await, db.rows(&state(1)).await], ["removed", "waiting"]);
}

#[queen_tests::on_parallel_engine]
async fn parallel_partitions_have_the_same_states() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "retryBackoff": "fixed", "retryDelay": 60000}"#).await;
    db.push("q", "a b c d e").await;
    let partition = db.partition_id("q", "Default").await;
    let first = db.pop("'q', 'g', 1, subscription_mode => 'all'").await;
    db.pop("'q', 'g', 1").await;
    let third = db.pop("'q', 'g', 1").await;
    db.ack(&third, "c", "failed").await;
    db.ack(&first, "a", "completed").await;
    let mut found = Vec::new();
    for offset in 0..5 {
        found.push(states(&life(&db, &partition, offset).await));
    }
    assert_eq!(found, ["g=processed", "g=in_progress", "g=resting", "g=waiting", "g=waiting"]);
}

#[queen_tests::on_both_engines]
async fn a_replayed_message_and_its_copy_show_each_other_and_the_decisions() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let id = file_dead_letter(&db, "g").await;
    let partition = db.partition_id("q", "Default").await;
    db.run(&format!("SELECT queen.record_trace('{partition}', 'a', '{{\"k\": 1}}', 'g', 'checked')")).await;
    let plan = format!("queen.dlq_plan('no sku', 'change 4711', ARRAY['{id}']::uuid[], canary => 0)");
    db.run(&format!("SELECT queen.dlq_run((({plan}) ->> 'planId')::uuid)")).await;
    db.run("CALL queen.run_replays(1000)").await;

    let original = life(&db, &partition, 0).await;
    assert_eq!(states(&original), "g=processed", "a replayed dead letter is settled");
    let dead = &original["deadLetters"][0];
    assert_eq!((&dead["status"], &dead["error"], &dead["group"]), (&json!("replayed"), &json!("boom"), &json!("g")));
    let events: Vec<&str> =
        original["events"].as_array().unwrap().iter().map(|e| e["action"].as_str().unwrap()).collect();
    assert_eq!(events, ["plan_created", "plan_started", "replay_moved", "plan_done"]);
    assert_eq!(original["events"][0]["reason"], "no sku");
    assert_eq!((&original["traces"][0]["name"], &original["traces"][0]["data"]), (&json!("checked"), &json!({"k": 1})));
    let copy = &original["copies"][0];
    assert_eq!(
        (&copy["relation"], &copy["partitionId"], &copy["offset"], &copy["transactionId"]),
        (&json!("replayed_to"), &json!(partition), &json!(1), &json!(format!("dlq:{id}")))
    );

    assert_eq!((&copy["now"], &original["groups"][0]["position"]), (&json!("waiting"), &json!(1)));
    let batch = db.pop("'q', 'g'").await;
    db.ack(&batch, &batch.ids, "dlq").await;
    assert_eq!(life(&db, &partition, 0).await["copies"][0]["now"], "failed_again");

    let replayed = life(&db, &partition, 1).await;
    assert_eq!((states(&replayed).as_str(), replayed["lastOffset"].as_i64()), ("g=dead_letter", Some(1)));
    let from = &replayed["copies"][0];
    assert_eq!(
        (&from["relation"], &from["offset"], &from["transactionId"]),
        (&json!("replayed_from"), &json!(0), &json!("a"))
    );

    // The dead letter and the audit remain when the queue is dropped.
    db.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(life(&db, &partition, 1).await, Value::Null);
}

#[queen_tests::on_both_engines]
async fn a_copy_that_has_failed_again_is_shown_as_failed_after_a_decision_about_it() {
    let plan =
        "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', ARRAY['{id}']::uuid[], canary => 0) ->> 'planId')::uuid)";
    for (replay, decision) in [
        ("SELECT queen.dlq_move_v1('{id}')", "SELECT queen.dlq_move_v1('{id}')"),
        (plan, "SELECT queen.dlq_delete_row('{id}')"),
        (plan, "SELECT queen.dlq_repair('{id}', '1', 'typing error')"),
    ] {
        let db = Db::new().await;
        db.push("q", "a").await;
        for call in [replay, decision] {
            let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
            db.ack(&batch, &batch.ids, "dlq").await;
            let id = db.rows("SELECT id FROM queen.dlq()").await;
            db.run(&call.replace("{id}", &id)).await;
            db.run("CALL queen.run_replays(1000)").await;
        }
        let original = life(&db, &db.partition_id("q", "Default").await, 0).await;
        assert_eq!(original["copies"][0]["now"], "failed_again", "{decision}: {original}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_cancelled_message_is_no_copy() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "a").await;
    let cancel = "SELECT queen.cancel('q', message_id) FROM queen.messages('q')";
    assert_eq!(db.rows(cancel).await, "cancelled");
    let cancelled = life(&db, &db.partition_id("q", "Default").await, 0).await;
    assert_eq!(cancelled["copies"], json!([]));
}

#[queen_tests::on_both_engines]
async fn a_damaged_message_is_a_problem_of_its_own() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("UPDATE queen.segment SET data = set_byte(data, 60, get_byte(data, 60) # 1)").await;
    let life = life(&db, &db.partition_id("q", "Default").await, 0).await;
    assert_eq!((&life["message"], &life["problem"]["code"]), (&Value::Null, &json!("QN011")));
    assert_eq!(life["address"]["partition"], "Default");
}
