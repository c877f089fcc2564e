//! Unusual and malformed names, ids and error texts are stored unchanged or refused with a clear error.

use crate::support::{Batch, Db, INVALID_LEASE, UNRESOLVABLE, messages, quote, verdict_columns};
use serde_json::json;

/// Unusual but valid names.
const UNUSUAL_NAMES: [&str; 14] = [
    "it's \"quoted\"; DROP TABLE queen.queue; --",
    "a/b/../c",
    "\\",
    "$1 %s {} \\u0000",
    "🦀 emoji 🏳️‍🌈",
    " padded ",
    "null",
    "%",
    "_",
    "'",
    "queen.queue",
    "ÜNÏCÖDE 名前 \u{202e}right to left",
    "a\u{0301}",
    "\u{feff}bom",
];

#[queen_tests::on_both_engines]
async fn unusual_names_work_in_every_function() {
    let db = Db::new().await;
    for name in UNUSUAL_NAMES {
        let quoted = quote(name);
        db.run(&format!("SELECT queen.configure({quoted}, '{{\"retryLimit\": 0}}')")).await;
        db.run(&format!("SELECT queen.push({quoted}, '1', {quoted}, {quoted})")).await;
        let again = json!([{"queue": name, "partition": name, "payload": 2, "transactionId": name}]);
        assert_eq!(
            db.rows(&format!("SELECT status FROM queen.push_batch({})", quote(&again.to_string()))).await,
            "duplicate",
            "{name}"
        );
        let batch: Batch = db.pop(&format!("{quoted}, {quoted}, subscription_mode => 'all'")).await;
        assert_eq!((batch.ids.as_str(), batch.partitions.as_str(), batch.group.as_str()), (name, name, name));
        assert_eq!(db.ack_with(&batch, name, "failed", &batch.lease, &quoted).await, "ok released dlq", "{name}");
        let record = db
            .rows(&format!(
                "SELECT queue, partition, consumer_group, transaction_id, error FROM queen.dlq({quoted}, {quoted})"
            ))
            .await;
        assert_eq!(record, [name; 5].join("|"), "{name}");
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.messages({quoted}, {quoted})")).await, "1");
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.queues WHERE queue = {quoted}")).await, "1");
        assert_eq!(
            db.rows(&format!("SELECT queen.seek({quoted}, {quoted}, to_end => true, partition => {quoted})")).await,
            "1"
        );
        let json = messages(&db.rows(&format!("SELECT queen.pop_json({quoted}, partition => {quoted})")).await);
        assert_eq!((&json[0]["queue"], &json[0]["transactionId"]), (&json!(name), &json!(name)));
        assert_eq!(db.rows(&format!("SELECT queen.drop_consumer_group({quoted}, {quoted})")).await, "1");
    }
    assert_eq!(
        db.rows("SELECT count(*) FROM queen.queues").await,
        UNUSUAL_NAMES.len().to_string(),
        "all names are different"
    );
    db.verify().await;
    for name in UNUSUAL_NAMES {
        assert_eq!(db.rows(&format!("SELECT queen.drop_queue({})", quote(name))).await, "t");
    }
}

