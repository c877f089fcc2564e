//! Failures, pauses and job lists follow the message that was delivered, also when conflation or retention replaces it.

use crate::support::{Db, jobs};

const NEWEST: &str = "queen.pop('q', 'g', subscription_mode => 'all', conflation => true) m";
const IN_ORDER: &str = "queen.pop('q', 'g', subscription_mode => 'all') m";

async fn push(db: &Db, n: i32) -> String {
    db.rows(&format!("SELECT message_id FROM queen.push('q', '{n}', 'p')")).await
}

/// Returns the payload and the number of earlier failures.
async fn fail(db: &Db, pop: &str, arguments: &str) -> String {
    let nack = format!("queen.nack(lease_id, transaction_id, 'no ' || payload::text, {arguments})");
    db.rows(&format!("SELECT payload, failures FROM {pop}, {nack}")).await
}

async fn consume(db: &Db) -> String {
    db.rows(&format!("SELECT payload FROM {NEWEST} WHERE queen.ack_lease(lease_id) > 0")).await
}

#[tokio::test]
async fn replays_hide_no_message_from_a_conflating_group_and_the_plan_says_so() {
    let db = Db::new().await;
    for price in [10, 15] {
        push(&db, price).await;
        fail(&db, NEWEST, "status => 'dlq'").await;
    }
    push(&db, 18).await;
    push(&db, 20).await;
    let plan =
        db.rows(r#"SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "q"}', rate => 1000, canary => 0, if_overtaken => 'replay')"#).await;
    let plan: serde_json::Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(plan["conflatingGroups"]["sample"], serde_json::json!([{"queue": "q", "consumerGroup": "g"}]));
    db.run(&format!("SELECT queen.dlq_run('{}')", plan["planId"].as_str().expect("an id"))).await;
    while db.rows("SELECT state FROM queen.replay_plans").await != "done" {
        db.run("CALL queen.run_replays()").await;
    }
    assert_eq!(
        [consume(&db).await, consume(&db).await, consume(&db).await, consume(&db).await],
        ["20", "10", "15", ""]
    );
    db.verify().await;
}

#[tokio::test]
async fn a_newer_message_replaces_a_replay_and_a_producer_cannot_forge_one() {
    let db = Db::new().await;
    push(&db, 10).await;
    fail(&db, NEWEST, "status => 'dlq'").await;
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    db.run("SELECT queen.push('q', '20', 'p', 'dlq:mine')").await;
    assert_eq!([consume(&db).await, consume(&db).await], ["20", ""]);
}

#[tokio::test]
async fn jobs_run_now_and_job_state_mean_the_message_that_a_conflating_group_has_got() {
    let db = Db::new().await;
    let ids = [push(&db, 0).await, push(&db, 1).await, push(&db, 2).await].map(|id| format!("'{id}'")).join(", ");
    let each =
        |call: &str| format!("SELECT string_agg(queen.{call}('q', id, 'g'), ' ') FROM unnest(ARRAY[{ids}]::uuid[]) id");
    let listed = |state: &str| format!(r#"SELECT "offset", error FROM {}"#, jobs(state));
    assert_eq!(fail(&db, NEWEST, "delay => '1 h'").await, "2|0");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(&listed("retrying")).await, "2|no 2");
    assert_eq!(db.rows(&each("run_now")).await, "waiting waiting due");

    assert_eq!(db.rows(&format!("SELECT payload, failures FROM {NEWEST}")).await, "2|1");
    assert_eq!(db.rows(&each("job_state")).await, "waiting waiting running");
    assert_eq!(db.rows(&listed("running")).await, "2|no 2");
}

#[tokio::test]
async fn the_newest_message_inherits_no_failures() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 1, "retryBackoff": "none"}"#).await;
    for n in 1..=3 {
        push(&db, n).await;
        assert_eq!(fail(&db, NEWEST, "status => 'failed'").await, format!("{n}|0"));
    }
    assert_eq!(fail(&db, NEWEST, "status => 'failed'").await, "3|1");
    assert_eq!(db.rows("SELECT payload FROM queen.dlq()").await, "3");
}

#[tokio::test]
async fn a_deleted_message_takes_its_pause_and_its_failures_along() {
    for (pop, arguments) in
        [IN_ORDER, NEWEST].into_iter().flat_map(|pop| [(pop, "delay => '1 h'"), (pop, "status => 'failed'")])
    {
        let db = Db::new().await;
        db.configure("q", r#"{"retentionSeconds": 500, "retryLimit": 1, "retryBackoff": "none"}"#).await;
        push(&db, 1).await;
        assert_eq!(fail(&db, pop, arguments).await, "1|0");
        db.age("q", 1000).await;
        push(&db, 2).await;
        db.run("SELECT queen.maintain()").await;
        assert_eq!(fail(&db, pop, "status => 'failed'").await, "2|0", "{pop} {arguments}");
        assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
        db.verify().await;
    }
}
