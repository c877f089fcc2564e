//! The description of a failure in its dead letter: class, code, reason, fingerprint and attempts.

use crate::support::{Db, quote};

/// Files a message of queue `q` with this nack, and returns these columns of the dead letter.
async fn file_and_select(db: &Db, status: &str, reason: &str, error: &str, columns: &str) -> String {
    db.run("SELECT queen.push('q', '1')").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    let reason = if reason.is_empty() { "NULL".to_owned() } else { quote(reason) };
    let nack = format!(
        "SELECT dlq FROM queen.nack('{}', '{}', {}, '{status}', {reason})",
        batch.lease,
        batch.ids,
        quote(error)
    );
    assert_eq!(db.rows(&nack).await, "t");
    db.rows(&format!("SELECT {columns} FROM queen.dlq(max_rows => 1)")).await
}

const RULES: &str = r#"{"retryLimit": 0, "deadLetterRules": [
    {"pattern": "(?i)time ?out|429", "class": "transient", "code": "TIMEOUT"},
    {"pattern": "timeout", "class": "permanent", "code": "NEVER"},
    {"pattern": "^no account", "class": "permanent"}]}"#;

#[queen_tests::on_both_engines]
async fn the_first_matching_rule_sets_class_and_code() {
    let db = Db::new().await;
    db.configure("q", RULES).await;
    for (error, wanted) in [
        ("read timeout", "transient|TIMEOUT"),
        ("HTTP 429", "transient|TIMEOUT"),
        ("no account 7", "permanent|"),
        ("there is no account", "unknown|"),
    ] {
        assert_eq!(file_and_select(&db, "failed", "", error, "failure_class, error_code").await, wanted, "{error}");
    }
}

#[queen_tests::on_both_engines]
async fn class_and_code_given_by_the_consumer_override_the_rules() {
    let db = Db::new().await;
    db.configure("q", RULES).await;
    for (reason, error, wanted) in [
        (r#"{"class": "policy", "code": "EU.1"}"#, "timeout", "policy|EU.1|fatal"),
        (r#"{"class": "poison", "code": "P", "reason": "no_handler"}"#, "timeout", "poison|P|no_handler"),
        ("", r#"{"class": "poison", "message": "timeout"}"#, "poison|TIMEOUT|fatal"),
        ("decode_error", "timeout", "malformed|decode_error|decode_error"),
        ("malformed_envelope", "timeout", "malformed|malformed_envelope|malformed_envelope"),
        ("no_handler", "timeout", "permanent|no_handler|no_handler"),
        ("my own word", "timeout", "transient|TIMEOUT|my own word"),
        (r#"{"class": "odd"}"#, "else", "unknown||{\"class\": \"odd\"}"),
    ] {
        let record = file_and_select(&db, "failed", reason, error, "failure_class, error_code, reason").await;
        assert_eq!(record, wanted, "{reason}");
    }
}

#[queen_tests::on_both_engines]
async fn errors_that_differ_only_in_numbers_and_quoted_texts_share_a_fingerprint() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    let one = file_and_select(&db, "failed", "", "order 17: no stock of 'a'", "fingerprint").await;
    assert_eq!(file_and_select(&db, "failed", "", "order 4711: no stock of 'bcd'", "fingerprint").await, one);
    assert_ne!(file_and_select(&db, "failed", "", "order 17: no price of 'a'", "fingerprint").await, one);
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_keeps_attempts_policy_and_traceparent_and_counts_hops_itself() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.configure("q", r#"{"retryLimit": 1, "retryDelay": 7}"#).await;
    db.run(r#"SELECT queen.push('q', '1', transaction_id => 'a', headers => '{"traceparent": "00-ab-cd-01", "x-replay-hops": "2"}')"#).await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
    let batch = db.pop("'q', 'g'").await;
    db.expire_leases().await;
    drop(batch);
    let batch = db.pop("'q', 'g'").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released dlq");
    let record = db
        .rows("SELECT attempts, retry_count, retry_policy ->> 'retryLimit', traceparent, hops, status, redaction FROM queen.dlq()")
        .await;
    assert_eq!(record, "3|1|1|00-ab-cd-01|0|pending|none");
}

#[queen_tests::on_both_engines]
async fn the_payload_hash_is_the_sha_256_of_the_payload_as_pushed() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":{"b" : 1.50},"transactionId":"a"}]')"#).await;
    let batch = db.pop("'q'").await;
    db.ack(&batch, "a", "dlq").await;
    let same =
        db.rows("SELECT payload_hash = encode(sha256(convert_to(payload_text, 'UTF8')), 'hex') FROM queen.dlq()");
    assert_eq!(same.await, "t");
}

#[queen_tests::on_both_engines]
async fn redacted_and_encrypted_payloads_are_hashed_with_a_key() {
    let db = Db::new().await;
    let (one, two) = ("a:".to_owned() + &"01".repeat(32), "b:".to_owned() + &"02".repeat(32));
    let mut hashes = Vec::new();
    for (options, keys) in [
        (r#"{"deadLetterPayload": "redact"}"#, ""),
        (r#"{"deadLetterPayload": "redact"}"#, one.as_str()),
        (r#"{"deadLetterPayload": "encrypt"}"#, &one),
        (r#"{"deadLetterPayload": "keep", "encryptionEnabled": true}"#, &one),
        (r#"{"deadLetterPayload": "redact", "encryptionEnabled": false}"#, &two),
    ] {
        db.run(&format!("SET queen.encryption_keys = '{keys}'")).await;
        db.configure("q", options).await;
        db.run("SELECT queen.push('q', '{\"card\": 4711}')").await;
        let batch = db.pop("'q'").await;
        assert_eq!(db.ack(&batch, &batch.ids, "dlq").await, "ok released dlq");
        hashes.push(db.rows("SELECT payload_hash FROM queen.dlq(max_rows => 1)").await);
        assert_eq!(
            db.rows("SELECT count(*) FROM queen.dlq() WHERE payload_hash = encode(sha256('{\"card\": 4711}'), 'hex')")
                .await,
            "0"
        );
    }
    assert_eq!(hashes[0], "~", "without a key there is no hash");
    assert_eq!(
        (hashes[1].len(), &hashes[1], &hashes[2]),
        (64, &hashes[2], &hashes[3]),
        "equal payloads have equal hashes"
    );
    assert_ne!(hashes[1], hashes[4], "another key gives another hash");
}

#[queen_tests::on_both_engines]
async fn invalid_dead_letter_options_are_refused_and_change_nothing() {
    let db = Db::new().await;
    db.configure("q", RULES).await;
    for bad in [
        r#"{"deadLetterRules": [{"pattern": "(", "class": "poison"}]}"#,
        r#"{"deadLetterRules": [{"pattern": "a", "class": "odd"}]}"#,
        r#"{"deadLetterPayload": "shred"}"#,
        r#"{"redactionAllow": ["id"]}"#,
        r#"{"deadLetterTo": "."}"#,
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.configure('q', {})", quote(bad))).await, "QN006", "{bad}");
    }
    assert_eq!(file_and_select(&db, "failed", "", "timeout", "failure_class").await, "transient");
}
