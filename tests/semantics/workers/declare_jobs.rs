//! `queen.declare_jobs` sets up a queue for a worker, and leaves the choices of administrators and other groups alone.

use crate::dead_letters::plans::query_json;
use crate::support::Db;
use queen_tests::session::Session;
use queen_tests::shared_cluster;
use serde_json::{Value, json};

async fn declare(db: &Db, group: &str, settings: Value) -> (String, String) {
    let answer = query_json(db, &format!("SELECT queen.declare_jobs('q', '{group}', '{settings}')")).await;
    let notes: Vec<&str> = answer["notes"].as_array().unwrap().iter().map(|note| note.as_str().unwrap()).collect();
    (answer["mode"].as_str().unwrap().to_owned(), notes.join("\n"))
}

fn quiet(mode: &str) -> (String, String) {
    (mode.to_owned(), String::new())
}

/// Creates the row that a worker of 0.1.0 with five attempts has left. It does not say who has set an option.
async fn create_as_first_release(db: &Db) {
    let options = json!({"parallel": "all", "maxDeliveries": 15, "deadLetterTo": ".dead", "deadlines": true});
    db.create_old_queue("q", options).await;
}

/// Returns the value of `parallel` for the group `g` if that exists, and otherwise for the queue, and other options of the queue.
async fn options(db: &Db) -> String {
    db.rows(
        "SELECT coalesce((SELECT options FROM queen.consumer_groups WHERE consumer_group = 'g'), o) ->> 'parallel',
                o -> 'maxDeliveries', o ->> 'deadLetterTo', o -> 'deadlines',
                CASE WHEN o @> '{\"retentionEnabled\": true}' THEN o -> 'completedRetentionSeconds' END
           FROM (SELECT options FROM queen.queues WHERE queue = 'q') q(o)",
    )
    .await
}

#[tokio::test]
async fn later_workers_raise_the_limit_and_none_lowers_it() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    assert_eq!(declare(&db, "g", json!({"attempts": 5})).await, quiet("parallel"));
    assert_eq!(options(&db).await, "all|12|.dead|true|~");
    db.configure("q", r#"{"deadLetterTo": "", "deadlines": false}"#).await;
    declare(&db, "g", json!({"attempts": 25, "keepSeconds": 60})).await;
    declare(&db, "g", json!({"attempts": 1})).await;
    assert_eq!(options(&db).await, "all|32||false|~");
    declare(&db, "g", json!({"attempts": u32::MAX, "deadLetterTo": "graves", "setKeepSeconds": 60})).await;
    assert_eq!(options(&db).await, "all|2147483647||false|60");
}

#[tokio::test]
async fn a_limit_that_a_released_library_has_set_is_raised() {
    let db = Db::new().await;
    create_as_first_release(&db).await;
    declare(&db, "g", json!({"attempts": 25, "copies": false, "keepSeconds": 60})).await;
    assert_eq!(options(&db).await, "all|32|.dead|true|~");
}

