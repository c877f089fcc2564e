//! Messages over HTTP without consuming them: pages, searches, the life of a message, and new messages as they are
//! committed.

use crate::dead_letters::{AUTHENTICATION, EVE, GRACE};
use crate::{shared_sidecar, sidecar_with, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::time::{Duration, Instant};

fn ids(body: &Value) -> Vec<&str> {
    body["messages"].as_array().unwrap().iter().map(|m| m["transactionId"].as_str().unwrap()).collect()
}

async fn push(http: &Sidecar, queue: &str, partition: &str, transaction_ids: &[&str]) {
    let item = |id: &&str| json!({"queue": queue, "partition": partition, "transactionId": id, "payload": {"id": id}});
    let items: Vec<Value> = transaction_ids.iter().map(item).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
}

fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

#[tokio::test]
async fn lists_and_searches_continue_with_next() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    push(http, &queue, "p", &["a", "b", "c"]).await;
    for (condition, wanted) in [("", vec!["c", "b", "a"]), ("&where=$.id%20!=%20%22b%22", vec!["c", "a"])] {
        let (mut found, mut after) = (Vec::new(), String::new());
        loop {
            let path = format!("/api/v1/messages?queue={queue}&limit=1&payloadChars=4{condition}{after}");
            let page = http.get(&path).await.expect(200);
            assert_eq!(page.get("searched").is_some(), !condition.is_empty());
            found.extend(ids(&page).into_iter().map(str::to_owned));
            let Some(next) = page["next"].as_str() else { break };
            after = format!("&after={next}");
        }
        assert_eq!(found, wanted, "{condition}");
    }
    let page = http.get(&format!("/api/v1/messages?queue={queue}&limit=1&payloadChars=4")).await.expect(200);
    let message = &page["messages"][0];
    assert_eq!(
        (&message["payloadText"], &message["payloadBytes"], &message["offset"]),
        (&json!("{\"id"), &json!(10), &json!(2))
    );
    assert_eq!(message.get("data"), None);
    for bad in ["where=$.id%20==", "where=$.a&task=x", "after=x", "payloadChars=-1"] {
        http.get(&format!("/api/v1/messages?queue={queue}&{bad}")).await.expect(400);
    }
}

#[tokio::test]
async fn a_tail_is_answered_by_a_commit_and_consumes_nothing() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    let tail = async |after: &Value, wait: u32| {
        let after = after.as_str().unwrap_or_default();
        http.get(&format!("/api/v1/messages/tail?queue={queue}&wait={wait}&after={after}")).await.expect(200)
    };
    http.get(&format!("/api/v1/messages/tail?queue={queue}&wait=9")).await.expect(404);
    push(http, &queue, "p", &["a", "b"]).await;
    let first = tail(&Value::Null, 9).await;
    assert_eq!(ids(&first), ["b", "a"]);

    let began = Instant::now();
    let pushed = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        push(http, &queue, "r", &["c"]).await;
    };
    let (second, ()) = tokio::join!(tail(&first["next"], 30), pushed);
    assert_eq!(ids(&second), ["c"]);
    assert!(began.elapsed() < Duration::from_secs(20), "the commit does not end the wait");
    let began = Instant::now();
    assert_eq!(ids(&tail(&second["next"], 1).await), Vec::<&str>::new());
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert_eq!(http.pop(&queue, "subscriptionMode=all&batch=9&partitions=9").await.len(), 3);
}

#[tokio::test]
async fn a_tail_that_has_waited_without_messages_can_continue_at_once() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    push(http, &queue, "p", &["a"]).await;
    let tail = format!("/api/v1/messages/tail?queue={queue}");
    let next = http.get(&tail).await.expect(200)["next"].as_str().unwrap().to_owned();
    let idle = http.get(&format!("{tail}&wait=2&after={next}")).await.expect(200);
    assert_eq!(ids(&idle), Vec::<&str>::new());
    // The pause is nine times as long as the query, and not as the whole request.
    assert!(idle["nextIn"].as_u64().unwrap() < 9_000, "{idle}");
}

