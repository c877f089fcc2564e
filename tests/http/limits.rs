//! Priorities and the rate limit over HTTP.

use crate::memory_limits::metric;
use crate::{payloads_of, sidecar};
use queen_tests::sidecar::json;
use std::time::{Duration, Instant};

#[tokio::test]
async fn long_polls_get_priorities_in_order_and_sleep_at_the_rate_limit() {
    let http = sidecar().await;
    http.configure("q", &json!({"rateLimit": 1})).await;
    let items =
        ["__LOW__", "Default", "__URGENT__"].map(|name| json!({"queue": "q", "partition": name, "payload": name}));
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let began = Instant::now();
    for expected in ["__URGENT__", "Default", "__LOW__"] {
        assert_eq!(payloads_of(&http.pop("q", "wait=true&timeout=30000&batch=9&autoAck=true").await), [expected]);
    }
    assert!(began.elapsed() >= Duration::from_secs(2));
    let calls = metric(&http, "queen_pop_wildcard_total").await;
    assert!((3..=8).contains(&calls), "{calls} pops");

    let refused =
        http.post("/api/v1/configure", &json!({"queue": "q", "options": {"rateLimit": -1}})).await.expect(400);
    assert!(refused.to_string().contains("rateLimit cannot be -1"), "{refused}");
}
