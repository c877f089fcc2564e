//! What logical decoding sends.

use crate::twin::same;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

#[tokio::test(flavor = "multi_thread")]
async fn a_job_is_in_the_transaction_of_its_order_and_nowhere_else() {
    let cluster = Cluster::start_with(&[("wal_level", "logical"), NO_BACKGROUND_WORKER]);
    same(&cluster, "BEGIN order job COMMIT", async |twin| {
        let admin = &twin.admin;
        admin.run("SELECT pg_create_logical_replication_slot(current_database(), 'test_decoding')").await;
        admin.run(&format!("BEGIN; {}; {}; ROLLBACK", twin.order_and_push(1), twin.choose("SELECT", "SELECT queen.flush()"))).await;
        admin.run(&format!("INSERT INTO orders VALUES (2); {}; {0}", twin.push_once(2))).await;
        admin.run(&twin.choose("SELECT", twin.push_once(2))).await;
        let words = "SELECT string_agg(CASE WHEN data ~ '^table public.orders: INSERT' THEN 'order'
                                            WHEN data ~ '^table (public.job|queen.segment): INSERT' THEN 'job'
                                            WHEN data !~ '^table' THEN data END, ' ')
                       FROM pg_logical_slot_get_changes(current_database(), NULL, NULL, 'include-xids', 'off', 'skip-empty-xacts', 'on')";
        admin.one(words).await
    })
    .await;
}
