//! Books each payment exactly once, and sends a receipt for it.

use queen_jobs::{
    Context, Error, Job, JobError, Options, Retry, Subscriber, Worker, declare, enqueue_with, once, publish,
};
use serde::{Deserialize, Serialize};
use sqlx::{PgConnection, PgPool};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
struct Paid {
    account: String,
    cents: i64,
}

#[derive(Serialize, Deserialize)]
struct SendReceipt {
    account: String,
    cents: i64,
}

impl Job for SendReceipt {
    const NAME: &'static str = "send_receipt";
    const QUEUE: &'static str = "receipts";

    fn retry() -> Retry {
        Retry::exponential(20).max_pause(Duration::from_secs(3600))
    }
}

const BOOK: &str = "INSERT INTO account (name, cents) VALUES ($1, $2)
                    ON CONFLICT (name) DO UPDATE SET cents = account.cents + excluded.cents";

/// The booking, the job and the event's acknowledgment are committed together.
async fn book(Paid { account, cents }: Paid, tx: &mut PgConnection) -> Result<(), JobError> {
    sqlx::query(BOOK).bind(&account).bind(cents).execute(&mut *tx).await?;
    let options = Options::default().key(&account);
    enqueue_with(tx, &SendReceipt { account, cents }, options).await?;
    Ok(())
}

/// A mail cannot be rolled back, so its provider gets a key with which it recognizes a repetition.
async fn send_receipt(job: SendReceipt, context: Context) -> Result<(), JobError> {
    println!("Receipt {}: {} has paid {} cents", context.idempotency_key(), job.account, job.cents);
    Ok(())
}

fn ledger(pool: &PgPool) -> Worker {
    Subscriber::new("payments", "ledger").on("Paid", once(pool, book)).worker()
}

fn mailer() -> Worker {
    Worker::new().handle(send_receipt)
}

/// Creates the table and the queues, so that workers do not need the permission `declare`.
pub async fn deploy(pool: &PgPool) -> Result<(), Error> {
    sqlx::raw_sql(include_str!("../schema.sql")).execute(pool).await?;
    declare(pool.clone(), &ledger(pool)).await?;
    declare(pool.clone(), &mailer()).await
}

pub async fn pay(pool: &PgPool, account: &str, cents: i64) -> Result<(), Error> {
    publish(pool, "payments", &Paid { account: account.to_owned(), cents }, account).await?;
    Ok(())
}

/// Jobs beside a subscriber need a worker of their own. Both share the pool.
pub async fn work<S: Future>(pool: &PgPool, stop: impl Fn() -> S) -> Result<(), Error> {
    tokio::try_join!(ledger(pool).run_until(pool.clone(), stop()), mailer().run_until(pool.clone(), stop()))?;
    Ok(())
}
