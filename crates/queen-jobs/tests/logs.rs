//! What a subscriber of `tracing` gets.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{Job, JobError, Retry, Worker, enqueue};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// `tracing` caches for the whole process whether a log line is wanted, so another thread could turn a test's lines off.
static ONE_AT_A_TIME: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

#[derive(Serialize, Deserialize)]
struct Greet {
    name: String,
}

impl Job for Greet {
    const NAME: &'static str = "greet";
    const QUEUE: &'static str = "greetings";

    fn retry() -> Retry {
        Retry::fixed(2, Duration::from_secs(1))
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_panics_outside_of_its_handler_is_settled() {
    struct PanicsAtWarnings;

    impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for PanicsAtWarnings {
        fn on_event(&self, event: &tracing::Event<'_>, context: tracing_subscriber::layer::Context<'_, S>) {
            let is_in_job = context.current_span().id().is_some();
            assert!(!(is_in_job && *event.metadata().level() <= tracing::Level::WARN), "the log is full");
        }
    }

    use tracing_subscriber::layer::SubscriberExt;
    let _turn = ONE_AT_A_TIME.lock().await;
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(PanicsAtWarnings));
    let h = Harness::start(Worker::new().handle(|_: Greet| async { Err(JobError::retryable("no")) }));
    enqueue(&h.backend, &Greet { name: "Ada".into() }).await.unwrap();
    h.wait_for("the dead letter", || !h.backend.dead_letters("greetings").is_empty()).await;
    let reason = h.backend.dead_letters("greetings").remove(0).1;
    assert!(reason.ends_with("panic: the log is full"), "{reason}");
}

/// Keeps log lines in memory.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_reason_is_logged_as_a_warning_if_there_are_no_copies_of_dead_letters() {
    async fn fail(_: Greet) -> Result<(), JobError> {
        Err(JobError::fatal("no such person"))
    }
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).with_ansi(false).without_time();
    let _turn = ONE_AT_A_TIME.lock().await;
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    for declare in [true, false] {
        let h = Harness::start(Worker::new().handle(fail).declare_dead_letter_queues(declare));
        enqueue(&h.backend, &Greet { name: "Ada".into() }).await.unwrap();
        h.wait_for("the dead letter", || h.backend.dead_letters("greetings").len() == 1).await;
    }
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let lines: Vec<_> = log.lines().map(|line| line.split_whitespace().next().unwrap_or_default()).collect();
    assert_eq!(lines, ["INFO", "ERROR", "INFO", "WARN"], "{log}");
    assert!(log.contains("the worker runs greet from the queues greetings"), "{log}");
    assert!(log.contains("fatal error: no such person") && !log.contains("Ada"), "{log}");
}

/// Users filter by these, as in `RUST_LOG=queen_jobs::worker::run=off`. A module that moves keeps its own as `LOG_TARGET`.
const TARGETS: &str = "
    failover once::run once::watchdog progress queuey signal sql tokio_postgres trace_context unknown_jobs
    worker worker::attempt worker::blocked_keys worker::keep worker::leases worker::presence worker::probe
    worker::report worker::run worker::settle worker::setup worker::stalls worker::start";

/// Reads the source, because most lines need a fault of the database.
fn targets_in(path: &Path, module: &str) -> BTreeSet<String> {
    if let Ok(entries) = path.read_dir() {
        let of_child = |path: PathBuf| targets_in(&path, &format!("{module}::{}", path.file_stem().unwrap().display()));
        return entries.map(|entry| entry.unwrap().path()).flat_map(of_child).collect();
    }
    let source = std::fs::read_to_string(path).unwrap();
    let calls =
        ["error!(", "warn!(", "info!(", "debug!(", "_span!("].into_iter().flat_map(|name| source.split(name).skip(1));
    let first_string = |text: &str| text.split('"').nth(1).unwrap().to_owned();
    let targets = calls.map(|call| match call.trim_start().strip_prefix("target: ") {
        Some(rest) if rest.starts_with('"') => first_string(rest),
        Some(_) => first_string(source.split_once("const LOG_TARGET").unwrap().1),
        None => module.trim_end_matches("::mod").to_owned(),
    });
    targets.collect()
}

#[test]
fn log_lines_and_spans_keep_their_targets() {
    let expected = TARGETS.split_whitespace().map(|name| format!("queen_jobs::{name}")).collect();
    assert_eq!(targets_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "queen_jobs"), expected);
}
