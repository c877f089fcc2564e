//! A filter reads a key as a push does.

use crate::support::Db;

/// Each call returns how many it has selected, and leaves something for the next.
const CALLS: [&str; 8] = [
    "json_array_length(queen.list_jobs(FILTER) -> 'jobs')",
    "queen.cancel_jobs(FILTER, dry_run => true) ->> 'matched'",
    "queen.fail_jobs(FILTER || '{\"state\": \"waiting\"}') ->> 'matched'",
    "queen.dlq_plan('why', 'how', filter => FILTER, dry_run => true) ->> 'planned'",
    "queen.dlq_discard(NULL, 'test', 'why', FILTER, dry_run => true)",
    "queen.dlq_request_discard(NULL, 'test', 'why', FILTER) ->> 'records'",
    "cardinality(queen.dlq_selected(NULL, FILTER, 9))",
    "queen.dlq_move_all('q', 'g', FILTER - 'queue') ->> 'moved'",
];

fn with_key(call: &str, key: &str) -> String {
    format!("SELECT {}", call.replace("FILTER", &format!(r#"'{{"queue": "q", "partition": {key}}}'::jsonb"#)))
}

#[tokio::test]
async fn a_number_selects_only_the_key_that_a_push_gives_it() {
    let db = Db::new().await;
    db.push_to("q", "other", "dead waiting").await;
    db.ack(&db.pop("'q', 'g', subscription_mode => 'all'").await, "dead", "dlq").await;
    let long = "123456789012345678901234567890";
    for (key, name) in [("42", "42"), ("0", "0"), ("-7", "-7"), ("7.0", "7"), ("\"7.0\"", "7.0"), (long, long)] {
        db.run(&format!(r#"SELECT queen.push_batch('[{{"queue": "q", "partition": {key}, "payload": 1}}]')"#)).await;
        for call in CALLS {
            assert_eq!(db.rows(&with_key(call, key)).await, "1", "{call} {key}");
        }
        let recorded =
            format!(r#"SELECT count(*) FROM queen.discard_request WHERE filter -> 'partition' = '"{name}"'"#);
        assert_eq!(db.rows(&recorded).await, "1", "{key}");
    }
    assert_eq!(db.rows("SELECT partition FROM queen.dlq('q')").await, "other");
}

#[tokio::test]
async fn another_value_is_refused_without_advice_to_leave_it_out() {
    let db = Db::new().await;
    db.push_to("q", "7", "a").await;
    for call in CALLS {
        for key in ["7.5", "7.00000000000000000001", "null", "true", "[7]"] {
            let (state, message) = db.error(&with_key(call, key)).await;
            assert!(state == "22023" && message.contains("an integer"), "{call} {key}: {message}");
        }
        let said = db.notices(&with_key(call, "null"));
        assert!(said.contains("ERROR") && !said.contains("HINT"), "{said}");
    }
}
