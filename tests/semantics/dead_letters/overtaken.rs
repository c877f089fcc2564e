//! Bulk replays, plans and repairs keep the order of a key, unless the caller decides otherwise.

use crate::dead_letters::order::{consume, outage, settle, waiting};
use crate::dead_letters::plans::{create_plan, query_json, run_replays};
use crate::support::Db;
use serde_json::json;

const MOVE_ALL: &str = "SELECT queen.dlq_move_all('q')";
const PLAN: &str = r#"SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "q"}')"#;
const REPAIR: &str = "SELECT queen.dlq_repair(id, '1', 'r') FROM queen.dlq('q') WHERE transaction_id = 'a'";
const PLAN_REPAIR: &str =
    "SELECT queen.dlq_plan('r', 'c', ARRAY[id], repair => '1') FROM queen.dlq('q') WHERE transaction_id = 'a'";
const PENDING: &str = "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.dlq('q')";

/// The message b has overtaken the dead letter a, but not c.
async fn overtaken() -> Db {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    consume(&db, &["a", "c"]).await;
    db
}

async fn run(db: &Db, plan: &str) -> serde_json::Value {
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(db).await;
    moved_and_refused(db, plan).await
}

async fn moved_and_refused(db: &Db, plan: &str) -> serde_json::Value {
    let status = query_json(db, &format!("SELECT queen.dlq_plan_status('{plan}')")).await;
    json!([status["moved"], status["refused"]])
}

#[tokio::test]
async fn a_newer_message_that_was_handled_or_waits_stops_each_call() {
    let is_waiting = outage().await;
    is_waiting.push_to("q", "p", "d").await;
    for (db, pending) in [(overtaken().await, "a c"), (is_waiting, "a b c")] {
        for call in [MOVE_ALL, PLAN, REPAIR, PLAN_REPAIR] {
            assert_eq!(db.sqlstate(call).await, "QN028", "{call}");
        }
        assert_eq!(db.rows(PENDING).await, pending);
    }
}

#[tokio::test]
async fn the_caller_skips_or_replays_the_overtaken_ones() {
    for (decision, moved, delivered) in [("skip", 1, "c"), ("replay", 2, "a c")] {
        let db = overtaken().await;
        let counts = query_json(&db, &format!("SELECT queen.dlq_move_all('q', if_overtaken => '{decision}')")).await;
        assert_eq!(json!([counts["moved"], counts["overtaken"]]), json!([moved, 1]));
        assert_eq!(waiting(&db).await, delivered);

        let db = overtaken().await;
        let plan = create_plan(&db, &format!(", canary => 0, if_overtaken => '{decision}'")).await;
        assert_eq!(run(&db, &plan).await, json!([moved, 0]));
        assert_eq!(waiting(&db).await, delivered);
    }
}

#[tokio::test]
async fn a_repair_can_be_replayed_but_not_skipped() {
    let db = overtaken().await;
    let with = |call: &str, decision: &str| call.replace(") FROM", &format!(", if_overtaken => '{decision}') FROM"));
    for call in [REPAIR, PLAN_REPAIR] {
        for invalid in ["skip", "yes"] {
            assert_eq!(db.sqlstate(&with(call, invalid)).await, "22023");
        }
    }
    assert_eq!(db.sqlstate("SELECT queen.dlq_move_all('q', if_overtaken => 'yes')").await, "22023");
    db.run(&with(PLAN_REPAIR, "replay")).await;
    db.run("SELECT queen.dlq_send_repair(plan_id) FROM queen.replay_plans").await;
    assert_eq!(waiting(&db).await, "a");
}

