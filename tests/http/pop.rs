//! `GET /api/v1/pop…`: parameters, responses, pops from several queues, and conflation.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};
use std::collections::HashSet;

/// Pushes payloads into partitions.
async fn push_to(http: &Sidecar, queue: &str, items: &[(&str, i64)]) {
    let items: Vec<Value> = items.iter().map(|(p, n)| json!({"queue": queue, "partition": p, "payload": n})).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
}

#[tokio::test]
async fn popped_message_has_all_fields_that_the_sdks_need() {
    let (http, q) = (shared_sidecar(), unique_queue());
    push_to(http, &q, &[("eu-1", 5)]).await;
    let response = http.get(&format!("/api/v1/pop/queue/{q}?consumerGroup=g&subscriptionMode=all")).await;
    assert_eq!(response.headers["content-type"], "application/json");
    let body = response.expect(200);
    assert_eq!((&body["success"], &body["partitionsClaimed"]), (&json!(true), &json!(1)));
    assert_eq!((&body["queue"], &body["partition"], &body["consumerGroup"]), (&json!(q), &json!("eu-1"), &json!("g")));
    let message = &body["messages"][0];
    for name in ["id", "transactionId", "createdAt", "partitionId", "partition", "leaseId", "consumerGroup"] {
        assert!(message[name].as_str().is_some_and(|text| !text.is_empty()), "{name} of {message}");
    }
    for name in ["traceId", "producerSub"] {
        assert_eq!(message.get(name), Some(&Value::Null), "{name}");
    }
    assert_eq!((&message["data"], &message["deliveryAttempt"]), (&json!(5), &json!(1)));
    assert_eq!((&message["leaseId"], &message["partitionId"]), (&body["leaseId"], &body["partitionId"]));
    let created = message["createdAt"].as_str().unwrap();
    assert!(created.ends_with('Z') && created.len() == "2026-07-30T12:34:56.000000Z".len(), "{created}");
}

#[tokio::test]
async fn times_always_have_microseconds() {
    let (http, q) = (shared_sidecar(), unique_queue());
    // About one time in ten ends with a zero, which must not be left out.
    for n in 0..60 {
        http.push(&q, &[json!(n)]).await;
    }
    for message in http.pop(&q, "").await {
        let created = message["createdAt"].as_str().unwrap();
        assert!(created.ends_with('Z') && created.len() == "2026-07-30T12:34:56.000000Z".len(), "{created}");
    }
}

#[tokio::test]
async fn pop_without_messages_returns_204_without_a_body() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for path in [
        format!("/api/v1/pop/queue/{q}"),
        format!("/api/v1/pop/queue/{q}/partition/p"),
        "/api/v1/pop?namespace=nobody-has-it".to_owned(),
        format!("/api/v1/pop/queue/{q}?wait=true&timeout=1"),
        format!("/api/v1/pop/queue/{q}?wait=true&timeout=-5"),
        format!("/api/v1/pop/queue/{q}?wait=true&timeout=0"),
    ] {
        let response = http.get(&path).await;
        assert_eq!((response.status, response.text.as_str()), (204, ""), "{path}");
        assert!(!response.headers.contains_key("content-length"), "{path}");
        assert!(!response.headers.contains_key("transfer-encoding"), "{path}");
    }
}

#[tokio::test]
async fn invalid_parameters_return_400() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for params in [
        "batch=abc",
        "batch=1.5",
        "batch=99999999999999",
        "partitions=x",
        "leaseSeconds=x",
        "timeout=soon",
        "wait=perhaps",
        "autoAck=2",
        "conflation=maybe",
        "consumerGroup=a%00b",
        "consumerGroup=%20",
        "consumerGroup=g&subscriptionMode=all&leaseSeconds=604801",
        // Queen MQ treats unknown values as `new`.
        "consumerGroup=g&subscriptionFrom=whenever",
        "consumerGroup=g&conflation=true&autoAck=true",
        "conflation=true",
    ] {
        let response = http.get(&format!("/api/v1/pop/queue/{q}?{params}")).await.expect(400);
        assert!(response["error"].as_str().is_some_and(|text| !text.is_empty()), "{params}: {response}");
        assert_eq!((&response["success"], &response["messages"]), (&json!(false), &json!([])), "{params}");
    }
    for path in ["/api/v1/pop/queue/a%01b", "/api/v1/pop/queue/%20", "/api/v1/pop/queue/q/partition/%0a"] {
        http.get(path).await.expect(400);
    }
    assert_eq!(payloads_of(&http.pop(&q, "").await), [1], "the rejected pops claimed nothing");
}

