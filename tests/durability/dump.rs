//! pg_dump and pg_restore of a database with data.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

#[tokio::test(flavor = "multi_thread")]
async fn restored_database_continues_where_the_dumped_one_was() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let a = Session::open(cluster, &db).await;
    a.run(r#"SELECT queen.configure('q', '{"retryLimit": 1, "retryBackoff": "none", "leaseTime": 1234}')"#).await;
    for partition in ["one", "two"] {
        a.append("q", partition, &["m0", "m1", "m2"]).await;
    }
    // The group is in the middle of each partition, and has a counted failure, a dead letter and an active lease.
    a.pop("'q', 'g', subscription_mode => 'all'").await;
    a.run("SELECT queen.release(lease_id) FROM queen.cursor WHERE lease_id IS NOT NULL").await;
    let got = a.pop("'q', 'g', 1, 'one'").await;
    let lease = got[0].lease.clone().expect("a lease");
    a.run(&format!("SELECT queen.nack('{lease}', 'm0', 'broken', 'dlq')")).await;
    let got = a.pop("'q', 'g', 1, 'one'").await;
    let lease = got[0].lease.clone().expect("a lease");
    a.run(&format!("SELECT queen.nack('{lease}', 'm1', 'once')")).await;
    let leased = a.pop("'q', 'g', 2, 'two', lease_seconds => 86400").await;
    let dead = a.one("SELECT id FROM queen.dlq('q')").await;
    a.run("SELECT queen.record_trace(partition_id, 'm0', '{\"step\": 1}', trace_names => '{n}') FROM queen.partitions")
        .await;

    a.run("SELECT queen.push('later', '1', delay => '0')").await;

    // In a parallel partition, one message is leased, and a running transaction has received another one.
    a.run(r#"SELECT queen.configure('jobs', '{"parallel": "all"}')"#).await;
    a.append("jobs", "Default", &["leased", "open", "waiting"]).await;
    let job = a.pop("'jobs', 'g', subscription_mode => 'all', lease_seconds => 86400").await;
    let running = Session::open(cluster, &db).await;
    running.run("BEGIN; SELECT queen.pop('jobs', 'g')").await;

    let file = cluster.pg_dump(&db, &[]);
    running.run("ROLLBACK").await;
    let copy = cluster.empty_database();
    cluster.pg_restore(&file, &copy, &[]);
    let b = Session::open(cluster, &copy).await;

    for table in [
        "queue",
        "partition",
        "segment",
        "trimmed",
        "transaction_id",
        "subscription",
        "cursor",
        "parallel_cursor",
        "delivery",
        "ready",
        "dead_letter_record",
        "trace",
        "trace_name",
        "dlq_tally",
        "dlq_tally_filed",
        "timer",
    ] {
        let sql = format!("SELECT count(*), md5(string_agg(t::text, '|' ORDER BY t::text)) FROM queen.{table} t");
        assert_eq!(a.rows(&sql).await, b.rows(&sql).await, "queen.{table}");
    }
    assert_eq!(b.rows("SELECT * FROM queen.verify()").await.len(), 0);

    // The lease is still valid. The failure before the dump still counts, so the next one exceeds `retryLimit`.
    let lease = leased[0].lease.as_deref().expect("a lease");
    assert_eq!(b.number(&format!("SELECT queen.ack_lease('{lease}')")).await, 2);
    let again = b.pop("'q', 'g', 1, 'one'").await;
    assert_eq!((again[0].transaction_id.as_str(), again[0].attempt), ("m1", 2));
    let lease = again[0].lease.as_deref().expect("a lease");
    let result = b.rows(&format!("SELECT dlq FROM queen.nack('{lease}', 'm1', 'twice')")).await;
    assert_eq!(result, vec![vec![Some("t".to_owned())]]);

    // In the copy, the running transaction's message is not processed.
    let mut jobs: Vec<String> = b.pop("'jobs', 'g', 9").await.into_iter().map(|job| job.transaction_id).collect();
    jobs.sort_unstable();
    assert_eq!(jobs, ["open", "waiting"]);
    let lease = job[0].lease.as_deref().expect("a lease");
    assert_eq!(b.number(&format!("SELECT queen.ack_lease('{lease}')")).await, 1);

    // The overdue timer waits while `queen.fire_timers` is off, and then stores its message once.
    for (fire_timers, messages) in [("off", 0), ("on", 1), ("on", 1)] {
        b.run(&format!("SET queen.fire_timers = {fire_timers}")).await;
        b.run("CALL queen.run_timers(0)").await;
        assert_eq!(b.number("SELECT count(*) FROM queen.messages('later')").await, messages, "{fire_timers}");
    }

    // New rows do not collide with old ones.
    b.append("q", "one", &["m1", "m3"]).await;
    b.append("q", "three", &["x"]).await;
    b.append("new queue", "one", &["x"]).await;
    b.pop("'q', 'another group', 100, max_partitions => 0, subscription_mode => 'all', auto_ack => true").await;
    let stored = b.stored_ids("q").await;
    assert_eq!(stored["one"], ["m0", "m1", "m2", "m3"], "m1 is still a duplicate");
    let result = b.one(&format!("SELECT queen.dlq_move_v1('{dead}')->>'result'")).await;
    assert_eq!(result, "moved");
    let got: Vec<String> = {
        let mut ids = Vec::new();
        loop {
            let got = b.pop("'q', 'g', 100, max_partitions => 0, auto_ack => true").await;
            if got.is_empty() {
                break ids;
            }
            ids.extend(got.into_iter().map(|m| format!("{} {}", m.partition, m.transaction_id)));
        }
    };
    let moved = format!("one dlq:{dead}");
    for expected in ["one m2", "one m3", "two m2", "three x", &moved] {
        assert_eq!(got.iter().filter(|g| *g == expected).count(), 1, "{expected} in {got:?}");
    }
    assert_eq!(got.len(), 5, "{got:?}");
    assert_eq!(b.rows("SELECT * FROM queen.verify()").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_only_dump_restores_an_empty_database_that_works() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let a = Session::open(cluster, &db).await;
    a.append("q", "one", &["m0"]).await;
    let file = cluster.pg_dump(&db, &["--schema-only"]);
    let copy = cluster.empty_database();
    cluster.pg_restore(&file, &copy, &[]);
    let b = Session::open(cluster, &copy).await;
    assert_eq!(b.stored_ids("q").await.len(), 0);
    b.append("q", "one", &["m0"]).await;
    assert_eq!(b.pop("'q', 'g', subscription_mode => 'all'").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn dump_during_pushes_and_pops_is_consistent() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let mut tasks = Vec::new();
    for n in 0..2 {
        let (session, stop) = (Session::open(cluster, &db).await, stop.clone());
        tasks.push(tokio::spawn(async move {
            for i in 0.. {
                if stop.load(std::sync::atomic::Ordering::SeqCst) {
                    return;
                }
                session.append("q", &format!("p{}", i % 3), &[&format!("{n}-{i}")]).await;
                session.pop("'q', 'g', 2, max_partitions => 2, auto_ack => true, subscription_mode => 'all'").await;
            }
        }));
    }
    let observer = Session::open(cluster, &db).await;
    while observer.number("SELECT count(*) FROM queen.segment").await < 50 {
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
    let file = {
        let db = db.clone();
        tokio::task::spawn_blocking(move || cluster.pg_dump(&db, &[])).await.expect("pg_dump")
    };
    stop.store(true, std::sync::atomic::Ordering::SeqCst);
    for task in tasks {
        task.await.expect("traffic");
    }
    let copy = cluster.empty_database();
    cluster.pg_restore(&file, &copy, &[]);
    let b = Session::open(cluster, &copy).await;
    assert_eq!(b.rows("SELECT * FROM queen.verify()").await.len(), 0);
    let pending = b.number("SELECT sum(pending) FROM queen.consumer_groups").await;
    let mut found = 0;
    loop {
        let got = b.pop("'q', 'g', 100, max_partitions => 0, auto_ack => true").await.len() as i64;
        if got == 0 {
            break;
        }
        found += got;
    }
    assert_eq!(found, pending, "pops find all messages that were pending in the dump");
    assert!(b.stored_ids("q").await.values().map(Vec::len).sum::<usize>() >= 50);
}
