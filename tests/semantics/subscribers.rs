//! `declare_events` and `pop_events`. The layer workers runs them through the libraries.

use crate::support::Db;
use serde_json::{Value, json};

/// Pushes an event for each word, whose first letter is its type.
async fn publish(db: &Db, key: &str, words: &str) {
    db.run(&format!("SELECT queen.push('q', jsonb_build_object('type', left(w, 1), 'id', w), '{key}') FROM string_to_table('{words}', ' ') w")).await;
}

/// Completes all events that come, and returns the ids of each lease.
async fn handle(db: &Db, settings: &Value) -> Vec<String> {
    let pop = format!(
        r#"SELECT translate(jsonb_path_query_array(payload_text::jsonb, '$.id')::text, '[]",', '')
             FROM queen.pop_events('q', 'g', '{settings}') WHERE queen.ack_lease(lease_id) > 0"#
    );
    let mut leases = Vec::new();
    while let Some(ids) = Some(db.rows(&pop).await).filter(|ids| !ids.is_empty()) {
        leases.push(ids);
    }
    leases
}

#[tokio::test]
async fn a_lease_has_the_events_of_one_handler_and_passed_ones_use_no_rate() {
    for ordered in [true, false] {
        let db = Db::new().await;
        let settings = json!({"handlers": [{"types": ["a", "b"], "batch": 3}, {"types": ["c"]}], "ordered": ordered, "rate": [7, 60]});
        publish(&db, "p", "x1 x2 a1 b2 a3 a4 c5 x3 c6 x4 a7 a8 x5").await;
        assert_eq!(handle(&db, &settings).await, ["a1 b2 a3", "a4", "c5", "c6", "a7"]);
        db.run("SELECT pg_sleep(61)").await;
        assert_eq!(handle(&db, &settings).await, ["a8"]);
        assert_eq!(db.rows("SELECT passed, pending, event_types FROM queen.consumer_groups").await, "5|0|{a,b,c}");
        db.verify().await;
    }
}

#[tokio::test]
async fn a_long_backlog_of_foreign_events_takes_several_calls_and_hides_nothing() {
    for (ordered, keys) in [(true, 1), (false, 1), (true, 300)] {
        let db = Db::new().await;
        db.run(&format!(
            r#"SELECT count(queen.push('q', '{{"type": "x"}}', (n % {keys})::text)) FROM generate_series(1, 7000) n"#
        ))
        .await;
        publish(&db, "0", "a1").await;
        let settings = json!({"handlers": [{"types": ["a"]}], "ordered": ordered});
        let mut handled = Vec::new();
        for _ in 0..20 {
            handled.extend(handle(&db, &settings).await);
        }
        assert_eq!(handled, ["a1"]);
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.rows("SELECT passed, pending FROM queen.consumer_groups").await, "7000|0");
    }
}

#[tokio::test]
async fn a_foreign_event_past_its_deadline_is_no_dead_letter() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push('q', jsonb_build_object('type', t), headers => '{"x-deadline": "2020-01-01T00:00:00Z"}') FROM unnest('{x,a,x}'::text[]) t"#).await;
    assert_eq!(handle(&db, &json!({"handlers": [{"types": ["a"]}]})).await, [""; 0]);
    assert_eq!(db.rows("SELECT payload ->> 'type' FROM queen.dlq()").await, "a");
}

#[tokio::test]
async fn wrong_settings_are_named() {
    let db = Db::new().await;
    for (settings, text) in [
        (json!({}), "needs a handler"),
        (json!({"handler": []}), "unknown field"),
        (json!({"handlers": [{"types": ["order.*"]}]}), "is a pattern"),
        (json!({"handlers": [{"types": ["a"]}], "ignore": ["a"]}), "named twice"),
        (json!({"handlers": [{"types": ["a"], "batch": 0}]}), "1 to 10000"),
    ] {
        let (state, message) = db.error(&format!("SELECT queen.declare_events('q', 'g', '{settings}')")).await;
        assert!(state == "QN006" && message.contains(text), "{message}");
    }
}

