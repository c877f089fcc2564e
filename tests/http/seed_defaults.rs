//! Each default that Queen MQ's documentation states for failures and dead letters, through its own routes, in a
//! database that has not called `use_defaults`. No test here sets an option.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};

/// More than the deliveries that the recommended preset allows.
const MANY_DELIVERIES: usize = 25;

async fn dead_letters(http: &Sidecar, query: &str) -> Vec<Value> {
    http.get(&format!("/api/v1/dlq?{query}")).await.expect(200)["messages"].as_array().unwrap().clone()
}

/// Makes a dead letter of the group's next message.
async fn bury(http: &Sidecar, queue: &str, group: &str) {
    let popped = http.pop(queue, &format!("batch=1&consumerGroup={group}&subscriptionMode=all")).await;
    assert_eq!(http.ack(&popped[0], "dlq").await["dlq"], true);
}

/// Fails the next message until it is a dead letter, and returns how often. Each retry must come without a pause.
async fn failures_until_dead(http: &Sidecar, queue: &str, status: &str) -> usize {
    for failures in 1..MANY_DELIVERIES {
        let popped = http.pop(queue, "batch=1").await;
        assert_eq!(popped.len(), 1, "no delivery after {} failures", failures - 1);
        if http.ack(&popped[0], status).await["dlq"] == true {
            return failures;
        }
    }
    panic!("the message does not become a dead letter");
}

#[tokio::test]
async fn the_fourth_failure_makes_a_dead_letter_whichever_route_has_created_the_queue() {
    let http = shared_sidecar();
    for route in ["push", "pop", "configure", "transaction"] {
        let q = unique_queue();
        match route {
            "pop" => assert!(http.pop(&q, "").await.is_empty()),
            "configure" => _ = http.configure(&q, &json!({})).await,
            "transaction" => {
                let push = json!({"operations": [{"type": "push", "items": [{"queue": q, "payload": 0}]}]});
                http.post("/api/v1/transaction", &push).await.expect(200);
                http.ack(&http.pop(&q, "").await[0], "completed").await;
            }
            _ => {}
        }
        http.push(&q, &[json!(1), json!(2)]).await;
        assert_eq!(failures_until_dead(http, &q, "failed").await, 4, "{route}");
        let dead = dead_letters(http, &format!("queue={q}")).await;
        assert_eq!((payloads_of(&dead), &dead[0]["retryCount"]), (vec![&json!(1)], &json!(3)), "{route}");
        // The partition continues, with a fresh budget.
        assert_eq!(failures_until_dead(http, &q, "failed").await, 4, "{route}");
    }
}

#[tokio::test]
async fn both_options_for_dead_letters_are_on_and_nothing_is_deleted() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let options = http.configure(&q, &json!({})).await;
    let stated = json!({
        "retryLimit": 3, "deadLetterQueue": true, "dlqAfterMaxRetries": true, "retentionEnabled": false,
        "retentionSeconds": 0, "completedRetentionSeconds": 0,
    });
    for (name, value) in stated.as_object().unwrap() {
        assert_eq!(&options[name], value, "{name}");
    }
}

#[tokio::test]
async fn an_unknown_status_counts_as_a_failure() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    assert_eq!(failures_until_dead(http, &q, "broken").await, 4);
}

#[tokio::test]
async fn neither_an_expired_lease_nor_a_retry_uses_the_budget() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for _ in 0..MANY_DELIVERIES {
        http.expire_lease(&http.pop(&q, "").await[0]["leaseId"]).await;
        http.ack(&http.pop(&q, "").await[0], "retry").await;
    }
    assert_eq!(failures_until_dead(http, &q, "failed").await, 4);
}

#[tokio::test]
async fn the_messages_of_a_batch_share_one_budget() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &(0..5).map(|n| json!(n)).collect::<Vec<_>>()).await;
    // Each delivery completes one more message, and fails the next one for the first time.
    for failures in 1..=4 {
        let batch = http.pop(&q, "batch=10").await;
        assert_eq!(batch.last().unwrap()["data"], 4, "the rest of the batch comes again");
        let results = http.ack_all(&[(&batch[0], "completed"), (&batch[1], "failed")]).await;
        assert_eq!(results[1]["dlq"] == true, failures == 4, "failure {failures}");
    }
}

