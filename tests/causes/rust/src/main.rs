//! Jobs in Rust that fail. A worker runs them in memory, and this prints what it reports after the last attempt of each.

use anyhow::{Context, anyhow};
use queen_jobs::testing::Harness;
use queen_jobs::{Job, JobError, Options, ResultOf, Retry, Worker, enqueue_with};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;
use tokio_postgres::NoTls;
use tokio_postgres::types::ToSql;

const JOB_TIMEOUT: Duration = Duration::from_secs(300);

const CAUSES: &[&str] = &[
    "postgres/duplicate-email",
    "postgres/negative-amount",
    "postgres/division-by-zero",
    "postgres/missing-table",
    "postgres/database-down",
    "ureq/not-found",
    "ureq/bad-gateway",
    "ureq/service-down",
    "serde/field-missing",
    "serde/id-as-text",
    "std/upload-missing",
    "std/reference-as-uuid",
    "anyhow/upload-missing",
    "anyhow/service-down",
    "anyhow/sku-as-number",
    "anyhow/order-missing",
    "panic/index-out-of-bounds",
];

#[derive(Serialize, Deserialize)]
struct Fail {
    cause: String,
    /// A line of values.tsv.
    values: String,
}

impl Job for Fail {
    const NAME: &'static str = "fail";
    const QUEUE: &'static str = "shop";

    fn retry() -> Retry {
        Retry::fixed(5, Duration::ZERO)
    }
}

#[derive(Serialize, Deserialize)]
struct Customer {
    id: u64,
    email: String,
}

fn port(name: &str) -> anyhow::Result<u64> {
    Ok(std::env::var(format!("{name}_PORT"))?.parse()?)
}

async fn sql(port: u64, statement: &str, parameters: &[&(dyn ToSql + Sync)]) -> Result<(), tokio_postgres::Error> {
    let (client, connection) =
        tokio_postgres::connect(&format!("postgres://shop:shop@127.0.0.1:{port}/shop"), NoTls).await?;
    tokio::spawn(connection);
    client.execute(statement, parameters).await.map(drop)
}

fn get(port: u64, order: &str, fault: &str) -> Result<(), ureq::Error> {
    ureq::get(format!("http://127.0.0.1:{port}/v1/orders/{order}")).header("X-Fault", fault).call().map(drop)
}

async fn fail(job: Fail) -> Result<(), JobError> {
    let [id, uuid, snowflake, email, name, cents, sku, file, count, reference, _] =
        job.values.split('\t').collect::<Vec<_>>()[..]
    else {
        return Err(JobError::fatal("values.tsv has other columns"));
    };
    let (id, snowflake, cents) = (id.parse::<i64>()?, snowflake.parse::<i64>()?, cents.parse::<i32>()?);
    let (database, http) = (port("DATABASE")?, port("HTTP")?);
    // One of three replicas that are down.
    let refusing = port("REFUSING")? + id.unsigned_abs() % 3;
    let upload = format!("uploads/{uuid}/{file}");
    let cannot_upload = || format!("cannot upload {upload}");

    match job.cause.as_str() {
        "postgres/duplicate-email" => {
            sql(database, "INSERT INTO customers VALUES ($1, $2, $3)", &[&snowflake, &email, &name]).await?
        }
        "postgres/negative-amount" => {
            sql(database, "UPDATE orders SET cents = $1 WHERE customer_id = $2", &[&-cents.abs(), &id]).await?
        }
        "postgres/division-by-zero" => {
            sql(database, "SELECT cents / $1 FROM orders WHERE customer_id = $2", &[&0, &id]).await?
        }
        "postgres/missing-table" => sql(database, "SELECT FROM coupons WHERE sku = $1", &[&sku]).await?,
        "postgres/database-down" => sql(refusing, "SELECT 1", &[]).await?,
        "ureq/not-found" => get(http, uuid, "404")?,
        "ureq/bad-gateway" => get(http, uuid, "502")?,
        "ureq/service-down" => get(refusing, uuid, "200")?,
        "serde/field-missing" => drop(serde_json::from_str::<Customer>(&json!({"id": id, "name": name}).to_string())?),
        "serde/id-as-text" => {
            drop(serde_json::from_str::<Customer>(&json!({"id": reference, "email": email}).to_string())?)
        }
        "std/upload-missing" => drop(std::fs::read(&upload)?),
        "std/reference-as-uuid" => drop(uuid::Uuid::parse_str(&reference[4..])?),
        "anyhow/upload-missing" => drop(std::fs::read(&upload).with_context(cannot_upload)?),
        "anyhow/service-down" => get(refusing, uuid, "200").with_context(cannot_upload)?,
        "anyhow/sku-as-number" => drop(sku.parse::<u32>().context("cannot read the article number")?),
        "anyhow/order-missing" => Err(anyhow!("order {uuid} of customer {snowflake} not found"))?,
        "panic/index-out-of-bounds" => {
            let lines = vec![sku; count.parse()?];
            eprintln!("{}", lines[lines.len()]);
        }
        _ => {}
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    // The intended panics would fill the terminal.
    std::panic::set_hook(Box::new(|panic| {
        if !panic.to_string().contains("index out of bounds") {
            eprintln!("{panic}");
        }
    }));
    let values = std::fs::read_to_string("values.tsv")?;
    let mut rows = values.lines().cycle();
    for cause in CAUSES {
        let harness = Harness::start(Worker::new().handle(fail));
        let mut ids = Vec::new();
        for values in rows.by_ref().take(8) {
            let job = Fail { cause: (*cause).to_owned(), values: values.to_owned() };
            ids.push(enqueue_with(&harness.backend, &job, Options::default().header("x-show-payload", true)).await?);
        }
        for id in ids {
            // With that header, the result has the error of the acknowledgment. A dead letter in memory has only the reason.
            let result = ResultOf::<()>::new(Fail::QUEUE, id).wait(&harness.backend, JOB_TIMEOUT).await?;
            let error = result.error.with_context(|| format!("{cause} has not failed"))?;
            println!("{}", json!({"cause": format!("rust/{cause}"), "error": error}));
        }
    }
    Ok(())
}
