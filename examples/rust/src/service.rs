//! Runs the HTTP server and the workers in one process.

use super::billing;
use super::export::{ExportBalances, exporter};
use anyhow::Context;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{post, put};
use axum::{Json, Router};
use queen_jobs::{Options, declare, enqueue_with};
use serde::Deserialize;
use sqlx::PgPool;
use std::path::PathBuf;
use tokio::net::TcpListener;

const MAX_ACCOUNT_BYTES: usize = 100;

pub async fn deploy(pool: &PgPool, exports: PathBuf) -> anyhow::Result<()> {
    billing::deploy(pool).await?;
    Ok(declare(pool.clone(), &exporter(pool, exports)).await?)
}

/// At `stop`, all parts finish their running requests and jobs. If one part cannot start, the others end, too.
pub async fn serve<S>(
    pool: &PgPool,
    listener: TcpListener,
    exports: PathBuf,
    stop: impl Fn() -> S,
) -> anyhow::Result<()>
where
    S: Future<Output = ()> + Send + 'static,
{
    let routes = Router::new().route("/payments/{id}", put(pay)).route("/exports", post(export));
    let server = axum::serve(listener, routes.with_state(pool.clone())).with_graceful_shutdown(stop());
    tokio::try_join!(
        async { server.await.context("cannot serve HTTP") },
        async { billing::work(pool, &stop).await.context("cannot book payments") },
        async { exporter(pool, exports).run_until(pool.clone(), stop()).await.context("cannot run exports") },
    )?;
    Ok(())
}

#[derive(Deserialize)]
struct Payment {
    account: String,
    cents: u32,
}

async fn pay(State(pool): State<PgPool>, Path(id): Path<i64>, Json(payment): Json<Payment>) -> StatusCode {
    let Payment { account, cents } = payment;
    if !(1..=MAX_ACCOUNT_BYTES).contains(&account.len()) || !account.chars().all(char::is_alphanumeric) {
        return StatusCode::UNPROCESSABLE_ENTITY;
    }
    status_of(billing::pay(&pool, id, &account, cents.into()).await.context("cannot store a payment"))
}

async fn export(State(pool): State<PgPool>) -> StatusCode {
    // An export that still waits will serve this request, too.
    let options = Options::default().unique_per_job_until_started("all");
    status_of(enqueue_with(&pool, &ExportBalances, options).await.context("cannot enqueue an export"))
}

fn status_of<T>(result: anyhow::Result<T>) -> StatusCode {
    match result {
        Ok(_) => StatusCode::ACCEPTED,
        Err(error) => {
            tracing::error!("{error:#}");
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}