#[tokio::test]
async fn a_dead_letter_blocks_no_key_of_a_group() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items = [1, 2].map(|n| json!({"queue": q, "partition": "8812", "payload": n}));
    http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    bury(http, &q, "billing").await;
    assert_eq!(payloads_of(&http.pop(&q, "consumerGroup=billing").await), [2]);
}

#[tokio::test]
async fn the_list_of_dead_letters_has_the_newest_hundred() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &(0..101).map(|n| json!(n)).collect::<Vec<_>>()).await;
    for _ in 0..101 {
        bury(http, &q, "billing").await;
    }
    let page = http.get(&format!("/api/v1/dlq?queue={q}")).await.expect(200);
    assert_eq!((&page["pagination"], &page["total"]), (&json!({"limit": 100, "offset": 0}), &json!(100)));
    assert_eq!(page["messages"][0]["data"], 100);
}

#[tokio::test]
async fn a_replay_without_a_body_is_a_new_message_in_the_same_partition_for_all_groups() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for route in ["replay", "retry"] {
        http.post("/api/v1/push", &json!({"items": [{"queue": q, "partition": route, "payload": 1}]}))
            .await
            .expect(201);
        http.pop(&q, "consumerGroup=billing&subscriptionMode=all&autoAck=true").await;
        bury(http, &q, "mailer").await;
        let dead = &dead_letters(http, &format!("queue={q}")).await[0];
        let [id, partition, transaction] =
            ["id", "partitionId", "transactionId"].map(|key| dead[key].as_str().unwrap());
        let path = match route {
            "replay" => format!("/api/v1/dlq/{id}/replay"),
            _ => format!("/api/v1/messages/{partition}/{transaction}/retry"),
        };
        http.post_text(&path, "").await.expect(200);
        for group in ["billing", "mailer"] {
            let again = http.pop(&q, &format!("consumerGroup={group}&autoAck=true")).await;
            assert_eq!((payloads_of(&again), &again[0]["partition"]), (vec![&json!(1)], &json!(route)), "{group}");
        }
    }
}

#[tokio::test]
async fn a_replay_to_a_new_queue_keeps_its_partition_and_creates_the_queue_as_a_push_does() {
    let (http, q, pushed, replayed) = (shared_sidecar(), unique_queue(), unique_queue(), unique_queue());
    http.post("/api/v1/push", &json!({"items": [{"queue": q, "partition": "eu-1", "payload": 1}]})).await.expect(201);
    bury(http, &q, "billing").await;
    let id = dead_letters(http, &format!("queue={q}")).await[0]["id"].as_str().unwrap().to_owned();
    let moved = http.post(&format!("/api/v1/dlq/{id}/replay"), &json!({ "queue": replayed })).await.expect(200);
    assert_eq!(moved["partition"], "eu-1");
    http.push(&pushed, &[json!(1)]).await;
    assert_eq!(http.configure(&replayed, &json!({})).await, http.configure(&pushed, &json!({})).await);
}

#[tokio::test]
async fn a_purge_without_a_group_deletes_the_dead_letters_of_all_groups() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    bury(http, &q, "billing").await;
    bury(http, &q, "mailer").await;
    assert_eq!(http.delete(&format!("/api/v1/dlq?queue={q}")).await.expect(200)["deleted"], 2);
}

#[tokio::test]
async fn namespace_and_task_come_from_the_name_of_the_queue() {
    let (http, namespace) = (shared_sidecar(), unique_queue());
    let q = format!("{namespace}.invoice");
    http.push(&q, &[json!(1)]).await;
    let popped = &http.pop(&q, "").await[0];
    let [partition, transaction] = ["partitionId", "transactionId"].map(|key| popped[key].as_str().unwrap());
    let message = http.get(&format!("/api/v1/messages/{partition}/{transaction}")).await.expect(200);
    assert_eq!((&message["namespace"], &message["task"]), (&json!(namespace), &json!("invoice")));
    assert_eq!(message["queueConfig"]["retryLimit"], 3);
}
