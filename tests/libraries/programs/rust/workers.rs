use crate::support::{Db, HOUR, Log, Task, task, until};
use queen_jobs::queuey::QueenBackend;
use queen_jobs::{
    Attempt, AttemptResult, BoxError, Cancelled, Context, DeadLetter, Error, JobError, JobState, Options,
};
use queen_jobs::{Job, Pool, StartAt, State, Stats, Worker, cancel, declare, job_state};
use std::sync::Arc;
use std::time::Duration;

pub async fn check(db: &Db) {
    the_result_of_a_handler_decides_what_becomes_of_its_job(db).await;
    an_attempt_has_a_time_limit(db).await;
    a_job_completes_in_the_transaction_of_its_change(db).await;
    a_cancelled_job_cannot_complete(db).await;
    each_group_gets_the_jobs_of_a_key_in_order(db).await;
    a_stop_gives_a_job_back_after_the_grace_time(db).await;
    unknown_jobs_can_wait(db).await;
    a_watched_worker_runs_until_its_queue_is_empty(db).await;
    a_worker_declares_its_queues_and_schedules(db).await;
    queuey_enqueues_for_a_worker(db).await;
}

async fn act(task: Task, context: Context, log: Log) -> Result<(), JobError> {
    log.add(format!("{} {}+{}", task.kind, context.attempt(), context.deferrals()));
    match task.kind.as_str() {
        "fatal" => Err(JobError::Fatal(BoxError::from("no such mailbox"))),
        "broken" => Err(std::io::Error::other("broken"))?,
        "flaky" if context.attempt() == 1 => Err(JobError::retry_after(Duration::ZERO, "busy")),
        "deferred" if context.deferrals() == 0 => Err(JobError::deferred(Duration::ZERO, "wait")),
        _ => Ok(()),
    }
}

async fn the_result_of_a_handler_decides_what_becomes_of_its_job(db: &Db) {
    for kind in ["done", "fatal", "broken", "flaky", "deferred"] {
        db.enqueue("outcomes", kind, Options::default()).await;
    }
    for message in [r#"{"job_type": "unknown", "payload": {}}"#, r#"{"job_type": "task", "payload": {}}"#, "[]"] {
        db.column(&format!("SELECT queen.push('outcomes', '{message}')::text")).await;
    }
    let (log, dead, retried) = (Log::default(), Log::default(), Log::default());
    let (on_dead, on_retry) = (dead.clone(), retried.clone());
    let worker = log.worker_with("outcomes", act).on_dead_letter(move |letter: DeadLetter| {
        on_dead.add(format!("{} {}", letter.job.job_type, letter.reason));
        async {}
    });
    let worker = worker.on_attempt(move |a: &Attempt| {
        if a.result == AttemptResult::Retried && a.error.is_some() && a.duration + a.waited < HOUR {
            on_retry.add(format!("{} {} {}", a.queue, a.job_type, a.attempt));
        }
    });
    let stats: Stats = worker.stats();
    db.run_all(worker.unknown_jobs_wait(Duration::ZERO), "outcomes").await;
    let runs = "broken 1+0,broken 2+0,broken 3+0,deferred 1+0,deferred 1+1,done 1+0,fatal 1+0,flaky 1+0,flaky 2+0";
    assert_eq!(log.sorted().join(","), runs);
    assert_eq!(retried.sorted(), ["outcomes task 1", "outcomes task 1", "outcomes task 2"]);
    assert_eq!([stats.running(), stats.ended(AttemptResult::Done), stats.ended(AttemptResult::Deferred)], [0, 3, 1]);
    let codes = ["decode_error", "fatal", "malformed_envelope", "no_handler", "retries_exhausted"];
    assert_eq!(db.dead_letters("outcomes").await, codes);
    assert!(dead.entries().iter().any(|entry| entry.starts_with("task ") && entry.contains("no such mailbox")));
    assert_eq!(db.column("SELECT count(*)::text FROM queen.messages('outcomes.dead')").await, ["5"]);
    assert_eq!(db.options("outcomes", "completedRetentionSeconds maxDeliveries").await, ["604800", "20"]);
}

