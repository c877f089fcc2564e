//! Neither the checkup nor `problems` advises deleting messages that somebody keeps on purpose.

use crate::support::{Db, PRESETS, Preset};

const FOR_EVER: &str = r#"{"completedRetentionSeconds": 0}"#;
const FOR_A_DAY: &str = r#"{"completedRetentionSeconds": 86400}"#;
/// What the clients of Queen MQ send if their user has set nothing.
const ALL_DEFAULTS: &str = r#"{"leaseTime": 300, "retryLimit": 3, "priority": 0, "delayedProcessing": 0, "windowBuffer": 0,
    "maxSize": 0, "retentionSeconds": 0, "completedRetentionSeconds": 0, "encryptionEnabled": false}"#;
const ADVICE: &str = "SELECT kind FROM queen.checkup() WHERE kind IN ('no_retention', 'copies_kept')";

async fn with_queue(preset: Preset) -> Db {
    let db = Db::new().await;
    db.create("q", preset).await;
    db
}

#[tokio::test]
async fn a_history_is_reported_unless_an_administrator_has_decided_to_keep_it() {
    for preset in PRESETS {
        let db = with_queue(preset).await;
        db.run("SELECT queen.push_many('q', array_fill('1'::jsonb, '{100000}'))").await;
        db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
        db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
        for (calls, expected) in [
            (&[FOR_EVER][..], ""),
            (&[FOR_EVER, r#"{"owner": "ada", "maxSize": 0}"#], ""),
            (&[r#"{"retentionEnabled": false}"#], ""),
            (&[FOR_A_DAY, r#"{"retentionEnabled": false}"#], "no_retention"),
            (&[ALL_DEFAULTS], "no_retention"),
            (&[ALL_DEFAULTS, ALL_DEFAULTS, r#"{"owner": "ada"}"#], "no_retention"),
            (&[ALL_DEFAULTS, FOR_EVER], ""),
            (&[FOR_EVER, ALL_DEFAULTS, ALL_DEFAULTS], ""),
            (&[FOR_EVER, FOR_A_DAY, ALL_DEFAULTS], "no_retention"),
        ] {
            db.run("SELECT queen.configure('q', '{}', 'replace')").await;
            for call in calls {
                db.configure("q", call).await;
            }
            assert_eq!(db.rows(ADVICE).await, expected, "{preset:?} {calls:?}");
            let problems = "SELECT kind FROM queen.problems() WHERE kind = 'no_retention'";
            assert_eq!(db.rows(problems).await, expected, "{preset:?} {calls:?}");
        }
    }
}

#[tokio::test]
async fn a_choice_that_is_taken_back_is_no_decision() {
    let db = with_queue(Preset::QueenMq).await;
    db.configure("q", FOR_EVER).await;
    db.configure("q", r#"{"completedRetentionSeconds": null}"#).await;
    assert_eq!(db.rows(ADVICE).await, "no_retention");
}

#[tokio::test]
async fn the_choices_in_the_rows_of_releases_count_unless_a_client_has_sent_all_options() {
    let db = with_queue(Preset::QueenMq).await;
    for (setup, expected) in [
        ("{}", "no_retention"),
        (r#"{"wantsNoRetention": true}"#, ""),
        (r#"{"chosen": ["completedRetentionSeconds", "maxSize"]}"#, ""),
        (
            r#"{"chosen": ["completedRetentionSeconds", "delayedProcessing", "maxSize", "windowBuffer"]}"#,
            "no_retention",
        ),
    ] {
        db.run(&format!(r#"UPDATE queen.queue SET options = options::jsonb || '{{"jobSetup": {setup}}}'"#)).await;
        assert_eq!(db.rows(ADVICE).await, expected, "{setup}");
    }
}

#[tokio::test]
async fn only_the_explicit_setting_of_a_worker_is_a_decision() {
    for (settings, expected) in [(r#"{"setKeepSeconds": 0}"#, ""), (r#"{"keepSeconds": 0}"#, "no_retention")] {
        let db = with_queue(Preset::QueenMq).await;
        db.run(&format!("SELECT queen.declare_jobs('q', 'g', '{settings}')")).await;
        assert_eq!(db.rows(ADVICE).await, expected, "{settings}");
    }
}

#[tokio::test]
async fn copies_of_dead_letters_are_reported_unless_they_are_kept_on_purpose() {
    for (options, expected) in [(r#"{"retentionSeconds": 0}"#, ""), (FOR_EVER, ""), (ALL_DEFAULTS, "copies_kept")] {
        let db = Db::new().await;
        db.configure("q", r#"{"deadLetterTo": "archive"}"#).await;
        db.configure("archive", options).await;
        assert_eq!(db.rows(ADVICE).await, expected, "{options}");
    }
}
