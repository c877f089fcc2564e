//! A handler that stops before the end of its work does not complete its job.

#![allow(clippy::unwrap_used)]

use queen_jobs::AttemptResult::{self, Deferred, Done, Dropped, Retried};
use queen_jobs::{Context, Job, JobError, KeepResult, MemoryBackend, Subscriber, Worker, enqueue, hooks, publish};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::sync::mpsc::channel;
use std::time::Duration;
use tokio::time::sleep;

const QUEUE: &str = "exports";
const SECOND: Duration = Duration::from_secs(1);

/// Says how the handler ends.
#[derive(Serialize, Deserialize)]
struct Export(String);

impl Job for Export {
    const NAME: &'static str = "export";
    const QUEUE: &'static str = QUEUE;
}

impl KeepResult for Export {
    type Output = u32;
}

/// Stops the worker after a second, and returns the results of its attempts.
async fn stop_soon(worker: Worker, backend: &MemoryBackend) -> Vec<AttemptResult> {
    let (sender, results) = channel();
    let worker = worker.on_attempt(move |attempt| sender.send(attempt.result).unwrap());
    worker.run_until(backend.clone(), sleep(SECOND)).await.unwrap();
    results.try_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_has_seen_the_shutdown_and_returns_is_given_back() {
    hooks::around_attempt(|context, handler| async move {
        match context.headers().get("hook").and_then(|hook| hook.as_str()) {
            Some("leaves") => tokio::select! { result = handler => result, () = context.cancelled() => Ok(()) },
            Some(_) => handler.await.inspect(|()| assert!(context.is_cancelled())),
            None => handler.await,
        }
    });
    for (end, hook, result, is_done) in [
        ("asks", None, Dropped, false),
        ("awaits", None, Dropped, false),
        ("asks in a thread", None, Dropped, false),
        ("defers", None, Deferred, false),
        ("completes", None, Done, true),
        ("never asks", None, Done, true),
        ("never asks", Some("leaves"), Dropped, false),
        ("never asks", Some("asks afterwards"), Done, true),
    ] {
        let backend = MemoryBackend::new();
        let options = queen_jobs::Options::default().header("hook", hook);
        let id = queen_jobs::enqueue_with(&backend, &Export(end.to_owned()), options).await.unwrap();
        let export = async |Export(end), context: Context, backend: queen_jobs::State<MemoryBackend>| {
            assert!(!context.is_cancelled());
            sleep(2 * SECOND).await;
            match end.as_str() {
                "never asks" => {}
                "awaits" => context.cancelled().await,
                "asks in a thread" => assert!(tokio::task::spawn_blocking(move || context.is_cancelled()).await?),
                "defers" if context.is_cancelled() => return Err(JobError::deferred(Duration::ZERO, "stopped")),
                "completes" if context.is_cancelled() => context.complete_with(&backend.0, &4).await?,
                _ => assert!(context.is_cancelled()),
            }
            Ok(4)
        };
        let worker = Worker::new().state(backend.clone()).handle_with_result(export);
        assert_eq!(stop_soon(worker, &backend).await, [result], "{end}, {hook:?}");
        assert_eq!(Export::result_of(id).read(&backend).await.unwrap().value, is_done.then_some(4), "{end}");
        stop_soon(Worker::new().handle(async |_: Export| Ok(())), &backend).await;
        let attempts: Vec<_> = backend.attempts(QUEUE).iter().map(|job| job.attempt).collect();
        assert_eq!(attempts, vec![1; if is_done { 1 } else { 2 }], "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_stops_early_comes_again_whole() {
    let backend = MemoryBackend::new();
    for n in 0..3 {
        publish(&backend, QUEUE, &n, "k").await.unwrap();
    }
    let (sender, batches) = channel();
    for expected in [Dropped, Done] {
        let sender = sender.clone();
        let handler = move |events: Vec<u8>, context: Context| {
            sender.send(events).unwrap();
            async move {
                if expected == Dropped {
                    context.cancelled().await;
                }
                Ok(())
            }
        };
        let worker = Subscriber::new(QUEUE, "g").on_batch("*", 10, handler).worker();
        assert_eq!(stop_soon(worker, &backend).await, [expected]);
        assert_eq!(batches.try_recv().unwrap().len(), 3);
    }
}

#[tokio::test]
async fn an_attempt_whose_time_is_over_fails_however_it_ends() {
    const LIMIT: Duration = Duration::from_millis(5);
    hooks::around_attempt(|context, handler| async move {
        let result = handler.await;
        if context.correlation_id() == Some("is excused") { Ok(()) } else { result }
    });
    let block = async |Export(end), context: Context| {
        std::thread::sleep(2 * LIMIT);
        match end.as_str() {
            "returns" => Ok(()),
            "obeys" if context.is_cancelled() => Ok(()),
            "defers" if context.is_cancelled() => Err(JobError::deferred(Duration::ZERO, "stopped")),
            "is excused" => pending().await,
            _ => {
                context.progress("was not told").await?;
                Ok(())
            }
        }
    };
    for end in ["returns", "obeys", "defers", "is excused"] {
        let backend = MemoryBackend::new();
        let options = queen_jobs::Options::default().correlation_id(end);
        let id = queen_jobs::enqueue_with(&backend, &Export(end.to_owned()), options).await.unwrap();
        let (sender, mut attempts) = tokio::sync::mpsc::unbounded_channel();
        let worker = Worker::new().timeout(LIMIT).handle(block).on_attempt(move |one| _ = sender.send(one.clone()));
        let mut first = None;
        worker.run_until(backend.clone(), async { first = attempts.recv().await }).await.unwrap();
        let first = first.unwrap();
        assert_eq!(
            (first.result, first.error.as_deref()),
            (Retried, Some("the attempt took longer than 5ms")),
            "{end}"
        );
        assert!(Export::result_of(id).read(&backend).await.unwrap().progress.is_none(), "{end}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_handler_that_stops_early_is_not_reported_as_done() {
    let backend = MemoryBackend::new();
    enqueue(&backend, &Export(String::new())).await.unwrap();
    let block = async |_: Export, context: Context, backend: queen_jobs::State<MemoryBackend>| {
        queen_jobs::cancel(&backend.0, QUEUE, context.job_id()).await?;
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(context.cancelled()));
        Ok(())
    };
    let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
    let worker = Worker::new()
        .lease(SECOND)
        .state(backend.clone())
        .handle(block)
        .on_attempt(move |one| _ = sender.send(one.result));
    let mut result = None;
    worker.run_until(backend, async { result = results.recv().await }).await.unwrap();
    assert_eq!(result, Some(Dropped));
}
