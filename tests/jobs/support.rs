//! Starts workers, and a job type whose handler the tests choose.

use queen_jobs::{Context, Job, JobError, Pool, Retry, State, Worker};
use queen_tests::session::{Session, WAIT_TIMEOUT};
use queen_tests::{Cluster, shared_cluster};
use serde::{Deserialize, Serialize};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub const SETTLED: &str = "SELECT pending + processing = 0 FROM queen.queues WHERE queue = 'tasks'";
/// A wait for unknown jobs. Unlike with zero, a worker first gives such a job back, as it does by default.
pub const BRIEF_WAIT: Duration = Duration::from_millis(50);

/// A new database, with a session for queries and a pool for workers.
pub struct Database {
    pub session: Session,
    pub pool: Pool,
    pub url: String,
}

impl Database {
    pub async fn new() -> Self {
        Self::on(shared_cluster()).await
    }

    pub async fn on(cluster: &Cluster) -> Self {
        let name = cluster.fresh_database().await;
        let url = url(cluster, &name);
        Self { session: Session::open(cluster, &name).await, pool: connect(&url).await, url }
    }

    /// Returns a pool whose connections have only the role `queen_consumer`.
    pub async fn consumer_pool(&self) -> Pool {
        connect(&format!("{} options='-c role=queen_consumer'", self.url)).await
    }
}

pub fn url(cluster: &Cluster, database: &str) -> String {
    format!("host={} port={} user=postgres dbname={database}", cluster.socket_dir().display(), cluster.port())
}

pub async fn connect(url: &str) -> Pool {
    queen_jobs::connect(url).await.expect("a connection pool")
}

#[derive(Clone, Copy, Debug)]
pub enum Driver {
    TokioPostgres,
    Sqlx,
}

pub const DRIVERS: [Driver; 2] = [Driver::TokioPostgres, Driver::Sqlx];

impl Driver {
    pub async fn connect(self, url: &str) -> queen_jobs::Database {
        self.connect_with_idle(url, 1).await
    }

    /// Returns a pool that has opened this many connections, at most 10.
    pub async fn connect_with_idle(self, url: &str, connections: usize) -> queen_jobs::Database {
        match self {
            Self::TokioPostgres => {
                let (pool, mut open) = (connect(url).await, Vec::new());
                pool.resize(10);
                for _ in 0..connections {
                    open.push(pool.get().await.unwrap());
                }
                pool.into()
            }
            Self::Sqlx => {
                let (pool, mut open) = (crate::sqlx::pool(url).await, Vec::new());
                for _ in 0..connections {
                    open.push(pool.acquire().await.unwrap());
                }
                pool.into()
            }
        }
    }
}

/// A job that the test's own function runs.
#[derive(Serialize, Deserialize, Clone)]
pub struct Task {
    pub n: u32,
}

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::fixed(3, Duration::from_millis(1))
    }
}

/// The numbers and attempts of jobs, in the order in which they happened.
#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<(u32, u32)>>>);

impl Log {
    pub fn add(&self, job: &Task, context: &Context) {
        self.0.lock().unwrap().push((job.n, context.attempt()));
    }

    /// Returns the entries in the order in which they were added.
    pub fn entries(&self) -> Vec<(u32, u32)> {
        self.0.lock().unwrap().clone()
    }

    /// Returns the entries, sorted.
    pub fn sorted(&self) -> Vec<(u32, u32)> {
        let mut entries = self.entries();
        entries.sort();
        entries
    }

    pub fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }
}

/// Adds each job to the log.
pub async fn log_job(job: Task, State(log): State<Log>, context: Context) -> Result<(), JobError> {
    log.add(&job, &context);
    Ok(())
}

/// A worker in a task of its own. Dropping it ends the worker as if its process had been killed.
pub struct Running {
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<Result<(), queen_jobs::Error>>,
}

impl Running {
    pub fn start(worker: Worker, database: impl Into<queen_jobs::Database>) -> Self {
        let (stop, stopped) = oneshot::channel();
        let worker = worker.run_until(database.into(), stopped);
        Self { stop: Some(stop), task: tokio::spawn(worker) }
    }

    pub fn has_ended(&self) -> bool {
        self.task.is_finished()
    }

    /// Stops the worker and waits until it has ended.
    pub async fn stop(mut self) {
        drop(self.stop.take());
        (&mut self.task).await.expect("the worker's task").expect("the worker");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A process that is killed when the test ends.
pub struct Process(pub Child);

impl Process {
    /// Starts an ignored test of this program, which runs a worker. `variables` are environment variables.
    pub fn start(test: &str, variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", test, "--ignored"]).envs(variables.iter().copied());
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until the condition is true.
pub async fn wait_for(what: &str, condition: impl AsyncFn() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < WAIT_TIMEOUT, "the test has waited for {what} in vain");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
