//! `push_items`: one `push` for each item of a JSON text.

use crate::support::{Db, quote};

fn call(items: &str) -> String {
    format!("queen.push_items({})", quote(items))
}

/// Returns a statement that pushes a message to the queue `q` for each transaction id, and returns the statuses.
fn push(ids: &str) -> String {
    let item = |id| format!(r#"{{"queue": "q", "payload": 1, "transactionId": "{id}"}}"#);
    let items: Vec<String> = ids.split(' ').map(item).collect();
    format!("SELECT string_agg(status, ' ') FROM {}", call(&format!("[{}]", items.join(","))))
}

async fn stored(db: &Db) -> String {
    db.rows(r#"SELECT string_agg(transaction_id, ' ' ORDER BY "offset") FROM queen.messages('q')"#).await
}

#[queen_tests::on_both_engines]
async fn each_item_has_its_own_queue_partition_id_trace_and_headers() {
    let db = Db::new().await;
    let trace = "00000000-0000-0000-0000-000000000007";
    let items = format!(
        r#"[{{"queue": "q", "partition": "p", "payload": 1, "transactionId": "a", "traceId": "{trace}", "headers": {{"h": 2}}}},
            {{"queue": "r", "payload": null, "partition": null, "headers": null, "delaySeconds": null}}]"#
    );
    let columns = r#"index, queue, status, transaction_id = message_id::text, partition_id, "offset""#;
    assert_eq!(db.rows(&format!("SELECT {columns} FROM {}", call(&items))).await, "0|q|queued|f|~|~\n1|r|queued|t|~|~");
    let popped = "SELECT partition, payload, trace_id, headers
                    FROM unnest('{q,r}'::text[]) name, queen.pop(name, subscription_mode => 'all')";
    assert_eq!(db.rows(popped).await, format!("p|1|{trace}|{{\"h\": 2}}\nDefault|null|~|~"));
    assert_eq!(db.rows(&format!("SELECT FROM {}", call("[]"))).await, "");
}

#[tokio::test]
async fn items_are_stored_at_the_commit_in_order_with_other_pushes() {
    let db = Db::new().await;
    db.push("q", "first").await;
    db.run(&format!("BEGIN; {}; ROLLBACK", push("gone"))).await;
    db.run(&format!("BEGIN; {}; SELECT queen.push('q', '1', transaction_id => 'c')", push("a b"))).await;
    db.run(&format!("SAVEPOINT s; {}; ROLLBACK TO s; SAVEPOINT t; {}; RELEASE t", push("e gone"), push("d e"))).await;
    assert_eq!(db.rows("SELECT pg_current_xact_id_if_assigned()").await, "~");
    db.session().await.push("q", "other").await;
    db.run("COMMIT").await;
    assert_eq!(stored(&db).await, "first other a b c d e");
}

#[tokio::test]
async fn an_item_is_a_duplicate_of_a_stored_message_a_pending_one_or_an_earlier_item() {
    let db = Db::new().await;
    db.push("q", "stored").await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'pending')").await;
    assert_eq!(db.rows(&push("stored pending new new")).await, "duplicate duplicate queued duplicate");
    db.run("COMMIT").await;
    assert_eq!(stored(&db).await, "stored pending new");
}

#[queen_tests::on_both_engines]
async fn a_unique_item_is_a_duplicate_until_its_original_has_started_or_is_settled() {
    let db = Db::new().await;
    let push = |until| {
        let items = format!(r#"[{{"queue": "q", "payload": 1, "transactionId": "a", "uniqueUntil": "{until}"}}]"#);
        format!("SELECT status FROM {}", call(&items))
    };
    assert_eq!(db.rows(&push("started")).await, "queued");
    assert_eq!(db.rows(&push("started")).await, "duplicate");
    assert_eq!(db.pop("'q', subscription_mode => 'all'").await.ids, "a");
    assert_eq!(db.rows(&push("settled")).await, "duplicate");
    assert_eq!(db.rows(&push("started")).await, "queued");
}

#[tokio::test]
async fn an_item_with_a_time_becomes_a_timer() {
    let db = Db::new().await;
    db.run("SET TimeZone = 'Asia/Kathmandu'; BEGIN").await;
    let time = db.rows("SELECT to_json(localtimestamp + '2 days')").await;
    let items = format!(
        r#"[{{"queue": "q", "payload": 1, "delaySeconds": 5, "timerKey": "at"}},
            {{"queue": "q", "payload": 2, "deliverAt": {time}, "timerKey": "at"}},
            {{"queue": "q", "payload": 3, "delaySeconds": 3600.5, "timerKey": "after"}},
            {{"queue": "q", "payload": 4, "delaySeconds": -1e300}}]"#
    );
    let statuses = db.rows(&format!("SELECT string_agg(status, ' ') FROM {}", call(&items))).await;
    assert_eq!(statuses, "scheduled rescheduled scheduled scheduled");
    db.run("SELECT queen.flush()").await;
    let timers = "SELECT count(*) FILTER (WHERE timer_key = 'at' AND deliver_at = now() + '2 days'),
                         count(*) FILTER (WHERE deliver_at - interval '3600.5 s' BETWEEN now() AND clock_timestamp()),
                         count(*) FILTER (WHERE deliver_at <= clock_timestamp()), count(*) FROM queen.timers";
    assert_eq!(db.rows(timers).await, "1|1|1|3");
}