#[tokio::test]
async fn empty_and_unknown_parameters_are_ignored() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let params = "batch=&wait=&timeout=&consumerGroup=&subscriptionFrom=&leaseSeconds=&autopilot=true&namespace=x&y";
    let body = http.get(&format!("/api/v1/pop/queue/{q}?{params}")).await.expect(200);
    assert_eq!(body["consumerGroup"], "__QUEUE_MODE__");
}

#[tokio::test]
async fn pop_returns_200_messages_of_one_partition_by_default() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<(&str, i64)> = (0..500).map(|n| (if n < 250 { "a" } else { "b" }, n)).collect();
    push_to(http, &q, &items).await;
    let body = http.get(&format!("/api/v1/pop/queue/{q}")).await.expect(200);
    assert_eq!((body["messages"].as_array().unwrap().len(), &body["partitionsClaimed"]), (200, &json!(1)));
    assert_eq!(http.pop(&q, "batch=0").await.len(), 1, "a batch of 0 counts as 1");
    assert_eq!(http.pop(&q, "batch=1").await.len(), 0, "both partitions are leased");
}

#[tokio::test]
async fn partitions_of_a_pop_share_its_batch_size() {
    let (http, q) = (shared_sidecar(), unique_queue());
    push_to(http, &q, &[("a", 1), ("a", 2), ("b", 3), ("b", 4), ("c", 5), ("c", 6)]).await;
    let body = http.get(&format!("/api/v1/pop/queue/{q}?batch=3&partitions=0")).await.expect(200);
    assert_eq!((body["messages"].as_array().unwrap().len(), &body["partitionsClaimed"]), (3, &json!(2)));
    let rest = http.pop(&q, "batch=100&partitions=100").await;
    let partitions: HashSet<&str> = rest.iter().map(|m| m["partition"].as_str().unwrap()).collect();
    assert_eq!(partitions.len(), 1, "the others are leased");
}

#[tokio::test]
async fn pop_of_a_partition_returns_only_its_messages() {
    let (http, q) = (shared_sidecar(), unique_queue());
    push_to(http, &q, &[("a", 1), ("b", 2)]).await;
    let body = http.get(&format!("/api/v1/pop/queue/{q}/partition/b?partitions=9")).await.expect(200);
    assert_eq!((&body["partition"], payloads_of(body["messages"].as_array().unwrap())), (&json!("b"), vec![&json!(2)]));
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}/partition/c")).await.status, 204);
    assert_eq!(payloads_of(&http.pop(&q, "partitions=9").await), [1]);
}

#[tokio::test]
async fn pop_with_auto_ack_takes_no_lease() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, "").await;
    http.ack(&popped[0], "retry").await;
    let popped = http.pop(&q, "autoAck=true").await;
    assert_eq!((&popped[0]["leaseId"], &popped[0]["data"]), (&json!(""), &json!(1)));
    // Old clients acknowledge these messages anyway.
    assert_eq!(http.ack(&popped[0], "completed").await["success"], true);
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn pop_by_namespace_and_task_finds_all_matching_queues() {
    let http = shared_sidecar();
    let (one, two, other, namespace) = (unique_queue(), unique_queue(), unique_queue(), unique_queue());
    for (q, task) in [(&one, "a"), (&two, "b")] {
        http.post("/api/v1/configure", &json!({"queue": q, "namespace": namespace, "task": task})).await.expect(200);
    }
    for (n, q) in [&one, &two, &other].into_iter().enumerate() {
        push_to(http, q, &[("p", n as i64)]).await;
    }
    let body = http.get(&format!("/api/v1/pop?namespace={namespace}&task=b")).await.expect(200);
    assert_eq!((&body["queue"], payloads_of(body["messages"].as_array().unwrap())), (&json!(""), vec![&json!(1)]));
    let body = http.get(&format!("/api/v1/pop?namespace={namespace}&partitions=9")).await.expect(200);
    assert_eq!(payloads_of(body["messages"].as_array().unwrap()), [0]);
    // A push into any of these queues wakes a waiting pop.
    let path = format!("/api/v1/pop?namespace={namespace}&partitions=9&wait=true&timeout=20000");
    let (body, ()) = tokio::join!(http.get(&path), async {
        tokio::time::sleep(std::time::Duration::from_millis(150)).await;
        push_to(http, &one, &[("fresh", 7)]).await;
    });
    assert_eq!(payloads_of(body.expect(200)["messages"].as_array().unwrap()), [7]);
}

