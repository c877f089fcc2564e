//! Idle connections do not prevent other clients from connecting.

use crate::{payloads_of, raw, sidecar_with};
use queen_tests::sidecar::json;
use std::time::{Duration, Instant};

#[tokio::test]
async fn new_connection_replaces_the_longest_idle_one_at_the_limit() {
    let http = sidecar_with(&[("QUEEN_MAX_CONNECTIONS", "10")]).await;
    let waiting = raw::send(&http, &raw::get("/api/v1/pop/queue/q?wait=true&timeout=60000"));
    // Until the server has read that request, its connection counts as idle. The pop creates the queue.
    let (sql, mut pauses) = (http.sql().await, queen_tests::session::Pauses::default());
    while sql.query("SELECT FROM queen.queues WHERE queue = 'q'", &[]).await.unwrap().is_empty() {
        assert!(pauses.sleep().await, "the pop has not begun");
    }
    // The server may close connections that sent nothing, half a request, or a request that it has answered.
    let idle: Vec<_> =
        (0..30).map(|n| raw::send(&http, ["", "GET /health HTTP/1.1\r\nho", &raw::get("/status")][n % 3])).collect();
    let began = Instant::now();
    for _ in 0..5 {
        assert_eq!(http.get("/status").await.status, 200);
    }
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    // The waiting pop is a request in progress, so its connection must still be open.
    http.push("q", &[json!("for the waiting pop")]).await;
    let response = tokio::task::spawn_blocking(move || {
        let mut waiting = waiting;
        let mut bytes = [0; 4096];
        let count = std::io::Read::read(&mut waiting, &mut bytes).expect("a response");
        String::from_utf8_lossy(&bytes[..count]).into_owned()
    });
    let response = response.await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("for the waiting pop"), "{response}");
    drop(idle);
    assert!(payloads_of(&http.pop("q", "").await).is_empty());
}

#[tokio::test]
async fn connections_without_a_complete_request_are_closed_after_ten_seconds() {
    let http = sidecar_with(&[]).await;
    let (began, used) = (Instant::now(), raw::send(&http, &raw::get("/status")));
    let ended = ["", "GET /health HTTP/1.1\r\nho"].map(|bytes| {
        let mut stream = raw::send(&http, bytes);
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream).is_some())
    });
    for ended in ended {
        assert!(ended.await.unwrap(), "the server closes the connection");
    }
    assert!(began.elapsed() >= Duration::from_secs(9), "{:?}", began.elapsed());
    // A connection that has sent a request stays open for QUEEN_CLIENT_TIMEOUT_SECONDS.
    let mut used = used;
    std::io::Write::write_all(&mut used, raw::get("/status").replace("host", "connection: close\r\nhost").as_bytes())
        .unwrap();
    let responses =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut used)).await.unwrap().expect("responses");
    assert_eq!(responses.matches("HTTP/1.1 200").count(), 2, "{responses}");
}
