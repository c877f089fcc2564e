//! `list_jobs`, `count_jobs`, `cancel_jobs` and `run_jobs_now`.

use crate::inspect::job_lists::{POP, fail};
use crate::support::{Db, quote};
use queen_tests::by_engine;
use serde_json::{Value, json};

const KEY: &str = "SET queen.encryption_keys = 'one:0101010101010101010101010101010101010101010101010101010101010101'";

/// Pushes jobs whose type is the first letter of their id. `more` are further arguments of `push`.
async fn push(db: &Db, ids: &str, more: &str) {
    db.run(&format!(
        "SELECT queen.push('q', jsonb_build_object('job_type', left(id, 1), 'to', id || '@Example.com'),
                           transaction_id => id{more}) FROM string_to_table('{ids}', ' ') id"
    ))
    .await;
}

async fn call(db: &Db, function: &str, mut filter: Value, more: &str) -> Value {
    filter["queue"] = "q".into();
    serde_json::from_str(&db.rows(&format!("SELECT queen.{function}({}{more})", quote(&filter.to_string()))).await)
        .expect("JSON")
}

/// Returns `[changed, left]`, after a dry run has foretold them.
async fn act(db: &Db, function: &str, filter: Value) -> Value {
    let count = call(db, "count_jobs", filter.clone(), "").await;
    let mut foretold = call(db, function, filter.clone(), ", dry_run => true").await;
    assert_eq!((&foretold["matched"], &foretold["dryRun"]), (&count["total"], &json!(true)));
    foretold["dryRun"] = false.into();
    assert_eq!(call(db, function, filter, ", reason => 'why'").await, foretold);
    json!([foretold["changed"], foretold["left"]])
}

/// Returns the transaction ids on all pages.
async fn listed(db: &Db, filter: Value, more: &str) -> String {
    let (mut ids, mut after) = (Vec::new(), "NULL".to_owned());
    for _ in 0..100 {
        let page = call(db, "list_jobs", filter.clone(), &format!(", {after}{more}")).await;
        ids.extend(page["jobs"].as_array().expect("jobs").iter().map(|job| job["transactionId"].to_string()));
        let Some(next) = page["next"].as_str() else { return ids.join(" ").replace('"', "") };
        after = quote(next);
    }
    panic!("the pages do not end: {ids:?}");
}

