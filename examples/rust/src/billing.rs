//! Books each payment exactly once, and sends a receipt for it.

use anyhow::Context as _;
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
    sqlx::query(BOOK).bind(&account).bind(cents).execute(&mut *tx).await.context("cannot book the payment")?;
    let options = Options::default().key(&account);
    enqueue_with(tx, &SendReceipt { account, cents }, options).await?;
    Ok(())
}

/// A mail cannot be rolled back, so its provider gets a key with which it recognizes a repetition.
#[tracing::instrument(skip_all, fields(account = job.account))]
async fn send_receipt(job: SendReceipt, context: Context) -> Result<(), JobError> {
    tracing::info!(key = context.idempotency_key(), "receipt for {} cents", job.cents);
    Ok(())
}

pub fn ledger(pool: &PgPool) -> Worker {
    Subscriber::new("payments", "ledger").on("Paid", once(pool, book)).worker()
}

pub fn mailer() -> Worker {
    Worker::new().handle(send_receipt)
}

/// Creates the tables and the queues, so that workers do not need the permission `declare`.
pub async fn deploy(pool: &PgPool) -> Result<(), Error> {
    sqlx::raw_sql(include_str!("../schema.sql")).execute(pool).await?;
    declare(pool.clone(), &ledger(pool)).await?;
    declare(pool.clone(), &mailer()).await
}

/// Stores a payment together with its event. A known id is ignored, so a client can repeat its request.
pub async fn pay(pool: &PgPool, id: i64, account: &str, cents: i64) -> Result<(), Error> {
    let mut tx = pool.begin().await?;
    let insert = sqlx::query("INSERT INTO payment (id, account, cents) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING");
    if insert.bind(id).bind(account).bind(cents).execute(&mut *tx).await?.rows_affected() == 1 {
        publish(&mut *tx, "payments", &Paid { account: account.to_owned(), cents }, account).await?;
    }
    Ok(tx.commit().await?)
}

/// Jobs beside a subscriber need a worker of their own. Both share the pool.
pub async fn work<S: Future>(pool: &PgPool, stop: impl Fn() -> S) -> Result<(), Error> {
    tokio::try_join!(ledger(pool).run_until(pool.clone(), stop()), mailer().run_until(pool.clone(), stop()))?;
    Ok(())
}
