//! `/health`, failing requests and the log say why the sidecar cannot use its database.

use crate::sidecar;
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Sidecar, Value, json};
use std::time::{Duration, Instant};

/// Starts a sidecar that connects to this database with this login.
fn start_with_login(database: &str, login: &str) -> Sidecar {
    let cluster = shared_cluster();
    let url = format!("host={} port={} user={login} dbname={database}", cluster.socket_dir().display(), cluster.port());
    Sidecar::start_with(cluster, database, &[("DATABASE_URL", &url)])
}

/// Sends a push that must fail, and returns its response.
async fn failing_push(http: &Sidecar) -> Value {
    http.post("/api/v1/push", &json!({"items": [{"queue": "q", "payload": 1}]})).await.expect(500)
}

/// Waits until the log has a line with all these words, and returns how many such lines it has.
pub async fn wait_for_log(http: &Sidecar, words: &[&str]) -> usize {
    let began = Instant::now();
    loop {
        let lines = http.log().lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
        if lines > 0 {
            return lines;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "not logged: {words:?}\n{}", http.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn health_reports_the_versions_of_api_extension_and_server() {
    let http = sidecar().await;
    let health = http.get("/health").await.expect(200);
    assert_eq!((&health["status"], &health["database"]), (&json!("healthy"), &json!("connected")));
    assert_eq!(health["version"], "1.6.0", "the version of the Queen MQ API");
    let installed = "SELECT extversion FROM pg_extension WHERE extname = 'queen'";
    let installed: String = http.sql().await.query_one(installed, &[]).await.unwrap().get(0);
    assert_eq!(health["extension"], installed);
    assert!(health["server"].is_string() && health.get("error").is_none(), "{health}");
}

#[tokio::test]
async fn missing_extension_is_reported_until_it_is_created() {
    let cluster = shared_cluster();
    let database = tokio::task::spawn_blocking(|| cluster.empty_database()).await.unwrap();
    let http = Sidecar::start(cluster, &database);
    let sentence = "the database has no extension queen: CREATE EXTENSION queen";
    // The sidecar checks this when it starts, before the first request.
    wait_for_log(&http, &["WARN", sentence]).await;
    let health = http.get("/health").await.expect(503);
    assert_eq!((&health["status"], &health["database"]), (&json!("unhealthy"), &json!("connected")));
    assert_eq!(health["error"], sentence);
    assert!(failing_push(&http).await["error"].as_str().unwrap().starts_with(sentence));
    assert_eq!(http.get("/health").await.status, 503);
    assert_eq!(
        wait_for_log(&http, &["WARN", &format!("\"message\":\"{sentence}")]).await,
        1,
        "logged once: {}",
        http.log()
    );
    assert_eq!(wait_for_log(&http, &["\"request\"", "/api/v1/push", sentence]).await, 1);
    http.sql().await.batch_execute("CREATE EXTENSION queen").await.unwrap();
    assert_eq!(http.get("/health").await.expect(200)["status"], "healthy");
    http.push("q", &[json!(1)]).await;
}

// After a failover, an address may lead to a standby, which is read-only.
#[tokio::test]
async fn standby_is_unhealthy_until_it_is_promoted() {
    let primary = queen_tests::Cluster::start_with(&[("default_transaction_isolation", "repeatable read")]);
    primary.psql("postgres", "CREATE EXTENSION queen; SELECT queen.push('q', '1')");
    // The default must not make the sidecar ask a standby for a transaction that can write.
    let standby = primary.start_standby(&[("default_transaction_read_only", "on")]);
    let url = format!("host={} port={} user=postgres", standby.socket_dir().display(), standby.port());
    let http = Sidecar::start_with(shared_cluster(), "postgres", &[("DATABASE_URL", &url)]);
    http.get("/api/v1/resources/queues/q").await.expect(200);
    let health = http.get("/health").await.expect(503);
    assert_eq!((&health["status"], &health["database"]), (&json!("unhealthy"), &json!("connected")));
    assert!(health["error"].as_str().unwrap().starts_with("the database cannot be written"), "{health}");
    assert!(http.get("/metrics/prometheus").await.text.contains("queen_database_up 0\n"));
    assert!(failing_push(&http).await["error"].as_str().unwrap().starts_with("the database cannot be written"));
    standby.promote();
    http.push("q", &[json!(2)]).await;
    assert_eq!(http.get("/health").await.expect(200)["status"], "healthy");
}

#[tokio::test]
async fn missing_role_of_the_login_is_reported() {
    let cluster = shared_cluster();
    cluster.create_login("no_sidecar", &[]);
    let http = start_with_login(&cluster.fresh_database().await, "no_sidecar");
    let sentence = "the login lacks the role: GRANT queen_sidecar TO";
    wait_for_log(&http, &["WARN", sentence]).await;
    let health = http.get("/health").await.expect(503);
    assert!(health["error"].as_str().unwrap().starts_with(sentence), "{health}");
    assert_eq!(health["database"], "connected");
    assert!(failing_push(&http).await["error"].as_str().unwrap().starts_with(sentence));
    http.sql().await.batch_execute("GRANT queen_sidecar TO no_sidecar").await.unwrap();
    assert_eq!(http.get("/health").await.status, 200);
}

#[tokio::test]
async fn connection_errors_are_logged_once_and_without_the_password() {
    let cluster = shared_cluster();
    let url = "postgresql://ada:never-to-be-logged@127.0.0.1:1/shop";
    let environment = [("DATABASE_URL", url), ("QUEEN_DATABASE_WAIT_SECONDS", "1")];
    let http = Sidecar::start_with(cluster, &cluster.fresh_database().await, &environment);
    for _ in 0..3 {
        assert_eq!(failing_push(&http).await["error"], "pool");
    }
    assert_eq!(http.get("/health").await.expect(503)["database"], "disconnected");
    wait_for_log(&http, &["WARN", "/api/v1/push", "\"error\":\"pool\""]).await;
    let error = ["no database connection", "127.0.0.1:1/shop", "onnection refused"];
    assert_eq!(wait_for_log(&http, &error).await, 1, "{}", http.log());
    _ = http.get("/api/v1/pop/queue/q?wait=true&timeout=500").await;
    wait_for_log(&http, &["cannot listen for commits", "127.0.0.1:1/shop", "onnection refused"]).await;
    assert!(!http.log().contains("never-to-be-logged"), "{}", http.log());
}

#[tokio::test]
async fn rejected_requests_are_logged_with_their_error_at_level_debug() {
    let http = crate::sidecar_with(&[("QUEEN_LOG", "debug")]).await;
    http.post("/api/v1/push", &json!({"items": [{"queue": "q"}]})).await.expect(400);
    wait_for_log(&http, &["\"request\"", "\"status\":400", "payload is missing"]).await;
}
