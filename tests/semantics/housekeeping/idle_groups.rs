//! `groupIdleSeconds` drops a group only if its consumers have shown no sign of life.

use crate::support::Db;

const POP: &str = "'q', 'g', subscription_mode => 'all'";

/// Calls `test` for each engine, with a group that has a backlog of two hours in two partitions.
async fn with_backlog(test: impl AsyncFn(Db)) {
    for parallel in ["none", "all"] {
        let db = Db::new().await;
        let options = format!(r#"{{"groupIdleSeconds": 3600, "namespace": "n", "parallel": "{parallel}"}}"#);
        db.configure("q", &options).await;
        db.pop(POP).await;
        db.push("q", "a b c").await;
        db.push_to("q", "other", "x").await;
        db.age("q", 7200).await;
        db.run("UPDATE queen.ready SET due_at = due_at - interval '2 hours'").await;
        // This session would not look for hints before those that it has seen.
        test(db.session().await).await;
    }
}

async fn pass_two_hours(db: &Db) {
    db.run("UPDATE queen.group_activity SET at = at - interval '2 hours'").await;
}

async fn survives(db: &Db) -> bool {
    db.run("SELECT queen.maintain()").await;
    db.rows("SELECT count(*) FROM queen.consumer_groups WHERE queue = 'q'").await == "1"
}

#[tokio::test]
async fn group_that_works_off_an_old_backlog_is_kept() {
    with_backlog(async |db| {
        let batch = db.pop(POP).await;
        db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
        assert!(survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn the_hint_of_a_review_hides_no_backlog() {
    with_backlog(async |db| {
        db.run("INSERT INTO queen.ready SELECT gid, now(), -9223372036854775807 FROM queen.subscription").await;
        pass_two_hours(&db).await;
        assert!(!survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn each_sign_of_life_keeps_a_group_for_the_idle_time() {
    with_backlog(async |db| {
        for sign in [
            "SELECT queen.pop('q', 'g', auto_ack => true)",
            "SELECT queen.pop('q', 'g', partition => 'Default', auto_ack => true)",
            "SELECT queen.pop('q', 'g', partition => 'missing')",
            "SELECT queen.pop_matching('n', consumer_group => 'g', auto_ack => true)",
            "CALL queen.wait('q', 'g', 0)",
            r#"SELECT queen.due_json('[["q", "g"]]')"#,
            "SELECT queen.pause_group('q', 'g'); SELECT queen.resume_group('q', 'g')",
            "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')",
        ] {
            pass_two_hours(&db).await;
            db.run(sign).await;
            let is_recent = "SELECT max(at) > now() - interval '1 hour' FROM queen.group_activity";
            assert_eq!(db.rows(is_recent).await, "t", "{sign}");
            assert!(survives(&db).await, "{sign}");
        }
        assert_eq!(db.rows("SELECT count(*) FROM queen.group_activity").await, "1");
        pass_two_hours(&db).await;
        assert!(!survives(&db).await);
        assert_eq!(db.rows("SELECT count(*) FROM queen.group_activity").await, "0");
    })
    .await;
}

#[tokio::test]
async fn activity_is_written_once_in_a_tenth_of_the_idle_time() {
    with_backlog(async |db| {
        db.run("SELECT queen.pop('q', 'g', auto_ack => true) FROM generate_series(1, 9)").await;
        assert_eq!(db.rows("SELECT count(*) FROM queen.group_activity").await, "1");
        // The stored time can be a tenth older than the last pop.
        db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
        db.run("UPDATE queen.group_activity SET at = at - interval '61 minutes'").await;
        assert!(survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn long_lease_keeps_a_group_while_it_runs_and_after_its_end() {
    with_backlog(async |db| {
        for end in ["release(lease_id)", "nack(lease_id, transaction_id, 'no')", "ack_lease(lease_id)"] {
            db.run("CREATE TEMP TABLE got AS SELECT * FROM queen.pop('q', 'g', lease_seconds => 9000)").await;
            pass_two_hours(&db).await;
            assert!(survives(&db).await);
            pass_two_hours(&db).await;
            db.run(&format!("SELECT queen.{end} FROM got; DROP TABLE got")).await;
            assert!(survives(&db).await, "{end}");
        }
    })
    .await;
}

#[tokio::test]
async fn pop_keeps_a_group_while_its_transaction_is_open_and_after_its_rollback() {
    with_backlog(async |db| {
        let consumer = db.session().await;
        consumer.run("BEGIN; SELECT queen.pop('q', 'g', auto_ack => true)").await;
        pass_two_hours(&db).await;
        db.run("SET lock_timeout = '20s'").await;
        assert!(survives(&db).await);
        pass_two_hours(&db).await;
        consumer.run("ROLLBACK").await;
        assert!(survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn pop_keeps_a_group_after_its_session_was_terminated() {
    with_backlog(async |db| {
        let consumer = db.session().await;
        let pid = consumer.rows("SELECT pg_backend_pid()").await;
        consumer.run("BEGIN; SELECT queen.pop('q', 'g', auto_ack => true)").await;
        pass_two_hours(&db).await;
        db.run(&format!("SELECT pg_terminate_backend({pid})")).await;
        let mut pauses = queen_tests::session::Pauses::default();
        while db.rows(&format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}")).await != "0" {
            assert!(pauses.sleep().await, "the session does not end");
        }
        assert!(survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn idle_time_starts_when_the_option_is_turned_on() {
    with_backlog(async |db| {
        db.configure("q", r#"{"groupIdleSeconds": 0}"#).await;
        pass_two_hours(&db).await;
        db.configure("q", r#"{"groupIdleSeconds": 3600}"#).await;
        assert!(survives(&db).await);
        pass_two_hours(&db).await;
        assert!(!survives(&db).await, "maintenance has started the clock");
    })
    .await;
}

#[tokio::test]
async fn delayed_messages_wait_only_from_the_end_of_their_delay() {
    with_backlog(async |db| {
        db.configure("q", r#"{"delayedProcessing": 7000}"#).await;
        pass_two_hours(&db).await;
        assert!(survives(&db).await);
    })
    .await;
}

#[tokio::test]
async fn idle_time_that_a_release_has_stored_in_a_cursor_is_ignored() {
    let db = Db::new().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600, "parallel": "none"}"#).await;
    db.push("q", "a b").await;
    let by_name = format!("{POP}, partition => 'Default', auto_ack => true");
    assert_eq!(db.pop(&by_name).await.ids, "a");
    db.run("UPDATE queen.cursor SET not_before = now() - interval '2 hours'").await;
    assert!(survives(&db).await);
    assert_eq!(db.pop(&by_name).await.ids, "b");
}