#[tokio::test]
async fn first_pop_of_a_group_decides_where_the_group_starts() {
    let http = shared_sidecar();
    for (params, count) in [
        ("subscriptionMode=all", 1),
        ("subscriptionMode=anything", 1),
        ("subscriptionMode=%20NEW_only%20", 0),
        ("subscriptionMode=new", 0),
        ("", 0),
        ("subscriptionMode=all&subscriptionFrom=now", 0),
        ("subscriptionFrom=2000-01-01T00:00:00Z", 1),
        ("subscriptionMode=all&subscriptionFrom=2999-01-01T00:00:00Z", 0),
    ] {
        let q = unique_queue();
        http.push(&q, &[json!(1)]).await;
        assert_eq!(http.pop(&q, &format!("consumerGroup=g&{params}")).await.len(), count, "{params}");
    }
}

#[tokio::test]
async fn conflating_pop_returns_the_newest_message_of_each_partition() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let path = format!("/api/v1/pop/queue/{q}?consumerGroup=g&conflation=true&subscriptionMode=all");
    let empty = http.get(&path).await.expect(200);
    assert_eq!((&empty["messages"], &empty["conflation"]), (&json!([]), &json!(true)));
    push_to(http, &q, &[("a", 1), ("a", 2), ("a", 3), ("b", 4), ("b", 5)]).await;
    let body = http.get(&path).await.expect(200);
    assert_eq!(body["conflation"], true);
    let messages = body["messages"].as_array().unwrap();
    let newest: HashSet<i64> = messages.iter().map(|m| m["data"].as_i64().unwrap()).collect();
    assert_eq!((messages.len(), newest), (2, HashSet::from([3, 5])), "one message of each partition");
    let a = messages.iter().find(|m| m["partition"] == "a").unwrap();
    assert_eq!(http.ack(a, "completed").await["conflated"], 2);
    // A response without messages says that the group conflates, too, even after waiting.
    let waited = http.get(&format!("{path}&wait=true&timeout=300")).await.expect(200);
    assert_eq!((&waited["messages"], &waited["conflation"]), (&json!([]), &json!(true)));
}

#[tokio::test]
async fn pop_reports_a_conflict_with_the_conflation_of_its_group() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let path = |params: &str| format!("/api/v1/pop/queue/{q}?consumerGroup=g&subscriptionMode=all{params}");
    http.push(&q, &[json!(1), json!(2)]).await;
    let plain = http.get(&path("&batch=1")).await.expect(200);
    assert!(plain.get("conflation").is_none() && plain.get("conflationConflict").is_none());
    for params in ["&conflation=true", "&conflation=true&wait=true&timeout=200"] {
        let empty = http.get(&path(params)).await.expect(200);
        assert_eq!((&empty["messages"], &empty["conflationConflict"]), (&json!([]), &json!(true)), "{params}");
        assert!(empty.get("conflation").is_none(), "{empty}");
    }
    http.ack(&plain["messages"][0], "completed").await;
    let body = http.get(&path("&conflation=true")).await.expect(200);
    assert_eq!(
        (&body["conflationConflict"], payloads_of(body["messages"].as_array().unwrap())),
        (&json!(true), vec![&json!(2)])
    );
}

#[tokio::test]
async fn delivery_attempt_counts_the_deliveries_of_the_first_message() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    let popped = http.pop(&q, "").await;
    http.ack_all(&[(&popped[0], "completed"), (&popped[1], "retry")]).await;
    let again = http.pop(&q, "").await;
    assert_eq!((payloads_of(&again), &again[0]["deliveryAttempt"]), (vec![&json!(2)], &json!(2)));
    http.ack(&again[0], "completed").await;
    http.push(&q, &[json!(3)]).await;
    assert_eq!(http.pop(&q, "").await[0]["deliveryAttempt"], 1);
}

