//! Leases, graceful stops, and killed workers.

use crate::support::{Database, Log, Process, Running, Task, log_job, wait_for};
use queen_jobs::{
    AttemptResult, Cancelled, Context, Job, JobError, Options, State, Worker, cancel, enqueue, enqueue_with,
};
use std::collections::HashSet;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::{Semaphore, mpsc};

async fn enqueue_many(db: &Database, jobs: std::ops::RangeInclusive<u32>) {
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for n in jobs {
        enqueue(&transaction, &Task { n }).await.unwrap();
    }
    transaction.commit().await.unwrap();
}

/// Counts the handlers that were dropped before they ended.
struct DropCounter(Arc<AtomicU32>);

impl Drop for DropCounter {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

#[tokio::test]
async fn the_handler_is_dropped_when_the_lease_is_lost() {
    let db = Database::new().await;
    let (log, dropped) = (Log::default(), Arc::new(AtomicU32::new(0)));
    let handler = |job: Task, State(log): State<Log>, State(dropped): State<Arc<AtomicU32>>, context: Context| async move {
        log.add(&job, &context);
        if log.len() == 1 {
            let _counter = DropCounter(dropped);
            std::future::pending::<()>().await;
        }
        Ok(())
    };
    enqueue_many(&db, 1..=1).await;
    let worker = Worker::new().state(log.clone()).state(dropped.clone()).lease(Duration::from_secs(3)).handle(handler);
    let worker = Running::start(worker, db.pool.clone());
    wait_for("the first attempt", async || log.len() == 1).await;
    db.session.run("UPDATE queen.delivery SET due_at = now(); UPDATE queen.ready SET due_at = now()").await;
    wait_for("the second attempt", async || log.len() == 2 && dropped.load(Relaxed) == 1).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1), (1, 1)], "a lost lease is no failed attempt");
}

#[tokio::test]
async fn a_job_runs_once_even_if_it_takes_ten_leases() {
    let db = Database::new().await;
    let log = Log::default();
    let handler = |job: Task, State(log): State<Log>, context: Context| async move {
        log.add(&job, &context);
        tokio::time::sleep(Duration::from_secs(30)).await;
        Ok(())
    };
    enqueue_many(&db, 1..=1).await;
    let worker = || Worker::new().state(log.clone()).lease(Duration::from_secs(3)).handle(handler);
    let workers = [Running::start(worker(), db.pool.clone()), Running::start(worker(), db.pool.clone())];
    let unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'";
    wait_for("the job", async || log.len() > 0 && db.session.number(unsettled).await == 0).await;
    for worker in workers {
        worker.stop().await;
    }
    assert_eq!(log.sorted(), [(1, 1)]);
}

#[tokio::test]
async fn a_stopped_worker_finishes_its_jobs_or_gives_them_back() {
    let db = Database::new().await;
    let (log, gate) = (Log::default(), Arc::new(Semaphore::new(0)));
    // Jobs 1 to 7 end when the worker stops, but only the first five without having seen that. The others would go on.
    type Signals = (Arc<Semaphore>, Arc<tokio::sync::Notify>);
    let handler = |job: Task, State(log): State<Log>, State((started, stopping)): State<Signals>, context: Context| async move {
        started.add_permits(1);
        match job.n {
            ..=5 => stopping.notified().await,
            _ => {
                context.cancelled().await;
                stopping.notify_waiters();
            }
        }
        if job.n > 7 {
            std::future::pending::<()>().await;
        }
        log.add(&job, &context);
        Ok(())
    };
    enqueue_many(&db, 1..=10).await;
    let grace = Duration::from_millis(500);
    let worker =
        Worker::new().state(log.clone()).state::<Signals>((gate.clone(), Arc::default())).grace(grace).handle(handler);
    let worker = Running::start(worker, db.pool.clone());
    drop(gate.acquire_many(10).await.unwrap());
    let stopped = Instant::now();
    worker.stop().await;
    assert!(stopped.elapsed() >= grace);
    assert_eq!(log.sorted(), (1..=7).map(|n| (n, 1)).collect::<Vec<_>>());

    let other = Log::default();
    let worker = Running::start(Worker::new().state(other.clone()).handle(log_job), db.pool.clone());
    wait_for("the other jobs", async || other.len() == 5).await;
    assert!(stopped.elapsed() < Duration::from_secs(30), "the other jobs did not wait for the end of their leases");
    worker.stop().await;
    assert_eq!(other.sorted(), [(6, 1), (7, 1), (8, 1), (9, 1), (10, 1)]);
}

