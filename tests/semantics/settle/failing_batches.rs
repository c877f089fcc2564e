//! What it costs to find the bad message of a failing batch, and what stays as it is for its neighbours.

use crate::support::Db;
use queen_tests::batch_consumer::{Consumer, OUTAGE_ERROR, Reporting, Script};
use queen_tests::is_long;
use serde_json::{Value, json};

/// The sum of the recommended pauses, from 1 to 2048 seconds.
const SECONDS_OF_ALL_RETRIES: f64 = 4095.0;

fn exact_pauses() -> Value {
    json!({"retryJitter": 0})
}

/// Returns the consumer after it has drained one key with `count` messages, all of which fit into a batch.
async fn drain_one_key<'a>(
    db: &'a Db,
    options: &Value,
    reporting: Reporting,
    count: usize,
    script: Script,
) -> Consumer<'a> {
    let mut consumer = Consumer::of_new_queue(&db.client, options, reporting, script).await;
    consumer.batch = count as i32;
    consumer.push(0..count, |_| 0).await;
    consumer.drain().await;
    consumer
}

#[tokio::test]
async fn a_bad_message_delays_its_key_about_as_long_as_it_would_alone() {
    let db = Db::new().await;
    for reporting in Reporting::AGAINST_GUIDE {
        let mut cases = vec![(1, 0), (200, 60)];
        if is_long() || reporting == Reporting::FirstMessage {
            cases.push((10_000, 9_999));
        }
        for (count, bad) in cases {
            let consumer = drain_one_key(&db, &exact_pauses(), reporting, count, Script::with_bad([bad])).await;
            let (seconds, pops) = (consumer.history.seconds_waited(), consumer.history.leases.len());
            println!("{reporting:?}, {count} messages: {seconds:.0} s, {pops} pops");
            assert_eq!(consumer.dead_messages().await, [bad], "{reporting:?}");
            assert_eq!(consumer.history.completed.len(), count - 1, "{reporting:?}");
            assert!((-1.0..60.0).contains(&(seconds - SECONDS_OF_ALL_RETRIES)), "{reporting:?}, {count}: {seconds}");
        }
    }
}

#[tokio::test]
async fn an_outage_of_two_hours_makes_at_most_two_dead_letters_for_each_key() {
    let db = Db::new().await;
    let options = json!({"deadLetterRules": [{"pattern": "is down", "class": "transient", "code": "down"}]});
    let keys = if is_long() { 20 } else { 3 };
    for reporting in Reporting::AGAINST_GUIDE {
        for keys_per_lease in [1, 10] {
            let mut consumer =
                Consumer::of_new_queue(&db.client, &options, reporting, Script::with_outage(7200.0)).await;
            consumer.keys_per_lease = keys_per_lease;
            consumer.push(0..keys * 50, |n| n / 50).await;
            consumer.drain().await;
            let dead_letters = consumer.dead_letters().await;
            let counts: Vec<usize> = dead_letters.chunk_by(|a, b| a.key == b.key).map(<[_]>::len).collect();
            assert!(counts.len() == keys && counts.iter().all(|&count| count <= 2), "{reporting:?}: {counts:?}");
            for dead_letter in &dead_letters {
                assert_eq!((&*dead_letter.error, &*dead_letter.class), (OUTAGE_ERROR, "transient"), "{reporting:?}");
            }
            assert_eq!(consumer.history.completed.len() + dead_letters.len(), keys * 50, "{reporting:?}");
        }
    }
}

#[tokio::test]
async fn a_batch_that_fails_once_comes_again_whole() {
    let db = Db::new().await;
    for reporting in Reporting::AGAINST_GUIDE {
        for keys in [1, 10] {
            let mut consumer =
                Consumer::of_new_queue(&db.client, &exact_pauses(), reporting, Script::with_outage(0.5)).await;
            consumer.keys_per_lease = 10;
            consumer.push(0..200, |n| n % keys).await;
            consumer.drain().await;
            consumer.push(200..400, |n| n % keys).await;
            consumer.drain().await;
            assert_eq!(consumer.history.lease_sizes(), [200; 3], "{reporting:?}, {keys} keys");
        }
    }
}

