//! Pops by namespace cost the same however many empty queues the namespace has.

use crate::support::{Backend, Report, cluster};
use tokio_postgres::Statement;

/// A namespace whose queues were all read by the group `g`.
struct Namespace {
    backend: Backend,
    pop: Statement,
    queues: usize,
}

impl Namespace {
    async fn open(queues: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let backend = Backend::open(&database).await;
        let pop = "SELECT count(*) FROM queen.pop_matching('shop', consumer_group => 'g', auto_ack => true, subscription_mode => 'all')";
        let namespace = Self { pop: backend.prepare(pop).await, backend, queues };
        namespace.push(1, queues).await;
        while namespace.pop().await > 0 {}
        // Remove dead delivery hints, as autovacuum would.
        namespace.backend.run("VACUUM queen.ready").await;
        namespace
    }

    /// Pushes a message to each queue from number `from` to number `to`.
    async fn push(&self, from: usize, to: usize) {
        let items =
            "SELECT json_agg(json_build_object('queue', 'shop.orders.' || n, 'payload', n)) FROM generate_series";
        self.backend.run(&format!("SELECT count(*) FROM queen.push_batch(({items}({from}, {to}) n))")).await;
    }

    async fn pop(&self) -> i64 {
        self.backend.number(&self.pop, &[]).await
    }
}

#[tokio::test]
async fn pop_by_namespace_costs_the_same_with_10_and_3_000_queues() {
    let few = Namespace::open(10).await;
    let many = Namespace::open(3_000).await;
    let mut report = Report::default();
    report
        .compare("queues/pop by namespace, empty", 2.0, &few, &many, async |side: &Namespace| {
            let work = async {
                for _ in 0..20 {
                    assert_eq!(side.pop().await, 0);
                }
            };
            side.backend.cost(20, work).await
        })
        .await;
    report
        .compare("queues/pop by namespace, a message", 2.0, &few, &many, async |side: &Namespace| {
            side.push(side.queues / 2, side.queues / 2 + 4).await;
            let work = async {
                for _ in 0..5 {
                    assert_eq!(side.pop().await, 1);
                }
            };
            side.backend.cost(5, work).await
        })
        .await;
    report.assert_within_limits();
}
