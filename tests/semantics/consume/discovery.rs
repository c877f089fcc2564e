//! Pops that name no partition, and pops from all queues of a namespace or task.

use crate::support::Db;

#[queen_tests::on_ordered_engine]
async fn a_pop_takes_one_batch_from_up_to_max_partitions_with_one_lease_id() {
    let db = Db::new().await;
    for partition in ["p1", "p2", "p3"] {
        db.push_to("q", partition, "a b c").await;
    }
    let batch = db.pop("'q', batch => 4, max_partitions => 2").await;
    assert_eq!(batch.ids, "a b c a", "the batch size is shared by the partitions");
    assert_eq!(batch.partitions.split(' ').count(), 2);
    let rest = db.pop("'q', batch => 100, max_partitions => 0").await;
    assert_eq!(rest.ids, "a b c", "leased partitions are skipped");
    assert_ne!(rest.lease, batch.lease);
    assert_eq!(db.pop("'q', batch => 100, max_partitions => 0").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn max_partitions_defaults_to_one_and_zero_or_less_means_no_limit() {
    let db = Db::new().await;
    for partition in ["p1", "p2", "p3"] {
        db.push_to("q", partition, "a").await;
    }
    assert_eq!(db.pop("'q', 'g1', batch => 10, subscription_mode => 'all'").await.ids, "a");
    let all = db.pop("'q', 'g2', batch => 10, max_partitions => -1, subscription_mode => 'all'").await;
    assert_eq!(all.ids, "a a a");
    let zero = db.pop("'q', 'g3', batch => 10, max_partitions => 0, subscription_mode => 'all'").await;
    assert_eq!(zero.ids, "a a a");
}

#[queen_tests::on_ordered_engine]
async fn a_busy_partition_does_not_prevent_pops_from_others() {
    let db = Db::new().await;
    db.push_to("q", "busy", "a b c d e f").await;
    db.push_to("q", "quiet", "z").await;
    // The busy partition has messages for every pop.
    let mut popped_ids = vec![];
    for _ in 0..4 {
        popped_ids.push(db.pop("'q', auto_ack => true").await.ids);
    }
    assert!(popped_ids.contains(&"z".to_owned()), "{popped_ids:?}");
}

#[queen_tests::on_both_engines]
async fn pop_matching_selects_queues_by_exact_namespace_and_task() {
    let db = Db::new().await;
    db.push("shop.orders", "a").await;
    db.push("shop.orders.eu", "b").await;
    db.push("shop.bills", "c").await;
    db.push("shopping.orders", "d").await;
    db.configure("odd name", r#"{"namespace": "shop", "task": "bills"}"#).await;
    db.push("odd name", "e").await;
    db.push("plain", "f").await;
    for (filter, wanted) in [
        ("namespace => 'shop'", "a b c e"),
        ("task => 'orders'", "a b d"),
        ("namespace => 'shop', task => 'bills'", "c e"),
        ("namespace => 'shop', task => 'x'", ""),
        ("namespace => ''", "f"),
    ] {
        let batch = db
            .pop_from(&format!("queen.pop_matching({filter}, consumer_group => '{}', batch => 99, max_partitions => 0, subscription_mode => 'all')", filter.replace('\'', "")))
            .await;
        let mut ids: Vec<&str> = batch.ids.split_whitespace().collect();
        ids.sort_unstable();
        assert_eq!(ids.join(" "), wanted, "{filter}");
    }
    assert_eq!(db.sqlstate("SELECT * FROM queen.pop_matching()").await, "22023");
}

#[queen_tests::on_both_engines]
async fn pop_matching_finds_queues_created_later() {
    let db = Db::with_groups_starting_at_the_end().await;
    let pop = "queen.pop_matching('s', consumer_group => 'g', batch => 9, max_partitions => 0)";
    db.push("s.one", "old").await;
    assert_eq!(db.pop_from(pop).await.ids, "");
    db.push("s.one", "a").await;
    assert_eq!(db.pop_from(pop).await.ids, "a");
    // For a queue created after the group's first pop, the subscription mode of this pop applies.
    db.push("s.two", "b").await;
    let all = db.pop_from(&pop.replace("'g'", "'g', subscription_mode => 'all'")).await;
    assert_eq!(all.ids, "b");
}

/// Regression: each pop began with the first queue by name, so no other queue was served as long as that one had
/// messages.
#[queen_tests::on_both_engines]
async fn a_busy_queue_does_not_prevent_pops_from_others_of_its_namespace() {
    let db = Db::new().await;
    db.push("s.a", "1 2 3 4 5 6 7 8 9 10 11 12").await;
    db.push("s.b", "quiet").await;
    let mut popped_ids = vec![];
    for _ in 0..8 {
        popped_ids.push(db.pop_from("queen.pop_matching('s', auto_ack => true)").await.ids);
    }
    assert!(popped_ids.contains(&"quiet".to_owned()), "{popped_ids:?}");
}

/// Regression: a pop that found enough messages in the first queues did not subscribe the group to the others. The
/// group then missed messages pushed to them.
#[queen_tests::on_both_engines]
async fn the_first_pop_matching_subscribes_the_group_to_every_matching_queue() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("s.a", "old").await;
    db.push("s.b", "old").await;
    let pop = "queen.pop_matching('s', consumer_group => 'g', batch => 1, auto_ack => true)";
    assert_eq!(db.pop_from(pop).await.ids, "");
    db.run("SELECT queen.configure('s.c', '{\"namespace\": \"s\"}'); SELECT queen.configure('s.d', '{\"namespace\": \"s\"}')").await;
    db.push("s.a", "a").await;
    assert_eq!(db.pop_from(pop).await.ids, "a");
    let subscribed = db
        .rows("SELECT string_agg(queue, ' ' ORDER BY queue) FROM queen.consumer_groups WHERE consumer_group = 'g'")
        .await;
    assert_eq!(subscribed, "s.a s.b s.c s.d");
}

/// Sessions cache the list of matching queues.
#[queen_tests::on_both_engines]
async fn pop_matching_sees_changes_of_queues_and_groups_by_other_sessions() {
    let db = Db::new().await;
    let other = db.session().await;
    let pop =
        "queen.pop_matching('s', consumer_group => 'g', batch => 9, auto_ack => true, subscription_mode => 'all')";
    other.push("s.one", "a").await;
    assert_eq!(db.pop_from(pop).await.ids, "a");
    assert_eq!(db.pop_from(pop).await.ids, "");

    other.push("s.two", "b").await;
    assert_eq!(db.pop_from(pop).await.ids, "b", "a new queue");
    assert_eq!(db.pop_from(pop).await.ids, "");
    // `s.three` gets its key before `s.four`, but is committed later.
    other.run("BEGIN").await;
    other.push("s.three", "c").await;
    db.session().await.push("s.four", "d").await;
    assert_eq!(db.pop_from(pop).await.ids, "d");
    assert_eq!(db.pop_from(pop).await.ids, "");
    other.run("COMMIT").await;
    assert_eq!(db.pop_from(pop).await.ids, "c", "a queue committed after one with a higher key");
    assert_eq!(db.pop_from(pop).await.ids, "");

    other.push("plain", "e").await;
    other.configure("plain", r#"{"namespace": "s"}"#).await;
    assert_eq!(db.pop_from(pop).await.ids, "e", "a queue moved into the namespace");
    assert_eq!(db.pop_from(pop).await.ids, "");
    other.configure("plain", r#"{"namespace": ""}"#).await;
    other.push("plain", "f").await;
    assert_eq!(db.pop_from(pop).await.ids, "", "a queue moved out of the namespace");

    other.run("SELECT queen.pause_group('s.one', 'g')").await;
    other.push("s.one", "h").await;
    assert_eq!(db.pop_from(pop).await.ids, "", "a paused group");
    other.run("SELECT queen.resume_group('s.one', 'g')").await;
    assert_eq!(db.pop_from(pop).await.ids, "h", "a resumed group");

    other.run("SELECT queen.drop_consumer_group('g', 's.two')").await;
    assert_eq!(db.pop_from(pop).await.ids, "b", "a dropped group starts from the beginning");
    other.run("SELECT queen.drop_queue('s.two')").await;
    other.push("s.two", "i").await;
    assert_eq!(db.pop_from(pop).await.ids, "i", "a queue created again");
}

#[queen_tests::on_both_engines]
async fn pop_matching_forgets_a_queue_whose_creation_was_rolled_back() {
    let db = Db::new().await;
    let pop =
        "queen.pop_matching('s', consumer_group => 'g', batch => 9, auto_ack => true, subscription_mode => 'all')";
    db.push("s.one", "a").await;
    db.pop_from(pop).await;
    db.run("BEGIN").await;
    db.run(r#"SELECT queen.push_batch('[{"queue": "s.two", "payload": 1, "transactionId": "b"}]')"#).await;
    assert_eq!(db.pop_from(pop).await.ids, "b");
    assert_eq!(db.pop_from(pop).await.ids, "");
    db.run("ROLLBACK").await;
    assert_eq!(db.pop_from(pop).await.ids, "");
    db.push("s.two", "c").await;
    assert_eq!(db.pop_from(pop).await.ids, "c");
}
