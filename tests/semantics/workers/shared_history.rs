//! The settings of a worker delete no messages that another service may want to read again.

use crate::support::{Db, PRESETS};
use serde_json::json;

const YEAR: i32 = 31_536_000;
const CONSUMER: &str = "SELECT queen.pop('q', 'billing')";
const SUBSCRIBER: &str = r#"SELECT queen.declare_events('q', 'billing', '{"handlers": [{"types": ["*"]}]}')"#;
const UNORDERED_SUBSCRIBER: &str =
    r#"SELECT queen.declare_events('q', 'billing', '{"handlers": [{"types": ["*"]}], "ordered": false}')"#;
const ORDERED_GROUP: &str = r#"SELECT queen.configure_group('q', 'billing', '{"parallel": "none"}')"#;

/// Starts a worker, and returns the queue's retention and whether a note says that its setting was left out.
async fn keep_finished(db: &Db, seconds: i32) -> (i32, bool) {
    let settings = json!({"setKeepSeconds": seconds});
    let notes = db.rows(&format!("SELECT queen.declare_jobs('q', 'mail', '{settings}') -> 'notes'")).await;
    let note =
        format!("does not set completedRetentionSeconds of the queue `q` to {seconds}, because the group `billing`");
    let retention = db.rows("SELECT queen.configure('q') -> 'completedRetentionSeconds'").await;
    (retention.parse().unwrap(), notes.contains(&note))
}

#[tokio::test]
async fn a_worker_neither_starts_nor_shortens_the_retention_of_another_service() {
    let db = Db::new().await;
    let retentions = [
        json!({"completedRetentionSeconds": YEAR}),
        json!({}),
        json!({"completedRetentionSeconds": 1, "retentionEnabled": false}),
    ];
    for preset in PRESETS {
        for reader in [CONSUMER, SUBSCRIBER, UNORDERED_SUBSCRIBER, ORDERED_GROUP] {
            for retention in &retentions {
                let case = format!("{preset:?}, {retention}, {reader}");
                db.run("SELECT queen.drop_queue('q')").await;
                db.create("q", preset).await;
                db.run(&format!("SELECT queen.configure('q', '{retention}'); {reader}")).await;
                // The first start can make it a queue for jobs.
                let starts = [keep_finished(&db, 2).await, keep_finished(&db, 2).await];
                db.push_to("q", "ada", "a").await;
                for group in ["billing", "mail"] {
                    let pop = format!("'q', '{group}', auto_ack => true, subscription_mode => 'all'");
                    assert_eq!(db.pop(&pop).await.ids, "a", "{case}");
                }
                db.age("q", 60).await;
                db.run("SELECT queen.maintain()").await;
                assert_eq!(db.stored_ids("q").await, "a", "{case}");
                assert!(starts.iter().all(|&(_, has_note)| has_note), "{case}");
            }
        }
    }
}

#[tokio::test]
async fn a_worker_may_lengthen_the_retention_of_another_service() {
    let db = Db::new().await;
    for reader in [CONSUMER, SUBSCRIBER] {
        db.run(&format!("SELECT queen.drop_queue('q'); {reader}")).await;
        assert_eq!(keep_finished(&db, YEAR).await, (YEAR, false));
        assert_eq!(keep_finished(&db, YEAR).await, (YEAR, false));
        assert_eq!(keep_finished(&db, YEAR - 1).await, (YEAR, true));
        assert_eq!(keep_finished(&db, 0).await, (0, false), "0 means for ever");
        assert_eq!(keep_finished(&db, YEAR).await, (0, true));
    }
}

#[tokio::test]
async fn a_guest_changes_no_option_when_it_starts_or_pops() {
    let db = Db::new().await;
    let settings = json!({"setKeepSeconds": 1, "deadLetterTo": ""});
    for reader in [CONSUMER, "CALL queen.wait('q', 'billing', 1)"] {
        db.run(r#"SELECT queen.drop_queue('q'), queen.configure('q', '{"deadLetterTo": ".failed"}')"#).await;
        db.run(reader).await;
        let before = db.rows("SELECT options FROM queen.queue").await;
        db.run(&format!("SELECT queen.pop_jobs('q', 'mail', settings => '{settings}')")).await;
        let notes = db.rows(&format!("SELECT queen.declare_jobs('q', 'mail', '{settings}') -> 'notes'")).await;
        assert_eq!(db.rows("SELECT options FROM queen.queue").await, before);
        assert!(notes.contains("does not set deadLetterTo"), "{notes}");
        assert_eq!(
            db.rows(&format!("SELECT queen.job_setup('q', 'mail', '{settings}') -> 'isDeclared'")).await,
            "true"
        );
        let same_target = db.rows(r#"SELECT queen.declare_jobs('q', 'mail', '{"deadLetterTo": "q.failed"}')"#).await;
        assert!(!same_target.contains("deadLetterTo"), "{same_target}");
    }
}

#[tokio::test]
async fn a_worker_shortens_retention_only_while_no_other_group_of_workers_reads() {
    for preset in PRESETS {
        let db = Db::new().await;
        db.create("q", preset).await;
        assert_eq!(keep_finished(&db, 3600).await, (3600, false), "{preset:?}");
        db.run("SELECT queen.declare_jobs('q', 'billing')").await;
        assert_eq!(keep_finished(&db, 60).await, (3600, true), "{preset:?}");
    }
}
