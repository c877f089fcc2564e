//! Rules of the worker that need no database.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{
    AttemptResult, Cancelled, Context, Error, Job, JobError, MemoryBackend, Options, State, Worker, cancel, enqueue,
    enqueue_with,
};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

#[derive(Serialize, Deserialize)]
struct Greet {
    name: String,
}

impl Job for Greet {
    const NAME: &'static str = "greet";
    const QUEUE: &'static str = "greetings";
}

#[derive(Serialize, Deserialize)]
struct Other {}

impl Job for Other {
    const NAME: &'static str = "other";
    const QUEUE: &'static str = "greetings";
}

async fn greet(_: Greet) -> Result<(), JobError> {
    Ok(())
}

async fn other(_: Other) -> Result<(), JobError> {
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_worker_checks_whether_to_stop_before_it_takes_its_first_job() {
    let backend = MemoryBackend::new();
    enqueue(&backend, &Greet { name: "Ada".into() }).await.unwrap();
    Worker::new().handle(greet).run_until(backend.clone(), async {}).await.unwrap();
    assert!(backend.acked("greetings").is_empty());
}

#[tokio::test(start_paused = true)]
async fn jobs_of_unknown_types_wait_for_a_new_worker() {
    let backend = MemoryBackend::new();
    enqueue(&backend, &Greet { name: "Ada".into() }).await.unwrap();
    let old = Worker::new().handle(other).unknown_jobs_wait(Duration::from_secs(600));
    let old = tokio::spawn(old.run_until(backend.clone(), pending::<()>()));
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(backend.dead_letters("greetings").is_empty());
    old.abort();
    let new = tokio::spawn(Worker::new().handle(greet).run_until(backend.clone(), pending::<()>()));
    tokio::time::sleep(Duration::from_secs(60)).await;
    new.abort();
    assert_eq!(backend.acked("greetings")[0].attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn jobs_of_unknown_types_do_not_wait_longer() {
    let h = Harness::start(Worker::new().handle(other).unknown_jobs_wait(Duration::from_secs(600)));
    let started = tokio::time::Instant::now();
    enqueue(&h.backend, &Greet { name: "Ada".into() }).await.unwrap();
    h.wait_for("the dead letter", || !h.backend.dead_letters("greetings").is_empty()).await;
    assert_eq!(h.backend.dead_letters("greetings")[0].1, "no handler for job type `greet`");
    assert!((600..605).contains(&started.elapsed().as_secs()));
}

#[tokio::test]
async fn mistakes_in_the_configuration_are_errors() {
    async fn with_state(_: Greet, _: State<u8>) -> Result<(), JobError> {
        Ok(())
    }
    let problem = async |worker: Worker| match worker.run_until(MemoryBackend::new(), async {}).await {
        Err(Error::Configuration(problem)) => problem,
        result => panic!("{result:?}"),
    };
    assert_eq!(problem(Worker::new().handle(greet).handle(greet)).await, "two handlers for the job type `greet`");
    let expected = "the handler for `greet` needs the state u8; add it with Worker::state";
    assert_eq!(problem(Worker::new().handle(with_state)).await, expected);
    assert!(problem(Worker::new()).await.contains("no handler"));
    for schedule in ["", "* * * *", "0 0 31 2 *", "0 3 * * * Europe/Belin"] {
        let worker = Worker::new().handle(greet).cron("hello", schedule, || Greet { name: "Ada".into() });
        let error = worker.run_until(MemoryBackend::new(), std::future::pending::<()>()).await.unwrap_err();
        assert!(error.to_string().starts_with("the schedule `hello` is refused: "), "{schedule}: {error}");
    }
}

#[tokio::test]
async fn a_handler_can_be_called_by_itself() {
    async fn last_chance(_: Greet, context: Context) -> Result<(), JobError> {
        assert!(context.first_time(&MemoryBackend::new()).await?);
        context.complete(&MemoryBackend::new()).await?;
        if context.is_last_attempt() { Err(JobError::fatal("too late")) } else { Ok(()) }
    }
    let job = || Greet { name: "Ada".into() };
    assert!(last_chance(job(), Context::for_test::<Greet>(12)).await.is_ok());
    assert!(matches!(last_chance(job(), Context::for_test::<Greet>(13)).await, Err(JobError::Fatal(_))));
}

#[tokio::test(start_paused = true)]
async fn a_handler_can_go_on_after_it_has_completed_its_job() {
    async fn go_on(_: Greet, State(backend): State<MemoryBackend>, context: Context) -> Result<(), JobError> {
        context.complete(&backend).await?;
        tokio::time::sleep(Duration::from_secs(300)).await;
        Ok(())
    }
    let backend = MemoryBackend::new();
    enqueue(&backend, &Greet { name: "Ada".into() }).await.unwrap();
    let worker = Worker::new().state(backend.clone()).handle(go_on).lease(Duration::from_secs(60));
    let stats = worker.stats();
    worker.run_until(backend, tokio::time::sleep(Duration::from_secs(600))).await.unwrap();
    assert_eq!([AttemptResult::Done, AttemptResult::Dropped].map(|result| stats.ended(result)), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn each_attempt_is_reported() {
    async fn fail_once(_: Greet, context: Context) -> Result<(), JobError> {
        tokio::time::sleep(Duration::from_secs(7)).await;
        if context.attempt() == 1 { Err(JobError::retry_after(Duration::from_secs(60), "once")) } else { Ok(()) }
    }
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let log = attempts.clone();
    let worker = Worker::new().handle(fail_once).on_attempt(move |attempt| {
        assert_eq!(attempt.duration.as_secs(), 7);
        log.lock().unwrap().push((attempt.attempt, attempt.result, attempt.waited.as_secs()));
    });
    let h = Harness::start(worker);
    enqueue(&h.backend, &Greet { name: "Ada".into() }).await.unwrap();
    h.wait_for("the job", || h.backend.acked("greetings").len() == 1).await;
    assert_eq!(*attempts.lock().unwrap(), [(1, AttemptResult::Retried, 0), (2, AttemptResult::Done, 67)]);
}

#[tokio::test(start_paused = true)]
async fn a_worker_counts_its_attempts() {
    async fn run(job: Greet) -> Result<(), JobError> {
        match job.name.as_str() {
            "Ada" => Ok(()),
            "fatal" => Err(JobError::fatal("no")),
            _ => pending().await,
        }
    }
    let errors = Arc::new(Mutex::new(Vec::new()));
    let log = errors.clone();
    let worker = Worker::new().handle(run).grace(Duration::from_secs(1)).on_attempt(move |attempt| {
        log.lock().unwrap().push(attempt.error.clone());
        panic!("a failing function does not affect the job");
    });
    let (stats, backend) = (worker.stats(), MemoryBackend::new());
    for name in ["Ada", "Ada", "fatal", "hang"] {
        enqueue(&backend, &Greet { name: name.into() }).await.unwrap();
    }
    worker.run_until(backend.clone(), tokio::time::sleep(Duration::from_secs(5))).await.unwrap();
    let ended = [AttemptResult::Done, AttemptResult::Retried, AttemptResult::Dead, AttemptResult::Dropped];
    assert_eq!(ended.map(|result| stats.ended(result)), [2, 0, 1, 1]);
    assert_eq!(stats.running(), 0);
    assert_eq!(*errors.lock().unwrap(), [None, None, Some("fatal error: no".to_owned()), None]);
    assert_eq!((backend.acked("greetings").len(), backend.pending("greetings")), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_handler_can_choose_any_pause() {
    async fn wait(job: Greet) -> Result<(), JobError> {
        Err(match job.name.as_str() {
            "deferred" => JobError::deferred(Duration::MAX, "busy"),
            _ => JobError::retry_after(Duration::MAX, "busy"),
        })
    }
    let h = Harness::start(Worker::new().handle(wait));
    for name in ["deferred", "retried"] {
        let id = enqueue(&h.backend, &Greet { name: name.into() }).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(cancel(&h.backend, Greet::QUEUE, id).await.unwrap(), Cancelled::Waiting, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_past_their_deadline_do_not_run() {
    let h = Harness::start(Worker::new().handle(greet));
    let after = |delay| Options::default().after(Duration::from_secs(delay));
    let deadline = SystemTime::now() + Duration::from_secs(60);
    for delay in [30, 90] {
        enqueue_with(&h.backend, &Greet { name: "Ada".into() }, after(delay).deadline(deadline)).await.unwrap();
    }
    h.wait_for("the dead letter", || h.backend.dead_letters("greetings").len() == 1).await;
    assert_eq!(h.backend.dead_letters("greetings")[0].1, "expired");
    assert_eq!(h.backend.acked("greetings").len(), 1);
}

/// Enqueues jobs while another one runs. Returns the names of all jobs that were done.
async fn run_unique(options: fn(Options, &'static str) -> Options) -> Vec<String> {
    async fn slow(_: Greet) -> Result<(), JobError> {
        tokio::time::sleep(Duration::from_secs(10)).await;
        Ok(())
    }
    let h = Harness::start(Worker::new().concurrency(1).handle(slow));
    for name in ["one", "two", "three", "four"] {
        enqueue_with(&h.backend, &Greet { name: name.into() }, options(Options::default(), "key")).await.unwrap();
        tokio::time::sleep(Duration::from_secs(4)).await;
    }
    h.wait_for("the jobs", || h.backend.pending("greetings") == 0).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    h.backend.acked("greetings").iter().map(|job| job.decode::<Greet>().unwrap().name).collect()
}

#[tokio::test(start_paused = true)]
async fn duplicates_of_unique_jobs_do_not_run() {
    assert_eq!(run_unique(Options::unique_per_job).await, ["one", "four"]);
    assert_eq!(run_unique(Options::unique_per_job_until_started).await, ["one", "two", "four"]);
}

#[tokio::test(start_paused = true)]
async fn workers_enqueue_one_cron_job_each_time() {
    let backend = MemoryBackend::new();
    let start = || {
        let worker = Worker::new().handle(greet).cron("hello", "*/10 * * * *", || Greet { name: "Ada".into() });
        tokio::spawn(worker.run_until(backend.clone(), pending::<()>()))
    };
    let workers = [start(), start(), start()];
    tokio::time::sleep(Duration::from_secs(3600)).await;
    workers[0].abort();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let times: Vec<u64> = backend.acked("greetings").iter().map(|job| job.enqueued_at_ms).collect();
    assert_eq!(times.len(), 12);
    assert!(times.iter().all(|time| time % 600_000 == 0), "{times:?}");
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] == 600_000), "{times:?}");
    for worker in workers {
        worker.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_does_not_end_a_cron_schedule() {
    let is_first = AtomicBool::new(true);
    let job = move || {
        assert!(!is_first.swap(false, Relaxed), "only the first call fails");
        Greet { name: "Ada".into() }
    };
    let h = Harness::start(Worker::new().handle(greet).cron("hello", "* * * * *", job));
    h.wait_for("the job", || !h.backend.acked("greetings").is_empty()).await;
}

/// An error whose text cannot be written.
#[derive(Debug)]
struct Unprintable;

impl std::fmt::Display for Unprintable {
    fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        panic!("no text")
    }
}

impl std::error::Error for Unprintable {}

#[tokio::test(start_paused = true)]
async fn panics_outside_of_the_handlers_future_are_failures() {
    let handler = |job: Greet| {
        assert_ne!(job.name, "Ada", "no future");
        async { Err::<(), JobError>(Unprintable.into()) }
    };
    let h = Harness::start(Worker::new().handle(handler));
    for (n, (name, text)) in [("Ada", "no future"), ("Bob", "no text")].into_iter().enumerate() {
        enqueue(&h.backend, &Greet { name: name.into() }).await.unwrap();
        tokio::time::sleep(Duration::from_secs(7200)).await;
        h.wait_for(text, || h.backend.dead_letters("greetings").len() > n).await;
        let (job, reason) = &h.backend.dead_letters("greetings")[n];
        assert_eq!(job.attempt, 13);
        assert!(reason.contains("attempt 13: panic: ") && reason.contains(text), "{reason}");
    }
}
