//! Jobs are enqueued and completed in the transactions of the application.

use crate::support::{Database, Log, Running, Task, log_job, wait_for};
use queen_jobs::testing::run_all;
use queen_jobs::{
    Attempt, AttemptResult, Context, Error, JobError, Options, Pool, State, Worker, enqueue, enqueue_with,
};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

#[tokio::test]
async fn jobs_of_rolled_back_transactions_do_not_exist() {
    let db = Database::new().await;
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    enqueue(&transaction, &Task { n: 1 }).await.unwrap();
    transaction.rollback().await.unwrap();
    let mut transaction = client.transaction().await.unwrap();
    let savepoint = transaction.transaction().await.unwrap();
    enqueue(&savepoint, &Task { n: 2 }).await.unwrap();
    savepoint.rollback().await.unwrap();
    enqueue(&transaction, &Task { n: 3 }).await.unwrap();
    transaction.commit().await.unwrap();

    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    wait_for("the job", async || log.len() > 0).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(3, 1)]);
}

/// Books the job, and completes it in the same transaction. Only the third attempt commits: the first rolls back, and
/// the second forgets to commit.
async fn book(
    job: Task,
    State(pool): State<Pool>,
    State(runs): State<Arc<AtomicU32>>,
    context: Context,
) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    let transaction = client.transaction().await?;
    assert!(context.first_time(&transaction).await?, "earlier attempts were rolled back");
    transaction.execute("INSERT INTO booking VALUES ($1)", &[&(job.n as i32)]).await?;
    context.complete(&transaction).await?;
    match runs.fetch_add(1, Relaxed) {
        0 => transaction.rollback().await?,
        1 => drop(transaction),
        _ => transaction.commit().await?,
    }
    Ok(())
}

#[tokio::test]
async fn a_job_runs_again_until_the_transaction_that_completes_it_commits() {
    let db = Database::new().await;
    db.session.run("CREATE TABLE booking (n int)").await;
    enqueue(&db.pool, &Task { n: 7 }).await.unwrap();
    let runs = Arc::new(AtomicU32::new(0));
    let worker = Worker::new().state(db.pool.clone()).state(runs.clone()).handle(book);
    let worker = Running::start(worker, db.pool.clone());
    wait_for("the booking", async || db.session.number("SELECT count(*) FROM booking").await > 0).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    worker.stop().await;
    assert_eq!(runs.load(Relaxed), 3);
    assert_eq!(db.session.one("SELECT string_agg(n::text, ' ') FROM booking").await, "7");
    assert_eq!(db.session.number("SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'").await, 0);
    assert_eq!(db.session.number("SELECT count(*) FROM queen.dlq()").await, 0);
}

/// The results of `complete`, by attempt.
type Results = Arc<Mutex<Vec<Result<(), Error>>>>;

async fn lose_lease(
    _: Task,
    State(pool): State<Pool>,
    State(results): State<Results>,
    context: Context,
) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    if results.lock().unwrap().is_empty() {
        client.batch_execute("UPDATE queen.delivery SET due_at = now(); UPDATE queen.ready SET due_at = now()").await?;
    }
    let transaction = client.transaction().await?;
    transaction.batch_execute("INSERT INTO booking VALUES (1)").await?;
    let result = context.complete(&transaction).await;
    let is_lost = result.is_err();
    results.lock().unwrap().push(result);
    if !is_lost {
        transaction.commit().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_job_cannot_be_completed_after_its_lease_has_ended() {
    let db = Database::new().await;
    db.session.run("CREATE TABLE booking (n int)").await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let results = Results::default();
    let worker = Worker::new().state(db.pool.clone()).state(results.clone()).handle(lose_lease);
    let worker = Running::start(worker, db.pool.clone());
    wait_for("the booking", async || db.session.number("SELECT count(*) FROM booking").await > 0).await;
    worker.stop().await;
    assert_eq!(db.session.number("SELECT count(*) FROM booking").await, 1);
    let results = results.lock().unwrap();
    assert!(matches!(results.as_slice(), [Err(Error::LeaseLost), Ok(())]), "{results:?}");
}

/// Fails once, and tries to complete the job in a transaction that does not see the job.
async fn complete_elsewhere(job: Task, State(pool): State<Pool>, context: Context) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    assert!(context.first_time(&client).await.is_err(), "as under a worker");
    let transaction = client.transaction().await?;
    assert!(context.first_time(&transaction).await?);
    context.complete(&transaction).await?;
    transaction.commit().await?;
    if job.n == 1 { Err(JobError::retryable("once")) } else { Ok(()) }
}

