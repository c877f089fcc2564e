//! A billing service on axum and sqlx: `billing deploy` and `billing serve`.

mod billing;
mod export;
mod service;
#[cfg(test)]
mod tests;

use anyhow::{Context, bail};
use queen_jobs::stop_signal;
use sqlx::postgres::PgPoolOptions;
use std::env;
use tokio::net::TcpListener;

/// The ledger books up to 16 payments concurrently, each with a connection. Requests need some, too.
const POOL_SIZE: u32 = 24;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let url = env::var("DATABASE_URL").context("set DATABASE_URL to the URL of your database")?;
    let pool = PgPoolOptions::new().max_connections(POOL_SIZE).connect(&url).await.context("cannot connect")?;
    let exports = env::var("EXPORT_FOLDER").unwrap_or_else(|_| "exports".to_owned()).into();
    match env::args().nth(1).as_deref() {
        Some("deploy") => service::deploy(&pool, exports).await,
        Some("serve") => {
            let address = env::var("ADDRESS").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
            let listener = TcpListener::bind(&address).await.with_context(|| format!("cannot listen on {address}"))?;
            service::serve(&pool, listener, exports, stop_signal).await
        }
        _ => bail!("usage: billing deploy | serve"),
    }
}
