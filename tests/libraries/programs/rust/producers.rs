use crate::support::{Db, HOUR, Log, Task, task};
use queen_connect::{Connector, Environment, Settings};
use queen_jobs::testing::{Harness, run_all};
use queen_jobs::{AttemptLog, AttemptResult, Cancelled, Connection, Context, Envelope, Error, Headers, Job, JobError};
use queen_jobs::{JobState, MemoryBackend, Options, Priority, Retry, cancel, enqueue, enqueue_with, job_state};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};
use uuid::Uuid;

pub async fn check(db: &Db) {
    a_job_is_part_of_the_transaction_of_each_driver(db).await;
    the_handler_knows_its_job(db).await;
    jobs_wait_expire_and_are_cancelled(db).await;
    the_same_job_is_stored_once(db).await;
    a_unique_job_can_wait_while_another_runs(db).await;
    priorities_and_ranked_queues_come_first(db).await;
    a_test_runs_the_jobs_of_its_transaction(db).await;
    a_test_needs_no_database().await;
}

async fn store(connection: impl Connection, kind: &str) -> Uuid {
    enqueue(connection, &task(kind)).await.unwrap()
}

async fn a_job_is_part_of_the_transaction_of_each_driver(db: &Db) {
    let settings = Settings::read(&db.url, &Environment::of_process()).unwrap();
    let (mut client, connection) = Connector::new(settings).unwrap().connect().await.unwrap();
    tokio::spawn(connection);
    let transaction = client.transaction().await.unwrap();
    store(&transaction, "undone").await;
    transaction.rollback().await.unwrap();
    store(&client, "client").await;
    let mut pooled = db.pool.get().await.unwrap();
    let transaction = pooled.transaction().await.unwrap();
    store(&transaction, "deadpool").await;
    transaction.commit().await.unwrap();
    store(&pooled, "deadpool").await;
    let pool = sqlx::PgPool::connect(&db.url).await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    store(&mut *transaction, "undone").await;
    transaction.rollback().await.unwrap();
    store(&pool, "sqlx").await;
    let log = Log::default();
    log.worker("tasks").run_until(pool, db.settled("tasks")).await.unwrap();
    assert_eq!(log.sorted(), ["client", "deadpool", "deadpool", "sqlx"]);
}

async fn the_handler_knows_its_job(db: &Db) {
    let id = db.enqueue("context", "é😀", Options::default().correlation_id("c").header("tenant", 1)).await;
    let log = Log::default();
    let worker = log.worker_with("context", move |task, c, log| async move {
        let headers: &Headers = c.headers();
        assert_eq!((c.job_id(), c.correlation_id(), &headers["tenant"]), (id, Some("c"), &1.into()));
        assert_eq!((c.attempt(), c.max_attempts(), c.is_last_attempt(), c.deferrals()), (1, 3, false, 0));
        assert!(c.age() < HOUR && !c.is_cancelled());
        log.add(task.kind);
        Ok(())
    });
    db.run_all(worker, "context").await;
    assert_eq!(log.entries(), ["é😀"]);
}

async fn jobs_wait_expire_and_are_cancelled(db: &Db) {
    let (past, future) = (SystemTime::now() - HOUR, SystemTime::now() + HOUR);
    let state = async |id| job_state(&db.pool, "times", id).await.unwrap();
    let cancelled = async |id| cancel(&db.pool, "times", id).await.unwrap();
    let delayed = db.enqueue("times", "later", Options::default().after(HOUR)).await;
    let fixed = db.enqueue("times", "later", Options::default().at(future)).await;
    let waiting = db.enqueue("times", "cancelled", Options::default()).await;
    assert_eq!([state(delayed).await, state(waiting).await], [JobState::Scheduled, JobState::Waiting]);
    assert_eq!([cancelled(delayed).await, cancelled(waiting).await], [Cancelled::Waiting; 2]);
    let done = db.enqueue("times", "due", Options::default().at(past).deadline(future)).await;
    let expired = db.enqueue("times", "expired", Options::default().deadline(past)).await;
    let log = Log::default();
    db.run_all(log.worker("times"), "times").await;
    assert_eq!(log.entries(), ["due"]);
    assert_eq!([state(done).await, state(expired).await], [JobState::Done, JobState::Dead]);
    assert_eq!([state(delayed).await, state(fixed).await], [JobState::Unknown, JobState::Scheduled]);
    assert_eq!([cancelled(done).await, cancelled(Uuid::nil()).await], [Cancelled::Done, Cancelled::Unknown]);
}

