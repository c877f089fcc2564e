//! Nothing that another transaction does to other messages keeps a timer from firing.

use queen_tests::session::Session;
use queen_tests::{Cluster, shared_cluster};

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_does_not_wait_for_a_locked_partition() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let (worker, producer) = (Session::open(cluster, &db).await, Session::open(cluster, &db).await);
    for queue in ["locked", "free"] {
        worker.run(&format!(r#"SELECT queen.configure('{queue}', '{{"parallel": "none"}}')"#)).await;
        worker.append(queue, "Default", &["a"]).await;
        let fail = "SELECT queen.ack(partition_id, transaction_id, 'dlq', lease_id => lease_id)";
        worker.run(&format!("{fail} FROM queen.pop('{queue}')")).await;
        let plan = format!(r#"queen.dlq_plan('down', 'fixed', filter => '{{"queue": "{queue}"}}')"#);
        let plan = worker.one(&format!("SELECT {plan} ->> 'planId'")).await;
        worker.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    }
    producer.run("BEGIN").await;
    producer.append("locked", "Default", &["b"]).await;
    let replay_until = async |moved: &str| {
        let query = "SELECT string_agg(queue, ' ' ORDER BY queue) FROM queen.replay_plan WHERE moved = 1";
        for _ in 0..500 {
            worker.start("CALL queen.run_replays(100)").result().await;
            if worker.one(query).await == moved {
                return;
            }
        }
        panic!("not replayed: {moved}");
    };
    replay_until("free").await;
    producer.run("COMMIT").await;
    replay_until("free locked").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_background_worker_watches_prepared_transactions() {
    let cluster = Cluster::start_with(&[("queen.background_worker", "on")]);
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session.run("BEGIN; SELECT queen.push('q', '1', delay => '0'); PREPARE TRANSACTION 'p'").await;
    // A worker that finds no work ends at once, and the next one starts after 30 seconds. One that watches stays.
    let is_watching = format!(
        "SELECT count(*) > 0 FROM pg_stat_activity WHERE backend_type = 'queen worker' AND datname = '{db}'
            AND backend_start < now() - interval '1.5 s'"
    );
    session.wait_for(&is_watching).await;
    session.run("COMMIT PREPARED 'p'").await;
    session.wait_for("SELECT count(*) = 1 FROM queen.messages('q')").await;
}