async fn an_attempt_has_a_time_limit(db: &Db) {
    db.enqueue("timeout", "hang", Options::default()).await;
    let worker = Log::default().worker_with("timeout", |_, _, _| std::future::pending());
    db.run_all(worker.timeout(Duration::from_millis(10)), "timeout").await;
    assert_eq!(db.dead_letters("timeout").await, ["retries_exhausted"]);
}

async fn book(_: Task, State(pool): State<Pool>, context: Context) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    let transaction = client.transaction().await?;
    if context.first_time(&transaction).await? {
        transaction.execute("INSERT INTO ledger VALUES ($1)", &[&context.attempt().to_string()]).await?;
    }
    if context.attempt() == 1 {
        return Err(JobError::retryable("rolled back"));
    }
    context.note([100]).await?;
    context.complete(&transaction).await?;
    Ok(transaction.commit().await?)
}

async fn a_job_completes_in_the_transaction_of_its_change(db: &Db) {
    db.column("CREATE TABLE ledger (attempt text)").await;
    db.enqueue("ledger", "book", Options::default()).await;
    db.run_all(Worker::default().queue("ledger").state(db.pool.clone()).handle(book), "ledger").await;
    assert_eq!(db.column("SELECT attempt FROM ledger").await, ["2"]);
    let notes = "SELECT t.data::text FROM queen.messages('ledger') m, queen.traces(m.partition_id, m.transaction_id) t";
    assert_eq!(db.column(notes).await, ["[100]"]);
}

async fn late(_: Task, State(pool): State<Pool>, State(log): State<Log>, context: Context) -> Result<(), JobError> {
    log.add(job_state(&pool, "lost", context.job_id()).await? == JobState::Running);
    log.add(cancel(&pool, "lost", context.job_id()).await? == Cancelled::Running);
    log.add(matches!(context.complete(&pool).await, Err(Error::LeaseLost)));
    Ok(())
}

async fn a_cancelled_job_cannot_complete(db: &Db) {
    db.enqueue("lost", "late", Options::default()).await;
    let log = Log::default();
    db.run_all(Worker::new().queue("lost").lease(HOUR).state(db.pool.clone()).state(log.clone()).handle(late), "lost")
        .await;
    assert_eq!(log.entries(), ["true"; 3]);
}

/// Has a queue of its own, because a new group would also get the earlier jobs in that of `Task`.
#[derive(serde::Serialize, serde::Deserialize)]
struct Step(Task);

impl Job for Step {
    const NAME: &'static str = Task::NAME;
    const QUEUE: &'static str = "ordered";
}

async fn each_group_gets_the_jobs_of_a_key_in_order(db: &Db) {
    for kind in ["flaky", "second", "third"] {
        db.enqueue("ordered", kind, Options::default().key("customer")).await;
    }
    for group in ["billing", "mail"] {
        let log = Log::default();
        let handler = async |Step(task): Step, context: Context, State(log): State<Log>| act(task, context, log).await;
        let worker = Worker::new().state(log.clone()).handle(handler).group(group).ordered().start(StartAt::Oldest);
        db.run(worker, Box::pin(until(async || log.entries().len() >= 4))).await;
        assert_eq!(log.entries(), ["flaky 1+0", "flaky 2+0", "second 1+0", "third 1+0"]);
    }
}

async fn a_stop_gives_a_job_back_after_the_grace_time(db: &Db) {
    db.enqueue("stop", "slow", Options::default()).await;
    let log = Log::default();
    let worker = log.worker_with("stop", async |_, context, log| {
        log.add("started");
        context.cancelled().await;
        std::future::pending().await
    });
    let stats = worker.stats();
    db.run(worker.grace(Duration::from_millis(10)), Box::pin(until(async || !log.entries().is_empty()))).await;
    until(async || stats.ended(AttemptResult::Dropped) == 1).await;
    db.run_all(log.worker_with("stop", act), "stop").await;
    assert_eq!(log.entries(), ["started", "slow 1+0"]);
}

