//! Monitoring and pops stay cheap during an outage of many keys, and after their replay.

use crate::support::{Backend, cluster};

const KEYS: i64 = 2500;
const REPLAY: &str = "SELECT count(queen.dlq_move_v1(id)) FROM queen.dlq('orders', max_rows => 100)";

async fn push_to_all(backend: &Backend) {
    backend.run(&format!("SELECT count(queen.push('orders', '1', 'k' || n)) FROM generate_series(1, {KEYS}) n")).await;
}

/// All keys of `billing` are blocked, and the other groups have caught up.
async fn outage(database: &str, others: &[&str]) -> Backend {
    let backend = Backend::open(database).await;
    backend.run(r#"SELECT queen.configure_group('orders', 'billing', '{"blockOnDeadLetter": true}')"#).await;
    push_to_all(&backend).await;
    let fail = "SELECT count(queen.ack(partition_id, transaction_id, 'dlq', 'billing', lease_id))
                  FROM queen.pop('orders', 'billing', 100, max_partitions => 0, lease_seconds => 3600)";
    while backend.number(fail, &[]).await > 0 {}
    for group in others {
        let drain =
            format!("SELECT count(*) FROM queen.pop('orders', '{group}', 500, max_partitions => 0, auto_ack => true)");
        while backend.number(&drain, &[]).await > 0 {}
    }
    backend
}

#[tokio::test]
async fn monitoring_reads_under_two_buffers_for_each_key_that_is_blocked_behind_or_unread() {
    let backend = outage(&cluster().database_with_stopped_clock(), &["behind"]).await;
    backend.run("SELECT queen.configure_group('orders', 'unread', '{}')").await;
    push_to_all(&backend).await;
    backend.run("SET queen.automatic_maintenance = on; SELECT queen.maintain()").await;
    backend.run("VACUUM ANALYZE").await;
    let function = "CREATE FUNCTION pg_temp.buffers(query text) RETURNS bigint LANGUAGE plpgsql AS $$
        DECLARE plan json; BEGIN
            EXECUTE query;
            EXECUTE 'EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) ' || query INTO plan;
            RETURN (plan #>> '{0,Plan,Shared Hit Blocks}')::bigint + (plan #>> '{0,Plan,Shared Read Blocks}')::bigint;
        END $$; SET jit = off";
    backend.run(function).await;
    let counts = include_str!("../../sidecar/sql/sample.sql").replace("iso_ms(", "(");
    for query in ["SELECT queen.problems()", &counts, include_str!("../../sidecar/sql/dlq_metrics.sql")] {
        let buffers = backend.number("SELECT pg_temp.buffers($1)", &[&query]).await;
        // About 5,000 buffers of problems() do not belong to the counts.
        assert!(buffers < 2 * 3 * KEYS, "{buffers} buffers for three groups: {query:.60}");
    }
    let waiting = "SELECT sum(pending)::bigint FROM queen.depths() WHERE consumer_group IS NOT NULL";
    assert_eq!(backend.number(waiting, &[]).await, 4 * KEYS);
}

#[tokio::test]
async fn a_large_replay_for_one_group_holds_up_no_other() {
    let database = cluster().database_with_stopped_clock();
    let backend = outage(&database, &["events", "batches", "plain", "stopped"]).await;
    backend.run(REPLAY).await;
    let producer = Backend::open(&database).await;
    let push = || producer.run("SELECT queen.push('other', '1')");
    for _ in 0..5 {
        push().await;
    }
    let usual = producer.cost(1, push()).await;
    backend.run(REPLAY).await;
    assert!(producer.cost(1, push()).await <= usual + 2.0, "further replays leave the caches of other sessions");

    backend.run("SELECT queen.push('orders', '1', 'early')").await;
    while backend.number(REPLAY, &[]).await > 0 {}
    backend.run("SELECT queen.push('orders', '1', 'k7')").await;
    backend.run("SELECT queen.push('orders', '1', 'late')").await;
    let hinted = async |group: &str| {
        let count = "SELECT count(DISTINCT pid) FROM queen.ready JOIN queen.subscription USING (gid) WHERE name = $1";
        backend.number(count, &[&group]).await
    };
    let events = r#"SELECT count(queen.ack_lease(lease_id)) FROM queen.pop_events('orders', 'events', '{"handlers": [{"types": ["*"]}]}')"#;
    let mut delivered = 0;
    while let before @ 1.. = hinted("events").await {
        delivered += backend.number(events, &[]).await;
        assert!((1..=1001).contains(&(before - hinted("events").await)), "each call makes bounded progress");
    }
    assert_eq!(delivered, 3);

    let pop = async |group: &str, batch: i32| {
        let count = "SELECT count(*) FROM queen.pop('orders', $1, $2, max_partitions => 0, auto_ack => true)";
        backend.number(count, &[&group, &batch]).await
    };
    assert!(pop("batches", 10).await > 0 && hinted("batches").await > 1000, "a pop that has messages ends early");
    for expected in [1, 1, 1, 0] {
        assert_eq!(pop("plain", 1).await, expected, "a pop is never empty while a message is due");
    }

    backend.run("SET queen.automatic_maintenance = on; UPDATE queen.maintenance_progress SET due_at = now()").await;
    backend.run("CALL queen.run_maintenance(600000)").await;
    assert!(hinted("stopped").await < 1000, "housekeeping does the work of pops that time out");
    assert_eq!(pop("stopped", 10).await, 3);
    assert_eq!(hinted("billing").await, KEYS + 2);
    assert_eq!(backend.number("SELECT count(*) FROM queen.verify()", &[]).await, 0);
}
