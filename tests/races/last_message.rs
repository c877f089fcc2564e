//! One session completes the last message of a partition while another one appends the next. Neither waits for the
//! other, and pops of any partition find the new message.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

/// Calls that complete or release the partition's only message, which the group has leased.
const SETTLE: &[(&str, &str)] = &[
    ("ack", "SELECT queen.ack('{partition}', 'one', 'completed', 'g', '{lease}')"),
    (
        "ack without lease id",
        r#"SELECT queen.ack_many_json('[{"consumerGroup": "g", "acknowledgments": [{"transactionId": "one", "partitionId": "{partition}"}]}]')"#,
    ),
    ("ack_lease", "SELECT queen.ack_lease('{lease}')"),
    (
        "ack_batch",
        r#"SELECT queen.ack_batch('[{"transactionId": "one", "partitionId": "{partition}", "leaseId": "{lease}"}]', 'g')"#,
    ),
    ("dead letter", "SELECT queen.nack('{lease}', 'one', 'no', 'dlq')"),
    ("nack", "SELECT queen.nack('{lease}', 'one', 'no')"),
    ("release", "SELECT queen.release('{lease}')"),
    ("seek", "SELECT queen.seek('{queue}', 'g', to_end => true)"),
    ("seek of the partition", "SELECT queen.seek('{queue}', 'g', to_end => true, partition => 'Default')"),
    ("pop auto_ack", "SELECT queen.release('{lease}'); SELECT queen.pop('{queue}', 'g', 10, auto_ack => true)"),
    (
        "pop of the partition, auto_ack",
        "SELECT queen.release('{lease}'); SELECT queen.pop('{queue}', 'g', 10, 'Default', auto_ack => true)",
    ),
];

/// Calls that append in a transaction.
const APPEND: &[(&str, &str)] = &[
    ("push_batch", r#"SELECT queen.push_batch('[{"queue": "{queue}", "payload": 2, "transactionId": "two"}]')"#),
    ("flush", "SELECT queen.push('{queue}', '2', transaction_id => 'two'); SELECT queen.flush()"),
];

struct Sessions {
    settler: Session,
    pusher: Session,
    consumer: Session,
}

impl Sessions {
    async fn open() -> Self {
        let cluster = shared_cluster();
        let db = cluster.fresh_database().await;
        let session = || async {
            let session = Session::open(cluster, &db).await;
            // A session that waits for the other one fails.
            session.run("SET statement_timeout = '10s'").await;
            session
        };
        Self { settler: session().await, pusher: session().await, consumer: session().await }
    }

    /// Pushes a message into a new queue and leases it. Returns the placeholders of the calls with their values.
    async fn push_and_lease(&self, queue: &str) -> [(&'static str, String); 3] {
        self.pusher.run(&format!(r#"SELECT queen.configure('{queue}', '{{"retryBackoff": "none"}}')"#)).await;
        self.pusher.append(queue, "Default", &["one"]).await;
        let got =
            self.settler.pop(&format!("'{queue}', 'g', 10, subscription_mode => 'all', lease_seconds => 3600")).await;
        let lease = got[0].lease.clone().expect("a lease");
        [("{lease}", lease), ("{partition}", got[0].partition_id.clone()), ("{queue}", queue.to_owned())]
    }

    /// Checks that pops of any partition find all messages that are not completed, and the next one.
    async fn check_all_messages_are_found(&self, queue: &str, story: &str) {
        let c = &self.consumer;
        let last = c.number(&format!("SELECT last_offset FROM queen.partitions WHERE queue = '{queue}'")).await;
        let state = c
            .rows(&format!(
                "SELECT c.committed, c.lease_id IS NULL FROM queen.cursor c JOIN queen.subscription s USING (gid)
                   JOIN queen.queue q USING (qid) WHERE q.name = '{queue}' ORDER BY c.seq DESC LIMIT 1"
            ))
            .await
            .remove(0);
        if state[1].as_deref() == Some("f") {
            // The call was rolled back, so the lease is still active.
            let sql = "SELECT queen.release(lease_id) FROM queen.cursor c JOIN queen.subscription s USING (gid)
                         JOIN queen.queue q USING (qid) WHERE lease_id IS NOT NULL AND q.name = ";
            c.run(&format!("{sql}'{queue}'")).await;
        }
        let committed: i64 = state[0].as_deref().expect("committed").parse().expect("committed");
        let mut found = Vec::new();
        loop {
            let got = c.pop(&format!("'{queue}', 'g', 10, max_partitions => 0, auto_ack => true")).await;
            if got.is_empty() {
                break;
            }
            found.extend(got.into_iter().map(|m| m.offset));
        }
        assert_eq!(found, (committed + 1..=last).collect::<Vec<_>>(), "{story}");
        self.pusher.append(queue, "Default", &["next"]).await;
        let got = c.pop(&format!("'{queue}', 'g', 10, auto_ack => true")).await;
        assert_eq!(got.len(), 1, "{story}: the next message is not found");
    }
}

/// Runs each call of `SETTLE` and `append` in two transactions that begin and end in every order, and commit or roll
/// back.
async fn settle_during_append(append: (&str, &str)) {
    const ENDS: [&str; 2] = ["COMMIT", "ROLLBACK"];
    let sessions = Sessions::open().await;
    let mut n = 0;
    for settle in SETTLE {
        for case in 0..16 {
            let (settle_begins, settle_ends_first) = (case & 1 == 0, case & 2 == 0);
            let (settle_end, append_end) = (ENDS[case >> 2 & 1], ENDS[case >> 3 & 1]);
            n += 1;
            let queue = format!("q{n}");
            let values = sessions.push_and_lease(&queue).await;
            let filled = |sql: &str| {
                let sql = values.iter().fold(sql.to_owned(), |sql, (name, value)| sql.replace(name, value));
                format!("BEGIN; {sql}")
            };
            let story = format!(
                "{} ({settle_end}) beside {} ({append_end}); {} begins, {} ends first",
                settle.0,
                append.0,
                if settle_begins { "settling" } else { "append" },
                if settle_ends_first { "settling" } else { "append" },
            );
            let (settler, pusher) = (&sessions.settler, &sessions.pusher);
            if settle_begins {
                settler.run(&filled(settle.1)).await;
                pusher.run(&filled(append.1)).await;
            } else {
                pusher.run(&filled(append.1)).await;
                settler.run(&filled(settle.1)).await;
            }
            if settle_ends_first {
                settler.run(settle_end).await;
                pusher.run(append_end).await;
            } else {
                pusher.run(append_end).await;
                settler.run(settle_end).await;
            }
            sessions.check_all_messages_are_found(&queue, &story).await;
        }
    }
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn settling_the_last_message_during_a_push_batch_hides_no_message() {
    settle_during_append(APPEND[0]).await;
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn settling_the_last_message_during_a_flush_hides_no_message() {
    settle_during_append(APPEND[1]).await;
}
