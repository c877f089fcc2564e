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

#[queen_tests::on_both_engines]
async fn a_job_whose_arguments_do_not_fit_waits_while_a_worker_that_started_later_lives() {
    let (db, clock) = Db::with_clock().await;
    db.configure("q", "{}").await;
    db.run(r#"SELECT queen.push('q', '{"job_type": "refund", "payload": {"cents": 500}}')"#).await;
    let report = async |worker: &str, group: &str, queue: &str, details: &str| {
        clock.advance(Duration::from_secs(1));
        db.run(&format!("SELECT queen.report_worker('{worker}', '{group}', '{{{queue}}}', '{{{details}}}')")).await;
    };
    let (refund, fax) = (r#""jobTypes": ["refund"]"#, r#""jobTypes": ["fax"]"#);
    let is_buried_by = async |worker: &str| refuse(&db, &format!("'{worker}', NULL, '1 s'")).await == "~";
    assert!(!is_buried_by("old").await, "the wait has just begun");
    report("oldest", "g", "q", refund).await;
    report("old", "g", "q", refund).await;
    assert!(is_buried_by("old").await, "an earlier worker has no newer code");

    report("of another group", "h", "q", refund).await;
    report("of another queue", "g", "r", refund).await;
    report("of another service", "g", "q", fax).await;
    assert!(is_buried_by("old").await, "none of these would take the job");

    report("new", "g", "q", refund).await;
    assert!(!is_buried_by("old").await);
    assert!(is_buried_by("new").await, "the newest worker ends the wait");
    assert_eq!(refuse(&db, "'old', NULL, '0'").await, "~");
    report("new", "g", "q", r#""stopped": true"#).await;
    assert!(is_buried_by("old").await, "after a rollback");

    // Workers that look up their jobs by name report no types.
    report("old lookup", "g", "q", "").await;
    report("new lookup", "g", "q", "").await;
    assert!(!is_buried_by("old lookup").await);
    clock.advance(Duration::from_secs(20));
    report("old lookup", "g", "q", "").await;
    clock.advance(Duration::from_secs(20));
    report("old lookup", "g", "q", "").await;
    assert!(is_buried_by("old lookup").await, "the new worker was killed");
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
