//! Who decides an option of a queue: an administrator, a worker or the defaults.

use crate::support::Db;
use queen_tests::defaults;
use serde_json::json;

async fn with_defaults(version: &str) -> Db {
    let db = Db::new().await;
    db.run(&format!("SELECT queen.use_defaults({version})")).await;
    db
}

async fn options(db: &Db, names: &str) -> String {
    let columns = Vec::from_iter(names.split(' ').map(|name| format!("options ->> '{name}'"))).join(", ");
    db.rows(&format!("SELECT {columns} FROM queen.queues WHERE queue = 'q'")).await
}

async fn notes(db: &Db, settings: &str) -> String {
    db.rows(&format!("SELECT jsonb_array_elements_text(queen.declare_jobs('q', 'g', '{settings}') -> 'notes')")).await
}

#[tokio::test]
async fn the_order_of_configure_and_the_first_worker_does_not_matter() {
    let db = with_defaults("'0.5'").await;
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
async fn a_limit_of_deliveries_keeps_jobs_in_order_only_under_older_defaults_and_the_note_says_so() {
    for (version, jobs) in [("NULL", "1"), ("'0.4'", "1"), ("'0.5'", "3")] {
        let db = with_defaults(version).await;
        db.configure("q", r#"{"maxDeliveries": 50}"#).await;
        // The queue keeps the defaults with which it was created.
        db.run("SELECT queen.use_defaults('0.5')").await;
        let notes = notes(&db, "{}").await;
        assert_eq!(notes.contains("because maxDeliveries was set before the first worker"), jobs == "1", "{notes}");
        db.push_to("q", "ada", "a b c").await;
        assert_eq!(db.rows("SELECT count(*) FROM queen.pop_jobs('q', 'g', 10)").await, jobs, "{version}");
    }
}

#[tokio::test]
async fn a_choice_wins_over_an_explicit_setting_until_it_is_taken_back() {
    let names = "completedRetentionSeconds deadLetterTo";
    for (version, after_worker, warnings, after_reset) in
        [("NULL", "60|q-dlq", 0, "0|"), ("'0.4'", "60|q-dlq", 0, "604800|"), ("'0.5'", "9000|graves", 2, "60|q-dlq")]
    {
        let db = with_defaults(version).await;
        db.configure("q", r#"{"completedRetentionSeconds": 9000, "deadLetterTo": "graves"}"#).await;
        let notes = notes(&db, r#"{"setKeepSeconds": 60, "deadLetterTo": "q-dlq"}"#).await;
        assert_eq!(notes.matches("which holds instead of").count(), warnings, "{notes}");
        assert_eq!(options(&db, names).await, after_worker, "{version}");
        db.configure("q", r#"{"completedRetentionSeconds": null, "deadLetterTo": null}"#).await;
        assert_eq!(options(&db, names).await, after_reset, "{version}");
    }
}

#[tokio::test]
async fn a_chosen_rate_limit_outlasts_a_deployment() {
    let db = with_defaults("'0.5'").await;
    let keep = async |worker: &str, is_start: bool, limit: i32| {
        let status =
            db.rows(&format!("SELECT status FROM queen.keep_rate('{worker}', {is_start}, 'q', {limit}, 60)")).await;
        db.run("SELECT pg_sleep(1)").await;
        format!("{status} {}", options(&db, "rateLimit ratePeriodSeconds").await)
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
    defaults::pin_original("an option from configure");
    let db = Db::new().await;
    for (flag, expected) in [
        ("hasOwnLimit", "all|0|true|.dead|60"),
        ("wantsOrder", "default|15|true|.dead|60"),
        ("wantsNoDeadlines", "all|15|false|.dead|60"),
        ("wantsNoCopies", "all|15|true||60"),
        ("wantsNoRetention", "all|15|true|.dead|0"),
    ] {
        db.run("SELECT queen.drop_queue('q'), queen.configure('q')").await;
        let stored = json!({"jobSetup": {"setUpAs": null, flag: true}});
        db.run(&format!("UPDATE queen.queue SET options = options::jsonb || '{stored}'")).await;
        db.configure("q", r#"{"owner": "ada"}"#).await;
        notes(&db, r#"{"keepSeconds": 60}"#).await;
        let names = "parallel maxDeliveries deadlines deadLetterTo completedRetentionSeconds";
        assert_eq!(options(&db, names).await, expected, "{flag}");
    }
}

#[tokio::test]
async fn a_database_with_the_defaults_0_4_gets_no_advice_to_leave_them() {
    let db = with_defaults("'0.4'").await;
    assert_eq!(notes(&db, "{}").await, "");
    assert_eq!(db.rows("SELECT kind FROM queen.checkup() WHERE statement LIKE '%use_defaults%'").await, "");
}

#[tokio::test]
async fn a_chosen_rate_limit_keeps_its_period_until_it_is_reset() {
    let db = with_defaults("'0.5'").await;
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
    let db = with_defaults("'0.5'").await;
    db.run(subscriber).await;
    for (limit, expected) in [("100", "100"), ("null", "57")] {
        db.run(&format!(r#"SELECT queen.configure('q', '{{"maxDeliveries": {limit}}}')"#)).await;
        assert_eq!(db.rows("SELECT queen.configure_group('q', 'g', '{}') -> 'maxDeliveries'").await, expected);
    }
}

#[tokio::test]
async fn a_reset_brings_the_short_retention_of_a_worker_back_only_if_no_other_group_reads() {
    for (group, expected) in [("mail", "1"), ("billing", "604800")] {
        let db = with_defaults("'0.5'").await;
        db.run(r#"SELECT queen.declare_jobs('q', 'mail', '{"setKeepSeconds": 1}')"#).await;
        db.run(r#"SELECT queen.configure('q', '{"completedRetentionSeconds": 31536000}')"#).await;
        db.pop(&format!("'q', '{group}'")).await;
        let reset = "SELECT queen.configure('q', '{}', 'replace') -> 'completedRetentionSeconds'";
        assert_eq!(db.rows(reset).await, expected);
    }
}
