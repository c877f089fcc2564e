//! Options that delay the delivery of messages: `delayedProcessing` and `windowBuffer`.

use crate::support::Db;

#[queen_tests::on_both_engines]
async fn every_pop_returns_delayed_messages_only_after_their_delay() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 3}"#).await;
    db.pop("'q', 'any'").await;
    db.push("q", "a").await;
    for arguments in [
        "'q', 'any'",
        "'q', 'pinned', partition => 'Default', subscription_mode => 'all'",
        "'q', 'fresh', subscription_mode => 'all'",
    ] {
        assert_eq!(db.pop(arguments).await.ids, "", "{arguments}");
    }
    db.run("SELECT pg_sleep(3.05)").await;
    for arguments in ["'q', 'any'", "'q', 'pinned', partition => 'Default'", "'q', 'fresh'"] {
        assert_eq!(db.pop(arguments).await.ids, "a", "{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn a_pop_returns_only_messages_whose_delay_has_passed() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 1000}"#).await;
    db.push("q", "a b").await;
    db.age("q", 1001).await;
    db.push("q", "c").await;
    let batch = db.pop("'q', batch => 9").await;
    assert_eq!(batch.ids, "a b");
    assert_eq!(db.ack_through(&batch, "b", "completed").await, "ok released");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn a_new_delay_applies_to_stored_messages() {
    let db = Db::new().await;
    db.pop("'q', 'g'").await;
    db.push("q", "a").await;
    db.configure("q", r#"{"delayedProcessing": 1000}"#).await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    assert_eq!(db.pop("'q', 'h', partition => 'Default', subscription_mode => 'all'").await.ids, "");
}

/// Regression: delivery hints kept the delay that was configured when the message was pushed.
#[queen_tests::on_both_engines]
async fn after_removing_a_delay_stored_messages_are_delivered_at_once() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 1000}"#).await;
    db.pop("'q', 'any'").await;
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'any'").await.ids, "");
    db.configure("q", r#"{"delayedProcessing": 0}"#).await;
    assert_eq!(db.pop("'q', 'pinned', partition => 'Default', subscription_mode => 'all'").await.ids, "a");
    assert_eq!(db.pop("'q', 'any'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn a_buffer_window_collects_messages_and_delivers_them_together() {
    let db = Db::new().await;
    db.configure("q", r#"{"windowBuffer": 3}"#).await;
    db.pop("'q', 'any'").await;
    db.push("q", "a").await;
    db.push("q", "b").await;
    for arguments in ["'q', 'any', batch => 9", "'q', batch => 9, partition => 'Default'"] {
        assert_eq!(db.pop(arguments).await.ids, "", "{arguments}");
    }
    db.run("SELECT pg_sleep(3.05)").await;
    for arguments in ["'q', 'any', batch => 9", "'q', batch => 9, partition => 'Default'"] {
        assert_eq!(db.pop(arguments).await.ids, "a b", "{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn a_buffer_window_ends_early_with_a_hundred_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"windowBuffer": 1000}"#).await;
    db.pop("'q', 'any'").await;
    let push = |n: i32| format!("SELECT count(*) FROM queen.push_many('q', array_fill('1'::jsonb, ARRAY[{n}]))");
    db.run(&push(60)).await;
    db.run(&push(39)).await;
    for group in ["any", "fresh"] {
        let pop = format!("'q', '{group}', batch => 200, subscription_mode => 'all'");
        assert_eq!(db.pop(&pop).await.ids, "", "{group}");
    }
    db.run(&push(1)).await;
    for group in ["any", "fresh"] {
        let batch = db.pop(&format!("'q', '{group}', batch => 200")).await;
        assert_eq!(batch.ids.split(' ').count(), 100, "{group}");
    }
}

#[queen_tests::on_both_engines]
async fn a_delayed_message_does_not_delay_other_partitions() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 1000}"#).await;
    db.push_to("q", "old", "a").await;
    db.age("q", 1001).await;
    db.push_to("q", "young", "b").await;
    let batch = db.pop("'q', batch => 9, max_partitions => 0").await;
    assert_eq!(batch.ids, "a");
}
