//! Limits of the memory for request bodies and responses. Clients that do not read responses, or do not finish their
//! requests, use only a part of it. A pop that is rejected for lack of memory claims no messages.

use crate::{payloads_of, raw, sidecar_with};
use queen_tests::sidecar::{Sidecar, Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const MIB: usize = 1 << 20;
/// The limit for all responses, or for all request bodies.
const BUDGET: usize = 64 * MIB;
/// The number of stalled clients. Their messages need four times the budget.
const STALLED_CLIENTS: usize = 16;
/// The size of the message that each stalled client pops or pushes.
const MESSAGE_BYTES: usize = 16 * MIB;

/// Starts a sidecar with this response budget and a large message in the queue `large`.
async fn start_with_large_message() -> Sidecar {
    start_with_large_message_and_environment(&[]).await
}

async fn start_with_large_message_and_environment(environment: &[(&str, &str)]) -> Sidecar {
    let budget = BUDGET.to_string();
    let http = sidecar_with(&[environment, &[("QUEEN_ANSWER_BUDGET_BYTES", &budget)]].concat()).await;
    // Pushed in SQL, so that the sidecar has not needed memory for it yet.
    http.sql()
        .await
        .execute(&format!("SELECT queen.push('large', to_jsonb(repeat('x', {MESSAGE_BYTES})))"), &[])
        .await
        .unwrap();
    http
}

/// Returns the path of a pop of the large message. Each group gets the message.
fn large_pop(group: usize, more: &str) -> String {
    format!("/api/v1/pop/queue/large?subscriptionMode=all&leaseSeconds=600&consumerGroup=g{group}&{more}")
}

/// Returns the highest resident memory of the sidecar since the last call.
fn take_peak(http: &Sidecar) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", http.pid())).expect("a process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    std::fs::write(format!("/proc/{}/clear_refs", http.pid()), "5").expect("a new peak");
    line.split_whitespace().next().and_then(|kib| kib.parse::<usize>().ok()).expect("a number") * 1024
}

pub async fn metric(http: &Sidecar, name: &str) -> usize {
    let text = http.get("/metrics/prometheus").await.text;
    let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("{name}: {text}"));
    line.trim().parse::<f64>().expect("a number") as usize
}

