//! Who decides an option of a queue: an administrator, a worker or the defaults.

use crate::support::{Db, PRESETS};
use serde_json::json;

async fn notes(db: &Db, settings: &str) -> String {
    db.rows(&format!("SELECT jsonb_array_elements_text(queen.declare_jobs('q', 'g', '{settings}') -> 'notes')")).await
}

#[tokio::test]
async fn the_order_of_configure_and_the_first_worker_does_not_matter() {
    let db = Db::new().await;
    let workers = [
        "declare_jobs('q', 'g')",
        r#"declare_jobs('q', 'g', '{"attempts": 30, "copies": false, "keepSeconds": 5}')"#,
        r#"declare_jobs('q', 'g', '{"ordered": true}')"#,
        r#"declare_jobs('q', 'g', '{"setKeepSeconds": 60, "deadLetterTo": "q-dlq"}')"#,
        r#"declare_events('q', 'g', '{"handlers": [{"types": ["*"]}]}')"#,
        "keep_rate('worker', true, 'q', 14, 60)",
    ];
    let choices = [
        json!({"maxDeliveries": 50}),
        json!({"maxDeliveries": 0}),
        json!({"retryLimit": 25, "rateLimit": 3, "ratePeriodSeconds": 10}),
        json!({"parallel": "none"}),
        json!({"parallel": "all"}),
        json!({"deadlines": false, "deadLetterTo": ""}),
        json!({"deadLetterTo": "graves", "completedRetentionSeconds": 9}),
        json!({"completedRetentionSeconds": 0}),
        json!({"retentionEnabled": false}),
        json!({"parallel": null, "maxDeliveries": null, "deadLetterTo": null, "completedRetentionSeconds": null}),
    ];
    // The result has what is stored for the queue, and the options that apply to the group.
    let play = async |first: &str, second: &str| {
        db.run(&format!("SELECT queen.drop_queue('q'); SELECT queen.{first}; SELECT queen.{second}")).await;
        db.rows("SELECT queen.configure_group('q', 'g'), options FROM queen.queue").await
    };
    for worker in workers {
        for choice in &choices {
            for mode in ["merge", "replace"] {
                let configure = format!("configure('q', '{choice}', '{mode}')");
                assert_eq!(play(&configure, worker).await, play(worker, &configure).await, "{configure}, {worker}");
                let holds = format!("SELECT queen.configure('q') @> jsonb_strip_nulls('{choice}')");
                assert_eq!(db.rows(&holds).await, "t", "{configure}, {worker}");
            }
        }
    }
}

#[tokio::test]
async fn a_choice_wins_over_an_explicit_setting_until_it_is_taken_back() {
    let names = "completedRetentionSeconds deadLetterTo";
    for preset in PRESETS {
        let db = Db::new().await;
        db.create("q", preset).await;
        db.configure("q", r#"{"completedRetentionSeconds": 9000, "deadLetterTo": "graves"}"#).await;
        let notes = notes(&db, r#"{"setKeepSeconds": 60, "deadLetterTo": "q-dlq"}"#).await;
        assert_eq!(notes.matches("which holds instead of").count(), 2, "{notes}");
        assert_eq!(db.options("q", names).await, "9000|graves", "{preset:?}");
        db.configure("q", r#"{"completedRetentionSeconds": null, "deadLetterTo": null}"#).await;
        assert_eq!(db.options("q", names).await, "60|q-dlq", "{preset:?}");
    }
}

#[tokio::test]
async fn a_chosen_rate_limit_outlasts_a_deployment() {
    let db = Db::new().await;
    let keep = async |worker: &str, is_start: bool, limit: i32| {
        let status =
            db.rows(&format!("SELECT status FROM queen.keep_rate('{worker}', {is_start}, 'q', {limit}, 60)")).await;
        db.run("SELECT pg_sleep(1)").await;
        format!("{status} {}", db.options("q", "rateLimit ratePeriodSeconds").await)
    };
    assert_eq!(keep("first", true, 10).await, "created 10|60");
    assert_eq!(keep("second", true, 20).await, "changed 20|60");
    db.configure("q", r#"{"rateLimit": 1}"#).await;
    assert_eq!(keep("second", false, 20).await, "superseded 1|60");
    assert_eq!(keep("third", true, 30).await, "superseded 1|60");
    db.configure("q", r#"{"rateLimit": null}"#).await;
    assert_eq!(keep("third", false, 30).await, "unchanged 30|60");
    assert_eq!(db.sqlstate("SELECT queen.keep_rate('fourth', true, 'q', 5, 0)").await, "QN006");
}

#[tokio::test]
async fn the_flags_in_the_rows_of_releases_count_as_choices() {
    let db = Db::new().await;
    for (flag, expected) in [
        ("hasOwnLimit", "all|0|true|.dead|60"),
        ("wantsOrder", "default|12|true|.dead|60"),
        ("wantsNoDeadlines", "all|12|false|.dead|60"),
        ("wantsNoCopies", "all|12|true||60"),
        ("wantsNoRetention", "all|12|true|.dead|0"),
    ] {
        db.run("SELECT queen.drop_queue('q')").await;
        db.create_old_queue("q", json!({"jobSetup": {"setUpAs": null, flag: true}})).await;
        db.configure("q", r#"{"owner": "ada"}"#).await;
        notes(&db, r#"{"keepSeconds": 60}"#).await;
        let parallel = db.rows("SELECT queen.configure_group('q', 'g') ->> 'parallel'").await;
        let others = db.options("q", "maxDeliveries deadlines deadLetterTo completedRetentionSeconds").await;
        assert_eq!(format!("{parallel}|{others}"), expected, "{flag}");
    }
}

#[tokio::test]
async fn a_chosen_rate_limit_keeps_its_period_until_it_is_reset() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.configure('q', '{"rateLimit": 100}')"#).await;
    db.run("SELECT queen.keep_rate('w', true, 'q', 5000, 3600)").await;
    for (changes, expected) in [("{}", "100|1"), (r#"{"rateLimit": null}"#, "5000|3600")] {
        let rate =
            format!("SELECT o -> 'rateLimit', o -> 'ratePeriodSeconds' FROM queen.configure('q', '{changes}') o");
        assert_eq!(db.rows(&rate).await, expected);
    }
}

#[tokio::test]
async fn a_subscriber_has_its_attempts_again_when_the_limit_of_the_queue_is_reset() {
    let subscriber = r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["a"]}], "attempts": 50}')"#;
    let db = Db::new().await;
    db.run(subscriber).await;
    for (limit, expected) in [("100", "100"), ("null", "57")] {
        db.run(&format!(r#"SELECT queen.configure('q', '{{"maxDeliveries": {limit}}}')"#)).await;
        assert_eq!(db.rows("SELECT queen.configure_group('q', 'g', '{}') -> 'maxDeliveries'").await, expected);
    }
}

#[tokio::test]
async fn a_reset_brings_the_short_retention_of_a_worker_back_only_if_no_other_group_reads() {
    for (group, expected) in [("mail", "1"), ("billing", "604800")] {
        let db = Db::new().await;
        db.run(r#"SELECT queen.declare_jobs('q', 'mail', '{"setKeepSeconds": 1}')"#).await;
        db.run(r#"SELECT queen.configure('q', '{"completedRetentionSeconds": 31536000}')"#).await;
        db.pop(&format!("'q', '{group}'")).await;
        let reset = "SELECT queen.configure('q', '{}', 'replace') -> 'completedRetentionSeconds'";
        assert_eq!(db.rows(reset).await, expected);
    }
}