#[tokio::test]
async fn no_decision_is_needed_where_nobody_relies_on_the_order() {
    let unblocked = overtaken().await;
    unblocked.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": false}')"#).await;
    let selected = r#"SELECT queen.dlq_plan('r', 'c', filter => '{"overtaken": "no"}', dry_run => true) -> 'planned'"#;
    assert_eq!(unblocked.rows(selected).await, "1", "the filter applies to each ordered partition");

    let without_key = Db::new().await;
    without_key.configure("q", r#"{"parallel": "none"}"#).await;
    without_key.push("q", "a b").await;
    let batch = without_key.pop("'q', 'g', batch => 1").await;
    without_key.ack(&batch, "a", "dlq").await;

    let reported_late = overtaken().await;
    reported_late.run("UPDATE queen.dead_letter_record SET reason = 'reported_late'").await;
    for db in [unblocked, without_key, reported_late] {
        db.run(&format!("BEGIN; {REPAIR}; ROLLBACK; {PLAN}")).await;
        assert_eq!(db.rows(&format!("{MOVE_ALL} -> 'overtaken'")).await, "0");
    }

    let db = overtaken().await;
    let plan = create_plan(&db, ", canary => 0, to_partition => 'elsewhere'").await;
    assert_eq!(run(&db, &plan).await, json!([2, 0]));
}

#[tokio::test]
async fn a_pending_push_of_the_same_transaction_overtakes() {
    let db = outage().await;
    for call in [MOVE_ALL, REPAIR] {
        db.run("BEGIN; SELECT queen.push('q', '200', 'p')").await;
        assert_eq!(db.sqlstate(call).await, "QN028");
        db.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn a_plan_leaves_what_is_overtaken_after_its_canary() {
    for (newer, expected) in [(None, [3, 0]), (Some("d"), [1, 2])] {
        let db = outage().await;
        let plan = create_plan(&db, ", canary => 1").await;
        run(&db, &plan).await;
        settle(&db, "g", "completed").await;
        if let Some(id) = newer {
            db.push_to("q", "p", id).await;
        }
        db.run(&format!("SELECT queen.dlq_widen('{plan}')")).await;
        run_replays(&db).await;
        assert_eq!(moved_and_refused(&db, &plan).await, json!(expected));
        assert_eq!(waiting(&db).await, newer.unwrap_or("b c"));
    }
}

#[tokio::test]
async fn the_replays_of_a_plan_for_another_group_overtake_nothing() {
    let db = outage().await;
    settle(&db, "h", "dlq dlq dlq").await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    let plan = create_plan(&db, ", canary => 3").await;
    run(&db, &plan).await;
    db.run(&format!("SELECT queen.dlq_widen('{plan}')")).await;
    run_replays(&db).await;
    assert_eq!(moved_and_refused(&db, &plan).await, json!([6, 0]));
}

#[tokio::test]
async fn an_approval_covers_the_decision() {
    let db = outage().await;
    db.configure("q", r#"{"requireApproval": true}"#).await;
    db.run(&format!("{PLAN_REPAIR}; SET queen.actor = 'bob'")).await;
    db.run("SELECT queen.dlq_approve(plan_id) FROM queen.replay_plans").await;
    db.push_to("q", "p", "d").await;
    let send = "SELECT queen.dlq_send_repair(plan_id) FROM queen.replay_plans";
    let insist = "SELECT queen.dlq_repair(dlq_id, '1', 'r', if_overtaken => 'replay') FROM queen.replay_item";
    assert_eq!([db.sqlstate(send).await, db.sqlstate(insist).await], ["QN028"; 2]);
    db.run("UPDATE queen.replay_plan SET if_overtaken = 'replay'").await;
    assert_eq!(db.sqlstate(send).await, "QN024");
}

#[tokio::test]
async fn a_plan_of_an_older_release_runs_as_approved() {
    let db = outage().await;
    let plan = create_plan(&db, ", canary => 0").await;
    db.run(
        "UPDATE queen.replay_plan SET if_overtaken = NULL;
         UPDATE queen.replay_plan p SET digest = queen.replay_digest(p, ARRAY(SELECT dlq_id FROM queen.replay_item ORDER BY n))",
    )
    .await;
    db.push_to("q", "p", "d").await;
    assert_eq!(run(&db, &plan).await, json!([3, 0]));
}

#[tokio::test]
async fn the_deleted_originals_of_replays_that_have_failed_again_overtake_nothing() {
    let db = outage().await;
    db.run(MOVE_ALL).await;
    settle(&db, "g", "dlq dlq dlq").await;
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 60}"#).await;
    db.age("q", 3600).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.segment").await, "0");
    db.run(MOVE_ALL).await;
    assert_eq!(waiting(&db).await, "a b c");
}
