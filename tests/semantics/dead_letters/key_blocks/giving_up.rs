//! `fail_jobs`, and the filter's `upToOffset`.

use super::*;

const REPLAY_ALL: &str = r#"SELECT queen.dlq_move_all('q', 'g', '{"blocking": true}')"#;
const PARALLEL: &str = r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#;
const FAIL: &str = r#"SELECT queen.fail_jobs('{"queue": "q"}')"#;

/// Returns `changed` and `left`, which a dry run must have told before.
async fn give_up(db: &Db, mut filter: Value) -> Value {
    filter["queue"] = "q".into();
    filter["consumerGroup"] = "g".into();
    let call = |is_dry| {
        format!(
            "SELECT json_build_array(r -> 'changed', r -> 'left') FROM queen.fail_jobs('{filter}', {is_dry}, 'why') r"
        )
    };
    let expected = db.rows(&call(true)).await;
    assert_eq!(db.rows(&call(false)).await, expected);
    serde_json::from_str(&expected).unwrap()
}

fn up_to(offset: i64) -> Value {
    json!({"partition": "k", "state": ["retrying", "waiting"], "upToOffset": offset})
}

#[tokio::test]
async fn an_untried_event_of_any_type_is_named_unless_its_payload_is_protected() {
    for (payload, job) in [("keep", "Paid"), ("redact", "")] {
        let db = Db::new().await;
        db.run(&format!(r#"SELECT queen.configure('q', '{{"deadLetterPayload": "{payload}"}}')"#)).await;
        db.run(r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["*"]}]}')"#).await;
        db.run(r#"SELECT queen.push('q', '{"type": "Paid"}', 'k')"#).await;
        assert_eq!(give_up(&db, up_to(0)).await, json!([1, {}]));
        assert_eq!(db.rows("SELECT coalesce(job, '') FROM queen.dead_letter_record").await, job);
    }
}

async fn retry_later(db: &Db) -> String {
    db.rows("SELECT payload ->> 'n' FROM queen.pop('q', 'g') p, queen.nack(p.lease_id, p.transaction_id, 'boom', delay => '1 hour')").await
}

#[tokio::test]
async fn twenty_bad_events_need_one_call_and_one_discard() {
    let db = Db::new().await;
    start(&db, r#"{"autoPauseCount": 2, "deadLetterTo": "copies"}"#).await;
    publish(&db, "k", "d e f g h i j k l m n o p q r s t good").await;
    retry_later(&db).await;
    assert_eq!(give_up(&db, up_to(19)).await, json!([20, {}]));
    assert_eq!(db.rows("SELECT waiting, error_code FROM queen.blocked_keys").await, "1|given_up");
    let letters = "SELECT error, reason, attempts, count(*) FROM queen.dead_letter_record GROUP BY 1, 2, 3 ORDER BY 4";
    assert_eq!(db.rows(letters).await, "boom|given_up|1|1\ngiven up by an operator|given_up|0|19");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('copies')").await, "20");
    assert_eq!(give_up(&db, up_to(19)).await, json!([0, {}]));
    let audit = "SELECT detail ->> 'changed', detail ->> 'reason' FROM queen.dlq_event WHERE action = 'jobs_failed'";
    assert_eq!([db.rows(audit).await, drain(&db, "g").await], ["20|why", ""]);
    db.run(r#"SELECT queen.dlq_discard(NULL, 'malformed', 'why', '{"queue": "q", "blocking": true}')"#).await;
    declare(&db, "r", json!({"rebuildOf": "g"})).await;
    assert_eq!([drain(&db, "g").await, drain(&db, "r").await], ["good"; 2]);
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn an_outage_is_replayed_in_order_even_if_its_replays_are_given_up() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    publish(&db, "k", "d").await;
    assert_eq!(give_up(&db, up_to(2)).await, json!([2, {}]));
    db.run(REPLAY_ALL).await;
    assert_eq!(retry_later(&db).await, "a");
    // The replays have the offsets 4 to 6, and come before d.
    for (offset, jobs) in [(4, 1), (6, 3), (3, 4)] {
        let filter = json!({"queue": "q", "partition": "k", "upToOffset": offset});
        let both = format!(
            "SELECT queen.count_jobs('{filter}') -> 'total', json_array_length(queen.list_jobs('{filter}') -> 'jobs')"
        );
        assert_eq!(db.rows(&both).await, format!("{jobs}|{jobs}"));
    }
    assert_eq!(give_up(&db, up_to(6)).await, json!([3, {}]));
    let outcomes = "SELECT string_agg(o || outcome, ' ') FROM queen.partitions p, generate_series(3, 6) o, queen.message_outcomes(p.partition_id, o)";
    assert_eq!(db.rows(outcomes).await, "4dead 5dead 6dead");
    assert_eq!(db.rows("SELECT waiting, pending FROM queen.blocked_keys, queen.consumer_groups").await, "1|1");
    db.run(&format!("{} WHERE payload ->> 'n' = 'b'; {REPLAY_ALL}", repair("B"))).await;
    declare(&db, "r", json!({"rebuildOf": "g"})).await;
    assert_eq!([drain(&db, "g").await, drain(&db, "r").await], ["a B c d"; 2]);
    db.run(REWIND).await;
    assert_eq!(give_up(&db, up_to(3)).await, json!([4, {}]));
    db.run(REPLAY_ALL).await;
    assert_eq!(drain(&db, "g").await, "a B c d");
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn waiting_jobs_are_taken_only_by_name_and_in_order_only_from_the_front() {
    let db = Db::new().await;
    for (setup, is_ordered) in [(set_blocking("false"), true), (PARALLEL.to_owned(), false)] {
        start(&db, "{}").await;
        db.run(&format!("{setup}; SELECT queen.push('q', '1', 'k', delay => '1 day')")).await;
        retry_later(&db).await;
        assert_eq!(give_up(&db, json!({})).await, json!([1, {"waiting": 2, "scheduled": 1}]));
        let only_c = give_up(&db, json!({"state": "waiting", "text": "c"})).await;
        assert_eq!(only_c, if is_ordered { json!([0, {"ordered": 1}]) } else { json!([1, {}]) });
        assert_eq!(db.rows("SELECT payload ->> 'n' FROM queen.pop('q', 'g')").await, "b");
        let left = if is_ordered { json!({"running": 1, "leased": 1}) } else { json!({"running": 1}) };
        assert_eq!(give_up(&db, json!({"state": ["waiting", "running"]})).await, json!([0, left]));
        db.expire_leases().await;
        give_up(&db, up_to(2)).await;
        assert_eq!([db.rows(OPEN_DEAD_LETTERS).await, drain(&db, "g").await], ["a b c", ""]);
        assert_eq!(drain(&db, "other").await, "a b c");
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn ignored_events_neither_die_nor_stop_the_call() {
    let db = Db::new().await;
    let pop = format!("pop_events('q', 'g', '{}', 1)", subscriber(json!({})));
    let free = set_blocking("false");
    for (ending, expected) in [(REPLAY_ALL, "a b c d e"), (REWIND, "a b c d e"), (PARALLEL, "e"), (free.as_str(), "e")]
    {
        start(&db, "{}").await;
        declare(&db, "g", json!({})).await;
        db.run(r#"SELECT queen.push('q', '{"type": "other"}', 'k')"#).await;
        publish(&db, "k", "d e").await;
        retry_later(&db).await;
        assert_eq!(give_up(&db, up_to(4)).await, json!([4, {"ignored": 1}]));
        assert_eq!(db.rows("SELECT DISTINCT job FROM queen.dead_letter_record").await, "t");
        db.run(ending).await;
        assert_eq!(drain_with(&db, &pop).await, expected, "{ending}");
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn a_conflating_group_gives_up_the_message_that_it_has_got() {
    let db = Db::new().await;
    publish(&db, "k", "a b").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop('q', 'g', subscription_mode => 'all', conflation => true)").await;
    assert_eq!(give_up(&db, json!({"state": ["retrying", "waiting"]})).await, json!([1, {"ignored": 1}]));
    publish(&db, "k", "c").await;
    assert_eq!([db.rows(OPEN_DEAD_LETTERS).await, drain(&db, "g").await], ["b", "c"]);
}

#[tokio::test]
async fn one_call_makes_at_most_ten_thousand_dead_letters() {
    let db = Db::new().await;
    for setup in ["", PARALLEL] {
        start(&db, "{}").await;
        db.run(&format!(
            "{setup}; SELECT count(*) FROM queen.push_many('q', array_fill('1'::jsonb, '{{10000}}'), 'k')"
        ))
        .await;
        retry_later(&db).await;
        let call = r#"SELECT r -> 'changed', r -> 'left' FROM queen.fail_jobs('{"queue": "q", "state": ["retrying", "waiting"]}', true) r"#;
        assert_eq!(db.rows(call).await, r#"10000|{"limit":3}"#);
    }
}

#[tokio::test]
async fn a_call_that_could_lose_jobs_or_stop_another_group_is_refused() {
    let db = Db::new().await;
    start(&db, r#"{"deadLetterQueue": false, "dlqAfterMaxRetries": false}"#).await;
    assert!(db.error(FAIL).await.1.contains("keeps no dead letters"));
    start(&db, r#"{"deadLetterPayload": "redact"}"#).await;
    assert!(db.notices(FAIL).contains("redacts dead letters"));
    drain(&db, "other").await;
    assert!(db.error(FAIL).await.1.contains("several consumer groups"));
    for (partition, offset) in [("", "1"), (r#""partition": "k","#, "-1"), (r#""partition": "k","#, "1.5")] {
        let count = format!(r#"SELECT queen.count_jobs('{{"queue": "q", {partition} "upToOffset": {offset}}}')"#);
        assert!(db.error(&count).await.1.contains("upToOffset"));
    }
}

#[tokio::test]
async fn a_job_without_a_failure_keeps_the_reason_of_its_wait() {
    let db = Db::new().await;
    for setup in [set_blocking("true"), PARALLEL.to_owned()] {
        start(&db, "{}").await;
        db.run(&setup).await;
        db.run(
            "SELECT queen.nack(lease_id, transaction_id, 'unfit', 'retry', delay => '1 hour') FROM queen.pop('q', 'g')",
        )
        .await;
        db.run(FAIL).await;
        assert_eq!(db.rows("SELECT error FROM queen.dlq('q')").await, "unfit");
    }
}

#[tokio::test]
async fn a_key_that_returns_to_order_warns_that_it_does_not_block() {
    for blocks in [true, false] {
        let db = Db::new().await;
        db.configure("q", r#"{"parallel": "all"}"#).await;
        db.run("SELECT queen.configure_group('q', 'g')").await;
        publish(&db, "k", "a b c").await;
        retry_later(&db).await;
        declare(&db, "g", json!({"ordered": true})).await;
        db.run(&set_blocking(&blocks.to_string())).await;
        let said = db.notices(&format!("BEGIN; {FAIL}; ROLLBACK"));
        assert_eq!(said.contains("1 dead letter(s) do not block"), blocks, "{said}");
        assert_eq!(give_up(&db, up_to(2)).await, json!([1, {"busy": 2}]));
        assert_eq!(give_up(&db, up_to(2)).await, json!([2, {}]));
    }
}

#[tokio::test]
async fn dead_letters_count_neither_as_skipped_nor_as_deleted() {
    let db = Db::new().await;
    for (last, warns) in [(2, false), (1, true)] {
        start(&db, r#"{"retentionSeconds": 3600}"#).await;
        give_up(&db, up_to(last)).await;
        let said = db.notices("SELECT queen.seek_preview('q', 'g', to_end => true)");
        assert_eq!([said.contains("skips"), said.contains("skips 1 ")], [warns; 2], "{said}");
        db.run("SELECT pg_sleep(7200)").await;
        db.run("SELECT queen.maintain()").await;
        let said = db.notices(REPLAY_ALL);
        assert_eq!([said.contains("WARNING"), said.contains("without 1 ")], [warns; 2], "{said}");
    }
}

#[tokio::test]
async fn a_canary_names_the_dead_letter_behind_which_it_waits() {
    let db = Db::new().await;
    let shown = "SELECT d.error, r ->> 'error' ~ d.id::text
        FROM queen.replay_plans, jsonb_array_elements(queen.dlq_plan_status(plan_id) -> 'canaryRetries') r
        LEFT JOIN queen.dead_letter_record d ON d.id::text = r ->> 'blockedBy'";
    start_blocked(&db, "{}").await;
    give_up(&db, up_to(2)).await;
    db.run(r#"SELECT queen.dlq_run((queen.dlq_plan('r', 'c', NULL, '{"error": "given up"}', canary => 2) ->> 'planId')::uuid)"#).await;
    while db.rows("SELECT state FROM queen.replay_plans").await == "running" {
        db.run("CALL queen.run_replays(50)").await;
    }
    assert_eq!(db.rows(shown).await, "boom|t\nboom|t");
    db.run(&discard("test")).await;
    assert_eq!(db.rows(shown).await, "");
    assert_eq!(fail_next(&db, "g").await, "b");
    assert_eq!(db.rows(shown).await, "boom|t", "b does not wait for itself");
}
