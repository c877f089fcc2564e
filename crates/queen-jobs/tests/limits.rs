//! Priorities, rate limits, schedules and states of jobs in memory.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{
    Context, Job, JobError, JobState, MemoryBackend, Options, Priority, State, Worker, enqueue, enqueue_with, job_state,
};
use serde::{Deserialize, Serialize};
use std::future::{pending, ready};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct Task(u32);

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "tasks";
}

async fn run(_: Task) -> Result<(), JobError> {
    Ok(())
}

fn done(backend: &MemoryBackend, queue: &str) -> Vec<u32> {
    backend.acked(queue).iter().map(|job| job.payload.get().parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn urgent_jobs_run_first_and_low_ones_last() {
    let h = Harness::start(Worker::new().handle(run).concurrency(1));
    for (n, priority) in [Priority::Low, Priority::Normal, Priority::Urgent].repeat(2).into_iter().enumerate() {
        enqueue_with(&h.backend, &Task(n as u32), Options::default().priority(priority)).await.unwrap();
    }
    h.wait_for("the jobs", || h.backend.acked("tasks").len() == 6).await;
    assert_eq!(done(&h.backend, "tasks"), [2, 5, 1, 4, 0, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_spreads_the_jobs_of_its_queue_only() {
    let (begun, starts) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
    let log = starts.clone();
    let handler = move |job: Task| {
        log.lock().unwrap().push((job.0, begun.elapsed().as_secs()));
        ready(Ok::<_, JobError>(()))
    };
    let h = Harness::start(Worker::new().handle(handler).queue("limited").rate_limit("limited", 2, 10 * SECOND));
    for _ in 0..5 {
        enqueue_with(&h.backend, &Task(1), Options::default().queue("limited")).await.unwrap();
    }
    sleep(SECOND).await;
    enqueue(&h.backend, &Task(2)).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(*starts.lock().unwrap(), [(1, 0), (1, 0), (2, 1), (1, 10), (1, 10), (1, 20)]);
}

/// The worker sees the stop and the end of a job at once, and chooses at random which one it handles first.
#[tokio::test(start_paused = true)]
async fn a_worker_that_is_told_to_stop_takes_no_more_jobs() {
    for _ in 0..20 {
        let (backend, (stop, mut stopped)) = (MemoryBackend::new(), tokio::sync::mpsc::unbounded_channel());
        for n in 0..2 {
            enqueue(&backend, &Task(n)).await.unwrap();
        }
        let worker = Worker::new().handle(move |_: Task| ready(stop.send(()).map_err(JobError::from)));
        worker.concurrency(1).grace(Duration::ZERO).run_until(backend.clone(), stopped.recv()).await.unwrap();
        assert_eq!(backend.attempts("tasks").len(), 1);
    }
}

#[tokio::test]
async fn mistakes_in_rate_limits_are_refused() {
    for (queue, period, text) in
        [("tasks", Duration::ZERO, "not 0ns"), ("tasks", SECOND * 3 / 2, "not 1.5s"), ("typo", SECOND, "`typo`")]
    {
        let worker = Worker::new().handle(run).rate_limit(queue, 1, period);
        let error = worker.run_until(MemoryBackend::new(), ready(())).await.unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_run_has_a_new_payload_and_a_schedule_without_workers_ends() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let backend = MemoryBackend::new();
    let worker = Worker::new().handle(run).cron("count", "*/10 * * * *", || Task(CALLS.fetch_add(1, Relaxed)));
    let three_runs = async {
        while backend.acked("tasks").len() < 3 {
            sleep(SECOND).await;
        }
        sleep(5 * SECOND).await;
    };
    worker.run_until(backend.clone(), three_runs).await.unwrap();
    Worker::new().handle(run).run_until(backend.clone(), sleep(7200 * SECOND)).await.unwrap();
    assert_eq!(done(&backend, "tasks"), [0, 1, 2, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_job_has_each_state() {
    let handler = async |job: Task, State(backend): State<MemoryBackend>, context: Context| {
        assert_eq!(job_state(&backend, "tasks", context.job_id()).await?, JobState::Running);
        match job.0 {
            0 => Ok(()),
            1 => Err(JobError::fatal("no")),
            _ => Err(JobError::retry_after(3600 * SECOND, "later")),
        }
    };
    let (backend, mut ids) = (MemoryBackend::new(), Vec::new());
    for n in 0..4 {
        ids.push(enqueue_with(&backend, &Task(n), Options::default().after(n.pow(4) * SECOND)).await.unwrap());
    }
    tokio::spawn(Worker::new().state(backend.clone()).handle(handler).run_until(backend.clone(), pending::<()>()));
    sleep(60 * SECOND).await;
    for (id, state) in ids.into_iter().zip([JobState::Done, JobState::Dead, JobState::Waiting, JobState::Scheduled]) {
        assert_eq!(job_state(&backend, "tasks", id).await.unwrap(), state);
        assert_eq!(job_state(&backend, "other", id).await.unwrap(), JobState::Unknown);
    }
}
