//! A group with the mode `new` gets each message that commits after it has first asked for the queue.

use crate::support::Db;

const BY_QUEUE: &str = "queen.pop('shop.q', 'g', 9, max_partitions => 0)";
const BY_NAME: &str = "queen.pop('shop.q', 'g', 9, 'Default')";
const BY_NAMESPACE: &str = "queen.pop_matching('shop', NULL, 'g', 9, 0)";
const BY_TASK: &str = "queen.pop_matching(NULL, 'q', 'g', 9, 0)";
/// As the sidecar pops for a request that has waited.
const LATE: &str = "queen.pop_matching('shop', NULL, 'g', 9, 0, subscription_from => 'now - 0 us')";
const POPS: [&str; 5] = [BY_QUEUE, BY_NAME, BY_NAMESPACE, BY_TASK, LATE];
const RESET: &str = "SELECT queen.drop_consumer_group('g'), queen.drop_queue('shop.q')";

#[queen_tests::on_both_engines]
async fn the_message_that_creates_a_queue_between_two_pops_is_delivered() {
    let db = Db::new().await;
    for pop in POPS {
        assert_eq!(db.pop_from(pop).await.ids, "");
        db.push("shop.q", "first").await;
        assert_eq!(db.session().await.pop_from(pop).await.ids, "first", "{pop}");
        db.run(RESET).await;
    }
}

#[queen_tests::on_both_engines]
async fn a_message_that_is_stored_before_the_first_pop_and_commits_after_it_is_delivered() {
    let db = Db::with_groups_starting_at_the_end().await;
    let producer = db.session().await;
    // The open transaction finds its partition, or only its queue, or neither.
    for existing in [Some("Default"), Some("other"), None] {
        let others = [("CALL queen.wait('shop.q', 'g', 0)".to_owned(), BY_QUEUE)];
        let seek = existing.map(|_| ("SELECT queen.seek('shop.q', 'g', to_end => true)".to_owned(), BY_QUEUE));
        for (first, pop) in POPS.map(|pop| (format!("SELECT {pop}"), pop)).into_iter().chain(others).chain(seek) {
            if let Some(partition) = existing {
                db.push_to("shop.q", partition, "old").await;
            }
            producer.run("BEGIN; SELECT queen.push('shop.q', '1', transaction_id => 'open'), queen.flush()").await;
            db.run(&first).await;
            producer.run("COMMIT").await;
            let pending = db
                .rows("SELECT coalesce(sum(pending), 1) FROM queen.group_partitions WHERE consumer_group = 'g'")
                .await;
            assert_eq!([db.pop_from(pop).await.ids, pending], ["open", "1"], "{existing:?} {first}");
            db.run(RESET).await;
        }
    }
}

#[tokio::test]
async fn an_open_append_is_found_among_many_partitions_and_its_job_is_completed() {
    let db = Db::with_groups_starting_at_the_end().await;
    let producer = db.session().await;
    db.run("SELECT count(queen.push('shop.q', '0', n::text)) FROM generate_series(1000, 2100) n").await;
    let id = producer.rows("BEGIN; SELECT message_id FROM queen.push('shop.q', '1', '2100', 'open')").await;
    producer.run("SELECT queen.flush()").await;
    db.pop_from(BY_QUEUE).await;
    producer.run("COMMIT").await;
    assert_eq!(db.rows(&format!("SELECT transaction_id, queen.ack_lease(lease_id) FROM {BY_QUEUE}")).await, "open|1");
    assert_eq!(db.rows(&format!("SELECT outcome FROM queen.job_result('shop.q', '{id}', 'g')")).await, "completed");
}

#[tokio::test]
async fn a_queue_that_joins_the_namespace_is_read_from_the_first_pop_on() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("other", "old").await;
    db.pop_from(BY_NAMESPACE).await;
    db.configure("other", r#"{"namespace": "shop"}"#).await;
    db.push("other", "new").await;
    assert_eq!(db.pop_from(BY_NAMESPACE).await.ids, "new");
}

#[tokio::test]
async fn a_dropped_group_starts_anew_only_where_it_was_dropped() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.pop_from(BY_NAMESPACE).await;
    db.push("shop.a", "a").await;
    db.push("shop.b", "b").await;
    db.run(&format!(
        "SELECT queen.ack_lease(lease_id) FROM {BY_NAMESPACE}; SELECT queen.drop_consumer_group('g', 'shop.a')"
    ))
    .await;
    db.push("shop.c", "c").await;
    assert_eq!(db.pop_from(BY_NAMESPACE).await.ids, "c");
    db.run("SELECT queen.drop_consumer_group('g', 'shop.' || q) FROM unnest('{a,b,c}'::text[]) q").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.first_poll").await, "0");
    assert_eq!(db.pop_from(BY_NAMESPACE).await.ids, "");
    db.push("shop.d", "d").await;
    assert_eq!(db.pop_from(BY_NAMESPACE).await.ids, "d");
}

#[tokio::test]
async fn a_drop_in_another_namespace_leaves_the_start_alone() {
    let db = Db::new().await;
    db.run("SELECT queen.pop_matching('n', NULL, 'g'), queen.pop('other', 'g')").await;
    db.run("SELECT queen.drop_consumer_group('g', 'other')").await;
    db.push("n.q", "a").await;
    assert_eq!(db.pop_from("queen.pop_matching('n', NULL, 'g')").await.ids, "a");
}

#[tokio::test]
async fn open_appends_count_in_more_queues_than_one_pop_subscribes_to() {
    let db = Db::with_groups_starting_at_the_end().await;
    let (producer, push) =
        (db.session().await, "SELECT count(queen.push('n.' || n, '1')) FROM generate_series(1, 510) n");
    db.run(push).await;
    producer.run(&format!("BEGIN; {push}; SELECT queen.flush()")).await;
    let pop = "SELECT count(*) FROM queen.pop_matching('n', NULL, 'g', 2000, max_partitions => 0, auto_ack => true)";
    assert_eq!(db.rows(pop).await, "0");
    producer.run("COMMIT").await;
    assert_eq!(db.rows(pop).await, "510");
}
