//! Texts and lists are accepted up to their stated limits, and refused above them.

use crate::support::{Db, push_and_file_dead_letter};

#[tokio::test]
async fn notes_and_reasons_have_a_limit() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    let plan = db.rows(&format!("SELECT queen.dlq_plan('r', 'c', '{{{id}}}') ->> 'planId'")).await;
    db.run("SET queen.actor = 'another'").await;
    for (argument, call) in [
        ("note", format!("dlq_discard('{{{id}}}', 'test', TEXT)")),
        ("reason", format!("dlq_plan(TEXT, 'c', '{{{id}}}')")),
        ("remediation", format!("dlq_plan('r', TEXT, '{{{id}}}')")),
        ("filter", "dlq_plan('r', 'c', filter => jsonb_build_object('code', left(TEXT, -12)))".to_owned()),
        ("reason", format!("dlq_repair('{id}', '1', TEXT)")),
        ("note", format!("dlq_approve('{plan}', TEXT)")),
        ("note", format!("dlq_cancel_plan('{plan}', TEXT)")),
        (
            "producer",
            "push_batch_json(json_build_array(json_build_object('queue', 'q', 'payload', 1, 'producer', TEXT))::text)"
                .to_owned(),
        ),
    ] {
        let with = |chars: usize| format!("SELECT queen.{}", call.replace("TEXT", &format!("repeat('é', {chars})")));
        db.run(&format!("BEGIN; {}; ROLLBACK", with(65_536))).await;
        let (state, message) = db.error(&with(65_537)).await;
        assert_eq!(state, "22023", "{call}");
        assert!(
            message.ends_with(&format!("{argument} must have at most 65536 characters, but has 65537")),
            "{message}"
        );
    }
}

#[tokio::test]
async fn a_note_that_many_dead_letters_repeat_must_be_shorter() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.push_many('q', array_fill('1'::jsonb, ARRAY[500]))").await;
    db.run(
        "SELECT queen.ack_batch(json_agg(json_build_object('partitionId', partition_id, 'transactionId', transaction_id,
                                                           'leaseId', lease_id, 'status', 'dlq')))
           FROM queen.pop('q', batch => 500)",
    )
    .await;
    let by_filter = r#"filter => '{"queue": "q"}'"#;
    for selection in ["ids => ARRAY(SELECT id FROM queen.dlq(max_rows => 500))", by_filter] {
        for dry_run in [true, false] {
            let with = |chars| {
                format!(
                    "SELECT queen.dlq_discard({selection}, cause => 'test', note => repeat('x', {chars}), dry_run => {dry_run})"
                )
            };
            assert!(db.error(&with(64_001)).await.1.contains("repeats it for 500 dead letters"));
            assert_eq!(db.rows(&format!("BEGIN; {}; ROLLBACK", with(5000))).await, "500");
        }
    }
}

#[tokio::test]
async fn headers_nesting_and_numbers_of_names_have_limits() {
    let db = Db::new().await;
    let push = |members: &str| format!(r#"SELECT queen.push_batch_json('[{{"queue":"q",{members}}}]')"#);
    let nested = |levels| format!("' || repeat('[', {levels}) || repeat(']', {levels}) || '");
    db.run(&push(&format!(r#""payload":{}"#, nested(1_000_000)))).await;
    for members in [
        format!(r#""payload":{}"#, nested(1_000_001)),
        format!(r#""payload":1,"headers":{{"h":{}}}"#, nested(1_000_000)),
    ] {
        assert_eq!(db.sqlstate(&push(&members)).await, "QN003");
    }
    let headers = "SELECT queen.push('q', '1', headers => jsonb_build_object('h', repeat(repeat('x', 1024), 65536)))";
    assert!(db.error(headers).await.1.starts_with("the headers have"));

    let items = "(SELECT json_agg(json_build_object('type', 'push', 'queue', 'q' || n, 'payload', 1)) FROM generate_series(1, 10001) n)";
    let names = "ARRAY(SELECT generate_series(1, 10001)::text)";
    assert_eq!(db.sqlstate(&format!("SELECT queen.push_batch({items})")).await, "QN019");
    assert_eq!(db.rows(&format!("SELECT queen.transaction({items}) ->> 'success'")).await, "false");
    let trace = format!("SELECT queen.record_trace(gen_random_uuid(), 'a', '1', trace_names => {names})");
    assert_eq!(db.sqlstate(&trace).await, "QN019");
    let wait = "CALL queen.wait_any(array_fill('q'::text, ARRAY[10001]), 'g', 0)";
    assert_eq!(db.sqlstate(wait).await, "QN019");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1");
}
