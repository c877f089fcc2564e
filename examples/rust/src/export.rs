//! A job that blocks its thread: it writes all balances to a file.

use anyhow::Context as _;
use queen_jobs::{Context, Job, JobError, State, Worker};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use std::fs;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
pub struct ExportBalances;

impl Job for ExportBalances {
    const NAME: &'static str = "export_balances";
    const QUEUE: &'static str = "exports";
}

pub fn exporter(pool: &PgPool, folder: PathBuf) -> Worker {
    Worker::new().state(pool.clone()).state(folder).handle(export).concurrency(1).timeout(Duration::from_secs(600))
}

async fn export(
    _: ExportBalances,
    State(pool): State<PgPool>,
    State(folder): State<PathBuf>,
    context: Context,
) -> Result<(), JobError> {
    let query = sqlx::query_as("SELECT name, cents FROM account ORDER BY name");
    let balances = query.fetch_all(&pool).await.context("cannot read the balances")?;
    // On a thread of the runtime, this work would delay requests, and the renewal of the workers' leases.
    let span = tracing::Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(|| write_file(&balances, &folder, &context))).await?
}

fn write_file(balances: &[(String, i64)], folder: &Path, context: &Context) -> Result<(), JobError> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // Readers never see half a file, and an attempt that ends late does not write into that of the next one.
    let mut draft = tempfile::NamedTempFile::new_in(folder).context("cannot create the export")?;
    let mut lines = BufWriter::new(draft.as_file_mut());
    for (account, cents) in balances {
        // Nothing can interrupt a thread, so it asks. After `true`, the worker does not complete the job.
        if context.is_cancelled() {
            return Ok(());
        }
        writeln!(lines, "{account},{cents}")?;
    }
    lines.into_inner().map_err(|error| error.into_error())?.sync_all()?;
    draft.persist(folder.join("balances.csv"))?;
    Ok(())
}
