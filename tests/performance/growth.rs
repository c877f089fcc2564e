//! No call grows faster than its job: ten times the work costs at most 15 times as much, and a fixed job stays as it is.

use crate::support::{Backend, Report, cluster};
use queen_tests::sidecar_sql;

async fn open(setup: &str) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend.run(&format!("SET jit = off; SET client_min_messages = error; {setup}")).await;
    backend
}

/// Returns the cost of a statement that selects the number `expected`.
async fn cost_of(backend: &Backend, sql: &str, expected: usize) -> f64 {
    backend.cost(1, async { assert_eq!(backend.number(sql, &[]).await, expected as i64, "{sql}") }).await
}

/// These costs do not vary, so one measurement is enough.
fn compare_once(report: &mut Report, name: &str, limit: f64, [few, many]: [f64; 2]) {
    report.ratio(name, limit, vec![few; 5], vec![many; 5]);
}

#[tokio::test]
async fn calls_for_each_message_of_a_lease_grow_with_its_keys() {
    let mut report = Report::default();
    for parallel in ["none", "all"] {
        let backend = open("").await;
        // The failure of a key's first message ends the lease of its second one, if they are ordered.
        let failures = if parallel == "none" { 1 } else { 2 };
        let calls = [
            ("nack", "(queen.nack(lease_id, transaction_id, 'no')).success", failures),
            ("ack_with_result", "(queen.ack_with_result(lease_id, transaction_id, '1')).success", 2),
            ("set_progress", "queen.set_progress(lease_id, transaction_id, '1')", 2),
            ("ack", "(queen.ack(partition_id, transaction_id, 'completed', 'g', lease_id)).success", 2),
            (
                "ack_without_group",
                "(queen.ack(partition_id, transaction_id, 'failed', NULL, lease_id)).success",
                failures,
            ),
        ];
        for (name, call, accepted_per_key) in calls {
            let mut costs = [0.0; 2];
            for (cost, keys) in costs.iter_mut().zip([20, 200]) {
                let queue = format!("'{name}{keys}'");
                let fill = format!(
                    r#"SELECT queen.configure({queue}, '{{"parallel": "{parallel}"}}');
                       SELECT queen.push({queue}, '1', (n / 2)::text) FROM generate_series(0, 2 * {keys} - 1) n"#
                );
                backend.run(&fill).await;
                let pop = format!("queen.pop({queue}, 'g', 1000, max_partitions => 0)");
                let sql = format!("SELECT count(*) FILTER (WHERE {call}) FROM {pop}");
                *cost = cost_of(&backend, &sql, keys * accepted_per_key).await;
            }
            compare_once(&mut report, &format!("{name}, parallel {parallel}"), 15.0, costs);
        }
    }
    report.assert_within_limits();
}

/// Comparisons in memory access no pages, so this test counts them in the query plans.
#[tokio::test]
async fn lists_of_queues_do_not_compare_each_queue_with_each_other() {
    const QUEUES: u64 = 300;
    let backend = open(&format!("SELECT queen.pop('q' || n, 'g') FROM generate_series(1, {QUEUES}) n")).await;
    for statistics in ["SELECT", "ANALYZE queen.queue"] {
        backend.run(statistics).await;
        for name in ["queues", "sample", "dlq_metrics"] {
            let sql = format!("EXPLAIN ANALYZE {}", sidecar_sql::read(name).replace("$1::text", "NULL::text"));
            let plan = backend.client.query(&sql, &[]).await.expect("a plan");
            let removed = |line: &str| line.split_once("Rows Removed by Join Filter: ")?.1.parse::<u64>().ok();
            let comparisons: u64 = plan.iter().filter_map(|row| removed(row.get(0))).sum();
            assert!(comparisons <= 10 * QUEUES, "{name}.sql makes {comparisons} comparisons");
        }
    }
}

