//! A subscriber or a worker with the last release's library. `../ledger.py` describes what they do.

use queen_jobs::{Client, Context, Job, JobError, Options, Retry, Subscriber, Worker, enqueue_with, once, stop_signal};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const INSERT: &str = "INSERT INTO ledger (consumer, key, n, attempt) VALUES ($1, $2, $3, $4)";

#[derive(Serialize, Deserialize)]
struct Entry {
    key: String,
    n: i32,
    fails: bool,
    delay: u64,
}

impl Job for Entry {
    const NAME: &'static str = "entry";
    const QUEUE: &'static str = "rust";

    fn retry() -> Retry {
        Retry::fixed(10, Duration::from_millis(200))
    }
}

async fn book(consumer: &str, entry: &Entry, tx: &Client, context: &Context) -> Result<(), JobError> {
    tx.execute(INSERT, &[&consumer, &entry.key, &entry.n, &i32::try_from(context.attempt())?]).await?;
    if entry.fails && context.attempt() == 1 {
        return Err(JobError::retryable("the first attempt fails"));
    }
    Ok(())
}

async fn on_job(entry: Entry, tx: &Client, context: Context) -> Result<(), JobError> {
    book("rust worker", &entry, tx, &context).await
}

async fn on_event(entry: Entry, tx: &Client, context: Context) -> Result<(), JobError> {
    let options = match entry.delay {
        0 => Options::default(),
        seconds => Options::default().after(Duration::from_secs(seconds)),
    };
    enqueue_with(tx, &entry, options).await?;
    book("rust subscriber", &entry, tx, &context).await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let pool = queen_jobs::connect(&std::env::var("DATABASE_URL")?).await?;
    let worker = match std::env::args().nth(1).as_deref() {
        Some("subscriber") => {
            Subscriber::new("shop", "rust").retry(Entry::retry()).on("entry", once(&pool, on_event)).worker()
        }
        _ => Worker::new().handle(once(&pool, on_job)),
    };
    Ok(worker.concurrency(4).run_until(pool, stop_signal()).await?)
}
