//! Pages may have old counts, but they show what a client has just created, changed or deleted through the same sidecar.

use crate::sidecar;
use queen_tests::sidecar::json;
use tokio_postgres::Client;

/// Lets `requests` wait for a lock, because a result is cached for ten times as long as its query took.
async fn slowly<T>(sql: &Client, queries: usize, requests: impl Future<Output = T>) {
    sql.batch_execute("BEGIN; LOCK queen.queue").await.unwrap();
    let release = async {
        let waiting = format!(
            "SELECT count(*) >= {queries} FROM pg_locks WHERE NOT granted AND relation = 'queen.queue'::regclass \
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
        );
        while !sql.query_one(&waiting, &[]).await.unwrap().get::<_, bool>(0) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        sql.batch_execute("SELECT pg_sleep(0.2); COMMIT").await.unwrap();
    };
    tokio::join!(requests, release);
}

#[tokio::test]
async fn the_cached_page_of_a_queue_shows_what_was_just_changed() {
    let http = sidecar().await;
    let sql = http.sql().await;
    http.push("q", &[json!(1)]).await;
    http.pop("q", "consumerGroup=g&subscriptionMode=all&autoAck=true").await;
    let page = async || http.get("/api/v1/resources/queues/q/partitions").await.expect(200);
    let cache_the_page = async || {
        http.configure("base", &json!({})).await;
        slowly(&sql, 1, page()).await;
    };

    cache_the_page().await;
    http.configure("q", &json!({"retryLimit": 7})).await;
    assert_eq!(page().await["options"]["retryLimit"], 7);
    cache_the_page().await;
    http.post("/api/v1/consumer-groups/g/queues/q/pause", &json!({"reason": "stocktaking"})).await.expect(200);
    assert_eq!(page().await["groups"][0]["paused"], true);
    cache_the_page().await;
    http.post("/api/v1/consumer-groups/g/queues/q/seek", &json!({"timestamp": "2000-01-01T00:00:00Z"}))
        .await
        .expect(200);
    assert_eq!(page().await["groups"][0]["waiting"], 1);
}

#[tokio::test]
async fn a_cached_list_shows_what_was_just_created_or_deleted() {
    let http = sidecar().await;
    let sql = http.sql().await;
    let lists = ["/api/v1/resources/queues", "/api/v1/consumer-groups", "/api/v1/resources/namespaces"];
    let cache_the_lists = async || {
        http.configure("base", &json!({})).await;
        slowly(&sql, 2, async { tokio::join!(http.get(lists[0]), http.get(lists[1])) }).await;
    };
    let shows = async |list: usize, name: &str| http.get(lists[list]).await.text.contains(&format!("\"{name}\""));

    cache_the_lists().await;
    http.configure("configured", &json!({"namespace": "shop"})).await;
    assert!(shows(0, "configured").await && shows(2, "shop").await);
    cache_the_lists().await;
    http.push("pushed", &[json!(1)]).await;
    assert!(shows(0, "pushed").await);
    cache_the_lists().await;
    http.pop("pushed", "consumerGroup=billing&subscriptionMode=all").await;
    assert!(shows(1, "billing").await);
    cache_the_lists().await;
    http.post("/api/v1/transaction", &json!([{"type": "push", "queue": "transacted", "payload": 1}])).await.expect(200);
    assert!(shows(0, "transacted").await);
    cache_the_lists().await;
    http.delete("/api/v1/resources/queues/pushed").await.expect(200);
    assert!(!shows(0, "pushed").await && !shows(1, "billing").await);
}
