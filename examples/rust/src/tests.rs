//! `#[sqlx::test]` gives each test a new database on the server of `DATABASE_URL`.

use crate::billing::{self, ledger, mailer, pay};
use crate::export::{ExportBalances, exporter};
use crate::service;
use queen_jobs::AttemptResult::Done;
use queen_jobs::enqueue;
use queen_jobs::testing::run_all;
use sqlx::PgPool;
use std::time::Duration;

#[sqlx::test]
async fn a_repeated_payment_is_booked_once_and_gets_one_receipt(pool: PgPool) -> anyhow::Result<()> {
    billing::deploy(&pool).await?;
    pay(&pool, 1, "ada", 2000).await?;
    pay(&pool, 1, "ada", 2000).await?;

    let mut tx = pool.begin().await?;
    run_all(&mut *tx, ledger(&pool)).await?;
    let receipts = run_all(&mut *tx, mailer()).await?;

    let cents: i64 = sqlx::query_scalar("SELECT cents FROM account").fetch_one(&mut *tx).await?;
    assert_eq!(cents, 2000);
    assert_eq!(receipts.iter().map(|attempt| attempt.result).collect::<Vec<_>>(), [Done]);
    Ok(())
}

#[sqlx::test]
async fn a_running_worker_exports_the_balances(pool: PgPool) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    service::deploy(&pool, folder.path().into()).await?;
    sqlx::query("INSERT INTO account VALUES ('ada', 2000)").execute(&pool).await?;
    enqueue(&pool, &ExportBalances).await?;

    let file = folder.path().join("balances.csv");
    let exported = tokio::time::timeout(Duration::from_secs(60), async {
        while !file.exists() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    exporter(&pool, folder.path().into()).run_until(pool, exported).await?;

    assert_eq!(std::fs::read_to_string(file)?, "ada,2000\n");
    Ok(())
}
