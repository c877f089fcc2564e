//! What a plan's status says about a canary that its group retries.

use crate::support::Db;

const POP: &str = "queen.pop('q', 'g', 1, subscription_mode => 'all')";
const RETRIES: &str =
    "FROM queen.replay_plans, jsonb_array_elements(queen.dlq_plan_status(plan_id) -> 'canaryRetries') r";

#[queen_tests::on_both_engines]
async fn a_canary_shows_its_redacted_error_from_its_first_failure_until_it_ends() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.configure('q', '{"deadLetterPayload": "redact", "leaseTime": 3600}')"#).await;
    db.run(r#"SELECT queen.push('q', '{"mail": "ada@example.com"}')"#).await;
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'down', 'dlq') FROM {POP}")).await;
    db.run(r#"SELECT queen.dlq_run((queen.dlq_plan('r', 'c', NULL, '{"queue": "q"}') ->> 'planId')::uuid)"#).await;
    while db.rows("SELECT state FROM queen.replay_plans").await == "running" {
        db.run("CALL queen.run_replays(50)").await;
    }
    let shown =
        format!("SELECT concat_ws(' ', r ->> 'partition', r -> 'attempt', jsonb_typeof(r -> 'dueAt')) {RETRIES}");
    assert_eq!(db.rows(&shown).await, "", "it waits");
    let leased = db.rows(&format!("SELECT format('%L, %L', lease_id, transaction_id) FROM {POP}")).await;
    assert_eq!(db.rows(&shown).await, "", "its first attempt runs");

    db.run(&format!(
        "SELECT queen.nack({leased}, 'refused: Key (mail)=(ada@example.com) already exists.', delay => '0')"
    ))
    .await;
    assert_eq!(db.rows(&shown).await, "Default 1 string");
    let lease = db.rows(&format!("SELECT lease_id FROM {POP}")).await;
    assert_eq!(db.rows(&shown).await, "Default 2 null");
    let error = db.rows(&format!("SELECT r ->> 'error' {RETRIES}")).await;
    assert!(error.starts_with("refused") && !error.contains("ada@"), "{error}");
    db.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
    assert_eq!(db.rows(&shown).await, "");
}
