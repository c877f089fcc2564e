//! Rules for all requests: routes, methods, bodies and headers; stalled clients; and what is never logged.

use crate::{payloads_of, raw, shared_sidecar, sidecar_with, unique_queue};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

#[tokio::test]
async fn unknown_routes_return_404() {
    let http = shared_sidecar();
    for (method, path) in [
        // Routes of Queen MQ that Queen does not have.
        ("POST", "/api/v1/kv"),
        ("GET", "/api/v1/kv/ns/a/b"),
        ("PUT", "/api/v1/kv/ns/key"),
        ("DELETE", "/api/v1/kv/ns/key"),
        ("GET", "/api/v1/resources/kv/namespaces"),
        ("POST", "/api/v1/resources/kv/list"),
        ("POST", "/api/v1/ephemeral/push"),
        ("GET", "/api/v1/ephemeral/pop"),
        ("POST", "/api/v1/ephemeral/ack"),
        ("POST", "/api/v1/ephemeral/configure"),
        ("GET", "/api/v1/ephemeral/queues"),
        ("DELETE", "/api/v1/ephemeral/queue/q"),
        ("POST", "/streams/v1/queries"),
        ("POST", "/streams/v1/state/get"),
        ("POST", "/streams/v1/cycle"),
        ("POST", "/api/v1/fetch"),
        ("POST", "/api/v1/partitions/changed"),
        ("GET", "/api/v1/system/kv-timers"),
        ("POST", "/api/v1/system/ephemeral"),
        // Routes that SDKs call although Queen MQ does not have them.
        ("DELETE", "/api/v1/queues/q/clear"),
        ("GET", "/api/v1/resources/partitions"),
        ("POST", "/api/v1/messages/p/t/dlq"),
        ("GET", "/api/v1/messages/t"),
        ("POST", "/api/v1/lease/renew"),
        ("POST", "/api/v1/lease/l/renew"),
        ("GET", "/api/v1/locks"),
        // Routes that no client calls.
        ("GET", "/api/v1/nope"),
        ("GET", "/api"),
        ("GET", "/api/v1/"),
        ("GET", "/api/v1/pop/queue/"),
        ("GET", "/api/v1/pop/queue/q/partition"),
        ("GET", "/api/v1/pop/queue/q/partition/p/more"),
        ("POST", "/api/v1/push/"),
        ("POST", "/api/v1/ack/many"),
        ("POST", "/nope"),
        ("BREW", "/api/v1/coffee"),
    ] {
        let response = http.send(http.request(method.parse().unwrap(), path)).await;
        assert_eq!(response.status, 404, "{method} {path}: {}", response.text);
        assert_eq!(response.headers["content-type"], "application/json", "{method} {path}");
        assert_eq!(response.json(), json!({"error": "Not Found", "code": "no_such_route"}), "{method} {path}");
    }
}

#[tokio::test]
async fn wrong_methods_return_405() {
    let http = shared_sidecar();
    for (method, path) in [
        ("GET", "/api/v1/push"),
        ("OPTIONS", "/api/v1/push"),
        ("DELETE", "/api/v1/ack"),
        ("POST", "/api/v1/pop"),
        ("POST", "/api/v1/pop/queue/q"),
        ("PUT", "/api/v1/configure"),
        ("GET", "/api/v1/lease/l/extend"),
        ("POST", "/health"),
    ] {
        let response = http.send(http.request(method.parse().unwrap(), path)).await;
        let allowed = response.headers["allow"].to_str().unwrap().replace(',', " or ");
        assert_eq!(response.expect(405), json!({ "error": format!("use {allowed}") }), "{method} {path}");
    }
}

// HTTP libraries treat HEAD as GET without a body in the response. Such a pop would lose its messages.
#[tokio::test]
async fn head_requests_pop_no_messages() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for path in [
        format!("/api/v1/pop/queue/{q}?autoAck=true"),
        format!("/api/v1/pop/queue/{q}/partition/Default"),
        "/api/v1/pop?namespace=n".to_owned(),
    ] {
        let response = http.send(http.request(Method::HEAD, &path)).await;
        assert_eq!((response.status, &response.headers["allow"]), (405, &"GET".parse().unwrap()), "{path}");
    }
    assert_eq!(http.pop(&q, "").await[0]["deliveryAttempt"], 1);
    assert_eq!(http.send(http.request(Method::HEAD, "/health")).await.status, 200);
}

