//! Which preset a queue gets from each route and command that can create it, and where its groups start.

use crate::cli::DeadLetterDatabase;
use crate::{recommended_sidecar, shared_sidecar, sidecar, sidecar_with, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use queen_tests::tokens::{AUTHENTICATION, GRACE};

const RECOMMENDED_PUSH: &str = "/api/v1/push?preset=recommended";

/// Returns the name of the preset whose values a queue has.
async fn preset_of(http: &Sidecar, queue: &str) -> &'static str {
    let query = "SELECT options FROM queen.queues WHERE queue = $1";
    let options: Value = http.sql().await.query_one(query, &[&queue]).await.unwrap().get(0);
    let values =
        json!(["retryLimit", "retryBackoff", "completedRetentionSeconds", "replayTo"].map(|name| &options[name]));
    if values == json!([12, "exponential", 604_800, "group"]) {
        return "recommended";
    }
    assert_eq!(values, json!([3, "none", 0, "all"]), "{queue} has neither preset");
    "Queen MQ"
}

fn push_to(queue: &str) -> Value {
    json!({"items": [{"queue": queue, "payload": 1}]})
}

/// Creates a queue through each route of Queen MQ, and returns their names.
async fn create_through_queen_mq(http: &Sidecar) -> [&'static str; 5] {
    http.push("push", &[json!(1)]).await;
    http.pop("pop", "").await;
    http.configure("configure", &json!({})).await;
    let operations = json!([{"type": "push", "items": push_to("transaction")["items"]}]);
    http.post("/api/v1/transaction", &json!({ "operations": operations })).await.expect(200);
    let timer =
        json!({"op": "schedule", "queue": "timer", "timerKey": "k", "delayMs": 0, "txn": "t", "payload": "MQ=="});
    http.post("/api/v1/timers", &json!([timer])).await.expect(200);
    http.sql().await.batch_execute("CALL queen.run_timers()").await.unwrap();
    ["push", "pop", "configure", "transaction", "timer"]
}

#[tokio::test]
async fn the_routes_of_queen_mq_create_queues_with_its_preset() {
    let http = sidecar().await;
    for queue in create_through_queen_mq(&http).await {
        assert_eq!(preset_of(&http, queue).await, "Queen MQ", "{queue}");
    }
}

#[tokio::test]
async fn use_defaults_gives_those_queues_the_recommended_preset() {
    let http = recommended_sidecar().await;
    for queue in create_through_queen_mq(&http).await {
        assert_eq!(preset_of(&http, queue).await, "recommended", "{queue}");
    }
    http.sql().await.batch_execute("SELECT queen.use_defaults(NULL)").await.unwrap();
    http.push("later", &[json!(1)]).await;
    assert_eq!([preset_of(&http, "push").await, preset_of(&http, "later").await], ["recommended", "Queen MQ"]);
}

#[tokio::test]
async fn a_new_group_starts_where_the_preset_of_its_queue_says() {
    let http = sidecar().await;
    let sql = http.sql().await;
    http.push("of_http", &[json!(1)]).await;
    sql.batch_execute("SELECT queen.push('of_sql', '1')").await.unwrap();
    for (group, statement) in [("before", "SELECT"), ("after", "SELECT queen.use_defaults()")] {
        sql.batch_execute(statement).await.unwrap();
        for (queue, messages) in [("of_http", 0), ("of_sql", 1)] {
            assert_eq!(http.pop(queue, &format!("consumerGroup={group}")).await.len(), messages, "{queue}, {group}");
        }
    }
}

#[tokio::test]
async fn a_push_can_ask_for_the_recommended_preset_and_changes_no_existing_queue() {
    let http = sidecar_with(&AUTHENTICATION).await;
    let push = async |path: &str, queues: &[&str]| {
        let items: Vec<Value> = queues.iter().map(|queue| json!({"queue": queue, "payload": 1})).collect();
        let request = http.request(Method::POST, path).bearer_auth(GRACE).body(json!({ "items": items }).to_string());
        http.send(request).await
    };
    push("/api/v1/push", &["old"]).await.expect(201);
    push(RECOMMENDED_PUSH, &["new", "old", "new"]).await.expect(201);
    assert_eq!([preset_of(&http, "new").await, preset_of(&http, "old").await], ["recommended", "Queen MQ"]);
    push("/api/v1/push?preset=best", &["other"]).await.expect(400);
}

#[tokio::test]
async fn a_buffered_push_keeps_the_preset_that_it_has_asked_for() {
    let http = sidecar().await;
    crate::maintenance::set_push_maintenance(&http, true).await;
    assert_eq!(http.post(RECOMMENDED_PUSH, &push_to("q")).await.expect(201)[0]["status"], "buffered");
    crate::maintenance::set_push_maintenance(&http, false).await;
    assert_eq!(crate::maintenance::pop_until(&http, 1).await, [1]);
    assert_eq!(preset_of(&http, "q").await, "recommended");
}

#[tokio::test]
async fn a_schedule_creates_its_queue_with_the_recommended_preset() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let path = format!("/api/v1/schedules/{q}/nightly");
    let body = json!({"cron": "0 3 * * *", "payload": 1}).to_string();
    http.send(http.request(Method::PUT, &path).body(body)).await.expect(200);
    http.post_text(&format!("{path}/run"), "").await.expect(200);
    http.sql().await.batch_execute("CALL queen.run_timers()").await.unwrap();
    assert_eq!(preset_of(http, &q).await, "recommended");
    http.delete(&path).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_push_creates_its_queue_with_the_recommended_preset() {
    let cluster = queen_tests::shared_cluster();
    let db = DeadLetterDatabase { database: cluster.fresh_database().await };
    db.run("postgres", &["push", "q"], b"1").expect(0);
    assert_eq!(preset_of(&Sidecar::start(cluster, &db.database), "q").await, "recommended");
}
