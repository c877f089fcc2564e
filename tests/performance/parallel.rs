//! In parallel partitions, calls cost the same with ten times as many retries, leases or full partitions.

use crate::support::{Backend, Report, cluster};

const SIZES: [usize; 2] = [60, 600];
const LIMIT: f64 = 1.5;
const WAIT: &str = "CALL queen.wait('orders', '__QUEUE_MODE__', 0)";
const EMPTY_POP: &str = "SELECT 1 / (count(*) = 0)::int FROM queen.pop('orders')";

struct Queue {
    backend: Backend,
    database: String,
}

impl Queue {
    /// Creates the queue `orders` with these further options, and runs `setup`.
    async fn open(options: &str, setup: &str) -> Self {
        let database = cluster().database_with_stopped_clock();
        let backend = Backend::open(&database).await;
        backend.run(&format!(r#"SELECT queen.configure('orders', '{{"parallel": "all"{options}}}')"#)).await;
        backend.run(EMPTY_POP).await;
        for statement in setup.split(';') {
            backend.run(statement).await;
        }
        Self { backend, database }
    }

    /// Returns a small and a large case. In `setup`, `$n` stands for the size.
    async fn pair(options: &str, setup: &str) -> [Self; 2] {
        let [few, many] = SIZES.map(|n| setup.replace("$n", &n.to_string()));
        [Self::open(options, &few).await, Self::open(options, &many).await]
    }

    async fn cost(&self, sql: &str) -> f64 {
        self.backend.cost(1, self.backend.run(sql)).await
    }
}

/// Compares the cost of `sql`, after `prepare` has run in each round.
async fn compare(report: &mut Report, name: &str, [few, many]: &[Queue; 2], prepare: &str, sql: &str) {
    let cost = async |queue: &Queue| {
        queue.backend.run(prepare).await;
        queue.cost(sql).await
    };
    report.compare(&format!("parallel/{name}"), LIMIT, few, many, cost).await;
}

fn pop_and_ack(queue: &str) -> String {
    format!("SELECT 1 / sum(queen.ack_lease(lease_id)) FROM queen.pop('{queue}')")
}

/// Each pop with a limit reads the leases of the last second.
async fn let_leases_age(queues: &[Queue; 2]) {
    for queue in queues {
        queue.backend.run("SELECT pg_sleep(1.1)").await;
    }
}

const PUSH: &str = "SELECT queen.push('orders', '1', transaction_id => 'k' || n) FROM generate_series(1, $n) n";
const LEASE_ONE_BY_ONE: &str = "SELECT (SELECT count(*) FROM queen.pop('orders', lease_seconds => 3600 + n))
    FROM generate_series(1, $n) n";

#[tokio::test]
async fn calls_for_one_message_do_not_read_the_resting_retries() {
    let rest = "CREATE TABLE failed AS SELECT * FROM queen.pop('orders', batch => $n);
        SELECT queen.nack(lease_id, transaction_id, delay => interval '1 hour' + random() * interval '1 hour') FROM failed";
    let queues = Queue::pair("", &format!("{PUSH}; {rest}; VACUUM queen.delivery")).await;
    let mut report = Report::default();
    let known_key = "SELECT queen.push('orders', '1', transaction_id => 'k30', unique_until => 'settled')";
    compare(&mut report, "push of a known key", &queues, "", known_key).await;
    let cancel = "WITH one AS (DELETE FROM next RETURNING message_id)
        SELECT 1 / (queen.cancel('orders', message_id) = 'cancelled')::int FROM one";
    let choose = "CREATE TABLE IF NOT EXISTS next (message_id uuid);
        WITH one AS (DELETE FROM failed WHERE ctid = (SELECT min(ctid) FROM failed) RETURNING message_id)
        INSERT INTO next TABLE one";
    compare(&mut report, "cancel", &queues, choose, cancel).await;
    let push = "SELECT queen.push('orders', '1')";
    let ack = "SELECT 1 / (queen.ack_many_json('[{\"acknowledgments\": ' || items || '}]')::json #>> '{0,0,success}')::bool::int
        FROM queen.pop('orders'),
             json_build_array(json_build_object('partitionId', partition_id, 'transactionId', transaction_id)) items";
    compare(&mut report, "ack without lease id", &queues, push, ack).await;
    let resume = "SELECT queen.pause_group('orders', '__QUEUE_MODE__'), queen.resume_group('orders', '__QUEUE_MODE__')";
    compare(&mut report, "first pop after resume_group", &queues, resume, EMPTY_POP).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn finished_retries_leave_no_work_for_the_next_pop_and_wait() {
    let retry = "SELECT queen.nack(lease_id, transaction_id, delay => '0 s') FROM queen.pop('orders', batch => $n);
        SELECT (SELECT queen.ack_lease(lease_id) FROM queen.pop('orders', batch => 20 + 0 * n) LIMIT 1)
          FROM generate_series(1, $n / 20) n;
        VACUUM queen.ready, queen.delivery";
    let queues = Queue::pair(r#", "leaseTime": 3600"#, &format!("{PUSH}; {retry}")).await;
    let mut report = Report::default();
    compare(&mut report, "wait after retries", &queues, "", WAIT).await;
    // The rollback keeps the hints for the next round.
    compare(&mut report, "empty pop after retries", &queues, "", &format!("BEGIN; {EMPTY_POP}; ROLLBACK")).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pop_with_a_limit_does_not_read_the_leases_in_flight() {
    let other = r#"SELECT queen.configure('other', '{"parallel": "all", "concurrency": 5}')"#;
    let queues = Queue::pair(r#", "concurrency": 10000"#, &format!("{other}; {PUSH}; {LEASE_ONE_BY_ONE}")).await;
    let_leases_age(&queues).await;
    let mut report = Report::default();
    for queue in ["orders", "other"] {
        let push = format!("SELECT queen.push('{queue}', '1')");
        compare(&mut report, &format!("pop with concurrency from {queue}"), &queues, &push, &pop_and_ack(queue)).await;
    }
    // After a rollback, a backend remembers no leases.
    let forget = "SELECT queen.push('other', '1'); COMMIT; BEGIN; SELECT queen.pop('other'); ROLLBACK";
    compare(&mut report, "first pop with concurrency from other", &queues, forget, &pop_and_ack("other")).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pop_at_its_limit_does_not_read_the_dead_rows_behind_a_long_lease() {
    let long_lease = "SELECT queen.push('orders', '1'); SELECT queen.pop('orders', lease_seconds => 3600)";
    let queues = Queue::pair(r#", "concurrency": 2"#, &format!("{long_lease}; {PUSH}")).await;
    let mut holders = Vec::new();
    for (queue, size) in queues.iter().zip(SIZES) {
        let holder = Backend::open(&queue.database).await;
        holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queues").await;
        holders.push(holder);
        for _ in 0..size {
            queue.backend.run(&pop_and_ack("orders")).await;
        }
    }
    let_leases_age(&queues).await;
    let mut report = Report::default();
    // The pop asks for more than is free, so it must check the long lease.
    let pop = "SELECT 1 / sum(queen.ack_lease(lease_id)) FROM queen.pop('orders', batch => 2)";
    compare(&mut report, "pop behind a long lease", &queues, "SELECT queen.push('orders', '1')", pop).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pop_and_wait_do_not_visit_the_partitions_at_their_limit() {
    let fill = "SELECT queen.push('orders', '1', 'p' || n) FROM generate_series(1, $n) n, generate_series(1, 2)";
    let options = r#", "partitionConcurrency": 1, "leaseTime": 3600"#;
    let queues = Queue::pair(options, &format!("{fill}; {LEASE_ONE_BY_ONE}; {EMPTY_POP}")).await;
    let_leases_age(&queues).await;
    let mut report = Report::default();
    compare(&mut report, "pop with full partitions", &queues, "", EMPTY_POP).await;
    compare(&mut report, "wait with full partitions", &queues, "", WAIT).await;
    report.assert_within_limits();
}
