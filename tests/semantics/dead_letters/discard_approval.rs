//! The queue option `requireDiscardApproval`.

use crate::dead_letters::plans::set_actor;
use crate::support::Db;

const ASK: &str = r#"SELECT queen.dlq_request_discard(NULL, 'test', 'n', '{"queue": "q"}') ->> 'requestId'"#;
const STATES: &str = "SELECT string_agg(status, ' ' ORDER BY failed_at) FROM queen.dead_letter_record";

async fn add_dead_letter(db: &Db, queue: &str) {
    db.run(&format!("SELECT queen.push('{queue}', '1')")).await;
    let pop = format!("queen.pop('{queue}', 'g', subscription_mode => 'all')");
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM {pop}")).await;
}

/// Returns a guarded queue with one dead letter, and the call that approves ada's request for it.
async fn requested() -> (Db, String) {
    let db = Db::new().await;
    db.configure("q", r#"{"requireDiscardApproval": true}"#).await;
    add_dead_letter(&db, "q").await;
    set_actor(&db, "ada").await;
    let approve = format!("SELECT queen.dlq_approve_discard('{}')", db.rows(ASK).await);
    (db, approve)
}

#[tokio::test]
async fn one_person_can_remove_a_dead_letter_only_after_two_have_discarded_it() {
    let (db, approve) = requested().await;
    let ways = [
        "dlq_discard(ARRAY[id], 'test', 'n')",
        r#"dlq_discard(NULL, 'test', 'n', '{"consumerGroup": "g"}')"#,
        "dlq_delete(partition_id, transaction_id)",
        "dlq_delete_row(id)",
        "dlq_purge('q')",
        "dlq_purge('q', 'g')",
        "drop_queue('q')",
        r#"configure('q', '{"requireDiscardApproval": false}')"#,
        "configure('q', '{}', 'replace')",
    ]
    .map(|call| format!("SELECT queen.{call} FROM queen.dlq_list_v2('q', status => 'all')"));
    for way in &ways {
        assert_eq!(db.sqlstate(way).await, "QN022", "{way}");
    }
    set_actor(&db, "ADA ").await;
    assert_eq!(db.sqlstate(&approve).await, "QN026");
    assert_eq!(db.rows(STATES).await, "pending");
    set_actor(&db, "bob").await;
    assert_eq!(db.rows(&approve).await, "1");
    let audit =
        "SELECT action, actor, detail ->> 'requestedBy' FROM queen.dlq_event WHERE action ~ '^discard' ORDER BY seq";
    assert_eq!(db.rows(audit).await, "discard_requested|ada|~\ndiscarded|bob|ada\ndiscard_approved|bob|ada");
    for way in &ways {
        db.run(&format!("BEGIN; {way}; ROLLBACK")).await;
    }
    assert_eq!(db.rows("SELECT queen.dlq_purge('q')").await, "1");
}

#[tokio::test]
async fn a_request_covers_only_what_was_asked_for_once_and_for_a_day() {
    let (db, approve) = requested().await;
    add_dead_letter(&db, "q").await;
    let expired = db.rows(ASK).await;
    db.run(&format!("UPDATE queen.discard_request SET expires_at = now() WHERE request_id = '{expired}'")).await;
    assert_eq!(db.rows("SELECT count FROM queen.problems() WHERE kind = 'discard_approval'").await, "1");
    set_actor(&db, "bob").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_approve_discard('{expired}')")).await, "QN020");
    let other_tenant = "SET LOCAL queen.tenant = '00000000-0000-0000-0000-000000000002'";
    assert_eq!(db.sqlstate(&format!("{other_tenant}; {approve}")).await, "QN020");
    db.run(&approve).await;
    assert_eq!(db.sqlstate(&approve).await, "QN020");
    assert_eq!(db.sqlstate("SELECT queen.dlq_purge('q')").await, "QN022");
    assert_eq!(db.rows(STATES).await, "discarded pending");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.discard_request").await, "0");

    add_dead_letter(&db, "other").await;
    for (part, wrong, state) in [
        ("'test'", "'bored'", "22023"),
        ("'n'", "' '", "22023"),
        (r#""q""#, r#""none""#, "QN027"),
        (r#""queue": "q""#, r#""consumerGroup": "g""#, "22023"),
    ] {
        assert_eq!(db.sqlstate(&ASK.replace(part, wrong)).await, state, "{wrong}");
    }
}