#[queen_tests::on_both_engines]
async fn names_may_have_255_characters_of_any_width() {
    let db = Db::new().await;
    for c in ["x", "é", "🦀"] {
        let name = quote(&c.repeat(255));
        db.run(&format!("SELECT queen.push({name}, '1', {name}, {name})")).await;
        assert_eq!(db.pop(&format!("{name}, {name}, subscription_mode => 'all'")).await.ids, c.repeat(255));
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn every_function_refuses_invalid_names_and_shortens_them_in_its_error() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let long = "x".repeat(1000);
    for bad in ["", " ", "\u{3000}\t", "a\nb", "a\tb", "\u{7f}", "\u{85}", "\u{1}", &long] {
        let bad = quote(bad);
        for call in [
            format!("queen.push({bad}, '1')"),
            format!("queen.push('q', '1', {bad})"),
            format!("queen.push_many({bad}, ARRAY['1']::jsonb[])"),
            format!("queen.push_many('q', ARRAY['1']::jsonb[], {bad})"),
            format!("queen.push_batch(json_build_array(json_build_object('queue', {bad}, 'payload', 1)))"),
            format!(
                "queen.push_batch(json_build_array(json_build_object('queue', 'q', 'partition', {bad}, 'payload', 1)))"
            ),
            format!("queen.push_batch_json(json_build_array(json_build_object('queue', {bad}, 'payload', 1))::text)"),
            format!("queen.pop({bad})"),
            format!("queen.pop('q', {bad})"),
            format!("queen.pop('q', partition => {bad})"),
            format!("queen.pop_json({bad})"),
            format!("queen.pop_matching('n', consumer_group => {bad})"),
            format!("queen.configure({bad})"),
            format!("queen.drop_queue({bad})"),
            format!("queen.seek({bad}, 'g', to_end => true)"),
            format!("queen.seek('q', {bad}, to_end => true)"),
            format!("queen.drop_consumer_group({bad})"),
            format!("queen.dlq_purge({bad})"),
            format!("queen.ack('0190aaaa-0000-7000-8000-00000000000f', 'a', 'ok', {bad})"),
            format!("queen.ack_batch('[]', {bad})"),
            // An empty name means the default group.
            format!("queen.ack_many_json(json_build_array(json_build_object('consumerGroup', {bad} || ' '))::text)"),
            format!("queen.dlq_move_v1('0190aaaa-0000-7000-8000-00000000000f', {bad})"),
            format!("queen.dlq_move_v1('0190aaaa-0000-7000-8000-00000000000f', 'q', {bad})"),
        ] {
            let (state, message) = db.error(&format!("SELECT {call}")).await;
            assert_eq!(state, "QN001", "{call:.100}");
            assert!(message.len() < 300 && !message.contains(['\n', '\t']), "{message}");
        }
        assert_eq!(db.sqlstate(&format!("CALL queen.wait({bad}, 'g', 0)")).await, "QN001");
        assert_eq!(db.sqlstate(&format!("CALL queen.wait('q', {bad}, 0)")).await, "QN001");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "1");
}

#[queen_tests::on_both_engines]
async fn control_characters_in_an_error_do_not_prevent_the_ack() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    for (error, stored) in [
        (r#""nul \u0000 here""#, "nul \u{fffd} here"),
        (r#""\u0001\u001b[31m \n\t\u0085""#, "\u{fffd}\u{fffd}[31m \n\t\u{fffd}"),
        ("5", "5"),
        (r#"{"code": "\u0000"}"#, r#"{"code": "\u0000"}"#),
        ("[1, 2]", "[1, 2]"),
        ("true", "true"),
    ] {
        for reason in [false, true] {
            db.run("SELECT queen.push('q', '1')").await;
            let batch = db.pop("'q'").await;
            let field = if reason { "reason" } else { "error" };
            let item = format!(
                r#"[{{"transactionId":"{}","partitionId":"{}","leaseId":"{}","status":"failed","{field}":{error}}}]"#,
                batch.ids, batch.partition_id, batch.lease
            );
            let verdict =
                db.rows(&format!("SELECT {} FROM queen.ack_batch({}) a", verdict_columns("a"), quote(&item))).await;
            assert_eq!(verdict, "ok released dlq", "{error}");
            assert_eq!(db.rows(&format!("SELECT {field} FROM queen.dlq(max_rows => 1)")).await, stored);
        }
    }
    // Functions with SQL arguments: control characters, a very long text and an empty one.
    for error in ["E'\\x01\\x02'".to_owned(), "repeat('é', 1000000)".to_owned(), "''".to_owned()] {
        db.run("SELECT queen.push('q', '1')").await;
        let batch = db.pop("'q'").await;
        assert_eq!(db.ack_with(&batch, &batch.ids, "failed", &batch.lease, &error).await, "ok released dlq");
        db.run("SELECT queen.push('q', '1')").await;
        let batch = db.pop("'q'").await;
        let sql = format!(
            "SELECT {} FROM queen.nack('{}', '{}', {error}, 'failed', {error}) a",
            verdict_columns("a"),
            batch.lease,
            batch.ids
        );
        assert_eq!(db.rows(&sql).await, "ok released dlq");
    }
    assert_eq!(
        db.rows("SELECT bool_and(octet_length(error) <= 4096 AND octet_length(reason) <= 4096) FROM queen.dlq()").await,
        "t"
    );
    db.verify().await;
}

/// Regression: the result contained the id with its NUL, which a text of PostgreSQL must not contain.
#[queen_tests::on_both_engines]
async fn a_nul_in_a_transaction_id_is_removed_in_the_result() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    for id in [r"a\u0000b", r"\u0000", r"a\u0001"] {
        let item = format!(
            r#"[{{"transactionId":"{id}","partitionId":"{}","leaseId":"{}"}}]"#,
            batch.partition_id, batch.lease
        );
        let response = db
            .rows(&format!(
                "SELECT position('\\x00'::bytea IN convert_to(transaction_id, 'UTF8')), error FROM queen.ack_batch({})",
                quote(&item)
            ))
            .await;
        assert!(response.starts_with("0|"), "{response:?}");
        assert!(response.ends_with(&UNRESOLVABLE[4..]), "{response:?}");
        // PostgreSQL can store and compare the returned text.
        db.run(&format!("CREATE TEMP TABLE kept AS SELECT * FROM queen.ack_batch({}); SELECT upper(transaction_id) FROM kept; DROP TABLE kept", quote(&item))).await;
        let request = format!(r#"[{{"acknowledgments": {item}}}]"#);
        let json = db.rows(&format!("SELECT queen.ack_many_json({})", quote(&request))).await;
        assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{json}");
        let bundle = item.replace("[{", r#"[{"type":"ack","#);
        let response = db.rows(&format!("SELECT t ->> 'success' FROM queen.transaction({}) t", quote(&bundle))).await;
        assert_eq!(response, "false");
    }
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
}

#[queen_tests::on_both_engines]
async fn malformed_ids_in_json_arguments_change_nothing() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    let (partition, lease) = (&batch.partition_id, &batch.lease);
    for (mut item, verdict) in [
        (json!({"transactionId": "a", "partitionId": ""}), "no: partitionId is not a UUID"),
        (json!({"transactionId": "a", "partitionId": "x".repeat(10_000)}), "no: partitionId is not a UUID"),
        (json!({"transactionId": "a", "partitionId": "'; DROP"}), "no: partitionId is not a UUID"),
        (json!({"transactionId": "a", "partitionId": null}), "no: partitionId is required"),
        (json!({"transactionId": "a", "partitionId": partition, "leaseId": "x"}), INVALID_LEASE),
        (json!({"partitionId": partition, "leaseId": lease}), UNRESOLVABLE),
        (json!({"transactionId": null, "partitionId": partition, "leaseId": lease}), UNRESOLVABLE),
        (json!({"transactionId": "x".repeat(100_000), "partitionId": partition, "leaseId": lease}), UNRESOLVABLE),
    ] {
        assert_eq!(db.verdicts_as_queen_mq(&json!([item]).to_string(), &batch.group).await, verdict);
        item.as_object_mut().unwrap().entry("leaseId").or_insert(json!(lease));
        let sql =
            format!("SELECT {} FROM queen.ack_batch({}) a", verdict_columns("a"), quote(&json!([item]).to_string()));
        assert_eq!(db.rows(&sql).await, verdict);
    }
    for items in [
        r#"[{"transactionId":5,"partitionId":"x"}]"#,
        r#"[{"transactionId":"a","partitionId":5}]"#,
        r#"[{"transactionId":"a","partitionId":"x","leaseId":{}}]"#,
        "{}",
        "5",
        "null",
        "[5]",
        "[null]",
        "[[]]",
        r#""a""#,
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.ack_batch({})", quote(items))).await, "QN008", "{items}");
        assert_eq!(db.sqlstate(&format!("SELECT queen.push_batch({})", quote(items))).await, "QN008", "{items}");
    }
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "-1|0|t");
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
}
