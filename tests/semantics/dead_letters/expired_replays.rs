//! A replay that is past its deadline causes a warning, and its new dead letter has the old error.

use crate::support::Db;

const WARNING: &str =
    r#"the group "g" of the queue "q" will not get 1 replayed message(s), because their deadline has passed"#;
const REPORT: &str = "Last reported failure of charge: card declined\n\nin pay";
const MOVE_ALL: &str = "SELECT queen.dlq_move_all('q', 'g')";
const STORED: &str = "SELECT count(*) FROM queen.replayed_failure";
const REPLAYS: [&str; 4] = [
    MOVE_ALL,
    "SELECT queen.dlq_move_v1(id) FROM queen.dlq('q', 'g')",
    "SELECT queen.dlq_repair(id, '2', 'typo') FROM queen.dlq('q', 'g')",
    "SELECT queen.dlq_plan('r', 'c', ARRAY[id], canary => 0) FROM queen.dlq('q', 'g')",
];

/// Leaves the group g a dead letter whose deadline is in an hour.
async fn start(db: &Db, options: &str, group_options: &str) {
    db.run("SELECT queen.drop_queue('q')").await;
    db.configure("q", options).await;
    db.run(&format!("SELECT queen.configure_group('q', 'g', '{group_options}')")).await;
    db.run("SELECT queen.push('q', '1', 'k', 'a', headers => jsonb_build_object('x-deadline', now() + '1 hour'))")
        .await;
    fail(db, "'card declined', 'dlq', job => 'charge', traceback => 'in pay'").await;
}

async fn fail(db: &Db, report: &str) {
    let nack =
        format!("SELECT n.success FROM queen.pop('q', 'g') m, queen.nack(m.lease_id, m.transaction_id, {report}) n");
    assert_eq!(db.rows(&nack).await, "t");
}

async fn pass_deadline(db: &Db) {
    db.run("SELECT pg_sleep(7200)").await;
    db.run("SELECT queen.maintain()").await;
}

/// Runs one of [`REPLAYS`], and returns its answer.
async fn replay(db: &Db, call: &str) -> String {
    let answer = db.rows(call).await;
    db.run("SELECT queen.dlq_run(plan_id) FROM queen.replay_plans WHERE state = 'planned'").await;
    db.run("CALL queen.run_replays(1000)").await;
    answer.replace("\\\"", "\"")
}

/// Returns the traceback of the dead letter that the group's next pop files.
async fn expire(db: &Db, queue: &str, group: &str) -> String {
    assert_eq!(db.pop(&format!("'{queue}', '{group}', subscription_mode => 'all'")).await.ids, "");
    db.rows(&format!(
        r#"SELECT traceback FROM queen.dlq('{queue}', '{group}') WHERE reason = 'expired' ORDER BY "offset" DESC LIMIT 1"#
    ))
    .await
}

/// Undoes the call.
fn warnings(db: &Db, call: &str) -> String {
    db.notices(&format!("SET client_min_messages = warning; BEGIN; {call}; ROLLBACK"))
}

fn dry_run(arguments: &str) -> String {
    format!("SELECT queen.dlq_plan('r', 'c', ARRAY[id], dry_run => true {arguments}) FROM queen.dlq('q', 'g')")
}

