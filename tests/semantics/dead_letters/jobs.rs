//! A dead letter has the name of its job, and its traceback.

use crate::support::{Db, quote};
use serde_json::{Value, json};

const POP: &str = "'q', 'g', subscription_mode => 'all'";

/// Pushes a message, and makes it a dead letter with these members in its acknowledgment.
async fn fail(db: &Db, id: &str, mut ack: Value) {
    db.push("q", id).await;
    let batch = db.pop(POP).await;
    for (key, value) in [("transactionId", id), ("partitionId", &batch.partition_id), ("leaseId", &batch.lease)] {
        ack[key] = value.into();
    }
    (ack["status"], ack["error"]) = ("dlq".into(), "KeyError: 'EUR'".into());
    assert_eq!(db.rows(&format!("SELECT dlq FROM queen.ack_batch({})", quote(&json!([ack]).to_string()))).await, "t");
}

#[queen_tests::on_both_engines]
async fn the_job_is_part_of_the_fingerprint_and_the_traceback_is_not() {
    let db = Db::new().await;
    fail(&db, "a", json!({"job": "bill_v1", "traceback": "here"})).await;
    fail(&db, "b", json!({"job": "bill_v1", "traceback": "there"})).await;
    fail(&db, "c", json!({"job": "bill_v2"})).await;
    for (id, job) in [("d", json!(null)), ("e", json!(" ")), ("f", json!({"payload": 1}))] {
        fail(&db, id, json!({"job": job, "traceback": id})).await;
    }
    let failures = "SELECT job, pending, error FROM queen.dlq_failures_v2() ORDER BY 1";
    assert_eq!(db.rows(failures).await, "bill_v1|2|KeyError: 'EUR'\nbill_v2|1|KeyError: 'EUR'\n~|3|KeyError: 'EUR'");
    // The releases have stored this fingerprint.
    assert_eq!(
        db.rows("SELECT fingerprint FROM queen.dlq_failures_v2() WHERE job IS NULL").await,
        "b46f2bbe70f3d919ccc9b83fdbb43b84"
    );
    let jobs = "SELECT a ->> 'job' FROM json_array_elements(queen.status() -> 'attention') a ORDER BY 1";
    assert_eq!(db.rows(jobs).await, "bill_v1\nbill_v2\n~");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn the_end_of_a_traceback_is_stored_masked() {
    let db = Db::new().await;
    let place = r#"  File "/srv/shop/venv/lib/python3.11/site-packages/shop_payments/token.py", line 7, in pay"#;
    let traceback = format!("first\n{}{place}\n    login(password='hunter2')\0", "  deep\n".repeat(20_000));
    fail(&db, "a", json!({"job": format!("x\0{}", "é".repeat(300)), "traceback": traceback})).await;
    let stored = db.rows("SELECT traceback FROM queen.dlq_list_v2()").await;
    assert!(stored.ends_with(&format!("{place}\n    login(password='[REDACTED]')\u{fffd}")), "{stored}");
    assert!(stored.starts_with("  deep\n") && (16_000..=16_384).contains(&stored.len()), "{}", stored.len());
    assert_eq!(db.rows("SELECT left(job, 3), length(job) FROM queen.dlq()").await, "x\u{fffd}é|255");
}

#[queen_tests::on_both_engines]
async fn a_reopened_dead_letter_has_the_job_and_traceback_of_its_new_failure() {
    let db = Db::new().await;
    fail(&db, "a", json!({"job": "old", "traceback": "old"})).await;
    db.run("SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'obsolete', 'mended')").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '2000-01-01')").await;
    let lease = db.pop(POP).await.lease;
    db.run(&format!("SELECT queen.nack('{lease}', 'a', 'boom', 'dlq', job => 'new', traceback => 'token=abc')")).await;
    assert_eq!(db.rows("SELECT job, traceback, status FROM queen.dlq()").await, "new|token=[REDACTED]|pending");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_shows_the_retries_of_its_worker() {
    let db = Db::new().await;
    let own =
        json!({"retryLimit": 0, "retryBackoff": "fixed", "retryDelay": 9.6, "retryMaxDelay": 1e15, "retryJitter": 20});
    for (id, policy) in [("a", own), ("b", json!(null)), ("c", json!("mine")), ("d", json!({"retryLimit": 9}))] {
        fail(&db, id, json!({"retryPolicy": policy})).await;
    }
    let shown = r#"SELECT p.* FROM queen.dlq('q'), jsonb_to_record(retry_policy)
                   p("retryLimit" int, "retryBackoff" text, "retryDelay" int, "retryMaxDelay" int, "retryJitter" float)"#;
    assert_eq!(db.rows(&format!("{shown} WHERE transaction_id = 'a'")).await, "0|fixed|10|2147483647|1");
    let others = "SELECT DISTINCT retry_policy ->> 'retryLimit' FROM queen.dlq('q') WHERE transaction_id <> 'a'";
    assert_eq!(db.rows(others).await, "12");
}
