//! Requests for locked partitions delay no others, also if they share a batch, or outnumber the pool's connections.

use queen_tests::session::{Session, WAIT_TIMEOUT};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Response, Sidecar, Value, json};
use std::sync::Arc;
use tokio::task::JoinSet;

/// More than the pool has connections. As many other partitions stay free.
const LOCKED: usize = 10;

struct Scene {
    http: Arc<Sidecar>,
    locker: Session,
    observer: Session,
}

fn item(key: usize, id: &str) -> Value {
    json!({"queue": "q", "partition": key.to_string(), "payload": key, "transactionId": id})
}

impl Scene {
    async fn new() -> Scene {
        Scene::with_lock_timeout("0").await
    }

    async fn with_lock_timeout(limit: &str) -> Scene {
        let cluster = shared_cluster();
        let database = cluster.fresh_database().await;
        cluster.psql(&database, &format!("ALTER DATABASE {database} SET lock_timeout = '{limit}'"));
        let http = Arc::new(Sidecar::start(cluster, &database));
        let items: Vec<Value> = (0..2 * LOCKED).map(|key| item(key, "first")).collect();
        http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
        Scene {
            http,
            locker: Session::open(cluster, &database).await,
            observer: Session::open(cluster, &database).await,
        }
    }

    async fn lock_partitions(&self) {
        let push = format!("SELECT queen.push('q', '0', (n - 1)::text, 'locker') FROM generate_series(1, {LOCKED}) n");
        self.locker.run(&format!("BEGIN; {push}; SELECT queen.flush()")).await;
    }

    /// Sends a request for each partition, and keeps the locks until those for the free ones are answered.
    async fn send_to_all(&self, path: &'static str, body: impl Fn(usize) -> Value) -> Vec<Response> {
        let mut requests = JoinSet::new();
        for key in 0..2 * LOCKED {
            let (http, body) = (self.http.clone(), body(key));
            requests.spawn(async move { (key, http.post(path, &body).await) });
            if key == 0 {
                // The others gather behind this call.
                self.observer.wait_for("SELECT count(*) > 0 FROM pg_locks WHERE NOT granted").await;
            }
        }
        let mut responses = Vec::new();
        while let Some(ended) = tokio::time::timeout(WAIT_TIMEOUT, requests.join_next()).await.unwrap() {
            let (key, response) = ended.unwrap();
            assert_eq!(key >= LOCKED, responses.len() < LOCKED, "partition {key}: {response:?}");
            responses.push(response);
            if responses.len() == LOCKED {
                self.locker.run("ROLLBACK").await;
            }
        }
        responses
    }

    async fn assert_each_is_stored_once(&self) {
        let stored = self.observer.stored_ids("q").await;
        assert!(stored.values().all(|ids| ids.len() == 2), "{stored:?}");
    }
}

#[tokio::test]
async fn only_pushes_to_locked_partitions_wait() {
    let scene = Scene::new().await;
    scene.lock_partitions().await;
    for response in scene.send_to_all("/api/v1/push", |key| json!({"items": [item(key, "second")]})).await {
        assert_eq!(response.expect(201)[0]["status"], "queued");
    }
    scene.assert_each_is_stored_once().await;
}

#[tokio::test]
async fn the_lock_timeout_of_the_login_also_ends_a_wait_in_the_sidecar() {
    let scene = Scene::with_lock_timeout("1s").await;
    scene.lock_partitions().await;
    let mut requests = JoinSet::new();
    for key in 0..2 * LOCKED {
        let http = scene.http.clone();
        requests.spawn(async move { (key, http.post("/api/v1/push", &json!({"items": [item(key, "second")]})).await) });
    }
    for (key, response) in requests.join_all().await {
        response.expect(if key < LOCKED { 500 } else { 201 });
    }
    assert!(scene.http.log().contains("the time limit is 1 seconds"), "{}", scene.http.log());
}

#[tokio::test]
async fn only_transactions_on_locked_partitions_wait() {
    let scene = Scene::new().await;
    scene.lock_partitions().await;
    let push = |key: usize| json!({"operations": [{"type": "push", "queue": "q", "partition": key.to_string(), "payload": 1}]});
    for response in scene.send_to_all("/api/v1/transaction", push).await {
        assert_eq!(response.expect(200)["success"], true);
    }
    scene.assert_each_is_stored_once().await;
}

#[tokio::test]
async fn only_acks_of_locked_partitions_wait() {
    let scene = Scene::new().await;
    let mut acks = Vec::new();
    scene.locker.run("BEGIN").await;
    for key in 0..2 * LOCKED {
        let message = scene.http.pop(&format!("q/partition/{key}"), "").await.remove(0);
        let lease = message["leaseId"].as_str().unwrap();
        if key < LOCKED {
            scene.locker.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
        }
        acks.push(json!({"transactionId": "first", "partitionId": message["partitionId"], "leaseId": lease, "status": "completed"}));
    }
    for response in scene.send_to_all("/api/v1/ack", |key| acks[key].clone()).await {
        assert_eq!(response.expect(200)[0]["success"], true);
    }
}

#[tokio::test]
async fn pushes_to_partitions_that_stay_locked_fail_and_store_nothing() {
    let scene = Scene::new().await;
    scene.lock_partitions().await;
    let mut pushes = JoinSet::new();
    for key in 0..LOCKED {
        let http = scene.http.clone();
        pushes.spawn(async move { http.post("/api/v1/push", &json!({"items": [item(key, "second")]})).await });
    }
    for response in tokio::time::timeout(2 * WAIT_TIMEOUT, pushes.join_all()).await.unwrap() {
        assert!(response.expect(500)["error"].as_str().unwrap().ends_with("nothing was changed"), "{response:?}");
    }
    scene.locker.run("ROLLBACK").await;
    assert!(scene.observer.stored_ids("q").await.values().all(|ids| ids == &["first"]));
}
