//! Changes of a group leave the idle partitions of a large queue alone, and still lead it to each message.

use crate::first_contact::sessions;
use queen_tests::clock::Clock;
use queen_tests::session::{Session, batch, sqlstate};
use queen_tests::shared_cluster;

/// More than `queen.summary_min_partitions`.
const KEYS: i64 = 150;
const ALL: &str = "batch => 5000, max_partitions => 0";
const SWEEPS: &str = "SELECT count(*) FROM queen.ready WHERE pid < 0";
/// What an earlier release has written at each resume.
const STORE_SWEEP: &str = "INSERT INTO queen.ready SELECT gid, clock_timestamp(), -1 FROM queen.subscription";

/// Gives each key a message, which the group `g` completes, and makes the keys idle.
async fn fill(session: &Session, keys: i64) {
    session.run("SELECT queen.pop('q', 'g', subscription_mode => 'all')").await;
    session.run(&format!("SELECT queen.push('q', '1', 'k' || n, 'old') FROM generate_series(1, {keys}) n")).await;
    while !take(session, "g").await.is_empty() {}
    session.run("SELECT pg_sleep(0.01); SELECT queen.maintain()").await;
    assert_eq!(session.number("SELECT count(*) FROM queen.partition_summary").await, keys);
}

async fn with_idle_keys(count: usize) -> Vec<Session> {
    let s = sessions(count).await;
    fill(&s[0], KEYS).await;
    s
}

/// Completes what one pop finds, and returns the sorted transaction ids.
async fn take(session: &Session, group: &str) -> String {
    let found = session.pop(&format!("'q', '{group}', {ALL}, auto_ack => true")).await;
    let mut ids: Vec<String> = found.into_iter().map(|message| message.transaction_id).collect();
    ids.sort();
    ids.join(" ")
}

/// Counts the searches for positions in a transaction with these statements.
async fn lookups(session: &Session, sql: &str) -> i64 {
    let count = "SELECT sum(idx_scan) FROM pg_stat_xact_user_tables WHERE relname IN ('cursor', 'parallel_cursor')";
    session.run("BEGIN").await;
    let before = session.number(count).await;
    session.run(sql).await;
    let after = session.number(count).await;
    session.run("COMMIT").await;
    after - before
}

