//! Queries of dead letters cost the same with a million as with 20,000, and filing one costs little more than a failed
//! ack.

use crate::support::{Backend, Producer, Report, cluster};
use tokio_postgres::types::ToSql;
use uuid::Uuid;

/// A database with dead letters of 40 kinds of failures, in every status, spread over a day.
struct DeadLetters {
    backend: Backend,
    /// The page cursor of the record in the middle.
    middle: String,
}

impl DeadLetters {
    async fn open(count: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let backend = Backend::open(&database).await;
        backend.run("SET statement_timeout = 0; SET jit = off").await;
        backend
            .run(&format!(
                "INSERT INTO queen.dead_letter_record
                 SELECT gen_random_uuid(), queen.current_tenant(), 1, 'orders', 'Default', '0190aaaa-0000-7000-8000-00000000000f',
                        g.name, n, gen_random_uuid(), 't' || n, convert_to('{{\"order\": ' || n || ', \"note\": \"please ring twice\"}}', 'UTF8'),
                        NULL, NULL, NULL, 'timeout after ' || n || ' ms', 'retries_exhausted', 3, m.at, m.at, m.at, false,
                        c.class, c.code, f.print, NULL, 4, '{{}}', NULL, 'none', s.status, 0, n,
                        md5(g.name || c.code || f.print)::uuid
                   FROM generate_series(1, {count}) n
                  CROSS JOIN LATERAL (SELECT clock_timestamp() - interval '1 day' * n / {count} AS at) m
                  CROSS JOIN LATERAL (SELECT 'g' || n % 2 AS name) g
                  CROSS JOIN LATERAL (SELECT (ARRAY['transient', 'permanent', 'poison', 'policy', 'unknown'])[n / 2 % 5 + 1] AS class,
                                             'C' || n / 2 % 5 AS code) c
                  CROSS JOIN LATERAL (SELECT md5('f' || n / 10 % 4) AS print) f
                  CROSS JOIN LATERAL (SELECT (ARRAY['pending', 'pending', 'approved', 'discarded'])[n / 40 % 4 + 1] AS status) s;
                 INSERT INTO queen.dlq_tally
                 SELECT tenant, queue, consumer_group, failure_class, error_code, fingerprint, status, kind, '-infinity',
                        count(*), 0, count(*)
                   FROM queen.dead_letter_record GROUP BY 1, 2, 3, 4, 5, 6, 7, 8"
            ))
            .await;
        // One rare failure, which has the same size in each database.
        backend.run("SELECT queen.push('refunds', '1', partition => n::text) FROM generate_series(1, 10) n").await;
        backend
            .run(
                "SELECT queen.nack(m.lease_id, m.transaction_id, 'no account', 'dlq')
                   FROM generate_series(1, 10) n, queen.pop('refunds', 'g', 1, n::text, subscription_mode => 'all') m",
            )
            .await;
        // As autovacuum would.
        backend.run("VACUUM ANALYZE queen.dead_letter_record").await;
        let middle = backend
            .client
            .query_one(
                "SELECT page_cursor FROM queen.dlq_list_v2(\"to\" => clock_timestamp() - interval '12 hours', max_rows => 1)",
                &[],
            )
            .await;
        Self { middle: middle.expect("a record").get(0), backend }
    }

    async fn query_cost(&self, sql: &str) -> f64 {
        let sql = sql.replace("MIDDLE", &self.middle);
        let work = async {
            for _ in 0..5 {
                let rows = self.backend.client.query(&sql, &[]).await.expect("rows");
                assert!(!rows.is_empty(), "{sql}");
            }
        };
        self.backend.cost(5, work).await
    }
}

#[tokio::test]
async fn queries_cost_the_same_with_20_000_and_1_000_000_dead_letters() {
    compare_queries_with(1_000_000).await;
}

#[tokio::test]
async fn queries_cost_the_same_with_20_000_and_100_000_dead_letters() {
    compare_queries_with(100_000).await;
}

