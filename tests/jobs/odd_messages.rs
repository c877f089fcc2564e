//! A message that is hard to read affects neither the worker nor the other messages of its batch.

use crate::support::{BRIEF_WAIT, Database, Log, Running, SETTLED, log_job};
use queen_jobs::Worker;

/// Pushes jobs of this type to the queue. Jobs 1 to 4 are readable, and three more messages are not.
pub async fn push(db: &Database, queue: &str, job_type: &str, arguments: fn(u32) -> String) {
    let job = |payload: &str| format!(r#"{{"job_type": "{job_type}", "payload": {payload}}}"#);
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let messages = [
        (job(&arguments(1)), r#"{"n": 1e5000}"#.to_owned()),
        (job(&arguments(2)), format!(r#"{{"n": {}}}"#, nested(500))),
        (job(r#"{"n": 1e5000}"#), "{}".to_owned()),
        (job(&nested(200_000)), "{}".to_owned()),
        (r#"{"job_type": "\u0000\n", "payload": "\ud800"}"#.to_owned(), "{}".to_owned()),
        (job(&arguments(3).replace(' ', "\n")), r#"{"n": "a\nb"}"#.to_owned()),
        (job(&arguments(4)), "{}".to_owned()),
    ];
    let items = messages
        .map(|(payload, headers)| format!(r#"{{"queue": "{queue}", "payload": {payload}, "headers": {headers}}}"#));
    // The sidecar's function, which also stores what PostgreSQL cannot parse.
    let push = format!("SELECT queen.push_batch_json($json$[{}]$json$)", items.join(","));
    db.pool.get().await.unwrap().batch_execute(&push).await.unwrap();
}

#[tokio::test]
async fn odd_messages_run_or_become_dead_letters() {
    for driver in crate::support::DRIVERS {
        let (db, log) = (Database::new().await, Log::default());
        push(&db, "tasks", "task", |n| format!(r#"{{"n": {n}}}"#)).await;
        let worker = Worker::new().state(log.clone()).handle(log_job).unknown_jobs_wait(BRIEF_WAIT);
        let worker = Running::start(worker, driver.connect(&db.url).await);
        db.session.wait_for(SETTLED).await;
        worker.stop().await;
        assert_eq!(log.sorted(), [(1, 1), (2, 1), (3, 1), (4, 1)], "{driver:?}");
        let codes = "SELECT string_agg(error_code, ' ' ORDER BY error_code) FROM queen.dlq('tasks')";
        assert_eq!(db.session.one(codes).await, "decode_error decode_error no_handler", "{driver:?}");
    }
}