/// Waits until a metric has an expected value.
async fn wait_for_metric(http: &Sidecar, name: &str, is_expected: impl Fn(usize) -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !is_expected(metric(http, name).await) {
        assert!(Instant::now() < end, "{name} stays {}", metric(http, name).await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Reads only the status of a response, and returns the connection with it.
async fn read_status(mut stream: TcpStream) -> (TcpStream, u16) {
    tokio::task::spawn_blocking(move || {
        let mut head = [0; 12];
        stream.read_exact(&mut head).expect("a response");
        let status = String::from_utf8_lossy(&head[9..]).parse().expect("a status");
        (stream, status)
    })
    .await
    .unwrap()
}

/// Checks that other clients can push and pop.
async fn check_other_clients(http: &Sidecar) {
    for n in 0..20 {
        http.push("other", &[json!(n)]).await;
        assert_eq!(payloads_of(&http.pop("other", "wait=true&timeout=20000&autoAck=true").await), [n]);
    }
    // This response is so large that it counts towards the budget.
    let payloads: Vec<Value> = (0..200).map(|n| json!(format!("{n}{}", "x".repeat(4000)))).collect();
    http.push("other", &payloads).await;
    let popped = http.pop("other", "autoAck=true").await;
    assert_eq!((popped.len(), payloads_of(&popped)), (200, payloads.iter().collect()));
}

#[tokio::test]
async fn unread_responses_stay_within_the_budget_and_rejected_pops_claim_nothing() {
    let http = start_with_large_message().await;
    check_other_clients(&http).await;
    let before = take_peak(&http);
    let mut stalled = Vec::new();
    for n in 0..STALLED_CLIENTS {
        stalled.push(raw::send(&http, &raw::get(&large_pop(n, if n % 2 == 0 { "" } else { "autoAck=true" }))));
    }
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes >= MESSAGE_BYTES).await;
    check_other_clients(&http).await;
    wait_for_metric(&http, "queen_answers_refused_total", |refused| refused >= STALLED_CLIENTS / 2).await;

    let mut refused = Vec::new();
    let mut kept = Vec::new();
    for (n, stream) in stalled.into_iter().enumerate() {
        match read_status(stream).await {
            (stream, 200) => kept.push(stream),
            (_, 503) => refused.push(n),
            (_, other) => panic!("{other}"),
        }
    }
    // Fill the budget.
    let mut n = STALLED_CLIENTS;
    let last = loop {
        match read_status(raw::send(&http, &raw::get(&large_pop(n, "")))).await {
            (stream, 200) => kept.push(stream),
            _ => break n,
        }
        n += 1;
    };
    assert!(!kept.is_empty() && kept.len() * MESSAGE_BYTES <= BUDGET, "{}", kept.len());
    let grown = take_peak(&http).saturating_sub(before);
    assert!(grown < 2 * BUDGET, "{} MiB for a budget of {} MiB", grown / MIB, BUDGET / MIB);

    let response = http.get(&large_pop(last, "")).await;
    let body = response.expect(503);
    assert_eq!((&body["code"], &body["success"], &body["messages"]), (&json!("no_room"), &json!(false), &json!([])));
    assert_eq!(response.headers["retry-after"], "1");

    drop(kept);
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes == 0).await;
    for n in refused {
        let popped = http.pop("large", large_pop(n, "").split_once('?').unwrap().1).await;
        assert_eq!((popped.len(), &popped[0]["deliveryAttempt"]), (1, &json!(1)), "group {n}");
        assert_eq!(popped[0]["data"].as_str().unwrap().len(), MESSAGE_BYTES);
    }
    check_other_clients(&http).await;
}

#[tokio::test]
async fn unread_responses_to_pipelined_pops_stay_within_the_budget() {
    let http = start_with_large_message().await;
    check_other_clients(&http).await;
    let before = take_peak(&http);
    let requests =
        |first: usize| (first..first + STALLED_CLIENTS).map(|n| raw::get(&large_pop(n, ""))).collect::<String>();
    let stalled: Vec<TcpStream> = (0..4).map(|n| raw::send(&http, &requests(n * STALLED_CLIENTS))).collect();
    wait_for_metric(&http, "queen_answers_refused_total", |refused| refused >= 2).await;
    check_other_clients(&http).await;
    let grown = take_peak(&http).saturating_sub(before);
    assert!(grown < 2 * BUDGET, "{} MiB for a budget of {} MiB", grown / MIB, BUDGET / MIB);
    drop(stalled);
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes == 0).await;
    assert_eq!(http.pop("large", "subscriptionMode=all&consumerGroup=new").await.len(), 1);
}

#[tokio::test]
async fn waiting_pop_gets_its_message_when_memory_is_free_or_an_error_at_its_timeout() {
    let http = start_with_large_message().await;
    let mut stalled = Vec::new();
    for n in 0..4 {
        stalled.push(raw::send(&http, &raw::get(&large_pop(n, ""))));
    }
    wait_for_metric(&http, "queen_answers_refused_total", |refused| refused > 0).await;
    let rejected = http.get(&large_pop(100, "wait=true&timeout=1000")).await;
    assert_eq!(rejected.expect(503)["code"], "no_room");
    let path = large_pop(100, "wait=true&timeout=60000");
    let waiting = http.get(&path);
    let disconnect = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        drop(stalled);
    };
    let (response, ()) = tokio::join!(waiting, disconnect);
    assert_eq!(response.expect(200)["messages"][0]["deliveryAttempt"], 1);
}

#[tokio::test]
async fn memory_of_an_unread_response_is_released_after_the_client_timeout() {
    let http = start_with_large_message_and_environment(&[("QUEEN_CLIENT_TIMEOUT_SECONDS", "1")]).await;
    let stalled = raw::send(&http, &raw::get(&large_pop(0, "")));
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes >= MESSAGE_BYTES).await;
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes == 0).await;
    drop(stalled);
}

