//! `declare_events` and `pop_events`. The layer workers runs them through the libraries.

use crate::support::Db;
use serde_json::{Value, json};

/// Pushes an event for each word, whose first letter is its type.
pub async fn publish(db: &Db, key: &str, words: &str) {
    db.run(&format!("SELECT queen.push('q', jsonb_build_object('type', left(w, 1), 'id', w), '{key}') FROM string_to_table('{words}', ' ') w")).await;
}

/// Completes all events that come, and returns the ids of each lease.
pub async fn handle(db: &Db, settings: &Value) -> Vec<String> {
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

/// Pops one lease, and answers for all its events with these members. Returns their number, and their deferrals so far.
pub async fn give_back(db: &Db, settings: &Value, answer: &Value) -> String {
    db.rows(&format!(
        "SELECT json_array_length(event -> 'ids'), deferrals FROM queen.pop_events('q', 'g', '{settings}')
          WHERE (SELECT bool_and(success) FROM queen.ack_batch((
                     SELECT json_agg(item || jsonb_build_object('leaseId', lease_id) || '{answer}')
                       FROM jsonb_array_elements(jsonb_build_object('partitionId', partition_id, 'transactionId', transaction_id)
                                                 || (event::jsonb -> 'others')) item), 'g'))"
    ))
    .await
}

#[tokio::test]
async fn a_deferred_batch_stays_whole_and_takes_in_no_newer_event() {
    let db = Db::new().await;
    let settings = json!({"handlers": [{"types": ["a"], "batch": 9}], "ordered": false});
    publish(&db, "k", "a1 x1 a2").await;
    publish(&db, "l", "a3").await;
    for deferrals in 0..12 {
        assert_eq!(give_back(&db, &settings, &json!({"status": "retry", "delay": 2})).await, format!("3|{deferrals}"));
        assert_eq!(handle(&db, &settings).await, [""; 0]);
        db.run("SELECT pg_sleep(2.1)").await;
    }
    publish(&db, "m", "a4 a5").await;
    assert_eq!(handle(&db, &settings).await, ["a1 a2 a3", "a4 a5"]);
    assert_eq!(db.rows("SELECT passed, pending FROM queen.consumer_groups").await, "1|0");
}

#[tokio::test]
async fn events_that_are_given_back_together_become_due_together() {
    for (ordered, status, times) in
        [(false, "retry", "due_at FROM queen.delivery"), (true, "release", "not_before FROM queen.cursor")]
    {
        let db = Db::with_real_clock().await;
        let settings = json!({"handlers": [{"types": ["a"], "batch": 9}], "ordered": ordered});
        publish(&db, "k", "a1 a2").await;
        publish(&db, "l", "a3").await;
        assert_eq!(give_back(&db, &settings, &json!({"status": status, "delay": 3600})).await, "3|0");
        assert_eq!(db.rows(&format!("SELECT count(DISTINCT at) FROM (SELECT {times}) t (at)")).await, "1");
    }
}

#[tokio::test]
async fn the_events_of_a_failed_batch_stay_apart_without_order_too() {
    for failure in [json!({"status": "retry"}), json!({"status": "retry", "delay": 1, "reason": "undone"})] {
        let db = Db::new().await;
        let settings = json!({"handlers": [{"types": ["a"], "batch": 9}], "ordered": false});
        publish(&db, "k", "a1 a2").await;
        assert_eq!(give_back(&db, &settings, &failure).await, "2|0");
        db.run("SELECT pg_sleep(2)").await;
        for _ in 0..2 {
            assert_eq!(give_back(&db, &settings, &json!({"status": "retry", "delay": 1})).await, "1|1");
        }
        db.run("SELECT pg_sleep(2)").await;
        assert_eq!(handle(&db, &settings).await, ["a1", "a2"]);
    }
}

#[tokio::test]
async fn expired_events_in_a_batch_take_no_foreign_one_with_them() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push('q', jsonb_build_object('type', t), 'k', headers => '{"x-deadline": "2020-01-01T00:00:00Z"}') FROM unnest('{a,x,a}'::text[]) t"#).await;
    publish(&db, "k", "x2 a3 a4").await;
    assert_eq!(handle(&db, &json!({"handlers": [{"types": ["a"], "batch": 9}]})).await, ["a3 a4"]);
    assert_eq!(db.rows("SELECT payload ->> 'type' FROM queen.dlq()").await, "a\na");
    assert_eq!(db.rows("SELECT passed FROM queen.consumer_groups").await, "2");
}

#[tokio::test]
async fn one_call_gives_as_many_leases_as_order_and_limits_allow() {
    for (more, leases, expected) in [
        (json!({}), 3, "3|3"),
        (json!({}), 50, "4|4"),
        (json!({"rate": [2, 60]}), 50, "2|2"),
        (json!({"ordered": false}), 7, "7|7"),
        (json!({"ordered": false}), 50, "12|12"),
        (json!({"ordered": false, "keyConcurrency": 2}), 50, "8|8"),
        (json!({"ordered": false, "handlers": [{"types": ["a"], "batch": 5}]}), 50, "3|12"),
    ] {
        let db = Db::new().await;
        for key in ["k", "l", "m", "n"] {
            publish(&db, key, "a1 a2 a3").await;
        }
        let pop = format!(
            r#"SELECT count(DISTINCT lease_id), sum(json_array_length(event -> 'ids'))
                 FROM queen.pop_events('q', 'g', ('{{"handlers": [{{"types": ["a"]}}]}}'::jsonb || '{more}')::text, {leases})"#
        );
        assert_eq!(db.rows(&pop).await, expected, "{more}");
    }
}

#[tokio::test]
async fn one_search_serves_all_leases_of_a_call() {
    let db = Db::new().await;
    let settings = json!({"handlers": [{"types": ["a"]}]});
    handle(&db, &settings).await;
    db.run(r#"SELECT count(queen.push('q', '{"type": "a"}', n::text)) FROM generate_series(1, 32) n"#).await;
    db.run("BEGIN").await;
    let hints_read = "SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid)) FROM pg_index WHERE indrelid = 'queen.ready'::regclass";
    let before = db.rows(hints_read).await;
    assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.pop_events('q', 'g', '{settings}', 40)")).await, "32");
    let read: i64 = db.rows(&format!("SELECT ({hints_read}) - {before}")).await.parse().unwrap();
    assert!((32..=4 * 32).contains(&read), "{read}");
}

#[tokio::test]
async fn a_cloud_event_is_found_by_its_header_in_any_case_and_not_by_its_member() {
    for (handled, expected) in [("paid", &["e"][..]), ("card", &[])] {
        let db = Db::new().await;
        db.run(r#"SELECT queen.push('q', '{"type": "card", "id": "e"}', headers => '{"Ce-Type": "paid"}')"#).await;
        assert_eq!(handle(&db, &json!({"handlers": [{"types": [handled]}]})).await, expected);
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
