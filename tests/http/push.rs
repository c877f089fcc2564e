//! `POST /api/v1/push`: valid and invalid requests, and payloads that stay the same byte for byte.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};

/// Sends a push that must be rejected, and returns its error.
async fn rejected_push(http: &Sidecar, body: impl Into<String>) -> String {
    let response = http.post_text("/api/v1/push", &body.into()).await.expect(400);
    response["error"].as_str().unwrap_or_else(|| panic!("{response}")).to_owned()
}

async fn count_stored(http: &Sidecar, queue: &str) -> i64 {
    let sql = "SELECT count(*) FROM queen.messages($1)";
    http.sql().await.query_one(sql, &[&queue]).await.expect("a count").get(0)
}

#[tokio::test]
async fn bodies_without_a_list_of_items_are_rejected() {
    let http = shared_sidecar();
    for (body, words) in [
        ("", "the body is empty"),
        (" \n", "the body is empty"),
        ("nonsense", ""),
        ("[]", "the body must be an object {\"items\": […]}"),
        ("\"items\"", "the body must be an object {\"items\": […]}"),
        ("{\"items\":[]", ""),
        ("{\"items\":[]} x", ""),
        ("{}", "items is missing"),
        ("{\"items\":null}", "items is missing"),
        ("{\"items\":{}}", "items"),
        ("{\"items\":\"x\"}", "items"),
        ("{\"items\":[1]}", "items"),
        ("{\"items\":[[]]}", "items"),
        ("{\"items\":[null]}", "items"),
    ] {
        let error = rejected_push(http, body).await;
        assert!(error.starts_with("bad body: ") && error.contains(words), "{body}: {error}");
    }
    let request = http.request(Method::POST, "/api/v1/push").body(b"{\"items\":[{\"queue\":\"\xff\"}]}".to_vec());
    let error = http.send(request).await.expect(400);
    assert!(error["error"].as_str().unwrap().starts_with("bad body: "), "{error}");
}

#[tokio::test]
async fn one_invalid_item_rejects_the_whole_request_and_is_named() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for (bad, words) in [
        (json!({"payload": 1}), "queue is missing"),
        (json!({"queue": null, "payload": 1}), "queue is missing"),
        (json!({"queue": 5, "payload": 1}), "queue must be a string"),
        (json!({"queue": q}), "payload is missing"),
        // Pops return the payload as `data`, so clients may try this key.
        (
            json!({"queue": q, "data": 1}),
            "payload is missing (the key data, which pops return, is called payload here)",
        ),
        (json!({"queue": q, "payload": 1, "partition": 5.5}), "partition must be a string or an integer"),
        (json!({"queue": q, "payload": 1, "partition": true}), "partition must be a string or an integer"),
        (json!({"queue": q, "payload": 1, "transactionId": 5}), "transactionId must be a string"),
        (json!({"queue": q, "payload": 1, "transactionId": ""}), "transaction id is empty"),
        // Queen MQ accepts an empty queue name. Queen does not.
        (json!({"queue": "", "payload": 1}), "blank"),
        (json!({"queue": q, "payload": 1, "partition": " "}), "blank"),
        (json!({"queue": "q".repeat(256), "payload": 1}), "255"),
    ] {
        let body = json!({"items": [{"queue": q, "payload": "good"}, bad]});
        let error = rejected_push(http, body.to_string()).await;
        assert!(error.starts_with("bad body: item 1: ") && error.contains(words), "{bad}: {error}");
    }
    assert_eq!(count_stored(http, &q).await, 0);
}