async fn compare_queries_with(dead_letters: usize) {
    let few = DeadLetters::open(20_000).await;
    let many = DeadLetters::open(dead_letters).await;
    let mut report = Report::default();
    for sql in [
        "SELECT * FROM queen.dlq()",
        "SELECT * FROM queen.dlq_list_v2(max_rows => 100)",
        "SELECT * FROM queen.dlq_list_v2(after => 'MIDDLE', max_rows => 100)",
        "SELECT * FROM queen.dlq_list_v2('orders', 'g1', 'poison', max_rows => 20)",
        "SELECT * FROM queen.dlq_list_v2(error_code => 'C4', status => 'discarded', max_rows => 20)",
        "SELECT * FROM queen.dlq_list_v2(fingerprint => md5('f2'), after => 'MIDDLE', max_rows => 20)",
        "SELECT queen.dlq_list_json('orders', max_rows => 100)",
        "SELECT queen.dlq_count('orders')",
        "SELECT queen.dlq_count(fingerprint => md5('f2'), status => 'all')",
        "SELECT * FROM queen.dlq_stats()",
        "SELECT * FROM queen.dlq_failures_v2()",
        "SELECT * FROM queen.dlq_depth",
        "SELECT * FROM queen.dlq_list_v2(partition => '4')",
        "SELECT * FROM queen.dlq_failures_v2(partition => '4')",
        "SELECT * FROM queen.dlq_export_v2(partition => '4')",
        r#"SELECT queen.dlq_discard(NULL, 'test', 'n', filter => '{"partition": "4"}', dry_run => true)"#,
        r#"SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "refunds"}', dry_run => true)"#,
        r#"SELECT queen.dlq_discard(NULL, 'test', 'n', filter => '{"queue": "orders"}', dry_run => true)"#,
    ] {
        report
            .compare(&format!("dlq/{sql}"), 2.0, &few, &many, async |side: &DeadLetters| side.query_cost(sql).await)
            .await;
    }
    report.assert_within_limits();
}

