//! While the key file is invalid, `/health` says so, and no encrypted message is delivered.

use crate::cli::{DeadLetterDatabase, create_login};
use queen_tests::sidecar::{Method, Sidecar, json};
use queen_tests::tokens::AUTHENTICATION;
use queen_tests::{SUPERUSER, alter_database, shared_cluster};
use std::os::unix::fs::PermissionsExt;

#[tokio::test]
async fn health_and_pops_report_an_invalid_key_file_until_it_is_corrected() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let (file, key) = (cluster.data().join(format!("{database}.keys")), format!("k:{}", "c0ffee00".repeat(8)));
    std::fs::write(&file, &key).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    cluster.psql(SUPERUSER, &alter_database(&database, &[("queen.encryption_key_file", file.to_str().unwrap())]));
    let http = Sidecar::start(cluster, &database);
    http.configure("q", &json!({"encryptionEnabled": true})).await;
    http.push("q", &[json!("secret")]).await;

    std::fs::write(&file, format!("{key};")).unwrap();
    let health = http.get("/health").await;
    assert_eq!(health.expect(200)["status"], "degraded");
    assert!(
        health.text.contains("encryption key 1 is malformed") && !health.text.contains("c0ffee"),
        "{}",
        health.text
    );
    assert!(http.get("/api/v1/pop/queue/q").await.expect(503).to_string().contains("malformed"));
    assert!(http.get("/metrics/prometheus").await.text.contains("queen_keys_invalid 1\n"));
    let mut command = std::process::Command::new(queen_tests::sidecar::program());
    let checked = command.args(["health", "--port", http.url().rsplit(':').next().unwrap()]).output().unwrap();
    assert!(checked.status.success() && String::from_utf8_lossy(&checked.stderr).contains("malformed"), "{checked:?}");

    std::fs::write(&file, &key).unwrap();
    assert_eq!(http.get("/health").await.expect(200)["status"], "healthy");
    assert!(http.get("/metrics/prometheus").await.text.contains("queen_keys_invalid 0\n"));
    assert_eq!(http.pop("q", "").await[0]["data"], "secret");
}

#[tokio::test]
async fn with_authentication_health_names_no_queue_that_lacks_a_key() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let set_key = |digits: &str| {
        let key = format!("k:{}", digits.repeat(8));
        cluster.psql(SUPERUSER, &alter_database(&database, &[("queen.encryption_keys", &key)]))
    };
    set_key("c0ffee00");
    let open = Sidecar::start(cluster, &database);
    open.configure("payroll", &json!({"encryptionEnabled": true})).await;
    let schedule = json!({"cron": "0 0 1 1 *", "payload": 1}).to_string();
    let declared = open.send(open.request(Method::PUT, "/api/v1/schedules/payroll/yearly").body(schedule)).await;
    assert!(declared.status < 300, "{}", declared.text);

    set_key("decaf000");
    assert!(Sidecar::start(cluster, &database).get("/health").await.text.contains("payroll"));
    let health = Sidecar::start_with(cluster, &database, &AUTHENTICATION).get("/health").await;
    assert_eq!(health.expect(200)["status"], "degraded");
    assert!(health.text.contains("queen.problems()") && !health.text.contains("payroll"), "{}", health.text);
}

#[tokio::test]
async fn the_tools_for_dead_letters_do_not_take_ciphertext_for_a_payload() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let (cluster, login) = (shared_cluster(), create_login(&["queen_operator"]));
    let set_keys =
        |keys: &str| cluster.psql(SUPERUSER, &alter_database(&db.database, &[("queen.encryption_keys", keys)]));
    set_keys(&format!("k:{}", "c0ffee00".repeat(8)));
    let http = Sidecar::start(cluster, &db.database);
    http.configure("q", &json!({"encryptionEnabled": true})).await;
    http.push("q", &[json!("secret")]).await;
    http.ack(&http.pop("q", "").await[0], "dlq").await;
    let id = db.queen(&login, &["list", "--json"]).json()["records"][0]["id"].as_str().unwrap().to_owned();
    assert_eq!(db.queen(&login, &["show", &id, "--payload-only"]).expect(0), "\"secret\"\n");

    set_keys("k:zz");
    assert_eq!(db.queen(&login, &["show", &id, "--payload-only"]).expect(1), "");
    let listed = Sidecar::start(cluster, &db.database).get("/api/v1/dlq/list?payload=$").await;
    assert!(listed.headers["x-queen-warning"].to_str().unwrap().ends_with("encrypted payloads match nothing"));
}
