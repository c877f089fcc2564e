//! What a case of this folder has: a ledger, a table that stays locked, and a worker with a pool.

use super::Driver;
use crate::process::{Worker, wait_for};
use crate::scene::{QUEUE, Scene, with};
use queen_tests::Cluster;
use queen_tests::session::Session;
use serde_json::{Value, json};
use std::cell::Cell;
use std::process::Command;
use std::time::Duration;

/// The queue of the job type `limited`.
const LIMITED: &str = "passwords";

pub struct Shop<'a> {
    pub scene: Scene<'a>,
    driver: Driver,
    _locker: Session,
    pushed: Cell<usize>,
    /// The most sessions that the workers' login has had during a wait.
    pub most_sessions: Cell<i64>,
}

impl<'a> Shop<'a> {
    pub async fn new(cluster: &'a Cluster, driver: Driver) -> Self {
        let scene = Scene::on(cluster, driver.language).await;
        scene
            .session
            .run("CREATE TABLE ledger (number serial PRIMARY KEY, id text); CREATE TABLE locked (id text)")
            .await;
        let locker = Session::open(cluster, &scene.database).await;
        locker.run("BEGIN; LOCK locked").await;
        Self { scene, driver, _locker: locker, pushed: Cell::new(0), most_sessions: Cell::new(0) }
    }

    /// Returns the setting `pool`, for a socket in the cluster's folder.
    pub fn pool_at(&self, port: &str) -> Value {
        let Scene { cluster, database, .. } = &self.scene;
        let port: u16 = port.parse().unwrap();
        json!({"host": cluster.socket_dir(), "port": port, "database": database, "user": self.scene.login()})
    }

    /// Starts a worker, and waits until its probe passes.
    pub async fn worker(&self, settings: Value) -> Worker {
        let Scene { language, cluster, folder, .. } = &self.scene;
        let mut command = Command::new(language.command[0]);
        command.arg(language.neighbours);
        let defaults = json!({
            "driver": self.driver.name, "pool": self.pool_at(cluster.port()), "pool_size": null,
            "health_file": folder.join("health"), "lease": 30, "grace": 1, "has_pooler": false,
        });
        _ = std::fs::remove_file(folder.join("health"));
        let worker = self.scene.worker_of(command, with(defaults, settings));
        wait_for("the worker's start", async || self.passes_probe()).await;
        worker
    }

    pub fn passes_probe(&self) -> bool {
        let touched = self.scene.folder.join("health").metadata().and_then(|file| file.modified());
        touched.is_ok_and(|time| time.elapsed().unwrap_or_default() < Duration::from_secs(5))
    }

    /// Returns the size of the pools plus the connections of the worker. The program in Rust has two workers.
    pub fn allowed_sessions(&self) -> i64 {
        let size: i64 = std::fs::read_to_string(self.scene.folder.join("pool_size")).unwrap().parse().unwrap();
        let pools = if self.scene.language.has_processes { crate::processes::CONCURRENCY.into() } else { 1 };
        pools * size
            + match self.scene.language.name {
                "rust" => 4,
                "typescript" => 3,
                _ => 2,
            }
    }

    /// Pushes jobs without a time limit.
    pub async fn push(&self, action: &str, count: usize) -> Vec<String> {
        self.push_to(QUEUE, "entry", action, count).await
    }

    /// Pushes jobs that have two attempts of a second.
    pub async fn push_limited(&self, action: &str, count: usize) -> Vec<String> {
        self.push_to(LIMITED, "limited", action, count).await
    }

    async fn push_to(&self, queue: &str, job_type: &str, action: &str, count: usize) -> Vec<String> {
        let first = self.pushed.replace(self.pushed.get() + count);
        let ids: Vec<_> = (first..first + count).map(|number| format!("{number:03} {action}")).collect();
        let job = |id| json!({"job_type": job_type, "payload": {"id": id, "action": action}});
        self.scene.push(ids.iter().map(|id| json!({"queue": queue, "transactionId": id, "payload": job(id)}))).await;
        ids
    }

    pub async fn dead_limited_jobs(&self) -> i64 {
        self.scene.session.number(&format!("SELECT count(*) FROM queen.dlq('{LIMITED}')")).await
    }

    /// Counts the sessions of the workers' login that meet a condition.
    pub async fn sessions(&self, condition: &str) -> i64 {
        let own = format!("datname = current_database() AND usename = '{}'", self.scene.login());
        self.scene.session.number(&format!("SELECT count(*) FROM pg_stat_activity WHERE {own} AND ({condition})")).await
    }

    /// Pauses first, because the cases that ask this wait long, and many run together.
    pub async fn is_settled(&self) -> bool {
        tokio::time::sleep(Duration::from_millis(400)).await;
        self.most_sessions.set(self.most_sessions.get().max(self.sessions("true").await));
        self.scene.unsettled().await == 0
    }

    pub async fn settled(&self) {
        wait_for("all jobs to be settled", async || self.is_settled().await).await;
    }

    /// Waits until no handler has a statement, a lock or a transaction, not even an aborted one.
    pub async fn holds_nothing(&self) {
        let holds = "state LIKE 'idle in%' OR pid IN (SELECT pid FROM pg_locks WHERE relation = 'ledger'::regclass)";
        wait_for("the end of the handlers' transactions", async || self.sessions(holds).await == 0).await;
    }

    /// Returns what `problems()` says about stuck workers.
    pub async fn problems(&self) -> String {
        let sql = "SELECT coalesce(string_agg(description, ' '), '') FROM queen.problems() WHERE kind = 'worker_stuck'";
        self.scene.session.one(sql).await
    }

    pub async fn assert_booked(&self, ids: &[String]) {
        let rows = self.scene.session.rows("SELECT id FROM ledger ORDER BY id").await;
        assert_eq!(rows.into_iter().flatten().flatten().collect::<Vec<_>>(), ids);
        self.scene.assert_no_dead_letter().await;
    }

    pub fn assert_first_attempts(&self, ids: &[String]) {
        let starts = self.scene.all("start");
        let retries: Vec<_> = starts.iter().filter(|start| start.attempt > 1 && ids.contains(&start.id)).collect();
        assert!(retries.is_empty(), "{retries:?}");
    }
}

impl Drop for Shop<'_> {
    /// Ends the children of the action `fork`.
    fn drop(&mut self) {
        self.scene.open_gate();
    }
}
