//! Encryption at rest: the first key encrypts payloads, and every key decrypts them.

use crate::support::{Batch, Db, messages};

/// Two keys in the format of `queen.encryption_keys`.
pub const KEY_ONE: &str = "one:0101010101010101010101010101010101010101010101010101010101010101";
pub const KEY_TWO: &str = "two:0202020202020202020202020202020202020202020202020202020202020202";

/// `{"hello":"wörld"}`, encrypted by another implementation with the first key. Only the first 12 of the 16 bytes of
/// the iv are used.
const FOREIGN_ENVELOPE: &str =
    r#"{"encrypted":"wIT9Q0ySaVvESJAHlhukx4y7","iv":"AAECAwQFBgcICQoLDA0ODw==","authTag":"lTPDVqJFhpkLg0f0xRjjrw=="}"#;
/// "not json, but \0", encrypted with the first key.
const ENVELOPE_OF_INVALID_JSON: &str =
    r#"{"encrypted":"OXWtq1KGB05Ij7xT8XL6","iv":"EBESExQVFhcYGRobHB0eHw==","authTag":"X03zOa4Gj9AP6pv51xD6oA=="}"#;

/// Lets the extension also decrypt payloads that were pushed in encrypted form, imported from another Queen server.
const DECRYPT_IMPORTS: &str = "SET queen.decrypt_imported_payloads = on";

pub async fn set_keys(db: &Db, keys: &str) {
    db.run(&format!("SET queen.encryption_keys = '{keys}'")).await;
}

pub async fn configure_encrypted_queue(db: &Db) {
    set_keys(db, KEY_ONE).await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
}

/// Returns the payloads of a queue as they are stored, in order.
async fn stored_payloads(db: &Db, queue: &str) -> String {
    db.rows(&format!(
        "SELECT f.payload_text FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
          CROSS JOIN queen.decode_segment(s.data) f WHERE q.name = '{queue}' ORDER BY s.base, f.frame_index"
    ))
    .await
}

fn is_envelope(text: &str) -> bool {
    let Ok(serde_json::Value::Object(object)) = serde_json::from_str(text) else {
        return false;
    };
    let mut keys: Vec<&str> = object.keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys == ["authTag", "encrypted", "iv"]
}

#[tokio::test]
async fn items_are_stored_encrypted_with_every_byte() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run(r#"SELECT queen.push_items('[{"queue":"q","payload":{"secret" :  1}}]')"#).await;
    assert!(is_envelope(&stored_payloads(&db, "q").await));
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('q')").await, r#"{"secret" :  1}"#);
}

#[queen_tests::on_both_engines]
async fn payloads_are_stored_encrypted_and_read_decrypted() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '{\"secret\": \"plain words\"}', transaction_id => 'a')").await;
    db.run(
        "SELECT queen.push_many('q', ARRAY['{\"secret\": \"plain words\"}']::jsonb[], transaction_ids => ARRAY['b'])",
    )
    .await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":{"secret" :  "plain words"},"transactionId":"c"}]')"#)
        .await;
    db.run(r#"SELECT queen.transaction('[{"type":"push","queue":"q","payload":{"secret":"plain words"},"transactionId":"d"}]')"#).await;
    let stored = stored_payloads(&db, "q").await;
    assert_eq!(stored.lines().count(), 4);
    let mut envelopes: Vec<&str> = stored.lines().collect();
    assert!(envelopes.iter().all(|e| is_envelope(e) && !e.contains("plain")), "{stored}");
    envelopes.sort_unstable();
    envelopes.dedup();
    assert_eq!(envelopes.len(), 4, "equal payloads are encrypted differently");
    // The table does not contain the plain text.
    let found = db.rows("SELECT count(*) FROM queen.segment WHERE position('plain words'::bytea IN data) > 0").await;
    assert_eq!(found, "0");
    let wanted = "{\"secret\": \"plain words\"}|f\n{\"secret\": \"plain words\"}|f\n{\"secret\" :  \"plain words\"}|f\n{\"secret\":\"plain words\"}|f";
    assert_eq!(db.rows("SELECT payload_text, is_encrypted FROM queen.messages('q') ORDER BY \"offset\"").await, wanted);
    let id = db.partition_id("q", "Default").await;
    assert_eq!(db.rows(&format!("SELECT payload_text, is_encrypted FROM queen.read('{id}', 0)")).await, wanted);
    assert_eq!(
        db.rows(&format!("SELECT payload_text FROM queen.message('{id}', 'c')")).await,
        "{\"secret\" :  \"plain words\"}"
    );
    let json = db.rows("SELECT queen.pop_json('q', batch => 9)").await;
    assert_eq!(json.matches("plain words").count(), 4);
    assert!(!json.contains("isEncrypted"), "{json}");
    let popped =
        db.rows("SELECT payload ->> 'secret' FROM queen.pop('q', 'g', batch => 9, subscription_mode => 'all')").await;
    assert_eq!(popped, "plain words\nplain words\nplain words\nplain words");
    db.verify().await;
}