// The largest possible message and the smallest possible budget.
#[tokio::test]
async fn message_larger_than_the_budget_is_delivered() {
    let http = sidecar_with(&[("QUEEN_ANSWER_BUDGET_BYTES", "16777216")]).await;
    let sql = http.sql().await;
    sql.batch_execute(&format!("SELECT queen.push('q', to_jsonb(repeat('x', {})))", 60 * MIB)).await.unwrap();
    for n in 0..2 {
        let popped = http.pop("q", &format!("subscriptionMode=all&consumerGroup=g{n}")).await;
        assert_eq!(popped[0]["data"].as_str().unwrap().len(), 60 * MIB);
    }
}

#[tokio::test]
async fn lists_of_messages_count_towards_the_budget() {
    let http = start_with_large_message().await;
    let listed = format!("SELECT queen.push('listed', to_jsonb(repeat('x', {})))", 7 * MIB);
    http.sql().await.batch_execute(&listed).await.unwrap();
    let mut stalled = Vec::new();
    for _ in 0..STALLED_CLIENTS {
        stalled.push(raw::send(&http, &raw::get("/api/v1/messages?queue=listed")));
    }
    wait_for_metric(&http, "queen_answers_refused_total", |refused| refused > 0).await;
    assert!(metric(&http, "queen_answer_bytes_in_flight").await <= BUDGET);
    check_other_clients(&http).await;
}

/// Sends `head` and the first `bytes` bytes of a payload, and does not finish the push.
fn start_unfinished_push(http: &Sidecar, head: &str, bytes: usize) -> TcpStream {
    let mut stream = raw::send(http, head);
    let body = format!("{{\"items\":[{{\"queue\":\"uploads\",\"payload\":\"{}", "x".repeat(bytes));
    if head.contains("chunked") {
        _ = stream.write_all(format!("{:x}\r\n", 64 * MIB).as_bytes());
    }
    // This fails if the sidecar rejects the push before it has read everything.
    _ = stream.write_all(body.as_bytes());
    stream
}

#[tokio::test]
async fn unfinished_request_bodies_stay_within_the_budget() {
    let http: &'static Sidecar =
        Box::leak(Box::new(sidecar_with(&[("QUEEN_REQUEST_BUDGET_BYTES", &BUDGET.to_string())]).await));
    check_other_clients(http).await;
    let before = take_peak(http);
    let head = "POST /api/v1/push HTTP/1.1\r\nhost: queen\r\n";
    let known_length = format!("{head}content-length: {}\r\n\r\n", 60 * MIB);
    let chunked = format!("{head}transfer-encoding: chunked\r\n\r\n");
    let sending: Vec<_> = (0..STALLED_CLIENTS)
        .map(|n| {
            let head = if n % 2 == 0 { known_length.clone() } else { chunked.clone() };
            tokio::task::spawn_blocking(move || start_unfinished_push(http, &head, MESSAGE_BYTES))
        })
        .collect();
    let mut stalled = Vec::new();
    for stream in sending {
        stalled.push(stream.await.expect("a client"));
    }
    wait_for_metric(http, "queen_requests_refused_total", |refused| refused >= STALLED_CLIENTS / 2).await;
    assert!(metric(http, "queen_request_bytes_in_flight").await >= MESSAGE_BYTES);
    check_other_clients(http).await;
    let grown = take_peak(http).saturating_sub(before);
    assert!(grown < 2 * BUDGET, "{} MiB for a budget of {} MiB", grown / MIB, BUDGET / MIB);

    // A complete push is rejected, too, until the stalled clients have disconnected.
    let body = json!({"items": [{"queue": "uploads", "payload": "x".repeat(MESSAGE_BYTES)}]});
    let response = http.post("/api/v1/push", &body).await;
    assert_eq!(
        (response.expect(503)["code"].clone(), &response.headers["retry-after"]),
        (json!("no_room"), &"1".parse().unwrap())
    );
    drop(stalled);
    wait_for_metric(http, "queen_request_bytes_in_flight", |bytes| bytes == 0).await;
    http.post("/api/v1/push", &body).await.expect(201);
    assert_eq!(http.pop("uploads", "").await.len(), 1);
    http.signal(9);
}

