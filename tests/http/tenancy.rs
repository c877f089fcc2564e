//! Tenants, which a header selects, and tokens, whose role limits the requests.

use crate::{payloads_of, raw, shared_sidecar, sidecar_with, unique_queue};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Response, Sidecar, Value, json};
use std::time::Duration;
use tokio::task::JoinSet;

const TENANT_A: &str = "aaaaaaaa-0000-4000-8000-00000000000a";
pub const TENANT_B: &str = "bbbbbbbb-0000-4000-8000-00000000000b";

/// Starts a sidecar that reads the tenant from the header `x-queen-tenant`.
async fn start_with_tenants() -> Sidecar {
    let database = shared_cluster().fresh_database().await;
    shared_cluster().psql(&database, "GRANT SET ON PARAMETER queen.tenant TO queen_sidecar");
    let environment = [("QUEEN_TENANCY_HEADER", "1"), ("QUEEN_KV_TRUSTED_PROXY", "1")];
    Sidecar::start_with(shared_cluster(), &database, &environment)
}

pub async fn request_as(http: &Sidecar, tenant: &str, method: Method, path: &str, body: Option<Value>) -> Response {
    let request = http.request(method, path).header("x-queen-tenant", tenant.as_bytes());
    http.send(request.body(body.map_or(String::new(), |body| body.to_string()))).await
}

async fn push(http: &Sidecar, tenant: &str, payload: Value) {
    let body = json!({"items": [{"queue": "q", "payload": payload}]});
    request_as(http, tenant, Method::POST, "/api/v1/push", Some(body)).await.expect(201);
}

async fn pop(http: &Sidecar, tenant: &str) -> Vec<Value> {
    let response = request_as(http, tenant, Method::GET, "/api/v1/pop/queue/q", None).await;
    if response.status == 204 { Vec::new() } else { response.expect(200)["messages"].as_array().unwrap().clone() }
}

#[tokio::test]
async fn other_tenants_cannot_see_or_change_a_message() {
    let http = start_with_tenants().await;
    push(&http, TENANT_A, json!("a's")).await;
    assert_eq!(pop(&http, TENANT_B).await.len(), 0);
    assert_eq!(http.pop("q", "").await.len(), 0, "the default tenant does not see it, either");
    let message = pop(&http, TENANT_A).await[0].clone();

    let ack = json!({"transactionId": message["transactionId"], "partitionId": message["partitionId"], "leaseId": message["leaseId"]});
    let missing = json!({"transactionId": "x", "partitionId": "11111111-2222-7333-8444-555555555555"});
    let of_a = request_as(&http, TENANT_B, Method::POST, "/api/v1/ack", Some(ack.clone())).await.expect(200);
    let of_nobody = request_as(&http, TENANT_B, Method::POST, "/api/v1/ack", Some(missing)).await.expect(200);
    assert_eq!((&of_a[0]["success"], &of_a[0]["error"]), (&json!(false), &of_nobody[0]["error"]));
    let extend = format!("/api/v1/lease/{}/extend", message["leaseId"].as_str().unwrap());
    assert_eq!(request_as(&http, TENANT_B, Method::POST, &extend, None).await.expect(200)["renewed"], 0);
    let operations = json!({"operations": [{"type": "ack", "transactionId": message["transactionId"], "partitionId": message["partitionId"]}]});
    assert_eq!(
        request_as(&http, TENANT_B, Method::POST, "/api/v1/transaction", Some(operations)).await.expect(200)["success"],
        false
    );
    let address = format!(
        "/api/v1/messages/{}/{}",
        message["partitionId"].as_str().unwrap(),
        message["transactionId"].as_str().unwrap()
    );
    request_as(&http, TENANT_B, Method::GET, &address, None).await.expect(404);
    request_as(&http, TENANT_B, Method::DELETE, &address, None).await.expect(404);
    assert_eq!(
        request_as(&http, TENANT_B, Method::DELETE, "/api/v1/resources/queues/q", None).await.expect(200)["deleted"],
        true,
        "the pop of tenant TENANT_B has created a queue of its own"
    );

    request_as(&http, TENANT_A, Method::GET, &address, None).await.expect(200);
    assert_eq!(request_as(&http, TENANT_A, Method::POST, &extend, None).await.expect(200)["renewed"], 1);
    assert_eq!(
        request_as(&http, TENANT_A, Method::POST, "/api/v1/ack", Some(ack)).await.expect(200)[0]["success"],
        true
    );
}

#[tokio::test]
async fn waiting_pop_is_woken_only_by_its_own_tenant() {
    let http = start_with_tenants().await;
    let get = raw::get("/api/v1/pop/queue/q?wait=true&timeout=15000")
        .replace("host:", &format!("x-queen-tenant: {TENANT_B}\r\nconnection: close\r\nhost:"));
    let mut poll = raw::send(&http, &get);
    tokio::time::sleep(Duration::from_millis(200)).await;
    push(&http, TENANT_A, json!("a's")).await;
    http.push("q", &[json!("default's")]).await;
    assert_eq!(payloads_of(&pop(&http, TENANT_A).await), ["a's"], "the waiting pop did not claim it");
    push(&http, TENANT_B, json!("b's")).await;
    let response =
        tokio::task::spawn_blocking(move || raw::read_until_closed(&mut poll)).await.unwrap().expect("a response");
    assert!(response.starts_with("HTTP/1.1 200 ") && response.contains("\"b's\""), "{response}");
}

