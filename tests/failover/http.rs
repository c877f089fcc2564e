//! The sidecar finds the primary, and a switchover delays its requests.

use crate::{disconnect, start_pair};
use queen_tests::Cluster;
use queen_tests::session::Session;
use queen_tests::sidecar::{Sidecar, json};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

const PRODUCERS: usize = 4;
const PUSHES: usize = 1000;

/// Starts a sidecar whose `DATABASE_URL` names these clusters.
fn start_sidecar(primary: &'static Cluster, database: &str, clusters: &[&Cluster]) -> Sidecar {
    let hosts: Vec<_> = clusters.iter().map(|cluster| cluster.socket_dir().display().to_string()).collect();
    let url = format!("host={} port={} user=postgres dbname={database}", hosts.join(","), primary.port());
    start_with_url(primary, database, &url)
}

fn start_with_url(primary: &'static Cluster, database: &str, url: &str) -> Sidecar {
    Sidecar::start_with(primary, database, &[("DATABASE_URL", url), ("QUEEN_DATABASE_WAIT_SECONDS", "60")])
}

#[tokio::test(flavor = "multi_thread")]
async fn sidecar_connects_to_the_primary_among_several_hosts() {
    let (primary, standby, database) = start_pair().await;
    // Leaked, because a sidecar needs a static cluster. The cluster's guard removes it when this process ends.
    let primary: &'static Cluster = Box::leak(Box::new(primary));
    let http = start_sidecar(primary, &database, &[&standby, primary]);
    http.push("q", &[json!(1)]).await;
    assert_eq!(http.get("/health").await.expect(200)["status"], "healthy");

    let health = start_sidecar(primary, &database, &[&standby]).get("/health").await.expect(503);
    assert!(health["error"].as_str().unwrap().contains("because it is a standby"), "{health}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sidecar_finds_the_primary_behind_a_host_that_does_not_answer() {
    let primary: &'static Cluster = Box::leak(Box::new(Cluster::start()));
    let database = primary.fresh_database().await;
    // A socket accepts one connection more than its queue holds, and does not answer further ones.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    // SAFETY: listen(2) touches no memory.
    assert_eq!(unsafe { libc::listen(silent.as_raw_fd(), 0) }, 0);
    let address = silent.local_addr().unwrap();
    let _accepted = std::net::TcpStream::connect(address).unwrap();
    let (port, folder) = (address.port(), primary.socket_dir().display());
    let url = format!(
        "host=127.0.0.1,{folder} port={port},{} user=postgres dbname={database} connect_timeout=10",
        primary.port()
    );
    start_with_url(primary, &database, &url).push("q", &[json!(1)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_is_not_confirmed_while_the_standby_is_missing() {
    let (primary, standby, database) = start_pair().await;
    let primary: &'static Cluster = Box::leak(Box::new(primary));
    let http = start_sidecar(primary, &database, &[primary]);
    http.push("q", &[json!(1)]).await;
    disconnect(&Session::open(primary, &database).await, &standby).await;
    // The sidecar cancels the call after 30 seconds. PostgreSQL then reports that the push was committed.
    let response = http.post("/api/v1/push", &json!({"items": [{"queue": "q", "payload": 2}]})).await;
    assert!(response.expect(500)["error"].as_str().unwrap().contains("unknown"), "{}", response.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn switchover_fails_only_the_pushes_under_way() {
    let (primary, standby, database) = start_pair().await;
    let primary: &'static Cluster = Box::leak(Box::new(primary));
    let http = Arc::new(start_sidecar(primary, &database, &[primary, &standby]));
    let waiting = http.clone();
    let waiting =
        tokio::spawn(async move { waiting.pop("later", "wait=true&timeout=120000&subscriptionMode=all").await });
    let (next, failures) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (stopped, has_stopped) = tokio::sync::watch::channel(false);
    let producers: Vec<_> = (0..PRODUCERS)
        .map(|_| {
            let (http, next, failures) = (http.clone(), next.clone(), failures.clone());
            let mut has_stopped = has_stopped.clone();
            tokio::spawn(async move {
                loop {
                    let n = next.fetch_add(1, SeqCst);
                    if n >= PUSHES {
                        return;
                    }
                    let item = json!({"queue": "q", "payload": n, "transactionId": n.to_string()});
                    let body = json!({ "items": [item] });
                    while http.post("/api/v1/push", &body).await.status != 201 {
                        failures.fetch_add(1, SeqCst);
                        // While the primary shuts down, a retry could get another connection that is about to close.
                        has_stopped.wait_for(|stopped| *stopped).await.expect("the test runs");
                    }
                }
            })
        })
        .collect();
    while next.load(SeqCst) < PUSHES / 3 {
        tokio::task::yield_now().await;
    }
    tokio::task::block_in_place(|| {
        primary.stop_fast();
        stopped.send_replace(true);
        // Leave time for retries while there is no primary.
        std::thread::sleep(std::time::Duration::from_millis(500));
        standby.promote();
    });
    for producer in producers {
        producer.await.expect("a producer");
    }
    let failures = failures.load(SeqCst);
    assert!(failures <= PRODUCERS, "{failures} pushes failed\n{}", http.log());
    let count = "SELECT count(*), count(DISTINCT transaction_id) FROM queen.messages('q', max_rows => 10000)";
    assert_eq!(standby.psql(&database, count), format!("{PUSHES}|{PUSHES}"));
    http.push("later", &[json!("after the switchover")]).await;
    assert_eq!(waiting.await.expect("a pop")[0]["data"], "after the switchover");
}
