//! Routes for operators and consoles: queues, messages, dead letters, consumer groups and traces.

use crate::{payloads_of, shared_sidecar, sidecar, unique_queue};
use queen_tests::sidecar::{Method, Response, Sidecar, Value, json};
use std::time::{Duration, Instant};

/// Returns the path of a message.
fn message_path(message: &Value) -> String {
    let part = |name: &str| message[name].as_str().unwrap();
    format!("/api/v1/messages/{}/{}", part("partitionId"), part("transactionId"))
}

fn keys(value: &Value) -> Vec<&str> {
    value.as_object().unwrap_or_else(|| panic!("not an object: {value}")).keys().map(String::as_str).collect()
}

#[track_caller]
fn assert_has_keys(value: &Value, names: &[&str]) {
    let keys = keys(value);
    for name in names {
        assert!(keys.contains(name), "{name} is missing in {value}");
    }
}

#[tokio::test]
async fn deleting_a_queue_removes_its_messages_dead_letters_and_groups() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    let popped = http.pop(&q, "consumerGroup=g&subscriptionMode=all").await;
    http.ack(&popped[0], "dlq").await;
    let path = format!("/api/v1/resources/queues/{q}");
    assert_eq!(http.delete(&path).await.expect(200), json!({"deleted": true, "queue": q, "existed": true}));
    assert_eq!(http.get(&path).await.expect(404)["error"], "Queue not found");
    assert_eq!(http.get(&format!("/api/v1/dlq?queue={q}")).await.expect(200)["messages"], json!([]));
    assert_eq!(http.delete(&path).await.expect(200)["existed"], false);
    // A queue created later with the same name is a new queue.
    http.push(&q, &[json!(3)]).await;
    let again = http.pop(&q, "consumerGroup=g&subscriptionMode=all").await;
    assert_eq!(payloads_of(&again), [3]);
    assert_ne!(again[0]["partitionId"], popped[0]["partitionId"]);
}

