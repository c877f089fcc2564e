//! What a case of `once.rs` has: a table in which handlers book entries, and the workers that run them.

use crate::Language;
use crate::process::{Worker, wait_for};
use crate::scene::{QUEUE, Scene, with};
use serde_json::{Value, json};
use std::process::Command;

/// No constraint hides a second row for an entry.
const TABLE: &str = "CREATE TABLE ledger (number serial, service text, id text, idempotency_key text)";

/// How entries reach the handler.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    Job,
    Event,
    Batch,
}

impl Form {
    pub const ALL: [Self; 3] = [Self::Job, Self::Event, Self::Batch];

    pub fn name(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Event => "event",
            Self::Batch => "batch",
        }
    }

    /// Returns the ids of entries that one call of the handler gets.
    pub fn one_call(self) -> &'static [&'static str] {
        if self == Self::Batch { &["a", "b"] } else { &["a"] }
    }
}

pub struct Ledger<'a> {
    pub scene: Scene<'a>,
    form: Form,
}

impl<'a> Ledger<'a> {
    pub async fn new(language: Language, form: Form) -> Self {
        Self::in_scene(Scene::new(language).await, form).await
    }

    pub async fn in_scene(scene: Scene<'a>, form: Form) -> Self {
        scene.session.run(TABLE).await;
        Self { scene, form }
    }

    pub fn worker(&self, settings: Value) -> Worker {
        let Scene { language, cluster, database, .. } = &self.scene;
        let mut command = Command::new(language.command[0]);
        command.arg(language.ledger);
        let (host, port) = (cluster.socket_dir().display(), cluster.port());
        let defaults = json!({
            "form": self.form.name(), "group": "service", "batch": 9, "fault": "", "until_empty": false,
            "pool_url": format!("postgresql:///{database}?user={}&host={host}&port={port}", self.scene.login()),
            "pool_size": 4, "pool_timeout": 120,
        });
        self.scene.worker_of(command, with(defaults, settings))
    }

    /// Runs a worker until its group has nothing left, and returns its log.
    pub async fn run_until_empty(&self, group: &str) -> String {
        let mut worker = self.worker(json!({"group": group, "until_empty": true}));
        assert!(worker.exit().await.success());
        worker.log()
    }

    /// Returns an item of `push_batch`. Jobs share a partition, and so a lease. Each event has a key of its own.
    pub fn entry(&self, id: &str) -> Value {
        let message = match self.form {
            Form::Job => json!({"payload": {"job_type": "entry", "payload": {"id": id}}}),
            Form::Event | Form::Batch => json!({"partition": id, "payload": {"type": "entry", "id": id}}),
        };
        with(message, json!({"queue": QUEUE, "transactionId": id}))
    }

    pub async fn push(&self, ids: &[&str]) {
        self.scene.push(ids.iter().map(|id| self.entry(id))).await;
    }

    /// Pushes `a` and `b` with one key, and `c` with another. A subscriber finds an event of another type between the first two.
    pub async fn push_with_a_shared_key(&self) {
        let keys = [("a", "one"), ("b", "one"), ("c", "two")];
        let mut items = Vec::from(keys.map(|(id, key)| with(self.entry(id), json!({"partition": key}))));
        if self.form != Form::Job {
            items.insert(1, json!({"queue": QUEUE, "partition": "one", "payload": {"type": "other"}}));
        }
        self.scene.push(items).await;
    }

    /// Runs statements of PL/pgSQL during the commit of each row.
    pub async fn at_commit(&self, statements: &str) {
        let trigger = format!(
            "CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statements}; RETURN NULL; END $$;
             CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON ledger INITIALLY DEFERRED
                 FOR EACH ROW EXECUTE FUNCTION at_commit()"
        );
        self.scene.session.run(&trigger).await;
    }

    /// Returns how often a handler has inserted the entry's row, with or without a commit.
    pub fn inserts(&self, id: &str) -> usize {
        self.scene.attempts(id).len()
    }

    pub async fn wait_for_inserts(&self, ids: &[&str], times: usize) {
        wait_for("the handlers' rows", async || ids.iter().all(|id| self.inserts(id) >= times)).await;
    }

    pub async fn wait_for_dead_letters(&self, count: usize) {
        wait_for("the dead letters", async || self.scene.dead_letters("id").await.len() == count).await;
    }

    pub async fn replay(&self) {
        self.scene.session.run(&format!("SELECT queen.dlq_move_v1(id) FROM queen.dlq('{QUEUE}')")).await;
    }

    /// Ends the leases of the group `service`, and delivers all its messages again.
    pub async fn rewind(&self) {
        self.scene.session.run(&format!("SELECT queen.seek('{QUEUE}', 'service', to_timestamp => '-infinity')")).await;
    }

    pub async fn message_id(&self, id: &str) -> String {
        let sql = format!("SELECT message_id FROM queen.messages('{QUEUE}') WHERE transaction_id = '{id}'");
        self.scene.session.one(&sql).await
    }

    /// Returns the ids in the committed rows of a group, sorted.
    pub async fn booked(&self, group: &str) -> Vec<String> {
        let sql = format!("SELECT id FROM ledger WHERE service = '{group}' ORDER BY id");
        self.scene.session.rows(&sql).await.into_iter().flatten().flatten().collect()
    }

    /// Checks that `service` has one row for each entry, with its idempotency key, and that a job's result names that row.
    pub async fn assert_booked_once(&self, ids: &[&str]) {
        let session = &self.scene.session;
        self.scene.assert_no_dead_letter().await;
        assert_eq!(self.booked("service").await, ids);
        assert_eq!(self.scene.unsettled().await, 0);
        for id in ids {
            let message_id = self.message_id(id).await;
            let row = format!("FROM ledger WHERE service = 'service' AND id = '{id}'");
            assert_eq!(session.one(&format!("SELECT idempotency_key {row}")).await, message_id);
            if self.form == Form::Job {
                let result = format!("SELECT result FROM queen.job_result('{QUEUE}', '{message_id}', 'service')");
                assert_eq!(session.rows(&result).await, session.rows(&format!("SELECT number {row}")).await, "{id}");
            }
        }
    }
}
