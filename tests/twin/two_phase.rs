//! Two-phase commit.

use crate::twin::{Kind, differs, same};
use queen_tests::Cluster;

fn start_cluster() -> Cluster {
    Cluster::start_with(&[("max_prepared_transactions", "10")])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_job_survives_a_crash_and_comes_with_its_commit() {
    same(&start_cluster(), ["", "1", "3"], async |twin| {
        let prepare = |order| format!("BEGIN; {}; PREPARE TRANSACTION 't'", twin.order_and_push(order));
        twin.admin.run(&prepare(1)).await;
        twin.cluster.stop_immediate();
        twin.cluster.restart();
        let (session, take) = (twin.session().await, twin.take_with_orders("10"));
        let while_prepared = session.one(&take).await;
        session.run("COMMIT PREPARED 't'").await;
        let after_the_commit = session.one(&take).await;
        for sql in [&prepare(2), "ROLLBACK PREPARED 't'", &twin.order_and_push(3)] {
            session.run(sql).await;
        }
        [while_prepared, after_the_commit, session.one(&take).await]
    })
    .await;
}

/// A coordinator that prepares in two databases at once would otherwise deadlock with another one.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_ordered_partition_makes_a_prepare_wait_for_another() {
    differs(&start_cluster(), ["ok: 1 2", "ok: 1 2", "55P03: 1"], "A prepared transaction", async |twin| {
        let prepare = |order| format!("BEGIN; {}; PREPARE TRANSACTION '{order}'", twin.order_and_push(order));
        twin.admin.run(&prepare(1)).await;
        let second = twin.session().await;
        second.run("SET lock_timeout = '200ms'").await;
        let outcome = crate::twin::outcome(second.start(&prepare(2))).await;
        for name in
            twin.admin.rows("SELECT gid FROM pg_prepared_xacts ORDER BY gid DESC").await.concat().into_iter().flatten()
        {
            twin.admin.run(&format!("COMMIT PREPARED '{name}'")).await;
        }
        if twin.kind != Kind::Table {
            twin.admin.wait_for("SELECT count(*) = 0 FROM queen.timers").await;
        }
        format!("{outcome}: {}", twin.admin.one(&twin.take_with_orders("10")).await)
    })
    .await;
}
