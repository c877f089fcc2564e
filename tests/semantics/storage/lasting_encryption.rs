//! An encrypted queue's data stays encrypted after a reset of options, in other queues and in trace events.

use super::encryption::{KEY_ONE, KEY_TWO, configure_encrypted_queue, set_keys};
use crate::support::{Db, move_dead_letter, push_and_file_dead_letter};

const FULL_SET: &str = r#"{"leaseTime": 300, "retryLimit": 3, "priority": 0, "delayedProcessing": 0, "windowBuffer": 0,
    "maxSize": 0, "retentionSeconds": 0, "completedRetentionSeconds": 0, "encryptionEnabled": false}"#;

/// Each replays the dead letter `ID` to the queue `there`.
const REPLAYS: [&str; 4] = [
    "SELECT queen.dlq_move_v1('ID', 'there')",
    "SELECT queen.dlq_repair('ID', '1', 'typo', 'there')",
    "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', '{ID}', to_queue => 'there') ->> 'planId')::uuid)",
    "SELECT queen.dlq_send_repair((queen.dlq_plan('r', 'c', '{ID}', to_queue => 'there', repair => '1') ->> 'planId')::uuid)",
];

async fn stored_encrypted(db: &Db, queue: &str) -> String {
    db.rows(&format!(r#"SELECT stored_encrypted FROM queen.messages('{queue}') ORDER BY "offset""#)).await
}

async fn replay(db: &Db, sql: &str, id: &str) {
    db.run(&sql.replace("ID", id)).await;
    db.run("CALL queen.run_replays(30000)").await;
}

#[tokio::test]
async fn only_a_call_that_asks_for_it_ends_encryption() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    for (options, mode, is_on) in [
        (FULL_SET, "merge", "true"),
        (FULL_SET, "replace", "true"),
        ("{}", "replace", "true"),
        (r#"{"encryptionEnabled": null, "leaseTime": 5}"#, "merge", "true"),
        (r#"{"encryptionEnabled": false}"#, "merge", "false"),
    ] {
        let answer =
            db.rows(&format!("SELECT queen.configure('q', '{options}', '{mode}') -> 'encryptionEnabled'")).await;
        assert_eq!(answer, is_on, "{options} {mode}");
        db.run("SELECT queen.push('q', '1')").await;
    }
    assert_eq!(stored_encrypted(&db, "q").await, "t\nt\nt\nt\nf");
}

#[tokio::test]
async fn a_full_set_of_options_sets_retention_and_can_turn_encryption_on() {
    let db = Db::new().await;
    set_keys(&db, KEY_ONE).await;
    db.configure("q", &FULL_SET.replace("false", "true")).await;
    db.configure("q", r#"{"retentionSeconds": 60}"#).await;
    db.configure("q", FULL_SET).await;
    let options = "SELECT options -> 'encryptionEnabled', options -> 'retentionSeconds' FROM queen.queues";
    assert_eq!(db.rows(options).await, "true|0");
}

#[queen_tests::on_both_engines]
async fn a_new_destination_inherits_encryption() {
    for (options, is_encrypted) in
        [(r#"{"encryptionEnabled": true}"#, "t"), (r#"{"deadLetterPayload": "encrypt"}"#, "t"), ("{}", "f")]
    {
        let db = Db::new().await;
        set_keys(&db, KEY_ONE).await;
        for sql in REPLAYS {
            db.configure("q", options).await;
            replay(&db, sql, &push_and_file_dead_letter(&db, "g").await).await;
            assert_eq!(stored_encrypted(&db, "there").await, is_encrypted, "{options}: {sql}");
            assert_eq!(db.options("there", "deadLetterPayload").await, db.options("q", "deadLetterPayload").await);
            db.run("SELECT queen.drop_queue('there'), queen.drop_queue('q')").await;
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_plain_destination_is_refused_until_it_is_encrypted() {
    for sql in REPLAYS {
        let db = Db::new().await;
        configure_encrypted_queue(&db).await;
        db.configure("there", "{}").await;
        let id = push_and_file_dead_letter(&db, "g").await;
        let (state, message) = db.error(&sql.replace("ID", &id)).await;
        assert!(state == "22023" && message.contains("lacks encryptionEnabled"), "{sql}: {state} {message}");
        assert_eq!((&*stored_encrypted(&db, "there").await, &*db.rows("SELECT queen.dlq_count()").await), ("", "1"));
        db.configure("there", r#"{"encryptionEnabled": true}"#).await;
        replay(&db, sql, &id).await;
        assert_eq!(stored_encrypted(&db, "there").await, "t", "{sql}");
    }
}

#[tokio::test]
async fn a_plan_stores_nothing_in_a_plain_queue_that_was_created_after_it() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.run(&REPLAYS[2].replace("ID", &id)).await;
    db.configure("there", "{}").await;
    db.run("CALL queen.run_replays(30000)").await;
    assert_eq!(stored_encrypted(&db, "there").await, "");
    assert!(db.rows("SELECT error FROM queen.replay_item").await.contains("lacks encryptionEnabled"));
    assert_eq!(db.rows("SELECT queen.dlq_count()").await, "1");
}

#[tokio::test]
async fn a_queue_that_has_ended_its_encryption_takes_its_own_dead_letters_back() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.configure("q", r#"{"encryptionEnabled": false}"#).await;
    assert_eq!(move_dead_letter(&db, &format!("'{id}'")).await["result"], "moved");
    assert_eq!(stored_encrypted(&db, "q").await, "t\nf");
}

#[tokio::test]
async fn a_trace_event_is_encrypted_if_its_queue_is_and_keeps_its_key_in_use() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let partition = db.partition_id("q", "Default").await;
    let record =
        |data: &str| format!("SELECT queen.record_trace('{partition}', 'a', '{data}', trace_names => '{{n}}')");
    db.run(&record(r#"["before"]"#)).await;
    configure_encrypted_queue(&db).await;
    db.run(&record(r#"["after" , 1.0]"#)).await;
    assert_eq!(db.rows("SELECT is_encrypted, data ~ 'before|after' FROM queen.trace ORDER BY 1").await, "f|t\nt|f");
    for traces in [format!("traces('{partition}', 'a')"), "traces_by_name('n')".to_owned()] {
        let read = db.rows(&format!("SELECT data::text FROM queen.{traces} ORDER BY 1")).await;
        assert_eq!(read, "[\"after\" , 1.0]\n[\"before\"]");
    }
    assert_eq!(db.rows("SELECT key_id, queue, place, count FROM queen.needed_keys()").await, "one|q|trace events|1");
    db.verify().await;

    set_keys(&db, KEY_TWO).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.traces_by_name('n') WHERE data::text ~ 'authTag'").await, "1");
    set_keys(&db, "").await;
    assert_eq!(db.sqlstate(&record("1")).await, "QN009");
}
