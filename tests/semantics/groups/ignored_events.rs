//! An event that a group has ignored is never taken for a handled one, and a new type is told what it has missed.

use crate::groups::subscribers::{give_back, handle, publish};
use crate::support::Db;
use serde_json::{Value, json};

fn subscriber(types: &[&str], ordered: bool) -> Value {
    json!({"handlers": [{"types": types, "batch": 500}], "ordered": ordered})
}

/// Returns the ids of the events whose `is_ignored` has this value.
async fn events_with(db: &Db, is_ignored: &str) -> String {
    db.rows(&format!(
        r#"SELECT coalesce(string_agg(m.payload ->> 'id', ' ' ORDER BY m."offset"), '')
             FROM queen.messages('q', max_rows => 999) m, queen.message_endings(m.partition_id, m."offset") e
            WHERE e.is_ignored IS {is_ignored} AND e.outcome = 'completed'"#
    ))
    .await
}

async fn notes(db: &Db, settings: &Value) -> String {
    db.rows(&format!("SELECT jsonb_array_elements_text(queen.declare_events('q', 'g', '{settings}') -> 'notes')")).await
}

#[tokio::test]
async fn what_the_group_did_at_the_time_counts_whatever_its_types_are_now() {
    for ordered in [true, false] {
        let db = Db::new().await;
        publish(&db, "p", "b1 a2 b3 a4").await;
        assert_eq!(handle(&db, &subscriber(&["a"], ordered)).await, ["a2 a4"]);
        // Stored before its type is declared, but handled afterwards.
        publish(&db, "p", "b5").await;
        assert_eq!(handle(&db, &subscriber(&["a", "b"], ordered)).await, ["b5"]);
        let without_a = json!({"handlers": [{"types": ["b"]}], "ignore": ["a"], "ordered": ordered});
        db.run("SELECT pg_sleep(1)").await;
        publish(&db, "p", "a6").await;
        handle(&db, &without_a).await;
        assert_eq!([events_with(&db, "true").await, events_with(&db, "false").await], ["b1 b3 a6", "a2 a4 b5"]);

        db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
        assert_eq!(events_with(&db, "true").await, "");
        assert_eq!(handle(&db, &without_a).await, ["b1", "b3", "b5"]);
        assert_eq!([events_with(&db, "true").await, events_with(&db, "false").await], ["a2 a4 a6", "b1 b3 b5"]);
    }
}

#[tokio::test]
async fn a_seek_keeps_the_marks_before_its_target_and_they_end_with_their_events() {
    for kept in [62, 63, 64, 65] {
        let db = Db::new().await;
        let words = |numbers: std::ops::Range<i32>| numbers.map(|n| format!("x{n}")).collect::<Vec<_>>().join(" ");
        publish(&db, "p", &words(0..kept)).await;
        db.run("SELECT pg_sleep(10)").await;
        publish(&db, "p", &words(kept..150)).await;
        handle(&db, &subscriber(&["a"], true)).await;
        let rows = "SELECT count(*) FROM queen.ignored_event";
        assert_eq!(db.rows(rows).await, "3");
        db.run("SELECT queen.seek('q', 'g', to_timestamp => now() - interval '5 s')").await;
        handle(&db, &subscriber(&["a", "x"], true)).await;
        assert_eq!(events_with(&db, "true").await, words(0..kept));
        db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 1}"#).await;
        db.run("SELECT pg_sleep(10)").await;
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.rows(rows).await, "0");
    }
}

#[tokio::test]
async fn an_event_within_a_batch_that_comes_back_can_still_be_handled() {
    for ordered in [true, false] {
        for status in [Some("release"), Some("retry"), None] {
            let db = Db::new().await;
            let old = subscriber(&["a"], ordered);
            publish(&db, "p", "a1 b2 x3 a4").await;
            match status {
                Some(status) => assert_eq!(give_back(&db, &old, &json!({"status": status})).await, "2|0"),
                None => db.run(&format!("SELECT queen.pop_events('q', 'g', '{old}', lease_seconds => 1)")).await,
            }
            db.run("SELECT pg_sleep(5)").await;
            handle(&db, &subscriber(&["a", "b"], ordered)).await;
            let found = [events_with(&db, "true").await, events_with(&db, "false").await];
            assert_eq!(found, ["x3", "a1 b2 a4"], "{status:?}, ordered: {ordered}");
        }
    }
}

