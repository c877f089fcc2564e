//! Many consumers of a group on one parallel partition.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

const MESSAGES: usize = 600;
const CONSUMERS: u64 = 8;

/// Pseudorandom numbers, so that a failure can be repeated.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

/// Processes messages until `done` has all of them. Each round ends in one of several ways, some of which return the
/// messages: a rollback, a rollback to a savepoint, a failure, a released lease, and an acknowledgment of a part.
async fn consume(consumer: Session, seed: u64) {
    let mut random = Random(seed);
    loop {
        let batch = 1 + random.below(4);
        consumer.run("BEGIN").await;
        let pop = format!(
            "CREATE TEMP TABLE m ON COMMIT DROP AS
             SELECT * FROM queen.pop('q', 'g', batch => {batch}, subscription_mode => 'all')"
        );
        if random.below(6) == 0 {
            consumer.run(&format!("SAVEPOINT s; {pop}; ROLLBACK TO s")).await;
        }
        consumer.run(&pop).await;
        // The primary key of `done` refuses a message that was processed before.
        let way = match random.below(6) {
            0 => "ROLLBACK",
            1 => "SELECT queen.release(lease_id) FROM m LIMIT 1; COMMIT",
            2 => "SELECT queen.nack(lease_id, transaction_id, 'again') FROM m; COMMIT",
            3 => {
                "INSERT INTO done SELECT transaction_id FROM m ORDER BY message_id DESC LIMIT 1;
                 SELECT queen.ack(partition_id, transaction_id, 'completed', 'g', lease_id)
                   FROM m ORDER BY message_id DESC LIMIT 1;
                 SELECT queen.release(lease_id) FROM m LIMIT 1; COMMIT"
            }
            _ => {
                "INSERT INTO done SELECT transaction_id FROM m; SELECT queen.ack_lease(lease_id) FROM m LIMIT 1; COMMIT"
            }
        };
        consumer.run(way).await;
        if consumer.number("SELECT count(*) FROM done").await == MESSAGES as i64 {
            return;
        }
    }
}

/// Cancels random messages until `done` has all messages. Some of the transactions are rolled back.
async fn cancel(session: Session) {
    let mut random = Random(99);
    while session.number("SELECT count(*) FROM done").await < MESSAGES as i64 {
        let end = if random.below(3) == 0 { "ROLLBACK" } else { "COMMIT" };
        let message = format!("{}{}", random.below(MESSAGES as u64 / 3), ["a", "b", "c"][random.below(3) as usize]);
        session
            .run(&format!(
                "BEGIN; INSERT INTO done SELECT transaction_id FROM queen.messages('q', max_rows => NULL)
                  WHERE transaction_id = '{message}' AND queen.cancel('q', message_id, 'g') = 'cancelled'; {end}"
            ))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_is_processed_once_whatever_the_transactions_of_the_consumers_do() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let producer = Session::open(cluster, &db).await;
    producer
        .run(
            r#"CREATE TABLE done (id text PRIMARY KEY);
               SELECT queen.configure('q', '{"parallel": "default", "retryLimit": 1000000, "retryBackoff": "none"}')"#,
        )
        .await;
    let mut consumers = Vec::new();
    for seed in 0..CONSUMERS {
        let consumer = Session::open(cluster, &db).await;
        consumer.run("SET statement_timeout = '60s'").await;
        consumers.push(tokio::spawn(consume(consumer, seed)));
    }
    let session = Session::open(cluster, &db).await;
    session.run("SET statement_timeout = '60s'").await;
    consumers.push(tokio::spawn(cancel(session)));
    for n in 0..MESSAGES / 3 {
        let ids = [format!("{n}a"), format!("{n}b"), format!("{n}c")];
        producer.append("q", "Default", &ids.each_ref().map(String::as_str)).await;
    }
    for consumer in consumers {
        consumer.await.expect("a consumer failed");
    }
    let cancelled = "SELECT count(*) FROM queen.dlq_events(max_rows => NULL) WHERE action = 'message_cancelled'";
    assert!(producer.number(cancelled).await > 0);
    let rest = "SELECT pending + processing FROM queen.consumer_groups WHERE queue = 'q' AND consumer_group = 'g'";
    assert_eq!(producer.number(rest).await, 0);
    assert_eq!(producer.rows("SELECT problem FROM queen.verify()").await.len(), 0);
}

/// Regression: consumers got no messages until the group's first pop had committed, which can take as long as a job.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_of_a_new_queue_work_while_the_first_pop_is_in_an_open_transaction() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..4 {
        sessions.push(Session::open(cluster, &db).await);
    }
    sessions[0].run(r#"SELECT queen.configure('q', '{"parallel": "default"}')"#).await;
    sessions[0].append("q", "Default", &["a", "b", "c"]).await;
    for (consumer, message) in sessions[1..].iter().zip(["a", "b", "c"]) {
        consumer.run("BEGIN").await;
        assert_eq!(consumer.pop("'q'").await[0].transaction_id, message);
    }
    // The group stays subscribed if the first pop rolls back.
    sessions[1].run("ROLLBACK").await;
    assert_eq!(sessions[0].pop("'q'").await[0].transaction_id, "a");
}