#[queen_tests::on_both_engines]
async fn each_way_to_replay_warns_and_keeps_the_error_through_further_replays() {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_keys = '1:{}'", "ab".repeat(32))).await;
    for mode in ["keep", "redact", "encrypt"] {
        for call in REPLAYS {
            start(&db, &format!(r#"{{"deadLetterPayload": "{mode}"}}"#), "{}").await;
            pass_deadline(&db).await;
            assert!(warnings(&db, &dry_run("")).contains(WARNING), "{mode}");
            for _ in 0..2 {
                let answer = replay(&db, call).await;
                assert!(answer.contains(&format!("{WARNING}: they become dead letters again; to")), "{call}: {answer}");
                assert_eq!(expire(&db, "q", "g").await, REPORT, "{mode}: {call}");
            }
        }
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_replay_that_expires_while_it_waits_keeps_the_newest_error() {
    let db = Db::new().await;
    for (own, report) in [(None, REPORT), (Some("NULL"), REPORT), (Some("'timeout'"), "Last reported failure: timeout")]
    {
        start(&db, "{}", "{}").await;
        assert!(!replay(&db, MOVE_ALL).await.contains("warnings"));
        if let Some(error) = own {
            fail(&db, error).await;
        }
        pass_deadline(&db).await;
        assert_eq!(expire(&db, "q", "g").await, report);
    }
}

#[queen_tests::on_both_engines]
async fn a_group_that_ignores_deadlines_gets_no_warning_and_the_usual_replay() {
    let db = Db::new().await;
    start(&db, "{}", "{}").await;
    pass_deadline(&db).await;
    db.run(MOVE_ALL).await;
    expire(&db, "q", "g").await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"deadlines": false}')"#).await;
    // A worker that starts leaves the option alone.
    db.run("SELECT queen.declare_jobs('q', 'g')").await;
    for call in REPLAYS {
        assert!(!warnings(&db, call).contains("deadline"), "{call}");
    }
    db.run(MOVE_ALL).await;
    let headers =
        "SELECT payload, failures, ARRAY(SELECT jsonb_object_keys(headers) ORDER BY 1) FROM queen.pop('q', 'g')";
    assert_eq!(db.rows(headers).await, "1|0|{x-causation-id,x-deadline,x-original-transaction-id,x-replay-hops}");
}

#[tokio::test]
async fn the_warning_says_that_a_blocked_key_continues_without_its_event() {
    let db = Db::new().await;
    for call in REPLAYS {
        start(&db, "{}", r#"{"blockOnDeadLetter": true}"#).await;
        db.push_to("q", "k", "b").await;
        pass_deadline(&db).await;
        let answer = replay(&db, call).await;
        assert!(answer.contains("again, and 1 blocked key(s) continue without their event;"), "{call}: {answer}");
        assert_eq!(db.pop_all("'q', 'g', 9").await, "b");
        assert_eq!(db.rows("SELECT traceback FROM queen.dlq('q', 'g')").await, REPORT);
    }
}

#[queen_tests::on_both_engines]
async fn each_group_that_would_get_the_replay_is_named_but_only_one_gets_the_error() {
    let db = Db::new().await;
    for (audience, is_named) in [("group", false), ("all", true)] {
        start(&db, &format!(r#"{{"replayTo": "{audience}"}}"#), "{}").await;
        db.pop("'q', 'other', auto_ack => true, subscription_mode => 'all'").await;
        pass_deadline(&db).await;
        let answer = replay(&db, MOVE_ALL).await;
        assert_eq!((answer.contains(WARNING), answer.contains("\"other\"")), (true, is_named), "{answer}");
        assert_eq!(expire(&db, "q", "other").await, if is_named { "~" } else { "" });
    }
}

#[queen_tests::on_both_engines]
async fn in_another_queue_the_options_and_groups_of_that_queue_count() {
    let db = Db::new().await;
    start(&db, r#"{"deadlines": false}"#, "{}").await;
    pass_deadline(&db).await;
    let move_away = "SELECT queen.dlq_move_v1(id, 'away') FROM queen.dlq('q', 'g')";
    for (options, text) in [
        (None, r#"a new group of the queue "away" will not get 1 "#),
        (Some(r#"{"deadLetterQueue": false, "dlqAfterMaxRetries": false}"#), "they are dropped"),
        (Some(r#"{"deadlines": false}"#), ""),
    ] {
        if let Some(options) = options {
            db.configure("away", options).await;
        }
        for said in [move_away, &dry_run(", to_queue => 'away'")].map(|call| warnings(&db, call)) {
            assert!(said.contains(text) && said.is_empty() == text.is_empty(), "{said}");
        }
    }
    db.configure("away", r#"{"deadlines": true, "deadLetterQueue": true}"#).await;
    db.run("SELECT queen.configure_group('away', 'h', '{}')").await;
    assert!(replay(&db, move_away).await.contains(r#"the group "h" of the queue "away" will not get 1 "#));
    assert_eq!(expire(&db, "away", "h").await, REPORT);
}

#[tokio::test]
async fn the_error_ends_with_the_replay_and_is_not_stored_without_a_deadline() {
    let db = Db::new().await;
    for removal in ["queen.erase('q', 'k', 'asked')", "queen.drop_queue('q')", "pg_sleep(200000)"] {
        start(&db, r#"{"retentionSeconds": 100000}"#, "{}").await;
        db.run("SELECT queen.push('q', '2', 'without')").await;
        fail(&db, "'no deadline', 'dlq'").await;
        db.run(MOVE_ALL).await;
        pass_deadline(&db).await;
        assert_eq!(db.rows(STORED).await, "1");
        db.run(&format!("SELECT {removal}")).await;
        if removal.contains("sleep") {
            db.run("SELECT queen.maintain()").await;
            pass_deadline(&db).await;
        }
        assert_eq!(db.rows(STORED).await, "0", "{removal}");
    }
}

#[queen_tests::on_both_engines]
async fn a_message_that_has_only_expired_has_no_failure_to_report() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push('q', '1', 'k', headers => '{"x-deadline": "2020-01-01T00:00:00Z"}')"#).await;
    assert_eq!(expire(&db, "q", "g").await, "~");
    assert!(replay(&db, MOVE_ALL).await.contains(WARNING));
    assert_eq!(expire(&db, "q", "g").await, "~");
}
