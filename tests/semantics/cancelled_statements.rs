//! Functions that read much stored data can be cancelled.

use crate::support::Db;
use queen_tests::session::{Session, sqlstate};
use queen_tests::shared_cluster;
use std::time::Instant;

#[tokio::test]
async fn every_function_that_reads_stored_messages_can_be_cancelled() {
    let db = Db::new().await;
    // Each of 100 segments takes some milliseconds to decode.
    db.run("SELECT count(queen.push('dead', to_jsonb(repeat('x', 500000)))) FROM generate_series(1, 100)").await;
    for _ in 0..100 {
        db.run("SELECT queen.push('q', to_jsonb(repeat('x', 4000000)))").await;
    }
    db.run(
        "DO $$ BEGIN
             FOR i IN 1..100 LOOP
                 PERFORM queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq')
                    FROM queen.pop('dead', 'g', subscription_mode => 'all') m;
             END LOOP;
         END $$",
    )
    .await;
    let session = Session::open(shared_cluster(), &db.name).await;
    for call in [
        "queen.messages('q')",
        "queen.partitions p CROSS JOIN queen.read(p.partition_id, 0) WHERE p.queue = 'q'",
        "queen.verify('q')",
        "queen.dlq()",
    ] {
        let sql = format!("SELECT count(*) FROM {call}");
        session.run(&sql).await;
        // A busy machine can delay either call, so the test has several attempts.
        for attempt in 1.. {
            let begun = Instant::now();
            session.run(&sql).await;
            let uncancelled = begun.elapsed();
            session.run(&format!("SET statement_timeout = {}", (uncancelled.as_millis() / 10).max(1))).await;
            let begun = Instant::now();
            let result = session.try_rows(&sql).await;
            let took = begun.elapsed();
            session.reset_statement_timeout().await;
            if result.is_err_and(|error| sqlstate(&error) == "57014") && took < uncancelled / 2 {
                break;
            }
            assert!(attempt < 5, "{call}: not cancelled in time, took {took:?} of {uncancelled:?}");
        }
    }
}
