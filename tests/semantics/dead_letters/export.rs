//! The export of dead letters, and the filters by job type, error text and payload.

use crate::dead_letters::planned_repair::{file, set_key};
use crate::dead_letters::plans::file_dead_letters;
use crate::support::Db;
use serde_json::Value;

#[tokio::test]
async fn each_dead_letter_is_one_line_with_its_exact_payload() {
    let db = Db::new().await;
    let (plain, broken) = (r#"{"z":12345678901234567890123, "a":1.10,"a":"\n"}"#, "{\r\n\"a\": 1\n}");
    file(&db, plain, r"E'two\nlines'").await;
    file(&db, broken, "'boom'").await;
    let export = db.rows("SELECT line FROM queen.dlq_export_v2('q')").await;
    let [newer, older] = export.split('\n').collect::<Vec<_>>()[..] else { panic!("{export}") };
    assert!(older.contains(&format!(r#""data":{plain},"#)) && !older.contains("payloadText"), "{older}");
    let newer: Value = serde_json::from_str(newer).unwrap();
    assert!(newer["data"]["a"] == 1 && newer["payloadText"] == broken, "{newer}");
}

#[tokio::test]
async fn an_export_is_redacted_like_the_list_and_audited_if_it_reveals() {
    let db = Db::new().await;
    set_key(&db).await;
    db.configure("q", r#"{"deadLetterPayload": "encrypt", "redactionAllow": ["$.id"]}"#).await;
    for _ in 0..2 {
        file(&db, "{\"id\": 1,\n\"card\": 4111}", "'boom'").await;
    }
    let audited = "SELECT queue, detail -> 'records' FROM queen.dlq_events() WHERE action = 'payload_revealed'";
    let count = "count(*), count(*) FILTER (WHERE line ~ 'card[^,]*4111')";
    for (role, redacted) in [("queen_viewer", false), ("queen_operator", true)] {
        db.run(&format!("SET ROLE {role}")).await;
        assert_eq!(db.rows(&format!("SELECT {count} FROM queen.dlq_export_v2(redacted => {redacted})")).await, "2|0");
        let guess =
            format!("SELECT {count} FROM queen.dlq_export_v2(redacted => {redacted}, payload => '$.card == 4111')");
        assert_eq!(db.rows(&guess).await, "0|0");
        assert_eq!(db.rows(audited).await, "");
    }
    assert_eq!(db.rows(&format!("SELECT {count} FROM queen.dlq_export_v2()")).await, "2|2");
    assert_eq!(db.rows(audited).await, "q|2");
}

#[tokio::test]
async fn an_export_has_no_limit_but_a_page_has() {
    let db = Db::new().await;
    file_dead_letters(&db, 1100).await;
    let counts = "SELECT count(DISTINCT line), count(*) FROM queen.dlq_export_v2";
    assert_eq!(db.rows(&format!("{counts}()")).await, "1100|1100");
    assert_eq!(db.rows(&format!("{counts}(after => '')")).await, "1020|1021");
    db.run("SELECT queen.dlq_purge('q')").await;
    for _ in 0..3 {
        file(&db, &format!("\"{}\"", "x".repeat(1 << 20)), "'boom'").await;
    }
    assert_eq!(db.rows(&format!("{counts}(after => '')")).await, "2|3");
}

#[tokio::test]
async fn exports_plans_and_discards_select_the_same_by_job_error_and_payload() {
    let db = Db::new().await;
    file(&db, r#"{"order": 1040}"#, "'SMTP Timeout', job => 'mail'").await;
    file(&db, r#"{"order": 2}"#, "'100% full', job => 'mail'").await;
    file(&db, r#"{"order": 3}"#, "'timeout', job => 'mail_digest'").await;
    for (key, value, count) in [
        ("job", "mail", 2),
        ("job", "mai", 0),
        ("error", "TIMEOUT", 2),
        ("error", "%", 1),
        ("payload", "$.order == 1040", 1),
    ] {
        let filter = format!(r#"filter => '{{"{key}": "{value}"}}', dry_run => true"#);
        let counts = format!(
            "SELECT count(*), queen.dlq_plan('r', 'c', {filter}) -> 'planned', queen.dlq_discard(NULL, 'test', 'n', {filter})
               FROM queen.dlq_export_v2({key} => '{value}')"
        );
        assert_eq!(db.rows(&counts).await, format!("{count}|{count}|{count}"), "{key} {value}");
    }
    assert_eq!(db.sqlstate(r#"SELECT queen.dlq_discard(NULL, 'test', 'n', '{"error": ""}')"#).await, "22023");
    for call in ["dlq_export_v2(payload => 'id == 7')", r#"dlq_plan('r', 'c', filter => '{"payload": "id == 7"}')"#] {
        let (state, message) = db.error(&format!("SELECT queen.{call}")).await;
        assert!(state == "42601" && message.contains("$.order == 1040"), "{message}");
    }
}

#[tokio::test]
async fn a_misspelt_queue_is_no_empty_export() {
    let db = Db::new().await;
    db.run("SELECT queen.push('flaky', '1')").await;
    db.run("SET ROLE queen_viewer").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_export_v2('flaky')").await, "0");
    assert_eq!(db.sqlstate("SELECT queen.dlq_export_v2('flakey')").await, "QN013");
}