#[tokio::test]
async fn queue_routes_report_message_counts() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<Value> = [("b", 1), ("a", 2), ("b", 3), ("b", 4)]
        .iter()
        .map(|(p, n)| json!({"queue": q, "partition": p, "payload": n}))
        .collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let popped = http.get(&format!("/api/v1/pop/queue/{q}/partition/b?batch=2")).await.expect(200);
    http.ack(&popped["messages"][0], "completed").await;

    let detail = http.get(&format!("/api/v1/resources/queues/{q}")).await.expect(200);
    assert_has_keys(
        &detail,
        &[
            "id",
            "name",
            "namespace",
            "task",
            "createdAt",
            "options",
            "partitions",
            "totals",
            "retainedBytes",
            "segments",
        ],
    );
    // The 21 options of Queen MQ, and those that it does not have.
    assert_has_keys(&detail["options"], &queen_core::options::OPTION_NAMES);
    let partitions = detail["partitions"].as_array().unwrap();
    assert_eq!((&partitions[0]["name"], &partitions[1]["name"]), (&json!("a"), &json!("b")));
    let stats = &partitions[1]["stats"];
    let numbers =
        ["total", "pending", "processing", "completed", "deadLetter"].map(|name| stats[name].as_i64().unwrap());
    // `pending` is not compared, because Queen MQ does not define whether it includes `processing`.
    assert_eq!((numbers[0], numbers[2], numbers[3], numbers[4]), (3, 1, 1, 0), "{stats}");
    assert_eq!(detail["totals"]["total"], 4);
    assert_eq!(detail["segments"]["messages"], 4);

    // If counting is slow, the server returns a cached list that is some seconds old.
    let begun = Instant::now();
    let entry = loop {
        let listed = http.get("/api/v1/resources/queues").await.expect(200);
        let entry = listed["queues"].as_array().unwrap().iter().find(|entry| entry["name"] == json!(q));
        match entry.filter(|entry| entry["messages"]["total"] == 4) {
            Some(entry) => break entry.clone(),
            None => assert!(begun.elapsed() < Duration::from_secs(30), "the queue is not listed"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    assert_has_keys(
        &entry,
        &["id", "name", "namespace", "task", "createdAt", "partitions", "retainedBytes", "segments", "messages"],
    );
    assert_eq!((&entry["partitions"], &entry["messages"]["total"]), (&json!(2), &json!(4)));

    let depth = http.get(&format!("/api/v1/resources/queues/{q}/depth")).await.expect(200);
    assert_has_keys(
        &depth,
        &[
            "queue",
            "group",
            "pending",
            "processing",
            "ready",
            "partitionsPending",
            "partitionsReady",
            "conflation",
            "effectivePending",
            "effectiveReady",
            "partitions",
        ],
    );
    assert_eq!((&depth["pending"], &depth["processing"], &depth["ready"]), (&json!(3), &json!(1), &json!(2)));
    http.get("/api/v1/resources/queues/not-there/depth").await.expect(404);
    assert_has_keys(
        &http.get("/api/v1/resources/overview").await.expect(200),
        &["queues", "partitions", "namespaces", "tasks", "messages", "lag"],
    );
    assert_has_keys(&http.get("/api/v1/resources/namespaces").await.expect(200), &["namespaces"]);
    assert_has_keys(&http.get("/api/v1/resources/tasks").await.expect(200), &["tasks"]);
}

#[tokio::test]
async fn status_of_a_message_changes_with_pop_and_ack() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!({"n": 1}), json!(2)]).await;
    let list = async |status: &str| {
        let listed = http.get(&format!("/api/v1/messages?queue={q}&status={status}")).await.expect(200);
        let numbers: Vec<Value> = listed["messages"].as_array().unwrap().iter().map(|m| m["data"].clone()).collect();
        assert_eq!(listed["total"], numbers.len());
        numbers
    };
    assert_eq!(list("pending").await, [json!(2), json!({"n": 1})], "newest first");
    let popped = http.pop(&q, "").await;
    assert_eq!(list("processing").await.len(), 2);
    let detail = http.get(&message_path(&popped[0])).await.expect(200);
    assert_has_keys(
        &detail,
        &[
            "id",
            "transactionId",
            "data",
            "payload",
            "traceId",
            "producerSub",
            "createdAt",
            "partitionId",
            "partition",
            "queue",
            "queuePath",
            "namespace",
            "task",
            "status",
            "errorMessage",
            "retryCount",
            "leaseExpiresAt",
            "queueConfig",
            "consumerGroups",
            "mode",
        ],
    );
    assert_eq!(
        (&detail["data"], &detail["payload"], &detail["status"]),
        (&json!({"n": 1}), &json!({"n": 1}), &json!("processing"))
    );
    assert_eq!(detail["queuePath"], format!("{q}/Default"));
    http.ack_all(&[(&popped[0], "completed"), (&popped[1], "dlq")]).await;
    assert_eq!(list("completed").await, [json!({"n": 1})]);
    assert_eq!(list("dead_letter").await, [json!(2)]);
    assert_eq!(http.get(&message_path(&popped[1])).await.expect(200)["errorMessage"], "said dlq");

    // Only dead letters can be deleted or replayed.
    let live = http.delete(&message_path(&popped[0])).await.expect(404);
    assert_eq!((&live["success"], &live["error"]), (&json!(false), &json!("Message not found")));
    http.post(&format!("{}/retry", message_path(&popped[0])), &json!({})).await.expect(404);
    assert_eq!(http.delete(&message_path(&popped[1])).await.expect(200)["success"], true);
    http.delete(&message_path(&popped[1])).await.expect(404);
    for path in ["/api/v1/messages/no-uuid/t", "/api/v1/messages/11111111-2222-7333-8444-555555555555/t"] {
        assert_eq!(http.get(path).await.expect(404)["error"], "Message not found", "{path}");
        http.delete(path).await.expect(404);
        http.post(&format!("{path}/retry"), &json!({})).await.expect(404);
    }
}

/// Pushes `n` messages into a new queue and files each as a dead letter. Returns the queue and its dead letters.
async fn file_dead_letters(http: &Sidecar, n: usize) -> (String, Vec<Value>) {
    let q = unique_queue();
    http.push(&q, &(0..n).map(|n| json!({ "n": n })).collect::<Vec<_>>()).await;
    for _ in 0..n {
        let popped = http.pop(&q, "batch=1").await;
        http.ack(&popped[0], "dlq").await;
    }
    (q.clone(), list_dead_letters(http, &format!("queue={q}")).await)
}

async fn list_dead_letters(http: &Sidecar, params: &str) -> Vec<Value> {
    http.get(&format!("/api/v1/dlq?{params}")).await.expect(200)["messages"].as_array().unwrap().clone()
}

