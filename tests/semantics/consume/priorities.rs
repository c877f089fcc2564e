//! A group gets the partition `__URGENT__` first, and `__LOW__` only if no other message can be delivered.

use crate::support::Db;

const URGENT: &str = "__URGENT__";
const LOW: &str = "__LOW__";
const POP: &str = "'q', 'g', subscription_mode => 'all'";

/// Pops and completes single messages until there is none, and returns their transaction ids.
async fn drain(db: &Db, call: &str) -> String {
    let mut ids = Vec::new();
    loop {
        let batch = db.pop_from(call).await;
        if batch.ids.is_empty() {
            return ids.join(" ");
        }
        db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
        ids.push(batch.ids);
    }
}

async fn drain_queue(db: &Db) -> String {
    drain(db, &format!("queen.pop({POP})")).await
}

#[queen_tests::on_both_engines]
async fn urgent_messages_overtake_a_backlog_and_low_ones_come_last() {
    let db = Db::new().await;
    let push =
        |count, partition| format!("SELECT queen.push_many('q', array_fill('1'::jsonb, '{{{count}}}'), '{partition}')");
    db.run(&push(1000, LOW)).await;
    db.run(&push(10_000, "Default")).await;
    let pop = async |batch: i32| {
        let pop = format!("queen.pop({POP}, batch => {batch}, auto_ack => true)");
        db.rows(&format!("SELECT partition, count(*) FROM {pop} GROUP BY 1")).await
    };
    assert_eq!(pop(1000).await, "Default|1000");
    db.session().await.run(&push(3, URGENT)).await;
    for _ in 0..3 {
        assert_eq!(pop(1).await, "__URGENT__|1");
    }
    for _ in 0..9 {
        assert_eq!(pop(1000).await, "Default|1000");
    }
    assert_eq!(pop(2000).await, "__LOW__|1000");
}

#[queen_tests::on_both_engines]
async fn keyed_partitions_rank_with_default_for_new_and_old_groups() {
    for is_subscribed in [false, true] {
        let db = Db::new().await;
        if is_subscribed {
            db.pop(POP).await;
        }
        for (partition, ids) in [(LOW, "low1 low2"), ("one", "a"), ("Default", "b"), ("two", "c"), (URGENT, "u1 u2")] {
            db.push_to("q", partition, ids).await;
        }
        assert_eq!(drain_queue(&db).await, "u1 u2 a b c low1 low2");
        for (partition, ids) in [(LOW, "low3 low4"), ("one", "d"), (URGENT, "u3")] {
            db.push_to("q", partition, ids).await;
        }
        assert_eq!(db.pop("'q', 'g', 9, max_partitions => 2, auto_ack => true").await.ids, "u3 d");
        db.push_to("q", URGENT, "u4").await;
        db.push("q", "e").await;
        assert_eq!(db.pop("'q', 'g', 3, max_partitions => 0, auto_ack => true").await.ids, "u4 e low3");
    }
}

#[queen_tests::on_ordered_engine]
async fn keyed_partitions_keep_their_turns() {
    let db = Db::new().await;
    db.pop(POP).await;
    for (partition, ids) in [(LOW, "low"), ("a", "a1 a2 a3"), ("b", "b1 b2 b3"), (URGENT, "u")] {
        db.push_to("q", partition, ids).await;
    }
    assert_eq!(drain_queue(&db).await, "u a1 b1 a2 b2 a3 b3 low");
}

#[queen_tests::on_both_engines]
async fn priorities_hold_across_the_queues_of_pop_matching() {
    let db = Db::new().await;
    for (queue, partition, ids) in [("n.a", LOW, "low"), ("n.b", "Default", "a b c"), ("n.c", URGENT, "u1 u2 u3")] {
        db.push_to(queue, partition, ids).await;
    }
    let pop = "queen.pop_matching('n', consumer_group => 'g', subscription_mode => 'all')";
    assert_eq!(drain(&db, pop).await, "u1 u2 u3 a b c low");
    let producer = db.session().await;
    producer.push("n.a", "d e f").await;
    producer.push_to("n.b", URGENT, "u4 u5 u6").await;
    assert_eq!(drain(&db, pop).await, "u4 u5 u6 d e f");
}

