//! `POST /api/v1/lease/{leaseId}/extend`, and how long leases are.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};

/// Pushes a message into a new queue and pops it. Returns the queue and the message.
async fn push_and_pop(http: &Sidecar, params: &str) -> (String, Value) {
    let q = unique_queue();
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, params).await;
    (q, popped[0].clone())
}

/// Returns in how many seconds the lease expires, according to the database.
async fn seconds_left(http: &Sidecar, lease: &str) -> f64 {
    let sql = "SELECT extract(epoch FROM max(expires_at) - clock_timestamp())::float8 FROM queen.cursor \
               WHERE lease_id = $1::text::uuid";
    http.sql().await.query_one(sql, &[&lease]).await.expect("a lease").get(0)
}

#[tokio::test]
async fn lease_is_extended_by_sixty_seconds_if_the_body_has_no_valid_seconds() {
    // The sidecar's listener would let a stopped clock run, so the lease is as long as the test allows.
    let http = shared_sidecar();
    for body in ["", " ", "{}", "null", "{\"seconds\":null}", "{\"seconds\":\"x\"}", "not json", "[]"] {
        let (_, message) = push_and_pop(http, "leaseSeconds=29").await;
        let lease = message["leaseId"].as_str().unwrap();
        let response = http.post_text(&format!("/api/v1/lease/{lease}/extend"), body).await.expect(200);
        assert_eq!((&response["success"], &response["renewed"]), (&json!(true), &json!(1)), "{body}");
        assert_eq!(response["leaseId"], lease);
        let left = seconds_left(http, lease).await;
        assert!((30.0..=60.0).contains(&left), "{body}: {left}");
    }
    let (_, message) = push_and_pop(http, "leaseSeconds=29").await;
    let path = format!("/api/v1/lease/{}/extend", message["leaseId"].as_str().unwrap());
    assert_eq!(http.send(http.request(Method::POST, &path)).await.expect(200)["success"], true, "no body at all");
}

#[tokio::test]
async fn extending_a_lease_returns_its_new_end_and_never_shortens_it() {
    let http = shared_sidecar();
    let (_, message) = push_and_pop(http, "leaseSeconds=500").await;
    let lease = message["leaseId"].as_str().unwrap();
    let path = format!("/api/v1/lease/{lease}/extend");
    let before = seconds_left(http, lease).await;
    let response = http.post(&path, &json!({"seconds": 5})).await.expect(200);
    assert!(seconds_left(http, lease).await > before - 60.0, "not shortened");
    let text = response["newExpiresAt"].as_str().unwrap();
    assert!(text.ends_with('Z') && text.len() == "2026-07-30T12:34:56.000000Z".len(), "{text}");
    assert_eq!(
        (&response["expiresAt"], &response["lease_expires_at"]),
        (&response["newExpiresAt"], &response["newExpiresAt"])
    );
    http.post(&path, &json!({"seconds": 3000})).await.expect(200);
    assert!(seconds_left(http, lease).await > 2000.0);
    // Values below one second count as one second, and values above the limit as the limit.
    for seconds in ["0", "-5", "99999999999"] {
        let response = http.post_text(&path, &format!("{{\"seconds\":{seconds}}}")).await.expect(200);
        assert_eq!(response["success"], true, "{seconds}");
    }
    assert!(seconds_left(http, lease).await <= 604_800.0);
}

#[tokio::test]
async fn lease_is_extended_in_all_its_partitions() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<_> = (0..3).map(|n| json!({"queue": q, "partition": n.to_string(), "payload": n})).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let popped = http.pop(&q, "partitions=3").await;
    let path = format!("/api/v1/lease/{}/extend", popped[0]["leaseId"].as_str().unwrap());
    assert_eq!(http.post(&path, &json!({})).await.expect(200)["renewed"], 3);
    http.ack(&popped[0], "completed").await;
    assert_eq!(http.post(&path, &json!({})).await.expect(200)["renewed"], 2);
}

#[tokio::test]
async fn expired_and_released_leases_are_not_extended() {
    let http = shared_sidecar();
    let (q, message) = push_and_pop(http, "").await;
    let path = format!("/api/v1/lease/{}/extend", message["leaseId"].as_str().unwrap());
    http.expire_lease(&message["leaseId"]).await;
    let response = http.post(&path, &json!({})).await.expect(200);
    assert_eq!((&response["success"], &response["newExpiresAt"]), (&json!(false), &Value::Null));
    assert_eq!(payloads_of(&http.pop(&q, "").await), [1]);
    let (_, message) = push_and_pop(http, "").await;
    let path = format!("/api/v1/lease/{}/extend", message["leaseId"].as_str().unwrap());
    http.ack(&message, "completed").await;
    assert_eq!(http.post(&path, &json!({})).await.expect(200)["success"], false);
}

#[tokio::test]
async fn lease_time_is_set_by_the_pop_or_else_by_the_queue() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.configure(&q, &json!({"leaseTime": 1000})).await;
    for (params, seconds) in
        [("", 1000.0), ("leaseSeconds=0", 1000.0), ("leaseSeconds=-1", 1000.0), ("leaseSeconds=30", 30.0)]
    {
        http.push(&q, &[json!(1)]).await;
        let popped = http.pop(&q, params).await;
        let left = seconds_left(http, popped[0]["leaseId"].as_str().unwrap()).await;
        assert!(left <= seconds && left > seconds - 25.0, "{params}: {left}");
        http.ack(&popped[0], "completed").await;
    }
}

#[tokio::test]
async fn pops_and_extensions_can_lease_for_seven_days() {
    let http = shared_sidecar();
    let (_, message) = push_and_pop(http, "leaseSeconds=604800").await;
    assert!(seconds_left(http, message["leaseId"].as_str().unwrap()).await > 600_000.0);
    let (_, message) = push_and_pop(http, "").await;
    let lease = message["leaseId"].as_str().unwrap();
    http.post(&format!("/api/v1/lease/{lease}/extend"), &json!({"seconds": 604_800})).await.expect(200);
    assert!(seconds_left(http, lease).await > 600_000.0);
}