async fn the_same_job_is_stored_once(db: &Db) {
    let (unique, repeated) = (Options::default().unique_per_job("u"), Options::default().transaction_id("t"));
    for options in [unique.clone(), unique.clone().key("k"), repeated.clone()] {
        assert_eq!(db.enqueue("unique", "first", options.clone()).await, db.enqueue("unique", "second", options).await);
    }
    db.enqueue("unique", "replaced", Options::default().unique_per_job("s").after(HOUR)).await;
    db.enqueue("unique", "last", Options::default().unique_per_job("s").after(Duration::ZERO)).await;
    let log = Log::default();
    db.run_all(log.worker("unique"), "unique").await;
    db.enqueue("unique", "again", unique).await;
    db.enqueue("unique", "repeated", repeated).await;
    db.run_all(log.worker("unique"), "unique").await;
    assert_eq!(log.sorted(), ["again", "first", "first", "first", "last"]);
    assert!(db.column("SELECT timer_key FROM queen.timers WHERE queue = 'unique'").await.is_empty());
}

async fn a_unique_job_can_wait_while_another_runs(db: &Db) {
    let until_started = Options::default().unique_per_job_until_started("u");
    for (queue, options, runs) in
        [("settled", Options::default().unique_per_job("u"), 1), ("started", until_started, 2)]
    {
        db.enqueue(queue, "first", options.clone()).await;
        let (log, producer) = (Log::default(), db.clone());
        let worker = log.worker_with(queue, move |task, _, log| {
            let (db, options) = (producer.clone(), options.clone());
            async move {
                if task.kind == "first" {
                    db.enqueue(queue, "second", options).await;
                }
                log.add(task.kind);
                Ok(())
            }
        });
        db.run_all(worker, queue).await;
        assert_eq!(log.entries().len(), runs);
    }
}

/// Is stored like a `Task`, but has the default retries and a low priority.
#[derive(Serialize, Deserialize)]
struct Chore {
    kind: String,
}

impl Job for Chore {
    const NAME: &'static str = Task::NAME;
    const QUEUE: &'static str = Task::QUEUE;
    const PRIORITY: Priority = Priority::Low;
}

async fn priorities_and_ranked_queues_come_first(db: &Db) {
    assert_eq!([Retry::never().max_attempts(), Retry::fixed(2, HOUR).max_attempts()], [1, 2]);
    let low = Chore { kind: "low".into() };
    enqueue(&db.pool, &low).await.unwrap();
    assert!(matches!(enqueue_with(&db.pool, &low, Options::default().key("k")).await, Err(Error::Configuration(_))));
    // Programs may match all priorities, so a new one would not compile.
    for priority in [Priority::default(), Priority::Urgent] {
        let kind = match priority {
            Priority::Urgent => "urgent",
            Priority::Normal => "normal",
            Priority::Low => "low",
        };
        db.enqueue("tasks", kind, Options::default().priority(priority)).await;
    }
    db.enqueue("ranked", "ranked", Options::default()).await;
    let log = Log::default();
    db.run_all(log.worker("ranked").concurrency(1), "tasks").await;
    assert_eq!(log.entries(), ["ranked", "urgent", "normal", "low"]);
}

async fn a_test_runs_the_jobs_of_its_transaction(db: &Db) {
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let id = store(&transaction, "tested").await;
    let attempts = run_all(&transaction, Log::default().worker("tasks")).await.unwrap();
    assert_eq!(attempts.iter().map(|a| (a.job_id, a.result)).collect::<Vec<_>>(), [(id, AttemptResult::Done)]);
    transaction.rollback().await.unwrap();
}

async fn a_test_needs_no_database() {
    assert!(Context::for_test::<Task>(3).is_last_attempt());
    let unserved = MemoryBackend::new();
    unserved.publish_raw("tasks", r#"{"job_type": "task", "payload": {"kind": "raw"}}"#).unwrap();
    assert_eq!((unserved.pending("tasks"), unserved.deferred("tasks")), (1, 0));

    let harness = Harness::start(Log::default().worker_with("tasks", async |task, _, _| match task.kind.as_str() {
        "broken" => Err(JobError::retryable("no printer")),
        _ => Ok(()),
    }));
    let (backend, log): (&MemoryBackend, &AttemptLog) = (&harness.backend, &harness.log);
    let id = enqueue_with(backend, &task("fine"), Options::default().correlation_id("c")).await.unwrap();
    store(backend, "broken").await;
    harness.wait_for("both jobs", || backend.dead_letters("tasks").len() + backend.acked("tasks").len() == 2).await;
    assert_eq!(log.attempts_of("broken"), [1, 2, 3]);
    assert_eq!((log.attempts_of_type::<Task>().len(), backend.attempts("tasks").len()), (4, 4));
    assert!(backend.dead_letters("tasks")[0].1.contains("no printer"));
    let done: &Envelope = &backend.acked("tasks")[0];
    assert_eq!((done.job_id, &*done.job_type, &*done.queue, done.attempt, done.deferrals), (id, "task", "tasks", 1, 0));
    assert_eq!((done.correlation_id.as_deref(), &*done.decode::<Task>().unwrap().kind), (Some("c"), "fine"));
    assert!(done.enqueued_at_ms > 0 && done.payload.get().contains("fine"));
}