#[tokio::test]
async fn bodies_over_the_limit_return_413() {
    let http = sidecar_with(&[("QUEEN_MAX_BODY_BYTES", "1000")]).await;
    let body = |n: usize| {
        let frame = r#"{"items":[{"queue":"q","payload":""}]}"#;
        frame.replace("\"\"", &format!("\"{}\"", "x".repeat(n - frame.len())))
    };
    assert_eq!(http.post_text("/api/v1/push", &body(1000)).await.status, 201);
    for path in ["/api/v1/push", "/api/v1/ack", "/api/v1/transaction", "/api/v1/configure"] {
        assert_eq!(http.post_text(path, &body(1001)).await.status, 413, "{path}");
    }
    // The sidecar does not know the length of a chunked body in advance.
    let mut chunked = raw::send(
        &http,
        "POST /api/v1/push HTTP/1.1\r\nhost: queen\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n",
    );
    for part in body(2000).as_bytes().chunks(500) {
        _ = write!(chunked, "{:x}\r\n{}\r\n", part.len(), String::from_utf8_lossy(part));
    }
    _ = chunked.write_all(b"0\r\n\r\n");
    let response =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut chunked)).await.unwrap().expect("a response");
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    // The sidecar rejects an excessive length without waiting for the body.
    let huge = "POST /api/v1/push HTTP/1.1\r\nhost: queen\r\nconnection: close\r\ncontent-length: 99999999999\r\n\r\n";
    let mut huge = raw::send(&http, huge);
    let response =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut huge)).await.unwrap().expect("a response");
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert_eq!(http.pop("q", "").await.len(), 1);
}

#[tokio::test]
async fn bodies_are_read_as_json_with_any_content_type() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let body = json!({"items": [{"queue": q, "payload": 1}]}).to_string();
    for kind in [
        "application/json; charset=utf-8",
        "text/plain",
        "application/x-www-form-urlencoded",
        "application/xml",
        "",
        "nonsense",
    ] {
        let request = http.request(Method::POST, "/api/v1/push").header("content-type", kind).body(body.clone());
        assert_eq!(http.send(request).await.status, 201, "{kind}");
    }
    assert_eq!(http.pop(&q, "").await.len(), 6);
}

#[tokio::test]
async fn errors_name_a_missing_body_or_the_expected_type() {
    let http = shared_sidecar();
    for path in ["push", "ack", "ack/batch", "transaction", "configure", "traces"] {
        let response = http.post_text(&format!("/api/v1/{path}"), "").await.expect(400);
        assert_eq!(response["error"], "bad body: the body is empty", "{path}");
    }
    for (path, words) in [
        ("push", "bad body: the body must be an object {\"items\": […]}"),
        ("ack/batch", "bad body: the body must be an object {\"acknowledgments\": […]}"),
        ("ack", "bad body: the body must be an object"),
        ("configure", "bad body: the body must be an object"),
    ] {
        assert_eq!(http.post_text(&format!("/api/v1/{path}"), "[{}]").await.expect(400)["error"], words, "{path}");
    }
}

#[tokio::test]
async fn request_id_is_returned_or_generated() {
    let http = shared_sidecar();
    for path in ["/health", "/api/v1/nope", "/api/v1/pop/queue/a%01", "/api/v1/pop/queue/nothing-here"] {
        let response = http.send(http.request(Method::GET, path).header("x-request-id", "mine-42")).await;
        assert_eq!(response.headers["x-request-id"], "mine-42", "{path}");
        let made = http.get(path).await.headers["x-request-id"].to_str().unwrap().to_owned();
        assert_eq!(made.len(), 36, "{path}");
        assert_ne!(http.get(path).await.headers["x-request-id"], made.as_str(), "{path}");
    }
    for invalid in ["", "two words", &"x".repeat(129), "ü"] {
        let response = http.send(http.request(Method::GET, "/health").header("x-request-id", invalid.as_bytes())).await;
        assert_eq!(response.headers["x-request-id"].len(), 36, "{invalid}");
    }
}

#[tokio::test]
async fn responses_have_no_cors_headers_and_no_compression() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!("x".repeat(10_000))]).await;
    for (method, path) in
        [(Method::GET, format!("/api/v1/pop/queue/{q}")), (Method::OPTIONS, "/api/v1/push".to_owned())]
    {
        let request = http
            .request(method, &path)
            .header("origin", "https://elsewhere.example")
            .header("access-control-request-method", "POST")
            .header("accept-encoding", "gzip, br, zstd");
        let response = http.send(request).await;
        let names: Vec<&str> = response.headers.keys().map(|name| name.as_str()).collect();
        assert!(!names.iter().any(|name| name.starts_with("access-control-")), "{names:?}");
        assert!(!names.contains(&"content-encoding"), "{names:?}");
    }
}

#[tokio::test]
async fn responses_with_payloads_are_not_cached_and_browsers_do_not_guess_their_type() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!("<script>")]).await;
    for path in [format!("/api/v1/messages?queue={q}"), format!("/api/v1/pop/queue/{q}"), "/api/v1/nope".to_owned()] {
        let response = http.get(&path).await;
        assert_eq!(response.headers["cache-control"], "no-store", "{path}");
        assert_eq!(response.headers["x-content-type-options"], "nosniff", "{path}");
    }
}

