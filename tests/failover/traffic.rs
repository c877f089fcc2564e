//! HTTP clients that push and consume numbered messages through an outage.

use queen_tests::session::Session;
use queen_tests::sidecar::{Sidecar, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const KEYS: usize = 3;
const PAUSE: Duration = Duration::from_millis(200);
/// Generous, for a loaded machine. The tests print the real time.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(240);

#[derive(Clone, Copy, Default, Debug)]
struct Progress {
    confirmed: [u64; KEYS],
    delivered: [u64; KEYS],
}

pub struct Traffic {
    http: Arc<Sidecar>,
    progress: watch::Sender<Progress>,
    clients: JoinSet<()>,
}

impl Traffic {
    /// Returns when messages flow through the partitions `0` to `2` of the queue `q`.
    pub async fn start(http: Sidecar) -> Traffic {
        http.configure("q", &json!({"leaseTime": 60, "retryLimit": 100})).await;
        let http = Arc::new(http);
        let progress = watch::Sender::new(Progress::default());
        let mut clients = JoinSet::new();
        for key in 0..KEYS {
            clients.spawn(produce(http.clone(), progress.clone(), key));
        }
        clients.spawn(consume(http.clone(), progress.clone()));
        let mut traffic = Traffic { http, progress, clients };
        traffic.wait_for_new_messages().await;
        traffic
    }

    /// Waits until messages and timers flow again, and checks that each confirmed push is stored once, in order.
    pub async fn assert_recovery(mut self, outage: &str, began: Instant, primary: &Session) {
        self.wait_for_new_messages().await;
        println!("{outage}: all keys went on after {} s", began.elapsed().as_secs());
        let confirmed = self.progress.borrow().confirmed;
        self.clients.shutdown().await;
        let stored = primary.stored_ids("q").await;
        for (key, confirmed) in confirmed.into_iter().enumerate() {
            let ids = &stored[&key.to_string()];
            assert!(ids.len() as u64 >= confirmed && ids.iter().zip(0..).all(|(id, n)| id.parse() == Ok(n)), "{ids:?}");
        }
        let timer =
            json!({"op": "schedule", "queue": "later", "timerKey": "t", "delayMs": 500, "txn": "t", "payload": "Mg=="});
        self.http.post("/api/v1/timers", &json!({"operations": [timer]})).await.expect(200);
        let wait = format!("wait=true&timeout={}", RECOVERY_TIMEOUT.as_millis());
        assert_eq!(self.http.pop("later", &wait).await.len(), 1);
        println!("{outage}: timers went on after {} s", began.elapsed().as_secs());
        self.http.get("/health").await.expect(200);
    }

    async fn wait_for_new_messages(&mut self) {
        let before = self.progress.borrow().confirmed;
        let mut progress = self.progress.subscribe();
        let flows = progress.wait_for(|now| (0..KEYS).all(|key| now.delivered[key] > before[key] + 2));
        tokio::select! {
            result = timeout(RECOVERY_TIMEOUT, flows) => assert!(result.is_ok(), "{:?}\n{}", self.progress, self.http.log()),
            ended = self.clients.join_next() => panic!("a client has failed: {ended:?}"),
        }
    }
}

async fn produce(http: Arc<Sidecar>, progress: watch::Sender<Progress>, key: usize) {
    loop {
        let n = progress.borrow().confirmed[key];
        let item =
            json!({"queue": "q", "partition": key.to_string(), "payload": [key, n], "transactionId": n.to_string()});
        if http.post("/api/v1/push", &json!({"items": [item]})).await.status == 201 {
            progress.send_modify(|progress| progress.confirmed[key] += 1);
        }
        sleep(PAUSE).await;
    }
}

async fn consume(http: Arc<Sidecar>, progress: watch::Sender<Progress>) {
    loop {
        for message in http.pop("q", "wait=true&batch=1").await {
            let (key, n): (usize, u64) = serde_json::from_value(message["data"].clone()).unwrap();
            let next = progress.borrow().delivered[key];
            assert!(n == next || n + 1 == next, "key {key} got {n} instead of {next}");
            progress.send_modify(|progress| progress.delivered[key] = n + 1);
            let mut ack = json!({"status": "completed"});
            for name in ["transactionId", "partitionId", "leaseId"] {
                ack[name] = message[name].clone();
            }
            while http.post("/api/v1/ack", &ack).await.status != 200 {
                sleep(PAUSE).await;
            }
        }
    }
}
