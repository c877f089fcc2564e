//! Workers with different code, their stop, their probe and their log.

#![allow(clippy::unwrap_used)]

mod log;

use queen_jobs::testing::Harness;
use queen_jobs::{Error, Job, JobError, MemoryBackend, Options, Retry, Worker, enqueue, enqueue_with};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

const QUEUE: &str = "shop";
const MINUTE: Duration = Duration::from_secs(60);

macro_rules! job {
    ($name:literal, $job:ident $fields:tt) => {
        #[derive(Serialize, Deserialize)]
        struct $job $fields

        impl Job for $job {
            const NAME: &'static str = $name;
            const QUEUE: &'static str = QUEUE;
        }
    };
}

job!("mail", Mail { to: String });
job!("export", Export {});

async fn succeed<J>(_: J) -> Result<(), JobError> {
    Ok(())
}

fn old_worker() -> Worker {
    Worker::new().handle(succeed::<Mail>)
}

fn mail(to: &str) -> Mail {
    Mail { to: to.to_owned() }
}

#[tokio::test(start_paused = true)]
async fn a_job_waits_for_a_busy_worker_that_knows_it_unless_the_wait_is_zero() {
    log::start();
    for (old, dead_letters) in [(old_worker(), 0), (old_worker().unknown_jobs_wait(Duration::ZERO), 1)] {
        let new = Harness::start(Worker::new().concurrency(1).handle(async |_: Export| {
            sleep(MINUTE).await;
            Ok(())
        }));
        enqueue(&new.backend, &Export {}).await.unwrap();
        new.wait_for("the first job", || new.backend.attempts(QUEUE).len() == 1).await;
        enqueue(&new.backend, &Export {}).await.unwrap();
        old.until_empty().run_until(new.backend.clone(), pending::<()>()).await.unwrap();
        assert_eq!(new.backend.dead_letters(QUEUE).len(), dead_letters);
        assert!(new.backend.acked(QUEUE).iter().all(|job| (job.attempt, job.deferrals) == (1, 0)));
    }
    assert!(log::lines_with("job waits for another worker")[0].starts_with("INFO"));
}