#[tokio::test]
async fn one_connection_serves_many_requests() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let body = json!({"items": [{"queue": q, "payload": 1}]}).to_string();
    let one = format!("POST /api/v1/push HTTP/1.1\r\nhost: queen\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let last = raw::get(&format!("/api/v1/pop/queue/{q}")).replace("host:", "connection: close\r\nhost:");
    // All requests are sent at once. The sidecar answers them in order.
    let mut stream = raw::send(http, &format!("{one}{one}{one}{last}"));
    let responses =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream)).await.unwrap().expect("responses");
    assert_eq!(responses.matches("HTTP/1.1 201 ").count(), 3, "{responses}");
    assert_eq!(responses.matches("\"data\":1}").count(), 3, "{responses}");
}

#[tokio::test]
async fn invalid_http_is_rejected_or_disconnected() {
    let http = shared_sidecar();
    for bytes in [
        "\0\0\0\0\0\0\0\0\r\n\r\n",
        "GET\r\n\r\n",
        "\u{16}\u{3}\u{1}\u{2}\0\u{1}\0\u{1}\u{fc}\u{3}\u{3}",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "POST /api/v1/push HTTP/1.1\r\nhost: q\r\ncontent-length: -1\r\n\r\n",
        "POST /api/v1/push HTTP/1.1\r\nhost: q\r\ncontent-length: 5\r\ncontent-length: 6\r\n\r\n",
        "POST /api/v1/push HTTP/1.1\r\nhost: q\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n",
        "GET /%ff%fe HTTP/1.1\r\nhost: q\r\nconnection: close\r\n\r\n",
        "GET /api/v1/pop/queue/%ff HTTP/1.1\r\nhost: q\r\nconnection: close\r\n\r\n",
        "GET /api/v1/pop/queue/%zz?batch=%zz HTTP/1.1\r\nhost: q\r\nconnection: close\r\n\r\n",
    ] {
        let mut stream = raw::send(http, bytes);
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let response = tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream)).await.unwrap();
        let response = response.unwrap_or_else(|| panic!("{bytes:?} gets no response and is not disconnected"));
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 4"), "{bytes:?}: {response}");
    }
    let long = format!("GET /{} HTTP/1.1\r\nhost: q\r\n\r\n", "x".repeat(1_000_000));
    let mut stream = TcpStream::connect(http.url().strip_prefix("http://").unwrap()).unwrap();
    _ = stream.write_all(long.as_bytes());
    drop(stream);
    assert_eq!(http.get("/health").await.status, 200);
}

// The head of a request is in memory before the client is authenticated.
#[tokio::test]
async fn head_of_a_request_has_a_limit() {
    let http = shared_sidecar();
    for (bytes, served) in [(50_000, true), (200_000, false)] {
        let head = format!("GET /health HTTP/1.1\r\nhost: q\r\nconnection: close\r\nx: {}\r\n\r\n", "x".repeat(bytes));
        let mut stream = raw::send(http, "");
        // This fails if the sidecar closes the connection before it has read everything.
        _ = stream.write_all(head.as_bytes());
        let response = tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream)).await.unwrap();
        assert_eq!(response.unwrap_or_default().starts_with("HTTP/1.1 200"), served, "{bytes}");
    }
}

#[tokio::test]
async fn a_thousand_stalled_connections_do_not_delay_other_clients() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let mut stalled = Vec::new();
    for n in 0..1000 {
        stalled.push(raw::send(
            http,
            [
                "",
                "GET /health HTTP/1.1\r\nho",
                "POST /api/v1/push HTTP/1.1\r\nhost: q\r\ncontent-length: 1000\r\n\r\n{\"items\":[",
                "GET /api/v1/pop/queue/stalled?wait=true&timeout=60000 HTTP/1.1\r\nhost: q\r\n\r\n",
            ][n % 4],
        ));
    }
    for n in 0..20 {
        http.push(&q, &[json!(n)]).await;
        let popped = http.pop(&q, "wait=true&timeout=20000").await;
        assert_eq!(payloads_of(&popped), [n]);
        assert_eq!(http.ack(&popped[0], "completed").await["success"], true);
    }
    drop(stalled);
}

/// Returns whether the sidecar closes this connection, with or without a response.
async fn is_closed(mut stream: TcpStream) -> bool {
    tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream).is_some()).await.unwrap()
}

