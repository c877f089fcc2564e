//! `queen.report_worker` and the view `queen.workers`.

use crate::support::Db;

const WORKERS: &str = "SELECT name, consumer_group, queues, library, concurrency, running, state FROM queen.workers";

async fn report(db: &Db, name: &str, details: &str) {
    db.run(&format!("SELECT queen.report_worker('{name}', 'g', '{{r,q,r}}', '{details}')")).await;
}

async fn age(db: &Db, time: &str) {
    db.run(&format!("UPDATE queen.worker_report SET seen_at = seen_at - interval '{time}'")).await;
}

#[tokio::test]
async fn a_worker_is_alive_then_silent_then_forgotten() {
    let db = Db::new().await;
    let details = r#"{"library": "python 0.2.0", "concurrency": 4, "future": 1,
                      "leases": ["0190aaaa-0000-7000-8000-00000000000f"]}"#;
    report(&db, "a", "{}").await;
    report(&db, "a", details).await;
    assert_eq!(db.rows(WORKERS).await, "a|g|{q,r}|python 0.2.0|4|1|alive");
    assert_eq!(db.rows("SELECT count(*), bool_and(started_at < seen_at) FROM queen.worker_report").await, "1|t");
    age(&db, "30 s").await;
    report(&db, "b", r#"{"stopped": true}"#).await;
    assert_eq!(db.rows("SELECT name, state FROM queen.workers").await, "a|silent\nb|stopped");
    assert_eq!(db.rows(&format!("SET queen.tenant = '0190aaaa-0000-7000-8000-000000000001'; {WORKERS}")).await, "");
    db.run("RESET queen.tenant").await;

    age(&db, "1 hour").await;
    assert_eq!(db.rows(WORKERS).await, "");
    report(&db, "c", "{}").await;
    assert_eq!(db.rows("SELECT name FROM queen.worker_report").await, "c");
    age(&db, "1 hour").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT name FROM queen.worker_report").await, "");
}

#[tokio::test]
async fn a_new_worker_replaces_the_oldest_of_5000() {
    let db = Db::new().await;
    db.run(
        "INSERT INTO queen.worker_report
         SELECT queen.current_tenant(), now(), now() - n * interval '1 ms', n, 'g', false, 0, NULL, NULL, 'q', ''
           FROM generate_series(1, 5000) n",
    )
    .await;
    report(&db, "new", "{}").await;
    let left = "SELECT count(*), bool_or(name = 'new'), bool_or(name = '5000') FROM queen.worker_report";
    assert_eq!(db.rows(left).await, "5000|t|f");
}

#[tokio::test]
async fn reports_under_one_name_neither_wait_nor_fail() {
    let db = Db::with_real_clock().await;
    let other = db.session().await;
    report(&db, "a", "{}").await;
    other.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM queen.workers").await;
    report(&db, "a", "{}").await;
    report(&other, "a", r#"{"concurrency": 1}"#).await;
    db.run("SET lock_timeout = 1").await;
    report(&db, "a", r#"{"concurrency": 2}"#).await;
    other.run("COMMIT").await;
    assert_eq!(db.rows("SELECT concurrency FROM queen.workers").await, "2");
    report(&db, "a", "{}").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.worker_report").await, "1");
}

#[tokio::test]
async fn a_bad_report_is_told_what_is_wrong() {
    let db = Db::new().await;
    for (arguments, code, text) in [
        ("' ', 'g', '{q}'", "QN001", "worker name is blank"),
        ("'w', 'g', '{q,NULL}'", "22023", "a queue must not be NULL"),
        ("'w', 'g', ARRAY(SELECT generate_series(0, 1000)::text)", "22023", "at most 1000 queues"),
        ("'w', 'g', '{q}', '[]'", "22023", "details must be a JSON object"),
        (r#"'w', 'g', '{q}', '{"leases": ["x"]}'"#, "22023", "details.leases"),
        (r#"'w', 'g', '{q}', '{"concurrency": -1}'"#, "22023", "details.concurrency"),
    ] {
        let (found, message) = db.error(&format!("SELECT queen.report_worker({arguments})")).await;
        assert!(found == code && message.contains(text), "{arguments}: {found} {message}");
    }
}

const STUCK: &str = "SELECT severity, details ->> 'name', count FROM queen.problems() WHERE kind = 'worker_stuck'";

#[tokio::test]
async fn a_worker_is_a_problem_while_its_slots_stay_stuck() {
    let db = Db::new().await;
    let one_of_two = r#"{"concurrency": 2, "stuck": 1}"#;
    report(&db, "healthy", r#"{"concurrency": 1, "leases": ["0190aaaa-0000-7000-8000-00000000000f"]}"#).await;
    report(&db, "a", one_of_two).await;
    assert_eq!(db.rows(STUCK).await, "", "a cancelled handler may need a moment");
    db.run("UPDATE queen.worker_report SET stuck_since = stuck_since - interval '20 s'").await;
    report(&db, "a", r#"{"concurrency": 2, "stuck": 2}"#).await;
    assert_eq!(db.rows(STUCK).await, "warning|a|2");
    report(&db, "a", one_of_two).await;
    assert_eq!(db.rows(STUCK).await, "warning|a|1");
    report(&db, "a", "{}").await;
    report(&db, "a", one_of_two).await;
    assert_eq!(db.rows(STUCK).await, "");
}

#[tokio::test]
async fn a_stall_is_a_problem_at_once_and_only_while_its_worker_lives() {
    let db = Db::new().await;
    report(&db, "other form", r#"{"stallReason": {"a": 1}}"#).await;
    report(&db, "a", r#"{"stallReason": "no login with password=hunter2"}"#).await;
    assert_eq!(db.rows(STUCK).await, "warning|a|0");
    let text = db.rows("SELECT description FROM queen.problems() WHERE kind = 'worker_stuck'").await;
    assert_eq!(text, "Worker a is stalled: no login with password=[REDACTED]");
    age(&db, "30 s").await;
    assert_eq!(db.rows(STUCK).await, "");
}
