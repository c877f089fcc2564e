//! A new group, a drop and a seek neither repeat nor skip work, unless the caller asks for that.

use crate::support::Db;
use serde_json::{Value, json};

const DROP: &str = "SELECT queen.drop_consumer_group('g')";
const GROUPS: &str = "SELECT string_agg(name, ' ' ORDER BY name) FROM queen.subscription";

/// Returns the call with which a worker starts.
fn worker(function: &str, group: &str, start: Option<&str>) -> String {
    format!("SELECT queen.{function}('q', '{group}', '{}')", json!({"start": start}))
}

async fn start_worker(db: &Db, group: &str, start: Option<&str>) {
    assert_eq!(db.rows(&format!("{} -> 'notes'", worker("declare_jobs", group, start))).await, "[]", "{group}");
}

async fn drain(db: &Db, group: &str) -> String {
    db.pop(&format!("'q', '{group}', 9, auto_ack => true, subscription_mode => 'all'")).await.ids
}

/// The group has finished the jobs a and b, and c waits.
async fn with_finished_jobs(group: &str) -> Db {
    let db = Db::new().await;
    start_worker(&db, group, None).await;
    db.push("q", "a b").await;
    assert_eq!(drain(&db, group).await, "a b");
    db.push("q", "c").await;
    db
}

#[tokio::test]
async fn a_workers_new_group_is_refused_if_it_would_repeat_finished_jobs() {
    for (old, new) in [("__QUEUE_MODE__", "mailer"), ("mailer", "__QUEUE_MODE__")] {
        let db = with_finished_jobs(old).await;
        db.run(&worker("job_setup", new, None)).await;
        let as_a_library = format!(r#"SELECT queen.job_setup('q', '{new}', '{{"refuseGap": true}}')"#);
        for call in [worker("declare_jobs", new, None), as_a_library] {
            let (state, text) = db.error(&call).await;
            assert!(state == "QN006" && text.contains("is done with 2") && text.contains("option start"), "{text}");
        }
        assert_eq!(db.rows(GROUPS).await, old);
        start_worker(&db, old, None).await;
        assert_eq!(drain(&db, old).await, "c");
    }
}

#[tokio::test]
async fn a_workers_start_decides_only_where_a_new_group_begins() {
    for group in ["mailer", "__QUEUE_MODE__"] {
        for (start, jobs) in [("oldest", "a b c d"), ("now", "d")] {
            let db = with_finished_jobs("old").await;
            start_worker(&db, group, Some(start)).await;
            db.push("q", "d").await;
            for again in [Some("now"), Some("oldest"), None] {
                start_worker(&db, group, again).await;
            }
            assert_eq!([drain(&db, group).await, drain(&db, "old").await], [jobs, "c d"], "{group} {start}");
            db.verify().await;
        }
    }
    assert_eq!(Db::new().await.sqlstate(&worker("declare_jobs", "g", Some("latest"))).await, "QN006");
}

#[tokio::test]
async fn a_worker_that_may_not_declare_cannot_skip_and_says_so() {
    let db = with_finished_jobs("old").await;
    db.run(&worker("job_setup", "g", Some("oldest"))).await;
    assert!(db.error(&worker("job_setup", "g", Some("now"))).await.1.contains("Declare the worker once"));
    start_worker(&db, "g", Some("now")).await;
    db.run(&worker("job_setup", "g", Some("now"))).await;
}

#[tokio::test]
async fn a_group_that_has_run_no_job_stops_no_worker() {
    let subscriber = r#"queen.pop_events('q', 'other', '{"handlers": [{"types": ["*"]}]}')"#;
    for other in [
        "SELECT".to_owned(),
        "SELECT queen.pop('q', 'other')".to_owned(),
        "SELECT queen.pop('q', 'other', subscription_mode => 'new')".to_owned(),
        "SELECT queen.seek('q', 'other', to_end => true)".to_owned(),
        "SELECT queen.cancel('q', message_id) FROM queen.messages('q') WHERE transaction_id = 'a'".to_owned(),
        format!("SELECT queen.ack_lease(lease_id) FROM {subscriber}"),
    ] {
        let db = Db::new().await;
        db.push("q", "a b").await;
        db.run(&other).await;
        db.run(&worker("declare_jobs", "g", None)).await;
        assert_eq!(drain(&db, "g").await, "a b", "{other}");
    }
}

#[tokio::test]
async fn a_declared_group_may_start_late_also_without_retention() {
    let db = Db::new().await;
    db.configure("q", r#"{"completedRetentionSeconds": 0}"#).await;
    start_worker(&db, "early", None).await;
    start_worker(&db, "late", None).await;
    db.push("q", "a").await;
    assert_eq!(drain(&db, "early").await, "a");
    start_worker(&db, "late", None).await;
    assert_eq!(drain(&db, "late").await, "a");
}

#[tokio::test]
async fn running_workers_lose_no_job_after_a_drop_of_their_queue() {
    let db = with_finished_jobs("g").await;
    db.run("SELECT queen.drop_queue('q')").await;
    db.push("q", "d").await;
    for (group, start) in [("g", None), ("second", None), ("third", Some("now"))] {
        let settings = json!({"start": start});
        let pop = format!("queen.pop_jobs('q', '{group}', settings => '{settings}')");
        assert_eq!(db.rows(&format!("SELECT transaction_id, queen.ack_lease(lease_id) FROM {pop}")).await, "d|1");
    }
}

fn subscriber(group: &str, types: &[&str], start: Option<&str>) -> String {
    let settings = json!({"handlers": [{"types": types}], "start": start});
    format!("SELECT queen.declare_events('q', '{group}', '{settings}')")
}

#[tokio::test]
async fn a_subscriber_that_seems_renamed_is_refused_after_the_first_hour() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run(&subscriber("g", &["t"], None)).await;
    db.run(&subscriber("same deployment", &["t"], None)).await;
    db.run("SELECT pg_sleep(3601)").await;
    let (state, text) = db.error(&subscriber("renamed", &["t"], None)).await;
    assert!(state == "QN006" && text.contains("keep the old name"), "{text}");
    assert_eq!(db.rows(GROUPS).await, "g same deployment");
    for (group, types, start) in
        [("g", "t", None), ("other types", "u", None), ("search", "t", Some("oldest")), ("mail", "t", Some("now"))]
    {
        assert_eq!(db.rows(&format!("{} -> 'notes'", subscriber(group, &[types], start))).await, "[]", "{group}");
    }
}

#[tokio::test]
async fn a_first_subscriber_is_refused_if_its_start_cannot_apply() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("SELECT queen.configure_group('q', 'g', '{}')").await;
    let (state, text) = db.error(&subscriber("g", &["t"], Some("now"))).await;
    assert!(state == "QN006" && text.contains("it gets 1 stored"), "{text}");
    db.run(&format!("BEGIN; {}; ROLLBACK", subscriber("g", &["t"], None))).await;
    db.run(&format!("SELECT queen.seek('q', 'g', to_end => true); {}", subscriber("g", &["t"], Some("now")))).await;
}

