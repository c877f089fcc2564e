//! A replay that runs in the place of its original.

use super::*;

#[tokio::test]
async fn each_kind_of_pop_waits_and_then_gets_the_replay_first() {
    let db = Db::new().await;
    for pop in [
        "pop('q', 'g')",
        "pop('q', 'g', 9, 'k')",
        "pop('q', 'g', 9, auto_ack => true)",
        "pop_each('q', 'g', 9)",
        "pop_matching('shop', consumer_group => 'g')",
        &format!("pop_events('q', 'g', '{}', 4)", subscriber(json!({}))),
    ] {
        start_blocked(&db, r#"{"namespace": "shop"}"#).await;
        assert_eq!(drain_with(&db, pop).await, "", "{pop}");
        db.run(&repair("A")).await;
        publish(&db, "k", "d").await;
        assert_eq!(drain_with(&db, pop).await, "A b c d", "{pop}");
        db.run(REWIND).await;
        assert_eq!(drain_with(&db, pop).await, "A b c d", "{pop}");
    }
}

#[tokio::test]
async fn next_and_a_batch_handler_get_the_replay_without_the_waiting_events() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(&repair("A")).await;
    let turn = db.rows("CALL queen.next('q', 'g', batch => 9, timeout_ms => 0)").await;
    assert!(turn.contains("\"A\"") && !turn.contains("\"b\""), "{turn}");
    let turn = db.rows(&format!("CALL queen.next('q', 'g', '{}', batch => 9, timeout_ms => 0)", &turn[..36])).await;
    assert!(turn.contains("\"b\"") && turn.ends_with("|1"), "{turn}");
    db.run(REWIND).await;
    let batch = r#"SELECT jsonb_path_query_array(payload_text::jsonb, '$[*].n'), a.messages
        FROM queen.pop_events('q', 'g', '{"handlers": [{"types": ["t"], "batch": 9}]}') p, queen.ack_leases(ARRAY[p.lease_id]) a"#;
    assert_eq!(
        [db.rows(batch).await, db.rows(batch).await, db.rows(batch).await],
        [r#"["A"]|1"#, r#"["b", "c"]|2"#, ""]
    );
}

#[tokio::test]
async fn a_replay_has_its_own_lease_retries_and_result() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"retryLimit": 1, "retryBackoff": "exponential"}"#).await;
    let original = db.rows("SELECT message_id FROM queen.dlq('q')").await;
    let id = db.rows("SELECT queen.dlq_move_v1(id) ->> 'messageId' FROM queen.dlq('q')").await;
    let first = lease(&db).await;
    assert_eq!(db.ack(&first, &first.ids, "failed").await, "ok released");
    assert_eq!(drain(&db, "g").await, "");
    assert_eq!(db.rows(&format!("SELECT queen.run_now('q', '{id}', 'g')")).await, "due");
    lease(&db).await;
    db.run("SELECT pg_sleep(11)").await;
    let Batch { ids, lease, attempt, partition_id, .. } = lease(&db).await;
    assert_eq!((&ids, attempt), (&first.ids, 3));
    let work = format!(
        "SELECT first_offset, last_offset, queen.set_progress('{lease}', '{ids}', '1'),
                queen.original_message('{partition_id}', first_offset) ->> 'messageId' FROM queen.renew_leases('{{{lease}}}')"
    );
    assert_eq!(db.rows(&work).await, format!("3|3|t|{original}"));
    db.run(&format!("SELECT queen.ack_with_result('{lease}', '{ids}', '42')")).await;
    let result = format!("SELECT outcome, result FROM queen.job_result('q', '{id}', 'g')");
    let time_of_b = "(SELECT created_at FROM queen.messages('q') WHERE transaction_id = 'b')";
    for (target, expected) in [("'infinity'", ""), (time_of_b, "b c")] {
        db.run(&format!("SELECT queen.seek('q', 'g', to_timestamp => {target}, allow_skip => true)")).await;
        assert_eq!([db.rows(&result).await, drain(&db, "g").await], ["completed|42", expected]);
    }
}

