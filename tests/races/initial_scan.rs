//! Consumers in long transactions do not block pops of other partitions, even during the initial scan, in which a new
//! group goes through the partitions that are older than it.

use queen_tests::session::Session;
use queen_tests::shared_cluster;
use std::collections::HashSet;

const PARTITIONS: usize = 40;

/// Opens four sessions in a database whose queue has one message in each of many partitions.
async fn sessions() -> Vec<Session> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..4 {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '10s'").await;
        sessions.push(session);
    }
    let items: Vec<_> = (0..PARTITIONS)
        .map(|n| serde_json::json!({"queue": "q", "partition": format!("p{n}"), "payload": n, "transactionId": format!("t{n}")}))
        .collect();
    sessions[0]
        .run(&format!("SELECT queen.push_batch('{}'); CREATE TABLE work (id text)", serde_json::Value::Array(items)))
        .await;
    sessions
}

/// Pops a message, writes to a table and acknowledges the message, in a transaction that stays open.
async fn pop_in_open_transaction(session: &Session, group: &str) -> String {
    session.run("BEGIN").await;
    let got = session.pop(&format!("'q', '{group}', subscription_mode => 'all', lease_seconds => 3600")).await;
    assert_eq!(got.len(), 1, "a message for the long transaction");
    session
        .run(&format!(
            "INSERT INTO work VALUES ('{}'); SELECT queen.ack_lease('{}')",
            got[0].transaction_id,
            got[0].lease.as_deref().expect("a lease")
        ))
        .await;
    got[0].transaction_id.clone()
}

async fn pop_all(session: &Session, group: &str) -> Vec<String> {
    let mut found = Vec::new();
    loop {
        let got = session.pop(&format!("'q', '{group}', 3, max_partitions => 2, auto_ack => true")).await;
        if got.is_empty() {
            return found;
        }
        found.extend(got.into_iter().map(|m| m.transaction_id));
    }
}

#[derive(PartialEq)]
enum InitialScan {
    /// Each old partition has its own delivery hint.
    Done,
    /// The group has one hint for all old partitions.
    Pending,
}

/// Two consumers pop in transactions that stay open, and a third one gets all other messages.
async fn pop_beside_open_transactions(scan: InitialScan, end: &str) {
    let s = sessions().await;
    s[0].run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    if scan == InitialScan::Pending {
        s[0].run("SELECT queen.drop_consumer_group('g', 'q', delete_metadata => false)").await;
        assert_eq!(s[0].number("SELECT count(*) FROM queen.ready").await, 1, "one hint for the scan");
    }
    let mine = pop_in_open_transaction(&s[1], "g").await;
    let second = pop_in_open_transaction(&s[2], "g").await;
    assert_ne!(mine, second);
    assert_eq!(s[3].one("CALL queen.wait('q', 'g', 0)").await, "t");
    let found = pop_all(&s[3], "g").await;
    let mut all: HashSet<String> = found.iter().cloned().collect();
    assert_eq!(all.len(), found.len(), "twice");
    assert!(!all.contains(&mine) && !all.contains(&second), "messages of the open transactions");
    assert_eq!(all.len(), PARTITIONS - 2, "all partitions without an open transaction");
    s[1].run(end).await;
    s[2].run("COMMIT").await;
    let rest = pop_all(&s[3], "g").await;
    if end == "ROLLBACK" {
        assert_eq!(rest, [mine], "the message of the rolled back transaction");
        all.extend(rest);
        all.insert(second);
    } else {
        assert_eq!(rest.len(), 0);
        all.extend([mine, second]);
    }
    assert_eq!(all.len(), PARTITIONS);
    s[0].append("q", "p7", &["next"]).await;
    assert_eq!(pop_all(&s[3], "g").await, ["next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_do_not_block_pops_of_other_partitions() {
    pop_beside_open_transactions(InitialScan::Done, "COMMIT").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_of_a_rolled_back_consumer_is_delivered_again() {
    pop_beside_open_transactions(InitialScan::Done, "ROLLBACK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_do_not_block_pops_during_the_initial_scan() {
    pop_beside_open_transactions(InitialScan::Pending, "COMMIT").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_of_a_rolled_back_consumer_is_delivered_again_during_the_initial_scan() {
    pop_beside_open_transactions(InitialScan::Pending, "ROLLBACK").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_of_a_terminated_consumer_is_delivered_again() {
    let s = sessions().await;
    s[0].run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    let mine = pop_in_open_transaction(&s[1], "g").await;
    assert_eq!(pop_all(&s[3], "g").await.len(), PARTITIONS - 1);
    s[0].terminate(s[1].pid).await;
    assert_eq!(pop_all(&s[3], "g").await, [mine]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pop_of_a_locked_partition_returns_nothing_without_waiting() {
    let s = sessions().await;
    s[1].run("BEGIN").await;
    let got = s[1].pop("'q', 'g', 1, 'p3', subscription_mode => 'all'").await;
    assert_eq!(got.len(), 1);
    s[1].run("COMMIT; BEGIN").await;
    s[1].run(&format!("SELECT queen.ack_lease('{}')", got[0].lease.as_deref().expect("a lease"))).await;
    assert_eq!(s[2].pop("'q', 'g', 1, 'p3'").await, vec![]);
    s[1].run("ROLLBACK").await;
    assert_eq!(s[2].pop("'q', 'g', 1, 'p3'").await, vec![], "the lease is still active");
}

/// A backend remembers up to which time a group has no hints. If its own transaction had used one of them, the backend
/// must forget this time at the rollback. Otherwise it misses the hint for a second.
#[tokio::test(flavor = "multi_thread")]
async fn message_of_a_rolled_back_pop_is_available_at_once_in_the_same_session() {
    let s = sessions().await;
    s[0].run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    let transactions = [("BEGIN", "ROLLBACK"), ("BEGIN; SAVEPOINT s", "ROLLBACK TO s; COMMIT")];
    // Wait until the hints are old, because pops always search the newest ones again.
    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    for (begin, end) in transactions {
        assert_eq!(s[1].pop("'q', 'g'").await.len(), 1);
        s[1].run(begin).await;
        let first = pop_all(&s[1], "g").await;
        s[1].run(end).await;
        let again = s[1].pop("'q', 'g', 100, max_partitions => 0").await;
        assert_eq!(again.len(), first.len(), "{end}");
        let lease = again[0].lease.as_deref().expect("a lease");
        s[1].run(&format!("SELECT queen.release('{lease}')")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_that_share_the_first_scan_all_find_a_free_partition() {
    let cluster = queen_tests::shared_cluster();
    let db = cluster.fresh_database().await;
    let mut consumers = Vec::new();
    for _ in 0..8 {
        consumers.push(Session::open(cluster, &db).await);
    }
    consumers[0]
        .run("SELECT count(queen.push('q', '1', p::text)) FROM generate_series(1, 40) p, generate_series(1, 20)")
        .await;
    for group in 0..30 {
        let pop = format!("SELECT count(*) FROM queen.pop('q', 'g{group}', batch => 20, subscription_mode => 'all')");
        consumers[0].run(&pop).await;
        for _ in 0..3 {
            for call in consumers.iter().map(|consumer| consumer.start(&pop)).collect::<Vec<_>>() {
                assert_eq!(call.result().await, [[Some("20".to_owned())]]);
            }
        }
    }
}
