//! The sidecar batches concurrent requests into one transaction. Each client still gets the results of its own request.

use crate::{payloads_of, shared_sidecar, sidecar, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::collections::{BTreeMap, HashSet};
use std::future::Future;
use std::time::Duration;
use tokio::task::JoinSet;

/// Runs one task per client concurrently, and returns their results.
async fn run_concurrently<T: Send + 'static>(
    clients: impl IntoIterator<Item: Future<Output = T> + Send + 'static>,
) -> Vec<T> {
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn(client);
    }
    tasks.join_all().await
}

#[tokio::test]
async fn concurrent_pushes_return_their_own_results_and_keep_each_clients_order() {
    const CLIENTS: usize = 32;
    let (http, q) = (shared_sidecar(), unique_queue());
    let ids = run_concurrently((0..CLIENTS).map(|client| {
        let q = q.clone();
        async move {
            let mut ids = Vec::new();
            for n in 0..10 {
                let item = |k: usize| {
                    let id = format!("c{client}-{n}-{k}");
                    json!({"queue": q, "partition": format!("p{}", client % 3), "payload": [client, n * 2 + k], "transactionId": id})
                };
                // Every third request repeats its first item, every fifth an earlier one.
                let mut items = vec![item(0), item(1)];
                if n % 3 == 0 {
                    items.push(item(0));
                }
                let pushed = http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
                let pushed = pushed.as_array().unwrap();
                assert_eq!(pushed.len(), items.len());
                for (n, (result, item)) in pushed.iter().zip(&items).enumerate() {
                    assert_eq!((&result["index"], &result["transaction_id"]), (&json!(n), &item["transactionId"]));
                    assert_eq!(result["status"], if n == 2 { "duplicate" } else { "queued" });
                }
                if n % 3 == 0 {
                    assert_eq!(pushed[2]["message_id"], pushed[0]["message_id"]);
                }
                ids.extend(pushed[..2].iter().map(|r| r["message_id"].as_str().unwrap().to_owned()));
            }
            ids
        }
    }))
    .await;
    let ids: HashSet<String> = ids.into_iter().flatten().collect();
    assert_eq!(ids.len(), CLIENTS * 20, "each result has its own message id");

    let popped = http.pop(&q, "batch=10000&partitions=10").await;
    let popped_ids: HashSet<String> = popped.iter().map(|m| m["id"].as_str().unwrap().to_owned()).collect();
    assert_eq!((popped.len(), popped_ids), (CLIENTS * 20, ids));
    let mut by_client: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    for message in &popped {
        by_client.entry(message["data"][0].as_i64().unwrap()).or_default().push(message["data"][1].as_i64().unwrap());
    }
    for (client, numbers) in by_client {
        assert!(numbers.is_sorted(), "client {client}: {numbers:?}");
    }
}

#[tokio::test]
async fn concurrent_pushes_share_commits() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let mut commits = usize::MAX;
    // The size of the batches depends on the machine, so one successful round of five is enough.
    for _ in 0..5 {
        run_concurrently((0..64).map(|n| {
            let q = q.clone();
            async move { http.push(&q, &[json!(n)]).await }
        }))
        .await;
        let popped = http.pop(&q, "autoAck=true").await;
        assert_eq!(popped.len(), 64);
        // Messages stored by one commit have the same time.
        let times: HashSet<&str> = popped.iter().map(|m| m["createdAt"].as_str().unwrap()).collect();
        commits = commits.min(times.len());
        if commits < 48 {
            return;
        }
    }
    panic!("64 concurrent requests needed at least {commits} commits in each round");
}

#[tokio::test]
async fn concurrent_pushes_of_one_transaction_id_store_one_message() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for round in 0..3 {
        let responses = run_concurrently((0..32).map(|n| {
            let item = json!({"queue": q, "payload": n, "transactionId": format!("same{round}")});
            async move { http.post("/api/v1/push", &json!({"items": [item]})).await.expect(201) }
        }))
        .await;
        let queued = responses.iter().filter(|a| a[0]["status"] == "queued").count();
        let ids: HashSet<&str> = responses.iter().map(|a| a[0]["message_id"].as_str().unwrap()).collect();
        assert_eq!((queued, ids.len()), (1, 1));
        assert_eq!(http.pop(&q, "autoAck=true").await.len(), 1);
    }
}

