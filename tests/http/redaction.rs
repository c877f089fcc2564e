//! Clients that may only read never see the payloads of a queue with encrypted dead letters.

use crate::dead_letters::{AUTHENTICATION, EVE, GRACE, file_dead_letter, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::collections::BTreeSet;

const SECRET: &str = "hidden-card";
/// The payload `{"card":"hidden-card"}` in base64, as in requests and responses for scheduled messages.
const PAYLOAD_IN_BASE64: &str = "eyJjYXJkIjoiaGlkZGVuLWNhcmQifQ==";

/// Queue `q` has a stored message, a scheduled message, and the dead letter of a message that retention has removed.
/// Queue `q.dead` has a copy of the removed message.
async fn sidecar_with_messages() -> Sidecar {
    let database = shared_cluster().fresh_database().await;
    let keys = "one:0101010101010101010101010101010101010101010101010101010101010101";
    // Set before the sidecar connects, because it applies only to new sessions.
    shared_cluster().psql(&database, &format!("ALTER DATABASE {database} SET queen.encryption_keys = '{keys}'"));
    // Automatic maintenance would remove the emptied partition, at a time that the test does not choose.
    shared_cluster().psql(&database, &format!("ALTER DATABASE {database} SET queen.automatic_maintenance = off"));
    let http = Sidecar::start_with(shared_cluster(), &database, &AUTHENTICATION);
    let sql = http.sql().await;
    let push = format!("SELECT queen.push('q', '{{\"card\": \"{SECRET}\"}}'");
    sql.batch_execute(&format!(
        "SELECT queen.configure('q', '{{\"encryptionEnabled\": true, \"deadLetterPayload\": \"encrypt\",
                                        \"deadLetterTo\": \".dead\", \"maxWaitTimeSeconds\": 600}}');
         {push}, partition => 'old', transaction_id => 'removed')"
    ))
    .await
    .unwrap();
    file_dead_letter(&sql, "q").await;
    let age = "UPDATE queen.segment s SET created_at = s.created_at - interval '1 hour'
                 FROM queen.partition p JOIN queen.queue q USING (qid) WHERE p.pid = s.pid AND q.name = 'q'";
    sql.batch_execute(age).await.unwrap();
    while !sql.query("SELECT FROM queen.messages('q')", &[]).await.unwrap().is_empty() {
        sql.batch_execute("SELECT queen.maintain()").await.unwrap();
    }
    sql.batch_execute(&format!(
        "{push}, transaction_id => 'stored');
         SELECT queen.record_trace(partition_id, 'stored', '1', trace_names => '{{n}}') FROM queen.messages('q');
         SELECT queen.dlq_plan('down', 'change 1', ARRAY[id], repair => '{{\"card\": \"{SECRET}\", \"n\": 1}}') FROM queen.dlq()"
    ))
    .await
    .unwrap();
    let schedule = json!({"operations": [{
        "op": "schedule", "queue": "q", "timerKey": "later", "delayMs": 3_600_000, "txn": "t", "payload": PAYLOAD_IN_BASE64,
    }]});
    request_as(&http, GRACE, Method::POST, "/api/v1/timers", schedule).await.expect(200);
    http
}

