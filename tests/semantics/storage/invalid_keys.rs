//! A slip in the key file loses nothing, and the file may be saved as editors save it.

use crate::support::Db;
use queen_tests::shared_cluster;
use std::os::unix::fs::PermissionsExt;

const POP: &str = "'q', 'g', subscription_mode => 'all'";

fn key(id: &str, digit: &str) -> String {
    format!("{id}:{}", digit.repeat(64))
}

fn write_keys(db: &Db, content: impl AsRef<[u8]>) -> String {
    let file = shared_cluster().data().join(format!("{}.keys", db.name));
    std::fs::write(&file, content).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    file.display().to_string()
}

fn break_keys(db: &Db) {
    write_keys(db, format!("{} {}", key("new", "2"), key("old", "1")));
}

fn mend_keys(db: &Db) -> String {
    write_keys(db, key("old", "1"))
}

/// Returns a database with the message `a` in the queue `q`, which has these options.
async fn database(options: &str) -> Db {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_key_file = '{}'", mend_keys(&db))).await;
    db.configure("q", options).await;
    db.push("q", "a").await;
    db
}

#[queen_tests::on_both_engines]
async fn a_pop_of_an_encrypted_message_fails_and_takes_no_lease() {
    let db = database(r#"{"encryptionEnabled": true, "maxDeliveries": 1, "namespace": "n"}"#).await;
    db.push("plain", "b").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    for content in [format!("{} {}", key("new", "2"), key("old", "1")).as_bytes(), b"", b"old:\xe9"] {
        write_keys(&db, content);
        for call in [
            "SELECT queen.pop('q', 'g')",
            "SELECT queen.pop('q', 'g', auto_ack => true)",
            "SELECT queen.pop_json('q', 'g')",
            "SELECT queen.pop_matching('n', consumer_group => 'g')",
            "CALL queen.next('q', 'g', timeout_ms => 0)",
        ] {
            assert_eq!(db.sqlstate(call).await, "QN010", "{call}");
        }
    }
    assert_eq!(db.pop("'plain'").await.ids, "b");
    assert_eq!(db.rows("SELECT is_encrypted FROM queen.messages('q')").await, "t");
    assert!(db.rows("SELECT problem FROM queen.verify()").await.contains("save it as UTF-8"));
    assert!(db.rows("SELECT queen.status() -> 'attention'").await.contains("invalid_keys"));
    mend_keys(&db);
    assert_eq!(db.rows("SELECT payload, delivery_attempt FROM queen.pop('q', 'g')").await, "0|1");
    assert_eq!(db.rows("SELECT queen.dlq_count(), (SELECT count(*) FROM queen.key_problems())").await, "0|0");
}

#[queen_tests::on_both_engines]
async fn no_dead_letter_is_made_without_the_keys_that_it_needs() {
    for options in [r#""encryptionEnabled": true, "deadLetterTo": ".dead""#, r#""deadLetterPayload": "encrypt""#] {
        let db = database(&format!(r#"{{"maxDeliveries": 1, {options}}}"#)).await;
        let lease = db.pop(POP).await.lease;
        break_keys(&db);
        assert_eq!(db.sqlstate(&format!("SELECT queen.nack('{lease}', 'a', status => 'dlq')")).await, "QN010");
        db.expire_leases().await;
        assert_eq!(db.sqlstate(&format!("SELECT queen.pop({POP})")).await, "QN010");
        mend_keys(&db);
        db.pop(POP).await;
        assert_eq!(db.rows("SELECT payload, reason FROM queen.dlq('q')").await, "0|max_deliveries");
    }
}

#[tokio::test]
async fn a_filter_for_jobs_leaves_out_no_payload_whose_key_is_missing() {
    let db = database(r#"{"encryptionEnabled": true, "parallel": "all"}"#).await;
    let by_text = r#"'{"queue": "q", "text": "0"}'"#;
    write_keys(&db, key("new", "2"));
    for function in ["list_jobs", "count_jobs", "cancel_jobs", "run_jobs_now", "fail_jobs"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{function}({by_text})")).await, "QN010", "{function}");
    }
    let without_payload = r#"SELECT json_array_length(queen.list_jobs('{"queue": "q"}') -> 'jobs'),
                                    queen.cancel_jobs('{"queue": "q"}', dry_run => true) -> 'changed'"#;
    assert_eq!(db.rows(without_payload).await, "1|1");
    mend_keys(&db);
    assert_eq!(db.rows(&format!("SELECT queen.cancel_jobs({by_text}) -> 'changed'")).await, "1");
}

#[tokio::test]
async fn replays_and_filters_wait_for_valid_keys() {
    let db = database(r#"{"encryptionEnabled": true}"#).await;
    let id = crate::support::file_dead_letter(&db, "g").await;
    let plan = format!("queen.dlq_plan('r', 'c', '{{{id}}}', to_queue => 'plain', canary => 0)");
    db.run(&format!("SELECT queen.dlq_run(({plan} ->> 'planId')::uuid)")).await;
    break_keys(&db);
    for call in [
        format!("dlq_move_v1('{id}', 'plain')"),
        format!("dlq_repair('{id}', '1', 'r', 'plain')"),
        r#"dlq_plan('r', 'c', filter => '{"payload": "$ == 0"}')"#.to_owned(),
        "search_messages('$ == 0')".to_owned(),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{call}")).await, "QN010", "{call}");
    }
    db.run("CALL queen.run_replays(0)").await;
    assert_eq!(db.rows("SELECT state, failed, remaining FROM queen.replay_plans").await, "running|0|1");
    mend_keys(&db);
    db.run("CALL queen.run_replays(60000)").await;
    assert_eq!(db.rows("SELECT payload FROM queen.messages('plain')").await, "0");
}

#[tokio::test]
async fn the_key_file_may_have_lines_a_byte_order_mark_and_utf16() {
    let db = database(r#"{"encryptionEnabled": true}"#).await;
    let (new, old) = (key("new", "2"), key("old", "1"));
    let marked = format!("\u{feff}{new}\r\n\r\n{old}\r\n");
    for content in [
        format!("{new}\n{old}\n").into_bytes(),
        format!("{new},\n  {old}").into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.into_bytes(),
    ] {
        write_keys(&db, &content);
        assert_eq!(db.rows("SELECT payload FROM queen.messages('q')").await, "0", "{content:?}");
    }
}

#[tokio::test]
async fn the_end_of_a_rotation_does_not_bring_back_the_alarm_of_an_early_removal() {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_key_file = '{}'", mend_keys(&db))).await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    db.push("q", "a").await;
    let alarms = "SELECT count(*) FROM queen.key_problems()";
    let file = std::fs::File::open(write_keys(&db, key("new", "2"))).unwrap();
    // The clock of the file system may not advance during this test.
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(db.sqlstate(&format!("SELECT queen.pop({POP})")).await, "QN010");
    assert_eq!(db.rows(alarms).await, "1");
    write_keys(&db, format!("{}\n{}", key("new", "2"), key("old", "1")));
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease(lease_id) FROM queen.pop({POP})")).await, "1");
    write_keys(&db, key("new", "2"));
    assert_eq!(db.rows(alarms).await, "0");
}
