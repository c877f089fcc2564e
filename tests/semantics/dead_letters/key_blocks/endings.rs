//! What frees a blocked key, and what does not.

use super::*;
use crate::dead_letters::plans::{create_plan, run_replays, set_actor};
use queen_core::delivery::ack::KEY_BLOCKED;

#[tokio::test]
async fn each_closing_frees_the_key_and_a_second_reading_follows_it() {
    let db = Db::new().await;
    let call = |function: &str| format!("SELECT queen.{function} FROM queen.dlq('q', 'g')");
    for (closing, first, second, warns) in [
        (REPLAY.to_owned(), "a b c", "a b c", false),
        (repair("A"), "A b c", "A b c", false),
        (discard("obsolete"), "b c", "b c", false),
        (discard("satisfied"), "b c", "a b c", false),
        (call("dlq_move_v1(id, 'elsewhere')"), "b c", "b c", false),
        (call("dlq_delete_row(id)"), "b c", "b c", true),
        (call("dlq_delete(partition_id, transaction_id)"), "b c", "b c", true),
        (call("dlq_purge('q')"), "b c", "b c", true),
    ] {
        start_blocked(&db, "{}").await;
        assert_eq!(db.notices(&closing).contains("1 blocked key(s) go on"), warns, "{closing}");
        assert_eq!([db.rows(HAS_DUE_EVENTS).await, drain(&db, "g").await], ["t", first], "{closing}");
        db.run(&format!("SELECT queen.dlq_purge('q'); {REWIND}")).await;
        assert_eq!(drain(&db, "g").await, second, "{closing}");
        assert_nothing_is_held_up(&db).await;
    }
    start_blocked(&db, "{}").await;
    db.run(&call("dlq_move_v1(id, 'q', 'other')")).await;
    assert_eq!([drain_with(&db, "pop('q', 'g', 9, 'k')").await, drain(&db, "g").await], ["b c", "a"]);
}

#[tokio::test]
async fn a_plan_or_a_request_frees_the_key_only_when_it_is_carried_out() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"requireApproval": true, "requireDiscardApproval": true}"#).await;
    assert_eq!(db.sqlstate(REPLAY).await, "QN022");
    for ending in ["dlq_cancel_plan", "dlq_run"] {
        set_actor(&db, "ada").await;
        let plan = create_plan(&db, "").await;
        set_actor(&db, "bob").await;
        db.run(&format!("SELECT queen.dlq_approve('{plan}')")).await;
        assert_eq!(drain_with(&db, "pop('q', 'g', 9, 'k')").await, "");
        db.run(&format!("SELECT queen.{ending}('{plan}')")).await;
        run_replays(&db).await;
    }
    assert_eq!(fail_next(&db, "g").await, "a");
    db.run("SELECT queen.dlq_request_discard(ARRAY[id], 'test', 'why') FROM queen.dlq('q')").await;
    assert_eq!(drain(&db, "g").await, "");
    set_actor(&db, "ada").await;
    db.run("SELECT queen.dlq_approve_discard(request_id) FROM queen.discard_requests").await;
    assert_eq!(drain(&db, "g").await, "b c");
}

#[tokio::test]
async fn a_duplicate_run_now_cancel_and_a_consumed_copy_leave_the_key_blocked() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"deadLetterTo": ".dead"}"#).await;
    db.run(r#"SELECT queen.push('q', '{"n": "d"}', 'k', 'dlq:' || id) FROM queen.dlq('q')"#).await;
    assert_eq!(db.rows(REPLAY).await, "duplicate");
    db.run("SELECT queen.run_now('q', message_id, 'g') FROM queen.messages('q')").await;
    assert_eq!(db.sqlstate("SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q')").await, "22023");
    assert_eq!(drain_with(&db, "pop('q.dead')").await, "a");
    assert_eq!(drain_with(&db, "pop('q', 'g', 9, 'k')").await, "");
}

#[tokio::test]
async fn an_ack_without_a_lease_passes_neither_the_block_nor_the_waiting_events() {
    let db = Db::new().await;
    start(&db, "{}").await;
    let batch = lease(&db).await;
    db.ack(&batch, "a", "dlq").await;
    let refused = format!("no: {KEY_BLOCKED}");
    assert_eq!(db.ack_without_lease(&batch, "c", "completed").await, refused);
    assert_eq!(db.ack_without_lease(&batch, "a", "completed").await, "ok noop");
    db.run(REPLAY).await;
    let replay = lease(&db).await;
    assert_eq!(db.ack_without_lease(&batch, "c", "completed").await, refused);
    assert_eq!(db.ack(&replay, "c", "completed").await, crate::support::UNRESOLVABLE);
    assert_eq!(db.ack_without_lease(&replay, &replay.ids, "completed").await, "ok released");
    assert_eq!(db.ack_without_lease(&replay, &replay.ids, "completed").await, "ok noop");
    assert_eq!(drain(&db, "g").await, "b c");
}

#[tokio::test]
async fn a_seek_or_a_drop_frees_the_key_and_loses_no_replay() {
    let db = Db::new().await;
    let to_c = "SELECT queen.seek('q', 'g', to_timestamp => created_at, allow_skip => true) FROM queen.messages('q') WHERE transaction_id = 'c'";
    let parallel = r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#;
    let states = [
        String::new(),
        repair("A"),
        format!("{}; SELECT queen.release(lease_id) FROM queen.pop('q', 'g')", repair("A")),
    ];
    for (change, expected) in [
        (to_c, ["c", "c A", "c A"]),
        (REWIND, ["a b c", "A b c", "A b c"]),
        ("SELECT queen.drop_consumer_group('g')", ["a b c", "A b c", "A b c"]),
        ("SELECT queen.seek('q', 'g', to_end => true)", [""; 3]),
        (parallel, ["b c", "b c A", "b c A"]),
        (&set_blocking("false"), ["b c", "A b c", "A b c"]),
    ] {
        for (state, expected) in states.iter().zip(expected) {
            start_blocked(&db, "{}").await;
            db.run(state).await;
            db.run(change).await;
            assert_eq!(drain(&db, "g").await, expected, "{state}; {change}");
            assert_nothing_is_held_up(&db).await;
        }
    }
}

#[tokio::test]
async fn erasing_and_dropping_the_queue_leave_nothing() {
    let db = Db::new().await;
    for ending in ["erase('q', 'k', 'asked')", "drop_queue('q')"] {
        start_blocked(&db, "{}").await;
        db.run(REPLAY).await;
        fail_next(&db, "g").await;
        db.run(&format!("SELECT queen.{ending}")).await;
        assert_nothing_is_held_up(&db).await;
        publish(&db, "k", "d").await;
        assert_eq!([db.rows("SELECT count(*) FROM queen.substitute").await, drain(&db, "g").await], ["0", "d"]);
    }
}
