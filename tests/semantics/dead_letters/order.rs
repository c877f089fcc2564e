//! The order of replayed messages: dead letters whose group has already processed later messages of the partition.

use crate::dead_letters::plans::{create_plan, query_json, run_replays};
use crate::support::Db;
use serde_json::json;

/// Pops each message of partition `p` as group `g`. Files those with these ids as dead letters, and completes the others.
pub async fn consume(db: &Db, dead: &[&str]) {
    loop {
        let batch = db.pop("'q', 'g', partition => 'p', batch => 1, subscription_mode => 'all'").await;
        if batch.ids.is_empty() {
            return;
        }
        let status = if dead.contains(&batch.ids.as_str()) { "dlq" } else { "completed" };
        assert!(db.ack(&batch, &batch.ids, status).await.starts_with("ok"));
    }
}

async fn overtaken(db: &Db) -> serde_json::Value {
    query_json(
        db,
        "SELECT jsonb_build_object('count', o -> 'count', 'sample', (SELECT jsonb_object_agg(s ->> 'transactionId', s -> 'later')
                                                                       FROM jsonb_array_elements(o -> 'sample') s))
           FROM (SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', dry_run => true) -> 'overtaken') p(o)",
    )
    .await
}

#[queen_tests::on_ordered_engine]
async fn dry_run_counts_dead_letters_with_later_processed_messages() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c d e").await;
    consume(&db, &["a", "c", "e"]).await;
    // Message c is a dead letter too, so only b and d were processed after a. No message follows e.
    assert_eq!(overtaken(&db).await, json!({"count": 2, "sample": {"a": 2, "c": 1}}));
    db.push_to("q", "p", "f").await;
    assert_eq!(overtaken(&db).await["count"], 3, "f would come before the replay of e");
    consume(&db, &[]).await;
    assert_eq!(overtaken(&db).await, json!({"count": 3, "sample": {"a": 3, "c": 2, "e": 1}}));

    let planned =
        "SELECT (queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\", \"overtaken\": \"no\"}') ->> 'planned')";
    assert_eq!(db.rows(planned).await, "0");
    let bad = "SELECT queen.dlq_plan('r', 'c', filter => '{\"overtaken\": \"yes\"}')";
    assert_eq!(db.sqlstate(bad).await, "22023");
}

#[queen_tests::on_ordered_engine]
async fn filter_overtaken_keeps_dead_letters_at_the_end_of_their_partition() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    consume(&db, &["a", "c"]).await;
    let plan = db.rows("SELECT queen.dlq_plan('r', 'c', filter => '{\"overtaken\": \"no\"}') ->> 'planId'").await;
    let ids = format!("SELECT transaction_id FROM queen.dlq_plan_records('{plan}')");
    assert_eq!(db.rows(&ids).await, "c");
}

#[queen_tests::on_ordered_engine]
async fn the_messages_that_a_seek_has_skipped_overtake_nothing() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    settle(&db, "g", "dlq").await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    assert_eq!(overtaken(&db).await["count"], 0);
}

#[queen_tests::on_parallel_engine]
async fn parallel_partitions_have_no_order() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push_to("q", "p", "a b").await;
    consume(&db, &["a"]).await;
    assert_eq!(overtaken(&db).await["count"], 0);
}

/// Settles the next messages of partition `p` with these statuses.
pub async fn settle(db: &Db, group: &str, statuses: &str) {
    for status in statuses.split(' ') {
        let batch = db.pop(&format!("'q', '{group}', partition => 'p', batch => 1, subscription_mode => 'all'")).await;
        assert!(db.ack(&batch, &batch.ids, status).await.starts_with("ok"));
    }
}

/// The group `g` has failed at a, b and c.
pub async fn outage() -> Db {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    settle(&db, "g", "dlq dlq dlq").await;
    db
}

const ORIGINAL: &str = "coalesce(headers ->> 'x-original-transaction-id', transaction_id)";

/// Calls a function for the dead letter of `id`, and returns the warning in its answer.
async fn warning_of(db: &Db, call: &str, id: &str) -> String {
    db.rows(&format!(
        "SELECT coalesce(queen.{call} ->> 'warning', 'none') FROM queen.dlq('q') WHERE {ORIGINAL} = '{id}'"
    ))
    .await
}

pub async fn waiting(db: &Db) -> String {
    db.rows(&format!("SELECT string_agg({ORIGINAL}, ' ') FROM queen.pop('q', 'g', partition => 'p', batch => 100)"))
        .await
}

async fn replay_by_plan(db: &Db, filter: &str) {
    let plan = format!("queen.dlq_plan('r', 'c', filter => '{filter}', rate => 10000, canary => 0)");
    db.run(&format!("SELECT queen.dlq_run(({plan} ->> 'planId')::uuid)")).await;
    run_replays(db).await;
}

async fn try_canary(db: &Db, status: &str) {
    let plan = create_plan(db, ", canary => 1").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(db).await;
    settle(db, "g", status).await;
    db.run(&format!("SELECT queen.dlq_cancel_plan('{plan}')")).await;
}

