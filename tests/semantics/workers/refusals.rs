//! What the broker decides for the workers of all libraries: `refuse_job` and `job_setup`.

use crate::outcomes::results::POP;
use crate::support::Db;
use std::time::Duration;

/// Pops a job, refuses it twice as after a lost answer, and gives it back. Returns the pause.
async fn refuse(db: &Db, arguments: &str) -> String {
    let job = db.pop(POP).await;
    assert_ne!(job.ids, "", "a refused delivery has used up the rate limit");
    let (job, mut pause) = (format!("'{}', '{}'", job.lease, job.ids), String::new());
    for _ in 0..2 {
        pause = db.rows(&format!("SELECT round(queen.refuse_job({job}, {arguments}))")).await;
    }
    db.run(&format!("SELECT queen.nack({job}, status => 'release')")).await;
    assert_eq!(db.rows(&format!("SELECT queen.refuse_job({job}, {arguments})")).await, "0");
    pause
}

#[queen_tests::on_both_engines]
async fn the_wait_begins_at_the_first_refusal_by_any_worker_and_costs_no_rate() {
    let (db, clock) = Db::with_clock().await;
    db.configure("q", r#"{"rateLimit": 2, "ratePeriodSeconds": 3600}"#).await;
    db.push("q", "a b c").await;
    clock.advance(Duration::from_secs(7200));
    db.settle_next("completed").await;
    assert_eq!(refuse(&db, "'one', 'fax', '60 s'").await, "10");
    clock.advance(Duration::from_secs(57));
    assert_eq!(refuse(&db, "'two', 'fax', '60 s'").await, "3");
    clock.advance(Duration::from_secs(4));
    assert_eq!(refuse(&db, "'three', 'fax', '60 s'").await, "~");

    // The wait that applies without an argument ends, too.
    clock.advance(Duration::from_secs(900));
    db.run(r#"SELECT queen.report_worker('new', 'g', '{q}', '{"jobTypes": ["fax"]}')"#).await;
    for (arguments, pause) in
        [("'one', 'fax'", "1"), ("'one', 'fax', '0'", "~"), ("'one', NULL", "~"), ("'new', 'fax'", "~")]
    {
        assert_eq!(refuse(&db, arguments).await, pause, "{arguments}");
    }
    db.settle_next("completed").await;
    assert_eq!(db.pop(POP).await.ids, "");
}

#[tokio::test]
async fn the_setup_is_what_a_declaration_would_give() {
    let db = Db::new().await;
    db.configure("q", r#"{"rateLimit": 5}"#).await;
    let setup = "SELECT s ->> 'mode', s -> 'isDeclared', s -> 'rateLimit' FROM queen.job_setup('q') s";
    let before = db.rows(setup).await;
    let mode = db.rows("SELECT queen.declare_jobs('q') ->> 'mode'").await;
    assert!(before.ends_with("|false|5"), "{before}");
    assert_eq!(db.rows(setup).await, format!("{mode}|true|5"));
}
