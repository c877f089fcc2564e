//! Runs the statements of docs/reference/defaults.md that give an existing queue the recommended values.

use crate::markdown;
use libtest_mimic::Trial;
use queen_tests::shared_cluster;
use queen_tests::timing;

const PAGE: &str = include_str!("../../docs/reference/defaults.md");

/// Leaves out the order, which is no part of the defaults.
const OPTIONS: &str = "SELECT queue, options - 'parallel' FROM queen.queues ORDER BY queue";

pub fn trial() -> Trial {
    timing::trial("the page on defaults gives an existing queue the recommended values", || {
        let cluster = shared_cluster();
        let (recommended, existing) = (cluster.fresh_database_blocking(), cluster.fresh_database_blocking());
        cluster.psql(&recommended, "SELECT queen.configure('orders', '{}'), queen.configure('orders.dead', '{}')");
        cluster.psql(
            &existing,
            r#"SELECT queen.configure_json('orders', '{}'),
                      queen.configure_json('orders.dead', '{"namespace": "orders", "task": "dead"}')"#,
        );
        for block in markdown::blocks(PAGE).iter().filter(|block| block.code.contains("queen.configure(")) {
            cluster.psql(&existing, &block.code);
            cluster.psql(&existing, &block.code.replace("'orders'", "'orders.dead'"));
        }
        assert_eq!(cluster.psql(&existing, OPTIONS), cluster.psql(&recommended, OPTIONS));
        Ok(())
    })
}
