//! Exports of dead letters, over HTTP and on the command line.

use crate::cli::{DeadLetterDatabase, create_login};
use crate::dead_letters::{AUTHENTICATION, EVE, GRACE, file_dead_letter, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::collections::BTreeSet;

/// More than one page.
const MANY: usize = 1100;

/// Returns a database with [`MANY`] dead letters. Only the oldest has the job `mail` and the error `Timeout`.
async fn many_dead_letters() -> DeadLetterDatabase {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let copy = format!(
        "INSERT INTO queen.dead_letter_record
         SELECT (jsonb_populate_record(r, jsonb_build_object('id', gen_random_uuid(), 'at_offset', i))).*
           FROM queen.dead_letter_record r, generate_series(2, {MANY}) i;
         UPDATE queen.dlq_tally SET n = n * {MANY};
         UPDATE queen.dead_letter_record SET job = 'mail', error = 'Timeout', failed_at = failed_at - interval '1 hour' WHERE at_offset = 0"
    );
    shared_cluster().psql(&db.database, &copy);
    db
}

fn ids(lines: &str) -> BTreeSet<String> {
    lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["id"].to_string()).collect()
}

#[tokio::test]
async fn the_route_the_command_and_sql_export_the_same_lines() {
    let db = many_dead_letters().await;
    let (http, operator) = (Sidecar::start(shared_cluster(), &db.database), create_login(&["queen_operator"]));
    let all = http.get("/api/v1/dlq/export?queue=q").await.text;
    assert_eq!((all.lines().count(), ids(&all).len()), (MANY, MANY));
    assert!(db.queen(&operator, &["export", "--queue", "q"]).expect(0) == all);
    assert!(
        shared_cluster().psql(&db.database, "SELECT line FROM queen.dlq_export_v2('q')").trim_end() == all.trim_end()
    );
    let key = shared_cluster().psql(&db.database, "SELECT partition FROM queen.dlq(max_rows => 1)");
    assert!(db.queen(&operator, &["export", "--partition", key.trim()]).expect(0) == all);

    // The first page has no match.
    let of_key = db.queen(&operator, &["list", "--partition", key.trim(), "--error", "timeout", "--json"]).json();
    assert_eq!(of_key["records"][0]["job"], "mail");
    let oldest = format!("{}\n", all.lines().last().unwrap());
    let found = http.get("/api/v1/dlq/export?job=mail&error=timeout&endLine=true").await.text;
    assert_eq!(found, format!("{oldest}{{\"complete\":true,\"records\":1}}\n"));
    assert_eq!(db.queen(&operator, &["export", "--job", "mail"]).expect(0), oldest);
    let listed = db.queen(&operator, &["list", "--error", "timeout", "--json"]).json();
    assert_eq!(listed["records"].as_array().unwrap().iter().map(|record| &record["job"]).collect::<Vec<_>>(), ["mail"]);

    db.queen(&operator, &["export", "--queue", "Q"]).expect(3);
    assert!(db.queen(&operator, &["export", "--match", "n == 1"]).err.contains("$.order == 1040"));
    for route in ["dlq/export?payload", "dlq/list?payload", "dlq/list?queue=none&payload", "messages?queue=q&where"] {
        let refused = http.get(&format!("/api/v1/{route}=n%20==%201")).await.expect(400);
        assert!(refused["error"].as_str().unwrap().contains("$.order == 1040"), "{route}: {refused}");
    }
}

#[tokio::test]
async fn an_export_that_fails_midway_says_so() {
    let db = many_dead_letters().await;
    let fail_at_the_oldest = "ALTER FUNCTION queen.dlq_record_json RENAME TO right_json;
        CREATE FUNCTION queen.dlq_record_json(id uuid, redacted boolean) RETURNS text LANGUAGE sql
            RETURN (SELECT j FROM queen.right_json(id, redacted) j WHERE 1 / (j !~ 'Timeout')::int = 1)";
    shared_cluster().psql(&db.database, fail_at_the_oldest);
    let said = "the export is incomplete, it has stopped after 1020 dead letters: division by zero";
    let command = db.queen(&create_login(&["queen_viewer"]), &["export"]);
    assert!(command.expect(1).lines().count() == 1020 && command.err.contains(said), "{}", command.err);

    let http = Sidecar::start(shared_cluster(), &db.database);
    assert!(http.try_send(http.request(Method::GET, "/api/v1/dlq/export?endLine=true")).await.is_err());
    assert!(http.log().contains(said), "{}", http.log());
}

#[tokio::test]
async fn only_those_who_may_replay_export_hidden_values_and_the_audit_log_names_them() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let key = format!("ALTER DATABASE {} SET queen.encryption_keys = 'k:{}'", db.database, "1".repeat(64));
    shared_cluster().psql(&db.database, &key);
    shared_cluster().psql(&db.database, r#"SELECT queen.configure('q', '{"deadLetterPayload": "encrypt"}')"#);
    let http = Sidecar::start_with(shared_cluster(), &db.database, &AUTHENTICATION);
    shared_cluster().psql(&db.database, r#"SELECT queen.push('q', '{"card": "secret"}')"#);
    file_dead_letter(&http.sql().await, "q").await;
    for (token, query, is_shown) in [(EVE, "redacted=false", false), (GRACE, "redacted=true", false), (GRACE, "", true)]
    {
        let lines =
            request_as(&http, token, Method::GET, &format!("/api/v1/dlq/export?{query}"), Value::Null).await.text;
        assert_eq!((lines.contains("secret"), lines.contains("[REDACTED]")), (is_shown, !is_shown), "{lines}");
    }
    let (viewer, operator) = (create_login(&["queen_viewer"]), create_login(&["queen_operator"]));
    assert!(db.queen(&viewer, &["export"]).expect(0).contains("[REDACTED]"));
    assert!(db.queen(&operator, &["export", "--redacted"]).expect(0).contains("[REDACTED]"));
    assert!(db.queen(&operator, &["export"]).expect(0).contains("secret"));
    let readers =
        "SELECT string_agg(actor, ' ' ORDER BY seq) FROM queen.dlq_events() WHERE action = 'payload_revealed'";
    assert_eq!(shared_cluster().psql(&db.database, readers).trim(), format!("grace {operator}"));
}
