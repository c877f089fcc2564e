//! A job that is cancelled while it is a dead letter stays cancelled through a replay.

use crate::dead_letters::plans::{create_plan, query_json, run_replays};
use crate::support::Db;
use serde_json::json;

const MOVE_ALL: &str = "SELECT queen.dlq_move_all('q') -> 'moved'";

/// Pushes a job that fails in these groups, and returns the call that cancels it for the group `g`.
async fn dead_job(db: &Db, groups: &[&str]) -> String {
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', 'k')").await;
    for group in groups {
        fail(db, group).await;
    }
    format!("SELECT queen.cancel('q', '{id}', 'g')")
}

async fn fail(db: &Db, group: &str) {
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', '{group}')")).await;
}

#[queen_tests::on_both_engines]
async fn a_cancel_discards_the_dead_letter_of_its_group() {
    let db = Db::new().await;
    let cancel = dead_job(&db, &["g", "other"]).await;
    assert_eq!([db.rows(&cancel).await, db.rows(&cancel).await], ["cancelled", "done"]);
    let statuses = "SELECT consumer_group, status FROM queen.dead_letter_record ORDER BY 1";
    assert_eq!(db.rows(statuses).await, "g|discarded\nother|pending");
    let audit = "SELECT detail ->> 'note' FROM queen.dlq_events() WHERE action = 'discarded'";
    assert_eq!(db.rows(audit).await, "the job was cancelled");
    assert_eq!(db.rows(MOVE_ALL).await, "1");
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    db.verify().await;
}

#[tokio::test]
async fn an_approved_plan_leaves_out_a_cancelled_replay_whose_message_is_deleted() {
    let db = Db::new().await;
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 60}"#).await;
    let cancel = dead_job(&db, &["g"]).await;
    db.run(MOVE_ALL).await;
    fail(&db, "g").await;
    db.age("q", 3600).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.segment").await, "0");
    let plan = create_plan(&db, "").await;
    db.run(&format!("SET queen.actor = 'bob'; SELECT queen.dlq_approve('{plan}')")).await;
    assert_eq!(db.rows(&cancel).await, "cancelled");
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    assert_eq!(db.rows("SELECT moved, gone FROM queen.replay_plans").await, "0|1");
}

#[tokio::test]
async fn a_key_continues_after_its_dead_letter_is_cancelled() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    let cancel = dead_job(&db, &["g"]).await;
    db.push_to("q", "k", "next").await;
    assert_eq!(db.rows(&cancel).await, "cancelled");
    assert_eq!(db.pop("'q', 'g'").await.ids, "next");
}

#[tokio::test]
async fn a_cancel_fails_if_its_snapshot_lacks_the_dead_letter() {
    let db = Db::new().await;
    let (cancel, old) = (dead_job(&db, &[]).await, db.session().await);
    old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    fail(&db, "g").await;
    assert_eq!(old.sqlstate(&cancel).await, "40001");
}

#[tokio::test]
async fn a_cancelled_flow_discards_its_dead_members_unless_that_needs_a_second_person() {
    for is_guarded in [false, true] {
        let db = Db::new().await;
        db.configure("q", &json!({"requireDiscardApproval": is_guarded}).to_string()).await;
        let flow = db.rows("SELECT queen.open_flow('last', '{}')").await;
        let id = db.rows(&format!("SELECT message_id FROM queen.push_to_flow('{flow}', 'q', '1')")).await;
        fail(&db, "g").await;
        let answer = query_json(&db, &format!("SELECT queen.cancel_flow('{flow}')")).await;
        if is_guarded {
            assert_eq!(answer, json!({"cancelled": 1, "left": {"dead": 1}}));
            assert_eq!(db.sqlstate(&format!("SELECT queen.cancel('q', '{id}', 'g')")).await, "QN022");
        } else {
            assert_eq!(answer, json!({"cancelled": 2, "left": {}}));
            assert_eq!(db.rows(MOVE_ALL).await, "0");
        }
    }
}
