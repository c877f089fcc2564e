//! What an earlier release has stored is read without the rules for new input.

use crate::support::Db;
use serde_json::{Value, json};

/// Writes options past `configure`, as a release with other rules would have.
async fn store_options(db: &Db, options: &Value) {
    db.run(&format!("UPDATE queen.queue SET options = (options::jsonb || '{options}')::text WHERE name = 'q'")).await;
}

/// Files the next message of a queue as a dead letter of group `g`.
async fn file(db: &Db, queue: &str) {
    let batch = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
    assert_eq!(db.ack_with(&batch, &batch.ids, "dlq", &batch.lease, "'boom'").await, "ok released dlq");
}

#[queen_tests::on_both_engines]
async fn a_runbook_may_be_any_text() {
    let db = Db::new().await;
    let configure = r#"SELECT queen.configure('q', '{"runbook": "wiki/orders"}') ->> 'runbook'"#;
    assert_eq!(db.rows(configure).await, "wiki/orders");
}

#[queen_tests::on_both_engines]
async fn a_queue_works_with_stored_options_that_configure_refuses() {
    let db = Db::new().await;
    db.configure("q", "{}").await;
    let refused = json!({"owner": "x".repeat(300), "leaseTime": 700_000, "retentionSinkHold": "a b"});
    assert_eq!(db.sqlstate(&format!("SELECT queen.configure('q', '{refused}')")).await, "QN006");
    store_options(&db, &refused).await;
    db.push("q", "a").await;
    file(&db, "q").await;
    db.run("SELECT queen.status(), queen.maintain(), (SELECT count(*) FROM queen.messages())").await;
    db.verify().await;
    let change = r#"SELECT o ->> 'retryLimit', o ->> 'leaseTime' FROM queen.configure('q', '{"retryLimit": 9}') o"#;
    assert_eq!(db.rows(change).await, "9|700000");
    assert_eq!(db.rows("SELECT queen.drop_queue('q')").await, "t");
}

#[queen_tests::on_both_engines]
async fn stored_rules_and_paths_apply_although_configure_refuses_their_list() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterPayload": "redact"}"#).await;
    let mut rules = vec![json!({"pattern": "(", "class": "policy"}); 40];
    rules.push(json!({"pattern": format!("boom|{}", "x".repeat(600)), "class": "poison", "code": "BOOM"}));
    store_options(&db, &json!({"deadLetterRules": rules, "redactionAllow": ["no path", "$.id"]})).await;
    db.run(r#"SELECT queen.push('q', '{"id": 7, "card": 1}')"#).await;
    file(&db, "q").await;
    let dead_letter = "SELECT error_code, payload ->> 'id', payload ->> 'card' FROM queen.dlq('q')";
    assert_eq!(db.rows(dead_letter).await, "BOOM|7|[REDACTED]");
}

#[queen_tests::on_both_engines]
async fn the_error_about_damaged_options_does_not_quote_them() {
    let db = Db::new().await;
    db.configure("q", "{}").await;
    store_options(&db, &json!({"leaseTime": "secret"})).await;
    let (state, message) = db.session().await.error("SELECT queen.pop('q', 'g')").await;
    assert!(state == "QN006" && message.contains("damaged") && !message.contains("secret"), "{state} {message}");
}

const UPDATE_FROM_FIRST_RELEASE: &str =
    "INSERT INTO queen.version_history (version, updated_from) VALUES ('0.2.0', '0.0.1')";

/// Pushes a message that looks like a replay of release 0.0.1: it has the headers, but not the broker's flag.
async fn push_like_replay(db: &Db, transaction_id: &str) {
    let headers = r#"{"x-replay-hops": "2"}"#;
    db.run(&format!("SELECT queen.push('q', '1', transaction_id => '{transaction_id}', headers => '{headers}')")).await;
}

async fn audit_as_replay(db: &Db, transaction_id: &str) {
    db.run(&format!(
        "INSERT INTO queen.dlq_event (tenant, actor, action, detail)
         SELECT queen.current_tenant(), 'ada', 'moved',
                jsonb_build_object('messageId', message_id, 'originalMessageId', gen_random_uuid())
           FROM queen.messages('q') WHERE transaction_id = '{transaction_id}'"
    ))
    .await;
}

#[queen_tests::on_both_engines]
async fn a_replay_without_the_flag_keeps_its_hops_if_it_is_audited_and_older_than_the_update() {
    let db = Db::new().await;
    for id in ["dlq:old", "repair:old", "other:old"] {
        push_like_replay(&db, id).await;
        audit_as_replay(&db, id).await;
    }
    push_like_replay(&db, "dlq:unaudited").await;
    db.run(UPDATE_FROM_FIRST_RELEASE).await;
    // The audit log names a producer's message if a replay was dropped as its duplicate.
    push_like_replay(&db, "dlq:new").await;
    audit_as_replay(&db, "dlq:new").await;
    for _ in 0..5 {
        file(&db, "q").await;
    }
    assert_eq!(
        db.rows(r#"SELECT transaction_id, hops FROM queen.dlq('q') ORDER BY "offset""#).await,
        "dlq:old|2\nrepair:old|2\nother:old|0\ndlq:unaudited|0\ndlq:new|0"
    );
}

#[queen_tests::on_both_engines]
async fn a_copy_without_the_flag_is_not_copied_again_if_it_is_older_than_the_update() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterTo": "copies"}"#).await;
    let copies = "SELECT count(*) FROM queen.messages('copies')";
    db.push("q", "dead:never-updated dead:old").await;
    file(&db, "q").await;
    assert_eq!(db.rows(copies).await, "1");
    db.run(UPDATE_FROM_FIRST_RELEASE).await;
    db.push("q", "dead:new").await;
    file(&db, "q").await;
    assert_eq!(db.rows(copies).await, "1");
    file(&db, "q").await;
    assert_eq!(db.rows(copies).await, "2");
}
