//! Functions for the sidecar: pushes with a producer, transactions as text, and several ack batches in one call.

use crate::support::{Batch, Db, ack_items, quote};
use queen_tests::shared_cluster;
use serde_json::{Value, json};

/// Opens a session with only the role `queen_sidecar`.
async fn sidecar(db: &Db) -> Db {
    let login = format!("server_of_{}", db.name);
    shared_cluster().create_login(&login, &["queen_sidecar"]);
    db.session_as(&login).await
}

/// Calls a function that returns JSON.
async fn call_json(db: &Db, call: &str) -> Value {
    serde_json::from_str(&db.rows(&format!("SELECT queen.{call}")).await).unwrap()
}

async fn transaction(db: &Db, operations: &Value, producer: &str) -> Value {
    call_json(db, &format!("transaction_json({}, {producer})", quote(&operations.to_string()))).await
}

async fn ack_many(db: &Db, requests: &Value) -> Value {
    call_json(db, &format!("ack_many_json({})", quote(&requests.to_string()))).await
}

fn ack_request(batch: &Batch, items: &[(&str, &str)]) -> Value {
    let items: Value = serde_json::from_str(&ack_items(batch, items)).unwrap();
    json!({"consumerGroup": batch.group, "acknowledgments": items})
}

/// Returns the producers of all messages in a queue, in order.
async fn producers(db: &Db, queue: &str) -> String {
    db.rows(&format!("SELECT producer FROM queen.messages('{queue}') ORDER BY \"offset\"")).await
}

#[queen_tests::on_both_engines]
async fn push_batch_json_stores_the_producer_of_each_item() {
    let db = Db::new().await;
    let items = json!([{"queue": "q", "payload": 1, "producer": "ada"}, {"queue": "q", "payload": 2, "producer": null},
                       {"queue": "q", "payload": 3}, {"queue": "q", "payload": 4, "producer": "grace"}]);
    sidecar(&db).await.run(&format!("SELECT queen.push_batch_json({})", quote(&items.to_string()))).await;
    assert_eq!(producers(&db, "q").await, "ada\n~\n~\ngrace");
    let popped = call_json(&db, "pop_json('q', batch => 4)").await;
    let messages = &popped["batches"][0]["segments"][0]["messages"];
    assert_eq!((&messages[0]["producerSub"], &messages[1]["producerSub"]), (&json!("ada"), &Value::Null));
}