#[queen_tests::on_ordered_engine]
async fn a_plan_after_canaries_keeps_the_order_and_finds_nothing_overtaken() {
    for (second_canary, expected) in [("dlq", "a b c"), ("completed", "b c")] {
        let db = outage().await;
        try_canary(&db, "dlq").await;
        try_canary(&db, second_canary).await;
        replay_by_plan(&db, r#"{"overtaken": "no"}"#).await;
        assert_eq!(waiting(&db).await, expected);
    }
}

#[queen_tests::on_parallel_engine]
async fn a_parallel_job_that_has_failed_again_comes_last_and_without_a_warning() {
    let db = outage().await;
    try_canary(&db, "dlq").await;
    assert_eq!(warning_of(&db, "dlq_move_v1(id)", "c").await, "none");
    replay_by_plan(&db, r#"{"queue": "q"}"#).await;
    assert_eq!(waiting(&db).await, "c b a");
}

#[queen_tests::on_ordered_engine]
async fn replays_of_releases_keep_their_first_place_whatever_is_left_of_the_original() {
    for (call, is_deleted) in
        [("dlq_repair(id, '1', 'r')", true), ("dlq_move_v1(id)", false), ("dlq_move_v1(id)", true)]
    {
        let db = outage().await;
        warning_of(&db, call, "b").await;
        settle(&db, "g", "dlq").await;
        db.run("ALTER TABLE queen.dlq_event DISABLE TRIGGER ALL; UPDATE queen.dlq_event SET detail = detail - 'fromOffset'").await;
        if is_deleted {
            db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 1}"#).await;
            db.run("SELECT pg_sleep(5)").await;
            db.run("SELECT queen.maintain()").await;
            assert_eq!(db.rows("SELECT count(*) FROM queen.segment").await, "0");
        }
        // Without its offset, a deleted original counts as a message that was handled.
        let decision = if is_deleted { "replay" } else { "refuse" };
        assert_eq!(
            db.rows(&format!("SELECT queen.dlq_move_all('q', if_overtaken => '{decision}') -> 'moved'")).await,
            "3"
        );
        assert_eq!(waiting(&db).await, "a b c", "{call}");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_replay_from_another_key_is_a_new_message() {
    let db = Db::new().await;
    db.push_to("q", "other", "x").await;
    let batch = db.pop("'q', 'g', partition => 'other', subscription_mode => 'all'").await;
    db.ack(&batch, "x", "dlq").await;
    db.push_to("q", "p", "a b").await;
    assert_eq!(warning_of(&db, "dlq_move_v1(id, to_partition => 'p')", "x").await, "none");
    settle(&db, "g", "dlq dlq dlq").await;
    db.run("SELECT queen.dlq_move_all('q')").await;
    assert_eq!(waiting(&db).await, "a b x");
}

#[queen_tests::on_ordered_engine]
async fn an_ignored_event_and_the_replay_of_another_group_overtake_nothing() {
    let db = Db::new().await;
    let subscriber = r#"'q', 'g', '{"handlers": [{"types": ["Priced"]}], "blockOnDeadLetter": false}'"#;
    db.run(&format!("SELECT queen.declare_events({subscriber})")).await;
    let publish = |name: &str| format!(r#"SELECT queen.push('q', '{{"type": "{name}"}}', 'p')"#);
    for name in ["Priced", "Viewed"] {
        db.run(&publish(name)).await;
    }
    settle(&db, "other", "completed dlq").await;
    db.run("SELECT queen.dlq_move_all('q', 'other')").await;
    db.run(&publish("Priced")).await;
    for _ in 0..2 {
        db.run(&format!(
            "SELECT queen.nack(lease_id, transaction_id, 'down', 'dlq') FROM queen.pop_events({subscriber})"
        ))
        .await;
    }
    assert_eq!(db.rows("SELECT queen.dlq_count('q', 'g')").await, "2");
    assert_eq!(overtaken(&db).await["count"], 0);
    assert_eq!(db.notices(r#"SELECT queen.dlq_move_v1(id) FROM queen.dlq('q') ORDER BY "offset""#), "");
}

#[queen_tests::on_ordered_engine]
async fn a_single_move_warns_if_a_newer_message_was_handled() {
    let db = outage().await;
    assert_eq!(warning_of(&db, "dlq_move_v1(id)", "c").await, "none");
    settle(&db, "g", "completed").await;
    assert_eq!(overtaken(&db).await, json!({"count": 2, "sample": {"a": 1, "b": 1}}));
    assert!(warning_of(&db, "dlq_move_v1(id)", "a").await.contains("already handled newer messages"));
}

#[queen_tests::on_ordered_engine]
async fn moves_in_reverse_order_warn() {
    let notices = outage().await.notices(r#"SELECT queen.dlq_move_v1(id) FROM queen.dlq('q') ORDER BY "offset" DESC"#);
    assert_eq!(notices.matches("WARNING:  the replay is out of order").count(), 2, "{notices}");
}

#[queen_tests::on_both_engines]
async fn moving_all_obeys_filter_and_approval() {
    let db = outage().await;
    for filter in ["[]", r#"{"queue": "x"}"#, r#"{"cod": "x"}"#, r#"{"blocking": false}"#, r#"{"blocking": null}"#] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_all('q', filter => '{filter}')")).await, "22023");
    }
    for arguments in ["'x'", "'q', 'other'", r#"'q', filter => '{"code": "x"}'"#] {
        assert_eq!(db.rows(&format!("SELECT queen.dlq_move_all({arguments}) -> 'moved'")).await, "0");
    }
    db.configure("q", r#"{"requireApproval": true}"#).await;
    assert_eq!(db.sqlstate("SELECT queen.dlq_move_all('q')").await, "QN022");
}