#[tokio::test]
async fn open_pops_of_one_key_mark_their_events_without_waiting_for_each_other() {
    for (end, ignored) in [("COMMIT", "x1 x3 x5"), ("ROLLBACK", "x1 x5")] {
        let db = Db::new().await;
        let settings = json!({"handlers": [{"types": ["a"]}], "ordered": false});
        let pop = format!("SELECT queen.ack_lease(lease_id) FROM queen.pop_events('q', 'g', '{settings}')");
        publish(&db, "p", "x1 a2 x3 a4 x5 a6").await;
        db.run(&pop).await;
        let other = db.session().await;
        other.run(&format!("BEGIN; {pop}")).await;
        assert_eq!(db.rows(&pop).await, "1");
        other.run(end).await;
        handle(&db, &subscriber(&["a", "x"], false)).await;
        assert_eq!(events_with(&db, "true").await, ignored);
    }
}

#[tokio::test]
async fn a_pop_that_ignores_nothing_does_not_open_the_table_of_marks() {
    let db = Db::new().await;
    for (events, locks) in [("a1 a2", "0"), ("x3", "1")] {
        publish(&db, "p", events).await;
        db.run("BEGIN").await;
        handle(&db, &subscriber(&["a"], true)).await;
        let held = "SELECT count(*) FROM pg_locks WHERE relation = 'queen.ignored_event'::regclass";
        assert_eq!(db.rows(held).await, locks);
        db.run("COMMIT").await;
    }
}

#[tokio::test]
async fn events_from_before_the_marks_are_not_called_handled_if_the_group_ignores_any() {
    for (events, unknown, handled) in [("a1 x2", "a1 x2", "a3"), ("a1", "", "a1 a3")] {
        let db = Db::new().await;
        publish(&db, "p", events).await;
        handle(&db, &subscriber(&["a"], true)).await;
        db.run("SELECT pg_sleep(1)").await;
        db.run("DELETE FROM queen.ignored_event; UPDATE queen.version_history SET version = '0.4.0'").await;
        db.run("INSERT INTO queen.version_history VALUES ('0.5.0', '0.4.0'); SELECT pg_sleep(1)").await;
        publish(&db, "p", "a3").await;
        handle(&db, &subscriber(&["a"], true)).await;
        assert_eq!([events_with(&db, "NULL").await, events_with(&db, "false").await], [unknown, handled]);
    }
}

#[tokio::test]
async fn a_new_type_is_told_once_how_many_stored_events_it_has_missed() {
    let db = Db::new().await;
    publish(&db, "p", "b1 a2 x3").await;
    publish(&db, "r", "b4").await;
    handle(&db, &subscriber(&["a"], true)).await;
    publish(&db, "p", "b5 c6").await;
    let new = subscriber(&["a", "b", "c"], true);
    assert_eq!(
        notes(&db, &new).await,
        "the group has already ignored 2 stored events of its new type \"b\"; a queen.seek back delivers ignored events, \
         but after newer ones, and repeats all others unless their handlers use once; if the order matters, rebuild into a \
         new table"
    );
    assert_eq!(notes(&db, &new).await, "");
    let note = notes(&db, &subscriber(&["*"], true)).await;
    assert!(note.contains(r#"ignored 1 stored event of its new type "*";"#), "{note}");
}

#[tokio::test]
async fn the_count_of_missed_events_stops_after_the_newest_ones() {
    let db = Db::new().await;
    db.run(r#"SELECT count(queen.push('q', '{"type": "b"}', 'p')) FROM generate_series(1, 5100)"#).await;
    for _ in 0..2 {
        handle(&db, &subscriber(&["a"], true)).await;
    }
    let note = notes(&db, &subscriber(&["a", "b"], true)).await;
    assert!(note.contains(r#"5000 stored events of its new type "b" among the queue's newest 5000;"#), "{note}");
}