#[tokio::test]
async fn concurrent_pushes_of_several_tenants_stay_separate() {
    let http = start_with_tenants().await;
    let mut pushes = JoinSet::new();
    for n in 0..60 {
        let mut request = http.request(Method::POST, "/api/v1/push");
        if n % 3 > 0 {
            request = request.header("x-queen-tenant", [TENANT_A, TENANT_B][n % 3 - 1]);
        }
        let request = request.body(
            json!({"items": [{"queue": "q", "payload": n, "transactionId": "same"}, {"queue": "q", "payload": n}]})
                .to_string(),
        );
        pushes.spawn(async move { request.send().await.expect("a response").status().as_u16() });
    }
    assert!(pushes.join_all().await.iter().all(|status| *status == 201));
    for (kind, messages) in
        [(0, http.pop("q", "").await), (1, pop(&http, TENANT_A).await), (2, pop(&http, TENANT_B).await)]
    {
        assert_eq!(messages.len(), 21, "20 messages, and one with the transaction id that all pushes repeat");
        assert!(messages.iter().all(|message| message["data"].as_i64().unwrap() % 3 == kind));
    }
}

#[tokio::test]
async fn tenant_must_be_a_uuid_or_empty_for_the_default() {
    let http = start_with_tenants().await;
    for bad in ["x", "aaaaaaaa00004000800000000000000a", "{aaaaaaaa-0000-4000-8000-00000000000a}", "ü"] {
        let response = request_as(&http, bad, Method::GET, "/api/v1/pop/queue/q", None).await.expect(400);
        assert_eq!(response["error"], "invalid x-queen-tenant header (must be a UUID)", "{bad}");
    }
    push(&http, &TENANT_A.to_uppercase(), json!(1)).await;
    assert_eq!(payloads_of(&pop(&http, TENANT_A).await), [1]);
    push(&http, "", json!(2)).await;
    assert_eq!(payloads_of(&pop(&http, "00000000-0000-0000-0000-000000000001").await), [2]);
}

