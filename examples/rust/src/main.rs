//! A ledger on sqlx: `billing deploy`, `billing pay ACCOUNT CENTS` and `billing work`.

mod billing;

use queen_jobs::{BoxError, stop_signal};
use sqlx::PgPool;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let url = std::env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL to the URL of your database")?;
    let pool = PgPool::connect(&url).await?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [command] if command == "deploy" => billing::deploy(&pool).await?,
        [command, account, cents] if command == "pay" => billing::pay(&pool, account, cents.parse()?).await?,
        [command] if command == "work" => billing::work(&pool, stop_signal).await?,
        _ => return Err("usage: billing deploy | pay ACCOUNT CENTS | work".into()),
    }
    Ok(())
}
