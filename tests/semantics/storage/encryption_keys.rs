//! Encryption keys: their settings, and that neither queries, errors nor logs reveal them.

use crate::support::{Db, quote};
use queen_tests::{Cluster, shared_cluster};
use std::os::unix::fs::PermissionsExt;

const SECRET: &str = "c0ffee00c0ffee00c0ffee00c0ffee00c0ffee00c0ffee00c0ffee00c0ffee00";

#[tokio::test]
async fn keys_are_hidden_in_settings_even_from_superusers() {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_keys = 'k:{SECRET}'")).await;
    for sql in ["SHOW queen.encryption_keys", "SELECT current_setting('queen.encryption_keys')"] {
        assert_eq!(db.rows(sql).await, "********", "{sql}");
    }
    let everything = db.rows("SHOW ALL").await + &db.rows("SELECT * FROM pg_settings").await;
    assert!(!everything.contains("c0ffee"));
    shared_cluster().create_login("keys_plain", &["queen_admin"]);
    let admin = db.session_as("keys_plain").await;
    // A member of queen_admin is not a superuser, and may neither read nor change these settings.
    admin.run("SELECT queen.current_tenant()").await;
    for sql in [
        "SHOW queen.encryption_keys",
        "SHOW queen.encryption_key_file",
        "SELECT current_setting('queen.encryption_keys')",
    ] {
        let got = match admin.client.simple_query(sql).await {
            Ok(_) => admin.rows(sql).await,
            Err(_) => admin.sqlstate(sql).await,
        };
        assert!(got == "42501" || got == "********", "{sql}: {got}");
    }
    for sql in
        ["SET queen.encryption_keys = ''", "SET queen.encryption_key_file = ''", "SET queen.max_payload_bytes = 1"]
    {
        assert_eq!(admin.sqlstate(sql).await, "42501", "{sql}");
    }
}

#[tokio::test]
async fn an_error_names_the_position_of_a_malformed_key_but_not_its_content() {
    let db = Db::new().await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    let other = "0".repeat(64);
    for (keys, entry) in [
        (SECRET.to_owned(), "1"),
        (format!("k:{}", &SECRET[1..]), "1"),
        (format!("k:{other},{SECRET}:x"), "2"),
        (format!("k:{other},k:{SECRET}"), "2"),
        (format!("k:{other},"), "2"),
        (format!("k:{}zz", &SECRET[2..]), "1"),
        (format!("k k:{SECRET}"), "1"),
    ] {
        db.run(&format!("SET queen.encryption_keys = {}", quote(&keys))).await;
        let (state, message) = db.error("SELECT queen.push('q', '1')").await;
        assert_eq!(state, "QN010");
        assert!(
            message.contains(&format!("key {entry} ")) && !message.contains("c0ffee") && !message.contains("0000"),
            "{message}"
        );
    }
}

#[tokio::test]
async fn keys_can_come_from_a_file_and_the_setting_has_priority() {
    let db = Db::new().await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    let file = shared_cluster().data().join("keys-of-a-test");
    std::fs::write(&file, format!("  k:{SECRET}\n")).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    db.run(&format!("SET queen.encryption_key_file = {}", quote(&file.display().to_string()))).await;
    db.run("SELECT queen.push('q', '\"secret\"')").await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages()").await, "\"secret\"");
    db.run(&format!("SET queen.encryption_keys = 'other:{}'", "1".repeat(64))).await;
    assert_eq!(db.rows("SELECT is_encrypted FROM queen.messages()").await, "t");
    db.run(&format!("SET queen.encryption_keys = 'other:{}'", SECRET)).await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages()").await, "\"secret\"");
}

