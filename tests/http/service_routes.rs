//! Each route of the OpenAPI document, with the tokens of services.

use crate::service_tokens::{OTHER_GROUP, OTHER_QUEUE, OWNER, Services};
use queen_tests::sidecar::{Response, Value, json};

/// A digest of the rows of all tables. `xmin` also shows an update that changes no value.
const STATE: &str = "
    SELECT string_agg(relname || ' ' || md5(query_to_xml(format('SELECT xmin::text, t::text FROM %s t ORDER BY 2', oid::regclass),
                                                         false, false, '')::text), E'\\n' ORDER BY relname)
      FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r'";

const OTHERS_MANAGE: &str =
    "SELECT queen.grant('manage', 'mail', 'token_mail'), queen.grant('manage', 'shop.*', 'token_audit', 'audit')";

/// A request for a new queue, which has a leased message, a waiting one, a dead letter, a timer, a schedule and a flow.
struct Case {
    /// `<queue>` stands for the queue's name.
    query: &'static str,
    body: Value,
    /// A part of the answer that shows that the request has found its object.
    proof: &'static str,
}

fn cases(operation: &str, ids: &Value) -> Vec<Case> {
    let get = |query, proof| vec![Case { query, body: Value::Null, proof }];
    let post = |body, proof| vec![Case { query: "", body, proof }];
    let (queue, success) = (&ids["queue"], r#""success":true"#);
    let items = json!([{"queue": queue, "payload": 1}]);
    let ack = json!({
        "type": "ack", "transactionId": "first", "partitionId": ids["partitionId"], "leaseId": ids["leaseId"],
        "consumerGroup": "billing", "status": "completed",
    });
    let timer = json!({"op": "schedule", "queue": queue, "timerKey": "new", "delayMs": 3_600_000, "txn": "t", "payload": "MQ=="});
    let (own, filter) = ("queue=<queue>&consumerGroup=billing", json!({"queue": queue, "consumerGroup": "billing"}));
    match operation {
        "push" => post(json!({"items": items}), "queued"),
        "popQueue" | "popPartition" | "popMatching" => {
            let queries = ["consumerGroup=billing", "consumerGroup=billing&wait=true&timeout=300&autoAck=true"];
            queries.into_iter().flat_map(|query| get(query, "secret")).collect()
        }
        "ack" => post(ack, success),
        "ackBatch" => post(json!({"consumerGroup": "billing", "acknowledgments": [ack]}), success),
        "extendLease" => post(json!({"seconds": 7200}), success),
        "setProgress" => post(json!({"transactionId": "first", "progress": 1}), success),
        "recordTrace" => post(
            json!({"transactionId": "first", "partitionId": ids["partitionId"], "consumerGroup": "billing", "data": 1}),
            success,
        ),
        "transaction" => {
            let operations = [json!({"type": "push", "items": items}), ack];
            operations.into_iter().flat_map(|one| post(json!({"operations": [one]}), success)).collect()
        }
        "applyTimers" => post(json!({"operations": [timer]}), "scheduled"),
        "cancelTimer" | "cancelJob" | "cancelFlow" => get("", "cancelled"),
        "declareSchedule" => post(json!({"cron": "0 1 29 2 *", "payload": 2}), r#""changed""#),
        "removeSchedule" => get("", r#""removed":true"#),
        "getJobState" | "getJobResult" => get("consumerGroup=billing", "scheduled"),
        "getFlow" => get("", r#""state":"open""#),
        "queueDepth" => get("group=billing", r#""processing":1"#),
        "configure" => post(json!({"queue": queue, "options": {"leaseTime": 77}}), r#""leaseTime":77"#),
        "pauseGroup" | "resumeGroup" => get("", "changed"),
        "deleteGroupOfQueue" => get("", success),
        "seek" | "seekPartition" => {
            let preview = post(json!({"timestamp": "2020-01-01T00:00:00Z", "dryRun": true}), "again");
            preview.into_iter().chain(post(json!({"toEnd": true}), success)).collect()
        }
        "listMatchingJobs" | "listDeadLetters" => get(own, "secret"),
        "listDeadLetterEvidence" => {
            let queries = [own, "queue=<queue>&consumerGroup=billing&partition=dead"];
            queries.into_iter().flat_map(|query| get(query, "secret")).collect()
        }
        "countMatchingJobs" => get(own, r#""running":1"#),
        "cancelMatchingJobs" | "runMatchingJobsNow" => post(json!({"filter": filter}), r#""changed":1"#),
        "failMatchingJobs" => post(json!({"filter": filter}), r#""running":1"#),
        "replayDeadLetter" => get("", "moved"),
        "discardDeadLetters" => [("filter", filter), ("ids", json!([ids["id"]]))]
            .into_iter()
            .flat_map(|(key, value)| post(json!({key: value, "cause": "test", "note": "n"}), r#""discarded":1"#))
            .collect(),
        _ => panic!("add a case for \"{operation}\" to tests/http/service_routes.rs, because it has x-grant"),
    }
}

/// Fills a queue, and returns the values of path parameters.
async fn fill(services: &Services, number: usize) -> Value {
    let (sql, queue) = (&services.sql, format!("shop.hidden{number}"));
    sql.run(&format!(
        r#"SELECT queen.configure('{queue}', '{{"namespace": "n{number}", "replayTo": "group"}}');
           SELECT queen.push('{queue}', '"secret"', partition => 'dead');
           SELECT queen.push('{queue}', '"secret"', partition => 'leased', transaction_id => 'first');
           SELECT queen.push('{queue}', '"secret"', partition => 'waiting');
           SELECT queen.schedule('{queue}', 'nightly', '0 0 29 2 *', '"secret"')"#
    ))
    .await;
    let pop = format!("'{queue}', 'billing', partition => 'leased', subscription_mode => 'all', lease_seconds => 3600");
    let leased = sql.pop(&pop).await.remove(0);
    let dying = format!("queen.pop('{queue}', 'billing', partition => 'dead')");
    sql.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM {dying}")).await;
    let later = format!("SELECT message_id FROM queen.push('{queue}', '1', delay => '1 day', timer_key => 'later')");
    json!({
        "queue": queue, "partition": "waiting", "partitionId": leased.partition_id, "leaseId": leased.lease,
        "timerKey": "later", "name": "nightly", "messageId": sql.one(&later).await,
        "group": "billing", "id": sql.one(&format!("SELECT id FROM queen.dlq('{queue}')")).await,
        "flowId": sql.one(&format!("SELECT queen.open_flow('{queue}', '1')")).await,
    })
}

/// Returns the method, the path and the description of each operation.
fn operations() -> Vec<(String, String, Value)> {
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).unwrap();
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().iter();
        all.extend(methods.map(|(method, operation)| (method.to_uppercase(), path.clone(), operation.clone())));
    }
    all
}

fn path_with(template: &str, ids: &Value) -> String {
    let parts = template.split('/').map(|part| match part.strip_prefix('{') {
        Some(name) => ids[name.trim_end_matches('}')].as_str().unwrap_or("1"),
        None => part,
    });
    parts.collect::<Vec<_>>().join("/")
}

fn assert_reveals_nothing(request: &str, response: &Response) {
    assert_eq!(response.status, 403, "{request}: {}", response.text);
    let answer = response.json();
    assert_eq!(answer["code"], "permission_denied", "{request}");
    assert!(answer["hint"].as_str().unwrap().contains("queen.grant("), "{request}: {answer}");
    for word in ["secret", "hidden", "billing"] {
        assert!(request.contains(word) || !response.text.contains(word), "{request}: {answer}");
    }
}

#[tokio::test]
async fn each_route_of_services_works_only_with_the_grant_for_its_queue_and_group() {
    let services = Services::start().await;
    services.sql.run(OTHERS_MANAGE).await;
    let mut number = 0;
    for (method, template, operation) in operations().iter().filter(|one| one.2["x-grant"].is_string()) {
        let id = operation["operationId"].as_str().unwrap();
        for index in 0..cases(id, &Value::Null).len() {
            number += 1;
            let ids = fill(&services, number).await;
            let Case { query, body, proof } = cases(id, &ids).remove(index);
            let query = query.replace("<queue>", ids["queue"].as_str().unwrap());
            let namespace = if id == "popMatching" { format!("&namespace=n{number}") } else { String::new() };
            let request = format!("{method} {}?{query}{namespace}", path_with(template, &ids));
            let send_as_others = async || {
                let mut before = services.sql.one(STATE).await;
                for role in [OTHER_QUEUE, OTHER_GROUP] {
                    let response = services.send(role, &request, &body).await;
                    if (id, role) == ("popMatching", OTHER_QUEUE) {
                        // It subscribes to those queues of the namespace that it may read.
                        response.expect(204);
                        before = services.sql.one(STATE).await;
                    } else if (id, role) == ("getFlow", OTHER_GROUP) {
                        // As in SQL, each consumer of the queue may see a flow's counts.
                        response.expect(200);
                    } else {
                        assert_reveals_nothing(&format!("{role}: {request} {body}"), &response);
                    }
                }
                assert_eq!(services.sql.one(STATE).await, before, "{request}");
            };
            send_as_others().await;
            if operation["x-grant"] == "manage" {
                let refusal = services.send(OWNER, &request, &body).await;
                assert_reveals_nothing(&format!("{request} {body}"), &refusal);
                let (queue, group) = (ids["queue"].as_str().unwrap(), if id == "configure" { "*" } else { "billing" });
                services.sql.run(&format!("SELECT queen.grant('manage', '{queue}', $${OWNER}$$, '{group}')")).await;
            }
            let own = services.send(OWNER, &request, &body).await;
            assert!(own.status < 300 && own.text.replace(' ', "").contains(proof), "{request}: {own:?}");
            // The owner's answer may now be in the cache.
            if method == "GET" {
                send_as_others().await;
            }
        }
    }
    assert!(number >= 43, "{number}");
}

#[tokio::test]
async fn a_token_that_manages_a_group_reaches_no_other_group_and_no_protected_payload() {
    let services = Services::start().await;
    let ids = fill(&services, 0).await;
    let grant = |group: &str| format!("SELECT queen.grant('manage', 'shop.*', $${OWNER}$$, '{group}')");
    services.sql.run(&grant("billing")).await;
    let send = async |request: &str, body: Value| services.send(OWNER, request, &body).await;
    for (key, name) in [("queue", "shop.hidden0"), ("consumerGroup", "billing")] {
        for path in ["dlq", "dlq/list", "jobs/matching", "jobs/matching/counts"] {
            send(&format!("GET /api/v1/{path}?{key}={name}"), Value::Null).await.expect(403);
        }
        for action in ["run", "cancel", "fail"] {
            send(&format!("POST /api/v1/jobs/matching/{action}"), json!({"filter": {key: name}})).await.expect(403);
        }
        send("POST /api/v1/dlq/discard", json!({"filter": {key: name}, "cause": "test", "note": "n"}))
            .await
            .expect(403);
    }
    send("GET /api/v1/resources/queues/shop.hidden0/depth", Value::Null).await.expect(403);

    services.sql.run(&grant("*")).await;
    send(&path_with("POST /api/v1/dlq/{id}/replay", &ids), json!({"queue": "shop.open"})).await.expect(403);
    for queue in ["shop.hidden0", "shop.new"] {
        send("POST /api/v1/configure", json!({"queue": queue, "retentionSeconds": 1})).await.expect(403);
    }
    services.sql.run(r#"SELECT queen.configure('shop.hidden0', '{"deadLetterPayload": "redact"}')"#).await;
    services.sql.run("UPDATE queen.dead_letter_record SET redaction = 'encrypted'").await;
    for path in ["dlq", "dlq/list", "jobs/matching"] {
        let request = format!("GET /api/v1/{path}?queue=shop.hidden0&redacted=false");
        assert!(services.send("admin", &request, &Value::Null).await.text.contains("secret"), "{path}");
        assert!(!send(&request, Value::Null).await.expect(200).to_string().contains("secret"), "{path}");
    }
}

#[tokio::test]
async fn all_other_routes_are_closed_to_services() {
    let services = Services::start().await;
    let ids = fill(&services, 0).await;
    let before = services.sql.one(STATE).await;
    for (method, template, operation) in operations() {
        if operation["x-grant"].is_null() && operation["x-level"] != "public" {
            let request = format!("{method} {}", path_with(&template, &ids));
            let claims = json!({"service": OWNER, "role": "admin"});
            let answer = services.send_with(&claims, &request, &Value::Null).await.expect(403);
            assert!(answer["error"].as_str().unwrap().ends_with("cannot use this route"), "{request}: {answer}");
        }
    }
    assert_eq!(services.sql.one(STATE).await, before);
}