#[tokio::test(start_paused = true)]
async fn a_job_whose_arguments_do_not_fit_waits_15_minutes_unless_the_worker_chooses_a_time() {
    log::start();
    for (worker, seconds) in [(old_worker(), 900), (old_worker().unknown_jobs_wait(MINUTE), 60)] {
        let (backend, started) = (MemoryBackend::new(), Instant::now());
        backend.publish_raw(QUEUE, r#"{"job_type": "mail", "payload": {"to": 4711}}"#).unwrap();
        worker.until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
        assert!(backend.dead_letters(QUEUE)[0].1.starts_with("decode error"));
        assert_eq!(started.elapsed().as_secs(), seconds);
    }
    assert_eq!(log::lines_with("4711"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_job_with_a_new_argument_waits_for_a_worker_that_has_it() {
    job!("mail", NewMail { to: String, is_draft: bool });
    log::start();
    let backend = MemoryBackend::new();
    enqueue(&backend, &NewMail { to: "secret".to_owned(), is_draft: true }).await.unwrap();
    old_worker().run_until(backend.clone(), sleep(MINUTE)).await.unwrap();
    assert!(backend.acked(QUEUE).is_empty() && backend.dead_letters(QUEUE).is_empty());
    assert!(log::lines_with("job waits for another worker")[0].contains("unknown field `is_draft`"));
    assert_eq!(log::lines_with("secret"), [""; 0]);
    Worker::new().handle(succeed::<NewMail>).until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
    assert_eq!(backend.acked(QUEUE)[0].attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn a_second_handler_for_the_events_of_a_group_is_refused() {
    use queen_jobs::Subscriber;
    log::start();
    let first = || Subscriber::new(QUEUE, "service").on("a", succeed::<Mail>).worker();
    let second = |name| Subscriber::new(QUEUE, "service").on(name, succeed::<Export>).worker();
    let h = Harness::start(first());
    sleep(MINUTE).await;
    for (worker, backend, is_refused) in [
        (second("a"), h.backend.clone(), true),
        (second("*"), h.backend.clone(), true),
        (second("b"), h.backend.clone(), false),
        (first(), h.backend.clone(), false),
        (second("a"), MemoryBackend::new(), false),
    ] {
        let result = worker.run_until(backend, sleep(MINUTE)).await;
        assert_eq!(result.is_err_and(|error| error.to_string().contains("a group of its own")), is_refused);
    }
    let twice = Subscriber::new(QUEUE, "service").on("a", succeed::<Mail>).on("a", succeed::<Export>).worker();
    let error = twice.run_until(MemoryBackend::new(), sleep(MINUTE)).await.unwrap_err();
    assert!(error.to_string().contains("is named twice"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn looking_for_unknown_arguments_refuses_no_job() {
    #[derive(Serialize, Deserialize, PartialEq)]
    struct Rate(f64);
    impl Eq for Rate {}
    impl std::hash::Hash for Rate {
        fn hash<H: std::hash::Hasher>(&self, _: &mut H) {}
    }
    job!("odd", Odd { raw: Box<serde_json::value::RawValue>, by_rate: std::collections::HashMap<Rate, u128> });
    log::start();
    let backend = MemoryBackend::new();
    backend.publish_raw(QUEUE, r#"{"job_type": "odd", "payload": {"raw": [1], "by_rate": {"0.5": 1}}}"#).unwrap();
    Worker::new().handle(succeed::<Odd>).until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
    assert_eq!(backend.acked(QUEUE).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_message_cannot_write_lines_into_the_log() {
    log::start();
    let backend = MemoryBackend::new();
    backend.publish_raw(QUEUE, r#"{"job_type": "x\nforged\u001b", "payload": {}}"#).unwrap();
    enqueue(&backend, &mail("x\nforged\u{1b}")).await.unwrap();
    let fail = async |job: Mail, context: queen_jobs::Context| match context.deferrals() {
        0 => Err(JobError::deferred(MINUTE, job.to)),
        _ => Err(JobError::retryable(job.to)),
    };
    let worker = Worker::new().handle(fail).unknown_jobs_wait(Duration::ZERO);
    worker.until_empty().run_until(backend, pending::<()>()).await.unwrap();
    let lines = log::lines_with("forged");
    assert_eq!(lines.len(), 15, "{lines:?}");
    assert!(
        lines.iter().all(|line| line.contains(r"x\nforged\u{1b}") && !line.contains(char::is_control)),
        "{lines:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_worker_logs_its_stop_and_a_first_pause_that_is_cut() {
    #[derive(Serialize, Deserialize)]
    struct Patient {}
    impl Job for Patient {
        const NAME: &'static str = "patient";
        const QUEUE: &'static str = QUEUE;

        fn retry() -> Retry {
            Retry::default().first_pause(120 * MINUTE)
        }
    }
    log::start();
    let backend = MemoryBackend::new();
    enqueue(&backend, &Patient {}).await.unwrap();
    let worker = Worker::new().handle(|_: Patient| pending::<Result<(), JobError>>());
    worker.run_until(backend, sleep(MINUTE)).await.unwrap();
    for text in
        ["the job `patient` is cut", "the worker stops, and waits up to 25 s for 1 jobs", "the worker has stopped"]
    {
        assert_eq!(log::lines_with(text).len(), 1, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_times_out_after_an_hour_unless_the_worker_turns_that_off() {
    let slow = async |_: Export| {
        sleep(61 * MINUTE).await;
        Err(JobError::fatal("it has ended"))
    };
    for (worker, reason) in [
        (Worker::new(), "max attempts (13) exhausted after attempt 13: the attempt took longer than 3600s"),
        (Worker::new().timeout(Duration::MAX), "fatal error: it has ended"),
    ] {
        let backend = MemoryBackend::new();
        enqueue(&backend, &Export {}).await.unwrap();
        worker.handle(slow).until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
        assert_eq!(backend.dead_letters(QUEUE)[0].1, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn until_empty_waits_for_a_rate_limit_but_not_for_later_jobs() {
    log::start();
    let backend = MemoryBackend::new();
    for delay in [Duration::ZERO, Duration::ZERO, 60 * MINUTE] {
        enqueue_with(&backend, &mail("ada"), Options::default().after(delay)).await.unwrap();
    }
    old_worker().rate_limit(QUEUE, 1, MINUTE).until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
    assert_eq!(backend.acked(QUEUE).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_unique_key_keeps_job_types_apart() {
    log::start();
    let (backend, options) = (MemoryBackend::new(), Options::default().unique_per_job("ada"));
    let first = enqueue_with(&backend, &mail("ada"), options.clone()).await.unwrap();
    assert_eq!(enqueue_with(&backend, &mail("ada"), options.clone()).await.unwrap(), first);
    assert_ne!(enqueue_with(&backend, &Export {}, options).await.unwrap(), first);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_unique_job_holds_its_key_when_it_is_due() {
    log::start();
    let (backend, now) = (MemoryBackend::new(), Options::default().unique_per_job("7"));
    let mut ids = Vec::new();
    for (to, waiting) in [("ada", 1), ("ada", 1), ("bob", 2)] {
        ids.push(enqueue_with(&backend, &mail(to), now.clone().after(MINUTE)).await.unwrap());
        sleep(MINUTE).await;
        assert_eq!(backend.pending(QUEUE), waiting);
    }
    assert_eq!(enqueue_with(&backend, &mail("eve"), now).await.unwrap(), ids[0]);
}

fn health_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("health-{name}-{}", std::process::id()))
}

/// Makes the file old, and returns a condition that is true once the worker has touched it.
fn age(path: &Path) -> impl Fn() -> bool {
    std::fs::File::open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
    || path.metadata().unwrap().modified().unwrap() > UNIX_EPOCH
}

#[tokio::test(start_paused = true)]
async fn the_health_file_is_touched_until_the_worker_has_ended() {
    log::start();
    let (path, backend) = (health_file("fresh"), MemoryBackend::new());
    enqueue(&backend, &Export {}).await.unwrap();
    let worker = Worker::new().handle(|_: Export| pending::<Result<(), JobError>>()).concurrency(1).health_file(&path);
    let worker = tokio::spawn(worker.grace(MINUTE).run_until(backend, sleep(MINUTE)));
    for _ in ["while it runs", "while it stops"] {
        sleep(Duration::from_secs(40)).await;
        let is_touched = age(&path);
        sleep(Duration::from_millis(1500)).await;
        assert!(is_touched());
    }
    worker.await.unwrap().unwrap();
    assert!(!path.exists());

    for path in [path.join("missing"), env!("CARGO_TARGET_TMPDIR").into()] {
        let result = old_worker().health_file(path).run_until(MemoryBackend::new(), async {}).await;
        assert!(matches!(result, Err(Error::Configuration(text)) if text.starts_with("cannot write the health file")));
    }
}

/// The test's thread runs the worker's loop, so its log is this test's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_health_file_ages_while_all_places_are_stuck() {
    log::start();
    let (path, backend) = (health_file("stuck"), MemoryBackend::new());
    let (release, released) = std::sync::mpsc::channel::<()>();
    let released = std::sync::Mutex::new(released);
    let block = move |_: Export| {
        _ = tokio::task::block_in_place(|| released.lock().unwrap().recv());
        async { Ok(()) }
    };
    enqueue(&backend, &Export {}).await.unwrap();
    let until = async |condition: &dyn Fn() -> bool| {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let check = async {
        until(&|| !log::lines_with("places are stuck").is_empty()).await;
        let is_touched = age(&path);
        sleep(Duration::from_millis(1200)).await;
        assert!(!is_touched());
        drop(release);
        until(&is_touched).await;
    };
    let worker = Worker::new().handle(block).concurrency(1).timeout(Duration::from_millis(1)).health_file(&path);
    tokio::time::timeout(MINUTE, worker.run_until(backend, check)).await.unwrap().unwrap();
    assert_eq!(log::lines_with("ERROR").len(), 1);
}
