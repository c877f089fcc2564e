//! Pops and queries cost the same with 1,000 and 10,000 partitions.

use crate::support::{Backend, Consumer, Producer, ROUNDS, Report, cluster, item, size};
use std::cell::Cell;

const FEW: usize = 1_000;
/// The number of partitions that get messages while all others stay empty.
const NON_EMPTY: usize = 10;
const LIMIT: f64 = 1.5;

struct Queue {
    database: String,
    partitions: usize,
    producer: Producer,
    consumer: Consumer,
    /// The number of pushed messages, which makes each payload unique.
    pushed: Cell<usize>,
}

impl Queue {
    /// Creates a queue with two messages in each partition.
    async fn open(partitions: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let queue = Self {
            producer: Producer::open(&database).await,
            consumer: Consumer::open(&database, "billing", None).await,
            pushed: Cell::new(0),
            partitions,
            database,
        };
        for _ in 0..2 {
            queue.push(partitions).await;
        }
        queue
    }

    /// Pushes a message to each of the first `partitions` partitions, as a segment of its own.
    async fn push(&self, partitions: usize) {
        for from in (0..partitions).step_by(1000) {
            let items: Vec<String> = (from..partitions.min(from + 1000))
                .map(|p| {
                    self.pushed.set(self.pushed.get() + 1);
                    item(&format!("p{p}"), self.pushed.get(), None)
                })
                .collect();
            self.producer.push(&items).await;
        }
    }

    /// Returns the cost of popping a message of any partition and acknowledging it.
    async fn consume_cost(&self, consumer: &Consumer, times: usize) -> f64 {
        let work = async {
            for _ in 0..times {
                consumer.ack_lease(&consumer.pop(1).await).await;
            }
        };
        consumer.backend.cost(times, work).await
    }
}

async fn open_few_and_many() -> (Queue, Queue) {
    (Queue::open(FEW).await, Queue::open(size(3_000, 10_000)).await)
}