#[tokio::test]
async fn replay_plans_of_every_tenant_are_run() {
    let http = start_with_tenants().await;
    for tenant in ["", TENANT_A, TENANT_B] {
        push(&http, tenant, json!(1)).await;
        let path = "/api/v1/pop/queue/q?consumerGroup=g&subscriptionMode=all";
        let message = request_as(&http, tenant, Method::GET, path, None).await.expect(200)["messages"][0].clone();
        let ack = json!({"transactionId": message["transactionId"], "partitionId": message["partitionId"],
                         "leaseId": message["leaseId"], "consumerGroup": "g", "status": "dlq"});
        request_as(&http, tenant, Method::POST, "/api/v1/ack", Some(ack)).await.expect(200);
    }
    for tenant in ["", TENANT_A, TENANT_B] {
        let plan = json!({"reason": "r", "remediation": "c", "filter": {"queue": "q"}});
        let plan = request_as(&http, tenant, Method::POST, "/api/v1/dlq/plans", Some(plan)).await.expect(201);
        let path = format!("/api/v1/dlq/plans/{}", plan["planId"].as_str().unwrap());
        request_as(&http, tenant, Method::POST, &format!("{path}/run"), None).await.expect(200);
        let mut state = Value::Null;
        for _ in 0..600 {
            state = request_as(&http, tenant, Method::GET, &path, None).await.expect(200)["state"].clone();
            if state == "done" {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(state, "done", "tenant {tenant:?}\n{}", http.log());
    }
}

#[tokio::test]
async fn other_tenants_cannot_list_replay_or_delete_a_dead_letter() {
    let http = start_with_tenants().await;
    let of_a = async |method, path: &str, body| request_as(&http, TENANT_A, method, path, body).await.expect(200);
    let of_b = async |method, path: &str| request_as(&http, TENANT_B, method, path, None).await;
    push(&http, TENANT_A, json!(1)).await;
    let mut ack = pop(&http, TENANT_A).await[0].clone();
    ack["status"] = json!("dlq");
    of_a(Method::POST, "/api/v1/ack", Some(ack)).await;
    let listed = of_a(Method::GET, "/api/v1/dlq", None).await;
    let [id, partition, transaction] =
        ["id", "partitionId", "transactionId"].map(|key| listed["messages"][0][key].as_str().unwrap());

    let address = format!("/api/v1/messages/{partition}/{transaction}");
    of_b(Method::GET, &address).await.expect(404);
    of_b(Method::DELETE, &address).await.expect(404);
    of_b(Method::POST, &format!("{address}/retry")).await.expect(404);
    assert_eq!(of_b(Method::POST, &format!("/api/v1/dlq/{id}/replay")).await.expect(404)["result"], "gone");
    assert_eq!(of_b(Method::GET, "/api/v1/dlq").await.expect(200)["total"], 0);
    assert_eq!(of_b(Method::DELETE, "/api/v1/dlq?queue=q").await.expect(200)["deleted"], 0);
    assert_eq!(of_a(Method::GET, "/api/v1/dlq", None).await, listed);
}

#[tokio::test]
async fn tenant_header_is_ignored_without_its_setting() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for tenant in [TENANT_B, "nonsense"] {
        let path = format!("/api/v1/pop/queue/{q}?consumerGroup={}&subscriptionMode=all", &tenant[..3]);
        request_as(http, tenant, Method::GET, &path, None).await.expect(200);
    }
}

// These tokens are signed with the secret of `AUTHENTICATION`, and never expire.
const ADMIN: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhZGEiLCJyb2xlIjoiYWRtaW4ifQ.m2sSDpBCz6k54T6E7X4tymL2vSW0YmFaExXZhHZdwEQ";
const READER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJldmUiLCJyb2xlIjoicmVhZC1vbmx5In0.uUW2Wbmj8yD2llbQl49kKnqI1M_sk0VG1ncFVuMFCMc";
const WRITER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJib2IiLCJyb2xlIjoid3JpdGUtb25seSJ9.gUzYD3EzzEZs4C_CZoU6spBAboqcU-ysZkhvgWZmn40";

#[tokio::test]
async fn token_sets_the_producer_of_messages_and_limits_requests_by_role() {
    let http = sidecar_with(&queen_tests::tokens::AUTHENTICATION).await;
    let request_as = async |token: Option<&str>, method: Method, path: &str, body: Value| {
        let request = http.request(method, path).body(body.to_string());
        let request = match token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        };
        http.send(request).await
    };
    let items = json!({"items": [{"queue": "q", "payload": 1, "producerSub": "mallory"}]});
    let refused = request_as(None, Method::POST, "/api/v1/push", items.clone()).await.expect(401);
    assert_eq!(refused["error"], "Authentication required");
    let forged = format!("{}x", &WRITER[..WRITER.len() - 1]);
    assert_eq!(
        request_as(Some(&forged), Method::POST, "/api/v1/push", items.clone()).await.expect(401)["error"],
        "Invalid token signature"
    );
    assert_eq!(
        request_as(Some(READER), Method::POST, "/api/v1/push", items.clone()).await.expect(403)["error"],
        "Insufficient permissions"
    );
    request_as(Some(WRITER), Method::POST, "/api/v1/push", items).await.expect(201);
    let operations = json!({"operations": [{"type": "push", "queue": "q", "payload": 2}]});
    request_as(Some(WRITER), Method::POST, "/api/v1/transaction", operations.clone()).await.expect(403);
    request_as(Some(ADMIN), Method::POST, "/api/v1/transaction", operations).await.expect(200);
    request_as(Some(WRITER), Method::GET, "/api/v1/pop/queue/q", Value::Null).await.expect(403);
    let popped = request_as(Some(ADMIN), Method::GET, "/api/v1/pop/queue/q", Value::Null).await.expect(200);
    let producers: Vec<&Value> = popped["messages"].as_array().unwrap().iter().map(|m| &m["producerSub"]).collect();
    assert_eq!(producers, ["bob", "ada"]);
    request_as(Some(READER), Method::GET, "/api/v1/resources/queues", Value::Null).await.expect(200);
    request_as(Some(READER), Method::DELETE, "/api/v1/dlq?queue=q", Value::Null).await.expect(403);
    assert_eq!(http.get("/health").await.status, 200, "health checks need no token");
    assert!(!http.log().contains(&WRITER[40..]), "tokens are not logged");
}

#[tokio::test]
async fn list_is_shared_only_on_request_and_only_with_the_same_tenant_and_redaction() {
    let http = start_with_tenants().await;
    let count = async |tenant: &str, redacted: bool, cache_control: &str| {
        let request = http.request(Method::GET, &format!("/api/v1/messages?queue=q&redacted={redacted}"));
        let request = request.header("x-queen-tenant", tenant.as_bytes()).header("cache-control", cache_control);
        http.send(request).await.expect(200)["messages"].as_array().unwrap().len()
    };
    push(&http, TENANT_A, json!(1)).await;
    assert_eq!(count(TENANT_A, false, "max-age=60").await, 1);
    push(&http, TENANT_A, json!(2)).await;
    assert_eq!(count(TENANT_A, false, "max-age=60").await, 1, "the result is shared");
    assert_eq!(count(TENANT_B, false, "max-age=60").await, 0);
    assert_eq!(count(TENANT_A, true, "max-age=60").await, 2);
    assert_eq!(count(TENANT_A, false, "no-cache").await, 2);
    assert_eq!(count(TENANT_A, false, "max-age=0").await, 2);
}
