//! What a case has: a database, jobs in it, workers, and their events.

use crate::process::{Worker, tail, wait_for};
use crate::{Language, processes};
use queen_tests::relay::Relay;
use queen_tests::session::{Session, quote};
use queen_tests::{Cluster, shared_cluster};
use serde::Deserialize;
use serde_json::{Value, json};
use std::cell::{Cell, Ref, RefCell};
use std::path::PathBuf;
use std::process::Command;

/// The queue of the jobs `task` and `thread`.
pub const QUEUE: &str = "analytics";

/// A wait for unknown jobs, in seconds. Unlike with 0, a worker first gives such a job back, as it does by default.
pub const BRIEF_WAIT: f64 = 0.05;
/// A lease or a grace that lasts longer than any case, in seconds.
pub const ENDLESS: u32 = 3600;

#[derive(Clone, Debug, Deserialize)]
pub struct Event {
    pub event: String,
    pub id: String,
    pub attempt: u64,
    pub pid: u32,
}

/// Returns a job of the type `task`, as an item of `push_items`.
pub fn task(id: &str, runs: &[&str]) -> Value {
    job("task", id, runs)
}

/// Returns a job in [`QUEUE`], as an item of `push_items`.
pub fn job(name: &str, id: &str, runs: &[&str]) -> Value {
    json!({"queue": QUEUE, "transactionId": id, "payload": {"job_type": name, "payload": {"id": id, "runs": runs}}})
}

/// Returns an object with more members, or other values for them.
pub fn with(mut object: Value, members: Value) -> Value {
    object.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    object
}

pub struct Scene<'a> {
    pub language: Language,
    pub cluster: &'a Cluster,
    pub database: String,
    pub session: Session,
    pub folder: PathBuf,
    events: RefCell<Vec<Event>>,
    /// How much of the file of events is in `events`.
    bytes_read: Cell<usize>,
}

impl<'a> Scene<'a> {
    pub async fn new(language: Language) -> Self {
        Self::on(shared_cluster(), language).await
    }