#[tokio::test]
async fn rejected_push_does_not_fail_other_pushes_of_its_batch() {
    let (http, good, secret) = (shared_sidecar(), unique_queue(), unique_queue());
    // No key is configured, so pushes to the encrypted queue are rejected.
    http.configure(&secret, &json!({"encryptionEnabled": true})).await;
    for round in 0..3 {
        let responses = run_concurrently((0..32).map(|n| {
            let q = if n == 17 { secret.clone() } else { good.clone() };
            let item = json!({"queue": q, "payload": [round, n]});
            async move { (n, http.post("/api/v1/push", &json!({"items": [item]})).await) }
        }))
        .await;
        for (n, response) in responses {
            if n == 17 {
                let error = response.expect(503);
                assert!(error["error"].as_str().unwrap().contains("encrypt"), "{error}");
            } else {
                assert_eq!(response.expect(201)[0]["status"], "queued");
            }
        }
        assert_eq!(http.pop(&good, "autoAck=true").await.len(), 31, "each message is stored once");
    }
    assert_eq!(http.pop(&secret, "autoAck=true").await.len(), 0);
}

/// Pushes one message into each of `partitions` partitions of a new queue, and pops them all under one lease.
async fn pop_from_partitions(http: &Sidecar, partitions: usize) -> Vec<Value> {
    let q = unique_queue();
    let items: Vec<Value> =
        (0..partitions).map(|n| json!({"queue": q, "partition": n.to_string(), "payload": n})).collect();
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    let popped = http.pop(&q, "partitions=0").await;
    assert_eq!(popped.len(), partitions);
    popped
}

#[tokio::test]
async fn concurrent_acks_return_their_own_results() {
    let http = shared_sidecar();
    let popped = pop_from_partitions(http, 32).await;
    let responses = run_concurrently(popped.into_iter().enumerate().map(|(n, mut message)| async move {
        let status = ["completed", "failed", "retry", "dlq"][n % 4];
        if n % 8 == 0 {
            message["leaseId"] = json!("wrong");
        }
        if n == 4 {
            message["partitionId"] = json!("no uuid");
        }
        (n, message["transactionId"].clone(), http.ack(&message, status).await)
    }))
    .await;
    for (n, id, response) in responses {
        assert_eq!((&response["transactionId"], &response["index"]), (&id, &json!(0)));
        assert_eq!(response["success"], json!(n % 8 != 0 && n != 4), "{n}: {response}");
        assert_eq!(response["dlq"], json!(n % 4 == 3));
        assert_eq!(response["error"].is_null(), n % 8 != 0 && n != 4);
    }
}

#[tokio::test]
async fn failed_and_completed_acks_of_two_requests_are_not_merged() {
    let http = shared_sidecar();
    for _ in 0..5 {
        let q = unique_queue();
        http.configure(&q, &json!({"retryBackoff": "none"})).await;
        http.push(&q, &[json!(1), json!(2), json!(3)]).await;
        let popped = http.pop(&q, "").await;
        // The ack that is processed first ends the lease. A completion is then rejected, and a failure is late.
        let (failed, completed) = tokio::join!(http.ack(&popped[0], "failed"), http.ack(&popped[2], "completed"));
        assert_ne!(failed["success"], failed["dlq"], "{failed}");
        let left = http.pop(&q, "").await;
        match (failed["dlq"] == true, completed["success"] == true) {
            (false, false) => {
                assert_eq!(payloads_of(&left), [1, 2, 3]);
                assert_eq!(completed["error"], "invalid or expired lease");
            }
            (true, true) => assert_eq!(left.len(), 0),
            both => panic!("{both:?}: {failed} {completed}"),
        }
    }
}

