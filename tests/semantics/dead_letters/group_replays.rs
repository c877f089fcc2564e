//! Replays for the group that has failed. The layer model checks that other groups notice nothing.

use crate::dead_letters::plans::{create_plan, run_replays, set_actor, status};
use crate::support::{Db, move_dead_letter, push_and_file_dead_letter};

/// Returns a dead letter of the group `g`, whose message the group `other` has completed.
async fn failed_beside_another(options: &str) -> (Db, String) {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "group"}"#).await;
    db.configure("q", options).await;
    let id = push_and_file_dead_letter(&db, "g").await;
    assert_eq!(consume(&db, "q", "other").await, "1");
    (db, id)
}

async fn consume(db: &Db, queue: &str, group: &str) -> String {
    db.rows(&format!(
        "SELECT count(*) FROM queen.pop('{queue}', '{group}', 9, auto_ack => true, subscription_mode => 'all')"
    ))
    .await
}

#[queen_tests::on_both_engines]
async fn a_group_that_is_away_has_no_backlog_no_alarm_and_no_loss_from_a_replay() {
    let (db, id) = failed_beside_another(r#"{"retentionSeconds": 7200}"#).await;
    move_dead_letter(&db, &format!("'{id}'")).await;
    assert_eq!([consume(&db, "q", "g").await, consume(&db, "q", "later").await], ["1", "1"]);
    let shown = "SELECT json_array_length(queen.list_jobs('{}') -> 'jobs'), count(*) FILTER (WHERE status = 'pending'),
                        (SELECT to_jsonb(p) ->> 'skipped' FROM queen.seek_preview('q', 'other', to_end => true) p) FROM queen.messages('q')";
    assert_eq!(db.rows(shown).await, "0|0|0");
    for _ in 0..2 {
        db.run("SELECT pg_sleep(4000); SELECT queen.maintain()").await;
        let other = "SELECT pending, deleted_unread, queen.has_work('q', 'other') FROM queen.consumer_groups WHERE consumer_group = 'other'";
        assert_eq!([db.rows(other).await, db.rows("SELECT kind FROM queen.problems()").await], ["0|0|f", ""]);
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.group_replay").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_plan_keeps_the_audience_that_was_approved() {
    let (db, _) = failed_beside_another(r#"{"requireApproval": true}"#).await;
    let plan = create_plan(&db, "").await;
    set_actor(&db, "bob").await;
    db.run(&format!("SELECT queen.dlq_approve('{plan}'), queen.dlq_run('{plan}')")).await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    let shown = status(&db, &plan).await;
    assert!(shown["replayTo"] == "group" && shown["otherGroups"]["count"] == 0, "{shown}");
    run_replays(&db).await;
    assert_eq!([consume(&db, "q", "g").await, consume(&db, "q", "other").await], ["1", "0"]);
    assert_eq!(status(&db, &plan).await["canary"]["settled"], 1);
}

#[tokio::test]
async fn without_its_group_a_dead_letter_stays_until_it_is_sent_to_all_or_elsewhere() {
    for queue in ["q", "elsewhere"] {
        let (db, id) = failed_beside_another("{}").await;
        db.run("SELECT queen.drop_consumer_group('g')").await;
        assert!(db.error(&format!("SELECT queen.dlq_move_v1('{id}')")).await.1.contains("group"));
        let choice = if queue == "q" { "'all'" } else { "NULL" };
        db.run(&format!("SELECT queen.dlq_run((queen.dlq_plan_for({choice}, 'why', 'how', '{{{id}}}', to_queue => '{queue}') ->> 'planId')::uuid)")).await;
        run_replays(&db).await;
        assert_eq!(consume(&db, queue, "other").await, "1");
    }
}
