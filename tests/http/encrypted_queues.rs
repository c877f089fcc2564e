//! No request stores the payload of an encrypted queue as plain text, except Queen MQ's replay to a plain queue.

use crate::maintenance::set_push_maintenance;
use crate::tenancy::{TENANT_B, request_as};
use crate::{payloads_of, sidecar};
use queen_tests::sidecar::{Method, Response, Sidecar, json};
use queen_tests::{SUPERUSER, alter_database, shared_cluster};
use std::time::Duration;

const ENCRYPT: &str = r#"SELECT queen.configure('secret', '{"encryptionEnabled": true}')"#;
const NO_DATABASE: (&str, &str) = ("DATABASE_URL", "host=/nonexistent user=nobody");

/// Returns a database with a key, and with the encrypted queue `secret`.
async fn database() -> String {
    let database = shared_cluster().fresh_database().await;
    let key = format!("k:{}", "1".repeat(64));
    shared_cluster().psql(SUPERUSER, &alter_database(&database, &[("queen.encryption_keys", &key)]));
    shared_cluster().psql(&database, ENCRYPT);
    database
}

async fn push(http: &Sidecar, queues: &[&str]) -> Response {
    let items = Vec::from_iter(queues.iter().map(|queue| json!({"queue": queue, "payload": queues.len()})));
    http.post("/api/v1/push", &json!({"items": items})).await
}

#[tokio::test]
async fn a_request_with_an_item_for_an_encrypted_queue_is_refused_whole_during_maintenance() {
    let http = Sidecar::start(shared_cluster(), &database().await);
    set_push_maintenance(&http, true).await;
    assert_eq!(push(&http, &["plain", "secret"]).await.expect(503)["code"], "encrypted_queue");
    assert_eq!(push(&http, &["plain"]).await.expect(201)[0]["status"], "buffered");
    set_push_maintenance(&http, false).await;
    assert_eq!(payloads_of(&http.pop("plain", "wait=true&timeout=60000").await), [1]);
    while http.get("/api/v1/status/buffers").await.expect(200)["pending"] != 0 {}
    assert_eq!(push(&http, &["secret"]).await.expect(201)[0]["status"], "queued");
}

#[tokio::test]
async fn the_sidecar_asks_for_encrypted_queues_when_maintenance_begins_and_while_it_lasts() {
    let http = sidecar().await;
    set_push_maintenance(&http, true).await;
    push(&http, &["plain"]).await.expect(201);
    http.sql().await.batch_execute(&ENCRYPT.replace("secret", "meanwhile")).await.unwrap();
    let refused = async {
        while push(&http, &["meanwhile"]).await.status != 503 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), refused).await.expect("the sidecar notices the option");
    http.configure("through-this-sidecar", &json!({"encryptionEnabled": true})).await;
    push(&http, &["through-this-sidecar"]).await.expect(503);

    let http = sidecar().await;
    set_push_maintenance(&http, true).await;
    set_push_maintenance(&http, false).await;
    http.sql().await.batch_execute(ENCRYPT).await.unwrap();
    set_push_maintenance(&http, true).await;
    push(&http, &["secret"]).await.expect(503);
}

#[tokio::test]
async fn a_sidecar_that_restarts_without_a_database_remembers_the_encrypted_queues() {
    let database = database().await;
    let folder = std::env::temp_dir().join(format!("queen-http-encrypted-{}", std::process::id()));
    let buffer = ("FILE_BUFFER_DIR", folder.to_str().unwrap());
    set_push_maintenance(&Sidecar::start_with(shared_cluster(), &database, &[buffer]), true).await;
    let http = Sidecar::start_with(shared_cluster(), &database, &[buffer, NO_DATABASE]);
    assert_eq!(push(&http, &["secret"]).await.expect(503)["code"], "encrypted_queue");
    assert_eq!(push(&http, &["plain"]).await.expect(201)[0]["status"], "buffered");
    drop(http);
    _ = std::fs::remove_dir_all(&folder);
}

#[tokio::test]
async fn a_sidecar_that_has_never_reached_the_database_buffers_nothing() {
    let http = Sidecar::start_with(shared_cluster(), "none", &[NO_DATABASE]);
    set_push_maintenance(&http, true).await;
    assert_eq!(push(&http, &["plain"]).await.expect(503)["code"], "encryption_unknown");
}

#[tokio::test]
async fn each_tenant_has_its_own_encrypted_queues() {
    let database = database().await;
    let of_tenant = ENCRYPT.replace("secret", "theirs");
    let setup =
        format!("GRANT SET ON PARAMETER queen.tenant TO queen_sidecar; SET queen.tenant = '{TENANT_B}'; {of_tenant}");
    shared_cluster().psql(&database, &setup);
    let environment = [("QUEEN_TENANCY_HEADER", "1"), ("QUEEN_KV_TRUSTED_PROXY", "1")];
    let http = Sidecar::start_with(shared_cluster(), &database, &environment);
    set_push_maintenance(&http, true).await;
    for (queue, of_default, of_other) in [("secret", 503, 201), ("theirs", 201, 503)] {
        push(&http, &[queue]).await.expect(of_default);
        let body = json!({"items": [{"queue": queue, "payload": 1}]});
        request_as(&http, TENANT_B, Method::POST, "/api/v1/push", Some(body)).await.expect(of_other);
    }
}

#[tokio::test]
async fn only_the_route_of_queen_mq_replays_an_encrypted_payload_to_a_plain_queue() {
    let http = Sidecar::start(shared_cluster(), &database().await);
    http.configure("plain", &json!({})).await;
    for (queue, is_encrypted) in [("plain", false), ("new", true)] {
        http.push("secret", &[json!(1)]).await;
        http.ack(&http.pop("secret", "").await[0], "dlq").await;
        let id = http.get("/api/v1/dlq?queue=secret").await.expect(200)["messages"][0]["id"].clone();
        let path = format!("/api/v1/dlq/{}", id.as_str().unwrap());
        let repair = json!({"payload": 2, "reason": "typo", "queue": "plain"});
        let refusal = http.post(&format!("{path}/repair"), &repair).await.expect(400);
        assert!(refusal["error"].as_str().unwrap().contains("lacks encryptionEnabled"), "{refusal}");
        http.post(&format!("{path}/replay"), &json!({"queue": queue})).await.expect(200);
        let stored = "SELECT stored_encrypted FROM queen.messages($1)";
        assert_eq!(http.sql().await.query_one(stored, &[&queue]).await.unwrap().get::<_, bool>(0), is_encrypted);
    }
}
