//! Keys that are paused or at their rate cost pops nothing.

use crate::support::{Backend, Report, cluster, size};

const POP: &str =
    "SELECT queen.ack_lease(lease_id) FROM (SELECT DISTINCT lease_id FROM queen.pop_jobs('q', 'g', 16)) l";

/// Returns a worker's session. Each key has four jobs. Nine tenths of them come first, and get `status` for one job.
async fn worker(parallel: &str, rate: i32, status: &str) -> Backend {
    let (backend, keys) = (Backend::open(&cluster().database_with_stopped_clock()).await, size(5_000, 100_000));
    let options = format!(
        r#"{{"parallel": "{parallel}", "partitionRateLimit": {rate}, "partitionRatePeriodSeconds": 3600, "leaseTime": 3600}}"#
    );
    backend.run(&format!("SELECT queen.configure('q', '{options}'), queen.configure_group('q', 'g')")).await;
    backend.run(POP).await;
    let push = async |first: usize, last: usize| {
        let pushes = "PERFORM queen.push_many('q', '{1, 2, 3, 4}', 'k' || k); IF k % 500 = 0 THEN COMMIT; END IF;";
        backend.run(&format!("DO $$ BEGIN FOR k IN {first}..{last} LOOP {pushes} END LOOP; END $$")).await;
    };
    push(1, keys * 9 / 10).await;
    let answer = format!(
        "SELECT queen.ack_batch(json_agg(json_build_object('partitionId', partition_id, 'transactionId', transaction_id,
                    'leaseId', lease_id, 'status', '{status}', 'delay', 3600))) FROM queen.pop_jobs('q', 'g', 100)"
    );
    for _ in 0..keys * 9 / 1000 {
        backend.run(&answer).await;
    }
    // An ordered key at its rate costs one visit, because its hint stays during its lease.
    if rate == 1 && parallel == "none" {
        backend.run(POP).await;
    }
    push(keys * 9 / 10 + 1, keys).await;
    backend.run("VACUUM queen.ready, queen.delivery, queen.key_rate_window").await;
    backend
}

async fn pop_cost(backend: &Backend) -> f64 {
    backend.cost(1, backend.run(POP)).await
}

#[tokio::test]
async fn a_pop_costs_the_same_if_nine_tenths_of_the_keys_wait() {
    let mut report = Report::default();
    for parallel in ["all", "none"] {
        let free = worker(parallel, 9, "completed").await;
        for (name, rate, status) in [("paused", 9, "pause_key"), ("at their rate", 1, "completed")] {
            let held = worker(parallel, rate, status).await;
            let first = pop_cost(&held).await / pop_cost(&free).await;
            assert!(first < 2.0, "{name}, parallel {parallel}: the first pop costs {first} times as much");
            for backend in [&held, &free] {
                backend.skip_recent_hints(async || _ = pop_cost(backend).await).await;
            }
            report.compare(&format!("held keys/{name}, parallel {parallel}"), 1.3, &free, &held, pop_cost).await;
        }
    }
    report.assert_within_limits();
}

/// Returns the cost of the pop that meets the hints of so many short retries in a key that has been paused since.
async fn pop_after_retries(retries: usize) -> f64 {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    let run = async |sql: &str| backend.run(sql).await;
    run(r#"SELECT queen.configure('q', '{"parallel": "all"}'), queen.configure_group('q', 'g')"#).await;
    run(&format!("SELECT count(*) FROM queen.push_many('q', array_fill('1'::jsonb, ARRAY[{retries} + 1]), 'k')")).await;
    run(&format!("CREATE TABLE popped AS SELECT * FROM queen.pop_jobs('q', 'g', {retries} + 1)")).await;
    let pause = "queen.ack(partition_id, transaction_id, 'pause_key', 'g', lease_id, delay => '1h')";
    run(&format!(r#"SELECT {pause} FROM popped WHERE "offset" = (SELECT max("offset") FROM popped)"#)).await;
    let retry = "queen.nack(lease_id, transaction_id, 'busy', 'retry', delay => '1 ms')";
    run(&format!(r#"SELECT count({retry}) FROM popped WHERE "offset" < (SELECT max("offset") FROM popped)"#)).await;
    run("SELECT pg_sleep(0.01)").await;
    pop_cost(&backend).await
}

#[tokio::test]
async fn each_retry_in_a_paused_key_costs_the_next_pop_the_same() {
    let (few, many) = (pop_after_retries(300).await, pop_after_retries(3000).await);
    assert!(many < 12.0 * few, "{few} buffers after 300 retries, and {many} after 3,000");
}

#[tokio::test]
async fn a_pop_cheaply_passes_the_keys_that_an_open_transaction_has_served() {
    let database = cluster().database_with_stopped_clock();
    let (backend, other) = (Backend::open(&database).await, Backend::open(&database).await);
    backend.run(r#"SELECT queen.configure('q', '{"parallel": "all"}'), queen.configure_group('q', 'g')"#).await;
    backend.run(POP).await;
    let pushes = "generate_series(1, 500) k, queen.push_many('q', array_fill('1'::jsonb, ARRAY[20]), 'k' || k)";
    backend.run(&format!("SELECT count(*) FROM {pushes}")).await;
    let alone = pop_cost(&backend).await;
    other.run("BEGIN; SELECT count(*) FROM queen.pop_jobs('q', 'g', 500)").await;
    let beside = pop_cost(&backend).await;
    assert!(beside < 2.0 * alone, "{alone} buffers, and {beside} beside the open transaction");
}