#[queen_tests::on_both_engines]
async fn next_returns_a_batch_in_the_order_of_priorities() {
    let db = Db::new().await;
    db.pop(POP).await;
    for partition in [LOW, "Default", URGENT] {
        db.push_to("q", partition, partition).await;
    }
    let row = db.rows("CALL queen.next('q', 'g', batch => 3, timeout_ms => 0)").await;
    let messages: Vec<serde_json::Value> = serde_json::from_str(row.split('|').nth(1).unwrap()).unwrap();
    assert_eq!(Vec::from_iter(messages.iter().map(|message| &message["partition"])), [URGENT, "Default", LOW]);
}

#[queen_tests::on_both_engines]
async fn retries_and_timers_keep_their_priority() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.pop(POP).await;
    for (partition, id) in [(LOW, "low"), (URGENT, "u")] {
        db.push_to("q", partition, id).await;
    }
    let (urgent, low) = (db.pop(POP).await, db.pop(POP).await);
    db.ack(&low, "low", "failed").await;
    db.push("q", "a b").await;
    db.ack(&urgent, "u", "failed").await;
    assert_eq!(drain_queue(&db).await, "u a b low");

    db.push("q", "c").await;
    db.run("SELECT queen.push('q', '1', '__URGENT__', 'timer', deliver_at => clock_timestamp() + '50 ms')").await;
    db.run("SELECT pg_sleep(0.06)").await;
    db.run("CALL queen.run_timers()").await;
    assert_eq!(drain_queue(&db).await, "timer c");
}

#[queen_tests::on_both_engines]
async fn open_pop_of_a_normal_message_hides_no_other_priority() {
    let db = Db::new().await;
    db.push_to("q", URGENT, "u1").await;
    assert_eq!(drain_queue(&db).await, "u1");
    db.pop(POP).await;
    db.push_to("q", LOW, "low").await;
    db.push("q", "a").await;
    // The open pop moves the hint of the low message, because it is old.
    db.run("SELECT pg_sleep(0.11)").await;
    let open = db.session().await;
    open.run("BEGIN").await;
    assert_eq!(open.pop(POP).await.ids, "a");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    db.push_to("q", URGENT, "u2").await;
    assert_eq!(drain_queue(&db).await, "u2 low");
}

#[tokio::test]
async fn reserved_partitions_are_parallel_and_share_concurrency_with_default() {
    let db = Db::new().await;
    db.configure("q", r#"{"concurrency": 2}"#).await;
    db.pop(POP).await;
    for (partition, ids) in [(LOW, "low"), ("Default", "a"), (URGENT, "u1 u2")] {
        db.push_to("q", partition, ids).await;
    }
    let (first, second) = (db.pop(POP).await, db.pop(POP).await);
    assert_eq!([&first.ids, &second.ids], ["u1", "u2"]);
    assert_eq!(db.pop("'q', 'g', partition => 'Default'").await.ids, "");
    // Pops park hints that are a second old.
    db.run("SELECT pg_sleep(1.01)").await;
    assert_eq!(db.pop(POP).await.ids, "");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
    db.push_to("q", "ordered", "x").await;
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    assert_eq!(drain_queue(&db).await, "x");
    db.ack(&first, "u1", "completed").await;
    assert_eq!(drain_queue(&db).await, "a low");
}

#[queen_tests::on_parallel_engine]
async fn partition_at_its_limit_lets_the_next_priority_pass() {
    let db = Db::new().await;
    db.configure("q", r#"{"partitionConcurrency": 1}"#).await;
    for (partition, ids) in [(LOW, "low1 low2"), ("Default", "a b"), (URGENT, "u1 u2")] {
        db.push_to("q", partition, ids).await;
    }
    let batch = db.pop(&format!("{POP}, batch => 9, max_partitions => 0")).await;
    assert_eq!(batch.ids, "u1 a low1");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
    db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
    assert_eq!(drain_queue(&db).await, "u2 b low2");
}

#[queen_tests::on_both_engines]
async fn hints_of_reserved_partitions_do_not_pile_up() {
    for partition in [URGENT, LOW] {
        let db = Db::new().await;
        db.pop(POP).await;
        for round in 0..30 {
            db.push_to("q", partition, &format!("a{round} b{round}")).await;
            for _ in 0..2 {
                db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g')").await;
            }
        }
        let due = "SELECT count(*) FROM queen.ready WHERE due_at <= clock_timestamp()";
        let left = db.rows(due).await.parse::<i32>().unwrap();
        assert!(left <= 15, "{left} hints of {partition}");
        assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
        assert_eq!(db.pop(POP).await.ids, "");
        assert_eq!(db.rows(due).await, "0");
    }
}
