//! A group that starts with new messages gets those since a consumer first waited for it.

use crate::support::Db;
use queen_tests::session::Session;
use queen_tests::shared_cluster;

const WAIT: &str = "CALL queen.wait('q', 'g', 0)";

async fn queue() -> Db {
    let db = Db::with_groups_starting_at_the_end().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "old").await;
    db
}

#[tokio::test]
async fn first_pop_of_any_session_gets_the_messages_since_the_first_wait() {
    let db = queue().await;
    let other = db.session().await;
    db.configure("q", r#"{"namespace": "n"}"#).await;
    for (wait, pop) in [
        (WAIT, "queen.pop('q', 'g', batch => 9)"),
        ("CALL queen.wait_any('{p,q}', 'g', 0)", "queen.pop('q', 'g', batch => 9, partition => 'Default')"),
        (WAIT, "queen.pop_matching('n', consumer_group => 'g', batch => 9)"),
    ] {
        db.run(wait).await;
        db.run("SELECT queen.push('q', '1')").await;
        db.run(wait).await;
        db.run("SELECT queen.push('q', '2')").await;
        assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "0");
        assert_eq!(other.rows(&format!("SELECT string_agg(payload_text, ' ') FROM {pop}")).await, "1 2", "{pop}");
        assert_eq!(db.rows("SELECT mode FROM queen.subscription").await, "new");
        db.run("SELECT queen.drop_consumer_group('g')").await;
    }
}

#[tokio::test]
async fn message_that_creates_the_queue_and_ends_the_wait_is_delivered() {
    let db = Db::with_real_clock().await;
    let consumer = Session::open(shared_cluster(), &db.name).await;
    let observer = Session::open(shared_cluster(), &db.name).await;
    let wait = consumer.start("CALL queen.wait('q', 'g', 60000)");
    let sleeps = "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event_type = 'Extension' AND pid =";
    observer.wait_for(&format!("{sleeps} {}", consumer.pid)).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
    db.push("q", "a").await;
    wait.result().await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
}

#[tokio::test]
async fn next_that_cannot_subscribe_yet_counts_as_a_wait() {
    let db = Db::new().await;
    let creator = db.session().await;
    creator.run("BEGIN; SELECT queen.configure('q', '{}')").await;
    db.run("CALL queen.next('q', 'g', timeout_ms => 0)").await;
    creator.run("COMMIT").await;
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
}

#[tokio::test]
async fn first_pop_still_chooses_the_mode_and_may_roll_back() {
    let db = queue().await;
    db.run(WAIT).await;
    db.run("CALL queen.wait('q', 'all', 0)").await;
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'all', batch => 9, subscription_mode => 'all'").await.ids, "old a");
    assert!(db.notices("BEGIN; SELECT queen.pop('q', 'g'); ROLLBACK").contains("starts after 1 messages"));
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "a");
}

#[tokio::test]
async fn group_that_has_only_waited_holds_back_no_retention() {
    let db = queue().await;
    db.configure("q", r#"{"retentionEnabled": true, "completedRetentionSeconds": 60}"#).await;
    db.run(WAIT).await;
    db.push("q", "a").await;
    db.pop("'q', batch => 9, auto_ack => true").await;
    db.age("q", 120).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "");
}

#[tokio::test]
async fn drops_forget_the_first_wait() {
    for drop in ["drop_consumer_group('g')", "drop_consumer_group('g', 'q')", "drop_queue('q')"] {
        let db = queue().await;
        db.run(WAIT).await;
        db.run(&format!("SELECT queen.{drop}")).await;
        db.push("q", "a").await;
        assert_eq!(db.pop("'q', 'g'").await.ids, "", "{drop}");
    }
}

#[tokio::test]
async fn wait_works_at_each_isolation_level_and_records_nothing_if_read_only() {
    let db = queue().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600}"#).await;
    let (reader, strict) = (db.session().await, db.session().await);
    reader.run("SET default_transaction_read_only = on; SET ROLE queen_consumer").await;
    strict.run("SET default_transaction_isolation = serializable; SET ROLE queen_consumer").await;
    assert_eq!(reader.rows(WAIT).await, "t");
    assert_eq!(strict.rows("CALL queen.wait('q', 'strict', 0)").await, "t");
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    assert_eq!(db.pop("'q', 'strict'").await.ids, "a");
    db.run("DELETE FROM queen.group_activity").await;
    assert_eq!(reader.rows(WAIT).await, "f");
    assert_eq!(db.rows("SELECT count(*) FROM queen.group_activity").await, "0");
}
