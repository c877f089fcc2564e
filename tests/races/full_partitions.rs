//! Pops hide partitions that are at `partitionConcurrency`. Whatever makes room shows them again.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

const POP: &str = "SELECT count(*) FROM queen.pop('q', batch => 100, max_partitions => 0)";
const PARKED: &str = "SELECT count(*) FROM queen.ready WHERE due_at = 'infinity'";
const ACK: &str = "SELECT queen.ack_lease(lease_id) FROM hidden";

/// Fills 12 partitions with one lease and one waiting message each. The table `hidden` has the leased message of a
/// partition that pops have hidden.
async fn fill() -> (Session, Session) {
    let db = shared_cluster().fresh_database().await;
    let session = Session::open(shared_cluster(), &db).await;
    session
        .run(r#"SELECT queen.configure('q', '{"parallel": "all", "partitionConcurrency": 1, "leaseTime": 3600}')"#)
        .await;
    session.run("SELECT queen.push('q', '1', 'p' || n % 12) FROM generate_series(1, 24) n").await;
    session.run("CREATE TABLE leased AS SELECT * FROM queen.pop('q')").await;
    for _ in 1..12 {
        session.run("INSERT INTO leased SELECT * FROM queen.pop('q')").await;
    }
    assert_eq!(session.number(POP).await, 0);
    assert!(session.number(PARKED).await >= 4);
    let hidden = "CREATE TABLE hidden AS SELECT l.* FROM leased l JOIN queen.partition p USING (partition_id)
        WHERE (SELECT min(due_at) FROM queen.ready r WHERE r.pid = p.pid) > now() LIMIT 1";
    session.run(hidden).await;
    (session, Session::open(shared_cluster(), &db).await)
}

#[tokio::test]
async fn whatever_ends_a_lease_shows_its_partition_again() {
    for end in [
        ACK,
        "SELECT queen.ack(partition_id, transaction_id, lease_id => lease_id) FROM hidden",
        "SELECT queen.ack_many_json(json_build_array(json_build_object('acknowledgments', items))::text)
           FROM hidden, json_build_array(json_build_object('partitionId', partition_id, 'transactionId', transaction_id)) items",
        "SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM hidden",
        "SELECT queen.release(lease_id) FROM hidden",
        "SELECT queen.cancel('q', message_id) FROM hidden",
    ] {
        let (session, other) = fill().await;
        for outcome in ["ROLLBACK", "COMMIT"] {
            assert_eq!(session.number(POP).await, 0, "{end}");
            other.run(&format!("BEGIN; {end}")).await;
            assert_eq!(session.number(POP).await, 0, "{end}");
            other.run(outcome).await;
        }
        assert_eq!(session.one("CALL queen.wait('q', '__QUEUE_MODE__', 0)").await, "t", "{end}");
        other.run("BEGIN").await;
        assert_eq!(other.number(POP).await, 1, "{end}");
        assert_eq!(session.number(POP).await, 0, "{end}");
        other.run("ROLLBACK").await;
        assert_eq!(session.number(POP).await, 1, "{end}");
    }
}

#[tokio::test]
async fn raised_limit_and_auto_ack_reach_hidden_partitions() {
    for limit in [0, 2] {
        let (session, _) = fill().await;
        session.run(&format!(r#"SELECT queen.configure('q', '{{"partitionConcurrency": {limit}}}')"#)).await;
        assert_eq!(
            session.number("SELECT count(*) FROM generate_series(1, 12) n, queen.pop('q', batch => 1 + 0 * n)").await,
            12
        );
    }
    let (session, _) = fill().await;
    assert_eq!(session.number(&POP.replace("=> 0", "=> 0, auto_ack => true")).await, 12);
}

#[tokio::test]
async fn acknowledgment_is_found_if_an_open_transaction_has_hidden_its_partition() {
    for outcome in ["ROLLBACK", "COMMIT"] {
        let (session, other) = fill().await;
        session.run("UPDATE queen.ready SET due_at = now() - interval '1 minute' WHERE due_at = 'infinity'").await;
        other.run(&format!("BEGIN; {POP}")).await;
        assert!(other.number(PARKED).await >= 4);
        session.run(ACK).await;
        other.run(outcome).await;
        assert_eq!(session.number(POP).await, 1);
    }
}