#[tokio::test]
async fn pop_costs_the_same_with_1_000_and_10_000_partitions_with_messages() {
    let (few, many) = open_few_and_many().await;
    let mut report = Report::default();
    report
        .compare("partitions/all have data", LIMIT, &few, &many, async |queue: &Queue| {
            queue.consume_cost(&queue.consumer, 20).await
        })
        .await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pop_costs_the_same_with_1_000_and_10_000_partitions_of_which_10_have_messages() {
    let (few, many) = open_few_and_many().await;
    let mut report = Report::default();
    few.consumer.drain().await;
    many.consumer.drain().await;
    report
        .compare("partitions/all but 10 are empty", LIMIT, &few, &many, async |queue: &Queue| {
            queue.push(NON_EMPTY).await;
            queue.push(NON_EMPTY).await;
            let cost = queue.consume_cost(&queue.consumer, 20).await;
            assert!(queue.consumer.pop_from(1, 1).await.is_empty());
            cost
        })
        .await;
    // Remove dead delivery hints, as autovacuum would. Once a second a pop reads them, too, which happens in more
    // rounds on a slow machine.
    for queue in [&few, &many] {
        queue.consumer.backend.run("VACUUM queen.ready").await;
    }
    report
        .compare("partitions/all are empty", LIMIT, &few, &many, async |queue: &Queue| {
            let consumer = &queue.consumer;
            let work = async {
                for _ in 0..100 {
                    assert!(consumer.pop_from(1, 1).await.is_empty());
                }
            };
            consumer.backend.cost(100, work).await
        })
        .await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pop_costs_the_same_with_1_000_and_10_000_partitions_of_which_half_are_leased() {
    let (few, many) = open_few_and_many().await;
    let mut report = Report::default();
    let mut leases = Vec::new();
    for queue in [&few, &many] {
        let other = Consumer::open(&queue.database, "billing", None).await;
        let mut leased = 0;
        while leased < queue.partitions / 2 {
            let wanted = (queue.partitions / 2 - leased).min(1000);
            // The batch has room for one message per partition. So a partition from which the pop gets two messages
            // leaves another one without a lease, and this loop continues.
            let got = other.pop_from(wanted as i32, wanted).await;
            let mut partitions: Vec<_> = got.iter().map(|m| m.partition_id).collect();
            partitions.sort();
            partitions.dedup();
            assert!(!partitions.is_empty(), "the pop leased no partition");
            leased += partitions.len();
        }
        leases.push(other);
    }
    report
        .compare("partitions/half are leased", LIMIT, &few, &many, async |queue: &Queue| {
            queue.consume_cost(&queue.consumer, 20).await
        })
        .await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pops_of_a_new_group_cost_the_same_with_1_000_and_10_000_old_partitions() {
    let (few, many) = open_few_and_many().await;
    let mut report = Report::default();
    let mut first = (Vec::new(), Vec::new());
    let mut next = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let group = format!("new {round}");
        for (queue, first, next) in [(&few, &mut first.0, &mut next.0), (&many, &mut first.1, &mut next.1)] {
            let consumer = Consumer::open(&queue.database, &group, None).await;
            first.push(queue.consume_cost(&consumer, 1).await);
            next.push(queue.consume_cost(&consumer, 20).await);
        }
    }
    report.ratio("partitions/new group, first pop + ack", LIMIT, first.0, first.1);
    report.ratio("partitions/new group, next pops + acks", LIMIT, next.0, next.1);
    report.assert_within_limits();
}

/// The views must apply the condition on the partition before they compute the positions of groups.
#[tokio::test]
async fn one_row_of_a_view_costs_the_same_with_1_000_and_10_000_partitions() {
    let (few, many) = open_few_and_many().await;
    let mut report = Report::default();
    for queue in [&few, &many] {
        queue.consumer.pop(1).await;
        queue.producer.backend.run("ANALYZE; SET jit = off").await;
    }
    for view in ["partitions", "group_partitions"] {
        let sql = format!(
            "SELECT (SELECT count(*) + coalesce(sum(pending), 0) FROM queen.{view} WHERE partition_id = $1)::bigint"
        );
        report
            .compare(&format!("partitions/one row of {view}"), LIMIT, &few, &many, async |queue: &Queue| {
                let backend = &queue.producer.backend;
                let one = backend.client.query_one("SELECT partition_id FROM queen.partitions LIMIT 1", &[]).await;
                let id: uuid::Uuid = one.expect("a partition").get(0);
                let statement = backend.prepare(&sql).await;
                let work = async {
                    for _ in 0..50 {
                        assert!(backend.number(&statement, &[&id]).await > 0);
                    }
                };
                backend.cost(50, work).await
            })
            .await;
    }
    report.assert_within_limits();
}

/// If statistics say that all dead letters belong to one partition, the planner could choose to read all of them for
/// each partition, which takes minutes.
#[tokio::test]
async fn dead_letters_of_1_000_partitions_are_counted_quickly_if_one_partition_has_all() {
    let (none, many) = (Queue::open(1000).await, Queue::open(1000).await);
    let file = "INSERT INTO queen.dead_letter_record
                SELECT gen_random_uuid(), q.tenant, q.qid, q.name, p.name, p.partition_id, 'billing', n, gen_random_uuid(),
                       'tx' || n, '1', NULL, NULL, NULL, 'e', 'r', 0, now(), now(), now(), false,
                       'unknown', '', 'f', NULL, 1, '{}', NULL, 'none', 'pending', 0, n, gen_random_uuid()
                  FROM queen.queue q JOIN queen.partition p USING (qid), generate_series(1, 20000) n WHERE p.name = 'p7'";
    many.producer.backend.run(file).await;
    let mut report = Report::default();
    for queue in [&none, &many] {
        queue.producer.backend.run("ANALYZE; SET jit = off").await;
    }
    report
        .compare("partitions/dead letters", 10.0, &none, &many, async |queue: &Queue| {
            let backend = &queue.producer.backend;
            let count = backend.prepare("SELECT sum(dead_letters)::bigint FROM queen.partitions").await;
            backend.cost(1, async { assert!(backend.number(&count, &[]).await % 20_000 == 0) }).await
        })
        .await;
    report.assert_within_limits();
}

/// The first pop of a group from a partition locks that partition. If a call kept all these locks until the end of its
/// transaction, about 10,000 partitions would fill PostgreSQL's lock table ("out of shared memory"), and other sessions
/// would fail, too.
#[tokio::test]
async fn first_pop_of_a_group_from_30_000_partitions_holds_few_locks() {
    let queue = Queue::open(30_000).await;
    let (messages, all) = (60_000, 0);
    let open = async |group| Consumer::open(&queue.database, group, None).await;
    let number = async |sql: &str| queue.producer.backend.number(sql, &[]).await;
    let locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()";

    let popped = open("has a backlog").await.pop_from(all, 100_000).await;
    assert_eq!(popped.len(), messages);

    // This group starts in the future, so it gets nothing from any partition.
    let late = "SELECT count(*) FROM queen.pop('orders', 'late', subscription_from => '2200-01-01')";
    assert_eq!(number(late).await, 0);

    queue.producer.backend.run("BEGIN").await;
    let moved = number("SELECT queen.seek('orders', 'seeks', to_end => true)").await;
    assert_eq!(moved, 30_000);
    let held = number(locks).await;
    assert!(held < 10, "a seek holds {held} locks");
    queue.producer.backend.run("COMMIT").await;

    // This group starts after the stored messages. Then each partition gets a new one.
    let new = "SELECT count(*) FROM queen.pop('orders', 'new', subscription_mode => 'new')";
    assert_eq!(number(new).await, 0);
    queue.push(queue.partitions).await;
    let popped = open("new").await.pop_from(all, 100_000).await;
    assert_eq!(popped.len(), 30_000);
}

/// Each pop writes a new row of its cursor. If the index entries of old rows stayed until the next VACUUM, each busy
/// partition would fill at least one page of the index.
#[tokio::test]
async fn cursors_of_busy_partitions_share_index_pages() {
    const PARTITIONS: usize = 20;
    const MESSAGES: usize = 300;
    let database = cluster().database_with_stopped_clock();
    let backend = Backend::open(&database).await;
    backend
        .run(&format!(
            "SELECT count(queen.push('orders', to_jsonb(n), partition => (n % {PARTITIONS})::text))
               FROM generate_series(1, {PARTITIONS} * {MESSAGES}) n"
        ))
        .await;
    backend
        .run(&format!(
            "DO $$ BEGIN
               FOR n IN 0..{PARTITIONS} * {MESSAGES} - 1 LOOP
                 PERFORM queen.pop('orders', 'billing', partition => (n / {MESSAGES})::text, auto_ack => true,
                                   subscription_mode => 'all');
                 COMMIT;
               END LOOP;
             END $$"
        ))
        .await;
    let settled = backend.number("SELECT sum(settled)::int8 FROM queen.consumer_groups", &[]).await;
    assert_eq!(settled, (PARTITIONS * MESSAGES) as i64);
    let pages = backend.number("SELECT pg_relation_size('queen.cursor_pkey') / 8192", &[]).await;
    assert!(pages < PARTITIONS as i64 / 2, "{pages} pages for {PARTITIONS} cursors");
}
