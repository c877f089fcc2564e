//! PostgreSQL crashes again and again under load. The effect of every call that has returned must survive.

use queen_tests::Cluster;
use queen_tests::session::Session;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const ROUNDS: usize = 20;
const PARTITIONS: u64 = 6;

/// The results of all successful calls, over all rounds.
#[derive(Default)]
struct Record {
    /// Transaction ids of successful pushes, by queue and partition.
    pushed: HashMap<(&'static str, String), Vec<String>>,
    /// Transaction ids of successful acks by group `g`.
    acked: HashSet<String>,
    /// The number of successful nacks of the message `poison`.
    nacked: i64,
    errors: Vec<String>,
}

struct Load {
    cluster: Arc<Cluster>,
    db: String,
    record: Mutex<Record>,
}

impl Load {
    /// Returns `None` if PostgreSQL crashes before the session is open.
    async fn session(&self) -> Option<Session> {
        Session::try_open(&self.cluster, &self.db).await.ok()
    }

    fn update_record(&self, f: impl FnOnce(&mut Record)) {
        f(&mut self.record.lock().expect("the record"));
    }

    /// Pushes one or three messages per transaction. They are stored at the commit.
    async fn push(self: Arc<Self>, n: usize) {
        let Some(session) = self.session().await else { return };
        for i in 0.. {
            let partition = format!("p{}", i % PARTITIONS);
            let ids: Vec<String> = (0..1 + i % 2 * 2).map(|k| format!("{n}-{i}-{k}")).collect();
            let pushes: Vec<String> =
                ids.iter().map(|id| format!("SELECT queen.push('work', '0', '{partition}', '{id}')")).collect();
            if session.try_rows(&pushes.join(";")).await.is_err() {
                return;
            }
            self.update_record(|r| r.pushed.entry(("work", partition)).or_default().extend(ids));
        }
    }

    /// Pushes single messages to one partition, so that sessions append each other's messages.
    async fn push_hot(self: Arc<Self>) {
        let Some(session) = self.session().await else { return };
        let sql = "SELECT transaction_id FROM queen.push('work', '0', 'hot')";
        while let Ok(rows) = session.try_rows(sql).await {
            let id = rows[0][0].clone().expect("an id");
            self.update_record(|r| r.pushed.entry(("work", "hot".to_owned())).or_default().push(id));
        }
    }

    /// Pushes batches for two partitions.
    async fn push_batch(self: Arc<Self>, n: usize) {
        let Some(session) = self.session().await else { return };
        for i in 0.. {
            let items: Vec<_> =
                (0..4).map(|k| (format!("p{}", (i + k % 2) % PARTITIONS), format!("{n}-{i}-{k}"))).collect();
            let json: Vec<_> = items
                .iter()
                .map(|(partition, id)| {
                    serde_json::json!({"queue": "work", "partition": partition, "payload": i, "transactionId": id})
                })
                .collect();
            let sql = format!("SELECT queen.push_batch('{}')", serde_json::Value::Array(json));
            if session.try_rows(&sql).await.is_err() {
                return;
            }
            self.update_record(|r| {
                for (partition, id) in items {
                    r.pushed.entry(("work", partition)).or_default().push(id);
                }
            });
        }
    }

    /// Pops any partition and acks the first message. Then completes the others, or releases them every fifth time.
    async fn consume(self: Arc<Self>) {
        let Some(session) = self.session().await else { return };
        for i in 0.. {
            let Ok(got) = session.try_pop("'work', 'g', 8, max_partitions => 2, lease_seconds => 2").await else {
                return;
            };
            let Some(first) = got.first().cloned() else {
                tokio::time::sleep(Duration::from_millis(2)).await;
                continue;
            };
            self.update_record(|r| {
                for m in &got {
                    if r.acked.contains(&m.transaction_id) {
                        r.errors.push(format!("{} was delivered after its ack succeeded", m.transaction_id));
                    }
                }
            });
            let lease = first.lease.expect("a lease");
            let ack = format!(
                "SELECT success FROM queen.ack('{}', '{}', 'completed', 'g', '{lease}')",
                first.partition_id, first.transaction_id
            );
            match session.try_rows(&ack).await {
                Ok(rows) if rows[0][0].as_deref() == Some("t") => {
                    self.update_record(|r| _ = r.acked.insert(first.transaction_id))
                }
                // The lease has expired.
                Ok(_) => continue,
                Err(_) => return,
            }
            let rest = if i % 5 == 0 { "release" } else { "ack_lease" };
            let others = got.len() - 1;
            match session.try_rows(&format!("SELECT queen.{rest}('{lease}')")).await {
                // If only some of the others were completed, the result does not say which ones.
                Ok(rows) if rest == "ack_lease" && rows[0][0] == Some(others.to_string()) => {
                    self.update_record(|r| r.acked.extend(got.into_iter().map(|m| m.transaction_id)));
                }
                Ok(_) => {}
                Err(_) => return,
            }
        }
    }