#[tokio::test]
async fn no_route_shows_encrypted_payloads_to_read_only_tokens() {
    let http = sidecar_with_messages().await;
    let sql = http.sql().await;
    let text = async |query: &str| -> String { sql.query_one(query, &[]).await.unwrap().get(0) };
    let address = async |list: &str| {
        let address = text(&format!("SELECT partition_id || '/' || transaction_id FROM {list}")).await;
        address.split_once('/').map(|(partition, id)| (partition.to_owned(), id.to_owned())).unwrap()
    };
    let record = text("SELECT id::text FROM queen.dlq()").await;
    let plan = text("SELECT plan_id::text FROM queen.replay_plans").await;
    let flow = text(&format!("SELECT queen.open_flow('q', '{{\"card\": \"{SECRET}\"}}')::text")).await;
    let scene = format!(
        "SELECT queen.schedule(queue, 'n', '0 0 29 2 *', '{{\"card\": \"{SECRET}\"}}') FROM queen.queues;
         SELECT queen.ack_with_result(lease_id, transaction_id, '{{\"card\": \"{SECRET}\"}}') FROM queen.pop('q', 'g')"
    );
    sql.batch_execute(&scene).await.unwrap();
    let document = http.get("/openapi.json").await.expect(200);
    let mut shown_to_others = BTreeSet::new();
    for (queue, (partition, transaction_id), search) in [
        ("q", address("queen.messages('q')").await, ""),
        ("q", address("queen.dlq()").await, "&where=$&payload=$"),
        ("q.dead", address("queen.messages('q.dead')").await, ""),
    ] {
        let query =
            format!("queue={queue}&id={transaction_id}&partitionId={partition}&offset=0&redacted=false{search}");
        let message_id = text(&format!("SELECT message_id::text FROM queen.messages('{queue}')")).await;
        let key = text(&format!("SELECT '&partition=' || partition FROM queen.messages('{queue}')")).await;
        for (path, methods) in document["paths"].as_object().unwrap() {
            let value = |part| match part {
                "{queue}" => queue,
                "{partitionId}" => &partition,
                "{transactionId}" => &transaction_id,
                "{timerKey}" => "later",
                "{messageId}" => &message_id,
                "{group}" => "g",
                "{traceName}" | "{name}" => "n",
                "{flowId}" => &flow,
                "{id}" if path.starts_with("/api/v1/dlq/plans/") => &plan,
                "{id}" => &record,
                part => part,
            };
            let is_job = path.starts_with("/api/v1/job") && !path.contains("/matching");
            let more = if is_job { "&state=scheduled&text=later&consumerGroup=g&group=g" } else { "" };
            let more = if path.ends_with("/key-history") { &key } else { more };
            let url = format!("{}?{query}{more}", path.split('/').map(value).collect::<Vec<_>>().join("/"));
            for (method, operation) in methods.as_object().unwrap() {
                if operation["x-level"] != "read-only" {
                    continue;
                }
                // This test sends no bodies, so a new route with a body needs its own request here.
                let method: Method = method.to_ascii_uppercase().parse().unwrap();
                for token in [EVE, GRACE] {
                    let response = request_as(&http, token, method.clone(), &url, Value::Null).await;
                    assert_eq!(response.status, 200, "{method} {url}: {}", response.text);
                    if response.text.contains(SECRET) || response.text.contains(PAYLOAD_IN_BASE64) {
                        assert_eq!(token, GRACE, "{method} {url} shows the payload: {}", response.text);
                        shown_to_others.insert(path.as_str());
                    }
                }
            }
        }
    }
    let routes_with_payloads = [
        "/api/v1/dlq",
        "/api/v1/dlq/export",
        "/api/v1/dlq/list",
        "/api/v1/dlq/plans/{id}/repair",
        "/api/v1/dlq/{id}",
        "/api/v1/jobs/matching",
        "/api/v1/jobs/{queue}/{messageId}",
        "/api/v1/jobs/{queue}/{messageId}/result",
        "/api/v1/messages",
        "/api/v1/messages/life",
        "/api/v1/messages/tail",
        "/api/v1/messages/{partitionId}/{transactionId}",
        "/api/v1/resources/queues/{queue}/key-history",
        "/api/v1/timers/{queue}/{timerKey}",
    ];
    assert_eq!(Vec::from_iter(shown_to_others), routes_with_payloads);
}

#[tokio::test]
async fn a_dead_letter_is_revealed_only_to_writers_and_with_an_entry_in_the_audit_log() {
    let http = sidecar_with_messages().await;
    let sql = http.sql().await;
    let text = async |query: &str| -> String { sql.query_one(query, &[]).await.unwrap().get(0) };
    let reveal = async |token, queue: &str| {
        let id = text(&format!("SELECT id::text FROM queen.dlq('{queue}')")).await;
        request_as(&http, token, Method::POST, &format!("/api/v1/dlq/{id}/reveal"), Value::Null).await
    };
    let redacting = format!(
        r#"SELECT queen.configure('r', '{{"deadLetterPayload": "redact"}}'); SELECT queen.push('r', '{{"card": "{SECRET}"}}')"#
    );
    sql.batch_execute(&redacting).await.unwrap();
    file_dead_letter(&sql, "r").await;
    // In q, only the dead letter has the payload, and in r only the message.
    for queue in ["q", "r"] {
        reveal(EVE, queue).await.expect(403);
        assert_eq!(reveal(GRACE, queue).await.expect(200), json!({"payload": {"card": SECRET}}));
    }
    sql.batch_execute("DELETE FROM queen.segment").await.unwrap();
    reveal(GRACE, "r").await.expect(404);
    let events = "SELECT string_agg(actor || ' ' || queue, ', ' ORDER BY seq) FROM queen.dlq_events() WHERE action = 'payload_revealed'";
    assert_eq!(text(events).await, "grace q, grace r");
}
