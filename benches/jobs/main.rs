//! Measures how long jobs wait for a free worker. README.md describes the measurements.

use std::error::Error;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const MIXED_WORKERS: usize = 32;
const SHORT_JOB_SECONDS: f64 = 0.1;
const LONG_JOB_SECONDS: f64 = 10.0;
/// The share of long jobs.
const LONG_JOBS: f64 = 0.05;
/// The share of their time for which the workers are busy.
const LOAD: f64 = 0.7;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let measurement = arguments.next().unwrap_or_default();
    let dsn = std::env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL")?;
    match measurement.as_str() {
        "equal" => equal(&dsn).await,
        "mixed" => mixed(&dsn, arguments.next().map_or(Ok(300), |seconds| seconds.parse())?).await,
        _ => Err("name a measurement: equal, or mixed with its duration in seconds".into()),
    }
}

async fn connect(dsn: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(dsn, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Takes jobs from the queue until a job has no duration. Returns how long each job has waited, in milliseconds.
async fn work(client: Client, queue: String) -> Result<Vec<f64>> {
    let pop = client
        .prepare(
            "SELECT lease_id::text, (payload ->> 'seconds')::float8,
                    extract(epoch FROM clock_timestamp() - created_at)::float8 * 1000
               FROM queen.pop($1, lease_seconds => 3600)",
        )
        .await?;
    let mut waits = Vec::new();
    loop {
        let Some(job) = client.query_opt(&pop, &[&queue]).await? else {
            client.execute("CALL queen.wait($1, NULL, 10000)", &[&queue]).await?;
            continue;
        };
        let (lease, seconds): (String, Option<f64>) = (job.get(0), job.get(1));
        if let Some(seconds) = seconds {
            waits.push(job.get(2));
            sleep(Duration::from_secs_f64(seconds)).await;
        }
        client.execute("SELECT queen.ack_lease($1::text::uuid)", &[&lease]).await?;
        if seconds.is_none() {
            return Ok(waits);
        }
    }
}

/// 200 jobs of 50 ms with 10 workers: at best, the workers need one second.
async fn equal(dsn: &str) -> Result<()> {
    let client = connect(dsn).await?;
    for round in 0..5 {
        let queue = format!("jobs-{}-{round}", std::process::id());
        let mut workers = Vec::new();
        for _ in 0..10 {
            workers.push(tokio::spawn(work(connect(dsn).await?, queue.clone())));
        }
        sleep(Duration::from_millis(200)).await;
        let begun = Instant::now();
        let push = "SELECT count(queen.push($1, jsonb_build_object('seconds', n))) FROM unnest($2::float8[]) n";
        let jobs: Vec<Option<f64>> = (0..210).map(|n| (n < 200).then_some(0.05)).collect();
        client.execute(push, &[&queue, &jobs]).await?;
        for worker in workers {
            worker.await??;
        }
        println!("200 jobs of 50 ms, 10 workers: {:.3} s", begun.elapsed().as_secs_f64());
    }
    Ok(())
}

/// Jobs arrive at random times. Most are short, and a few are long.
async fn mixed(dsn: &str, seconds: u64) -> Result<()> {
    let queue = format!("jobs-{}", std::process::id());
    let client = connect(dsn).await?;
    let mut workers = Vec::new();
    for _ in 0..MIXED_WORKERS {
        workers.push(tokio::spawn(work(connect(dsn).await?, queue.clone())));
    }
    let exponential = |mean: f64| -mean * (1.0 - fastrand::f64()).ln();
    let mean = (1.0 - LONG_JOBS) * SHORT_JOB_SECONDS + LONG_JOBS * LONG_JOB_SECONDS;
    let interval = mean / (LOAD * MIXED_WORKERS as f64);
    let push = client.prepare("SELECT queen.push($1, jsonb_build_object('seconds', $2::float8))").await?;
    let (begun, mut next) = (Instant::now(), 0.0);
    // Simulate a queue without overhead for the same jobs, because a few long jobs decide the percentiles of a run.
    let (mut free_at, mut ideal_waits) = ([0.0_f64; MIXED_WORKERS], Vec::new());
    while next < seconds as f64 {
        next += exponential(interval);
        sleep(Duration::from_secs_f64(next).saturating_sub(begun.elapsed())).await;
        let duration = if fastrand::f64() < LONG_JOBS { exponential(LONG_JOB_SECONDS) } else { SHORT_JOB_SECONDS };
        client.query(&push, &[&queue, &Some(duration)]).await?;
        free_at.sort_by(f64::total_cmp);
        let start = free_at[0].max(next);
        free_at[0] = start + duration;
        ideal_waits.push((start - next) * 1000.0);
    }
    for _ in 0..MIXED_WORKERS {
        client.query(&push, &[&queue, &None::<f64>]).await?;
    }
    let mut waits = Vec::new();
    for worker in workers {
        waits.extend(worker.await??);
    }
    print_waits("queen", waits);
    print_waits("ideal queue", ideal_waits);
    Ok(())
}

fn print_waits(name: &str, mut waits: Vec<f64>) {
    waits.sort_by(f64::total_cmp);
    let percentile = |p: usize| waits[(waits.len() * p / 100).min(waits.len() - 1)];
    println!(
        "{name}: {} jobs waited: mean {:.1} ms, p95 {:.1} ms, p99 {:.1} ms",
        waits.len(),
        waits.iter().sum::<f64>() / waits.len() as f64,
        percentile(95),
        percentile(99)
    );
}