    /// Nacks the same message again and again.
    async fn nack(self: Arc<Self>) {
        let Some(session) = self.session().await else { return };
        loop {
            let Ok(got) = session.try_pop("'bad', 'g', 1, 'main', lease_seconds => 1").await else {
                return;
            };
            let Some(m) = got.into_iter().next() else {
                // A pop that was interrupted by a crash has left its lease, which expires soon.
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            let lease = m.lease.expect("a lease");
            let sql = format!("SELECT success FROM queen.nack('{lease}', 'poison', 'no')");
            match session.try_rows(&sql).await {
                Ok(rows) if rows[0][0].as_deref() == Some("t") => self.update_record(|r| r.nacked += 1),
                Ok(_) => {}
                Err(_) => return,
            }
        }
    }

    fn start(self: &Arc<Self>, round: usize) -> Vec<JoinHandle<()>> {
        let mut tasks = Vec::new();
        for n in 0..2 {
            tasks.push(tokio::spawn(self.clone().push(round * 10 + n)));
            tasks.push(tokio::spawn(self.clone().push_batch(round * 10 + 5 + n)));
            tasks.push(tokio::spawn(self.clone().consume()));
            tasks.push(tokio::spawn(self.clone().push_hot()));
            tasks.push(tokio::spawn(self.clone().push_hot()));
        }
        tasks.push(tokio::spawn(self.clone().nack()));
        tasks
    }

    /// Waits until producers, consumers and the session that nacks have all succeeded several more times.
    async fn until_all_are_busy(&self) {
        let counts = || {
            let record = self.record.lock().expect("the record");
            [record.pushed.values().map(Vec::len).sum(), record.acked.len(), record.nacked as usize]
        };
        let (before, began) = (counts(), Instant::now());
        while counts().into_iter().zip(before).zip([60, 6, 2]).any(|((now, before), more)| now < before + more) {
            assert!(began.elapsed() < Duration::from_secs(120), "the load stands still: {before:?}, {:?}", counts());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Checks that the effects of all successful calls have survived.
    async fn check(&self, round: usize) {
        let Some(session) = self.session().await else { return };
        let problems = session.rows("SELECT * FROM queen.verify()").await;
        assert!(problems.is_empty(), "round {round}: {problems:?}");
        let stored = session.stored_ids("work").await;
        let mut all: HashSet<&String> = HashSet::new();
        for id in stored.values().flatten() {
            assert!(all.insert(id), "round {round}: {id} is stored twice");
        }
        let (pushed, nacked) = {
            let record = self.record.lock().expect("the record");
            assert!(record.errors.is_empty(), "round {round}: {:?}", record.errors);
            (record.pushed.clone(), record.nacked)
        };
        for ((_, partition), ids) in pushed {
            let stored: HashSet<&String> = stored.get(&partition).into_iter().flatten().collect();
            for id in ids {
                assert!(stored.contains(&id), "round {round}: the push of {id} succeeded, but the message is lost");
            }
        }
        let counted = session
            .number(
                "SELECT coalesce(max(c.retries), 0) FROM queen.cursor c JOIN queen.subscription s USING (gid)
                   JOIN queen.queue q USING (qid) WHERE q.name = 'bad'",
            )
            .await;
        // Each crash may interrupt a nack that has already been counted.
        assert!(
            (nacked..=nacked + round as i64 + 1).contains(&counted),
            "round {round}: {counted} failures are counted, and {nacked} nacks succeeded"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn crashes_under_load_undo_no_successful_call() {
    crash_under_load("{}").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashes_under_load_undo_no_successful_call_in_parallel_partitions() {
    crash_under_load(r#"{"parallel": "all"}"#).await;
}

/// Crashes PostgreSQL while clients push and consume messages of the queue `work`, which has these options.
async fn crash_under_load(options: &str) {
    let cluster = Arc::new(Cluster::durable());
    let db = cluster.fresh_database().await;
    let load = Arc::new(Load { cluster: cluster.clone(), db, record: Mutex::default() });
    let session = load.session().await.expect("a session");
    session.run(r#"SELECT queen.configure('bad', '{"retryLimit": 1000000, "retryBackoff": "none"}')"#).await;
    session.run(&format!("SELECT queen.configure('work', '{options}')")).await;
    session.append("bad", "main", &["poison"]).await;
    for queue in ["work", "bad"] {
        session.run(&format!("SELECT queen.seek('{queue}', 'g', to_timestamp => '-infinity')")).await;
    }
    drop(session);

    for round in 0..ROUNDS {
        let tasks = load.start(round);
        load.until_all_are_busy().await;
        // The rounds differ in length, so that the crashes interrupt different steps.
        tokio::time::sleep(Duration::from_millis(37 * (round as u64 % 9))).await;
        let stopped = cluster.clone();
        tokio::task::spawn_blocking(move || {
            stopped.stop_immediate();
            stopped.restart();
        })
        .await
        .expect("a crash");
        for task in tasks {
            task.await.expect("a client");
        }
        load.check(round).await;
    }

    // After the last leases were released, pops of any partition find all messages that are not completed.
    let session = load.session().await.expect("a session");
    for table in ["cursor", "delivery"] {
        session.run(&format!("SELECT queen.release(lease_id) FROM queen.{table} WHERE lease_id IS NOT NULL")).await;
    }
    let mut rest: HashSet<String> = HashSet::new();
    loop {
        let got = session.pop("'work', 'g', 1000, max_partitions => 0, auto_ack => true").await;
        if got.is_empty() {
            break;
        }
        rest.extend(got.into_iter().map(|m| m.transaction_id));
    }
    let pending =
        session.number("SELECT sum(pending + processing) FROM queen.consumer_groups WHERE queue = 'work'").await;
    assert_eq!(pending, 0);
    let record = load.record.lock().expect("the record");
    assert!(record.acked.len() > 100, "too few messages were consumed: {}", record.acked.len());
    let pushed: usize = record.pushed.values().map(Vec::len).sum();
    assert!(pushed > 1000 && record.nacked > 20, "too little load: {pushed} pushes, {} nacks", record.nacked);
    let twice: Vec<_> = rest.intersection(&record.acked).collect();
    assert!(twice.is_empty(), "delivered after their ack succeeded: {twice:?}");
}
