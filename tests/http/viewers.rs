//! With default options, secrets reach no read-only token, no metric, and no copy that a viewer makes.

use crate::cli::{DeadLetterDatabase, create_login};
use crate::dead_letters::{AUTHENTICATION, EVE, GRACE, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use queen_tests::tokens::SHOP;
use std::collections::BTreeSet;

/// The last three are `hunter2` in base64, in which a scheduled message is shown, at each alignment.
const SECRETS: [&str; 6] = ["hunter2", "sk_live_", "4111111111111111", "aHVudGVy", "h1bnRlcj", "odW50ZXIy"];

#[tokio::test]
async fn no_route_shows_a_secret_to_a_read_only_token() {
    let database = shared_cluster().fresh_database().await;
    let http = Sidecar::start_with(shared_cluster(), &database, &AUTHENTICATION);
    let sql = http.sql().await;
    for statement in include_str!("../security/viewers.sql").split(";\n") {
        sql.batch_execute(statement).await.unwrap();
    }
    let text = async |query: &str| -> String { sql.query_one(query, &[]).await.unwrap().get(0) };
    let record = text("SELECT id::text FROM queen.dlq()").await;
    let plan = text("SELECT plan_id::text FROM queen.replay_plans").await;
    let flow = text("SELECT flow_id::text FROM queen.flows").await;
    let document = http.get("/openapi.json").await.expect(200);
    let mut shown_to_writers = BTreeSet::new();
    for (key, search) in [("dead", ""), ("done", "&where=$&payload=$")] {
        let partition = text(&format!("SELECT partition_id::text FROM queen.messages('q', '{key}')")).await;
        let message_id = text(&format!("SELECT message_id::text FROM queen.messages('q', '{key}')")).await;
        for (path, methods) in document["paths"].as_object().unwrap() {
            if !["read-only", "public"].contains(&methods["get"]["x-level"].as_str().unwrap_or_default()) {
                continue;
            }
            let value = |part| match part {
                "{queue}" => "q",
                "{partitionId}" => &partition,
                "{transactionId}" => key,
                "{timerKey}" => "later",
                "{messageId}" => &message_id,
                "{group}" => "__QUEUE_MODE__",
                "{traceName}" | "{name}" => "n",
                "{flowId}" => &flow,
                "{id}" if path.starts_with("/api/v1/dlq/plans/") => &plan,
                "{id}" => &record,
                part => part,
            };
            let is_job = path.starts_with("/api/v1/job") && !path.contains("/matching");
            let more = if is_job { "&state=retrying&text=later".to_owned() } else { String::new() };
            let more = if path.ends_with("/key-history") { format!("&partition={key}") } else { more };
            let address = path.split('/').map(value).collect::<Vec<_>>().join("/");
            let url = format!("{address}?queue=q&id={key}&partitionId={partition}&offset=0{search}{more}");
            // The writer asks first, so that a cached answer would reach the reader.
            for token in [GRACE, EVE] {
                let request = http.request(Method::GET, &url).bearer_auth(token).header("cache-control", "max-age=60");
                let response = http.send(request).await;
                assert!(response.status == 200 || !path.starts_with("/api/"), "{url}: {}", response.text);
                if SECRETS.iter().any(|secret| response.text.contains(secret)) {
                    assert!(token == GRACE && path.starts_with("/api/"), "{url} shows a secret: {}", response.text);
                    shown_to_writers.insert(path.trim_start_matches("/api/v1/"));
                }
            }
        }
    }
    let routes = "dlq dlq/discard-requests dlq/events dlq/export dlq/failures dlq/list dlq/plans dlq/plans/{id} \
                  dlq/plans/{id}/repair dlq/{id} jobs/matching jobs/{queue}/{messageId} jobs/{queue}/{messageId}/result \
                  messages messages/life messages/tail messages/{partitionId}/{transactionId} \
                  resources/queues/{queue}/key-history timers/{queue}/{timerKey} traces/by-name/{traceName} \
                  traces/{partitionId}/{transactionId}";
    assert_eq!(Vec::from_iter(shown_to_writers).join(" "), routes);

    let done = text("SELECT message_id::text FROM queen.messages('q', 'done')").await;
    for (path, password) in [(format!("jobs/q/{done}/result"), "hunter2"), (format!("dlq/{record}"), "[REDACTED]")] {
        let response = request_as(&http, SHOP, Method::GET, &format!("/api/v1/{path}"), Value::Null).await;
        let expected = format!(r#""password":"{password}""#);
        assert!(
            response.text.replace(' ', "").contains(&expected),
            "a producer gets only results whole: {}",
            response.text
        );
    }

    let guess = "/api/v1/dlq/list?payload=$.card==4111111111111111&redacted=true";
    for (token, found) in [(EVE, 0), (GRACE, 1)] {
        let page = request_as(&http, token, Method::GET, guess, Value::Null).await.expect(200);
        assert_eq!(page["records"].as_array().unwrap().len(), found);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn masked_copies_are_counted_and_cannot_be_pushed() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let viewer = create_login(&["queen_viewer"]);
    db.run("postgres", &["push", "q"], br#"{"pin": 1} {"a": 1,"redaction":"masked"} {"pin": 2}"#).expect(0);
    for _ in 0..3 {
        let fail = "SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q')";
        shared_cluster().psql(&db.database, fail);
    }
    let tail = db.run(&viewer, &["tail", "q", "--payloads"], b"");
    assert!(tail.err.contains("not what was pushed: 2\n"), "{tail:?}");
    let export = db.queen(&viewer, &["export"]);
    assert!(export.err.contains("because the login is a viewer: 2\n"), "{export:?}");
    assert!(!db.queen("postgres", &["export"]).err.contains("masked"));

    let pushed = db.run("postgres", &["push", "copy"], tail.out.as_bytes());
    pushed.expect(2);
    assert!(pushed.err.starts_with(r#"queen: line 1: a value is "[REDACTED]""#), "{pushed:?}");
    let meant = db.run("postgres", &["push", "copy"], br#"{"pin": "\u005bREDACTED]"}"#);
    assert_eq!(meant.expect(0), "messages stored: 1\n");
    assert_eq!(
        shared_cluster().psql(&db.database, "SELECT payload ->> 'pin' FROM queen.messages('copy')").trim(),
        "[REDACTED]"
    );
}