async fn replay(http: &Sidecar, row: &Value, body: &str) -> Response {
    http.post_text(&format!("/api/v1/dlq/{}/replay", row["id"].as_str().unwrap()), body).await
}

#[tokio::test]
async fn dead_letters_are_listed_newest_first_in_pages() {
    let http = shared_sidecar();
    let (q, listed) = file_dead_letters(http, 5).await;
    assert_eq!(listed.iter().map(|row| row["data"]["n"].as_i64().unwrap()).collect::<Vec<_>>(), [4, 3, 2, 1, 0]);
    assert_has_keys(
        &listed[0],
        &[
            "id",
            "transactionId",
            "partitionId",
            "queue",
            "partition",
            "consumerGroup",
            "errorMessage",
            "retryCount",
            "data",
            "createdAt",
            "failedAt",
        ],
    );
    assert_eq!((&listed[0]["queue"], &listed[0]["consumerGroup"]), (&json!(q), &json!("__QUEUE_MODE__")));
    assert_eq!(list_dead_letters(http, &format!("queue={q}&limit=2&offset=1")).await, listed[1..3]);
    assert_eq!(list_dead_letters(http, &format!("queue={q}&consumerGroup=other")).await.len(), 0);
    assert_eq!(
        list_dead_letters(http, &format!("queue={q}&partition=x&from=y&to=z")).await.len(),
        5,
        "filters that only SDKs send are ignored"
    );
    let page = http.get(&format!("/api/v1/dlq?queue={q}&limit=2&offset=nonsense")).await.expect(200);
    assert_eq!(page["pagination"], json!({"limit": 2, "offset": 0}));
    assert_eq!(page["total"], 2, "the total counts only this page");

    let purge = format!("/api/v1/dlq?queue={q}");
    assert_eq!(http.delete(&format!("{purge}&consumerGroup=other")).await.expect(200)["deleted"], 0);
    assert_eq!(
        http.delete(&purge).await.expect(200),
        json!({"success": true, "deleted": 5, "queue": q, "consumerGroup": null})
    );
    assert_eq!(list_dead_letters(http, &format!("queue={q}")).await.len(), 0);
}

#[tokio::test]
async fn replay_uses_the_queue_and_partition_of_the_request() {
    let http = shared_sidecar();
    let (q, listed) = file_dead_letters(http, 4).await;
    let other = unique_queue();
    let response = replay(http, &listed[0], &json!({"queue": format!(" {other} "), "partition": "p"}).to_string())
        .await
        .expect(200);
    assert_eq!((&response["queue"], &response["partition"]), (&json!(other), &json!("p")));
    assert_has_keys(
        &response,
        &[
            "success",
            "result",
            "queue",
            "partition",
            "consumerGroup",
            "dlqId",
            "originalTransactionId",
            "replayedAs",
            "dlqRowRemoved",
        ],
    );
    assert_has_keys(
        &response["replayedAs"],
        &["index", "message_id", "transaction_id", "queueName", "status", "offset"],
    );
    assert_eq!(response["originalTransactionId"], listed[0]["transactionId"]);
    let popped = http.pop(&other, "").await;
    assert_eq!((&popped[0]["data"], &popped[0]["partition"]), (&listed[0]["data"], &json!("p")));
    assert_eq!(popped[0]["id"], response["replayedAs"]["message_id"]);
    for (n, body) in ["", "  ", "{}"].into_iter().enumerate() {
        assert_eq!(
            replay(http, &listed[n + 1], body).await.expect(200)["queue"],
            json!(q),
            "replayed into its own queue: {body:?}"
        );
    }
    let gone = replay(http, &listed[0], "").await.expect(404);
    assert_eq!((&gone["result"], &gone["dlqId"]), (&json!("gone"), &listed[0]["id"]));
}

#[tokio::test]
async fn repeated_replay_returns_duplicate_and_keeps_the_dead_letter() {
    let http = shared_sidecar();
    let (q, listed) = file_dead_letters(http, 1).await;
    let item =
        json!({"queue": q, "payload": "here", "transactionId": format!("dlq:{}", listed[0]["id"].as_str().unwrap())});
    http.post("/api/v1/push", &json!({"items": [item]})).await.expect(201);
    let response = replay(http, &listed[0], "").await.expect(200);
    assert_eq!((&response["success"], &response["result"]), (&json!(true), &json!("duplicate")));
    assert_eq!((&response["dlqRowRemoved"], &response["replayedAs"]["status"]), (&json!(false), &json!("duplicate")));
    assert_eq!(response["replayedAs"]["message_id"], "00000000-0000-0000-0000-000000000000");
    assert_eq!(list_dead_letters(http, &format!("queue={q}")).await.len(), 1);
}

