//! What retention keeps of a blocked key.

use super::*;

async fn maintain_after(db: &Db, seconds: i32) {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("SELECT queen.maintain()").await;
}

#[tokio::test]
async fn the_retention_of_completed_messages_keeps_the_dead_event_until_its_replay_is_done() {
    let db = Db::new().await;
    db.run("SET queen.summary_min_partitions = 1").await;
    start_blocked(&db, r#"{"completedRetentionSeconds": 60, "deadLetterPayload": "redact"}"#).await;
    maintain_after(&db, 100).await;
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups").await, "2");
    assert_eq!(db.rows(REPLAY).await, "moved");
    lease(&db).await;
    maintain_after(&db, 100).await;
    assert!(db.stored_ids("q").await.starts_with("a b c dlq:"));
    assert_eq!(drain(&db, "g").await, "a b c");
    maintain_after(&db, 100).await;
    assert_eq!([db.stored_ids("q").await, db.rows("SELECT count(*) FROM queen.substitute").await], ["", "0"]);
}

#[tokio::test]
async fn a_block_outlasts_its_messages_and_a_rebuild_leaves_out_a_repair_without_original() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"retentionSeconds": 60}"#).await;
    maintain_after(&db, 100).await;
    publish(&db, "k", "d").await;
    assert_eq!([db.stored_ids("q").await, drain(&db, "g").await], ["d", ""]);
    db.run(&repair("A")).await;
    maintain_after(&db, 1).await;
    declare(&db, "r", json!({"rebuildOf": "g", "start": "oldest"})).await;
    assert_eq!([drain(&db, "g").await, drain(&db, "r").await], ["A d", "d"]);
}

#[tokio::test]
async fn a_key_goes_on_when_its_replay_is_deleted() {
    let db = Db::new().await;
    for state in ["", "SELECT queen.nack(lease_id, transaction_id, delay => '1 day') FROM queen.pop('q', 'g')"] {
        start_blocked(&db, r#"{"retentionSeconds": 60}"#).await;
        db.run(&format!("{REPLAY}; {state}")).await;
        maintain_after(&db, 100).await;
        publish(&db, "k", "d").await;
        assert_eq!(
            [drain(&db, "g").await, db.rows("SELECT deleted_unread FROM queen.consumer_groups").await],
            ["d", "3"]
        );
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn a_replay_comes_once_although_its_deletion_is_rolled_back() {
    let db = Db::new().await;
    let housekeeping = db.session().await;
    start_blocked(&db, r#"{"retentionSeconds": 60}"#).await;
    db.run(REPLAY).await;
    housekeeping.run("BEGIN").await;
    maintain_after(&housekeeping, 100).await;
    assert_eq!(housekeeping.stored_ids("q").await, "");
    let replay = lease(&db).await;
    housekeeping.run("ROLLBACK").await;
    assert_eq!([db.ack(&replay, &replay.ids, "completed").await, drain(&db, "g").await], ["ok released", "b c"]);
}

#[tokio::test]
async fn the_dead_letters_of_a_batch_keep_their_turns_without_their_originals() {
    let db = Db::new().await;
    let replay = |name: &str| format!("{REPLAY} WHERE transaction_id = '{name}'");
    start(&db, r#"{"retentionSeconds": 60}"#).await;
    db.run(FAIL_BATCH).await;
    for name in ["lost", "d"] {
        maintain_after(&db, 100).await;
        publish(&db, "k", name).await;
    }
    assert_eq!(db.stored_ids("q").await, "d");
    for (name, expected) in [("c", ""), ("a", "a"), ("b", "b c d")] {
        db.run(&replay(name)).await;
        assert_eq!(drain(&db, "g").await, expected);
    }
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn an_unfinished_repair_outlasts_its_original_after_a_seek_or_a_drop() {
    let db = Db::new().await;
    for (back, expected) in [(REWIND, "A d"), ("SELECT queen.drop_consumer_group('g')", "d A")] {
        for state in ["", RELEASE_NEXT] {
            start_blocked(&db, r#"{"retentionSeconds": 60}"#).await;
            db.run("SELECT pg_sleep(100)").await;
            publish(&db, "k", "d").await;
            db.run(&format!("{}; {state}; {back}", repair("A"))).await;
            maintain_after(&db, 1).await;
            assert!(db.stored_ids("q").await.starts_with("d repair:"));
            assert_eq!(drain(&db, "g").await, expected, "{state}; {back}");
            assert_nothing_is_held_up(&db).await;
        }
    }
}