async fn unknown_jobs_can_wait(db: &Db) {
    let push = r#"SELECT message_id::text FROM queen.push('new', '{"job_type": "unknown", "payload": {}}')"#;
    let unknown = db.column(push).await[0].parse().unwrap();
    db.enqueue("new", "known", Options::default()).await;
    let log = Log::default();
    let worker = log.worker("new").unknown_jobs_wait(HOUR).concurrency(1);
    db.run(worker, Box::pin(until(async || !log.entries().is_empty()))).await;
    assert_eq!(job_state(&db.pool, "new", unknown).await.unwrap(), JobState::Waiting);
}

async fn a_watched_worker_runs_until_its_queue_is_empty(db: &Db) {
    let log = Log::default();
    let (around, after) = (log.clone(), log.clone());
    queen_jobs::hooks::before_enqueue(|job| {
        if job.queue == "watched" {
            job.headers.insert("from".into(), job.job_type.into());
        }
        Ok(())
    });
    queen_jobs::hooks::around_attempt(move |context, next| {
        context.headers().get("from").into_iter().for_each(|from| around.add(from));
        next
    });
    queen_jobs::hooks::after_attempt(move |context, attempt| {
        after.add(format!("{} {} {:?}", context.queue(), context.job_type(), attempt.result));
    });
    for kind in ["first", "second"] {
        db.enqueue("watched", kind, Options::default().unique_per_job("7")).await;
    }
    let file = std::env::temp_dir().join(format!("queen-health-{}", std::process::id()));
    let worker = log.worker("watched").health_file(&file).until_empty();
    worker.run_until(db.pool.clone(), std::future::pending::<()>()).await.unwrap();
    assert_eq!(log.entries(), ["\"task\"", "first", "watched task Done"]);
    assert!(!file.exists());
}

async fn a_worker_declares_its_queues_and_schedules(db: &Db) {
    let log = Log::default();
    let worker = Worker::new().queue("declared").rate_limit("declared", 14, Duration::from_secs(60));
    declare(db.pool.clone(), &worker.keep_finished(HOUR).dead_suffix("-dlq")).await.unwrap();
    let names = "rateLimit ratePeriodSeconds completedRetentionSeconds deadLetterTo";
    assert_eq!(db.options("declared", names).await, ["14", "60", "3600", "declared-dlq"]);
    declare(db.pool.clone(), &Worker::new().queue("declared").declare_dead_letter_queues(false)).await.unwrap();
    assert_eq!(db.options("declared", "deadLetterTo").await, [""]);

    let worker = log.worker("tasks").cron("report", "0 0 29 2 * Europe/Berlin", || task("scheduled"));
    let run = "SELECT queen.run_schedule(queue, name)::text FROM queen.schedules WHERE time_zone = 'Europe/Berlin'";
    let stop = async {
        until(async || !db.column(run).await.is_empty()).await;
        db.settled("tasks").await;
    };
    db.run(worker, Box::pin(stop)).await;
    assert_eq!(log.entries(), ["scheduled"]);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, queuey::Queues)]
#[queues(prefix = "app")]
enum AppQueues {
    Emails,
}

#[derive(serde::Serialize, serde::Deserialize, queuey::Job)]
#[job(queue = AppQueues::Emails, name = "task")]
struct Email {
    kind: String,
}

async fn queuey_enqueues_for_a_worker(db: &Db) {
    let backend = Arc::new(QueenBackend::new(db.pool.clone()));
    let producer = queuey::Producer::<AppQueues, _>::new(backend).await.unwrap();
    producer.enqueue(&Email { kind: "email".into() }).await.unwrap();
    let log = Log::default();
    db.run_all(log.worker("app.emails"), "app.emails").await;
    assert_eq!(log.entries(), ["email"]);
}