#[tokio::test]
async fn replay_to_an_invalid_destination_is_rejected_and_keeps_the_dead_letter() {
    let http = shared_sidecar();
    let (q, listed) = file_dead_letters(http, 1).await;
    for body in
        ["[]", "5", "no", "{\"queue\":\"\"}", "{\"partition\":\" \"}", "{\"queue\":5}", "{\"queue\":\"a\\u0001\"}"]
    {
        let response = replay(http, &listed[0], body).await.expect(400);
        assert_eq!(response["success"], false, "{body}");
        assert_has_keys(&response, &["error", "message"]);
    }
    assert_eq!(list_dead_letters(http, &format!("queue={q}")).await, listed);
}

#[tokio::test]
async fn concurrent_replays_move_a_dead_letter_only_once() {
    let http = shared_sidecar();
    let (q, listed) = file_dead_letters(http, 1).await;
    let replays =
        tokio::join!(replay(http, &listed[0], ""), replay(http, &listed[0], "{}"), replay(http, &listed[0], ""));
    let mut statuses = [replays.0.status, replays.1.status, replays.2.status];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 404, 404]);
    assert_eq!(http.pop(&q, "").await.len(), 1);
}

#[tokio::test]
async fn consumer_groups_are_listed_per_queue_until_they_are_deleted() {
    let http = sidecar().await;
    http.push("q", &[json!(1), json!(2), json!(3)]).await;
    let popped = http.pop("q", "consumerGroup=g&subscriptionMode=all&batch=1").await;
    http.ack(&popped[0], "completed").await;
    let listed = http.get("/api/v1/consumer-groups").await.expect(200);
    let g = listed.as_array().unwrap().iter().find(|group| group["name"] == "g").expect("the group");
    assert_has_keys(
        g,
        &[
            "name",
            "topics",
            "queueName",
            "members",
            "totalLag",
            "maxTimeLag",
            "state",
            "subscriptionMode",
            "conflation",
        ],
    );
    assert_eq!((&g["queueName"], &g["topics"], &g["totalLag"]), (&json!("q"), &json!(["q"]), &json!(2)));
    let detail = http.get("/api/v1/consumer-groups/g").await.expect(200);
    assert_has_keys(
        &detail["q"]["partitions"][0],
        &["partition", "workerId", "totalConsumed", "offsetLag", "timeLagSeconds", "leaseActive"],
    );
    assert_eq!(detail["q"]["partitions"][0]["offsetLag"], 2);
    assert_eq!((&g["conflation"], &detail["q"]["conflation"]), (&json!(false), &json!(false)));
    assert_eq!(http.get("/api/v1/consumer-groups/nobody").await.expect(200), json!({}));
    assert_eq!(http.get("/api/v1/consumer-groups/lagging?minLagSeconds=100000").await.expect(200), json!([]));

    let response = http.delete("/api/v1/consumer-groups/g/queues/q?deleteMetadata=true").await.expect(200);
    assert_eq!(
        (&response["success"], &response["consumerGroup"], &response["queueName"]),
        (&json!(true), &json!("g"), &json!("q"))
    );
    assert_eq!((&response["deletedPartitions"], &response["metadataDeleted"]), (&json!(1), &json!(true)));
    assert_eq!(
        payloads_of(&http.pop("q", "consumerGroup=g&subscriptionMode=all").await),
        [1, 2, 3],
        "the deleted group starts again at the first message"
    );
    assert_eq!(http.delete("/api/v1/consumer-groups/g").await.expect(200)["deletedPartitions"], 1);
    assert_eq!(http.delete("/api/v1/consumer-groups/nobody").await.expect(200)["deletedPartitions"], 0);
    http.push("q", &[json!(4)]).await;
    assert_eq!(
        http.pop("q", "consumerGroup=g&subscriptionMode=new").await.len(),
        0,
        "deleting the group deleted its subscription, too"
    );
}