#[queen_tests::on_both_engines]
async fn payloads_keep_every_byte_even_if_jsonb_refuses_them() {
    let db = Db::new().await;
    let payloads = ["{\"b\" :\t1.0, \"a\": \"é\\u00e9\", \"a\": 2}", r#""\u0000""#, r#""\ud800""#, "1e1000000"];
    let items = payloads.map(|payload| format!(r#"{{"queue": "q", "payload": {payload}}}"#));
    db.run(&format!("SELECT {}", call(&format!("[{}]", items.join(","))))).await;
    let popped = db.rows("SELECT payload_text FROM queen.pop('q', batch => 9, subscription_mode => 'all')").await;
    assert_eq!(popped, payloads.join("\n"));
}

#[tokio::test]
async fn items_arrive_in_the_encoding_of_the_client() {
    let db = Db::new().await;
    // The driver sends UTF-8, so the two bytes of é arrive as two characters.
    db.run("SET client_encoding = LATIN1").await;
    db.run(&format!("SELECT FROM {}", call(r#"[{"queue": "q", "payload": "é"}]"#))).await;
    assert_eq!(db.session().await.rows("SELECT payload_text FROM queen.messages('q')").await, "\"Ã©\"");
}

#[tokio::test]
async fn a_refused_item_is_named_and_nothing_of_its_call_is_stored() {
    let db = Db::new().await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'before'); SAVEPOINT s").await;
    let earlier = r#"{"queue": "q", "payload": 1}, {"queue": "q", "payload": 1, "delaySeconds": 60}"#;
    for (keys, state, problem) in [
        (r#""transaction_id": "a""#, "QN008", r#"unknown key "transaction_id"; did you mean "transactionId"?"#),
        (r#""producer": "ada""#, "QN008", "the keys are queue, payload, partition"),
        (r#""headers": {"secret": }"#, "QN008", "expected value at line 1"),
        (r#""headers": []"#, "QN002", "headers must be a JSON object"),
        (r#""partition": """#, "QN001", "partition"),
        (r#""transactionId": "\u0000""#, "QN004", "control"),
        (r#""headers": {"tenant": "acme", "note": "\u0000"}"#, "QN002", "jsonb"),
        (r#""traceId": "7""#, "22P02", "is not a UUID"),
        (r#""delaySeconds": "5""#, "QN008", "delaySeconds must be a number"),
        (r#""delaySeconds": 1e999"#, "QN030", "queen.timer_horizon_days"),
        (r#""deliverAt": 5"#, "QN008", "deliverAt must be a string"),
        (r#""deliverAt": "soon\u0000""#, "22007", "deliverAt"),
        (r#""delaySeconds": 1, "deliverAt": "tomorrow""#, "22023", "only one of delaySeconds and deliverAt"),
        (r#""timerKey": "k""#, "22023", "timerKey needs delaySeconds or deliverAt"),
        (r#""timerKey": "\u0000", "delaySeconds": 1"#, "QN001", "timer"),
        (r#""uniqueUntil": "settled""#, "22023", "uniqueUntil needs a transactionId"),
        (r#""uniqueUntil": "done", "transactionId": "a""#, "22023", "'settled' or 'started'"),
        (r#""uniqueUntil": "settled", "transactionId": "a", "delaySeconds": 0"#, "22023", "cannot be combined"),
    ] {
        let items = format!(r#"[{earlier}, {{"queue": "q", "payload": "secret", {keys}}}]"#);
        let (got, message) = db.error(&format!("SELECT {}", call(&items))).await;
        assert_eq!(got, state, "{keys}: {message}");
        assert!(message.contains("item 2: ") && message.contains(problem) && !message.contains("secret"), "{message}");
        db.run("ROLLBACK TO s").await;
    }
    db.run("COMMIT").await;
    assert_eq!(stored(&db).await, "before");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "0");
}

#[tokio::test]
async fn items_must_be_one_json_array_of_objects() {
    let db = Db::new().await;
    for items in ["", "secret", r#""secret""#, r#"{"queue": "q", "payload": 1}"#, r#"["secret"]"#, "[", "[] []"] {
        let (state, message) = db.error(&format!("SELECT {}", call(items))).await;
        assert!(state == "QN008" && !message.contains("secret"), "{items}: {state} {message}");
    }
    assert_eq!(db.sqlstate("SELECT queen.push_items(NULL)").await, "22023");
}

#[tokio::test]
async fn one_call_creates_at_most_ten_thousand_queues() {
    let items =
        "SELECT json_agg(i)::text FROM (SELECT 'q' || n AS queue, 1 AS payload FROM generate_series(0, 10000) n) i";
    let (_, message) = Db::new().await.error(&format!("SELECT queen.push_items(({items}))")).await;
    assert_eq!(message, "the call has 10001 new queues, the limit is 10000");
}

#[tokio::test]
async fn text_that_is_no_array_is_named() {
    let db = Db::new().await;
    for (items, advice) in [(r#"{"queue": "q"}"#, "one object"), (r#""[]""#, "encoded twice"), ("", "begin with [")] {
        let (state, message) = db.error(&format!("SELECT FROM {}", call(items))).await;
        assert!(state == "QN008" && message.contains(advice), "{message}");
    }
}