#[tokio::test]
async fn a_batch_spans_foreign_events_but_overtakes_no_higher_priority() {
    for ordered in [true, false] {
        let db = Db::new().await;
        let settings = json!({"handlers": [{"types": ["a"], "batch": 50}, {"types": ["b"]}], "ordered": ordered});
        publish(&db, "__LOW__", "a3 x1 a4 x2 x3 x4 x5 x6 x7 a5 x8").await;
        publish(&db, "p", "b2").await;
        publish(&db, "__URGENT__", "a1").await;
        assert_eq!(handle(&db, &settings).await, ["a1", "b2", "a3 a4 a5"]);
        assert_eq!(db.rows("SELECT passed, pending FROM queen.consumer_groups").await, "8|0");
    }
}

#[tokio::test]
async fn the_types_of_running_subscribers_hold_whoever_has_declared_last() {
    let db = Db::new().await;
    let [old, new] = [json!(["a"]), json!(["a", "b"])].map(|types| json!({"handlers": [{"types": types}]}));
    for settings in [&old, &new] {
        handle(&db, settings).await;
    }
    publish(&db, "p", "b1").await;
    assert_eq!(handle(&db, &old).await, ["b1"]);
    publish(&db, "p", "b2 a3").await;
    assert_eq!(handle(&db, &json!({"handlers": [{"types": ["a"]}], "ignore": ["b"]})).await, ["a3"]);
    db.run("SELECT queen.pop('q', 'newest', conflation => true)").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.declare_events('q', 'newest', '{old}')")).await, "QN006");
}

#[tokio::test]
async fn each_event_of_a_failed_batch_comes_alone_for_its_last_delivery() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2}"#).await;
    publish(&db, "k", "a1 a2").await;
    publish(&db, "l", "a3").await;
    let settings = json!({"handlers": [{"types": ["a"], "batch": 9}]});
    db.run(&format!(
        "SELECT queen.ack_batch(json_agg(item || jsonb_build_object('leaseId', lease_id, 'status', 'retry')), 'g')
           FROM queen.pop_events('q', 'g', '{settings}'),
                jsonb_array_elements(jsonb_build_object('partitionId', partition_id, 'transactionId', transaction_id) || (event::jsonb -> 'others')) item"
    )).await;
    let mut handled = handle(&db, &settings).await;
    handled.sort();
    assert_eq!(handled, ["a1", "a2", "a3"]);
}

#[tokio::test]
async fn a_cloud_event_is_found_by_its_header_in_any_case_and_still_by_its_member() {
    for handled in ["paid", "card"] {
        let db = Db::new().await;
        db.run(r#"SELECT queen.push('q', '{"type": "card", "id": "e"}', headers => '{"Ce-Type": "paid"}')"#).await;
        assert_eq!(handle(&db, &json!({"handlers": [{"types": [handled]}]})).await, ["e"]);
    }
}

#[tokio::test]
async fn each_event_of_a_batch_has_its_own_key_type_and_headers() {
    let db = Db::new().await;
    publish(&db, "one", "a1 x1 b2").await;
    db.run(r#"SELECT queen.push('q', '{"type": "a"}', 'two', headers => '{"n": 123456789012345678901}')"#).await;
    let members = r#"SELECT e ->> 'key', e ->> 'type', coalesce(e #>> '{headers,n}', '-'), e ->> 'messageId' = event -> 'ids' ->> n::int - 1
                       FROM queen.pop_events('q', 'g', '{"handlers": [{"types": ["a", "b"], "batch": 9}]}'),
                            json_array_elements(event -> 'events') WITH ORDINALITY x (e, n) ORDER BY 1, n"#;
    assert_eq!(db.rows(members).await, "one|a|-|t\none|b|-|t\ntwo|a|123456789012345678901|t");
}