#[tokio::test]
async fn seek_moves_a_group_in_a_queue_or_in_one_partition() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<Value> = ["a", "b"].iter().map(|p| json!({"queue": q, "partition": p, "payload": p})).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let pop = async || http.pop(&q, "consumerGroup=g&subscriptionMode=all&partitions=0&autoAck=true").await.len();
    assert_eq!(pop().await, 2);
    let whole = format!("/api/v1/consumer-groups/g/queues/{q}/seek");
    let one = format!("/api/v1/consumer-groups/g/queues/{q}/partitions/a/seek");
    let past = json!({"timestamp": "2000-01-01T00:00:00Z"});
    let response = http.post(&whole, &past).await.expect(200);
    assert_eq!(
        (&response["success"], &response["seekToEnd"], &response["partitionsUpdated"]),
        (&json!(true), &json!(false), &json!(2))
    );
    assert_eq!(pop().await, 2);
    let response = http.post(&one, &past).await.expect(200);
    assert_eq!((&response["partitionName"], &response["updated"]), (&json!("a"), &json!(true)));
    assert_eq!(pop().await, 1);
    http.post(&whole, &past).await.expect(200);
    // Without a body, the group moves to the end of the partition.
    http.send(http.request(Method::POST, &one)).await.expect(200);
    assert_eq!(pop().await, 1);
    let missing = http.post("/api/v1/consumer-groups/g/queues/not-there/seek", &past).await.expect(404);
    assert_eq!((&missing["success"], &missing["partitionsUpdated"]), (&json!(false), &json!(0)));
    http.post(&format!("/api/v1/consumer-groups/g/queues/{q}/partitions/z/seek"), &past).await.expect(404);
    // Queen MQ returns 500 here. Queen returns 400, because the client has to correct the request.
    http.post(&whole, &json!({"timestamp": "whenever"})).await.expect(400);
}

#[tokio::test]
async fn traces_are_found_by_message_and_by_name() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let message = http.pop(&q, "").await[0].clone();
    let name = format!("trace-of-{q}");
    let body = json!({
        "transactionId": message["transactionId"], "partitionId": message["partitionId"], "data": {"step": 1},
        "traceNames": [name], "eventType": "step", "consumerGroup": null,
    });
    let made = http.post("/api/v1/traces", &body).await.expect(201);
    assert_eq!(made["success"], true);
    assert!(made["traceId"].is_string());
    let path = message_path(&message).replace("/messages/", "/traces/");
    let traces = http.get(&path).await.expect(200);
    assert_has_keys(
        &traces["traces"][0],
        &["id", "event_type", "data", "consumer_group", "worker_id", "created_at", "trace_names"],
    );
    assert_eq!(traces["traces"][0]["data"], json!({"step": 1}));
    let named = http.get(&format!("/api/v1/traces/by-name/{name}")).await.expect(200);
    assert_eq!(named["traces"][0]["transaction_id"], message["transactionId"]);
    let names = http.get("/api/v1/traces/names").await.expect(200);
    assert!(names["trace_names"].as_array().unwrap().iter().any(|n| n["trace_name"] == json!(name)), "{names}");
    for (missing, error) in
        [("data", "data is required"), ("transactionId", "transactionId and partitionId are required")]
    {
        let mut body = body.clone();
        body[missing] = Value::Null;
        assert_eq!(http.post("/api/v1/traces", &body).await.expect(400)["error"], error);
    }
}

#[tokio::test]
async fn consumer_group_routes_report_conflation() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let group = format!("latest-of-{q}");
    http.pop(&q, &format!("consumerGroup={group}&subscriptionMode=all&conflation=true")).await;
    http.push(&q, &[json!(1), json!(2), json!(3)]).await;
    let listed = http.get("/api/v1/consumer-groups").await.expect(200);
    let listed = listed.as_array().unwrap().iter().find(|listed| listed["name"] == json!(group)).expect("the group");
    assert_eq!(listed["conflation"], true);
    assert_eq!(http.get(&format!("/api/v1/consumer-groups/{group}")).await.expect(200)[&q]["conflation"], true);
    let depth = http.get(&format!("/api/v1/resources/queues/{q}/depth?group={group}")).await.expect(200);
    let counts = (&depth["pending"], &depth["effectivePending"], &depth["effectiveReady"]);
    assert_eq!(
        (&depth["conflation"], counts),
        (&json!(true), (&json!(3), &json!(1), &json!(1))),
        "effective counts have one message per partition"
    );
}