#[tokio::test]
async fn stalled_clients_are_disconnected_and_waiting_pops_are_not() {
    let http = sidecar_with(&[("QUEEN_CLIENT_TIMEOUT_SECONDS", "1")]).await;
    let began = Instant::now();
    let head = raw::send(&http, "GET /health HTTP/1.1\r\nhost: qu");
    let body = raw::send(
        &http,
        "POST /api/v1/push HTTP/1.1\r\nhost: q\r\nconnection: close\r\ncontent-length: 100\r\n\r\n{\"items\"",
    );
    let idle = raw::send(&http, &raw::get("/health"));
    let silent = raw::send(&http, "");
    let waiting = http.get("/api/v1/pop/queue/q?wait=true&timeout=3000");
    let (head, body, idle, silent, waiting) =
        tokio::join!(is_closed(head), is_closed(body), is_closed(idle), is_closed(silent), waiting);
    assert_eq!((head, body, idle, silent), (true, true, true, true));
    assert_eq!(waiting.status, 204);
    assert!(began.elapsed() >= Duration::from_secs(3));
}

#[tokio::test]
async fn slow_clients_that_keep_sending_are_not_disconnected() {
    let http = sidecar_with(&[("QUEEN_CLIENT_TIMEOUT_SECONDS", "2")]).await;
    let body = r#"{"items":[{"queue":"q","payload":"slow"}]}"#;
    let mut stream =
        raw::send(&http, &raw::post("/api/v1/push", "").replace("length: 0", &format!("length: {}", body.len())));
    for part in body.as_bytes().chunks(1) {
        tokio::time::sleep(Duration::from_millis(100)).await;
        stream.write_all(part).unwrap();
    }
    let response =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut stream)).await.unwrap().expect("a response");
    assert!(response.starts_with("HTTP/1.1 201 "), "{response}");
}

#[tokio::test]
async fn clients_that_do_not_read_responses_do_not_delay_others() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let payload = json!("x".repeat(1 << 20));
    for _ in 0..8 {
        http.push(&q, std::slice::from_ref(&payload)).await;
    }
    let mut unread: Vec<TcpStream> = (0..20)
        .map(|n| raw::send(http, &raw::get(&format!("/api/v1/pop/queue/{q}?consumerGroup=g{n}&subscriptionMode=all"))))
        .collect();
    let other = unique_queue();
    for n in 0..10 {
        http.push(&other, &[json!(n)]).await;
        assert_eq!(payloads_of(&http.pop(&other, "autoAck=true").await), [n]);
    }
    // The response is complete when the client finally reads it.
    let mut first = [0; 15];
    unread[0].read_exact(&mut first).expect("a response");
    assert_eq!(&first, b"HTTP/1.1 200 OK");
}

#[tokio::test]
async fn payloads_and_error_texts_are_never_logged() {
    const MARKER: &str = "never-to-be-logged";
    let http: Sidecar = sidecar_with(&[("QUEEN_LOG", "debug")]).await;
    http.push("q", &[json!(MARKER), json!({ MARKER: MARKER })]).await;
    let popped = http.pop("q", "").await;
    for status in ["failed", "dlq", MARKER] {
        let body = json!({
            "transactionId": popped[0]["transactionId"], "partitionId": popped[0]["partitionId"],
            "leaseId": popped[0]["leaseId"], "status": status, "error": MARKER,
        });
        http.post("/api/v1/ack", &body).await.expect(200);
    }
    // The sidecar or PostgreSQL rejects these requests.
    for path in ["/api/v1/push", "/api/v1/ack", "/api/v1/ack/batch", "/api/v1/transaction", "/api/v1/configure"] {
        for body in [
            format!("{{\"items\":[{{\"queue\":\"q\",\"payload\":{MARKER}}}]}}"),
            format!("\"{MARKER}\""),
            format!(
                "{{\"items\":[{{\"queue\":\"q\\n\",\"payload\":\"{MARKER}\"}}],\"operations\":[{{\"type\":\"push\",\"queue\":\"\\n\",\"payload\":\"{MARKER}\"}}]}}"
            ),
        ] {
            let response = http.post_text(path, &body).await;
            assert!(!response.text.contains(MARKER), "{path}: {}", response.text);
        }
    }
    http.configure("secret", &json!({"encryptionEnabled": true})).await;
    let body = json!({"items": [{"queue": "secret", "payload": MARKER}]});
    assert!(!http.post("/api/v1/push", &body).await.expect(503).to_string().contains(MARKER));
    let request = http.request(Method::GET, "/health").header("authorization", format!("Bearer {MARKER}"));
    http.send(request).await;
    let log = http.log();
    assert!(log.lines().filter(|line| line.contains("\"request\"")).count() > 10, "each request is logged: {log}");
    assert!(!log.contains(MARKER), "{log}");
    assert!(!shared_cluster().log().contains(MARKER), "in PostgreSQL's log");
}