    pub async fn on(cluster: &'a Cluster, language: Language) -> Self {
        let database = cluster.fresh_database().await;
        let folder = cluster.socket_dir().join(format!("workers-{database}"));
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("events"), "").unwrap();
        let session = Session::open(cluster, &database).await;
        let scene =
            Self { language, cluster, session, database, folder, events: RefCell::default(), bytes_read: Cell::new(0) };
        scene.create_login().await;
        scene
    }

    pub async fn second_session(&self) -> Session {
        Session::open(self.cluster, &self.database).await
    }

    /// Opens the session again, after a restart or on another server.
    pub async fn connect_to(&mut self, cluster: &Cluster) {
        self.session = Session::open(cluster, &self.database).await;
    }

    /// Returns the connection string of the database.
    pub fn url(&self) -> String {
        self.url_at(&format!("host={} port={}", self.cluster.socket_dir().display(), self.cluster.port()))
    }

    pub fn url_at(&self, address: &str) -> String {
        format!("{address} dbname={} user={}", self.database, self.login())
    }

    /// Starts a relay, and returns it with the connection string that leads through it.
    pub async fn relay(&self) -> (Relay, String) {
        let relay = Relay::start(self.cluster).await;
        let url = self.url_at(&format!("host=127.0.0.1 port={}", relay.port));
        (relay, url)
    }

    /// Starts a worker. Unless the settings say otherwise, its leases outlast the case, so no job runs twice by chance.
    pub fn worker(&self, settings: Value) -> Worker {
        let mut command = Command::new(self.language.command[0]);
        command.args(&self.language.command[1..]);
        self.worker_of(command, settings)
    }

    /// As [`Self::worker`], with another program.
    pub fn worker_of(&self, command: Command, settings: Value) -> Worker {
        let (command, concurrency) = if self.language.has_processes {
            (processes::wrap(&command), processes::CONCURRENCY)
        } else {
            (command, 16)
        };
        let defaults = json!({
            "database": self.url(), "folder": self.folder, "attempts": 5, "lease": ENDLESS, "grace": ENDLESS,
            "concurrency": concurrency,
        });
        Worker::start(command, &self.folder, &with(defaults, settings))
    }

    /// Starts the only worker, and waits until it has settled a job.
    pub async fn ready_worker(&self, settings: Value) -> Worker {
        let worker = self.worker(settings);
        self.run_one(&format!("first of {}", worker.pid)).await;
        worker
    }

    /// Pushes a job, and waits until it is done and all jobs are settled.
    pub async fn run_one(&self, id: &str) {
        self.push([task(id, &["done"])]).await;
        self.event("done", id).await;
        self.settled().await;
    }

    pub async fn push(&self, items: impl IntoIterator<Item = Value>) {
        let items = Value::from_iter(items).to_string();
        self.session.run(&format!("SELECT queen.push_items({})", quote(&items))).await;
    }

    /// Lets the action `gate` end.
    pub fn open_gate(&self) {
        std::fs::write(self.folder.join("gate"), "").unwrap();
    }

    pub fn close_gate(&self) {
        std::fs::remove_file(self.folder.join("gate")).unwrap();
    }

    /// Returns the events of all workers, in the order in which they happened.
    pub fn events(&self) -> Ref<'_, [Event]> {
        let text = std::fs::read(self.folder.join("events")).unwrap();
        let complete = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let new = &text[self.bytes_read.replace(complete)..complete];
        self.events.borrow_mut().extend(serde_json::Deserializer::from_slice(new).into_iter().map(Result::unwrap));
        Ref::map(self.events.borrow(), Vec::as_slice)
    }

    /// Returns the events of one kind.
    pub fn all(&self, event: &str) -> Vec<Event> {
        self.events().iter().filter(|one| one.event == event).cloned().collect()
    }

    /// Returns the attempt of each start of a job.
    pub fn attempts(&self, id: &str) -> Vec<u64> {
        self.all("start").iter().filter(|one| one.id == id).map(|one| one.attempt).collect()
    }

    /// Waits for an event of a job, and returns its position among all events.
    pub async fn event(&self, event: &str, id: &str) -> usize {
        self.matching(&format!("`{event}` of {id}"), |one| one.event == event && one.id == id).await
    }

    /// As [`Self::event`], in one worker.
    pub async fn event_in(&self, worker: &Worker, event: &str, id: &str) -> usize {
        let what = format!("`{event}` of {id} in worker {}", worker.pid);
        self.matching(&what, |one| one.event == event && one.id == id && one.pid == worker.pid).await
    }

    async fn matching(&self, what: &str, is_match: impl Fn(&Event) -> bool) -> usize {
        wait_for(what, async || self.events().iter().any(&is_match)).await;
        self.events().iter().position(is_match).unwrap()
    }

    /// Returns how many jobs wait or run.
    pub async fn unsettled(&self) -> i64 {
        let sql =
            "SELECT coalesce(sum(pending + processing), 0) FROM queen.queues WHERE queue IN ('analytics', 'passwords')";
        self.session.number(sql).await
    }

    /// Waits until each job is completed or a dead letter.
    pub async fn settled(&self) {
        wait_for("all jobs to be settled", async || self.unsettled().await == 0).await;
    }

    /// Returns the value of an expression for each dead letter, in the order of the jobs' ids.
    pub async fn dead_letters(&self, expression: &str) -> Vec<String> {
        let sql = format!(
            "SELECT {expression} FROM queen.dlq('{QUEUE}', max_rows => 1000, jsonb_payload => false) ORDER BY transaction_id"
        );
        self.session.rows(&sql).await.into_iter().map(|mut row| row.remove(0).unwrap_or_default()).collect()
    }

    pub async fn assert_no_dead_letter(&self) {
        assert_eq!(self.dead_letters("concat(transaction_id, ': ', error)").await, [""; 0]);
    }

    /// Returns the errors of the jobs of all queues that are in this state, or the reasons of their waits.
    pub async fn errors_of_jobs(&self, state: &str) -> Vec<String> {
        let jobs = format!(r#"json_array_elements(queen.list_jobs('{{"state": "{state}"}}') -> 'jobs')"#);
        let rows = self.session.rows(&format!("SELECT job ->> 'error' FROM {jobs} job")).await;
        rows.into_iter().flatten().flatten().collect()
    }

    /// Sets options of [`QUEUE`].
    pub async fn configure(&self, options: Value) {
        self.session.run(&format!("SELECT queen.configure('{QUEUE}', '{options}')")).await;
    }

    /// Returns an option of [`QUEUE`].
    pub async fn option(&self, name: &str) -> String {
        self.session.one(&format!("SELECT options ->> '{name}' FROM queen.queues WHERE queue = '{QUEUE}'")).await
    }

    /// Ends the connections of all workers.
    pub async fn terminate_backends(&self) {
        self.session.run(&format!("SELECT pg_terminate_backend(pid) FROM {OTHER_BACKENDS}")).await;
    }
}

/// The backends of the workers, for a `FROM` clause.
pub const OTHER_BACKENDS: &str = "pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'";

impl Drop for Scene<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let events = std::fs::read_to_string(self.folder.join("events")).unwrap_or_default();
            eprintln!("--- last events\n{}", tail(&events));
        }
    }
}