#[tokio::test]
async fn counting_timers_costs_little_more_than_reading_them() {
    // More than a page, and each three are due together.
    let backend = open(
        "INSERT INTO queen.timer (tenant, queue, timer_key, partition, deliver_at, due_at, message_id, payload, is_encrypted,
                                  is_from_http, created_at, updated_at)
         SELECT queen.current_tenant(), 'q' || n / 11000, n, 'p' || n % 2, at, at, gen_random_uuid(), '1', false, false, now(),
                timestamptz '2020-01-01Z' + n / 6000 * interval '1 day'
           FROM generate_series(0, 11999) n, LATERAL (SELECT now() + '1 day' + n / 3 * interval '1 s') t (at)",
    )
    .await;
    let reading = cost_of(&backend, "SELECT count(*) FROM queen.timers", 12_000).await;
    let mut report = Report::default();
    for (filter, timers) in [
        ("{}", 12_000),
        (r#"{"queue": "q0"}"#, 11_000),
        (r#"{"partition": "p1"}"#, 6000),
        (r#"{"queue": "q0", "from": "2020-01-02T00:00:00Z"}"#, 5000),
        (r#"{"to": "2020-01-02T00:00:00Z"}"#, 6000),
    ] {
        let count = format!("SELECT (queen.count_jobs('{filter}') ->> 'scheduled')::bigint");
        compare_once(&mut report, filter, 2.0, [reading, cost_of(&backend, &count, timers).await]);
    }
    report.assert_within_limits();
}

/// Each dead letter has a cause of its own. The group `late` has only the newest 30.
async fn with_causes(causes: usize) -> Backend {
    open(&format!(
        "INSERT INTO queen.dead_letter_record
         SELECT gen_random_uuid(), queen.current_tenant(), 1, 'orders', 'Default', gen_random_uuid(),
                CASE WHEN n <= 30 THEN 'late' ELSE 'g' END, n, gen_random_uuid(), 't' || n, convert_to('1', 'UTF8'), NULL, NULL, NULL,
                'no', 'retries_exhausted', 3, at, at, at, false, 'unknown', 'C', md5(n::text), NULL, 4, '{{}}', NULL, 'none',
                CASE WHEN n = {causes} THEN 'discarded' ELSE 'pending' END, 0, n, md5(n::text)::uuid
           FROM generate_series(1, {causes}) n, LATERAL (SELECT now() - n * interval '1 s') t (at);
         INSERT INTO queen.dlq_tally
         SELECT tenant, queue, consumer_group, failure_class, error_code, fingerprint, status, kind, '-infinity', 1, 0, 1
           FROM queen.dead_letter_record"
    ))
    .await
}

#[tokio::test]
async fn causes_of_dead_letters_cost_the_first_page_nothing_and_the_figures_one_row_each() {
    let (few, many) = (with_causes(300).await, with_causes(3000).await);
    let mut report = Report::default();
    for statistics in ["SELECT", "ANALYZE queen.dead_letter_record, queen.dlq_tally"] {
        few.run(statistics).await;
        many.run(statistics).await;
        for (arguments, rows) in [("max_rows => 20", 20), ("'orders', 'g', max_rows => 50", 50)] {
            let page = format!("SELECT count(*) FROM queen.dlq_list_v2({arguments})");
            report.compare(&page, 1.5, &few, &many, async |side: &Backend| cost_of(side, &page, rows).await).await;
        }
        let tally = ("SELECT count(*) FROM queen.dlq_tally", 3000);
        let stats = ("SELECT count(*) FROM queen.dlq_stats()", 2);
        report.compare("dlq_stats", 1.5, &tally, &stats, async |&(sql, rows)| cost_of(&many, sql, rows).await).await;
    }
    let right = "SELECT count(*) FROM queen.dlq_stats() s WHERE s.oldest_pending_at = (
        SELECT min(failed_at) FROM queen.dead_letter_record r WHERE r.consumer_group = s.consumer_group AND r.status = 'pending')";
    assert_eq!(many.number(right, &[]).await, 2);
    report.assert_within_limits();
}

#[tokio::test]
async fn ancestry_and_seek_grow_with_the_replays_of_a_message() {
    let ancestry = "SELECT count(*) FROM queen.dlq_ancestry(
        (SELECT (detail ->> 'messageId')::uuid FROM queen.dlq_event WHERE detail ? 'messageId' ORDER BY seq DESC LIMIT 1))";
    let seek = "SELECT count(queen.seek('q', 'g', to_timestamp => '2000-01-01Z'))";
    let to_end = "SELECT count(queen.seek('q', 'g', to_end => true))";
    let mut costs = Vec::new();
    for replays in [20, 200] {
        let backend = open(
            r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}'), queen.push('q', '1', 'key')"#,
        )
        .await;
        for _ in 0..replays {
            backend.run("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'g')").await;
            backend.run("SELECT queen.dlq_move_v1(id) FROM queen.dead_letter_record WHERE status = 'pending'").await;
        }
        backend.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g'); ANALYZE queen.dlq_event").await;
        let mut of_size = vec![cost_of(&backend, ancestry, replays + 1).await];
        for sql in [seek, to_end] {
            of_size.push(cost_of(&backend, sql, 1).await);
        }
        costs.push(of_size);
    }
    let mut report = Report::default();
    for (n, name) in ["dlq_ancestry", "seek back", "seek to the end"].into_iter().enumerate() {
        compare_once(&mut report, name, 15.0, [costs[0][n], costs[1][n]]);
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn outcomes_of_a_replay_read_the_history_of_versions_once() {
    let backend = open("SELECT queen.push('q', '1') FROM generate_series(1, 50)").await;
    for sql in [
        "SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'g', 50)",
        r#"SELECT queen.dlq_run((queen.dlq_plan('r', 'c', filter => '{"queue": "q"}', rate => 10000, canary => 0) ->> 'planId')::uuid)"#,
        "CALL queen.run_replays(5000)",
        "SELECT queen.pop('q', 'g', 40, auto_ack => true)",
    ] {
        backend.run(sql).await;
    }
    let outcomes = sidecar_sql::read("plan_outcomes").replace("$1", "(SELECT plan_id FROM queen.replay_plan)");
    cost_of(&backend, &format!("SELECT (o::json ->> 'settled')::bigint FROM ({outcomes}) t (o)"), 40).await;
    let scans = "SELECT seq_scan + coalesce(idx_scan, 0) FROM pg_stat_user_tables WHERE relname = 'version_history'";
    assert!(backend.number(scans, &[]).await <= 2);
}

#[tokio::test]
async fn a_nack_after_a_rollback_to_a_savepoint_does_not_read_its_lease_again() {
    let (backend, mut report, mut costs) = (open("").await, Report::default(), [0.0; 2]);
    for (cost, keys) in costs.iter_mut().zip([20, 200]) {
        backend.run(&format!("SELECT queen.push('q{keys}', '1', n::text) FROM generate_series(1, {keys}) n")).await;
        let fail_each = format!(
            "DO $$ DECLARE m record; BEGIN
               FOR m IN SELECT * FROM queen.pop('q{keys}', 'g', 1000, max_partitions => 0) LOOP
                 BEGIN PERFORM 1 / 0; EXCEPTION WHEN division_by_zero THEN
                   ASSERT (queen.nack(m.lease_id, m.transaction_id, 'no')).success;
                 END;
               END LOOP;
             END $$"
        );
        *cost = backend.cost(1, backend.run(&fail_each)).await;
    }
    compare_once(&mut report, "nack", 15.0, costs);
    report.assert_within_limits();
}

#[tokio::test]
async fn a_pop_of_jobs_with_their_own_leases_grows_with_its_keys() {
    let (backend, mut report) = (open("").await, Report::default());
    for parallel in ["none", "all"] {
        let mut costs = [0.0; 2];
        for (cost, keys) in costs.iter_mut().zip([50, 500]) {
            let queue = format!("'{parallel}{keys}'");
            let pop = format!("queen.pop_jobs({queue}, 'g', 16, own_leases => true, prefetch => 1000)");
            backend
                .run(&format!(r#"SELECT queen.configure({queue}, '{{"parallel": "{parallel}"}}'); SELECT {pop}"#))
                .await;
            backend.run(&format!("SELECT queen.push({queue}, '1', n::text) FROM generate_series(1, {keys}) n")).await;
            *cost = cost_of(&backend, &format!("SELECT count(DISTINCT lease_id) FROM {pop}"), keys).await;
        }
        compare_once(&mut report, &format!("parallel {parallel}"), 15.0, costs);
    }
    report.assert_within_limits();
}
