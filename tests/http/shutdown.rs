//! Shutdown of the sidecar, and restarts of its database.

use crate::{payloads_of, raw, sidecar, sidecar_with};
use queen_tests::Cluster;
use queen_tests::session::WAIT_TIMEOUT;
use queen_tests::sidecar::{Response, Sidecar, json};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const SIGTERM: i32 = 15;
const SIGINT: i32 = 2;
/// Long enough for the sidecar to start all requests that were sent.
const REACTION_TIME: Duration = Duration::from_millis(300);

/// Starts one waiting pop per queue. The tasks do not borrow `http`, so the test can wait for its end.
fn start_polls(http: &Sidecar, queues: impl Iterator<Item = String>, ms: u64) -> JoinSet<(u16, String)> {
    let mut polls = JoinSet::new();
    for queue in queues {
        let request = http
            .request(queen_tests::sidecar::Method::GET, &format!("/api/v1/pop/queue/{queue}?wait=true&timeout={ms}"));
        polls.spawn(async move {
            let response = request.send().await.expect("a response");
            let status = response.status().as_u16();
            (status, response.text().await.expect("a body"))
        });
    }
    polls
}

/// Waits until the sidecar has this many waiting pops.
async fn wait_until_waiting(http: &Sidecar, pops: usize) {
    let began = Instant::now();
    while http.get("/metrics").await.expect(200)["waitingPops"] != pops {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{pops} pops do not wait");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn sigterm_ends_waiting_pops_and_finishes_requests_in_progress() {
    let mut http = sidecar().await;
    let began = Instant::now();
    let mut polls = start_polls(&http, (0..50).map(|n| format!("parked{n}")), 120_000);
    // A push that waits for a transaction in the same partition.
    let sql = http.sql().await;
    let held = r#"BEGIN; SELECT queen.push_batch('[{"queue": "q", "payload": 0}]')"#;
    sql.batch_execute(held).await.expect("a push");
    let mut push = raw::send(&http, &raw::post("/api/v1/push", r#"{"items":[{"queue":"q","payload":1}]}"#));
    wait_until_waiting(&http, 50).await;
    let blocked = "SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))";
    while sql.query(blocked, &[]).await.expect("the locks").is_empty() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "the push does not wait");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    http.signal(SIGTERM);
    while let Some(response) = polls.join_next().await {
        assert_eq!(response.expect("a task"), (204, String::new()));
    }
    assert!(began.elapsed() < Duration::from_secs(60), "long before the timeout of the pops");
    assert!(http.wait_for_exit(Duration::ZERO).is_none(), "the push is in progress");
    let address = http.url().strip_prefix("http://").unwrap().to_owned();
    assert!(TcpStream::connect(address).is_err(), "the sidecar accepts no new connections");

    sql.batch_execute("COMMIT").await.expect("a commit");
    let response =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut push)).await.unwrap().expect("a response");
    assert!(response.starts_with("HTTP/1.1 201 ") && response.contains("\"queued\""), "{response}");
    let status = http.wait_for_exit(Duration::from_secs(20)).expect("the sidecar ends");
    assert_eq!(status.code(), Some(0));
    assert!(began.elapsed() < Duration::from_secs(60));
}

#[tokio::test]
async fn sigint_ends_the_sidecar_despite_open_connections() {
    let mut http = sidecar().await;
    // Three connections: after a response, before a request, and in the middle of a request.
    let idle = raw::send(&http, &raw::get("/health"));
    let silent = raw::send(&http, "");
    let half = raw::send(&http, "GET /health HTTP/1.1\r\nho");
    tokio::time::sleep(REACTION_TIME).await;
    http.signal(SIGINT);
    let status =
        http.wait_for_exit(Duration::from_secs(15)).expect("the sidecar ends although the connections are open");
    assert_eq!(status.code(), Some(0));
    drop((idle, silent, half));
}

#[tokio::test]
async fn requests_in_progress_are_aborted_after_the_drain_time() {
    let mut http = sidecar_with(&[("QUEEN_DRAIN_SECONDS", "1")]).await;
    let sql = http.sql().await;
    let held = r#"BEGIN; SELECT queen.push_batch('[{"queue": "q", "payload": 0}]')"#;
    sql.batch_execute(held).await.expect("a push");
    let push = raw::send(&http, &raw::post("/api/v1/push", r#"{"items":[{"queue":"q","payload":1}]}"#));
    tokio::time::sleep(REACTION_TIME).await;
    http.signal(SIGTERM);
    assert!(http.wait_for_exit(Duration::from_secs(20)).is_some(), "the sidecar ends although the push does not");
    drop(push);
}

#[tokio::test]
async fn waiting_pops_survive_a_restart_of_the_database() {
    // Leaked, because a sidecar needs a static cluster. The cluster's guard removes it when this process ends.
    let cluster: &'static Cluster = Box::leak(Box::new(Cluster::start_with(&[])));
    let database = cluster.fresh_database().await;
    let http = Sidecar::start(cluster, &database);
    http.push("warm", &[json!(1)]).await;
    let mut polls = start_polls(&http, (0..20).map(|n| format!("q{n}")), 60_000);
    wait_until_waiting(&http, 20).await;
    let began = Instant::now();
    tokio::task::spawn_blocking(|| cluster.restart()).await.expect("a restart");
    assert!(polls.try_join_next().is_none(), "all pops still wait");
    for n in 0..20 {
        let body = json!({"items": [{"queue": format!("q{n}"), "payload": n, "transactionId": "once"}]});
        // Retry, as the SDKs do.
        let mut response = http.post("/api/v1/push", &body).await;
        while response.status >= 500 && began.elapsed() < Duration::from_secs(30) {
            tokio::time::sleep(Duration::from_millis(100)).await;
            response = http.post("/api/v1/push", &body).await;
        }
        response.expect(201);
    }
    let mut served = 0;
    while let Some(response) = polls.join_next().await {
        let (status, text) = response.expect("a task");
        assert_eq!(status, 200, "{text}");
        served += 1;
    }
    assert!(began.elapsed() < Duration::from_secs(50), "woken by the pushes, not ended by their timeout");
    assert_eq!(served, 20);
    assert_eq!(http.get("/health").await.status, 200);
    check_responses_without_a_database(cluster, &http).await;
}

/// Stops the database. Then pushes must fail with 500, waiting pops must return no messages, and `/health` must be 503.
async fn check_responses_without_a_database(cluster: &'static Cluster, http: &Sidecar) {
    tokio::task::spawn_blocking(|| cluster.stop_fast()).await.expect("a stop");
    let body = json!({"items": [{"queue": "q", "payload": 1}]});
    let (push, poll, health): (Response, Response, Response) = tokio::join!(
        http.post("/api/v1/push", &body),
        http.get("/api/v1/pop/queue/q?wait=true&timeout=1000"),
        http.get("/health"),
    );
    assert_eq!((push.status, poll.status, health.status), (500, 204, 503), "{push:?}");
    assert_eq!(health.json()["status"], "unhealthy");
    tokio::task::spawn_blocking(|| cluster.restart()).await.expect("a start");
    let began = Instant::now();
    while http.post("/api/v1/push", &body).await.status != 201 {
        assert!(began.elapsed() < Duration::from_secs(30), "pushes still fail after the database has started");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The database call of the ended poll may get its connection only now. It then takes the message and releases it.
    assert_eq!(payloads_of(&http.pop("q", "wait=true&timeout=20000").await), [1]);
}
