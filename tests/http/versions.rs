//! A sidecar waits for the update of an outdated extension, says so, loses nothing, and continues without a restart.

use crate::health::wait_for_log;
use crate::maintenance::{pop_until, set_push_maintenance};
use crate::sidecar_with;
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Response, Sidecar, json};

const UPDATE: &str = "ALTER EXTENSION queen UPDATE";

#[track_caller]
fn assert_asks_for_update(response: &Response, release: &str) {
    let body = response.expect(503);
    let error = body["error"].as_str().unwrap();
    assert!([release, env!("CARGO_PKG_VERSION"), UPDATE].iter().all(|part| error.contains(part)), "{error}");
}

async fn check_update_from(release: &str) {
    let cluster = shared_cluster();
    // The current release creates all roles.
    cluster.fresh_database().await;
    let database = cluster.empty_database();
    cluster.psql(&database, &format!("CREATE EXTENSION queen VERSION '{release}'"));
    // An outdated extension cannot name its encrypted queues, so only a sidecar that remembers them can buffer.
    let folder = cluster.socket_dir().join(format!("buffer-{database}"));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("encrypted-queues.json"), r#"{"defaultTenant": []}"#).unwrap();
    let http = Sidecar::start_with(cluster, &database, &[("FILE_BUFFER_DIR", folder.to_str().unwrap())]);
    let health = http.get("/health").await;
    assert_asks_for_update(&health, release);
    assert_eq!((&health.json()["status"], &health.json()["extension"]), (&json!("unhealthy"), &json!(release)));
    let push = json!({"items": [{"queue": "q", "payload": 0}]});
    let id = "00000000-0000-0000-0000-000000000007";
    for (path, body) in [
        ("/api/v1/push", push.clone()),
        ("/api/v1/ack", json!({"transactionId": "t", "partitionId": id, "status": "completed"})),
        ("/api/v1/transaction", json!({"operations": [{"type": "push", "items": push["items"]}]})),
        ("/api/v1/configure", json!({"queue": "q", "options": {}})),
        (&format!("/api/v1/lease/{id}/extend"), json!({})),
    ] {
        assert_asks_for_update(&http.post(path, &body).await, release);
    }
    for path in ["pop/queue/q", "pop/queue/q?wait=true", "messages", "dlq/events", "dlq/stats", "status"] {
        assert_asks_for_update(&http.get(&format!("/api/v1/{path}")).await, release);
    }
    assert!(http.get("/metrics/prometheus").await.text.contains("queen_database_up 0\n"));

    set_push_maintenance(&http, true).await;
    for n in 1..=3 {
        assert_eq!(http.push("q", &[json!(n)]).await[0]["status"], "buffered");
    }
    set_push_maintenance(&http, false).await;
    wait_for_log(&http, &["cannot resend buffered pushes", UPDATE]).await;
    let buffers = http.get("/api/v1/status/buffers").await.expect(200);
    assert_eq!((&buffers["pending"], &buffers["failed"]), (&json!(3), &json!(0)));

    http.sql().await.batch_execute(UPDATE).await.unwrap();
    assert_eq!(http.get("/health").await.expect(200)["extension"], env!("CARGO_PKG_VERSION"));
    http.push("q", &[json!(4)]).await;
    assert_eq!(pop_until(&http, 4).await, [1, 2, 3, 4]);
    http.get("/api/v1/dlq/events").await.expect(200);
}

#[tokio::test]
async fn sidecar_waits_for_the_update_from_0_0_1() {
    check_update_from("0.0.1").await;
}

#[tokio::test]
async fn sidecar_waits_for_the_update_from_0_1_0() {
    check_update_from("0.1.0").await;
}

#[tokio::test]
async fn a_sidecar_of_another_release_names_what_to_replace() {
    let http = sidecar_with(&[("QUEEN_RUN_REPLAYS", "false")]).await;
    let sql = http.sql().await;
    // Stands in for the library of another release, which accepts its own catalog.
    let accept = "CREATE OR REPLACE FUNCTION queen.current_tenant() RETURNS uuid LANGUAGE sql AS 'SELECT NULL::uuid'";
    sql.batch_execute(accept).await.unwrap();
    let set_version = "UPDATE pg_extension SET extversion = $1 WHERE extname = 'queen'";
    sql.execute(set_version, &[&"0.1.0"]).await.unwrap();
    assert_asks_for_update(&http.get("/health").await, "0.1.0");
    sql.execute(set_version, &[&"10.0.0"]).await.unwrap();
    // A load balancer must keep the sidecar, which still pushes and pops.
    let (health, advice) = (http.get("/health").await.expect(200), "replace the sidecar with that of version 10.0.0");
    assert_eq!(health["status"], "degraded");
    assert!(health["error"].as_str().unwrap().contains(advice), "{health}");
    wait_for_log(&http, &[advice]).await;
    sql.batch_execute("ALTER FUNCTION queen.list_jobs RENAME TO later").await.unwrap();
    let refusal = http.get("/api/v1/jobs/matching").await.expect(503);
    assert!(refusal["error"].as_str().unwrap().contains(advice), "{refusal}");
}

#[tokio::test]
async fn prepared_statements_survive_a_change_of_their_result_type() {
    let http = sidecar_with(&[]).await;
    // Each connection that has served a push has prepared its statement.
    for n in 0..8 {
        http.push("q", &[json!(n)]).await;
    }
    let change = "ALTER FUNCTION queen.push_batch_json RENAME TO earlier;
         CREATE FUNCTION queen.push_batch_json(text) RETURNS varchar LANGUAGE sql AS 'SELECT queen.earlier($1)'";
    http.sql().await.batch_execute(change).await.unwrap();
    for n in 8..16 {
        http.push("q", &[json!(n)]).await;
    }
    assert_eq!(pop_until(&http, 16).await, (0..16).collect::<Vec<_>>());
}