#[tokio::test]
async fn a_tail_with_a_slow_query_pauses_between_its_queries() {
    let http = sidecar_with(&[]).await;
    http.push("q", &[json!(0)]).await;
    let sql = http.sql().await;
    sql.batch_execute(
        "CREATE SEQUENCE public.calls;
         ALTER FUNCTION queen.tail_messages RENAME TO fast_tail_messages;
         CREATE FUNCTION queen.tail_messages(text, text, text, int,
                                             OUT partition_ids uuid[], OUT offsets bigint[], OUT skipped bigint, OUT next text)
             LANGUAGE sql SECURITY DEFINER AS $$
             SELECT nextval('public.calls');
             SELECT pg_sleep(0.1);
             SELECT f.partition_ids, f.offsets, f.skipped, f.next FROM queen.fast_tail_messages($1, $2, $3, $4) f $$",
    )
    .await
    .unwrap();
    let tail = "/api/v1/messages/tail?queue=q&partition=quiet";
    let next = http.get(tail).await.expect(200)["next"].as_str().unwrap().to_owned();
    // Each commit in another partition lets the tail query again.
    let pushes = async {
        for n in 0..50 {
            http.push("q", &[json!(n)]).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let path = format!("{tail}&wait=3&after={next}");
    let (response, ()) = tokio::join!(http.get(&path), pushes);
    assert_eq!(ids(&response.expect(200)), Vec::<&str>::new());
    let calls: i64 = sql.query_one("SELECT last_value FROM public.calls", &[]).await.unwrap().get(0);
    assert!(calls <= 6, "{calls} queries in 3 seconds, although each takes 0.1 seconds");
}

#[tokio::test]
async fn callers_that_may_only_read_get_redacted_messages() {
    let http = sidecar_with(&AUTHENTICATION).await;
    let sql = http.sql().await;
    sql.batch_execute(
        r#"SELECT queen.configure('q', '{"deadLetterPayload": "redact"}');
           SELECT queen.push('q', '{"card": "4111"}', transaction_id => 'a')"#,
    )
    .await
    .unwrap();
    let partition: String = sql.query_one("SELECT partition_id::text FROM queen.partitions", &[]).await.unwrap().get(0);
    for path in [
        "/api/v1/messages?queue=q".to_owned(),
        "/api/v1/messages?queue=q&where=$".to_owned(),
        "/api/v1/messages/tail?queue=q".to_owned(),
        format!("/api/v1/messages/life?partitionId={partition}&offset=0"),
        format!("/api/v1/messages/{partition}/a"),
    ] {
        let read = async |token, parameter| {
            let request = http.request(Method::GET, &format!("{path}{parameter}"));
            http.send(request.header("authorization", format!("Bearer {token}"))).await
        };
        let separator = if path.contains('?') { '&' } else { '?' };
        assert!(read(GRACE, String::new()).await.text.contains("4111"), "{path}");
        for (token, parameter) in [(GRACE, "redacted=true"), (EVE, ""), (EVE, "redacted=false")] {
            let response = read(token, format!("{separator}{parameter}")).await;
            assert_eq!(response.status, 200, "{path}");
            assert!(
                !response.text.contains("4111") && response.text.contains("[REDACTED]"),
                "{path} {}",
                response.text
            );
        }
    }
}

#[tokio::test]
async fn showing_a_redacted_payload_needs_the_right_to_change_and_is_recorded() {
    let http = sidecar_with(&AUTHENTICATION).await;
    let sql = http.sql().await;
    let payload = r#"{"z":  1.50, "a": 12345678901234567890, "n": "\u0000"}"#;
    let push = format!(r#"SELECT queen.push_batch($$[{{"queue": "q", "payload": {payload}}}]$$)"#);
    sql.batch_execute(&push).await.unwrap();
    let partition: String = sql.query_one("SELECT partition_id::text FROM queen.partitions", &[]).await.unwrap().get(0);
    let reveal = async |token, offset: u32| {
        let body = json!({"partitionId": partition, "offset": offset}).to_string();
        let request =
            http.request(Method::POST, "/api/v1/messages/reveal").header("authorization", format!("Bearer {token}"));
        http.send(request.body(body)).await
    };
    reveal(EVE, 0).await.expect(403);
    assert_eq!(reveal(GRACE, 0).await.text, format!("{{\"payload\":{payload}}}"));
    reveal(GRACE, 1).await.expect(404);
    let event = "SELECT concat_ws(' ', actor, queue, detail ->> 'offset') FROM queen.dlq_events() WHERE action = 'payload_revealed'";
    assert_eq!(sql.query(event, &[]).await.unwrap()[0].get::<_, String>(0), "grace q 0");
}

#[tokio::test]
async fn names_with_any_characters_lead_to_their_messages() {
    let http = shared_sidecar();
    let name = format!("{}/../<img src=x>'\"\\ \u{202e}%2F{}", unique_queue(), "é".repeat(100));
    push(http, &name, &name, &[&name]).await;
    let queue = encoded(&name);
    let found = http.get(&format!("/api/v1/messages/find?queue={queue}&id={queue}")).await.expect(200);
    let message = &found["messages"][0];
    assert_eq!(
        (&message["queue"], &message["partition"], &message["transactionId"]),
        (&json!(name), &json!(name), &json!(name))
    );
    let address = format!("partitionId={}&offset={}", message["partitionId"].as_str().unwrap(), message["offset"]);
    let life = http.get(&format!("/api/v1/messages/life?{address}")).await.expect(200);
    assert_eq!(life["address"]["queue"], json!(name));
    assert_eq!(
        ids(&http.get(&format!("/api/v1/messages/tail?queue={queue}&partition={queue}")).await.expect(200)),
        [&name]
    );
    let status =
        http.get(&format!("/api/v1/resources/queues/{queue}/partitions?prefix={queue}&order=name")).await.expect(200);
    assert_eq!(status["partitions"][0]["partition"], json!(name));
}

#[tokio::test]
async fn requests_for_missing_objects_and_with_bad_parameters_are_refused() {
    let http = shared_sidecar();
    for (path, status) in [
        ("/api/v1/messages/life?partitionId=0190aaaa-0000-7000-8000-00000000000f&offset=0", 404),
        ("/api/v1/messages/life?partitionId=x&offset=0", 400),
        ("/api/v1/messages/life?offset=0", 400),
        ("/api/v1/resources/queues/no-such-queue/key-history", 400),
        ("/api/v1/resources/queues/no-such-queue/key-history?partition=p&limit=201", 400),
        ("/api/v1/resources/queues/no-such-queue/key-history?partition=p", 404),
        ("/api/v1/messages/find", 400),
        ("/api/v1/messages/tail", 400),
        ("/api/v1/resources/queues/no-such-queue/partitions", 404),
        ("/api/v1/resources/queues/no-such-queue/partitions?order=x", 400),
    ] {
        http.get(path).await.expect(status);
    }
}

#[tokio::test]
async fn a_dry_run_of_a_seek_only_counts() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    push(http, &queue, "p", &["a", "b", "c"]).await;
    http.pop(&queue, "consumerGroup=g&subscriptionMode=all&autoAck=true&batch=1").await;
    let seek = format!("/api/v1/consumer-groups/g/queues/{queue}");
    for (path, body, again, skipped) in [
        ("seek", json!({"toEnd": true, "dryRun": true}), 0, 2),
        ("partitions/p/seek", json!({"timestamp": "2020-01-01T00:00:00Z", "dryRun": true}), 1, 0),
    ] {
        let effect = http.post(&format!("{seek}/{path}"), &body).await.expect(200);
        let mut expected = json!({"dryRun": true, "partitions": 1, "again": again, "skipped": skipped});
        if let Some(time) = body.get("timestamp") {
            expected["understoodAs"] = time.clone();
        } else {
            let warning = format!(r#"the group "g" of the queue "{queue}" skips 2 message(s) that it has not handled"#);
            expected["warnings"] = json!([warning]);
        }
        assert_eq!(effect, expected);
    }
    http.post(&format!("{seek}/seek"), &json!({"toEnd": true, "dryRun": 2})).await.expect(400);
    assert_eq!(http.pop(&queue, "consumerGroup=g&batch=9").await.len(), 2, "the group was not moved");
}

#[tokio::test]
async fn a_seek_skips_unless_it_is_told_not_to_and_a_drop_ignores_workers() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    push(http, &queue, "p", &["a", "b"]).await;
    http.pop(&queue, "consumerGroup=g&subscriptionMode=all&autoAck=true&batch=1").await;
    let group = format!("/api/v1/consumer-groups/g/queues/{queue}");
    let (seek, time) = (format!("{group}/seek"), "2099-01-01T00:00:00Z");
    let refusal = http.post(&seek, &json!({"timestamp": time, "refuseSkip": true})).await.expect(400);
    assert!(refusal.to_string().contains("would skip 1 message(s)"), "{refusal}");
    http.post(&seek, &json!({"toEnd": true, "refuseSkip": true})).await.expect(400);
    http.post(&seek, &json!({"timestamp": time})).await.expect(200);
    assert_eq!(http.pop(&queue, "consumerGroup=g").await.len(), 0);
    http.sql().await.execute("SELECT queen.report_worker($1, 'g', ARRAY[$1])", &[&queue]).await.unwrap();
    let dropped = http.delete(&group).await.expect(200);
    assert!(dropped["deletedPartitions"] == 1 && dropped.to_string().contains("has running workers"), "{dropped}");
}

#[tokio::test]
async fn queues_can_be_listed_by_their_delay_and_found_by_name() {
    let http = shared_sidecar();
    let prefix = unique_queue();
    let names = ["a", "b", "c"].map(|suffix| format!("{prefix}-{suffix}"));
    for name in &names {
        push(http, name, "p", &["m"]).await;
    }
    http.pop(&names[2], "consumerGroup=g&subscriptionMode=all").await;
    http.pop(&names[1], "consumerGroup=g&subscriptionMode=all&autoAck=true").await;
    let listed = http.get(&format!("/api/v1/status/queues?prefix={prefix}-&order=behind&limit=2")).await.expect(200);
    let found: Vec<&Value> = listed["queues"].as_array().unwrap().iter().map(|queue| &queue["name"]).collect();
    assert_eq!(found, [&names[2], &names[1]]);
    assert_eq!(listed["pagination"]["total"], 3);
    let found = http.get(&format!("/api/v1/resources/find?prefix={prefix}-")).await.expect(200);
    assert_eq!(found["queues"], json!(names));
}

#[tokio::test]
async fn figures_of_the_server_include_connections_and_the_oldest_snapshot() {
    let http = shared_sidecar();
    let sql = http.sql().await;
    sql.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    let database = http.get("/api/v1/analytics/postgres-stats").await.expect(200);
    assert!(database["databaseBytes"].as_u64().unwrap() > 1_000_000);
    assert!(database["oldestSnapshotSeconds"].as_f64().unwrap() >= 0.2, "{}", database["oldestSnapshotSeconds"]);
    assert!(http.get("/metrics").await.expect(200)["connections"].as_u64().unwrap() >= 1);
}

#[tokio::test]
async fn messages_of_a_parallel_partition_have_their_own_progress() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.configure(&queue, &json!({"parallel": "all", "leaseTime": 3600})).await;
    push(http, &queue, "p", &["slow", "done", "running", "waiting"]).await;
    let mut popped = Vec::new();
    for _ in 0..3 {
        popped.extend(http.pop(&queue, "consumerGroup=g&subscriptionMode=all&batch=1").await);
    }
    http.ack(&popped[1], "completed").await;
    let page = http.get(&format!("/api/v1/messages?queue={queue}")).await.expect(200);
    assert_eq!(ids(&page), ["waiting", "running", "done", "slow"]);
    for (listed, (consumed_by, is_leased)) in
        page["messages"].as_array().unwrap().iter().zip([(0, false), (0, true), (1, false), (0, true)])
    {
        let (partition, id) = (listed["partitionId"].as_str().unwrap(), listed["transactionId"].as_str().unwrap());
        assert_eq!(listed["busStatus"]["consumedBy"], consumed_by, "{id}");
        assert_eq!(listed["leaseExpiresAt"].is_string(), is_leased, "{id}");
        let single = http.get(&format!("/api/v1/messages/{partition}/{id}")).await.expect(200);
        assert_eq!(single["consumerGroups"][0]["consumed"], consumed_by == 1, "{id}");
    }
}

#[tokio::test]
async fn dead_letter_is_unconsumed_and_can_be_leased_after_a_seek() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.configure(&queue, &json!({"parallel": "all", "leaseTime": 3600, "deadLetterQueue": true})).await;
    push(http, &queue, "p", &["slow", "done", "dead"]).await;
    let pop = async || http.pop(&queue, "consumerGroup=g&subscriptionMode=all&batch=1").await.remove(0);
    for status in ["completed", "completed", "dlq"] {
        http.ack(&pop().await, status).await;
    }
    let progress = async || {
        let page = http.get(&format!("/api/v1/messages?queue={queue}")).await.expect(200);
        let dead = &page["messages"][0];
        (dead["busStatus"]["consumedBy"].as_i64().unwrap(), dead["leaseExpiresAt"].is_string())
    };
    assert_eq!(progress().await, (1, false));
    let seek = format!("SELECT queen.seek('{queue}', 'g', to_timestamp => '-infinity')");
    http.sql().await.batch_execute(&seek).await.unwrap();
    pop().await;
    http.ack(&pop().await, "completed").await;
    assert_eq!(progress().await, (0, false));
    pop().await;
    assert_eq!(progress().await, (0, true));
}

#[tokio::test]
async fn an_impossible_time_zone_is_the_fault_of_the_caller() {
    let http = crate::shared_sidecar();
    for path in ["messages", "dlq/list", "analytics/history"] {
        http.get(&format!("/api/v1/{path}?from=2026-01-01T00:00:00%2B99:99")).await.expect(400);
    }
}
