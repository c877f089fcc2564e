//! No handler keeps a job from being settled, or the worker from stopping.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{Cancelled, Context, Job, JobError, MemoryBackend, Retry, State, Worker, cancel, enqueue};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::panic::panic_any;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

#[derive(Serialize, Deserialize)]
struct Task(u32);

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::fixed(2, Duration::from_secs(1))
    }
}

struct PanicsInDrop;

impl Drop for PanicsInDrop {
    fn drop(&mut self) {
        panic!("in drop");
    }
}

async fn hang(_: Task) -> Result<(), JobError> {
    let _guard = PanicsInDrop;
    pending().await
}

/// Runs one job, and returns the reason of its dead letter.
async fn reason_of(worker: Worker) -> String {
    let h = Harness::start(worker);
    enqueue(&h.backend, &Task(1)).await.unwrap();
    h.wait_for("the dead letter", || !h.backend.dead_letters("tasks").is_empty()).await;
    h.backend.dead_letters("tasks").remove(0).1
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_drop_of_a_timed_out_handler_is_a_failed_attempt() {
    let reason = reason_of(Worker::new().handle(hang).timeout(Duration::from_secs(1))).await;
    assert_eq!(reason, "max attempts (2) exhausted after attempt 2: panic: in drop");
}

#[tokio::test(start_paused = true)]
async fn a_panic_whose_value_panics_in_its_drop_is_one_panic() {
    let worker = Worker::new()
        .handle(|_: Task| async { panic_any(PanicsInDrop) })
        .on_attempt(|_| panic_any(PanicsInDrop))
        .on_dead_letter(|_| async { panic_any(PanicsInDrop) });
    assert_eq!(reason_of(worker).await, "max attempts (2) exhausted after attempt 2: panic: without a text");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_panics_when_a_stop_drops_it_is_given_back() {
    let backend = MemoryBackend::new();
    enqueue(&backend, &Task(1)).await.unwrap();
    let run = || Worker::new().handle(hang).run_until(backend.clone(), sleep(Duration::from_secs(1)));
    run().await.unwrap();
    run().await.unwrap();
    let attempts: Vec<u32> = backend.attempts("tasks").iter().map(|job| job.attempt).collect();
    assert_eq!((attempts, backend.pending("tasks")), (vec![1, 1], 1));
}

#[tokio::test(start_paused = true)]
async fn the_largest_settings_mean_no_limit() {
    let backend = MemoryBackend::new();
    enqueue(&backend, &Task(1)).await.unwrap();
    let worker =
        Worker::new().grace(Duration::MAX).lease(Duration::MAX).concurrency(usize::MAX).handle(|_: Task| async {
            sleep(Duration::from_secs(3600)).await;
            Ok(())
        });
    worker.run_until(backend.clone(), sleep(Duration::from_secs(1))).await.unwrap();
    assert_eq!(backend.acked("tasks").len(), 1);
}

/// Lets handlers block their thread until the sender is dropped.
#[derive(Clone)]
struct Gate {
    entered: Arc<Semaphore>,
    opened: Arc<Mutex<mpsc::Receiver<()>>>,
}

fn gate() -> (mpsc::Sender<()>, Gate) {
    let (sender, receiver) = mpsc::channel();
    (sender, Gate { entered: Arc::new(Semaphore::new(0)), opened: Arc::new(Mutex::new(receiver)) })
}

async fn block(_: Task, State(gate): State<Gate>) -> Result<(), JobError> {
    gate.entered.add_permits(1);
    // Unlike a bare blocking call, this cannot keep the runtime's timers from firing.
    tokio::task::block_in_place(|| _ = gate.opened.lock().unwrap().recv());
    pending().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_that_blocks_its_thread_does_not_hold_up_a_stop() {
    let (backend, (_closed, gate)) = (MemoryBackend::new(), gate());
    enqueue(&backend, &Task(1)).await.unwrap();
    let worker = Worker::new().state(gate.clone()).grace(Duration::from_millis(10)).handle(block);
    let run = worker.run_until(backend.clone(), gate.entered.acquire());
    timeout(Duration::from_secs(20), run).await.expect("the end of the worker").unwrap();
    assert_eq!(backend.pending("tasks"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_handler_keeps_its_place_while_it_blocks_its_thread() {
    let (closed, gate) = gate();
    let h = Harness::start(Worker::new().state(gate.clone()).concurrency(1).lease(Duration::ZERO).handle(block));
    let first = enqueue(&h.backend, &Task(1)).await.unwrap();
    enqueue(&h.backend, &Task(2)).await.unwrap();
    drop(gate.entered.acquire().await);
    assert_eq!(cancel(&h.backend, Task::QUEUE, first).await.unwrap(), Cancelled::Running);
    // Three renewals.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(h.backend.attempts("tasks").len(), 1);
    drop(closed);
    h.wait_for("the second job", || h.backend.attempts("tasks").len() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_handler_that_cannot_be_dropped_is_told_to_stop() {
    async fn run(_: Task, State(told): State<Arc<Semaphore>>, context: Context) -> Result<(), JobError> {
        assert!(!context.is_cancelled());
        told.add_permits(1);
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(context.cancelled()));
        told.add_permits(usize::from(context.is_cancelled()));
        Ok(())
    }
    let told = Arc::new(Semaphore::new(0));
    let h = Harness::start(Worker::new().state(told.clone()).lease(Duration::ZERO).handle(run));
    let id = enqueue(&h.backend, &Task(1)).await.unwrap();
    h.wait_for("the start", || told.available_permits() == 1).await;
    cancel(&h.backend, Task::QUEUE, id).await.unwrap();
    h.wait_for("the handler", || told.available_permits() == 2).await;
}