/// Runs as a process of its own, which [`killed_workers_lose_no_job`] kills. Job 13 kills the process itself.
#[tokio::test]
#[ignore = "another test starts it"]
async fn worker_process() {
    let url = std::env::var("JOBS_DATABASE").expect("JOBS_DATABASE");
    let pool = crate::support::connect(&url).await;
    let handler = |job: Task, State(pool): State<queen_jobs::Pool>| async move {
        pool.get().await?.execute("INSERT INTO run VALUES ($1)", &[&(job.n as i32)]).await?;
        if job.n == 13 {
            std::process::abort();
        }
        if std::env::var("JOBS_HANG").is_ok() {
            std::future::pending::<()>().await;
        }
        Ok::<(), JobError>(())
    };
    let worker = Worker::new().state(pool.clone()).lease(Duration::from_secs(1)).concurrency(20).handle(handler);
    worker.run_until(pool, std::future::pending::<()>()).await.unwrap();
}

fn start_process(db: &Database, hang: bool) -> Process {
    let hang: &[_] = if hang { &[("JOBS_HANG", "1")] } else { &[] };
    Process::start("worker::worker_process", &[&[("JOBS_DATABASE", db.url.as_str())], hang].concat())
}

#[tokio::test]
async fn killed_workers_lose_no_job() {
    let db = Database::new().await;
    db.session.run("CREATE TABLE run (n int)").await;
    let runs = "SELECT count(*) FROM run";
    // Job 13 is not among the first 20 jobs.
    enqueue_many(&db, 101..=120).await;
    let process = start_process(&db, true);
    wait_for("20 running jobs", async || db.session.number(runs).await == 20).await;
    let mut other = start_process(&db, false);
    let sleeping = "SELECT count(*) FROM pg_stat_activity
                     WHERE datname = current_database() AND query LIKE 'CALL queen.wait_any%' AND state = 'active'";
    wait_for("the other worker", async || db.session.number(sleeping).await > 0).await;
    drop(process);
    let killed = Instant::now();
    wait_for("20 more runs", async || db.session.number(runs).await == 40).await;
    println!("all jobs ran again {:?} after the kill, with a lease of 1 second", killed.elapsed());
    // Usually, it takes at most a second longer than the lease.
    assert!(killed.elapsed() < Duration::from_secs(10), "{:?}", killed.elapsed());

    enqueue_many(&db, 1..=20).await;
    let unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'";
    let started = Instant::now();
    while db.session.number(unsettled).await > 0 {
        assert!(started.elapsed() < Duration::from_secs(120), "jobs are left");
        if other.0.try_wait().unwrap().is_some() {
            other = start_process(&db, false);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let dead = "SELECT string_agg(reason || ' ' || (payload -> 'payload' ->> 'n'), ',') FROM queen.dlq('tasks')";
    assert_eq!(db.session.one(dead).await, "max_deliveries 13");
    assert_eq!(db.session.number("SELECT count(DISTINCT n) FROM run").await, 40);
}

#[tokio::test]
async fn scheduled_jobs_start_on_time() {
    let db = Database::new().await;
    let (sender, mut started) = mpsc::unbounded_channel::<(u32, Instant)>();
    let handler = |job: Task, State(sender): State<mpsc::UnboundedSender<_>>| async move {
        Ok(sender.send((job.n, Instant::now()))?)
    };
    let _worker = Running::start(Worker::new().state(sender).handle(handler), db.pool.clone());
    let delay = Duration::from_secs(2);
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    enqueue_with(&transaction, &Task { n: 1 }, Options::default().after(delay)).await.unwrap();
    transaction.rollback().await.unwrap();
    let enqueued = Instant::now();
    enqueue_with(&db.pool, &Task { n: 2 }, Options::default().after(delay)).await.unwrap();
    let (n, time) = started.recv().await.unwrap();
    println!("started {:?} after the delay", time - enqueued - delay);
    assert_eq!(n, 2);
    assert!(time - enqueued >= delay);
    // Usually, it takes some milliseconds.
    assert!(time - enqueued < delay + Duration::from_secs(5));
}

/// Asks for a pause that is longer than the broker accepts.
async fn wait_as_long_as_possible(job: Task) -> Result<(), JobError> {
    Err(match job.n {
        1 => JobError::deferred(Duration::MAX, "busy"),
        _ => JobError::retry_after(Duration::MAX, "busy"),
    })
}

#[tokio::test]
async fn a_handler_can_choose_any_pause() {
    let db = Database::new().await;
    enqueue_many(&db, 1..=2).await;
    let worker = Worker::new().handle(wait_as_long_as_possible);
    let stats = worker.stats();
    let worker = Running::start(worker, db.pool.clone());
    let attempts = || stats.ended(AttemptResult::Deferred) + stats.ended(AttemptResult::Retried);
    let resting = "SELECT pending - processing FROM queen.queues WHERE queue = 'tasks'";
    wait_for("two resting jobs", async || attempts() == 2 && db.session.number(resting).await == 2).await;
    worker.stop().await;
    assert_eq!(attempts(), 2);
}

#[tokio::test]
async fn scheduled_jobs_can_be_replaced() {
    let db = Database::new().await;
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    let soon = || Options::default().after(Duration::from_secs(3)).unique_per_job("reminder");
    for n in 1..=3 {
        enqueue_with(&db.pool, &Task { n }, soon()).await.unwrap();
    }
    let at = Options::default().at(SystemTime::now() + Duration::from_secs(3));
    enqueue_with(&db.pool, &Task { n: 4 }, at.transaction_id("once")).await.unwrap();
    assert_eq!(log.len(), 0);
    wait_for("two jobs", async || log.len() == 2).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(3, 1), (4, 1)]);
}

