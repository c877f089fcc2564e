//! Work that is open and due, but does not end.

use crate::outcomes::results::POP;
use crate::support::Db;
use queen_tests::clock::Clock;
use std::time::Duration;

/// Lets an hour pass, in which `work` runs every five minutes. Returns the stalls that `queen.status` then reports.
async fn after_an_hour(db: &Db, clock: &Clock, work: &str) -> String {
    for _ in 0..12 {
        clock.advance(Duration::from_secs(300));
        for sql in [work, "CALL queen.run_timers()", "SELECT queen.maintain()"] {
            db.run(sql).await;
        }
    }
    let same = "SELECT count(*) = (SELECT count(*) FROM queen.stalls()) FROM queen.problems() WHERE kind = 'stalled'";
    assert_eq!(db.rows(same).await, "t");
    db.rows("SELECT what, cause, consumer_group FROM queen.stalls()").await
}

/// Returns a database with a flow of one member, which is pushed with `member`.
async fn with_flow(flow: &str, member: &str) -> (Db, Clock) {
    let (db, clock) = Db::with_clock().await;
    let flow = db.open_flow(flow).await;
    db.add_member(&flow, member).await;
    db.seal(&flow).await;
    (db, clock)
}

#[tokio::test]
async fn a_flow_behind_a_dead_letter_is_stalled_until_that_is_closed() {
    let (db, clock) = Db::with_clock().await;
    db.block_first_of(&["a"]).await;
    let flow = db.open_flow("").await;
    db.add_member(&flow, ", partition => 'k'").await;
    db.seal(&flow).await;
    assert_eq!(db.rows("SELECT * FROM queen.stalls()").await, "");
    assert_eq!(after_an_hour(&db, &clock, "").await, "flow|blocked|g");
    db.replay_open().await;
    assert_eq!(db.rows("SELECT * FROM queen.stalls()").await, "");
}

#[tokio::test]
async fn a_flow_is_stalled_while_its_last_job_waits_for_a_replay() {
    let (db, clock) = with_flow("", "").await;
    db.settle_next("dlq").await;
    assert_eq!([db.last_jobs().await, db.rows("SELECT * FROM queen.stalls()").await], ["", ""]);
    assert_eq!(after_an_hour(&db, &clock, "").await, "flow|dead|~");
    db.replay_open().await;
    assert_eq!(db.rows("SELECT * FROM queen.stalls()").await, "");
}

fn nack(how: &str) -> String {
    format!("SELECT queen.nack(lease_id, transaction_id, {how}) FROM queen.pop({POP})")
}

#[queen_tests::on_both_engines]
async fn a_long_job_is_a_stall_unless_it_reports_progress_or_is_paused() {
    let (db, clock) = with_flow("", "").await;
    let job = db.pop(&format!("{POP}, lease_seconds => 86400")).await;
    let progress = format!("SELECT queen.set_progress('{}', '{}', to_jsonb(now()))", job.lease, job.ids);
    assert_eq!(after_an_hour(&db, &clock, &progress).await, "");
    assert_eq!(after_an_hour(&db, &clock, "").await, "group|running|g\nflow|running|g");
    db.run("SELECT queen.pause_group('q', 'g', 'maintenance')").await;
    assert_eq!(after_an_hour(&db, &clock, "").await, "");
}

#[queen_tests::on_both_engines]
async fn a_hanging_run_stalls_its_schedule_although_other_jobs_end() {
    let (db, clock) = Db::with_clock().await;
    db.run(r#"SELECT queen.schedule('q', 'sync', '* * * * *', '1', headers => '{"x-skip-if-unfinished": true}')"#)
        .await;
    clock.advance(Duration::from_secs(61));
    db.run("CALL queen.run_timers()").await;
    assert_ne!(db.pop(&format!("{POP}, lease_seconds => 86400")).await.ids, "");
    let others = format!("SELECT queen.push('q', '1', 'other'); COMMIT; SELECT queen.pop({POP}, auto_ack => true)");
    assert_eq!(after_an_hour(&db, &clock, &others).await, "schedule|running|g");
}

#[queen_tests::on_both_engines]
async fn jobs_that_are_put_off_again_and_again_are_a_stall() {
    for status in ["retry", "release"] {
        let (db, clock) = Db::with_clock().await;
        db.push("q", "a").await;
        let put_off = nack(&format!("status => '{status}', delay => '1 min'"));
        assert_eq!(after_an_hour(&db, &clock, &put_off).await, "group|deferred|g", "{status}");
    }
}

#[queen_tests::on_both_engines]
async fn a_flow_is_stalled_if_its_group_does_not_read_its_members() {
    let (db, clock) = with_flow(", consumer_group => 'nobody'", "").await;
    db.settle_next("completed").await;
    assert_eq!(after_an_hour(&db, &clock, "").await, "flow|unread|nobody");
}

#[queen_tests::on_both_engines]
async fn jobs_for_tomorrow_and_retries_are_no_stall() {
    for (member, how) in [
        (", delay => '1 day'", "'unused'"),
        ("", "status => 'retry', delay => '1 day'"),
        ("", "'down', delay => '1 min'"),
    ] {
        let (db, clock) = with_flow("", member).await;
        assert_eq!(after_an_hour(&db, &clock, &nack(how)).await, "", "{how}");
    }
}
