//! `enqueue` stores only jobs that a worker can read.

use crate::support::{Database, Log, Running, SETTLED, Task, log_job};
use queen_jobs::{Job, Options, Worker, enqueue, enqueue_with};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::time::{Duration, UNIX_EPOCH};

/// A [`Task`] with any JSON as its payload.
#[derive(Serialize, Deserialize)]
struct Raw(Box<RawValue>);

impl Job for Raw {
    const NAME: &'static str = Task::NAME;
    const QUEUE: &'static str = Task::QUEUE;
}

fn raw(json: &str) -> Raw {
    Raw(RawValue::from_string(json.to_owned()).unwrap())
}

fn sqlstate(error: &(dyn std::error::Error + 'static)) -> String {
    let refusal = error.downcast_ref::<tokio_postgres::error::DbError>();
    refusal.map_or_else(|| sqlstate(error.source().expect("an error of the database")), |e| e.code().code().to_owned())
}

#[tokio::test]
async fn json_that_jsonb_refuses_is_not_enqueued() {
    let db = Database::new().await;
    let refused = [
        (r#"{"n":"\u0000"}"#, Options::default(), "22P05"),
        (r#"{"n":"\ud800"}"#, Options::default(), "22P02"),
        (r#"{"n":1e1000000}"#, Options::default(), "22003"),
        (r#"{"n":1}"#, Options::default().header("h", "\0"), "22P05"),
        (r#"{"n":1}"#, Options::default().at(UNIX_EPOCH + Duration::from_secs(1 << 40)), "QN030"),
    ];
    for (payload, options, state) in refused {
        let error = enqueue_with(&db.pool, &raw(payload), options).await.unwrap_err();
        assert_eq!(sqlstate(&error), state, "{payload}");
    }
    assert_eq!(db.session.one("SELECT count(*) FROM queen.queues").await, "0");
}

#[tokio::test]
async fn a_job_with_a_repeated_key_runs_with_its_last_value() {
    let (db, log) = (Database::new().await, Log::default());
    enqueue(&db.pool, &raw(r#"{"n":1,"n":2}"#)).await.unwrap();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(2, 1)]);
}

#[tokio::test]
async fn an_ordinary_job_is_not_converted_to_jsonb() {
    let db = Database::new().await;
    enqueue(&db.pool, &raw(r#"{"to":"Zoë","n":1}"#)).await.unwrap();
    let stored = db.session.one("SELECT payload_text FROM queen.messages('tasks')").await;
    assert_eq!(stored, r#"{"job_type":"task","payload":{"to":"Zoë","n":1}}"#);
}
