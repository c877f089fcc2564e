//! Slow statements are cancelled, and leave enough database connections for pushes and pops.

use crate::sidecar_with;
use queen_tests::Client;
use queen_tests::sidecar::{Method, Sidecar, json};
use std::time::{Duration, Instant};

/// Blocks all queries of traces and dead letters until the returned client is dropped.
async fn lock_tables(http: &Sidecar) -> Client {
    let sql = http.sql().await;
    let lock = "BEGIN; LOCK TABLE queen.trace, queen.trace_name, queen.dead_letter_record IN ACCESS EXCLUSIVE MODE";
    sql.batch_execute(lock).await.expect("locked");
    sql
}

/// Sends this request, and disconnects after 5 seconds. Panics if a response arrives before.
async fn give_up(http: &Sidecar, path: &str) {
    let request = http.request(Method::GET, path).timeout(Duration::from_secs(5));
    assert!(http.try_send(request).await.is_err(), "the client disconnects before it gets a response");
}

/// Checks after 2 seconds that half of the 6 connections wait for a lock, and that the others still push.
async fn push_with_the_other_connections(http: &Sidecar) {
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(count_waiting(http).await, 3, "half of the connections");
    for n in 0..10 {
        http.push("q", &[json!(n)]).await;
    }
}

/// Counts the statements of the sidecar that wait for a lock.
async fn count_waiting(http: &Sidecar) -> i64 {
    let count = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'queen-sidecar' \
                 AND datname = current_database() AND wait_event_type = 'Lock'";
    http.sql().await.query_one(count, &[]).await.expect("a count").get(0)
}

#[tokio::test]
async fn statements_of_requests_are_cancelled_after_thirty_seconds() {
    let http = sidecar_with(&[]).await;
    http.push("q", &[json!(1)]).await;
    let popped = http.pop("q", "").await;
    let trace =
        json!({"transactionId": popped[0]["transactionId"], "partitionId": popped[0]["partitionId"], "data": 1});
    let _lock = lock_tables(&http).await;
    let began = Instant::now();
    // One of each kind: a function call, a call in the name of a person, and a query.
    let responses = tokio::join!(
        http.post("/api/v1/traces", &trace),
        http.delete("/api/v1/dlq?queue=q"),
        http.get("/api/v1/traces/names"),
    );
    assert!((29..60).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    for response in [responses.0, responses.1, responses.2] {
        assert!(
            response.expect(500)["error"].as_str().unwrap().contains("the time limit is 30 seconds"),
            "{}",
            response.text
        );
    }
    assert_eq!(count_waiting(&http).await, 0);
}

#[tokio::test]
async fn a_statement_that_an_administrator_cancels_does_not_report_the_time_limit() {
    let http = sidecar_with(&[]).await;
    let _lock = lock_tables(&http).await;
    let sql = http.sql().await;
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                  WHERE datname = current_database() AND wait_event_type = 'Lock'";
    let cancel_waiting = async {
        while sql.execute(cancel, &[]).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let response = tokio::select! {
        response = http.get("/api/v1/traces/names") => response,
        () = cancel_waiting => panic!("cannot cancel statements"),
    };
    assert_eq!(response.expect(500)["error"], "canceling statement due to user request");
}

#[tokio::test]
async fn queries_of_consoles_use_half_of_the_connections_and_end_with_their_client() {
    let http = sidecar_with(&[("QUEEN_POOL_SIZE", "6")]).await;
    let _lock = lock_tables(&http).await;
    let browse = || give_up(&http, "/api/v1/traces/names");
    let push = push_with_the_other_connections(&http);
    tokio::join!(browse(), browse(), browse(), browse(), browse(), browse(), browse(), browse(), push);
    let began = Instant::now();
    while count_waiting(&http).await > 0 {
        assert!(began.elapsed() < Duration::from_secs(20), "queries continue after their clients have disconnected");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn queries_whose_results_clients_share_use_half_of_the_connections() {
    let http = sidecar_with(&[("QUEEN_POOL_SIZE", "6")]).await;
    http.push("q", &[json!(0)]).await;
    let _lock = lock_tables(&http).await;
    // The sidecar runs a query for each prefix.
    let paths =
        ["a", "b", "c", "d", "e", "f"].map(|prefix| format!("/api/v1/resources/queues/q/partitions?prefix={prefix}"));
    let count = |n: usize| give_up(&http, &paths[n]);
    let push = push_with_the_other_connections(&http);
    tokio::join!(count(0), count(1), count(2), count(3), count(4), count(5), push);
}
