use queen_jobs::{Context, Job, JobError, Options, Pool, Retry, Worker, enqueue_with};
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use uuid::Uuid;

pub const HOUR: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
pub struct Task {
    pub kind: String,
}

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::exponential(3).first_pause(Duration::from_millis(1)).max_pause(Duration::from_millis(5)).jitter(0.0)
    }
}

pub fn task(kind: &str) -> Task {
    Task { kind: kind.to_owned() }
}

#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub fn add(&self, entry: impl ToString) {
        self.0.lock().unwrap().push(entry.to_string());
    }

    pub fn entries(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }

    pub fn sorted(&self) -> Vec<String> {
        let mut entries = self.entries();
        entries.sort();
        entries
    }

    /// Returns a worker that adds the kind of each job.
    pub fn worker(&self, queue: &str) -> Worker {
        self.worker_with(queue, async |task, _, log| {
            log.add(task.kind);
            Ok(())
        })
    }

    pub fn worker_with<F>(
        &self,
        queue: &str,
        handler: impl Fn(Task, Context, Log) -> F + Send + Sync + 'static,
    ) -> Worker
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let log = self.clone();
        Worker::new().queue(queue).handle(move |task: Task, context: Context| handler(task, context, log.clone()))
    }
}

#[derive(Clone)]
pub struct Db {
    pub url: String,
    pub pool: Pool,
}

impl Db {
    pub async fn connect() -> Self {
        let url = std::env::var("DATABASE_URL").unwrap();
        Self { pool: queen_jobs::connect(&url).await.unwrap(), url }
    }

    /// Returns the first column, which must be a text.
    pub async fn column(&self, sql: &str) -> Vec<String> {
        self.pool.get().await.unwrap().query(sql, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
    }

    pub async fn options(&self, queue: &str, names: &str) -> Vec<String> {
        self.column(&format!("SELECT queen.configure('{queue}') ->> unnest(string_to_array('{names}', ' '))")).await
    }

    pub async fn dead_letters(&self, queue: &str) -> Vec<String> {
        self.column(&format!("SELECT error_code FROM queen.dlq('{queue}') ORDER BY 1")).await
    }

    pub async fn enqueue(&self, queue: &str, kind: &str, options: Options) -> Uuid {
        enqueue_with(&self.pool, &task(kind), options.queue(queue)).await.unwrap()
    }

    /// Waits until all jobs that are due are done or dead letters.
    pub async fn settled(&self, queue: &str) {
        let sql = format!(
            "SELECT queue FROM queen.queues WHERE queue = '{queue}' AND pending + processing = 0
                AND NOT EXISTS (SELECT FROM queen.timers WHERE queue = '{queue}' AND deliver_at <= now())"
        );
        until(async || !self.column(&sql).await.is_empty()).await;
    }

    /// One type for all futures keeps the build short.
    pub async fn run(&self, worker: Worker, stop: Pin<Box<dyn Future<Output = ()> + '_>>) {
        worker.run_until(self.pool.clone(), stop).await.unwrap();
    }

    pub async fn run_all(&self, worker: Worker, queue: &str) {
        self.run(worker, Box::pin(self.settled(queue))).await;
    }
}

pub async fn until(condition: impl AsyncFn() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "waited in vain: {}",
            std::any::type_name_of_val(&condition)
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
