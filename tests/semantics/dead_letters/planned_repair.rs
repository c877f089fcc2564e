//! A plan keeps the corrected payload of a repair, and names the other groups that get its messages.

use crate::dead_letters::plans::{query_json, set_actor, status};
use crate::support::{Db, quote};
use queen_tests::shared_cluster;
use serde_json::json;

const ORIGINAL: &str = r#"{"id":12345678901234567890123,"cents":"12","iban":"DE02"}"#;
const REPAIRED: &str = "{\"id\": 12345678901234567890124,\r\n \"cents\": \"12\", \"iban\": \"FR76\"}";
const STORED: &str = "SELECT position('FR76' IN repair_payload) > 0 FROM queen.replay_plan";

pub async fn set_key(db: &Db) {
    db.run(&format!("SET queen.encryption_keys = 'k:{}'", "1".repeat(64))).await;
}

/// Files a dead letter of the group `g` in the queue `q` with exactly this payload, and returns its id.
pub async fn file(db: &Db, payload: &str, failure: &str) -> String {
    let items = quote(&format!(r#"[{{"queue":"q","payload":{payload}}}]"#));
    db.run(&format!("SELECT queen.push_batch_json({items})")).await;
    let nack = format!("queen.nack(m.lease_id, m.transaction_id, {failure}, status => 'dlq')");
    db.run(&format!("SELECT {nack} FROM queen.pop('q', 'g', subscription_mode => 'all') m")).await;
    db.rows("SELECT id FROM queen.dlq(max_rows => 1)").await
}

/// Returns the ids of a new dead letter, and of the plan in which ada wants to repair it.
async fn plan_repair(db: &Db, options: &str) -> (String, String) {
    db.configure("q", options).await;
    let id = file(db, ORIGINAL, "'boom'").await;
    set_actor(db, "ada").await;
    let plan = db
        .rows(&format!("SELECT queen.dlq_plan('why', 'c', '{{{id}}}', repair => {}) ->> 'planId'", quote(REPAIRED)))
        .await;
    set_actor(db, "bob").await;
    (id, plan)
}

fn send(plan: &str) -> String {
    format!("SELECT queen.dlq_send_repair('{plan}') ->> 'result'")
}

async fn sent_payload(db: &Db) -> String {
    db.rows("SELECT payload_text FROM queen.pop('q', 'g')").await
}

#[queen_tests::on_both_engines]
async fn the_approver_sees_the_difference_and_the_plan_sends_the_exact_text() {
    let db = Db::new().await;
    let (id, plan) = plan_repair(&db, r#"{"requireApproval": true}"#).await;
    let difference = [
        "@@ -1,5 +1,5 @@",
        " {",
        r#"-  "id": 12345678901234567890123,"#,
        r#"+  "id": 12345678901234567890124,"#,
        r#"   "cents": "12","#,
        r#"-  "iban": "DE02""#,
        r#"+  "iban": "FR76""#,
        " }\n",
    ];
    let shown = db.rows(&format!("SELECT * FROM queen.dlq_plan_repair('{plan}')")).await;
    assert_eq!(shown, format!("{id}|{ORIGINAL}|{REPAIRED}|{}|f", difference.join("\n")));
    assert_eq!(db.sqlstate(&send(&plan)).await, "QN022");
    db.run(&format!("SELECT queen.dlq_approve('{plan}')")).await;

    let typed = |text: &str, to: &str| format!("SELECT queen.dlq_repair('{id}', {}, 'r', {to})", quote(text));
    let (state, message) = db.error(&typed(&REPAIRED.replace('\r', ""), "NULL")).await;
    assert!(state == "QN022" && message.contains("text of the payload differs from the approved one"), "{message}");
    assert!(db.error(&typed(REPAIRED, "'other'")).await.1.contains("destination differs from the approved one"));

    assert_eq!(db.rows(&send(&plan)).await, "repaired");
    assert_eq!(sent_payload(&db).await, REPAIRED);
    assert_eq!(status(&db, &plan).await["state"], "done");
    let audited =
        "SELECT actor, detail ->> 'reason' FROM queen.dlq_events() WHERE action IN ('repaired', 'payload_revealed')";
    assert_eq!(db.rows(audited).await, "bob|why");
    assert_eq!(db.sqlstate(&send(&plan)).await, "QN021");
}

#[tokio::test]
async fn a_changed_payload_is_neither_shown_nor_sent() {
    let db = Db::new().await;
    let (_, plan) = plan_repair(&db, "{}").await;
    for change in ["repair_payload = '2'", "repair_hash = encode(sha256('2'), 'hex')"] {
        db.run(&format!("UPDATE queen.replay_plan SET {change}")).await;
        assert_eq!(db.sqlstate(&send(&plan)).await, "QN024", "{change}");
    }
    db.run("UPDATE queen.replay_plan SET repair_payload = '3'").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_plan_repair('{plan}')")).await, "QN024");
}

#[tokio::test]
async fn the_payload_is_deleted_with_its_plan_or_dead_letter() {
    let db = Db::new().await;
    for end in [
        "SELECT queen.dlq_send_repair('PLAN'); SELECT queen.pop('q', 'g', auto_ack => true)",
        "SELECT queen.dlq_cancel_plan('PLAN')",
        "UPDATE queen.replay_plan SET expires_at = now(); SELECT queen.maintain()",
        "SELECT queen.dlq_purge('q'); SELECT queen.maintain()",
        "SELECT queen.drop_queue('q'); SELECT queen.maintain()",
    ] {
        let (_, plan) = plan_repair(&db, "{}").await;
        let kept = "SELECT count(repair_payload) FROM queen.replay_plan";
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.rows(kept).await, "1", "{end}");
        for statement in end.replace("PLAN", &plan).split("; ") {
            db.run(statement).await;
        }
        assert_eq!(db.rows(kept).await, "0", "{end}");
    }
}

#[tokio::test]
async fn the_payload_is_protected_like_that_of_its_dead_letter() {
    for (options, has_key, is_plain, is_hidden) in [
        (r#"{"encryptionEnabled": true}"#, true, "f", false),
        (r#"{"deadLetterPayload": "encrypt", "redactionAllow": ["$.id"]}"#, true, "f", true),
        (r#"{"deadLetterPayload": "redact", "redactionAllow": ["$.id"]}"#, true, "f", true),
        (r#"{"deadLetterPayload": "redact", "redactionAllow": ["$.id"]}"#, false, "t", true),
    ] {
        let db = Db::new().await;
        if has_key {
            set_key(&db).await;
        }
        let (_, plan) = plan_repair(&db, options).await;
        assert_eq!(db.rows(STORED).await, is_plain, "{options}");
        // A viewer never sees an IBAN.
        for (role, redacted, hides) in
            [("queen_viewer", false, true), ("queen_operator", true, is_hidden), ("queen_operator", false, false)]
        {
            let shown = db
                .rows(&format!(
                    "SET ROLE {role}; SELECT * FROM queen.dlq_plan_repair('{plan}', {redacted}); RESET ROLE"
                ))
                .await;
            assert!(shown.contains("+  \"id\": 12345678901234567890124"), "{shown}");
            assert_eq!((shown.ends_with("|t"), shown.contains("FR76")), (hides, !hides), "{options} {role}: {shown}");
            assert!(!(hides && shown.contains("DE02")), "{shown}");
        }
        let readers = db.rows("SELECT actor FROM queen.dlq_events() WHERE action = 'payload_revealed'").await;
        assert_eq!(readers, if is_hidden { "bob" } else { "" });
        assert_eq!(db.rows(&send(&plan)).await, "repaired");
        assert_eq!(sent_payload(&db).await, REPAIRED);
    }
}

#[tokio::test]
async fn without_a_key_a_plan_keeps_only_the_hash_and_takes_the_typed_payload() {
    let db = Db::new().await;
    set_key(&db).await;
    let (id, first) = plan_repair(&db, r#"{"deadLetterPayload": "encrypt", "requireApproval": true}"#).await;
    db.run(&format!("SELECT queen.dlq_approve('{first}'); RESET queen.encryption_keys")).await;
    assert_eq!(db.sqlstate(&send(&first)).await, "QN009");
    db.run(&format!("SELECT queen.dlq_cancel_plan('{first}')")).await;
    let plan = db.rows(&format!("SELECT queen.dlq_plan('r', 'c', '{{{id}}}', repair => '1') ->> 'planId'")).await;
    assert_eq!(db.rows("SELECT count(repair_payload) FROM queen.replay_plan").await, "0");
    set_actor(&db, "ada").await;
    db.run(&format!("SELECT queen.dlq_approve('{plan}')")).await;
    assert_eq!(db.rows(&format!("SELECT repaired, difference FROM queen.dlq_plan_repair('{plan}')")).await, "~|~");
    assert!(db.error(&send(&plan)).await.1.contains("has kept only the hash"));
    assert_eq!(db.rows(&format!("SELECT queen.dlq_repair('{id}', '1', 'r') ->> 'result'")).await, "repaired");
    assert_eq!(status(&db, &plan).await["state"], "done");
}

#[tokio::test]
async fn another_tenant_neither_sees_nor_sends_a_repair() {
    let db = Db::new().await;
    let (_, plan) = plan_repair(&db, "{}").await;
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000007'").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_plan_repair('{plan}')")).await, "QN020");
    assert_eq!(db.sqlstate(&send(&plan)).await, "QN020");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approved_repair_is_sent_from_a_restored_dump() {
    let db = Db::new().await;
    set_key(&db).await;
    let (_, plan) = plan_repair(&db, r#"{"encryptionEnabled": true, "requireApproval": true}"#).await;
    db.run(&format!("SELECT queen.dlq_approve('{plan}')")).await;
    let (cluster, name) = (shared_cluster(), shared_cluster().empty_database());
    cluster.pg_restore(&cluster.pg_dump(&db.name, &[]), &name, &[]);
    let copy = Db { client: cluster.client(&name).await, name };
    set_key(&copy).await;
    assert_eq!(copy.rows(&send(&plan)).await, "repaired");
    assert_eq!(sent_payload(&copy).await, REPAIRED);
}

#[queen_tests::on_both_engines]
async fn a_plan_names_the_other_groups_that_get_its_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    let id = file(&db, "1", "'boom'").await;
    let others = async |arguments: &str| {
        query_json(&db, &format!("SELECT queen.dlq_plan('r', 'c', '{{{id}}}', {arguments}) -> 'otherGroups'")).await
    };
    assert_eq!(others("dry_run => false").await, json!({"count": 0, "sample": []}));
    db.push("elsewhere", "x").await;
    db.run("SELECT queen.pop('q', 'billing'), queen.pop('elsewhere', 'g' || n) FROM generate_series(10, 34) n").await;
    let billing = json!({"count": 1, "sample": [{"queue": "q", "consumerGroup": "billing"}]});
    assert_eq!(others("dry_run => true").await, billing);
    assert_eq!(status(&db, &db.rows("SELECT plan_id FROM queen.replay_plans").await).await["otherGroups"], billing);
    let many = others("to_queue => 'elsewhere'").await;
    assert_eq!((&many["count"], many["sample"].as_array().unwrap().len()), (&json!(25), 20));
}
