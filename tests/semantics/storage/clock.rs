//! After the clock was set back, stored messages have timestamps in the future, and so do the messages that follow
//! them.

use crate::support::Db;

/// Changes the stored messages of a queue as if the clock had been set back by an hour after the push.
async fn set_clock_back(db: &Db, queue: &str) {
    db.age(queue, -3600).await;
}

#[queen_tests::on_both_engines]
async fn future_timestamps_do_not_delay_messages_without_a_configured_delay() {
    let db = Db::new().await;
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'any', auto_ack => true, subscription_mode => 'all'").await.ids, "a");
    db.push("q", "b").await;
    set_clock_back(&db, "q").await;
    assert_eq!(db.pop("'q', 'any', auto_ack => true").await.ids, "b");
    assert_eq!(db.pop("'q', 'named', 9, 'Default', auto_ack => true, subscription_mode => 'all'").await.ids, "a b");
    // Timestamps always increase within a partition, so this one is in the future too.
    db.push("q", "c").await;
    assert_eq!(db.rows("SELECT bool_and(created_at > now()) FROM queen.messages('q')").await, "t");
    assert_eq!(db.pop("'q', 'named', 9, 'Default', auto_ack => true").await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn a_configured_delay_starts_at_the_timestamp_even_in_the_future() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 1}"#).await;
    db.push("q", "a").await;
    set_clock_back(&db, "q").await;
    let pop = "'q', 'g', 9, 'Default', subscription_mode => 'all'";
    assert_eq!(db.pop(pop).await.ids, "");
    db.age("q", 7200).await;
    assert_eq!(db.pop(pop).await.ids, "a");
}

/// Subscribes a group in mode `new` while the last message has a timestamp in the future.
async fn subscribe_with_future_timestamps(db: &Db, pop: &str) {
    db.push("q", "before").await;
    set_clock_back(db, "q").await;
    assert_eq!(
        db.pop(&format!("{pop}, subscription_mode => 'new'")).await.ids,
        "",
        "the message is older than the group"
    );
}

async fn check_new_group_with_future_timestamps(pop: &str) {
    let db = Db::new().await;
    subscribe_with_future_timestamps(&db, pop).await;
    db.push("q", "after").await;
    assert_eq!(db.pop(pop).await.ids, "after");
}

#[queen_tests::on_both_engines]
async fn a_new_group_of_one_partition_gets_only_later_messages_despite_future_timestamps() {
    check_new_group_with_future_timestamps("'q', 'g', 9, 'Default'").await;
}

#[queen_tests::on_both_engines]
async fn a_new_group_gets_only_later_messages_despite_future_timestamps() {
    check_new_group_with_future_timestamps("'q', 'g', 9").await;
}

// Regression: no push created a delivery hint. The one before the subscription did not know the group, and later ones
// relied on its hint.
#[queen_tests::on_both_engines]
async fn a_new_group_gets_messages_pushed_after_the_clock_passed_the_future_timestamps() {
    for pop in ["'q', 'g', 9", "'q', 'g', 9, 'Default'"] {
        let db = Db::new().await;
        subscribe_with_future_timestamps(&db, pop).await;
        // Two hours pass, so that all timestamps are in the past. Their order stays the same.
        db.run(
            "UPDATE queen.segment SET created_at = created_at - interval '2 hours';
             UPDATE queen.subscription SET start_at = start_at - interval '2 hours'",
        )
        .await;
        db.push("q", "after").await;
        assert_eq!(db.pop(pop).await.ids, "after", "{pop}");
    }
}

#[queen_tests::on_both_engines]
async fn a_new_group_starts_at_the_end_of_every_partition_with_future_timestamps() {
    let db = Db::new().await;
    db.run(
        r#"SELECT count(*) FROM queen.push_batch((SELECT json_agg(json_build_object('queue', 'q', 'partition', n::text, 'payload', 0))
             FROM generate_series(1, 1005) n))"#,
    )
    .await;
    set_clock_back(&db, "q").await;
    assert_eq!(db.pop("'q', 'g', subscription_mode => 'new'").await.ids, "");
    assert_eq!(db.rows("SELECT count(*) FROM queen.cursor WHERE committed = 0").await, "1005");
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups").await, "0");
}

/// The second segment replaces one that was rolled back, and has the same offset and timestamp. A session that has read
/// a part of the first segment must not deliver the rest of it.
#[queen_tests::on_both_engines]
async fn rolled_back_messages_are_not_delivered_despite_future_timestamps() {
    let db = Db::new().await;
    db.push("q", "before").await;
    set_clock_back(&db, "q").await;
    assert_eq!(db.pop("'q', auto_ack => true").await.ids, "before");
    db.run("BEGIN; SAVEPOINT s").await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":1,"transactionId":"a"},{"queue":"q","payload":2,"transactionId":"b"}]')"#)
        .await;
    assert_eq!(db.pop("'q'").await.ids, "a");
    db.run("ROLLBACK TO s; COMMIT").await;
    db.push("q", "c d").await;
    assert_eq!(db.pop("'q', batch => 2").await.ids, "c d");
}