#[tokio::test]
async fn failures_are_those_of_each_message() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    for failures in 0..2 {
        let popped = http.pop(&q, "").await;
        assert_eq!((&popped[0]["failures"], &popped[1]["failures"]), (&json!(failures), &json!(0)));
        assert_eq!(popped[1]["deliveryAttempt"], failures + 1);
        let mut ack = json!({"status": "failed", "delay": 0});
        for name in ["transactionId", "partitionId", "leaseId"] {
            ack[name] = popped[0][name].clone();
        }
        assert_eq!(http.post("/api/v1/ack", &ack).await.expect(200)[0]["success"], true);
    }
}

// The SDKs for Python and JavaScript do not encode names in paths.
#[tokio::test]
async fn names_in_a_path_may_be_encoded_or_not() {
    let http = shared_sidecar();
    let q = format!("{}a+b:c@d,e;f(g)!*'~", unique_queue());
    let encoded: String = q.bytes().map(|b| format!("%{b:02X}")).collect();
    for (n, path) in [&q, &encoded].into_iter().enumerate() {
        push_to(http, &q, &[("x+y", n as i64)]).await;
        let body = http.get(&format!("/api/v1/pop/queue/{path}/partition/x+y?autoAck=true")).await.expect(200);
        assert_eq!((&body["queue"], payloads_of(body["messages"].as_array().unwrap())), (&json!(q), vec![&json!(n)]));
    }
    // In the query, a plus is a space.
    push_to(http, &q, &[("p", 1)]).await;
    let body =
        http.get(&format!("/api/v1/pop/queue/{encoded}?consumerGroup=a+b%2Bc&subscriptionMode=all")).await.expect(200);
    assert_eq!(body["consumerGroup"], "a b+c");
}

#[tokio::test]
async fn ten_thousand_messages_are_pushed_popped_and_settled_in_one_request_each() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<(&str, i64)> = (0..10_000).map(|n| ("p", n)).collect();
    push_to(http, &q, &items).await;
    let popped = http.pop(&q, "batch=20000").await;
    assert!(
        payloads_of(&popped).into_iter().eq(items.iter().map(|(_, n)| n).map(|n| json!(n)).collect::<Vec<_>>().iter())
    );
    let acks: Vec<(&Value, &str)> = popped.iter().map(|message| (message, "completed")).collect();
    let acked = http.ack_all(&acks).await;
    assert_eq!(acked.len(), 10_000);
    assert!(acked.iter().all(|response| response["success"] == true));
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

/// Clients of the Queen MQ API need no change to share a parallel partition.
#[tokio::test]
async fn consumers_of_a_parallel_queue_get_different_messages_of_one_partition() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(0)]).await;
    assert_eq!(http.configure(&q, &json!({})).await["parallel"], "none");
    http.configure(&q, &json!({"parallel": "all", "retryBackoff": "none"})).await;
    http.push(&q, &[json!(1), json!(2), json!(3)]).await;
    let mut leased = Vec::new();
    for _ in 0..3 {
        leased.extend(http.pop(&q, "consumerGroup=g&subscriptionMode=all&batch=1").await);
    }
    assert_eq!(payloads_of(&leased), [&json!(0), &json!(1), &json!(2)]);
    // The messages are acknowledged one by one, in any order.
    assert_eq!(http.ack(&leased[2], "completed").await["success"], true);
    assert_eq!(http.ack(&leased[0], "failed").await["success"], true);
    let rest = http.pop(&q, "consumerGroup=g").await;
    let mut payloads = payloads_of(&rest);
    payloads.sort_by_key(|payload| payload.as_i64());
    assert_eq!(payloads, [&json!(0), &json!(3)]);
}

#[tokio::test]
async fn a_new_group_gets_the_message_that_creates_its_queue_between_two_polls() {
    let http = shared_sidecar();
    for wait in ["wait=false", "wait=true&timeout=50"] {
        let (namespace, task) = (unique_queue(), unique_queue());
        let queue = format!("{namespace}.{task}");
        let paths = [
            format!("/api/v1/pop?namespace={namespace}&consumerGroup=a"),
            format!("/api/v1/pop?task={task}&consumerGroup=b"),
            format!("/api/v1/pop/queue/{queue}/partition/p?consumerGroup=c"),
        ];
        for path in &paths {
            http.get(&format!("{path}&subscriptionMode=new&{wait}")).await.expect(204);
        }
        push_to(http, &queue, &[("p", 7)]).await;
        for path in &paths {
            let body = http.get(&format!("{path}&subscriptionMode=new")).await.expect(200);
            assert_eq!(payloads_of(body["messages"].as_array().unwrap()), [7], "{path}");
        }
    }
}
