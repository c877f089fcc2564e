//! Two versions of an application, for "Deployments" in `../../README.md`. It uses only what release 0.8.0 of the library
//! has, and that library's dependencies.

use queen_jobs::{Context, Job, JobError, Worker};
use serde::{Deserialize, Serialize};
use std::fmt::{Debug, Write as _};
use std::io::Write;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

const QUEUE: &str = "shop";

#[derive(Deserialize)]
struct Settings {
    database: String,
    lease: Option<u64>,
    grace: Option<f64>,
    concurrency: Option<usize>,
    code: u32,
    unknown_jobs_wait: Option<f64>,
    rate: Option<(u32, u64)>,
    cron: Option<String>,
}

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

job!("mail", OldMail { id: String, ms: u64, to: String });
job!("mail", NewMail { id: String, ms: u64, to: Option<String> });
job!("refund", OldRefund { id: String });
job!("refund", NewRefund { id: String, cents: Option<u32> });
job!("export", Export { id: String, ms: u64 });
job!("tick", Tick { code: u32 });

async fn perform(id: String, ms: u64, context: Context) -> Result<(), JobError> {
    let report = |event: &str| {
        let line =
            serde_json::json!({"event": event, "id": id, "attempt": context.attempt(), "pid": std::process::id()});
        std::io::stdout().write_all(format!("{line}\n").as_bytes())
    };
    report("start")?;
    tokio::time::sleep(Duration::from_millis(ms)).await;
    Ok(report("done")?)
}

fn worker(settings: &Settings) -> Worker {
    let code = settings.code;
    let mut worker = match code {
        1 => Worker::new()
            .handle(|job: OldMail, context: Context| perform(job.id, job.ms, context))
            .handle(|job: OldRefund, context: Context| perform(format!("{}: all", job.id), 0, context)),
        _ => Worker::new()
            .handle(|job: NewMail, context: Context| perform(job.id, job.ms, context))
            .handle(|job: NewRefund, context: Context| {
                let amount = job.cents.map_or("all".to_owned(), |cents| cents.to_string());
                perform(format!("{}: {amount}", job.id), 0, context)
            })
            .handle(|job: Export, context: Context| perform(job.id, job.ms, context)),
    };
    if let Some(seconds) = settings.unknown_jobs_wait {
        worker = worker.unknown_jobs_wait(Duration::from_secs_f64(seconds));
    }
    if let Some((jobs, seconds)) = settings.rate {
        worker = worker.rate_limit(QUEUE, jobs, Duration::from_secs(seconds));
    }
    if let Some(cron) = &settings.cron {
        worker = worker.cron("tick", cron, move || Tick { code });
    }
    if let Some(seconds) = settings.lease {
        worker = worker.lease(Duration::from_secs(seconds));
    }
    if let Some(seconds) = settings.grace {
        worker = worker.grace(Duration::from_secs_f64(seconds));
    }
    if let Some(jobs) = settings.concurrency {
        worker = worker.concurrency(jobs);
    }
    worker.handle(|job: Tick, context: Context| perform(format!("tick {}", job.code), 0, context))
}

/// Writes events to stderr, from the level INFO.
struct Log;

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| _ = write!(line, " {field}={value:?}"));
        eprintln!("{line}");
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

async fn serve() -> Result<(), Box<dyn std::error::Error>> {
    tracing::subscriber::set_global_default(Log)?;
    let settings: Settings = serde_json::from_str(&std::env::var("WORKER_SETTINGS")?)?;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let first_signal = async move {
        tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
        tokio::spawn(async move {
            tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
            std::process::exit(1);
        });
    };
    Ok(worker(&settings).run_until(queen_jobs::connect(&settings.database).await?, first_signal).await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    if let Err(error) = serve().await {
        eprintln!("ERROR {error}");
        std::process::exit(1);
    }
}