/// Comparisons in memory access no pages, so this test counts them in the query plans.
#[tokio::test]
async fn dry_run_does_not_compare_each_dead_letter_with_each_item_of_a_new_plan() {
    let DeadLetters { backend, .. } = DeadLetters::open(4_000).await;
    backend.run(r#"ANALYZE; SELECT queen.dlq_plan('r', 'c', filter => '{"consumerGroup": "g0"}')"#).await;
    // The planner prefers nested loops by itself only for larger plans, which would make this test slow.
    backend.run("SET enable_hashjoin = off; SET enable_mergejoin = off").await;
    backend
        .run(
            r#"LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0; SET auto_explain.log_analyze = on;
               SET auto_explain.log_nested_statements = on;
               SELECT queen.dlq_plan('r', 'c', filter => '{"consumerGroup": "g1"}', dry_run => true)"#,
        )
        .await;
    let log = cluster().log();
    assert!(log.contains("on replay_item"), "the log has no query plans");
    let removed = |line: &str| line.split_once("Rows Removed by Join Filter: ")?.1.parse::<u64>().ok();
    let comparisons: u64 = log.lines().filter_map(removed).sum();
    assert!(comparisons < 50_000, "{comparisons} comparisons for two plans of 1,000 dead letters");
}

/// A group that acks one message in each of 20 partitions, always with the same status.
struct FailingGroup {
    backend: Backend,
    pop: String,
    ack: &'static str,
}

impl FailingGroup {
    async fn open(group: &str, ack: &'static str) -> Self {
        let database = cluster().database_with_stopped_clock();
        let producer = Producer::open(&database).await;
        producer
            .backend
            .run("SELECT queen.configure('orders', '{\"retryLimit\": 1000000000, \"retryBackoff\": \"none\"}')")
            .await;
        for partition in 0..20 {
            let items: Vec<String> =
                (0..300).map(|n| crate::support::item(&format!("p{partition}"), n, None)).collect();
            producer.push(&items).await;
        }
        let pop = format!(
            "SELECT p.partition_id, p.transaction_id, p.lease_id
               FROM generate_series(0, 19) n,
                    queen.pop('orders', '{group}', 1, 'p' || n, 1, 3600, subscription_mode => 'all') p"
        );
        Self { backend: Backend::open(&database).await, pop, ack }
    }

    /// Returns the cost of one ack.
    async fn ack_cost(&self) -> f64 {
        let leased = self.backend.client.query(&self.pop, &[]).await.expect("a pop");
        assert_eq!(leased.len(), 20);
        let statement = self.backend.prepare(self.ack).await;
        let work = async {
            for row in &leased {
                let (partition, id, lease): (Uuid, &str, Uuid) = (row.get(0), row.get(1), row.get(2));
                let arguments: &[&(dyn ToSql + Sync)] = &[&partition, &id, &lease];
                let row = self.backend.client.query_one(&statement, arguments).await.expect("an ack");
                assert!(row.get::<_, bool>(0));
            }
        };
        self.backend.cost(leased.len(), work).await
    }
}

#[tokio::test]
async fn filing_a_dead_letter_costs_little_more_than_a_failed_ack() {
    const FAILED: &str =
        "SELECT success FROM queen.ack($1, $2, 'failed', 'g', $3, 'the payment service answered 503 after 3000 ms')";
    const DEAD: &str =
        "SELECT dlq FROM queen.ack($1, $2, 'dlq', 'g', $3, 'the payment service answered 503 after 3000 ms')";
    let failed = FailingGroup::open("g", FAILED).await;
    let dead = FailingGroup::open("g", DEAD).await;
    let mut report = Report::default();
    report.compare("dlq/filing one", 1.5, &failed, &dead, FailingGroup::ack_cost).await;
    report.assert_within_limits();
}

/// Creates a queue with `partitions` partitions, files one dead letter and replays it. Returns the id of the replay
/// plan.
async fn replay_one(partitions: usize) -> (Backend, Uuid) {
    let database = cluster().database_with_stopped_clock();
    let backend = Backend::open(&database).await;
    let pushed = backend
        .number(
            &format!(
                "SELECT count(queen.push('orders', '1', partition => n::text)) FROM generate_series(1, {partitions}) n"
            ),
            &[],
        )
        .await;
    assert_eq!(pushed, partitions as i64);
    backend
        .run(
            "SELECT queen.nack(lease_id, transaction_id, 'no stock', 'dlq')
               FROM queen.pop('orders', 'billing', subscription_mode => 'all')",
        )
        .await;
    backend.run("VACUUM ANALYZE").await;
    let plan = "SELECT (queen.dlq_plan('stock was empty', 'delivery 4711', filter => '{\"queue\": \"orders\"}') ->> 'planId')::uuid";
    let plan: Uuid = backend.client.query_one(plan, &[]).await.expect("a plan").get(0);
    backend.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    backend.run("CALL queen.run_replays(5000)").await;
    let moved = backend.number("SELECT moved::int8 FROM queen.replay_plans", &[]).await;
    assert_eq!(moved, 1, "messages replayed");
    (backend, plan)
}

/// The status has to find out whether consumers have settled the replayed messages. It must look only at the partitions
/// of these messages.
#[tokio::test]
async fn status_of_a_replay_plan_costs_the_same_with_10_and_2_000_partitions() {
    let (few, many) = (replay_one(10).await, replay_one(2_000).await);
    let mut report = Report::default();
    report
        .compare("dlq_plan_status/partitions", 1.5, &few, &many, async |(backend, plan)| {
            let status = async {
                let settled = "SELECT (queen.dlq_plan_status($1) -> 'canary' -> 'stillPending')::int8";
                assert_eq!(backend.number(settled, &[plan]).await, 1);
            };
            backend.cost(1, status).await
        })
        .await;
    report.assert_within_limits();
}

#[tokio::test]
async fn life_of_a_message_does_not_read_the_payload_of_its_dead_letter() {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend
        .run(
            "SELECT queen.push(queue, (SELECT jsonb_agg(md5(n::text)) FROM generate_series(1, 50000) n))
               FROM unnest(ARRAY['waiting', 'failed']) queue",
        )
        .await;
    backend
        .run("SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('failed', 'g', subscription_mode => 'all')")
        .await;
    let mut report = Report::default();
    report
        .compare("message_life/dead letter", 1.5, &"waiting", &"failed", async |queue| {
            let life =
                format!("SELECT queen.message_life(partition_id, 0) FROM queen.partitions WHERE queue = '{queue}'");
            backend.cost(1, backend.run(&life)).await
        })
        .await;
    report.assert_within_limits();
}

#[tokio::test]
async fn moving_all_dead_letters_takes_a_few_statements_and_appends_for_a_thousand() {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend.run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    backend.run("SELECT queen.push_many('q', array_fill('1'::jsonb, ARRAY[1000]))").await;
    backend
        .run(
            "SELECT queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq')
               FROM queen.pop('q', 'g', 1000, subscription_mode => 'all') m",
        )
        .await;
    backend
        .run(
            "CREATE SEQUENCE statements;
             CREATE FUNCTION count_statement() RETURNS trigger LANGUAGE plpgsql
                 AS 'BEGIN PERFORM nextval(''public.statements''); RETURN NULL; END';
             CREATE TRIGGER counting AFTER INSERT ON queen.dlq_event EXECUTE FUNCTION count_statement();
             CREATE TRIGGER counting AFTER DELETE ON queen.dead_letter_record EXECUTE FUNCTION count_statement()",
        )
        .await;
    assert_eq!(backend.number("SELECT (queen.dlq_move_all('q') -> 'moved')::bigint", &[]).await, 1000);
    let statements = backend.number("SELECT last_value FROM statements", &[]).await;
    let appends = backend.number("SELECT count(*) FROM queen.segment WHERE base >= 1000", &[]).await;
    assert!(statements <= 10 && appends <= 10, "{statements} statements and {appends} appends");
}
