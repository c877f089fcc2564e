//! `queen.erase`.

use crate::dead_letters::plans::query_json;
use crate::support::{Db, push_and_file_dead_letter};
use serde_json::json;

/// Returns the tables with a row that has the text: plain, as bytes, or in a segment.
async fn tables_with(db: &Db, text: &str) -> String {
    let tables = db.rows("SELECT string_agg(tablename, ' ') FROM pg_tables WHERE schemaname = 'queen'").await;
    let search = |table| {
        let rows = if table == "segment" { "segment s, queen.decode_segment(s.data)" } else { table };
        format!("SELECT '{table}' FROM queen.{rows} r WHERE r::text ~ ('{text}|' || encode('{text}', 'hex'))")
    };
    let searches: Vec<_> = tables.split(' ').map(search).collect();
    db.rows(&format!("SELECT coalesce(string_agg(t, ' ' ORDER BY t), '') FROM ({}) s (t)", searches.join(" UNION ")))
        .await
}

#[queen_tests::on_both_engines]
async fn no_row_has_an_erased_payload_and_other_partitions_keep_all() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterTo": ".dead", "retryBackoff": "fixed", "retryDelay": 60000}"#).await;
    for (partition, text) in [("ada", "secret"), ("bob", "public")] {
        let json = format!(r#"'{{"text": "{text}"}}'"#);
        db.run(&format!("SELECT queen.push('q', {json}, '{partition}', headers => {json}) FROM generate_series(1, 5)"))
            .await;
        for calls in [
            format!(
                "queen.record_trace(partition_id, transaction_id, {json}), queen.ack_with_result(lease_id, transaction_id, {json})"
            ),
            format!("queen.ack(partition_id, transaction_id, 'dlq', lease_id => lease_id, error => 'no {text}')"),
            format!(
                "queen.set_progress(lease_id, transaction_id, {json}), queen.ack(partition_id, transaction_id, 'failed', lease_id => lease_id, error => '{text}')"
            ),
        ] {
            db.run(&format!("SELECT {calls} FROM queen.pop('q', partition => '{partition}')")).await;
        }
        db.run(&format!(
            "SELECT queen.push('q', {json}, '{partition}', delay => '1 day'), queen.open_flow('q', {json}, '{partition}');
             SELECT queen.dlq_plan('why', 'how', ARRAY[id], if_overtaken => 'replay', repair => {json}) FROM queen.dlq('q') WHERE partition = '{partition}'"
        )).await;
    }
    db.run("SELECT queen.maintain()").await;
    let before = tables_with(&db, "secret").await;
    for table in "dead_letter_record failed_attempt flow job_value replay_plan segment timer trace".split(' ') {
        assert!(before.contains(table), "{table} is not among {before}");
    }
    let mut answer = json!({"messages": 5, "scheduled": 2, "deadLetters": 1, "copies": 1, "traces": 1, "stays": []});
    answer["warnings"] = json!([
        "the group \"__QUEUE_MODE__\" of the queue \"q\" loses 4 message(s) that it has not handled; if one of them asks \
         it to delete data, that data stays"
    ]);
    for (is_dry, left) in [(true, before.as_str()), (false, "")] {
        assert_eq!(query_json(&db, &format!("SELECT queen.erase('q', 'ada', 'request 7', {is_dry})")).await, answer);
        assert_eq!([tables_with(&db, "secret").await, tables_with(&db, "public").await], [left, &before]);
    }
    let audit =
        "SELECT string_agg(action, ' ' ORDER BY seq) FROM queen.dlq_event WHERE detail ->> 'reason' = 'request 7'";
    assert_eq!(db.rows(audit).await, "deleted messages_erased");
    db.push_to("q", "ada", "later").await;
    assert_eq!(db.rows("SELECT transaction_id, failures FROM queen.pop('q', partition => 'ada')").await, "later|0");
    db.run("SELECT queen.erase('q', NULL, 'all', whole_queue => true)").await;
    assert_eq!(tables_with(&db, "public").await, "");
    db.verify().await;
}

#[tokio::test]
async fn the_answer_names_what_stays() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterTo": "shared"}"#).await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.push("shared", "other").await;
    db.run(&format!("SELECT queen.dlq_move_v1('{id}', 'elsewhere', 'p'), queen.schedule('q', 'daily', '@daily', '1')"))
        .await;
    assert_eq!(
        query_json(&db, "SELECT queen.erase('q', 'Default', 'why') -> 'stays'").await,
        json!([
            {"what": "schedule", "name": "daily"}, {"what": "replays", "queue": "elsewhere", "partition": "p"},
            {"what": "copies", "queue": "shared", "partition": "Default"},
        ])
    );
}

#[tokio::test]
async fn an_unclear_or_unapproved_call_erases_nothing() {
    let db = Db::new().await;
    db.configure("q", r#"{"requireDiscardApproval": true}"#).await;
    push_and_file_dead_letter(&db, "g").await;
    for (arguments, state) in [
        ("'q', NULL, 'why'", "22023"),
        ("'q', '', 'why'", "QN001"),
        ("'q', 'Default', ' '", "22023"),
        ("'q', 'Default', 'why', whole_queue => true", "22023"),
        ("'missing', 'p', 'why'", "QN013"),
        ("'q', 'Default', 'why'", "QN022"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.erase({arguments})")).await, state, "{arguments}");
    }
    assert_eq!(db.stored_ids("q").await, "a");
}

#[queen_tests::on_both_engines]
async fn a_flow_counts_its_erased_members() {
    let db = Db::new().await;
    let flow = db.rows("SELECT queen.configure_flow(queen.open_flow('last', '1'), stop_on_failure => false)").await;
    db.run(&format!("SELECT queen.push_to_flow('{flow}', 'q', '1', 'p', delay => d) FROM unnest('{{NULL,NULL,NULL,1d}}'::interval[]) d")).await;
    db.run("SELECT queen.pop('q', auto_ack => true); SELECT queen.pop('q')").await;
    db.run(&format!("SELECT queen.seal_flow('{flow}'), queen.erase('q', 'p', 'why'), pg_sleep(5)")).await;
    db.run("CALL queen.run_timers()").await;
    assert_eq!(
        db.rows(&format!("SELECT state, completed, cancelled FROM queen.flow_state('{flow}')")).await,
        "finished|1|3"
    );
}

#[tokio::test]
async fn the_copies_of_a_dropped_queue_go_and_other_messages_beside_them_stay() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterTo": ".dead"}"#).await;
    push_and_file_dead_letter(&db, "g").await;
    db.push_to("q.dead", "p", "other").await;
    db.run("SELECT queen.drop_queue('q')").await;
    let answer = query_json(&db, "SELECT queen.erase('q', NULL, 'why', whole_queue => true)").await;
    assert!(answer["copies"] == 1 && answer["stays"] == json!([]), "{answer}");
    assert_eq!(db.stored_ids("q.dead").await, "other");
}