#[tokio::test]
async fn disconnecting_clients_do_not_affect_other_pushes_of_their_batch() {
    let http = sidecar().await;
    let q = unique_queue();
    let pushes = (0..40).map(|n| {
        let request = http
            .request(queen_tests::sidecar::Method::POST, "/api/v1/push")
            .body(json!({"items": [{"queue": q, "payload": n}]}).to_string());
        async move {
            if n % 2 == 0 {
                // Usually the client disconnects before it gets a response.
                _ = tokio::time::timeout(std::time::Duration::from_micros(300), request.send()).await;
                None
            } else {
                Some(request.send().await.expect("a response").status().as_u16())
            }
        }
    });
    let responses = run_concurrently(pushes).await;
    assert_eq!(responses.into_iter().flatten().filter(|status| *status == 201).count(), 20);
    let popped = http.pop(&q, "").await;
    let kept = popped.iter().filter(|m| m["data"].as_i64().unwrap() % 2 == 1).count();
    assert_eq!(kept, 20);
}

/// Locks the partition `held` of a queue in an open transaction, and returns the connection.
async fn lock_partition(http: &Sidecar, q: &str) -> queen_tests::Client {
    let sql = http.sql().await;
    let hold = format!("BEGIN; SELECT queen.push('{q}', '1', 'held'); SELECT queen.flush()");
    sql.batch_execute(&hold).await.expect("a locked partition");
    sql
}

fn start_push(http: &Sidecar, q: &str, partition: &str) -> tokio::task::JoinHandle<u16> {
    let body = json!({"items": [{"queue": q, "partition": partition, "payload": 1}]}).to_string();
    let request = http.request(Method::POST, "/api/v1/push").body(body);
    tokio::spawn(async move { request.send().await.expect("a response").status().as_u16() })
}

#[tokio::test]
async fn pushes_to_other_partitions_do_not_wait_for_a_locked_partition() {
    let http = sidecar().await;
    let q = unique_queue();
    // The partition has to exist, because a transaction that creates one blocks the creation of others in this queue.
    assert_eq!(start_push(&http, &q, "held").await.unwrap(), 201);
    let sql = lock_partition(&http, &q).await;
    let stuck = start_push(&http, &q, "held");
    // Wait until this push is blocked. Pushes that arrive together with it could share its call and wait, too.
    let waits = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    let observer = http.sql().await;
    while observer.query(waits, &[]).await.unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // These are too few to start a second call at once. It starts because the first call is slow.
    for n in 0..3 {
        let other = start_push(&http, &q, &format!("free{n}"));
        let answered = tokio::time::timeout(Duration::from_secs(20), other).await;
        assert_eq!(answered.expect("a response while the other partition is locked").unwrap(), 201);
    }
    assert!(!stuck.is_finished());
    sql.batch_execute("COMMIT").await.unwrap();
    assert_eq!(stuck.await.unwrap(), 201);
}

#[tokio::test]
async fn calls_of_disconnected_clients_do_not_block_later_requests() {
    let http = sidecar().await;
    let q = unique_queue();
    let sql = lock_partition(&http, &q).await;
    let operations = json!({"operations": [{"type": "push", "queue": q, "partition": "held", "payload": 2}]});
    for _ in 0..3 {
        let request = http.request(Method::POST, "/api/v1/transaction").body(operations.to_string());
        assert!(
            tokio::time::timeout(Duration::from_millis(200), request.send()).await.is_err(),
            "the transaction waits for the locked partition"
        );
    }
    // These are more requests than database connections, so every connection would be used.
    for _ in 0..16 {
        let asked = http.post_text("/api/v1/lease/01a22c00-27b6-7e52-9142-09828ab9f254/extend", "");
        let response = tokio::time::timeout(Duration::from_secs(20), asked).await;
        response.expect("a response although earlier clients disconnected").expect(200);
    }
    sql.batch_execute("COMMIT").await.unwrap();
}

#[tokio::test]
async fn ack_of_100_000_partitions_takes_less_than_a_minute() {
    let http = sidecar().await;
    let items: Vec<Value> =
        (0..100_000).map(|n| json!({"transactionId": "x", "partitionId": format!("p{n}")})).collect();
    let body = json!({ "acknowledgments": items }).to_string();
    let request = http.request(Method::POST, "/api/v1/ack/batch").body(body);
    // Comparing each partition with every other would take minutes.
    let response = tokio::time::timeout(Duration::from_secs(60), http.send(request)).await.expect("a response");
    assert_eq!(response.expect(200).as_array().map(Vec::len), Some(100_000));
}
