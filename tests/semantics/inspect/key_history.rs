//! `key_history`: the events of one key, with their types and the state of each group.

use crate::groups::subscribers::{handle, publish};
use crate::support::Db;
use serde_json::{Value, json};

const KEYS: &str = "SET queen.encryption_keys = 'one:0101010101010101010101010101010101010101010101010101010101010101'";

/// Returns what a JSON path finds in the history of the key `p`.
async fn history(db: &Db, arguments: &str, path: &str) -> Value {
    let query = format!("SELECT jsonb_path_query_array(queen.key_history('q', 'p'{arguments})::jsonb, '{path}')");
    serde_json::from_str(&db.rows(&query).await).expect("JSON")
}

/// Returns a word for what the group has done with each event, oldest first.
async fn column(db: &Db, group: &str) -> String {
    let cells = history(db, "", &format!(r#"$.events[*].groups[*] ? (@.group == "{group}")"#)).await;
    let word = |cell: &Value| {
        let flag = ["forOtherGroup", "ignored", "blockedBy"]
            .into_iter()
            .find(|name| cell[name] == true || cell[name].is_string());
        let word = flag.or_else(|| ["decision", "outcome", "state"].iter().find_map(|name| cell[name].as_str()));
        let replay = cell["replay"]["offset"].as_i64().map(|offset| format!(":{offset}"));
        format!("{}{}", word.expect("a state"), replay.unwrap_or_default())
    };
    cells.as_array().expect("a list").iter().rev().map(word).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn each_group_has_its_own_story_through_a_block_a_repair_a_discard_and_a_rebuild() {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "group"}"#).await;
    let settings = json!({"handlers": [{"types": ["a"]}], "blockOnDeadLetter": true});
    let answer = async |group: &str, settings: &Value, status: &str| {
        db.run(&format!(
            "SELECT queen.ack(partition_id, transaction_id, '{status}', lease_id => lease_id, consumer_group => '{group}')
               FROM queen.pop_events('q', '{group}', '{settings}')"
        ))
        .await
    };
    publish(&db, "p", "x0 a1 a2 a3").await;
    db.run("SELECT queen.pop('q', 'mail', batch => 3, subscription_mode => 'all', auto_ack => true)").await;
    answer("g", &settings, "dlq").await;
    assert_eq!(column(&db, "g").await, "ignored open blockedBy blockedBy");
    let letter = db.rows("SELECT id FROM queen.dlq()").await;
    let failed_at = db.rows("SELECT to_json(failed_at) #>> '{}' FROM queen.dead_letter_record").await;
    let dead = json!({"offset": 1, "error": "Retries exhausted", "attempts": 1, "failedAt": failed_at});
    assert_eq!(
        history(&db, ", max_rows => 0", "$.groups[0]").await,
        json!([{"group": "g", "blockedBy": letter, "waiting": 2, "deadLetter": dead, "current": null}])
    );

    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    assert_eq!(column(&db, "g").await, "ignored replayed:4 waiting waiting waiting");
    answer("g", &settings, "dlq").await;
    db.run(r#"SELECT queen.dlq_repair(id, '{"type": "a"}', 'corrected') FROM queen.dlq()"#).await;
    let lease = db.rows(&format!("SELECT lease_id FROM queen.pop_events('q', 'g', '{settings}')")).await;
    assert_eq!(column(&db, "g").await, "ignored replayed:4 waiting waiting repaired:5 in_progress");
    db.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
    answer("g", &settings, "dlq").await;
    assert_eq!(column(&db, "g").await, "ignored replayed:4 open blockedBy repaired:5 completed");
    db.run("SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq()").await;
    handle(&db, &settings).await;
    assert_eq!(column(&db, "g").await, "ignored replayed:4 discarded completed repaired:5 completed");
    assert_eq!(column(&db, "mail").await, "completed completed completed waiting forOtherGroup forOtherGroup");
    let origins = history(&db, "", "$.events[0 to 2].origin").await;
    assert_eq!(origins, json!([{"isRepair": true, "offset": 4}, {"isRepair": false, "offset": 1}, null]));

    for _ in 0..4 {
        answer("new", &json!({"handlers": [{"types": ["a"]}], "rebuildOf": "g"}), "completed").await;
    }
    assert_eq!(column(&db, "new").await, "ignored replaced:5 discarded completed skipped completed");
}

#[tokio::test]
async fn a_protected_queue_shows_only_the_types_that_subscribers_name_or_that_it_allows() {
    let db = Db::new().await;
    db.run(KEYS).await;
    db.configure("q", r#"{"encryptionEnabled": true, "deadLetterPayload": "encrypt"}"#).await;
    let settings = json!({"handlers": [{"types": ["Paid", "*"]}], "ignore": ["Seen"], "typeAt": ["meta", "kind"]});
    db.run(&format!(
        "SELECT queen.declare_events('q', 'g', '{settings}');
         SELECT queen.push('q', jsonb_build_object('meta', jsonb_build_object('kind', k)), 'p')
           FROM unnest(ARRAY['Paid', 'Seen', 'Ada Lovelace', NULL]) k"
    ))
    .await;
    let types = async |arguments| history(&db, arguments, "$.events[*].type").await;
    let all = json!([null, "Ada Lovelace", "Seen", "Paid"]);
    assert_eq!(types("").await, all);
    assert_eq!(types(", redacted => true").await, json!([null, "[REDACTED]", "Seen", "Paid"]));
    assert!(!history(&db, ", redacted => true", "$").await.to_string().contains("Lovelace"));
    db.configure("q", r#"{"redactionAllow": ["$.meta.kind"]}"#).await;
    assert_eq!(types(", redacted => true").await, all);
}

#[tokio::test]
async fn pages_follow_each_other_and_other_tenants_see_nothing() {
    let db = Db::new().await;
    publish(&db, "p", "a0 a1 a2").await;
    for (after, offsets, next) in
        [("NULL", json!([2, 1]), json!([1])), ("1", json!([0]), json!([null])), ("-9", json!([]), json!([null]))]
    {
        let arguments = format!(", {after}, 2");
        assert_eq!(history(&db, &arguments, "$.events[*].offset").await, offsets);
        assert_eq!(history(&db, &arguments, "$.next").await, next);
    }
    assert_eq!(db.sqlstate("SELECT queen.key_history('q', 'p', max_rows => 201)").await, "22023");
    db.run("SET queen.tenant = '00000000-0000-4000-8000-000000000007'").await;
    assert_eq!(db.rows("SELECT count(queen.key_history('q', 'p'))").await, "0");
}