/// Jobs 1 run, 2 are retried, 3 and 4 wait, and 5 are scheduled.
async fn in_all_states() -> Db {
    let db = Db::new().await;
    push(&db, "a1 b1", ", partition => 'one'").await;
    let lease = db.pop("'q', 'g', subscription_mode => 'all', batch => 2, lease_seconds => 3600").await.lease;
    db.run(&format!(r#"SELECT queen.report_worker('w', 'g', '{{q}}', '{{"leases": ["{lease}"]}}')"#)).await;
    for id in ["a2", "b2"] {
        push(&db, id, ", partition => id").await;
        fail(&db, &db.pop(POP).await, ", error => 'boom', traceback => 'line 1'").await;
    }
    push(&db, "a3 b3 a4 b4", "").await;
    push(&db, "a5 b5", ", delay => '1 day'").await;
    db
}

#[queen_tests::on_both_engines]
async fn lists_and_counts_have_each_match_once() {
    let db = in_all_states().await;
    let time = db.rows("SELECT to_json(created_at) #>> '{}' FROM queen.messages() WHERE transaction_id = 'a3'").await;
    for (filter, expected) in [
        (json!({}), "a1 b1 a2 b2 a3 b3 a4 b4 a5 b5"),
        (json!({"job": "b", "consumerGroup": "g"}), "b1 b2 b3 b4 b5"),
        (json!({"state": ["scheduled", "retrying"]}), "a2 b2 a5 b5"),
        (json!({"state": "waiting", "job": "a"}), "a3 a4"),
        (json!({"text": "B4@example"}), "b4"),
        (json!({"text": "5@"}), "a5 b5"),
        (json!({"partition": "one"}), "a1 b1"),
        (json!({"from": time}), "a3 b3 a4 b4 a5 b5"),
        (json!({"to": time}), "a1 b1 a2 b2"),
        (json!({"text": "%"}), ""),
    ] {
        for more in ["", ", max_rows => 1", ", max_ms => 0"] {
            assert_eq!(listed(&db, filter.clone(), more).await, expected, "{filter}{more}");
        }
        assert_eq!(call(&db, "count_jobs", filter, "").await["total"], expected.split_whitespace().count());
    }
    let counts = json!({"running": 2, "retrying": 2, "waiting": 4, "scheduled": 2, "total": 10, "isComplete": true});
    assert_eq!(call(&db, "count_jobs", json!({}), "").await, counts);
    assert_eq!(call(&db, "count_jobs", json!({}), ", max_ms => 0").await["isComplete"], false);

    db.run("SET queen.tenant = '0190aaaa-0000-7000-8000-000000000001'").await;
    assert_eq!(db.rows("SELECT queen.list_jobs('{}') -> 'jobs'").await, "[]");
    assert_eq!(act(&db, "cancel_jobs", json!({})).await, json!([0, {}]));
}

#[queen_tests::on_both_engines]
async fn actions_change_only_the_matches_and_count_what_they_leave() {
    let db = in_all_states().await;
    assert_eq!(act(&db, "run_jobs_now", json!({"job": "b"})).await, json!([2, {"running": 1, "alreadyDue": 2}]));
    assert_eq!(db.pop("'q', 'g', partition => 'a2'").await.ids, "");
    db.run("CREATE TABLE a AS SELECT (j ->> 'messageId')::uuid AS id FROM json_array_elements(queen.list_jobs('{\"job\": \"a\"}') -> 'jobs') j").await;
    let cancelled = act(&db, "cancel_jobs", json!({"job": "a"})).await;
    assert_eq!(cancelled, by_engine(json!([1, {"ordered": 4}]), json!([5, {}])));
    let ended = "SELECT count(*) FROM a, queen.job_result('q', id)
                  WHERE outcome = 'cancelled' AND ended_by = queen.actor() AND queen.job_state('q', id, 'g') = 'unknown'";
    assert_eq!(db.rows(ended).await, by_engine("1", "5"));
    db.run("CALL queen.run_timers(30000)").await;
    let popped = "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id)
                    FROM queen.pop('q', 'g', batch => 20, max_partitions => 9)";
    assert_eq!(db.rows(popped).await, by_engine("a3 a4 b2 b3 b4 b5", "b2 b3 b4 b5"));
    let audit = "SELECT action, detail #>> '{filter,job}', detail ->> 'reason' FROM queen.dlq_event ORDER BY seq";
    assert_eq!(db.rows(audit).await, "jobs_run_now|b|why\njobs_cancelled|a|why");
    db.verify().await;
}

#[tokio::test]
async fn a_group_or_a_flow_in_the_filter_spares_the_others() {
    let db = Db::new().await;
    push(&db, "a1 b1 c1", "").await;
    push(&db, "b2", ", delay => '1 day'").await;
    assert_eq!(act(&db, "cancel_jobs", json!({"job": "a"})).await, json!([1, {}]));
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(
        act(&db, "cancel_jobs", json!({"job": "b", "consumerGroup": "g"})).await,
        json!([1, {"otherGroups": 1}])
    );
    let flow = db.rows("SELECT queen.open_flow('last', '1')").await;
    db.run(&format!(
        "SELECT queen.push_to_flow('{flow}', 'q', '1', delay => d) FROM unnest('{{NULL,1 day}}'::interval[]) d"
    ))
    .await;
    assert_eq!(act(&db, "cancel_jobs", json!({"flowId": flow.to_uppercase()})).await, json!([3, {}]));
    assert_eq!(db.pop("'q', batch => 9").await.ids, "b1 c1");
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "a1 c1");
}

#[tokio::test]
async fn scheduled_jobs_run_now_in_their_order_and_none_is_dropped_as_a_duplicate() {
    let db = Db::new().await;
    db.run(
        "SELECT queen.push('q', to_jsonb(n), transaction_id => CASE WHEN n IN (2, 4) THEN 'same' END,
                           delay => n * interval '1 day') FROM generate_series(7, 1, -1) n",
    )
    .await;
    assert_eq!(call(&db, "run_jobs_now", json!({}), "").await["left"], json!({"duplicate": 1}));
    db.run("CALL queen.run_timers(30000)").await;
    assert_eq!(db.rows("SELECT string_agg(payload::text, '') FROM queen.pop('q', batch => 9)").await, "123567");
}