#[tokio::test]
async fn batch_larger_than_its_share_of_the_budget_is_delivered_in_parts() {
    let http = sidecar_with(&[("QUEEN_ANSWER_BUDGET_BYTES", &(16 * MIB).to_string())]).await;
    http.sql()
        .await
        .execute(
            "SELECT queen.push_batch((SELECT json_agg(json_build_object('queue', 'many', 'payload', n || repeat('x', 1000000)))
                                        FROM generate_series(10, 39) n))",
            &[],
        )
        .await
        .unwrap();
    let mut next = 10;
    while next < 40 {
        let popped = http.pop("many", "batch=30&autoAck=true&subscriptionMode=all&consumerGroup=g").await;
        assert!((1..=6).contains(&popped.len()), "{} messages of a megabyte", popped.len());
        for message in popped {
            assert!(message["data"].as_str().unwrap().starts_with(&next.to_string()), "{next}");
            next += 1;
        }
    }
    assert_eq!(metric(&http, "queen_answers_refused_total").await, 0);
}

/// Pushes `count` messages of one megabyte.
async fn push_megabytes(http: &Sidecar, queue: &str, count: usize) {
    let push = "SELECT queen.push_batch((SELECT json_agg(json_build_object('queue', $1::text, 'payload', repeat('x', 1048576)))
                                           FROM generate_series(1, $2::int)))";
    http.sql().await.execute(push, &[&queue, &i32::try_from(count).unwrap()]).await.unwrap();
}

#[tokio::test]
async fn list_of_messages_omits_payloads_beyond_8_mib() {
    let http = sidecar_with(&[]).await;
    push_megabytes(&http, "q", 20).await;
    let listed = http.get("/api/v1/messages?queue=q&limit=20").await.expect(200);
    let available = |message: &&Value| message["payloadAvailable"] == true && message["payload"].is_string();
    let messages = listed["messages"].as_array().unwrap();
    assert_eq!((messages.len(), messages.iter().filter(available).count()), (20, 7));
}

// Each queue may add 8 MiB of payloads, and each payload is in the response twice.
#[tokio::test]
async fn list_of_messages_over_32_mib_is_rejected_before_it_is_loaded() {
    let http = sidecar_with(&[]).await;
    for queue in ["a", "b", "c", "d"] {
        http.configure(queue, &json!({"namespace": "large"})).await;
        push_megabytes(&http, queue, 7).await;
    }
    http.get("/api/v1/messages?namespace=large&limit=1").await.expect(200);
    let before = take_peak(&http);
    let responses = tokio::join!(
        http.get("/api/v1/messages?namespace=large&limit=60"),
        http.get("/api/v1/messages?namespace=large&limit=60"),
        http.get("/api/v1/messages?namespace=large&limit=60"),
    );
    for response in [responses.0, responses.1, responses.2] {
        let body = response.expect(400);
        assert_eq!(body["code"], "too_large");
        let error = body["error"].as_str().unwrap();
        assert!(error.contains("limit") && error.contains("33554432"), "{error}");
        let length: usize = error.split(' ').find_map(|word| word.parse().ok()).expect("the length of the response");
        assert!(length > 56 * MIB && length < 60 * MIB, "{error}");
    }
    let grown = take_peak(&http).saturating_sub(before);
    assert!(grown < 32 * MIB, "{} MiB", grown / MIB);
    let page = http.get("/api/v1/messages?namespace=large&limit=5").await;
    assert_eq!(page.expect(200)["messages"].as_array().unwrap().len(), 5);
    wait_for_metric(&http, "queen_answer_bytes_in_flight", |bytes| bytes == 0).await;
}

