//! Reads what PostgreSQL and the machine have used, mostly from /proc.

use crate::Result;
use std::fs;
use std::time::Instant;
use tokio_postgres::Client;

const TICKS_PER_SECOND: f64 = 100.0;

/// Counters since some moment, or a sum of their differences. CPU times are in seconds.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub seconds: f64,
    pub postgres_cpu: f64,
    /// The CPU time of everything but PostgreSQL and this program.
    pub other_cpu: f64,
    pub wal_bytes: f64,
}

impl Usage {
    pub fn other_cores(&self) -> f64 {
        self.other_cpu.max(0.0) / self.seconds
    }

    pub fn add_difference(&mut self, before: Usage, after: Usage) {
        self.seconds += after.seconds - before.seconds;
        self.postgres_cpu += after.postgres_cpu - before.postgres_cpu;
        self.other_cpu += after.other_cpu - before.other_cpu;
        self.wal_bytes += after.wal_bytes - before.wal_bytes;
    }
}

pub struct Meter {
    postmaster: String,
    began: Instant,
}

impl Meter {
    pub async fn new(superuser: &Client) -> Result<Meter> {
        let row = superuser.query_one(r"SELECT split_part(pg_read_file('postmaster.pid'), E'\n', 1)", &[]).await?;
        Ok(Meter { postmaster: row.get(0), began: Instant::now() })
    }

    pub async fn read(&self, superuser: &Client) -> Result<Usage> {
        let wal = superuser.query_one("SELECT (pg_current_wal_insert_lsn() - '0/0')::float8", &[]).await?;
        // A reading fails if a process ends during it.
        let postgres_cpu = self.postgres_cpu().or_else(|_| self.postgres_cpu()).or_else(|_| self.postgres_cpu())?;
        // The fields user, nice, system, irq, softirq and steal; then utime and stime.
        let machine_ticks = sum_of_fields("/proc/stat", &[1, 2, 3, 6, 7, 8])?;
        let own_ticks = sum_of_fields("/proc/self/stat", &[13, 14])?;
        Ok(Usage {
            seconds: self.began.elapsed().as_secs_f64(),
            postgres_cpu,
            other_cpu: (machine_ticks - own_ticks) / TICKS_PER_SECOND - postgres_cpu,
            wal_bytes: wal.get(0),
        })
    }

    /// Counts running processes in nanoseconds, and those that have ended in ticks.
    fn postgres_cpu(&self) -> Result<f64> {
        let postmaster = self.postmaster.as_str();
        let list_children = || fs::read_to_string(format!("/proc/{postmaster}/task/{postmaster}/children"));
        let children = list_children()?;
        // The fields cutime and cstime.
        let mut seconds = sum_of_fields(&format!("/proc/{postmaster}/stat"), &[15, 16])? / TICKS_PER_SECOND;
        for process in children.split_whitespace().chain([postmaster]) {
            seconds += sum_of_fields(&format!("/proc/{process}/schedstat"), &[0])? / 1e9;
        }
        if children == list_children()? { Ok(seconds) } else { Err("PostgreSQL's processes keep changing".into()) }
    }
}

fn sum_of_fields(file: &str, positions: &[usize]) -> Result<f64> {
    let text = fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    let field = |&position: &usize| text.split_whitespace().nth(position)?.parse::<f64>().ok();
    Ok(positions.iter().map(field).sum::<Option<f64>>().ok_or(format!("{file} has an unknown format"))?)
}

/// Describes the processor.
pub fn machine() -> Result<String> {
    let info = fs::read_to_string("/proc/cpuinfo")?;
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, model)| model);
    Ok(format!("{} cores of {model}", std::thread::available_parallelism()?))
}