/// Regression: the pop waited for a background worker, and the background worker for a lock of the pop's transaction.
#[tokio::test(flavor = "multi_thread")]
async fn first_pop_ends_in_a_transaction_that_has_locked_the_consumer_groups() {
    let cluster = shared_cluster();
    let session = Session::open(cluster, &cluster.fresh_database().await).await;
    session.append("q", "Default", &["a"]).await;
    session.run("SET statement_timeout = '60s'; BEGIN; LOCK TABLE queen.subscription").await;
    assert_eq!(session.pop("'q'").await[0].transaction_id, "a");
    session.run("COMMIT").await;
}

/// Regression: an acknowledgment missed some rows of its lease if a renewal committed while it was reading them.
#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgment_finds_all_messages_of_a_lease_that_is_being_renewed() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let consumer = Session::open(cluster, &db).await;
    consumer.run(r#"SELECT queen.configure('q', '{"parallel": "all"}'), queen.push('q', '1')"#).await;
    let lease = consumer.one("SELECT lease_id FROM queen.pop('q', lease_seconds => 3600)").await;
    // Expired rows of the same lease make the scan slow, so that a commit can happen during the scan.
    consumer
        .run(
            "INSERT INTO queen.delivery SELECT gid, -1, '2000-01-01', n, n, lease_id, 1, 0, 0
               FROM queen.delivery, generate_series(1, 30000) n",
        )
        .await;
    let complete = format!("BEGIN; SELECT queen.ack_lease('{lease}'); ROLLBACK");
    for round in 0..8 {
        // A new session uses the space that VACUUM has freed, so the scan can reach the new row before the old one.
        let renewer = Session::open(cluster, &db).await;
        renewer.run("VACUUM (INDEX_CLEANUP on) queen.delivery").await;
        renewer.run(&format!("BEGIN; SELECT queen.renew_lease('{lease}', 3600)")).await;
        let (completed, ()) = tokio::join!(consumer.number(&complete), renewer.run("SELECT pg_sleep(0.001); COMMIT"));
        assert_eq!(completed, 1, "round {round}");
    }
}

/// Regression: maintenance waited for the open pop, because both deleted the same outdated row of the group's cursor.
#[tokio::test(flavor = "multi_thread")]
async fn maintenance_does_not_wait_for_a_pop_in_an_open_transaction() {
    let s = crate::first_contact::sessions(3).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].append("q", "Default", &["a", "b", "c"]).await;
    s[0].pop("'q'").await;
    s[1].run("BEGIN; SELECT queen.pop('q')").await;
    s[0].pop("'q'").await;
    let (maintenance, waits) = s[2].start_and_watch(&s[0], "SELECT queen.maintain()").await;
    assert!(!waits);
    maintenance.result().await;
    s[1].run("ROLLBACK").await;
    assert_eq!(s[0].number("SELECT queen.maintain() ->> 'orphansRemoved'").await, 1);
    assert_eq!(s[0].pop("'q'").await[0].transaction_id, "b");
}