#[queen_tests::on_ordered_engine]
async fn changes_and_the_next_pops_visit_no_idle_key() {
    let s = sessions(1).await;
    s[0].run(r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all", "partitionConcurrency": 1}')"#).await;
    fill(&s[0], KEYS).await;
    let recently = s[0].one("SELECT clock_timestamp()").await;
    for (group, change) in [
        ("g", "pause_group('q', 'g'), queen.resume_group('q', 'g')"),
        ("g", r#"configure_group('q', 'g', '{"partitionConcurrency": 2}')"#),
        ("g", r#"configure_group('q', 'g', '{"parallel": "none"}')"#),
        ("g", r#"configure_group('q', 'g', '{"parallel": "all"}')"#),
        ("g", r#"configure('q', '{"windowBuffer": 9}'), queen.configure('q', '{"windowBuffer": 0}')"#),
        ("g", "seek_preview('q', 'g', to_end => true), queen.seek('q', 'g', to_end => true)"),
        ("g", &format!("seek('q', 'g', to_timestamp => '{recently}')")),
        ("late", "pop('q', 'late', subscription_from => now()::text)"),
        ("late", &format!("set_subscription('late', '{recently}')")),
    ] {
        s[0].run("SELECT queen.push('q', '1', 'k1')").await;
        let sql = format!("SELECT queen.{change}; SELECT queen.pop('q', '{group}', {ALL}, auto_ack => true)");
        let count = lookups(&s[0], &sql).await;
        assert!(count < KEYS, "{change}: {count}");
        assert_eq!(s[0].number(SWEEPS).await, 0, "{change}");
    }
}

#[queen_tests::on_both_engines]
async fn shorter_delay_reaches_the_hints_of_concurrent_pushes() {
    let s = with_idle_keys(3).await;
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 3600}')"#).await;
    s[0].append("q", "k1", &["before"]).await;
    s[2].run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "k2", &["open"]))).await;
    s[1].run(r#"BEGIN; SELECT queen.configure('q', '{"delayedProcessing": 0}')"#).await;
    s[0].append("q", "k3", &["during"]).await;
    assert_eq!(take(&s[0], "g").await, "");
    s[1].run("COMMIT; SELECT queen.maintain()").await;
    assert_eq!(s[0].number("SELECT lost_hints FROM queen.maintenance").await, 0);

    // An open pop has taken the review, and only one of the messages.
    s[1].run("BEGIN").await;
    assert_eq!(s[1].pop("'q', 'g'").await[0].transaction_id, "before");
    assert_eq!(s[0].one("CALL queen.wait('q', 'g', 0)").await, "t");
    assert_eq!(take(&s[0], "g").await, "during");
    s[1].run("ROLLBACK").await;
    assert_eq!(take(&s[0], "g").await, "before");
    s[2].run("COMMIT").await;
    assert_eq!(take(&s[0], "g").await, "open");
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn shorter_delay_reaches_a_push_that_writes_its_hint_after_the_review() {
    let s = with_idle_keys(3).await;
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 3600}')"#).await;
    s[0].run("BEGIN; LOCK TABLE queen.ready").await;
    let (push, waits) = s[1].start_and_watch(&s[2], "SELECT queen.push('q', '1', 'k1', 'late')").await;
    assert!(waits);
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 0}'); SELECT queen.pop('q', 'g'); COMMIT"#).await;
    push.result().await;
    assert_eq!(take(&s[0], "g").await, "late");
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_with_the_former_options_of_its_group_leaves_the_review() {
    let s = with_idle_keys(3).await;
    s[0].append("q", "k1", &["failing", "next"]).await;
    s[0].run("SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop('q', 'g')").await;
    s[0].run(r#"BEGIN; LOCK TABLE queen.ready; SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#).await;
    let (pop, waits) = s[1].start_and_watch(&s[2], "SELECT queen.pop('q', 'g')").await;
    assert!(waits);
    s[0].run("COMMIT").await;
    assert!(pop.result().await.is_empty());
    assert_eq!(take(&s[0], "g").await, "next");
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pushes_write_their_hints_while_the_row_of_the_group_is_replaced() {
    let s = with_idle_keys(2).await;
    let pushes = s[1].start(&format!(
        "DO $$ BEGIN FOR n IN 1..{KEYS} LOOP PERFORM queen.push('q', '1', 'k' || n); COMMIT; END LOOP; END $$"
    ));
    while !pushes.is_finished() {
        s[0].run("SELECT queen.pause_group('q', 'g')").await;
        s[0].run("BEGIN; SELECT queen.resume_group('q', 'g'); ROLLBACK; SELECT queen.resume_group('q', 'g')").await;
    }
    pushes.result().await;
    assert_eq!(s[0].number(SWEEPS).await, 0);
    assert_eq!(s[0].pop(&format!("'q', 'g', {ALL}")).await.len() as i64, KEYS);
}

#[queen_tests::on_both_engines]
async fn push_beside_an_open_change_of_the_start_is_delivered() {
    let s = with_idle_keys(2).await;
    s[0].pop("'q', 'undone', subscription_mode => 'new'").await;
    s[1].run("BEGIN; SELECT queen.set_subscription('undone', '2001-01-01')").await;
    s[0].append("q", "k1", &["a"]).await;
    s[1].run("ROLLBACK").await;
    assert_eq!(take(&s[0], "undone").await, "a");

    s[0].pop("'q', 'future', subscription_from => '2999-01-01'").await;
    s[1].run("BEGIN; SELECT queen.set_subscription('future', now())").await;
    s[0].append("q", "k2", &["b"]).await;
    assert_eq!(take(&s[0], "future").await, "");
    s[1].run("COMMIT").await;
    assert_eq!(take(&s[0], "future").await, "b");
}

#[queen_tests::on_both_engines]
async fn new_groups_get_open_pushes_and_recent_messages_of_idle_keys() {
    let s = with_idle_keys(2).await;
    s[0].run("SET queen.default_subscription_mode = 'new'").await;
    let recently = s[0].one("SELECT clock_timestamp()").await;
    s[1].run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "k1", &["open"]))).await;
    s[0].run("CALL queen.wait('q', 'waited', 0)").await;
    s[0].append("q", "k2", &["recent"]).await;
    s[0].run("SELECT queen.maintain()").await;
    assert!(s[0].pop("'q', 'end', subscription_mode => 'new'").await.is_empty());
    assert_eq!(s[0].pop(&format!("'q', 'time', {ALL}, subscription_from => '{recently}'")).await.len(), 1);
    s[1].run("COMMIT; SELECT queen.maintain()").await;
    for (group, ids) in [("end", "open"), ("time", "open"), ("waited", "open recent")] {
        assert_eq!(take(&s[0], group).await, ids, "{group}");
    }
}

#[queen_tests::on_both_engines]
async fn seeks_have_the_same_results_with_and_without_summaries() {
    let s = with_idle_keys(1).await;
    let session = &s[0];
    session.pop("'q', 'end', subscription_mode => 'new'").await;
    session.pop("'q', 'named', partition => 'k9', subscription_mode => 'all'").await;
    session.append("q", "k1", &["leased"]).await;
    session.pop("'q', 'g'").await;
    session.append("q", "k2", &["waiting"]).await;
    let recently = format!("to_timestamp => '{}'", session.one("SELECT clock_timestamp()").await);
    session.append("q", "k3", &["done"]).await;
    session.pop("'q', 'g', partition => 'k3', auto_ack => true").await;
    session.run("SELECT queen.maintain()").await;
    session.append("q", "k4", &["active"]).await;
    for group in ["g", "end", "named", "missing"] {
        for target in ["to_end => true", &recently] {
            let mut results = Vec::new();
            for setup in ["", "DELETE FROM queen.queue_summary; SET LOCAL queen.summary_min_partitions = 10000"] {
                session.run(&format!("BEGIN; {setup}")).await;
                let preview = session.one(&format!("SELECT queen.seek_preview('q', '{group}', {target})")).await;
                assert_eq!(
                    session.number(&format!("SELECT queen.seek('q', '{group}', {target}, allow_skip => true)")).await,
                    KEYS
                );
                let skipped = session.number("SELECT count(*) FROM queen.outcome").await;
                let delivered = take(session, group).await;
                session.run(&format!("SELECT queen.set_subscription('{group}', '-infinity')")).await;
                results.push((preview, skipped, delivered, take(session, group).await));
                session.run("ROLLBACK").await;
            }
            assert_eq!(results[0], results[1], "{group}, {target}");
        }
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn seek_to_the_end_waits_for_an_open_move_back_in_idle_keys() {
    let s = with_idle_keys(3).await;
    for back in [
        "seek('q', 'g', to_timestamp => '-infinity', partition => 'k7')",
        "seek('q', 'g', to_timestamp => '-infinity')",
        "drop_consumer_group('g', 'q', delete_metadata => false)",
    ] {
        s[0].run(&format!("BEGIN; SELECT queen.{back}")).await;
        let (seek, waits) = s[1].start_and_watch(&s[2], "SELECT queen.seek('q', 'g', to_end => true)").await;
        assert!(waits, "{back}");
        s[0].run("COMMIT").await;
        seek.result().await;
        assert_eq!(s[0].number(SWEEPS).await, 0, "{back}");
        assert_eq!(take(&s[0], "g").await, "", "{back}");
    }
}

#[queen_tests::on_ordered_engine]
async fn consumer_can_pause_its_group_while_a_seek_waits_for_it() {
    let s = with_idle_keys(3).await;
    s[0].append("q", "k1", &["a"]).await;
    s[0].run("BEGIN; SELECT queen.pop('q', 'g')").await;
    let (seek, waits) = s[1].start_and_watch(&s[2], "SELECT queen.seek('q', 'g', to_end => true)").await;
    assert!(waits);
    s[0].run("SELECT queen.pause_group('q', 'g'); COMMIT").await;
    seek.result().await;
    assert_eq!(s[0].number("SELECT total_lag FROM queen.consumer_groups WHERE paused_at IS NOT NULL").await, 0);
}

#[queen_tests::on_both_engines]
async fn verify_finds_nothing_while_an_earlier_start_is_uncommitted() {
    let s = with_idle_keys(2).await;
    s[0].pop("'q', 'late', subscription_mode => 'new'").await;
    s[0].run("BEGIN; SELECT queen.set_subscription('late', '-infinity')").await;
    assert_eq!(s[1].number("SELECT count(*) FROM queen.verify()").await, 0);
}

#[queen_tests::on_parallel_engine]
async fn way_back_to_order_sees_open_pops_and_holds_for_idle_keys() {
    let s = with_idle_keys(2).await;
    let order = r#"SELECT queen.configure_group('q', 'g', '{"parallel": "none"}')"#;
    s[0].append("q", "k1", &["a"]).await;
    s[1].run("BEGIN; SELECT queen.pop('q', 'g', auto_ack => true)").await;
    assert_eq!(sqlstate(&s[0].try_rows(order).await.expect_err("an open pop")), "QN006");
    s[1].run("COMMIT").await;
    s[0].run(order).await;
    s[0].append("q", "k2", &["b", "c"]).await;
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 1);
    assert!(s[0].pop("'q', 'g'").await.is_empty(), "the key is leased");
}

#[queen_tests::on_both_engines]
async fn hints_and_sweeps_that_lie_ahead_are_followed_after_the_clock_is_set_back() {
    let database = shared_cluster().fresh_database().await;
    let clock = Clock::stop(shared_cluster(), &database);
    let session = Session::open(shared_cluster(), &database).await;
    fill(&session, KEYS).await;
    clock.advance(std::time::Duration::from_secs(3600));
    session.append("q", "k1", &["ahead"]).await;
    session.run("SELECT queen.maintain(); SELECT queen.configure_group('q', 'all')").await;
    clock.step(-600);
    assert!(session.pop("'q', 'end', subscription_mode => 'new'").await.is_empty());
    session.run("SELECT queen.maintain()").await;
    assert_eq!(take(&session, "g").await, "ahead");
    assert_eq!(take(&session, "end").await, "");
    assert_eq!(session.pop(&format!("'q', 'all', {ALL}")).await.len() as i64, KEYS + 1);
}

#[queen_tests::on_ordered_engine]
async fn long_sweep_holds_up_no_new_message_and_leaves_no_pop_empty() {
    let s = sessions(1).await;
    fill(&s[0], 2200).await;
    s[0].run("SELECT queen.push('q', '1', 'last', 'unhinted')").await;
    s[0].run(&format!("DELETE FROM queen.ready; {STORE_SWEEP}")).await;
    s[0].append("q", "later", &["hinted"]).await;
    assert_eq!(take(&s[0], "g").await, "hinted");
    assert_eq!(take(&s[0], "g").await, "unhinted");
    assert_eq!(s[0].number(SWEEPS).await, 0);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn housekeeping_advances_a_sweep_beside_a_pop_that_never_ends() {
    let s = with_idle_keys(3).await;
    s[0].append("q", "k1", &["a"]).await;
    s[0].run(&format!("DELETE FROM queen.ready; {STORE_SWEEP}")).await;
    // The lock stops the pop at the sweep's first partition.
    s[0].run("BEGIN; LOCK TABLE queen.cursor").await;
    let (pop, waits) = s[1].start_and_watch(&s[2], "SELECT queen.pop('q', 'g')").await;
    assert!(waits);
    s[0].run(&format!("SELECT queen.maintain(); SELECT pg_cancel_backend({})", s[1].pid)).await;
    pop.try_result().await.expect_err("cancelled");
    s[0].run("COMMIT").await;
    assert_eq!(s[0].number(SWEEPS).await, 0);
    assert_eq!(take(&s[0], "g").await, "a");
}

#[queen_tests::on_both_engines]
async fn sweep_keeps_a_key_in_which_a_seek_was_open_before_the_first_pop_without_a_name() {
    let s = with_idle_keys(2).await;
    s[0].pop("'q', 'named', partition => 'last', subscription_mode => 'new'").await;
    s[0].append("q", "last", &["a"]).await;
    assert_eq!(s[0].pop("'q', 'named', partition => 'last', auto_ack => true").await.len(), 1);
    s[1].run("BEGIN; SELECT queen.seek('q', 'named', to_timestamp => '-infinity', partition => 'last')").await;
    assert_eq!(take(&s[0], "named").await, "");
    s[1].run("COMMIT").await;
    assert_eq!(take(&s[0], "named").await, "a");
}
