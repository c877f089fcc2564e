//! Automatic maintenance drops partitions without messages. Consumers and producers that know them do not notice.

use crate::support::Db;

/// Deletes all messages of the queue, then runs two rounds of automatic maintenance: the first that sees the partitions
/// empty drops them, and both delete rows that are no longer needed.
async fn empty_queue(db: &Db, queue: &str) {
    db.age(queue, 1000).await;
    db.run("SELECT queen.maintain()").await;
    run_maintenance(db).await;
}

async fn run_maintenance(db: &Db) {
    for _ in 0..2 {
        db.run("UPDATE queen.maintenance_progress SET due_at = '-infinity', tidied_at = NULL").await;
        db.run("CALL queen.run_maintenance()").await;
    }
}

const RETENTION: &str = r#"{"retentionSeconds": 500}"#;

#[queen_tests::on_both_engines]
async fn empty_partitions_leave_no_rows() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    for partition in ["p1", "p2", "p3"] {
        db.push_to("q", partition, "a b").await;
    }
    db.pop("'q', 'g', batch => 9, max_partitions => 2, subscription_mode => 'all', auto_ack => true").await;
    db.pop("'q', 'abandoned', subscription_mode => 'all', auto_ack => true").await;
    db.push("kept", "x").await;
    empty_queue(&db, "q").await;
    assert_eq!(db.rows("SELECT queue, partition FROM queen.partitions").await, "kept|Default");
    for table in ["trimmed", "transaction_id", "cursor", "ready"] {
        let left = "(SELECT p.pid FROM queen.partition p)";
        assert_eq!(
            db.rows(&format!("SELECT count(*) FROM queen.{table} WHERE pid > 0 AND pid NOT IN {left}")).await,
            "0",
            "{table}"
        );
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_partition_that_comes_again_has_a_new_id_and_reaches_all_groups() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    db.push_to("q", "p", "a").await;
    db.pop("'q', 'named', subscription_mode => 'all', auto_ack => true").await;
    let groups = ["'q', 'any'", "'q', 'named', partition => 'p'", "'q', 'new', subscription_mode => 'new'"];
    for group in groups {
        db.pop(&format!("{group}, auto_ack => true")).await;
    }
    let before = db.partition_id("q", "p").await;
    empty_queue(&db, "q").await;
    assert_eq!(db.partition_id("q", "p").await, "");
    db.push_to("q", "p", "b").await;
    assert_ne!(db.partition_id("q", "p").await, before);
    for group in groups {
        assert_eq!(db.pop(&format!("{group}, auto_ack => true")).await.ids, "b", "{group}");
    }
    db.verify().await;
}