#[tokio::test]
async fn a_unique_job_can_be_enqueued_again_when_it_is_done() {
    let db = Database::new().await;
    let unique =
        async |n| enqueue_with(&db.pool, &Task { n }, Options::default().unique_per_job("report")).await.unwrap();
    let first = unique(1).await;
    assert_eq!(unique(2).await, first);
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    let unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'";
    wait_for("the job", async || log.len() == 1 && db.session.number(unsettled).await == 0).await;
    assert_ne!(unique(3).await, first);
    wait_for("the next job", async || log.len() == 2).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1), (3, 1)]);
}

#[tokio::test]
async fn cancelled_jobs_do_not_run() {
    let db = Database::new().await;
    let (log, dropped) = (Log::default(), Arc::new(AtomicU32::new(0)));
    let handler = |job: Task, State(log): State<Log>, State(dropped): State<Arc<AtomicU32>>, context: Context| async move {
        log.add(&job, &context);
        match job.n {
            1 => Ok(()),
            2 => Err(JobError::retry_after(Duration::from_secs(3600), "again")),
            _ => {
                let _counter = DropCounter(dropped);
                std::future::pending().await
            }
        }
    };
    let worker = Worker::new().state(log.clone()).state(dropped.clone()).lease(Duration::from_secs(3)).handle(handler);
    queen_jobs::declare(db.pool.clone(), &worker).await.unwrap();
    let waiting = enqueue(&db.pool, &Task { n: 9 }).await.unwrap();
    let later = Options::default().after(Duration::from_secs(3600));
    let scheduled = enqueue_with(&db.pool, &Task { n: 9 }, later).await.unwrap();
    let cancel = async |id| cancel(&db.pool, Task::QUEUE, id).await.unwrap();
    assert_eq!(cancel(waiting).await, Cancelled::Waiting);
    assert_eq!(cancel(scheduled).await, Cancelled::Waiting);

    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let mut ids = Vec::new();
    for n in 1..=4 {
        ids.push(enqueue(&transaction, &Task { n }).await.unwrap());
    }
    transaction.commit().await.unwrap();
    let stats = worker.stats();
    let _worker = Running::start(worker, db.pool.clone());
    let unsettled = "SELECT pending * 10 + processing FROM queen.queues WHERE queue = 'tasks'";
    wait_for("all outcomes", async || stats.running() == 2 && db.session.number(unsettled).await == 12).await;
    let cancelled = [cancel(ids[0]).await, cancel(ids[1]).await, cancel(ids[2]).await];
    assert_eq!(cancelled, [Cancelled::Done, Cancelled::Waiting, Cancelled::Running]);
    // Only the fourth job still has a lease. Each renewal changes its end.
    let lease_end = async || db.session.one("SELECT due_at FROM queen.delivery").await;
    let ends = Mutex::new(HashSet::new());
    let is_dropped = async || {
        let end = lease_end().await;
        let is_dropped = dropped.load(Relaxed) == 1;
        if !is_dropped {
            ends.lock().unwrap().insert(end);
        }
        is_dropped
    };
    wait_for("the cancelled handler", is_dropped).await;
    assert!(ends.lock().unwrap().len() <= 2, "the next renewal drops the handler");
    for _ in 0..2 {
        let end = lease_end().await;
        wait_for("a renewal", async || lease_end().await != end).await;
    }
    assert_eq!(db.session.number("SELECT count(*) FROM queen.timers").await, 0);
    assert_eq!((stats.running(), db.session.number(unsettled).await), (1, 1), "the fourth job goes on");
    assert_eq!(log.sorted(), [(1, 1), (2, 1), (3, 1), (4, 1)]);
}
