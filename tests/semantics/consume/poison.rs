//! `maxDeliveries` is never exceeded, and a message that kills its consumers takes no other message with it.

use crate::support::Db;

const POP: &str = "'q', batch => 50, max_partitions => 0, lease_seconds => 1";

#[queen_tests::on_both_engines]
async fn only_the_message_that_kills_its_consumers_becomes_a_dead_letter() {
    let db = Db::new().await;
    let cases = [2, 3, 5].into_iter().flat_map(|limit| [(limit, 1), (limit, 3), (limit, 12)]);
    for ((limit, partitions), killer) in cases.zip(["1", "8", "12", "5"].into_iter().cycle()) {
        db.configure("q", &format!(r#"{{"maxDeliveries": {limit}}}"#)).await;
        db.run(&format!(
            "SELECT queen.push('q', '1', (n % {partitions})::text, n::text) FROM generate_series(1, 12) n"
        ))
        .await;
        let (mut processed, mut deaths) = (0, 0);
        for _ in 0..40 {
            let batch = db.pop(POP).await;
            if batch.ids.split(' ').any(|id| id == killer) {
                deaths += 1;
                db.run("SELECT pg_sleep(2)").await;
            } else if !batch.ids.is_empty() {
                processed +=
                    db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await.parse::<i32>().unwrap();
            }
        }
        let case = format!("{limit} deliveries, {partitions} partitions");
        assert_eq!(
            (db.rows("SELECT transaction_id FROM queen.dlq('q')").await.as_str(), processed),
            (killer, 11),
            "{case}"
        );
        assert_eq!(deaths, limit, "{case}");
        db.push("q", "a b c").await;
        assert_eq!(db.pop(POP).await.ids, "a b c", "{case}");
        db.run("SELECT queen.drop_queue('q')").await;
    }
}

/// Each way to pop for the group `g`, as a query with one row for each message.
const POPS: [&str; 7] = [
    "SELECT lease_id FROM queen.pop('q', 'g', 50, max_partitions => 0)",
    "SELECT lease_id FROM queen.pop_matching('n', consumer_group => 'g', batch => 50, max_partitions => 0)",
    "SELECT jsonb_path_query(queen.pop_json('q', 'g', 50, max_partitions => 0)::jsonb, '$.batches.segments.messages.id')",
    "SELECT lease_id FROM queen.pop_each('q', 'g', 50)",
    "SELECT lease_id FROM queen.pop_jobs('q', 'g', 50)",
    "SELECT lease_id FROM queen.pop_jobs('q', 'g', 50, own_leases => true)",
    r#"SELECT lease_id FROM queen.pop_events('q', 'g', '{"handlers": [{"types": ["*"]}]}', 50)"#,
];

/// Creates the queue anew, with a limit that only the group `g` has.
async fn limit_group(db: &Db, limit: usize) {
    db.run("SELECT queen.drop_queue('q')").await;
    db.configure("q", r#"{"namespace": "n", "leaseTime": 1}"#).await;
    db.run(&format!(r#"SELECT queen.configure_group('q', 'g', '{{"maxDeliveries": {limit}}}')"#)).await;
}

/// Pops until nothing comes, and lets the leases expire. Returns the number of messages of each call.
async fn lose_all(db: &Db, pop: &str) -> Vec<usize> {
    let mut sizes = Vec::new();
    while let size @ 1.. = db.rows(pop).await.lines().count() {
        sizes.push(size);
    }
    db.run("SELECT pg_sleep(2)").await;
    sizes
}

#[queen_tests::on_both_engines]
async fn every_pop_repeats_a_batch_once_then_isolates_its_messages_and_keeps_the_limit() {
    const WHOLE: &[usize] = &[3];
    const ALONE: &[usize] = &[1, 1, 1];
    let db = Db::new().await;
    for pop in POPS {
        for rounds in [&[WHOLE][..], &[WHOLE, ALONE], &[WHOLE, WHOLE, ALONE, ALONE]] {
            let limit = rounds.len();
            limit_group(&db, limit).await;
            db.run("SELECT queen.push('q', '1', n::text) FROM generate_series(1, 3) n").await;
            for sizes in rounds {
                assert_eq!(lose_all(&db, pop).await, *sizes, "limit {limit}: {pop}");
            }
            assert_eq!(db.rows(pop).await, "", "limit {limit}: {pop}");
            let dead = db.rows("SELECT reason, attempts, count(*) FROM queen.dlq('q') GROUP BY 1, 2").await;
            assert_eq!(dead, format!("max_deliveries|{limit}|3"), "{pop}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_last_redelivery_joins_no_call_that_has_other_messages() {
    let db = Db::new().await;
    for pop in POPS {
        limit_group(&db, 2).await;
        db.push_to("q", "lost", "a").await;
        db.run(pop).await;
        db.push_to("q", "before", "b").await;
        db.run("SELECT pg_sleep(2)").await;
        db.push_to("q", "behind", "c").await;
        let mut sizes = lose_all(&db, pop).await;
        sizes.sort_unstable();
        assert_eq!(sizes, [1, 2], "{pop}");
    }
}

#[queen_tests::on_both_engines]
async fn a_large_batch_needs_one_pop_after_its_first_expiry_even_after_a_failure() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 20, "retryBackoff": "none", "leaseTime": 1}"#).await;
    db.run("SELECT queen.push('q', '1', 'p', n::text) FROM generate_series(1, 1000) n").await;
    let pop = "SELECT lease_id FROM queen.pop('q', batch => 1000)";
    db.ack(&db.pop("'q'").await, "1", "failed").await;
    for _ in 0..2 {
        assert_eq!(lose_all(&db, pop).await, [1000]);
    }
    assert_eq!(db.rows(pop).await.lines().count(), 1);
}

#[queen_tests::on_both_engines]
async fn a_released_last_delivery_is_repeated_alone() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2}"#).await;
    db.push("q", "a b").await;
    assert_eq!(db.pop(POP).await.ids, "a b");
    db.run("SELECT pg_sleep(2)").await;
    db.ack(&db.pop(POP).await, "a", "release").await;
    for _ in 0..2 {
        let complete = format!("SELECT delivery_attempt, queen.ack_lease(lease_id) FROM queen.pop({POP})");
        assert_eq!(db.rows(&complete).await, "2|1");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('q')").await, "0");
}

#[queen_tests::on_both_engines]
async fn batches_of_many_sizes_deliver_no_message_beyond_the_limit() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 20}"#).await;
    db.run("CREATE TABLE seen (id text); SELECT queen.push('q', '1', 'p', n::text) FROM generate_series(1, 20) n")
        .await;
    for batch in 1..=400 {
        db.run(&format!(
            "WITH popped AS (SELECT * FROM queen.pop('q', batch => {batch})),
                  noted AS (INSERT INTO seen SELECT transaction_id FROM popped)
             SELECT queen.release(lease_id) FROM popped GROUP BY lease_id"
        ))
        .await;
    }
    assert_eq!(db.rows("SELECT DISTINCT count(*) FROM seen GROUP BY id").await, "20");
}

#[queen_tests::on_ordered_engine]
async fn an_isolation_that_0_4_0_has_stored_goes_on_by_the_same_rule() {
    let db = Db::new().await;
    for (limit, deliveries, expected) in [(1, 1, ""), (1, 2, ""), (2, 1, "a"), (5, 1, "a b c"), (5, 2, "a")] {
        db.configure("q", &format!(r#"{{"maxDeliveries": {limit}}}"#)).await;
        db.push("q", "a b c").await;
        db.run(&format!("SELECT queen.release('{}')", db.pop(POP).await.lease)).await;
        // The offsets up to 2 have so many deliveries, and those from 0 to 2 have yet to come alone.
        let stored = format!("0200000000000000 0{deliveries}000000 0000000000000000 0200000000000000");
        db.run(&format!("UPDATE queen.cursor SET deliveries = decode('{stored}', 'hex')")).await;
        assert_eq!(db.session().await.pop(POP).await.ids, expected, "{deliveries} of {limit} deliveries");
        assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('q')").await, if expected.is_empty() { "3" } else { "0" });
        db.run("SELECT queen.drop_queue('q')").await;
    }
}

#[tokio::test]
async fn a_limit_of_one_warns_that_a_batch_is_lost_together() {
    let db = Db::new().await;
    for call in ["configure('q'", "configure_group('q', 'g'"] {
        for (options, warns) in [(r#"{"maxDeliveries": 1}"#, true), ("{}", false), (r#"{"maxDeliveries": 2}"#, false)] {
            let notices = db.notices(&format!("SELECT queen.{call}, '{options}')"));
            assert_eq!(notices.contains("WARNING:  with maxDeliveries 1"), warns, "{call}, {options}): {notices}");
        }
    }
}