#[tokio::test]
async fn after_an_outage_of_ten_minutes_a_batch_of_10_000_needs_under_50_pops() {
    let db = Db::new().await;
    for reporting in Reporting::AGAINST_GUIDE {
        if !is_long() && reporting != Reporting::WholeBatch {
            continue;
        }
        let mut consumer = drain_one_key(&db, &json!({}), reporting, 10_000, Script::with_outage(600.0)).await;
        let sizes = consumer.history.lease_sizes();
        println!("{reporting:?}: {} pops", sizes.len());
        assert!(sizes.len() < 50, "{reporting:?}: {sizes:?}");
        assert_eq!(consumer.history.completed.len(), 10_000, "{reporting:?}");

        consumer.push(10_000..10_200, |_| 0).await;
        consumer.drain().await;
        assert_eq!(consumer.history.lease_sizes()[sizes.len()..], [200], "{reporting:?}");
    }
}

#[tokio::test]
async fn batches_are_whole_again_after_the_dead_letter() {
    let db = Db::new().await;
    for reporting in Reporting::AGAINST_GUIDE {
        let consumer = drain_one_key(&db, &json!({}), reporting, 200, Script::with_bad([60])).await;
        assert_eq!(consumer.history.leases.last(), Some(&(61..200).collect()), "{reporting:?}");
    }
}

/// Lets `failing` keys fail until each has come alone, waits `idle_seconds`, and pushes to ten healthy keys. Returns the pops until
/// those are done.
async fn pops_for_healthy_keys(options: &Value, failing: usize, idle_seconds: u32) -> usize {
    let db = Db::new().await;
    let work = "SELECT pg_sleep(0.01)";
    let mut consumer =
        Consumer::of_new_queue(&db.client, options, Reporting::WholeBatch, Script::with_bad(0..failing)).await;
    consumer.keys_per_lease = 10;
    consumer.push(0..failing, |n| n).await;
    while consumer.history.failed_alone.len() < failing {
        assert!(consumer.consume_batch().await || consumer.pass_pause().await, "some keys never came alone");
        db.run(work).await;
    }
    db.run(&format!("SELECT pg_sleep({idle_seconds})")).await;
    consumer.push(failing..failing + 100, |n| failing + n % 10).await;
    let before = consumer.history.leases.len();
    while consumer.history.completed.len() < 100 {
        assert!(consumer.consume_batch().await, "a pop is empty although messages wait");
        db.run(work).await;
    }
    assert!(consumer.history.runs.range(failing..).all(|(_, &runs)| runs == 1), "a healthy key has shared a failure");
    consumer.history.leases.len() - before
}

#[tokio::test]
async fn keys_that_fail_alone_starve_no_healthy_ones() {
    for failing in [3, 500] {
        // After a minute, all failing keys are due before the healthy ones. Each gets one turn.
        let pops = pops_for_healthy_keys(&exact_pauses(), failing, 60).await;
        println!("{failing} failing keys with pauses: {pops} pops");
        assert!(pops <= failing + 10, "{failing} keys: {pops} pops");
    }
}

#[tokio::test]
async fn keys_that_fail_alone_without_pauses_starve_no_healthy_ones() {
    for failing in [3, 500] {
        let pops = pops_for_healthy_keys(&json!({"retryBackoff": "none", "retryLimit": 1000}), failing, 0).await;
        println!("{failing} failing keys without pauses: {pops} pops");
        assert!(pops <= failing + 10, "{failing} keys: {pops} pops");
    }
}

#[tokio::test]
async fn busy_keys_do_not_starve_a_message_that_must_come_alone() {
    let db = Db::new().await;
    let options = json!({"retryBackoff": "none"});
    let mut consumer = Consumer::of_new_queue(&db.client, &options, Reporting::WholeBatch, Script::with_bad([0])).await;
    consumer.keys_per_lease = 10;
    consumer.push(0..1, |_| 0).await;
    for round in 0..80 {
        consumer.push(1 + 3 * round..4 + 3 * round, |n| 1 + n % 3).await;
        assert!(consumer.consume_batch().await);
        db.run("SELECT pg_sleep(0.01)").await;
    }
    assert_eq!(consumer.dead_messages().await, [0]);
}