#[tokio::test]
async fn tests_can_run_jobs_in_a_transaction_that_they_roll_back() {
    let db = Database::new().await;
    let sqlx = crate::sqlx::pool(&db.url).await;
    let worker = || Worker::new().state(db.pool.clone()).handle(complete_elsewhere);
    let results = |attempts: Vec<Attempt>| attempts.iter().map(|one| (one.attempt, one.result)).collect::<Vec<_>>();
    // The second pass finds a queue that exists.
    for _ in 0..2 {
        let mut client = db.pool.get().await.unwrap();
        let transaction = client.transaction().await.unwrap();
        enqueue(&transaction, &Task { n: 1 }).await.unwrap();
        enqueue(&transaction, &Task { n: 2 }).await.unwrap();
        let attempts = results(run_all(&transaction, worker()).await.unwrap());
        assert_eq!(attempts, [(1, AttemptResult::Retried), (1, AttemptResult::Done)]);
        tokio::time::sleep(Duration::from_millis(5)).await;
        let attempts = results(run_all(&transaction, worker()).await.unwrap());
        assert_eq!(attempts, [(2, AttemptResult::Retried)], "only the job that has failed runs again");
        transaction.rollback().await.unwrap();

        let mut transaction = sqlx.begin().await.unwrap();
        enqueue(&mut *transaction, &Task { n: 2 }).await.unwrap();
        let attempts = results(run_all(&mut *transaction, worker()).await.unwrap());
        assert_eq!(attempts, [(1, AttemptResult::Done)]);
        transaction.rollback().await.unwrap();
        assert_eq!(db.session.number("SELECT count(*) FROM queen.messages('tasks')").await, 0);
        db.session.run("SELECT queen.configure('tasks', '{\"parallel\": \"all\"}')").await;
    }
}

#[tokio::test]
async fn jobs_past_their_deadline_become_dead_letters() {
    let db = Database::new().await;
    let log = Log::default();
    let worker = Worker::new().state(log.clone()).handle(log_job);
    queen_jobs::declare(db.pool.clone(), &worker).await.unwrap();
    for (n, seconds) in [(1, 0), (2, 60)] {
        let options = Options::default().key("ada").deadline(SystemTime::now() + Duration::from_secs(seconds));
        enqueue_with(&db.pool, &Task { n }, options).await.unwrap();
    }
    let worker = Running::start(worker, db.pool.clone());
    wait_for("the second job", async || log.len() == 1).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(2, 1)]);
    let dead = "SELECT string_agg(reason || ' ' || partition, ',') FROM queen.dlq('tasks')";
    assert_eq!(db.session.one(dead).await, "expired ada");
}

/// Completes all jobs but number 2 itself, and keeps the transaction open for longer than a lease. Number 2 takes as
/// long.
async fn slow(job: Task, State(pool): State<Pool>, State(log): State<Log>, context: Context) -> Result<(), JobError> {
    let pause = Duration::from_secs(if job.n == 0 { 0 } else { 4 });
    log.add(&job, &context);
    if job.n != 2 {
        let mut client = pool.get().await?;
        let transaction = client.transaction().await?;
        context.complete(&transaction).await?;
        tokio::time::sleep(pause).await;
        transaction.commit().await?;
    } else {
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

#[tokio::test]
async fn an_open_transaction_that_completes_a_job_does_not_end_other_leases() {
    let db = Database::new().await;
    let log = Log::default();
    enqueue(&db.pool, &Task { n: 0 }).await.unwrap();
    let worker = Worker::new().state(db.pool.clone()).state(log.clone()).lease(Duration::from_secs(2)).handle(slow);
    let stats = worker.stats();
    let worker = Running::start(worker, db.pool.clone());
    wait_for("the first job", async || stats.ended(AttemptResult::Done) == 1).await;
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for n in 1..=3 {
        enqueue(&transaction, &Task { n }).await.unwrap();
    }
    transaction.commit().await.unwrap();
    wait_for("the other jobs", async || stats.ended(AttemptResult::Done) == 4).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(0, 1), (1, 1), (2, 1), (3, 1)]);
    assert_eq!(db.session.number("SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'").await, 0);
}