#[tokio::test]
async fn the_first_key_encrypts_and_later_keys_still_decrypt() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '\"old\"')").await;
    set_keys(&db, &format!("{KEY_TWO}, {KEY_ONE}")).await;
    db.run("SELECT queen.push('q', '\"new\"')").await;
    let read = "SELECT payload_text FROM queen.messages('q') ORDER BY \"offset\"";
    assert_eq!(db.rows(read).await, "\"old\"\n\"new\"");
    // Without the old key, only the second message can be decrypted.
    set_keys(&db, KEY_TWO).await;
    let rows = db.rows(read).await;
    let lines: Vec<&str> = rows.lines().collect();
    assert!(is_envelope(lines[0]), "{rows}");
    assert_eq!(lines[1], "\"new\"");
}

#[queen_tests::on_both_engines]
async fn a_payload_without_its_key_is_listed_encrypted_and_flagged_but_not_delivered() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '\"secret\"', transaction_id => 'a')").await;
    let stored = stored_payloads(&db, "q").await;
    for setting in [KEY_TWO, ""] {
        set_keys(&db, setting).await;
        let row = db.rows("SELECT payload_text, is_encrypted FROM queen.messages('q')").await;
        assert_eq!(row, format!("{stored}|t"), "{setting}");
        for pop in ["pop", "pop_json"] {
            assert_eq!(db.sqlstate(&format!("SELECT queen.{pop}('q')")).await, "QN010", "{pop}");
        }
        // verify reports the missing key.
        let problem = db.rows("SELECT problem FROM queen.verify()").await;
        assert!(problem.contains("encrypted with a key that is not configured"), "{problem}");
    }
}

#[queen_tests::on_both_engines]
async fn without_a_usable_key_every_push_function_fails_and_stores_nothing() {
    let db = Db::new().await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    for (setting, state) in [("", "QN009"), ("nonsense", "QN010"), ("one:00", "QN010")] {
        set_keys(&db, setting).await;
        for sql in [
            "SELECT queen.push('q', '\"secret\"')",
            "SELECT queen.push_many('q', ARRAY['\"secret\"']::jsonb[])",
            r#"SELECT queen.push_items('[{"queue":"plain","payload":1},{"queue":"q","payload":"secret"}]')"#,
            r#"SELECT queen.push_batch('[{"queue":"plain","payload":1},{"queue":"q","payload":"secret"}]')"#,
        ] {
            let (got, message) = db.error(sql).await;
            assert_eq!(got, state, "{sql} {setting}");
            assert!(!message.contains("secret") && !message.contains("nonsense"), "{message}");
        }
        let response = db.rows(r#"SELECT t ->> 'success', t ->> 'reason' FROM queen.transaction('[{"type":"push","queue":"q","payload":1}]') t"#).await;
        assert_eq!(
            response,
            format!("false|{}", if state == "QN009" { "encryption_unavailable" } else { "invalid_key" })
        );
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.segment").await, "0");
}

#[tokio::test]
async fn a_commit_fails_if_the_key_was_removed_after_the_push() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("BEGIN; SELECT queen.push('q', '1'); SELECT queen.push('plain', '1')").await;
    set_keys(&db, "").await;
    assert_eq!(db.sqlstate("COMMIT").await, "QN009");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "0");
    db.push("plain", "a").await;
    assert_eq!(db.stored_ids("plain").await, "a", "the session can still push");
}

#[tokio::test]
async fn messages_stay_readable_when_encryption_is_switched_on_and_off() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '\"sealed\"')").await;
    db.configure("q", r#"{"encryptionEnabled": false}"#).await;
    db.run("SELECT queen.push('q', '\"plain\"')").await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    db.run("SELECT queen.push('q', '\"sealed again\"')").await;
    let stored = stored_payloads(&db, "q").await;
    let kinds: Vec<bool> = stored.lines().map(is_envelope).collect();
    assert_eq!(kinds, [true, false, true]);
    assert_eq!(
        db.rows("SELECT payload_text FROM queen.messages('q') ORDER BY \"offset\"").await,
        "\"sealed\"\n\"plain\"\n\"sealed again\""
    );
}

#[tokio::test]
async fn a_payload_pushed_as_an_envelope_is_decrypted_only_with_the_setting_for_imports() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '{\"from\": \"elsewhere\"}')").await;
    let envelope = stored_payloads(&db, "q").await;
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"plain","payload":{envelope}}}]')"#)).await;
    assert_eq!(stored_payloads(&db, "plain").await, envelope);
    assert_eq!(
        db.rows("SELECT payload_text, is_encrypted FROM queen.messages('plain')").await,
        format!("{envelope}|f")
    );
    db.run(DECRYPT_IMPORTS).await;
    assert_eq!(
        db.rows("SELECT payload_text, is_encrypted FROM queen.messages('plain')").await,
        "{\"from\": \"elsewhere\"}|f"
    );
    // A payload that looks like an envelope but cannot be decrypted is returned as it was pushed.
    let damaged = envelope.replace("\"iv\":\"", "\"iv\":\"AA");
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"other","payload":{damaged}}}]')"#)).await;
    assert_eq!(db.rows("SELECT payload_text, is_encrypted FROM queen.messages('other')").await, format!("{damaged}|f"));
}