#[tokio::test]
async fn an_unclear_call_changes_nothing() {
    let db = Db::new().await;
    push(&db, "a1", ", delay => '1 day'").await;
    let keys = r#""job": null|"text": ""|"text": " "|"state": []|"state": "dead"|"type": "a"|"flowId": "7"|"to": 5|"consumerGroup": "typo""#;
    let mut calls: Vec<_> = keys.split('|').map(|key| (format!(r#"'{{"queue": "q", {key}}}'"#), "22023")).collect();
    calls.extend(["NULL", "'{}'", "'[]'", r#"'{"queue": "q"}', NULL"#].map(|call| (call.to_owned(), "22023")));
    calls.push((r#"'{"queue": "q", "from": "01/02/2020"}'"#.into(), "22007"));
    for (arguments, sqlstate) in calls {
        for function in ["cancel_jobs", "fail_jobs", "run_jobs_now"] {
            assert_eq!(db.sqlstate(&format!("SELECT queen.{function}({arguments})")).await, sqlstate, "{arguments}");
        }
    }
    for arguments in ["''", "'waiting.1'", "'scheduled.-1.0.0.0'", "max_rows => 0", "max_ms => -1"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.list_jobs('{{}}', {arguments})")).await, "22023", "{arguments}");
    }
}

#[tokio::test]
async fn neither_a_search_nor_its_audit_event_reveals_hidden_text() {
    let db = Db::new().await;
    db.run(KEY).await;
    for (options, visible, audited) in [
        ("{}", 2, "example"),
        (r#"{"deadLetterPayload": "redact"}"#, 0, "[REDACTED]"),
        (r#"{"encryptionEnabled": true}"#, 2, "[REDACTED]"),
    ] {
        db.run("SELECT queen.drop_queue('q')").await;
        db.configure("q", options).await;
        push(&db, "a1", "").await;
        db.run("SELECT queen.push('q', jsonb_build_array('Example', repeat('x', 20000)), delay => '1 day')").await;
        // What was encrypted stays secret.
        db.configure("q", r#"{"encryptionEnabled": false}"#).await;
        let (filter, redacted) = (|| json!({"text": "example"}), ", redacted => true");
        assert_eq!(call(&db, "list_jobs", json!({}), redacted).await.to_string().matches("Example").count(), visible);
        assert_eq!(listed(&db, filter(), redacted).await.split_whitespace().count(), visible);
        assert_eq!(call(&db, "count_jobs", filter(), redacted).await["total"], visible);
        assert_eq!(call(&db, "cancel_jobs", filter(), ", true, redacted => true").await["matched"], visible);
        // A session without the key must not match the envelope.
        let by_envelope = r#"SELECT queen.cancel_jobs('{"queue": "q", "text": "encrypted"}') -> 'matched'"#;
        let expected = if options.contains("encryptionEnabled") { Err("QN010".into()) } else { Ok("0".into()) };
        assert_eq!(db.session().await.try_rows(by_envelope).await, expected);
        assert_eq!(act(&db, "cancel_jobs", filter()).await, json!([2, {}]));
        assert_eq!(
            db.rows("SELECT detail #>> '{filter,text}' FROM queen.dlq_event ORDER BY seq DESC LIMIT 1").await,
            audited
        );
    }
}

#[queen_tests::on_both_engines]
async fn retries_are_found_in_many_partitions_with_and_without_hints() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', (n % 20)::text) FROM generate_series(1, 100) n").await;
    db.run(
        "SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM generate_series(1, 100) n,
                queen.pop('q', 'g', partition => (n % 20)::text, batch => 1, subscription_mode => 'all')",
    )
    .await;
    for step in ["SELECT", "SELECT queen.pop('q', 'g')"] {
        db.run(step).await;
        assert_eq!(listed(&db, json!({"state": "retrying"}), ", 3").await.split(' ').count(), by_engine(20, 100));
        assert_eq!(db.rows("SELECT retrying FROM queen.job_counts()").await, by_engine("20", "100"));
    }
}