#[tokio::test]
async fn failures_of_whole_batches_never_exceed_a_low_limit_of_deliveries() {
    let db = Db::new().await;
    for (max_deliveries, retry_limit) in [(1, 0), (1, 12), (2, 0), (2, 1), (2, 12), (3, 3), (5, 12), (12, 12)] {
        for keys in [1, 10] {
            let options = json!({"maxDeliveries": max_deliveries, "retryLimit": retry_limit, "retryJitter": 0});
            let mut consumer =
                Consumer::of_new_queue(&db.client, &options, Reporting::WholeBatch, Script::with_bad([20, 29])).await;
            consumer.keys_per_lease = 10;
            consumer.push(0..30, |n| n % keys).await;
            consumer.drain().await;
            let mut deliveries = [0; 30];
            for &n in consumer.history.leases.iter().flatten() {
                deliveries[n] += 1;
            }
            assert!(deliveries.iter().all(|&count| count <= max_deliveries), "{options}, {keys} keys: {deliveries:?}");
            assert_eq!(consumer.history.completed.len() + consumer.dead_messages().await.len(), 30, "{options}");
        }
    }
}

#[tokio::test]
async fn the_loop_of_the_guide_keeps_its_outcomes_attempts_and_pauses() {
    let db = Db::new().await;
    let script = Script { timeouts: [(0, 2), (90, 3), (91, 1), (199, 12)].into(), ..Script::with_bad([60]) };
    let consumer = drain_one_key(&db, &exact_pauses(), Reporting::AsInGuide, 200, script).await;
    let history = &consumer.history;

    assert_eq!(history.completed, (0..200).filter(|&n| n != 60).collect::<Vec<_>>());
    let dead_letters = "SELECT transaction_id, attempts, retry_count, reason FROM queen.dlq()";
    assert_eq!(db.rows(dead_letters).await, "60|13|12|retries_exhausted");
    let repeated: Vec<(usize, usize)> = history.runs.clone().into_iter().filter(|&(_, runs)| runs != 1).collect();
    assert_eq!(repeated, [(0, 3), (60, 13), (90, 4), (91, 2), (199, 13)]);
    let expected: Vec<i32> = [2, 12, 3, 1, 12].into_iter().flat_map(|retries| (0..retries).map(|n| 1 << n)).collect();
    assert_eq!(history.pauses.iter().map(|seconds| seconds.round() as i32).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn timeouts_of_different_messages_do_not_add_up() {
    let db = Db::new().await;
    let script = Script::default().with_single_timeouts((9..200).step_by(10));
    let consumer = drain_one_key(&db, &exact_pauses(), Reporting::BadMessage, 200, script).await;
    assert_eq!(consumer.history.completed.len(), 200);
    assert!(consumer.history.pauses.iter().all(|&seconds| seconds < 4.5), "{:?}", consumer.history.pauses);
}

#[tokio::test]
async fn a_dead_letter_behind_timeouts_of_other_messages_has_its_own_counts() {
    let db = Db::new().await;
    let script = Script::with_bad([129]).with_single_timeouts((9..129).step_by(10));
    let consumer = drain_one_key(&db, &exact_pauses(), Reporting::BadMessage, 200, script).await;
    let dead_letters =
        "SELECT transaction_id, attempts, retry_count, round(extract(epoch FROM failed_at - first_failed_at))
                          FROM queen.dlq()";
    assert_eq!(db.rows(dead_letters).await, format!("129|13|12|{SECONDS_OF_ALL_RETRIES}"));
    assert!(consumer.history.runs[&129] >= 13, "{}", consumer.history.runs[&129]);
}

#[tokio::test]
async fn a_message_that_dies_at_its_first_try_inherits_no_retries() {
    let db = Db::new().await;
    let options = json!({"deadLetterRules": [{"pattern": "is bad", "class": "permanent", "code": "bad"}]});
    let script = Script::with_bad([7]).with_single_timeouts([3]);
    drain_one_key(&db, &options, Reporting::BadMessage, 10, script).await;
    let dead_letters =
        "SELECT transaction_id, attempts, retry_count, failed_at - first_failed_at < '0.1 s' FROM queen.dlq()";
    assert_eq!(db.rows(dead_letters).await, "7|1|0|t");
}

#[tokio::test]
async fn with_queen_mqs_preset_a_failing_batch_stays_whole_until_its_first_message_is_dead() {
    let db = Db::new().await;
    for reporting in [Reporting::WholeBatch, Reporting::EachMessage, Reporting::FirstMessage] {
        let queue = format!("{reporting:?}");
        db.create_as_queen_mq(&queue).await;
        let mut consumer = Consumer::of_queue(&db.client, queue, reporting, Script::with_bad([20])).await;
        consumer.push(0..30, |_| 0).await;
        consumer.drain().await;
        assert_eq!(consumer.history.lease_sizes()[..5], [30, 30, 30, 30, 29], "{reporting:?}");
        assert_eq!(consumer.dead_messages().await, Vec::from_iter(0..=20), "{reporting:?}");
    }
}

#[tokio::test]
async fn with_conflation_keys_that_fail_together_stay_together() {
    for (error, attempts) in [("timeout", 13), (r#"{"class": "permanent"}"#, 1)] {
        let db = Db::new().await;
        db.retry_at_once("q").await;
        db.run("SELECT queen.push('q', '1', 'key ' || n % 3, n::text) FROM generate_series(1, 9) n").await;
        let fail_whole_batch = format!(
            "SELECT count(*) FROM queen.ack_batch((
               SELECT coalesce(json_agg(json_build_object('transactionId', transaction_id, 'partitionId', partition_id,
                                        'leaseId', lease_id, 'status', 'failed', 'error', '{error}')), '[]')
                 FROM queen.pop('q', 'g', 10, max_partitions => 10, conflation => true)), 'g')"
        );
        for _ in 0..attempts {
            assert_eq!(db.rows(&fail_whole_batch).await, "3");
        }
        assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq() ORDER BY 1").await, "7\n8\n9");
    }
}

/// Pops from up to 100 keys, and reports `status`, an SQL expression, in one call. Returns the sorted payloads.
async fn pop_and_report(db: &Db, pop: &str, status: &str) -> String {
    db.run("SELECT pg_sleep(0.01)").await;
    db.rows(&format!(
        "WITH m AS MATERIALIZED (SELECT * FROM queen.{pop}, batch => 100, max_partitions => 100))
         SELECT string_agg(payload::text, ' ' ORDER BY payload), (SELECT count(*) FROM queen.ack_batch((
                    SELECT json_agg(json_build_object('leaseId', lease_id, 'partitionId', partition_id, 'error', 'no',
                                                      'transactionId', transaction_id, 'status', {status})) FROM m))) > 0
           FROM m"
    ))
    .await
    .replace("|t", "")
}

#[tokio::test]
async fn urgent_messages_do_not_starve_one_that_must_come_alone() {
    for (pop, urgent_queue) in
        [("pop('q', 'g'", "q"), ("pop_matching(namespace => 'n', consumer_group => 'g'", "other")]
    {
        let db = Db::new().await;
        for queue in ["q", "other"] {
            db.configure(queue, r#"{"retryBackoff": "none", "namespace": "n"}"#).await;
        }
        db.run("SELECT queen.push('q', '1', 'k'), queen.push('q', '2', 'k')").await;
        for _ in 0..2 {
            assert_eq!(pop_and_report(&db, pop, "'failed'").await, "1 2");
        }
        let mut leases = Vec::new();
        for _ in 0..3 {
            db.run(&format!("SELECT queen.push('{urgent_queue}', '9', '__URGENT__')")).await;
            leases.push(pop_and_report(&db, pop, "'completed'").await);
        }
        assert_eq!(leases, ["9", "1", "2 9 9"], "{pop}");
    }
}

#[tokio::test]
async fn the_retries_of_a_consumer_that_tells_messages_apart_take_no_pop_from_healthy_keys() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryBackoff": "none"}"#).await;
    db.run("SELECT queen.push('q', '0', 'bad-' || n) FROM generate_series(1, 3) n").await;
    let status = "CASE payload::text WHEN '0' THEN 'failed' ELSE 'completed' END";
    for _ in 0..12 {
        db.run("SELECT queen.push('q', '1', 'healthy')").await;
        assert_eq!(pop_and_report(&db, "pop('q', 'g'", status).await, "0 0 0 1");
    }
    for _ in 0..3 {
        assert_eq!(pop_and_report(&db, "pop('q', 'g'", status).await, "0");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('q')").await, "3");
}

#[tokio::test]
async fn without_redeliveries_the_dead_letters_of_a_whole_lease_keep_their_error() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 1, "retryLimit": 0}"#).await;
    db.run("SELECT queen.push('q', '1', 'a'), queen.push('q', '2', 'b')").await;
    assert_eq!(pop_and_report(&db, "pop('q', 'g'", "'failed'").await, "1 2");
    assert_eq!(db.rows("SELECT string_agg(error, ' ') FROM queen.dlq('q')").await, "no no");
}