async fn report(db: &Db, name: &str, group: &str, queue: &str, details: Value) {
    db.run(&format!("SELECT queen.report_worker('{name}', '{group}', '{{{queue}}}', '{details}')")).await;
}

#[tokio::test]
async fn a_drop_is_refused_until_each_worker_has_stopped_or_is_silent() {
    for ends_cleanly in [true, false] {
        let db = with_finished_jobs("g").await;
        report(&db, "one", "g", "q", json!({})).await;
        report(&db, "stuck", "g", "q", json!({"concurrency": 1, "stuck": 1})).await;
        report(&db, "one", "g", "q", json!({"stopped": true})).await;
        db.run("SELECT pg_sleep(29)").await;
        assert_eq!(db.sqlstate(DROP).await, "55006");
        assert!(db.notices(DROP).contains("Stop them first"));
        assert_eq!(drain(&db, "g").await, "c");
        match ends_cleanly {
            true => report(&db, "stuck", "g", "q", json!({"stopped": true})).await,
            false => db.run("SELECT pg_sleep(1)").await,
        }
        assert_eq!(db.rows(DROP).await, "1");
    }
}

#[tokio::test]
async fn only_the_groups_own_workers_stop_a_drop_and_only_a_whole_one() {
    let db = with_finished_jobs("g").await;
    db.run("SELECT queen.configure_group('served', 'g', '{}')").await;
    report(&db, "one", "other", "q", json!({})).await;
    report(&db, "two", "g", "served", json!({})).await;
    assert_eq!(db.sqlstate(DROP).await, "55006");
    db.run("SELECT queen.drop_consumer_group('g', 'served', delete_metadata => false)").await;
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g', 'q')").await, "1");
    assert!(db.notices("SELECT queen.drop_consumer_group('g', force => true)").contains("has running workers"));
    assert_eq!(db.rows(GROUPS).await, "~");
}

#[tokio::test]
async fn a_subscriber_without_reports_stops_a_drop_while_it_pops() {
    let db = Db::new().await;
    db.run(&subscriber("g", &["t"], None)).await;
    for _ in 0..3 {
        db.run("SELECT pg_sleep(20)").await;
        assert_eq!(db.sqlstate(DROP).await, "55006");
        db.run(r#"SELECT queen.pop_events('q', 'g', '{"handlers": [{"types": ["t"]}]}')"#).await;
    }
    db.run("SELECT pg_sleep(30)").await;
    db.run(DROP).await;
}

#[queen_tests::on_both_engines]
async fn a_rewind_does_not_skip_an_older_message_that_waits_for_its_retry() {
    let db = Db::new().await;
    db.push_to("q", "late", "a").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'down', delay => '2 h') FROM queen.pop('q', 'g')").await;
    db.run("SELECT pg_sleep(3600)").await;
    db.push_to("q", "done", "b").await;
    assert_eq!(drain(&db, "g").await, "b");
    let rewind = |more: &str| format!("SELECT queen.seek('q', 'g', to_timestamp => now() - interval '1 minute'{more})");
    for refused in ["", ", partition => 'late'", ", allow_skip => false", ", allow_skip => NULL"] {
        let (state, text) = db.error(&rewind(refused)).await;
        assert!(state == "QN015" && text.contains("would skip 1 message(s)"), "{text}");
    }
    assert_eq!(drain(&db, "g").await, "");

    db.run(&rewind(", partition => 'done'")).await;
    assert_eq!(drain(&db, "g").await, "b");
    db.run(&format!("BEGIN; {}; SELECT pg_sleep(7200)", rewind(", allow_skip => true"))).await;
    assert_eq!([drain(&db, "g").await, drain(&db, "g").await], ["b", ""]);
    db.run("ROLLBACK").await;
    assert_eq!(drain(&db, "g").await, "a");
    db.run("SELECT queen.seek('q', 'g', to_timestamp => now()), queen.seek('q', 'new', to_timestamp => now())").await;
    assert_eq!([drain(&db, "g").await, drain(&db, "new").await], ["", ""]);
}