#[tokio::test]
async fn an_integer_names_the_same_partition_as_its_text() {
    let http = shared_sidecar();
    let large = "18446744073709551617";
    for (key, name) in [("7", "7"), ("7.0", "7"), ("\"7.0\"", "7.0"), ("-7", "-7"), (large, large)] {
        let q = unique_queue();
        let target = format!(r#""queue": "{q}", "partition": {key}"#);
        let items = format!(r#""items": [{{{target}, "payload": 1}}]"#);
        http.post_text("/api/v1/push", &format!("{{{items}}}")).await.expect(201);
        let transaction = format!(r#"{{"operations": [{{"type": "push", {items}}}]}}"#);
        http.post_text("/api/v1/transaction", &transaction).await.expect(200);
        let sql = "SELECT array_agg(partition) FROM queen.messages($1)";
        assert_eq!(http.sql().await.query_one(sql, &[&q]).await.unwrap().get::<_, Vec<String>>(0), [name, name]);

        let timer = r#""op": "schedule", "timerKey": "t", "txn": "t", "delayMs": 3600000, "payload": "MQ==""#;
        http.post_text("/api/v1/timers", &format!(r#"{{"operations": [{{{target}, {timer}}}]}}"#)).await.expect(200);
        assert_eq!(http.get(&format!("/api/v1/timers/{q}/t")).await.expect(200)["partition"], name);

        let schedule = format!(r#"{{"cron": "@yearly", "payload": 1, "partition": {key}}}"#);
        http.send(http.request(Method::PUT, &format!("/api/v1/schedules/{q}/s")).body(schedule)).await.expect(200);
        assert_eq!(
            http.get(&format!("/api/v1/schedules?queue={q}")).await.expect(200)["schedules"][0]["partition"],
            name
        );
    }
}

#[tokio::test]
async fn control_characters_in_names_are_rejected() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for character in ["\\u0000", "\\u0001", "\\n", "\\u001f"] {
        for item in [
            format!(r#"{{"queue":"{q}{character}","payload":1}}"#),
            format!(r#"{{"queue":"{q}","partition":"a{character}b","payload":1}}"#),
            format!(r#"{{"queue":"{q}","transactionId":"{character}x","payload":1}}"#),
        ] {
            let error = rejected_push(http, format!(r#"{{"items":[{item}]}}"#)).await;
            assert!(error.starts_with("bad body: ") && error.contains("control character"), "{item}: {error}");
        }
    }
    // Half of a surrogate pair is not a character.
    let error = rejected_push(http, format!(r#"{{"items":[{{"queue":"{q}\ud800","payload":1}}]}}"#)).await;
    assert!(error.starts_with("bad body: "), "{error}");
    assert_eq!(count_stored(http, &q).await, 0);
}

#[tokio::test]
async fn transaction_ids_have_at_most_65535_bytes() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let body = |n: usize| json!({"items": [{"queue": q, "payload": 0}, {"queue": q, "payload": 1, "transactionId": "é".repeat(n / 2) + &"x".repeat(n % 2)}]});
    let error = rejected_push(http, body(65_536).to_string()).await;
    assert_eq!(error, "bad body: transactionId of item 1 exceeds the 65535-byte limit");
    assert_eq!(count_stored(http, &q).await, 0);
    let pushed = http.post("/api/v1/push", &body(65_535)).await.expect(201);
    assert_eq!(pushed[1]["transaction_id"].as_str().unwrap().len(), 65_535);
    assert_eq!(http.pop(&q, "").await[1]["transactionId"], pushed[1]["transaction_id"]);
}

#[tokio::test]
async fn push_returns_one_result_per_item_in_request_order() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<Value> = (0..300)
        .map(
            |n| json!({"queue": q, "partition": format!("p{}", n % 7), "payload": n, "transactionId": format!("t{n}")}),
        )
        .collect();
    let pushed = http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let pushed = pushed.as_array().unwrap();
    assert_eq!(pushed.len(), 300);
    for (n, result) in pushed.iter().enumerate() {
        assert_eq!((&result["index"], &result["transaction_id"]), (&json!(n), &json!(format!("t{n}"))));
        assert_eq!((&result["queueName"], &result["status"]), (&json!(q), &json!("queued")));
        assert_eq!(result["message_id"].as_str().unwrap().len(), 36);
    }
    for p in 0..7 {
        let popped = http.get(&format!("/api/v1/pop/queue/{q}/partition/p{p}?batch=300")).await.expect(200);
        let numbers: Vec<i64> =
            popped["messages"].as_array().unwrap().iter().map(|m| m["data"].as_i64().unwrap()).collect();
        assert_eq!(numbers, (p..300).step_by(7).collect::<Vec<_>>(), "in the order of the push");
    }
}

#[tokio::test]
async fn missing_transaction_id_defaults_to_the_message_id() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items = [json!({"queue": q, "payload": 1}), json!({"queue": q, "payload": 2, "transactionId": null})];
    let pushed = http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let popped = http.pop(&q, "").await;
    for (n, message) in popped.iter().enumerate() {
        assert_eq!(pushed[n]["message_id"], pushed[n]["transaction_id"]);
        assert_eq!((&message["id"], &message["transactionId"]), (&pushed[n]["message_id"], &pushed[n]["message_id"]));
    }
}

#[tokio::test]
async fn payloads_come_back_byte_for_byte() {
    let http = shared_sidecar();
    for payload in [
        "null",
        "true",
        "\"\"",
        "{}",
        "[]",
        "-0",
        "1.50",
        "1e999999",
        "-1.5E+300",
        "123456789012345678901234567890.123456789012345678901234567890",
        r#"{"b":1,"a":2,"b":3,"a":4}"#,
        r#""\u0000""#,
        r#""\ud800 and \udfff alone""#,
        r#""\u00e9 é \/ / \" \\ 🐘 \ud83d\udc18""#,
        "{ \"a\" :\t[ 1 ,\r\n2 ] }",
        "\"\u{2028}\u{7f}\u{feff}\"",
    ] {
        let q = unique_queue();
        let body = format!(" {{ \"items\" : [ {{ \"queue\" : \"{q}\" ,\n\"payload\" : \t{payload} }} ] }} ");
        http.post_text("/api/v1/push", &body).await.expect(201);
        let popped = http.get(&format!("/api/v1/pop/queue/{q}")).await;
        let wanted = format!("\"data\":{payload}}}]}}");
        assert!(popped.text.ends_with(&wanted), "{payload}: {}", popped.text);
    }
}

#[tokio::test]
async fn payloads_can_be_nested_10_000_levels_deep() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let payload = format!("{}1{}", "[".repeat(10_000), "]".repeat(10_000));
    let object = format!("{}1{}", "{\"a\":".repeat(10_000), "}".repeat(10_000));
    let body = format!(
        r#"{{"x":{payload},"items":[{{"queue":"{q}","x":{object},"payload":{payload}}},{{"queue":"{q}","payload":{object}}}]}}"#
    );
    http.post_text("/api/v1/push", &body).await.expect(201);
    let popped = http.get(&format!("/api/v1/pop/queue/{q}")).await;
    assert_eq!(popped.status, 200);
    assert!(
        popped.text.contains(&format!("\"data\":{payload}")) && popped.text.contains(&format!("\"data\":{object}"))
    );
    // Unclosed brackets are invalid, and must not crash the sidecar.
    let error = rejected_push(http, format!(r#"{{"items":[{{"queue":"{q}","payload":{}"#, "[".repeat(10_000))).await;
    assert!(error.starts_with("bad body: "), "{error}");
}

#[tokio::test]
async fn names_can_contain_quotes_slashes_and_other_special_characters() {
    let http = shared_sidecar();
    for odd in ["a b", "ü/é", "'; DROP SCHEMA queen; --", "%2F", "?x=1&y#z", "../..", "\"\\"] {
        let q = format!("{}{odd}", unique_queue());
        let item = json!({"queue": q, "partition": odd, "payload": odd, "transactionId": odd});
        let pushed = http.post("/api/v1/push", &json!({"items": [item]})).await.expect(201);
        assert_eq!((&pushed[0]["queueName"], &pushed[0]["transaction_id"]), (&json!(q), &json!(odd)));
        let encoded: String = q.bytes().map(|b| format!("%{b:02x}")).collect();
        let popped = http.pop(&encoded, "").await;
        assert_eq!((&popped[0]["partition"], &popped[0]["transactionId"]), (&json!(odd), &json!(odd)), "{q}");
        assert_eq!(http.ack(&popped[0], "completed").await["success"], true);
    }
}

#[tokio::test]
async fn unknown_keys_are_ignored() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let item = json!({
        "queue": q, "payload": 1, "partition": null, "traceId": 5, "producerSub": "me", "producer": "me", "ttl": [],
    });
    http.post("/api/v1/push", &json!({"items": [item], "sync": true})).await.expect(201);
    let popped = http.pop(&q, "").await;
    assert_eq!((&popped[0]["traceId"], &popped[0]["producerSub"]), (&Value::Null, &Value::Null));
    assert_eq!(popped[0]["partition"], "Default");
}

#[tokio::test]
async fn last_value_of_a_repeated_key_is_used() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let body = format!(r#"{{"items":[{{"queue":"no","queue":"{q}","payload":1,"payload":2}}]}}"#);
    http.post_text("/api/v1/push", &body).await.expect(201);
    assert_eq!(payloads_of(&http.pop(&q, "").await), [2]);
}

#[tokio::test]
async fn first_push_creates_the_queue_with_the_defaults_of_queen_mq() {
    let http = shared_sidecar();
    let q = format!("billing{}.invoice.more", unique_queue());
    http.push(&q, &[json!(1)]).await;
    let response = http.post("/api/v1/configure", &json!({ "queue": q })).await.expect(200);
    assert_eq!(response["options"]["leaseTime"], 60);
    assert_eq!((&response["namespace"], &response["task"]), (&json!(q.split('.').next()), &json!("invoice")));
}