// The client cannot ask for less than one message.
#[tokio::test]
async fn single_message_is_returned_at_any_size() {
    let http = sidecar_with(&[("QUEEN_ANSWER_BUDGET_BYTES", &(16 * MIB).to_string())]).await;
    let push = format!("SELECT queen.push('q', to_jsonb(repeat('x', {})), transaction_id => 't')", 40 * MIB);
    http.sql().await.batch_execute(&push).await.unwrap();
    let listed = http.get("/api/v1/messages?queue=q").await.expect(200);
    assert_eq!(listed["messages"][0]["payloadAvailable"], false);
    let partition: String = {
        let sql = http.sql().await;
        sql.query_one("SELECT partition_id::text FROM queen.partitions WHERE queue = 'q'", &[]).await.unwrap().get(0)
    };
    let shown = http.get(&format!("/api/v1/messages/{partition}/t")).await;
    assert_eq!(shown.expect(200)["payload"].as_str().unwrap().len(), 40 * MIB);
}

fn list(element: &str, count: usize) -> String {
    format!("[{}]", vec![element; count].join(","))
}

#[tokio::test]
async fn lists_with_more_than_100_000_elements_are_rejected() {
    let http = sidecar_with(&[]).await;
    let many = |element: &str| list(element, 100_001);
    let push = format!("{{\"type\":\"push\",\"items\":{}}}", list("{\"queue\":\"q\",\"payload\":1}", 60_000));
    for (path, name, body) in [
        ("/api/v1/ack/batch", "acknowledgments", format!("{{\"acknowledgments\":{}}}", many("{}"))),
        ("/api/v1/push", "items", format!("{{\"items\":{}}}", many("{\"queue\":\"q\",\"payload\":1}"))),
        ("/api/v1/transaction", "operations", format!("{{\"operations\":{}}}", many("{\"type\":\"ack\"}"))),
        ("/api/v1/transaction", "operations", many("{\"type\":\"ack\"}")),
        ("/api/v1/transaction", "operations", format!("{{\"operations\":[{push},{push}]}}")),
        ("/api/v1/transaction", "requiredLeases", format!("{{\"operations\":[],\"requiredLeases\":{}}}", many("\"\""))),
        ("/api/v1/dlq/discard", "ids", format!("{{\"cause\":\"a\",\"note\":\"b\",\"ids\":{}}}", many("\"\""))),
        ("/api/v1/dlq/plans", "ids", format!("{{\"reason\":\"a\",\"remediation\":\"b\",\"ids\":{}}}", many("\"\""))),
        (
            "/api/v1/traces",
            "traceNames",
            format!("{{\"transactionId\":\"a\",\"partitionId\":\"b\",\"data\":1,\"traceNames\":{}}}", many("\"\"")),
        ),
    ] {
        let response = http.post_text(path, &body).await;
        let error = response.expect(400)["error"].as_str().unwrap().to_owned();
        assert_eq!(
            error,
            format!("bad body: {name} has more than 100000 elements; send them in several requests"),
            "{path}"
        );
    }
    // Lists in payloads may be longer.
    let item = format!("{{\"items\":[{{\"queue\":\"q\",\"payload\":{}}}]}}", many("0"));
    http.post_text("/api/v1/push", &item).await.expect(201);
}

#[tokio::test]
async fn parsing_a_body_needs_little_more_memory_than_its_text() {
    let http = sidecar_with(&[]).await;
    let zeros = list("0", 8 * MIB);
    let keys: String = (0..MIB).map(|n| format!("\"{n:06x}\":0,")).collect();
    let bodies = [
        ("/api/v1/ack/batch", format!("{{\"acknowledgments\":{}}}", list("{}", 5 * MIB))),
        ("/api/v1/push", format!("{{\"items\":{}}}", list("{}", 5 * MIB))),
        ("/api/v1/transaction", format!("{{\"operations\":{}}}", list("{}", 5 * MIB))),
        ("/api/v1/dlq/discard", format!("{{\"ids\":{}}}", list("\"\"", 5 * MIB))),
        ("/api/v1/dlq/discard", format!("{{{keys}\"ids\":[]}}")),
        ("/api/v1/configure", format!("{{\"queue\":\"a\",\"options\":{{\"x\":{zeros}}}}}")),
        ("/api/v1/system/maintenance", format!("{{\"enabled\":1,\"x\":{zeros}}}")),
    ];
    // Before measuring, send a body of the same length that is rejected only at its end.
    http.post_text("/api/v1/push", &format!("{{\"x\":\"{}\"", "x".repeat(16 * MIB))).await.expect(400);
    let before = take_peak(&http);
    for (path, body) in bodies {
        http.post_text(path, &body).await.expect(if path.ends_with("configure") { 413 } else { 400 });
        let grown = take_peak(&http).saturating_sub(before);
        assert!(grown < 64 * MIB, "{path}: {} MiB", grown / MIB);
    }
}

