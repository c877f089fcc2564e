//! A job costs no more if it was pushed in a batch.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

fn decompressed_bytes(cluster: &Cluster) -> usize {
    let log = cluster.log();
    let counts = log.split("queen decompresses ").skip(1).filter_map(|rest| rest.split_once(' '));
    counts.map(|(bytes, _)| bytes.parse::<usize>().expect("a number")).sum()
}

#[queen_tests::on_both_engines]
async fn a_session_decompresses_one_block_for_many_jobs_of_a_batch() {
    const BLOCK: usize = 64 << 10;
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    // The libraries acknowledge on a second connection.
    for (key, acks_on, blocks) in [("NULL", 0, 1), ("NULL", 1, 1), ("'key' || n", 0, 1), ("'key' || n", 1, 2)] {
        let database = cluster.fresh_database().await;
        let s = [Session::open(&cluster, &database).await, Session::open(&cluster, &database).await];
        let push = format!("queen.push('q', to_jsonb(repeat('x', 400)), transaction_id => {key})");
        s[0].run(&format!("SELECT count({push}) FROM generate_series(1, 1000) n")).await;
        for session in &s {
            session.run("SET log_min_messages = debug2").await;
        }
        let before = decompressed_bytes(&cluster);
        for _ in 0..50 {
            let ack = "format('SELECT success FROM queen.ack(%L, %L, lease_id => %L)', partition_id, transaction_id, lease_id)";
            let ack = s[0].one(&format!("SELECT {ack} FROM queen.pop('q')")).await;
            assert_eq!(s[acks_on].one(&ack).await, "t");
        }
        assert_eq!((decompressed_bytes(&cluster) - before).div_ceil(BLOCK), blocks, "{key}, session {acks_on}");
    }
}

#[queen_tests::on_both_engines]
async fn a_pop_that_checks_deadlines_decompresses_its_messages_once() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let session = Session::open(&cluster, &cluster.fresh_database().await).await;
    session.run("SET log_min_messages = debug2").await;
    for (queue, pop, rows) in [
        ("part", "pop('part')", "1"),
        ("whole", "pop('whole', batch => 20)", "20"),
        ("events", r#"pop_events('events', 'g', '{"handlers": [{"types": ["*"]}]}')"#, "1"),
    ] {
        let push = format!("queen.push('{queue}', to_jsonb(repeat('x', 1000)))");
        session.run(&format!("SELECT count({push}) FROM generate_series(1, 20)")).await;
        let before = decompressed_bytes(&cluster);
        assert_eq!(session.one(&format!("SELECT count(*) FROM queen.{pop}")).await, rows);
        assert_eq!((decompressed_bytes(&cluster) - before) / 20_000, 1, "{pop}");
    }
}