#[tokio::test]
async fn an_administrators_limit_and_target_stay() {
    let db = Db::new().await;
    for (first, limit) in [("released", 0), ("released", 15), ("current", 0), ("current", 6), ("none", 0)] {
        db.run("SELECT queen.drop_queue('q')").await;
        match first {
            "released" => create_as_first_release(&db).await,
            _ => db.create_as_queen_mq("q").await,
        }
        if first == "current" {
            declare(&db, "g", json!({})).await;
        }
        db.configure("q", &json!({"maxDeliveries": limit, "deadLetterTo": "graves"}).to_string()).await;
        let (mode, notes) = declare(&db, "g", json!({"attempts": 25})).await;
        assert_eq!((mode.as_str(), notes.contains("25 attempts gets only")), ("parallel", limit > 0), "{notes}");
        assert_eq!(options(&db).await, format!("all|{limit}|graves|true|~"), "{first}");
        db.configure("q", r#"{"maxDeliveries": null}"#).await;
        declare(&db, "g", json!({"attempts": 25})).await;
        assert_eq!(options(&db).await, "all|32|graves|true|~", "{first}");
    }
}

#[tokio::test]
async fn who_has_set_the_options_is_not_shown_among_them() {
    let db = Db::new().await;
    declare(&db, "g", json!({"ordered": true})).await;
    assert_eq!(db.rows("SELECT options LIKE '%jobSetup%' FROM queen.queue").await, "t");
    let same = "SELECT options = queen.configure('q'), options = queen.queue_status('q')::jsonb -> 'options' FROM queen.queues";
    assert_eq!(db.rows(same).await, "t|t");
}

#[tokio::test]
async fn an_ordered_queue_with_another_group_keeps_all_its_options() {
    let db = Db::new().await;
    for reader in ["SELECT queen.pop('q', 'billing')", "CALL queen.wait('q', 'billing', 1)"] {
        db.run("SELECT queen.drop_queue('q'), queen.push('q', '1', 'ada')").await;
        db.run(reader).await;
        let before = db.rows("SELECT options FROM queen.queue").await;
        for ordered in [false, true] {
            let (mode, notes) = declare(&db, "mail", json!({"ordered": ordered, "keepSeconds": 60})).await;
            assert!(mode == "ordered" && notes.contains("the group `billing` reads the queue `q` in order"), "{notes}");
            assert_eq!(db.rows("SELECT options FROM queen.queue").await, before);
        }
        assert_eq!(declare(&db, "billing", json!({})).await.0, "ordered");
        db.run("SELECT queen.drop_consumer_group('mail')").await;
        // A worker's own group is not in the way.
        assert_eq!(declare(&db, "billing", json!({})).await, quiet("parallel"));
        assert_eq!(declare(&db, "mail", json!({})).await, quiet("parallel"));
    }
}

#[tokio::test]
async fn an_ordered_worker_leaves_parallel_alone_and_later_workers_follow_it() {
    let db = Db::new().await;
    db.create_old_queue("q", json!({})).await;
    let settings = json!({"ordered": true, "copies": false, "keepSeconds": 60});
    assert_eq!(declare(&db, "billing", settings).await, quiet("ordered"));
    assert_eq!(options(&db).await, "default|12||true|60");
    let (mode, notes) = declare(&db, "mail", json!({})).await;
    assert!(mode == "ordered" && notes.contains("the group `billing` reads"), "{notes}");
    db.run("SELECT queen.drop_consumer_group('mail')").await;
    let (mode, notes) = declare(&db, "billing", json!({"attempts": 6})).await;
    assert!(mode == "ordered" && notes.contains("an ordered worker has set up"), "{notes}");
    assert_eq!(options(&db).await, "default|13||true|60");

    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push_to("q", "ada", "a").await;
    db.run("SELECT queen.pop('q', 'billing')").await;
    assert_eq!(declare(&db, "new", json!({"ordered": true})).await, quiet("ordered"));
    let (mode, notes) = declare(&db, "billing", json!({"ordered": true})).await;
    assert!(mode == "ordered" && notes.contains("may run in any order"), "{notes}");
}

#[tokio::test]
async fn a_queue_that_an_administrator_has_made_ordered_keeps_the_order_of_all_workers() {
    let db = Db::new().await;
    declare(&db, "g", json!({})).await;
    db.configure("q", r#"{"parallel": "none"}"#).await;
    let advice = r#"the queue `q` keeps the order of its jobs, and so does the worker; to end it, run: SELECT queen.configure('q', '{"parallel": "all"}')"#;
    assert_eq!(declare(&db, "g", json!({"attempts": 19})).await, ("ordered".to_owned(), advice.to_owned()));
    assert_eq!(options(&db).await, "none|26|.dead|true|604800");
    assert_eq!(declare(&db, "g", json!({"ordered": true})).await, quiet("ordered"));
}

#[tokio::test]
async fn a_worker_never_turns_on_a_retention_that_deletes_waiting_jobs() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.configure("q", r#"{"retentionSeconds": 5, "retentionEnabled": false}"#).await;
    assert_eq!(declare(&db, "g", json!({"keepSeconds": 60})).await, quiet("parallel"));
    let (_, notes) = declare(&db, "g", json!({"setKeepSeconds": 60})).await;
    assert!(notes.contains("retentionEnabled"), "{notes}");
    assert_eq!(options(&db).await, "all|12|.dead|true|~");
}

#[tokio::test]
async fn a_default_of_a_worker_deletes_no_messages_of_another_group() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.pop("'q', 'audit'").await;
    assert_eq!(declare(&db, "g", json!({"keepSeconds": 60})).await, quiet("parallel"));
    assert_eq!(options(&db).await, "all|12|.dead|true|~");
}

#[tokio::test]
async fn workers_that_start_together_all_succeed_at_every_isolation_level() {
    let name = shared_cluster().fresh_database().await;
    let open = || Session::open(shared_cluster(), &name);
    let (first, second, observer) = (open().await, open().await, open().await);
    observer
        .run("SELECT queen.push('pushed ' || level, '1') FROM unnest('{read committed,serializable}'::text[]) level")
        .await;
    for level in ["read committed", "serializable"] {
        second.run(&format!("SET default_transaction_isolation = '{level}'")).await;
        for queue in ["new", "pushed"] {
            let declare = format!("SELECT queen.declare_jobs('{queue} {level}') ->> 'mode'");
            first.run(&format!("BEGIN ISOLATION LEVEL {level}; {declare}")).await;
            let (started, waits) = second.start_and_watch(&observer, &declare).await;
            first.run("COMMIT").await;
            assert_eq!((waits, started.result().await[0][0].as_deref()), (true, Some("parallel")), "{queue} {level}");
        }
    }
}

#[tokio::test]
async fn invalid_settings_are_named_and_create_no_queue() {
    let db = Db::new().await;
    for (settings, code, text) in [
        ("[]", "QN006", "JSON object"),
        (r#"{"attempts": 0}"#, "QN006", "attempts cannot be 0: an integer of at least 1"),
        (r#"{"ordered": "yes"}"#, "QN006", "true or false"),
        (r#"{"keepSeconds": -1}"#, "QN006", "keepSeconds"),
        (r#"{"deadLetterTo": "."}"#, "QN006", "deadLetterTo"),
        (r#"{"attempt": 1}"#, "QN007", "the settings are attempts"),
    ] {
        let error = db.error(&format!("SELECT queen.declare_jobs('q', 'g', '{settings}')")).await;
        assert!(error.0 == code && error.1.contains(text), "{error:?}");
    }
    assert_eq!(db.sqlstate("SELECT queen.declare_jobs('q', ' ')").await, "QN001");
    assert_eq!(options(&db).await, "");
}

#[tokio::test]
async fn retention_keeps_jobs_for_a_group_that_is_only_declared() {
    let db = Db::new().await;
    for group in ["early", "late"] {
        assert_eq!(declare(&db, group, json!({"setKeepSeconds": 1})).await, quiet("parallel"));
    }
    db.push("q", "a").await;
    for (group, stored) in [("early", "a"), ("late", "")] {
        let batch = db.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await;
        db.ack(&batch, "a", "completed").await;
        db.age("q", 60).await;
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.stored_ids("q").await, stored, "after {group}");
    }
}

/// Returns how many of the key's two messages two consumers of a group get.
async fn concurrent_pops(db: &Db, group: &str) -> usize {
    let pop = format!("'q', '{group}', partition => 'tea', batch => 1, subscription_mode => 'all'");
    [db.pop(&pop).await, db.pop(&pop).await].iter().filter(|batch| !batch.ids.is_empty()).count()
}

#[tokio::test]
async fn a_worker_ends_the_order_only_for_its_own_group() {
    let db = Db::new().await;
    declare(&db, "mail", json!({})).await;
    db.push_to("q", "tea", "a b").await;
    assert_eq!([concurrent_pops(&db, "mail").await, concurrent_pops(&db, "ledger").await], [2, 1]);
    assert_eq!(declare(&db, "texts", json!({})).await.0, "parallel");
    assert_eq!(concurrent_pops(&db, "texts").await, 2);
    assert_eq!(db.notices(r#"SELECT queen.configure('q', '{"partitionConcurrency": 2}')"#), "");
    assert_eq!(db.sqlstate(r#"SELECT queen.configure('q', '{"parallel": "default"}')"#).await, "QN006");
}

#[tokio::test]
async fn a_queue_that_a_released_worker_has_made_parallel_stays_so() {
    let db = Db::new().await;
    create_as_first_release(&db).await;
    declare(&db, "mail", json!({})).await;
    db.push_to("q", "tea", "a b").await;
    assert_eq!([concurrent_pops(&db, "mail").await, concurrent_pops(&db, "ledger").await], [2, 2]);
}
