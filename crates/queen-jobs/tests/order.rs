//! The order in which jobs start: among queues, and within a key.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{Context, Job, JobError, Options, State, Worker, enqueue_with};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::sleep;

macro_rules! job {
    ($job:ident, $name:literal) => {
        #[derive(Serialize, Deserialize)]
        struct $job(u32);

        impl Job for $job {
            const NAME: &'static str = $name;
            const QUEUE: &'static str = $name;
        }
    };
}

job!(A, "a");
job!(M, "m");
job!(Z, "z");

async fn work<J: Job>(_: J) -> Result<(), JobError> {
    sleep(Duration::from_millis(10)).await;
    Ok(())
}

/// Runs jobs in the queues `a` and `z`, while `m` is empty. Returns the queue of each job, in the order of their ends.
async fn run(worker: Worker, in_a: u32, in_z: u32) -> Vec<String> {
    let queues = Arc::new(Mutex::new(Vec::new()));
    let log = queues.clone();
    let worker = worker.on_attempt(move |attempt| log.lock().unwrap().push(attempt.queue.clone()));
    let h = Harness::start(worker.handle(work::<A>).handle(work::<M>).handle(work::<Z>));
    for (queue, jobs) in [("a", in_a), ("z", in_z)] {
        for n in 0..jobs {
            h.backend.publish_raw(queue, &format!(r#"{{"job_type": "{queue}", "payload": {n}}}"#)).unwrap();
        }
    }
    h.wait_for("all jobs", || queues.lock().unwrap().len() == (in_a + in_z) as usize).await;
    queues.lock().unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn a_job_does_not_wait_for_the_backlog_of_another_queue() {
    let position = run(Worker::new(), 2000, 1).await.iter().position(|queue| queue == "z").unwrap();
    assert!(position < 50, "{position}");
}

#[tokio::test(start_paused = true)]
async fn a_ranked_queue_comes_first() {
    assert_eq!(run(Worker::new().queue("a"), 2000, 1).await[2000], "z");
}

#[tokio::test(start_paused = true)]
async fn busy_queues_get_equal_shares() {
    let queues = run(Worker::new().concurrency(1), 50, 50).await;
    assert!(queues.chunks(2).all(|pair| pair == ["a", "z"]), "{queues:?}");
}

#[tokio::test(start_paused = true)]
async fn an_ordered_worker_keeps_the_order_of_each_key() {
    type Log = Arc<Mutex<Vec<u32>>>;
    async fn fail_first(job: A, State(log): State<Log>, context: Context) -> Result<(), JobError> {
        log.lock().unwrap().push(job.0);
        if (job.0, context.attempt()) == (1, 1) { Err(JobError::retryable("once")) } else { Ok(()) }
    }
    let log = Log::default();
    let h = Harness::start(Worker::new().ordered().state(log.clone()).handle(fail_first));
    for (n, key) in [(1, "ada"), (2, "ada"), (3, "bob")] {
        enqueue_with(&h.backend, &A(n), Options::default().key(key)).await.unwrap();
    }
    h.wait_for("all jobs", || h.backend.acked("a").len() == 3).await;
    assert_eq!(*log.lock().unwrap(), [1, 3, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn jobs_are_unique_only_among_those_with_the_same_key() {
    for options in [Options::default(), Options::default().after(Duration::from_secs(1))] {
        let h = Harness::start(Worker::new().handle(work::<A>));
        for key in ["ada", "bob", "ada"] {
            enqueue_with(&h.backend, &A(1), options.clone().key(key).unique_per_job("sync")).await.unwrap();
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(h.backend.acked("a").len(), 2, "{options:?}");
    }
}
