//! Priorities and a rate limit cost the same with any backlog, limit and history.

use crate::support::TransactionIds::Generated;
use crate::support::{Backend, CALLS_WITH_OLD_SNAPSHOT, Consumer, Producer, Report, cluster, item};

struct Queue {
    producer: Producer,
    consumer: Consumer,
    /// Holds an old snapshot.
    _holder: Backend,
}

impl Queue {
    async fn open(options: &str) -> Self {
        let database = cluster().database_with_stopped_clock();
        let (producer, holder) = (Producer::open(&database).await, Backend::open(&database).await);
        producer.backend.run(&format!("SELECT queen.configure('orders', '{options}')")).await;
        let consumer = Consumer::open(&database, "billing", None).await;
        consumer.drain().await;
        holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queues").await;
        Self { producer, consumer, _holder: holder }
    }

    async fn pop_singly(&self, count: usize) {
        let pops = format!(
            "DO $$ BEGIN FOR n IN 1..{count} LOOP PERFORM queen.pop('orders', 'billing', auto_ack => true); COMMIT; END LOOP; END $$"
        );
        self.consumer.backend.run(&pops).await;
    }

    async fn pop_cost(&self) -> f64 {
        let pop = async || self.consumer.backend.run("SELECT queen.pop('orders', 'billing', auto_ack => true)").await;
        self.consumer.backend.skip_recent_hints(&pop).await;
        let work = async {
            for _ in 0..CALLS_WITH_OLD_SNAPSHOT {
                pop().await;
            }
        };
        self.consumer.backend.cost(CALLS_WITH_OLD_SNAPSHOT, work).await
    }
}

#[tokio::test]
async fn rate_limit_costs_the_same_for_any_limit_and_history() {
    let open = async |history: usize| {
        let queue = Queue::open(&format!(r#"{{"rateLimit": {}}}"#, 10 * history)).await;
        queue.producer.fill(3 * history + 100, Generated).await;
        queue.pop_singly(history).await;
        queue
    };
    let (few, many) = (open(100).await, open(2000).await);
    for (queue, history) in [(&few, 100), (&many, 2000)] {
        queue.producer.backend.run("SELECT pg_sleep(1)").await;
        // These pops delete the rows of the earlier ones, and their own stay in the window.
        queue.pop_singly(history / 4).await;
        queue.producer.backend.run(r#"SELECT queen.configure('orders', '{"ratePeriodSeconds": 3600}')"#).await;
        queue.pop_singly(history).await;
    }
    let mut report = Report::default();
    report.compare("limits/pop with a rate limit", 1.5, &few, &many, Queue::pop_cost).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn waiting_at_the_rate_limit_does_not_spin() {
    let queue = Queue::open(r#"{"rateLimit": 1, "ratePeriodSeconds": 3600}"#).await;
    queue.producer.fill(10, Generated).await;
    queue.pop_singly(1).await;
    let backend = &queue.consumer.backend;
    let cost = async |call: &str, ms: i32| backend.cost(1, backend.run(&format!("CALL queen.{call} {ms})"))).await;
    cost("wait('orders', 'billing',", 0).await;
    let one_check = cost("wait('orders', 'billing',", 0).await;
    for call in
        ["wait('orders', 'billing',", "wait_any('{orders}', 'billing',", "next('orders', 'billing', timeout_ms =>"]
    {
        let checks = cost(call, 300).await / one_check;
        assert!(checks <= 6.0, "{call} 300) has cost as much as {checks} checks");
    }
}

#[tokio::test]
async fn priorities_cost_the_same_with_any_backlog_and_history() {
    let open = async |count: usize| {
        let queue = Queue::open("{}").await;
        let low_and_keyed = (0..count).flat_map(|n| [item("__LOW__", n, None), item(&format!("key{n}"), n, None)]);
        queue.producer.push(&Vec::from_iter(low_and_keyed)).await;
        queue.producer.push(&Vec::from_iter((0..count + 100).map(|n| item("__URGENT__", n, None)))).await;
        queue.pop_singly(count).await;
        queue
    };
    // Both are large enough for indexes of two levels.
    let (few, many) = (open(600).await, open(4000).await);
    let mut report = Report::default();
    report.compare("limits/urgent pop", 1.5, &few, &many, Queue::pop_cost).await;
    report.assert_within_limits();
}
