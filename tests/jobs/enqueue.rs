//! `enqueue` stores only jobs that a worker can read.

use crate::support::{Database, Log, Running, SETTLED, Task, log_job};
use queen_jobs::{Job, Options, PublishOptions, PushStatement, Worker, enqueue, enqueue_with};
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

#[tokio::test]
async fn a_statement_for_another_driver_has_the_options_of_its_job_or_event() {
    let db = Database::new().await;
    let client = db.pool.get().await.unwrap();
    let run = async |push: PushStatement| -> (String, String) {
        let row = client.query_one(&push.sql, &[&push.parameter]).await.unwrap();
        (row.get("message_id"), row.get("status"))
    };
    let options = Options::default().key("ada").unique_per_job("first").header("h", 1);
    let (id, _) = run(PushStatement::job(&Task { n: 1 }, options.clone()).unwrap()).await;
    assert_eq!(enqueue_with(&db.pool, &Task { n: 2 }, options.clone()).await.unwrap().to_string(), id);
    assert_eq!(run(PushStatement::job(&Task { n: 3 }, options).unwrap()).await, (id, "duplicate".to_owned()));
    run(PushStatement::event("shop", &Task { n: 4 }, PublishOptions::default().key("bo").header("h", 2)).unwrap())
        .await;

    let stored = |queue| {
        format!("SELECT concat_ws(' ', partition, headers -> 'h', payload_text) FROM queen.messages('{queue}')")
    };
    assert_eq!(db.session.one(&stored("tasks")).await, r#"ada 1 {"job_type":"task","payload":{"n":1}}"#);
    assert_eq!(db.session.one(&stored("shop")).await, r#"bo 2 {"n":4}"#);
}

/// `make test-citus` sets `QUEEN_CITUS_URL` to a real coordinator.
#[tokio::test]
async fn a_push_statement_runs_through_the_function_of_the_guide_for_citus() {
    let db = Database::new().await;
    let guide = include_str!("../../docs/guides/citus.md");
    let function = &guide
        [guide.find("CREATE FUNCTION on_node").unwrap()..guide.find("SELECT create_distributed_function").unwrap()];
    db.session.run(&format!("CREATE FUNCTION is_on_this_node(text) RETURNS boolean RETURN true; {function}")).await;
    let pool = match std::env::var("QUEEN_CITUS_URL") {
        Ok(url) => crate::support::connect(&url).await,
        Err(_) => db.pool.clone(),
    };

    #[derive(Serialize, Deserialize)]
    struct Book(u32);
    impl Job for Book {
        const NAME: &'static str = "task";
        const QUEUE: &'static str = "payments";
    }
    let job = || PushStatement::job(&Book(1), Options::default().key("rs").unique_per_job("x")).unwrap();
    let event =
        PushStatement::event("payments", &serde_json::json!({"type": "Paid"}), PublishOptions::default().key("rs"));
    let mut client = pool.get().await.unwrap();
    let (transaction, mut ids) = (client.transaction().await.unwrap(), Vec::<String>::new());
    for push in [job(), job(), event.unwrap()] {
        let (customer, arguments) = ("rs", vec![push.parameter]);
        let row = transaction.query_one("SELECT on_node($1, $2, $3)", &[&customer, &push.sql, &arguments]).await;
        ids.push(row.unwrap().get(0));
    }
    transaction.commit().await.unwrap();
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");
}