#[tokio::test]
async fn a_long_list_inside_a_member_needs_little_more_memory_than_its_text() {
    let zeros = list("0", 8 * MIB);
    for (path, body, status) in [
        ("/api/v1/ack/batch", format!(r#"{{"acknowledgments":[{{"retryPolicy":{zeros}}}]}}"#), 200),
        ("/api/v1/dlq/discard", format!(r#"{{"cause":"a","note":"b","ids":[{}]}}"#, list("null", 3 * MIB)), 400),
        ("/api/v1/transaction", format!(r#"{{"timers":{zeros}}}"#), 413),
    ] {
        let http = sidecar_with(&[]).await;
        let before = take_peak(&http);
        http.post_text(path, &body).await.expect(status);
        let grown = take_peak(&http).saturating_sub(before);
        // Parsed, these lists take 32 bytes for each element.
        assert!(grown < 6 * body.len(), "{path}: {} MiB", grown / MIB);
    }
}

// The HTTP library needs more than one byte of memory for each chunk.
#[tokio::test]
async fn body_in_tiny_chunks_needs_little_more_memory_than_its_text() {
    let http: &'static Sidecar = Box::leak(Box::new(sidecar_with(&[]).await));
    check_other_clients(http).await;
    let body = format!("{{\"items\":[{{\"queue\":\"tiny\",\"payload\":\"{}\"}}]}}", "x".repeat(MIB));
    http.post_text("/api/v1/push", &body).await.expect(201);
    let before = take_peak(http);
    let mut stream = raw::send(http, "POST /api/v1/push HTTP/1.1\r\nhost: queen\r\ntransfer-encoding: chunked\r\n\r\n");
    let sent = tokio::task::spawn_blocking(move || {
        let chunks: Vec<u8> = body.bytes().flat_map(|byte| [b'1', b'\r', b'\n', byte, b'\r', b'\n']).collect();
        stream.write_all(&chunks).and_then(|()| stream.write_all(b"0\r\n\r\n")).expect("a reader");
        stream
    });
    let (_stream, answered) = read_status(sent.await.unwrap()).await;
    assert_eq!(answered, 201);
    let grown = take_peak(http).saturating_sub(before);
    assert!(grown < 32 * MIB, "{} MiB", grown / MIB);
    http.signal(9);
}

#[tokio::test]
async fn costly_filters_and_long_searches_are_refused() {
    let http = sidecar_with(&[]).await;
    let nested = format!("{}7{}", "{\"a\":".repeat(4000), "}".repeat(4000));
    http.post_text("/api/v1/push", &format!("{{\"items\":[{{\"queue\":\"q\",\"payload\":{nested}}}]}}"))
        .await
        .expect(201);
    let file = "SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('q')";
    http.sql().await.batch_execute(file).await.unwrap();
    for route in ["messages?payloadChars=10&where", "dlq/list?payload"] {
        let get = async |path: &str| http.get(&format!("/api/v1/{route}={path}%3D%3D7")).await;
        let found = get("$.**").await;
        assert!(found.status == 200 && found.text.contains("\"transactionId\""), "{route}: {:.300}", found.text);
        for (path, problem) in [("$.**.**.**", "at most two **"), ("$.**.**[0,0,0,0]", "for one payload")] {
            let error = get(path).await.expect(400)["error"].to_string();
            assert!(error.contains(problem), "{route}: {error}");
        }
    }
    http.get(&format!("/api/v1/jobs/find?text={}", "x".repeat(1000))).await.expect(200);
    http.get(&format!("/api/v1/jobs/find?text={}", "x".repeat(1001))).await.expect(400);
}