// Only the sidecar, which authenticates producers, may set this field. Otherwise a producer could use another's name.
#[queen_tests::on_both_engines]
async fn push_batch_ignores_the_field_producer() {
    let db = Db::new().await;
    let items =
        json!([{"queue": "q", "payload": 1, "producer": "ada"}, {"queue": "q", "payload": 1, "producer": {"no": 1}}]);
    db.run(&format!("SELECT queen.push_batch({})", quote(&items.to_string()))).await;
    db.run(r#"SELECT queen.transaction('[{"type":"push","queue":"q","producer":"ada"}]')"#).await;
    assert_eq!(producers(&db, "q").await, "~\n~\n~");
}

#[queen_tests::on_both_engines]
async fn an_invalid_producer_is_refused() {
    let db = Db::new().await;
    for producer in ["5", "{}", r#""a\u0000b""#, r#""a\nb""#] {
        let items = format!(r#"[{{"queue":"q","payload":1,"producer":{producer}}}]"#);
        assert_eq!(
            db.sqlstate(&format!("SELECT queen.push_batch_json({})", quote(&items))).await,
            "QN008",
            "{producer}"
        );
    }
    let operations = quote(r#"[{"type":"push","queue":"q"}]"#);
    assert_eq!(db.sqlstate(&format!("SELECT queen.transaction_json({operations}, E'a\\nb')")).await, "QN008");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "0");
}

#[queen_tests::on_both_engines]
async fn transaction_json_stores_the_producer_of_its_pushes() {
    let db = Db::new().await;
    db.push("in", "a").await;
    let batch = db.pop("'in', 'g', subscription_mode => 'all'").await;
    let ack = json!({"type": "ack", "transactionId": "a", "partitionId": batch.partition_id, "leaseId": batch.lease, "consumerGroup": "g"});
    let push = json!({"type": "push", "queue": "out", "data": 2, "traceId": "none", "transactionId": "x"});
    let server = sidecar(&db).await;
    let response = transaction(
        &server,
        &json!({"operations": [ack, push, {"type": "push", "queue": "out"}], "kv": [], "timers": null}),
        "'ada'",
    )
    .await;
    assert_eq!(response["success"], true, "{response}");
    let results = response["results"].as_array().unwrap();
    assert_eq!(
        results[0],
        json!({"index": 0, "type": "ack", "success": true, "transactionId": "a", "error": null, "dlq": false, "settled": 1, "noop": false})
    );
    assert_eq!((&results[1]["transactionId"], &results[1]["queueName"]), (&json!("x"), &json!("out")));
    assert_eq!(
        db.rows("SELECT payload_text, producer, trace_id FROM queen.messages('out') ORDER BY \"offset\"").await,
        "2|ada|~\n{}|ada|~"
    );
    assert_eq!(db.cursor("in", "g").await, "0|0|f");

    let again = transaction(&server, &json!([push]), "NULL").await;
    assert_eq!(
        (&again["success"], &again["reason"], &again["results"]),
        (&json!(false), &json!("duplicate"), &json!([]))
    );
    transaction(&server, &json!([{"type": "push", "queue": "out"}]), "NULL").await;
    assert_eq!(producers(&db, "out").await, "ada\nada\n~");
}

#[queen_tests::on_both_engines]
async fn invalid_operations_are_refused_with_the_messages_of_the_queen_mq_api() {
    let db = Db::new().await;
    let push = json!({"type": "push", "queue": "q"});
    for (body, message) in [
        (json!({}), "transaction requires an operations array (or a top-level kv/timers array)"),
        (json!([]), "transaction requires an operations array (or a top-level kv/timers array)"),
        (json!([{"type": "copy"}]), "segments transaction supports only push and ack operations, got `copy`"),
        (json!([push, {"queue": "q"}]), "every transaction operation needs a `type` of push or ack"),
        (json!([push, {"type": ""}]), "every transaction operation needs a `type` of push or ack"),
        (json!({"operations": [push], "kv": [{}]}), "kv is not supported"),
    ] {
        let call = format!("SELECT queen.transaction_json({})", quote(&body.to_string()));
        assert_eq!(db.error(&call).await, ("QN008".to_owned(), message.to_owned()), "{body}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "0");
}

#[queen_tests::on_ordered_engine]
async fn ack_many_json_settles_each_request_separately_and_keeps_their_order() {
    let db = Db::new().await;
    let mut batches = Vec::new();
    for queue in ["q", "r"] {
        db.push(queue, "a b c").await;
        batches.push(db.pop(&format!("'{queue}', 'g', 3, subscription_mode => 'all'")).await);
    }
    db.push("s", "x").await;
    let ungrouped = db.pop("'s'").await;
    let mut nameless = ack_request(&ungrouped, &[("x", "completed")]);
    nameless["consumerGroup"] = json!("");
    let response = ack_many(
        &sidecar(&db).await,
        &json!([
            ack_request(&batches[1], &[("a", "completed"), ("b", "failed"), ("c", "completed")]),
            {"consumerGroup": "g"},
            ack_request(&batches[0], &[("c", "completed"), ("nope", "completed")]),
            nameless,
        ]),
    )
    .await;
    let shown: Vec<Vec<String>> = response
        .as_array()
        .unwrap()
        .iter()
        .map(|list| {
            list.as_array()
                .unwrap()
                .iter()
                .map(|i| {
                    format!(
                        "{}:{}:{}:{}",
                        i["index"],
                        i["transactionId"].as_str().unwrap(),
                        i["success"],
                        i["leaseReleased"]
                    )
                })
                .collect()
        })
        .collect();
    assert_eq!(
        shown,
        [
            vec!["0:a:true:true", "1:b:true:true", "2:c:true:true"],
            vec![],
            vec!["0:c:true:true", "1:nope:false:false"],
            vec!["0:x:true:true"],
        ],
        "{response}"
    );
    assert_eq!(db.cursor("r", "g").await, "0|1|f", "the failure affects its own request");
    assert_eq!(db.cursor("q", "g").await, "2|0|f", "and no other request");
    assert_eq!(db.cursor("s", "__QUEUE_MODE__").await, "0|0|f");
    assert_eq!(ack_many(&db, &json!([])).await, json!([]));
}

#[queen_tests::on_ordered_engine]
async fn requests_are_settled_in_order() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', 'g', 2, subscription_mode => 'all'").await;
    let (fail, done) = (ack_request(&batch, &[("a", "failed")]), ack_request(&batch, &[("b", "completed")]));
    let response = ack_many(&db, &json!([fail, done])).await;
    assert_eq!(response[0][0]["leaseReleased"], true);
    assert_eq!(response[1][0]["error"], "invalid or expired lease");
    assert_eq!(db.cursor("q", "g").await, "-1|1|f");
}

// The sidecar combines the requests of several clients.
#[queen_tests::on_both_engines]
async fn ack_many_json_answers_requests_together_as_it_does_singly() {
    let malformed = json!([{"transactionId": "a"}, {"transactionId": "a", "partitionId": "x"}, {},
                         {"transactionId": "a", "partitionId": "0190aaaa-0000-7000-8000-00000000000f", "leaseId": "x"}]);
    let results = async |requests_per_call: usize| {
        let db = Db::new().await;
        db.configure("q", r#"{"retryLimit": 0, "deadLetterQueue": false, "dlqAfterMaxRetries": false}"#).await;
        db.push("q", "a b c d").await;
        let batch = db.pop("'q', 'g', 3, subscription_mode => 'all'").await;
        let mut requests = Vec::new();
        for items in [
            malformed.clone(),
            serde_json::from_str(&ack_items(&batch, &[("a", "completed"), ("d", "completed"), ("b", "retry")]))
                .unwrap(),
            serde_json::from_str(&ack_items(&batch, &[("a", "completed")])).unwrap(),
            json!([{"transactionId": "a", "partitionId": batch.partition_id}, {"transactionId": "b", "partitionId": batch.partition_id, "status": "dlq"}]),
        ] {
            requests.extend(["g", "never seen"].map(|group| json!({"consumerGroup": group, "acknowledgments": items})));
        }
        let mut responses = Vec::new();
        for call in requests.chunks(requests_per_call) {
            responses.extend(ack_many(&db, &Value::from(call)).await.as_array().unwrap().clone());
        }
        let again = db.pop("'q', 'g'").await;
        assert_eq!(ack_many(&db, &json!([ack_request(&again, &[("b", "failed")])])).await[0][0]["dropped"], true);
        responses
    };
    assert_eq!(results(8).await, results(1).await);
}

#[queen_tests::on_both_engines]
async fn a_malformed_request_is_named_in_the_error_and_nothing_is_settled() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    let valid = ack_request(&batch, &[("a", "completed")]);
    for (bad, state) in [
        (json!({"consumerGroup": 5}), "QN008"),
        (json!({"acknowledgments": {}}), "QN008"),
        (json!({"acknowledgments": [{"leaseId": 5}]}), "QN008"),
        (json!({"consumerGroup": "a\nb"}), "QN001"),
    ] {
        let (got, message) =
            db.error(&format!("SELECT queen.ack_many_json({})", quote(&json!([valid, bad]).to_string()))).await;
        assert_eq!(got, state, "{bad}");
        assert!(message.starts_with("request 1: "), "{message}");
    }
    assert_eq!(db.sqlstate("SELECT queen.ack_many_json('{}')").await, "QN008");
    assert_eq!(db.cursor("q", "g").await, "-1|0|t");
}
