//! How views, problems, filters and plans report blocked keys.

use crate::dead_letters::plans::{create_plan, query_json, run_replays, status};
use crate::support::{Batch, Db};
use serde_json::{Value, json};

async fn pop(db: &Db, key: &str) -> Batch {
    db.pop(&format!("'q', 'g', partition => '{key}', batch => 1, subscription_mode => 'all'")).await
}

async fn settle(db: &Db, key: &str, status: &str) {
    let batch = pop(db, key).await;
    assert!(db.ack(&batch, &batch.ids, status).await.starts_with("ok"));
}

/// The key `a` is blocked with two followers, and `b` with none. The dead letter of `Default` blocks nothing.
async fn incident() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "group"}"#).await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    for (key, ids) in [("a", "a1 a2 a3"), ("b", "b1"), ("Default", "d1")] {
        db.push_to("q", key, ids).await;
        settle(&db, key, "dlq").await;
        db.run("SELECT pg_sleep(1)").await;
    }
    db
}

/// Returns the blocked keys with their followers, and checks that all counts agree.
async fn blocked(db: &Db) -> String {
    let keys = db.rows("SELECT count(*) FROM queen.blocked_keys").await;
    for count in [
        "queen.count_blocked_keys('q', 'g')",
        "queen.dlq_count('q', status => 'blocking')",
        "count(*) FROM queen.dlq_list_v2(status => 'blocking')",
        "count(*) FROM queen.dlq_export_v2(status => 'blocking')",
        "coalesce(sum(pending + approved), 0) FROM queen.dlq_failures_v2(status => 'blocking')",
        "coalesce(sum(count), 0) FROM queen.problems() WHERE kind = 'keys_blocked'",
        r#"queen.dlq_discard(NULL, 'test', 'n', '{"blocking": true}', dry_run => true)"#,
    ] {
        assert_eq!(db.rows(&format!("SELECT {count}")).await, keys, "{count}");
    }
    db.rows(
        "SELECT coalesce(string_agg(partition || ':' || waiting, ' ' ORDER BY partition), '') FROM queen.blocked_keys",
    )
    .await
}

#[queen_tests::on_ordered_engine]
async fn a_key_is_listed_while_its_dead_letter_is_open() {
    let db = incident().await;
    assert_eq!(blocked(&db).await, "a:2 b:0");
    assert_eq!(db.notices("SELECT queen.dlq_move_v1(dlq_id) FROM queen.blocked_keys WHERE partition = 'a'"), "");
    assert_eq!(blocked(&db).await, "b:0");
    settle(&db, "a", "dlq").await;
    assert_eq!(blocked(&db).await, "a:2 b:0", "the failed replay is no follower");
    db.run(r#"SELECT queen.dlq_discard(NULL, 'test', 'n', '{"blocking": true}')"#).await;
    assert_eq!(blocked(&db).await, "");
    assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq()").await, "d1");
}

#[queen_tests::on_ordered_engine]
async fn no_key_is_listed_for_another_tenant_or_after_a_switch_to_parallel() {
    let db = incident().await;
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000007'").await;
    assert_eq!(blocked(&db).await, "");
    db.run("RESET queen.tenant").await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    assert_eq!(blocked(&db).await, "");
}

#[queen_tests::on_ordered_engine]
async fn the_problem_becomes_critical_after_an_hour() {
    let db = incident().await;
    let problem = "SELECT severity || ' ' || (details ->> 'waiting') FROM queen.problems() WHERE kind = 'keys_blocked'";
    assert_eq!(db.rows(problem).await, "warning 2");
    db.run("SELECT pg_sleep(3600)").await;
    assert_eq!(db.rows(problem).await, "critical 2");
}

async fn dry_run(db: &Db, replay_to: &str, more: &str) -> Value {
    let filter = r#"filter => '{"queue": "q"}'"#;
    query_json(db, &format!("SELECT queen.dlq_plan_for('{replay_to}', 'r', 'c', {filter}, dry_run => true {more})"))
        .await
}

#[queen_tests::on_ordered_engine]
async fn a_plan_counts_blocked_keys_and_warns_of_replays_that_go_elsewhere() {
    let db = incident().await;
    let plan = dry_run(&db, "all", "").await;
    assert_eq!(
        json!(["planned", "blockedKeys", "waitingEvents", "warnings"].map(|key| &plan[key])),
        json!([3, 2, 2, []])
    );
    db.pop("'q', 'other'").await;
    assert_eq!(dry_run(&db, "group", "").await["warnings"], json!([]));
    assert!(dry_run(&db, "all", "").await["warnings"].to_string().contains("other groups get each replay"));
    let elsewhere = dry_run(&db, "group", ", to_partition => 'b'").await;
    assert!(elsewhere["warnings"].to_string().contains("1 blocked key(s) will go on without"), "{elsewhere}");
}

#[queen_tests::on_ordered_engine]
async fn canary_and_records_follow_a_replay_ahead_of_the_cursor() {
    for (ending, progress, count, state) in
        [("completed", "processed", "settled", "done"), ("dlq", "failed_again", "failedAgain", "canary_done")]
    {
        let db = incident().await;
        let plan = create_plan(&db, ", canary => 1, auto_widen => true").await;
        db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
        db.run("CALL queen.run_replays(100)").await;
        let record = format!("SELECT progress FROM queen.dlq_plan_records('{plan}') WHERE is_canary");
        assert_eq!(db.rows(&record).await, "waiting");
        let replay = pop(&db, "a").await;
        assert_eq!(db.rows(&record).await, "in_progress");
        assert_eq!(status(&db, &plan).await["canary"]["stillPending"], 1);
        db.ack(&replay, &replay.ids, ending).await;
        assert_eq!(db.rows(&record).await, progress);
        db.run("SELECT pg_sleep(2)").await;
        run_replays(&db).await;
        let status = status(&db, &plan).await;
        assert_eq!((&status["canary"][count], &status["state"]), (&json!(1), &json!(state)));
    }
}