/// Pushes one message to each partition `p0000` to `p<count - 1>`, in this order.
async fn push_to_partitions(http: &Sidecar, queue: &str, count: usize) {
    let items: Vec<Value> =
        (0..count).map(|n| json!({"queue": queue, "partition": format!("p{n:04}"), "payload": n})).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
}

#[tokio::test]
async fn each_page_of_partitions_has_the_totals_of_all_partitions() {
    // The shared sidecar may still have cached counts from before this queue existed.
    let (http, q) = (sidecar().await, unique_queue());
    push_to_partitions(&http, &q, 5).await;
    http.pop(&q, "consumerGroup=g&subscriptionMode=all").await;
    let names = |page: &Value, key: &str| {
        let partitions = page["partitions"].as_array().unwrap().iter();
        partitions.map(|p| p[key].as_str().unwrap().to_owned()).collect::<Vec<_>>().join(" ")
    };
    for (route, key, total) in [
        (format!("/api/v1/status/queues/{q}"), "name", "/totals/messages/total"),
        (format!("/api/v1/resources/queues/{q}"), "name", "/totals/total"),
        (format!("/api/v1/resources/queues/{q}/depth"), "partition", "/pending"),
        (format!("/api/v1/resources/queues/{q}/depth?group=g"), "partition", "/pending"),
        (format!("/api/v1/resources/queues/{q}/depth?group=new"), "partition", "/pending"),
    ] {
        let and = if route.contains('?') { '&' } else { '?' };
        let all = http.get(&route).await.expect(200);
        assert_eq!((names(&all, key).as_str(), &all["next"]), ("p0000 p0001 p0002 p0003 p0004", &Value::Null));
        let first = http.get(&format!("{route}{and}limit=3")).await.expect(200);
        assert_eq!((names(&first, key).as_str(), &first["next"]), ("p0000 p0001 p0002", &json!("p0002")), "{route}");
        let last = http.get(&format!("{route}{and}limit=3&after=p0002")).await.expect(200);
        assert_eq!((names(&last, key).as_str(), &last["next"]), ("p0003 p0004", &Value::Null), "{route}");
        for page in [&all, &first, &last] {
            assert_eq!(page.pointer(total), Some(&json!(5)), "{route}");
            for counted in ["totals", "partitionsPending", "partitionsReady", "processing", "ready"] {
                assert_eq!(page[counted], all[counted], "{route} {counted}");
            }
        }
    }
}

#[tokio::test]
async fn lists_cover_1_000_partitions_and_report_that_there_are_more() {
    let http = sidecar().await;
    push_to_partitions(&http, "q", 1000).await;
    let listing = "/api/v1/messages?queue=q&limit=1";
    let lagging = "/api/v1/consumer-groups/lagging?minLagSeconds=0";
    http.pop("q", "consumerGroup=g&subscriptionMode=all").await;
    let response = http.get(lagging).await;
    assert_eq!(response.headers.get("x-queen-more"), None);
    assert_eq!(response.expect(200).as_array().map(Vec::len), Some(1000));

    http.push("q", &[json!("newest")]).await;
    let newest = http.get(listing).await.expect(200);
    assert_eq!((&newest["searchedPartitions"], &newest["messages"][0]["data"]), (&json!(1000), &json!("newest")));
    let old = http.get(&format!("{listing}&partition=p0000")).await.expect(200);
    assert_eq!((&old["searchedPartitions"], &old["messages"][0]["data"]), (&Value::Null, &json!(0)));
    // The partition of the leased message may not be among those that were written to last.
    let leased = http.get(&format!("{listing}&status=processing")).await.expect(200);
    assert_eq!((&leased["searchedPartitions"], &leased["total"]), (&Value::Null, &json!(1)));
    // On a slow machine, the server reuses the counts of the first request for a while.
    let deadline = Instant::now() + Duration::from_secs(30);
    let response = loop {
        let response = http.get(lagging).await;
        if response.headers.contains_key("x-queen-more") {
            break response;
        }
        assert!(Instant::now() < deadline, "the response does not report the 1,001st partition");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(response.headers["x-queen-more"], "true");
    assert_eq!(response.expect(200).as_array().map(Vec::len), Some(1000));
    let liveness = http.get("/api/v1/analytics/partition-liveness?queue=q&limit=2").await.expect(200);
    assert_eq!(liveness["partitions"].as_array().map(Vec::len), Some(2));
    assert_eq!(liveness["partitions"][0]["partition"], "Default");
}
