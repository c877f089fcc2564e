//! The rows that releases up to 0.8.0 have stored keep their meaning: nothing is deleted or buried that those would have kept.
//!
//! Such a row has no `jobSetup.preset`. It has `jobSetup.defaults` if its database had called `use_defaults`.

use crate::support::{Db, move_dead_letter, push_and_file_dead_letter};
use serde_json::json;

const MONTHS_SECONDS: i32 = 60 * 86_400;

async fn maintain_two_months_later(db: &Db, queue: &str) {
    db.age(queue, MONTHS_SECONDS).await;
    db.run("SELECT queen.maintain()").await;
}

#[tokio::test]
async fn a_reset_brings_no_retention_to_a_queue_that_had_none() {
    for choice in ["", "SELECT queen.use_defaults()"] {
        let db = Db::new().await;
        for queue in ["q", "q.dead"] {
            db.create_old_queue(queue, json!({})).await;
            db.push(queue, "a b").await;
        }
        db.pop("'q', 'g', 9, auto_ack => true").await;
        db.run(choice).await;
        let nulls = r#"'{"completedRetentionSeconds": null, "retentionSeconds": null, "retentionEnabled": null}'"#;
        for reset in [nulls, "'{}', 'replace'"] {
            for (function, queue) in [("configure", "q"), ("configure_json", "q"), ("configure", "q.dead")] {
                db.run(&format!("SELECT queen.{function}('{queue}', {reset})")).await;
                maintain_two_months_later(&db, queue).await;
                assert_eq!(db.stored_ids(queue).await, "a b", "{choice}; {function}('{queue}', {reset})");
                assert_eq!(db.options(queue, "maxDeliveries deadlines").await, "0|false");
            }
        }
    }
}

#[tokio::test]
async fn a_queue_of_any_version_of_the_defaults_has_the_recommended_preset() {
    let db = Db::new().await;
    for version in ["0.4", "0.5", "0.6", "0.7"] {
        db.configure(version, r#"{"retryLimit": 1, "completedRetentionSeconds": 9}"#).await;
        let setup =
            json!({"setUpAs": null, "chosen": ["completedRetentionSeconds", "retryLimit"], "defaults": version});
        db.store_old_options(version, json!({"jobSetup": setup})).await;
        assert_eq!(db.rows(&format!("SELECT queen.defaults('{version}') = queen.defaults()")).await, "t");
        db.run(&format!("SELECT queen.configure_json('{version}', '{{}}', 'replace')")).await;
        assert_eq!(db.options(version, "retryLimit completedRetentionSeconds").await, "12|604800", "{version}");
    }
}

#[tokio::test]
async fn configure_gives_no_limit_of_deliveries_to_a_queue_that_had_none() {
    let db = Db::new().await;
    db.create_old_queue("q", json!({})).await;
    db.push("q", "a").await;
    for _ in 0..25 {
        assert_eq!(db.pop("'q'").await.ids, "a");
        db.expire_leases().await;
    }
    for change in [r#"{"owner": "ada"}"#, r#"{"retryLimit": 5}"#, r#"{"maxDeliveries": null}"#] {
        db.configure("q", change).await;
        assert_eq!(db.options("q", "maxDeliveries").await, "0", "{change}");
    }
    assert_eq!(db.pop("'q'").await.attempt, 26);
}

#[tokio::test]
async fn a_queue_whose_limit_of_deliveries_has_kept_workers_from_setting_it_up_stays_so() {
    let chosen = |defaults| json!({"setUpAs": null, "chosen": ["maxDeliveries"], "defaults": defaults});
    for (setup, is_set_up) in [(None, false), (Some(chosen("0.4")), false), (Some(chosen("0.5")), true)] {
        let db = Db::new().await;
        let mut stored = json!({"maxDeliveries": 50});
        if let Some(setup) = &setup {
            stored["jobSetup"] = setup.clone();
        }
        db.create_old_queue("q", stored).await;
        db.push_to("q", "ada", "a b c").await;
        // The first start, a later one, and one after the row has been written again.
        for change in ["", "", r#"SELECT queen.configure('q', '{"owner": "ada"}')"#] {
            db.run(change).await;
            db.run(r#"SELECT queen.declare_jobs('q', 'g', '{"keepSeconds": 60}')"#).await;
            let expected = if is_set_up { "default|50|true|.dead|60" } else { "default|50|false||0" };
            let names = "parallel maxDeliveries deadlines deadLetterTo completedRetentionSeconds";
            assert_eq!(db.options("q", names).await, expected, "{setup:?}; {change}");
        }
        let running = db.rows("SELECT count(*) FROM queen.pop_jobs('q', 'g', 10)").await;
        assert_eq!(running, if is_set_up { "3" } else { "1" }, "{setup:?}");
    }
}

#[tokio::test]
async fn such_a_queue_is_set_up_once_its_limit_is_reset() {
    let db = Db::new().await;
    db.create_old_queue("q", json!({"maxDeliveries": 50})).await;
    db.configure("q", r#"{"maxDeliveries": null}"#).await;
    db.run("SELECT queen.declare_jobs('q', 'g')").await;
    assert_eq!(db.options("q", "deadlines").await, "true");
    assert_eq!(db.rows("SELECT options ->> 'parallel' FROM queen.consumer_groups").await, "all");
}

#[tokio::test]
async fn a_row_without_the_later_options_replays_to_all_groups() {
    let db = Db::new().await;
    db.create_old_queue("q", json!({})).await;
    db.run("UPDATE queen.queue SET options = options::jsonb - 'replayTo' - 'overlappingPushes'").await;
    let names = "SELECT o ->> 'replayTo', o ->> 'overlappingPushes' FROM queen.configure('q') o";
    assert_eq!(db.rows(names).await, "all|parallel");
}

#[tokio::test]
async fn the_stored_choice_of_any_version_counts_as_the_call() {
    let db = Db::new().await;
    let http_is_recommended = "SELECT queen.defaults('not yet created') IS NOT NULL";
    for version in ["0.4", "0.5", "0.6", "0.7"] {
        db.run(&format!("INSERT INTO queen.compatible_release VALUES ('defaults {version}')")).await;
        assert_eq!(db.rows(http_is_recommended).await, "t", "{version}");
        db.run("SELECT queen.use_defaults(NULL)").await;
        assert_eq!(db.rows(http_is_recommended).await, "f", "{version}");
    }
}

#[tokio::test]
async fn the_stored_choice_of_the_behaviour_of_0_0_1_is_ignored() {
    let db = Db::new().await;
    db.run("INSERT INTO queen.compatible_release VALUES ('0.0.1')").await;
    assert_eq!(db.rows("SELECT queen.defaults('not yet created')").await, "~");

    db.run("SELECT queen.push('many', '1') FROM generate_series(1, 201)").await;
    assert_eq!(db.options("many", "retryBackoff").await, "exponential");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('many', max_rows => NULL)").await, "201");
    let unknown_status = "SELECT queen.nack(lease_id, transaction_id, status => 'done') FROM queen.pop('many')";
    assert_eq!(db.sqlstate(unknown_status).await, "22023");

    db.create_as_queen_mq("there").await;
    db.configure("there", r#"{"retentionSeconds": 5, "dedupWindowSeconds": 0}"#).await;
    assert_eq!(db.options("there", "retentionEnabled").await, "true");
    let id = push_and_file_dead_letter(&db, "g").await;
    db.push("there", &format!("dlq:{id}")).await;
    assert_eq!(move_dead_letter(&db, &format!("'{id}', 'there'")).await["result"], "moved");
}