#[tokio::test]
async fn a_repair_to_an_ignored_type_lets_the_key_go_on() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(&repair("A").replace("\"t\"", "\"other\"")).await;
    assert_eq!(drain_with(&db, &format!("pop_events('q', 'g', '{}')", subscriber(json!({})))).await, "b c");
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn each_group_has_its_own_block_and_a_replay_to_all_comes_last_for_the_others() {
    let db = Db::new().await;
    for (audience, of_other) in [("group", "Z b c"), ("all", "Z b c A")] {
        start_blocked(&db, &json!({"replayTo": audience}).to_string()).await;
        declare(&db, "h", json!({"blockOnDeadLetter": true})).await;
        fail_next(&db, "h").await;
        db.run(&repair("A")).await;
        assert_eq!([drain(&db, "g").await, drain(&db, "h").await], ["A b c", ""]);
        db.run(&repair("Z").replace("'g'", "'h'")).await;
        assert_eq!(drain(&db, "h").await, of_other);
    }
}

#[tokio::test]
async fn the_columns_of_a_block_may_follow_those_of_an_administrator() {
    let db = Db::new().await;
    // The table then looks as it does after an update.
    db.run(
        "ALTER TABLE queen.cursor RENAME blocked_by TO owner; ALTER TABLE queen.cursor RENAME replay_at TO cost;
         ALTER TABLE queen.cursor ADD blocked_by uuid, ADD replay_at bigint",
    )
    .await;
    start_blocked(&db, "{}").await;
    assert_eq!(db.rows("UPDATE queen.cursor SET cost = 2 RETURNING owner, blocked_by IS NULL").await, "~|f");
    db.run(REPLAY).await;
    assert_eq!(drain(&db, "g").await, "a b c");
}

#[tokio::test]
async fn a_cancel_changes_no_replay_that_has_run_before_the_key_became_parallel() {
    let db = Db::new().await;
    let of_event =
        |name: &str, call: &str| format!("SELECT {call} FROM queen.messages('q') WHERE payload ->> 'n' = '{name}'");
    let (cancel, outcome) = ("queen.cancel('q', message_id, 'g')", "(queen.job_result('q', message_id, 'g')).outcome");
    // The cancel is the first call in parallel, or follows a pop.
    for (has_run, first, expected) in [
        (true, "", ["done", "completed", "b c"]),
        (true, RELEASE_NEXT, ["done", "completed", "b c"]),
        (false, "", ["cancelled", "cancelled", "b c"]),
    ] {
        start_blocked(&db, "{}").await;
        db.run(&repair("A")).await;
        if has_run {
            db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g')").await;
        }
        db.run(r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#).await;
        db.run(first).await;
        let (result, outcome) = (db.rows(&of_event("A", cancel)).await, db.rows(&of_event("A", outcome)).await);
        assert_eq!([result, outcome, drain(&db, "g").await], expected, "{has_run}; {first}");
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn a_cancel_finds_nothing_to_do_in_the_replay_of_another_group() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(r#"SELECT queen.configure_group('q', 'other', '{"parallel": "all"}')"#).await;
    assert_eq!(drain(&db, "other").await, "a b c");
    publish(&db, "k", "d").await;
    db.run(&repair("A")).await;
    let cancel = "SELECT queen.cancel('q', message_id, 'other') FROM queen.messages('q') WHERE payload ->> 'n' = 'A'";
    assert_eq!(db.rows(cancel).await, "done");
    assert_eq!([drain(&db, "other").await, drain(&db, "g").await], ["d", "A b c d"]);
}

#[tokio::test]
async fn a_completed_replay_stays_completed_when_a_later_job_is_cancelled() {
    let db = Db::new().await;
    let pending = r#"SELECT string_agg(payload ->> 'n', ' ' ORDER BY "offset") FROM queen.messages('q') WHERE status = 'pending'"#;
    for (settle, expected) in [("ack_lease", "b c d"), ("release", "b c A d")] {
        start_blocked(&db, "{}").await;
        db.run(&repair("A")).await;
        db.run(&format!("SELECT queen.{settle}(lease_id) FROM queen.pop('q', 'g')")).await;
        db.run(r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#).await;
        publish(&db, "k", "d e").await;
        db.run("SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q') WHERE transaction_id = 'e'").await;
        assert_eq!(db.rows(pending).await, expected);
        assert_eq!(drain(&db, "g").await, expected);
    }
}