/// An encrypted queue encrypts an envelope once more, and readers decrypt once.
#[queen_tests::on_both_engines]
async fn an_envelope_pushed_to_an_encrypted_queue_is_returned_as_it_was_pushed() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":{FOREIGN_ENVELOPE}}}]')"#)).await;
    assert_ne!(stored_payloads(&db, "q").await, FOREIGN_ENVELOPE);
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('q')").await, FOREIGN_ENVELOPE);
    assert_eq!(db.rows("SELECT payload_text FROM queen.pop('q')").await, FOREIGN_ENVELOPE);
}

/// Regression: the decrypted text was copied into JSON responses, and made them invalid.
#[queen_tests::on_both_engines]
async fn an_envelope_that_does_not_hold_json_is_returned_as_stored() {
    let envelope = ENVELOPE_OF_INVALID_JSON;
    let db = Db::new().await;
    db.run(DECRYPT_IMPORTS).await;
    set_keys(&db, KEY_ONE).await;
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":{envelope}}}]')"#)).await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('q')").await, envelope);
    let json = messages(&db.rows("SELECT queen.pop_json('q')").await);
    assert_eq!(json[0]["data"], serde_json::from_str::<serde_json::Value>(envelope).unwrap());
}

#[tokio::test]
async fn an_envelope_of_another_implementation_is_decrypted() {
    let envelope = FOREIGN_ENVELOPE;
    let db = Db::new().await;
    db.run(DECRYPT_IMPORTS).await;
    set_keys(&db, KEY_ONE).await;
    db.run(&format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":{envelope}}}]')"#)).await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('q')").await, r#"{"hello":"wörld"}"#);
}

/// Files the next message of queue `q` as a dead letter, and returns the dead letter's id.
async fn file_next_message(db: &Db) -> String {
    let batch: Batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, &batch.ids, "dlq").await, "ok released dlq");
    db.rows("SELECT id FROM queen.dlq()").await
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_of_an_encrypted_message_is_stored_encrypted_and_read_decrypted() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '\"secret\"')").await;
    file_next_message(&db).await;
    let stored = db.rows("SELECT convert_from(payload, 'UTF8'), is_encrypted FROM queen.dead_letter_record").await;
    let (payload, flag) = stored.rsplit_once('|').unwrap();
    assert!(is_envelope(payload) && flag == "t", "{stored}");
    assert_eq!(db.rows("SELECT payload_text, payload, is_encrypted FROM queen.dlq()").await, "\"secret\"|\"secret\"|f");
    set_keys(&db, "").await;
    assert_eq!(db.rows("SELECT payload_text, is_encrypted FROM queen.dlq()").await, stored);
}

#[queen_tests::on_both_engines]
async fn a_move_encrypts_if_the_target_queue_does() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    set_keys(&db, &format!("{KEY_ONE},{KEY_TWO}")).await;
    db.configure("sealed", r#"{"encryptionEnabled": true}"#).await;
    db.configure("plain", "{}").await;
    // Only the function of Queen MQ's route accepts a plain queue.
    for (function, destination) in [("dlq_move_json", "plain"), ("dlq_move_v1", "sealed")] {
        set_keys(&db, &format!("{KEY_ONE},{KEY_TWO}")).await;
        db.run("SELECT queen.push('q', '\"secret\"')").await;
        let id = file_next_message(&db).await;
        // The first key, which encrypts, has changed since the push.
        set_keys(&db, &format!("{KEY_TWO},{KEY_ONE}")).await;
        let result = db.rows(&format!("SELECT queen.{function}('{id}', '{destination}')::jsonb ->> 'result'")).await;
        assert_eq!(result, "moved");
    }
    assert_eq!(stored_payloads(&db, "plain").await, "\"secret\"");
    let reencrypted = stored_payloads(&db, "sealed").await;
    assert!(is_envelope(&reencrypted));
    set_keys(&db, KEY_TWO).await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('sealed')").await, "\"secret\"");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_without_its_key_cannot_be_moved() {
    let db = Db::new().await;
    configure_encrypted_queue(&db).await;
    db.run("SELECT queen.push('q', '\"secret\"')").await;
    let id = file_next_message(&db).await;
    for setting in ["", KEY_TWO] {
        set_keys(&db, setting).await;
        for to in ["", ", 'plain'"] {
            assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1('{id}'{to})")).await, "QN009");
        }
    }
    // Without a key, a plain dead letter cannot be moved into an encrypted queue.
    set_keys(&db, "").await;
    db.run("SELECT queen.push('plain', '1')").await;
    let batch = db.pop("'plain'").await;
    db.ack(&batch, &batch.ids, "dlq").await;
    let plain = db.rows("SELECT id FROM queen.dlq('plain')").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1('{plain}', 'q')")).await, "QN009");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "2");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "2");
}