/// The session still has the dropped partition in its cache, and has locked another one when it notices.
#[queen_tests::on_both_engines]
async fn a_push_to_several_partitions_stores_each_message_once_if_one_was_dropped() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    let push = |ids: &str| {
        let items: Vec<String> = ["p1", "p2", "p3"]
            .iter()
            .map(|p| format!(r#"{{"queue": "q", "partition": "{p}", "transactionId": "{ids}", "payload": 1}}"#))
            .collect();
        format!("SELECT count(*) FROM queen.push_batch('[{}]')", items.join(","))
    };
    db.run(&push("a")).await;
    db.run(&push("b")).await;
    db.run("DELETE FROM queen.segment USING queen.partition p WHERE p.pid = segment.pid AND p.name = 'p2'").await;
    db.session().await.rows("SELECT 1").await;
    run_maintenance(&db.session().await).await;
    assert_eq!(db.rows("SELECT string_agg(partition, ' ' ORDER BY partition) FROM queen.partitions").await, "p1 p3");
    assert_eq!(db.rows(&push("c")).await, "3");
    assert_eq!(db.stored_ids("q").await, "a b c c a b c");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_partition_stays_while_a_consumer_or_a_producer_uses_it() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    db.push_to("q", "leased", "a").await;
    db.push_to("q", "written", "b").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(batch.ids, "a");
    let producer = db.session().await;
    producer.run(r#"BEGIN; SELECT queen.push_batch('[{"queue": "q", "partition": "written", "payload": 1}]')"#).await;
    empty_queue(&db, "q").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.partitions").await, "2");
    producer.run("COMMIT").await;
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "1");
    run_maintenance(&db).await;
    assert_eq!(db.rows("SELECT partition, pending FROM queen.partitions").await, "written|1");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn retention_goes_on_waiting_for_a_group_that_pops_by_name() {
    let db = Db::new().await;
    db.configure("q", r#"{"completedRetentionSeconds": 500}"#).await;
    let (fast, slow) = ("'q', 'fast', subscription_mode => 'all', auto_ack => true", "'q', 'slow', partition => 'eu'");
    db.push_to("q", "eu", "a").await;
    db.push_to("q", "us", "x").await;
    db.pop(&format!("{fast}, batch => 2, max_partitions => 2")).await;
    db.pop(&format!("{slow}, subscription_mode => 'all', auto_ack => true")).await;
    empty_queue(&db, "q").await;
    let stored = "SELECT partition, last_offset + 1 - log_start FROM queen.partitions ORDER BY 1";
    assert_eq!(db.rows(stored).await, "eu|0\nus|1");

    db.push_to("q", "eu", "b").await;
    db.pop(fast).await;
    empty_queue(&db, "q").await;
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups WHERE consumer_group = 'slow'").await, "1");
    assert_eq!(db.pop(slow).await.ids, "b");

    db.run("SELECT queen.drop_consumer_group('slow', 'q')").await;
    empty_queue(&db, "q").await;
    assert_eq!(db.rows(stored).await, "");
}

#[tokio::test]
async fn dead_letters_canaries_and_totals_say_the_same_after_housekeeping() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    let pop = "queen.pop('q', 'g', subscription_mode => 'all') m";
    let consume = format!("SELECT queen.ack_lease(lease_id) FROM {pop}");
    db.run("SELECT queen.push('q', '1', 'p'), queen.push('q', '2', 'p')").await;
    for _ in 0..2 {
        db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM {pop}")).await;
    }
    db.run(&format!("SELECT queen.push('q', '3', 'p'); COMMIT; {consume}")).await;
    db.run(&format!("SELECT queen.push('q', '4', 'gone'); COMMIT; {consume}")).await;
    let ids = "ARRAY(SELECT id FROM queen.dlq() ORDER BY \"offset\" DESC)";
    let plan = format!("queen.dlq_plan('r', 'c', {ids}, to_partition => 'canary', canary => 1)");
    let plan = db.rows(&format!("SELECT {plan} ->> 'planId'")).await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    db.run("CALL queen.run_replays(60000)").await;
    assert_eq!(db.rows(&consume).await, "1");

    let answers = format!(
        r#"SELECT queen.dlq_plan('r', 'c', filter => '{{"overtaken": "no"}}', dry_run => true) -> 'planned',
                  queen.dlq_plan_status('{plan}') -> 'canary' -> 'settled', queen.status() -> 'totals' -> 'stored',
                  queen.status() -> 'totals' -> 'settled', queen.status() -> 'groups' -> 0 -> 'settled'"#
    );
    let partitions = "SELECT string_agg(partition, ' ' ORDER BY partition) FROM queen.partitions";
    empty_queue(&db, "q").await;
    assert_eq!(db.rows(partitions).await, "canary p");
    assert_eq!(db.rows(&answers).await, "0|1|5|5|5");

    db.run(&format!("SELECT queen.dlq_cancel_plan('{plan}')")).await;
    run_maintenance(&db).await;
    assert_eq!(db.rows(partitions).await, "p");
    assert_eq!(db.rows(&answers).await, "0|1|5|5|5");

    db.run("SELECT queen.dlq_purge('q')").await;
    run_maintenance(&db).await;
    assert_eq!(db.rows(partitions).await, "~");
    assert_eq!(db.rows("SELECT queen.status() -> 'totals' -> 'stored'").await, "5");
    db.verify().await;
    db.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.trimmed").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_dead_job_stays_dead_when_its_partition_is_empty() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('q')").await;
    empty_queue(&db, "q").await;
    assert_eq!(db.rows(&format!("SELECT queen.job_state('q', '{id}')")).await, "dead");
}

#[queen_tests::on_both_engines]
async fn a_partition_for_each_request_goes_and_its_only_reader_misses_nothing() {
    let db = Db::new().await;
    db.configure("q", r#"{"completedRetentionSeconds": 500}"#).await;
    let pop = |n| format!("'q', 'service', partition => 'request-{n}', auto_ack => true");
    for n in 0..6 {
        db.push_to("q", &format!("request-{n}"), "reply").await;
        assert_eq!(db.pop(&pop(n)).await.ids, "reply");
    }
    empty_queue(&db, "q").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.partitions").await, "0");

    db.push_to("q", "request-0", "late").await;
    empty_queue(&db, "q").await;
    assert_eq!(db.pop(&pop(0)).await.ids, "late");
    db.verify().await;
}

#[tokio::test]
async fn status_names_the_group_that_keeps_empty_partitions() {
    let db = Db::new().await;
    db.configure("q", RETENTION).await;
    db.pop("'q', 'audit'").await;
    db.run("SELECT queen.push('q', '1', n::text) FROM generate_series(1, 1000) n").await;
    let pop = "queen.pop('q', 'named', partition => n::text, subscription_mode => 'all', auto_ack => true)";
    db.run(&format!("SELECT count(*) FROM generate_series(1, 1000) n, {pop}")).await;
    empty_queue(&db, "q").await;
    db.run("SELECT queen.maintain()").await;
    let held = "SELECT a ->> 'queue', a ->> 'group', a ->> 'count'
                  FROM json_array_elements(queen.status() -> 'attention') a WHERE a ->> 'kind' = 'partitions_held'";
    assert_eq!(db.rows(held).await, "q|named|1000");
    assert_eq!(db.rows("SELECT held FROM queen.maintenance").await, "[]");

    db.run("SELECT queen.drop_consumer_group('audit', 'q')").await;
    run_maintenance(&db).await;
    assert_eq!([db.rows(held).await, db.rows("SELECT count(*) FROM queen.partitions").await], ["", "0"]);
}