#[tokio::test]
async fn a_key_file_is_not_read_for_each_push_but_the_next_push_notices_any_change() {
    let db = Db::with_real_clock().await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    let path = |name: &str| shared_cluster().data().join(format!("cached-keys-{name}"));
    let write = |name: &str, text: &str| {
        std::fs::write(path(name), text).unwrap();
        std::fs::set_permissions(path(name), std::fs::Permissions::from_mode(0o644)).unwrap();
        // Some tools for deployments give all files the same time.
        std::fs::File::open(path(name)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    };
    let link = |name: &str, target: &str| std::os::unix::fs::symlink(path(target), path(name)).unwrap();
    let (valid, malformed) = (format!("k:{SECRET}"), format!("k;{SECRET}"));
    for name in ["edited", "unreadable", "deleted", "old-target"] {
        write(name, &valid);
    }
    write("new-target", &malformed);
    link("linked", "old-target");
    link("new-link", "new-target");
    // A younger file is never cached.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;

    let count = r"SELECT substring(pg_read_file('/proc/self/io', 0, 999) FROM E'syscr: (\\d+)')";
    let reads = async || db.rows(count).await.parse::<usize>().unwrap();
    let push = "SELECT queen.push('q', '1')";
    for name in ["edited", "unreadable", "deleted", "linked"] {
        db.run(&format!("SET queen.encryption_key_file = {}; {push}", quote(&path(name).display().to_string()))).await;
        let before = reads().await;
        db.run(&format!("{push} FROM generate_series(1, 500)")).await;
        assert!(reads().await - before < 500, "{name}");
        match name {
            "edited" => write(name, &malformed),
            "unreadable" => std::fs::set_permissions(path(name), std::fs::Permissions::from_mode(0o000)).unwrap(),
            "deleted" => std::fs::remove_file(path(name)).unwrap(),
            _ => std::fs::rename(path("new-link"), path(name)).unwrap(),
        }
        assert_eq!(db.sqlstate(push).await, "QN010", "{name}");
    }
}

#[queen_tests::on_both_engines]
async fn with_an_unusable_key_file_pushes_to_encrypted_queues_fail() {
    let db = Db::new().await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    for file in ["/nonexistent/keys", "/", "/etc/passwd"] {
        db.run(&format!("SET queen.encryption_key_file = '{file}'")).await;
        let (state, message) = db.error("SELECT queen.push('q', '1')").await;
        assert_eq!(state, "QN010", "{file}");
        assert!(!message.contains("root"), "{message}");
    }
    db.push("plain", "a").await;
    assert_eq!(db.pop("'plain'").await.ids, "a", "other queues still work");
}

#[queen_tests::on_both_engines]
async fn postgresql_logs_neither_keys_nor_payloads() {
    let cluster = Cluster::start_with(&[
        ("log_min_messages", "debug5"),
        ("log_min_error_statement", "panic"),
        ("queen.encryption_keys", &format!("k:{SECRET}")),
    ]);
    let name = cluster.fresh_database().await;
    let db = Db { client: cluster.client(&name).await, name };
    let marker = "vertraulich";
    db.configure("q", r#"{"encryptionEnabled": true, "retryLimit": 0}"#).await;
    db.run(&format!("SELECT queen.push('q', '\"{marker}\"', transaction_id => 'a')")).await;
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":"{marker}"}}]')"#)).await;
    // Errors about payloads and arguments.
    for sql in [
        format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":"{marker}","transactionId":""}}]')"#),
        format!(r#"SELECT queen.push_batch('{{"queue":"{marker}"}}')"#),
        format!(r#"SELECT queen.push_batch('["{marker}"]')"#),
        format!(r#"SELECT queen.transaction('{{"operations": "{marker}"}}')"#),
        format!(r#"SELECT queen.transaction('"{marker}"')"#),
        format!(r#"SELECT queen.ack_batch('[{{"transactionId": {{"{marker}": 1}}}}]')"#),
        format!("SET queen.max_payload_bytes = 5; SELECT queen.push('q', '\"{marker}\"')"),
        format!("SELECT queen.decode_segment('{marker}')"),
    ] {
        let (state, message) = db.error(&sql).await;
        assert!(!message.contains(marker), "{state} {message}");
    }
    db.run("RESET queen.max_payload_bytes").await;
    let batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released dlq");
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    db.run("SELECT count(*) FROM queen.messages(), queen.verify()").await;
    let log = cluster.log();
    assert!(log.contains("QN008"), "the errors are there");
    assert!(!log.contains(marker), "a payload is in the log: {:?}", log.lines().find(|l| l.contains(marker)));
    assert!(!log.contains("c0ffee"), "a key is in the log");
}
