//! The law: **in SQL, a message is completed only if its consumer says so. Everywhere, a reported failure is never lost.**
//!
//! Consumers hold leases side by side, and answer in any order, partly or twice, also in transactions that push or roll back. The
//! judge knows nothing of cursors or counts. It compares how each message has ended with what was said about its last delivery.

use crate::connection::{Connection, Driver, Json, as_json};
use crate::history::START;
use crate::random::Random;
use crate::verdict::{Stop, catch};
use queen_tests::Cluster;
use queen_tests::clock::Clock;
use queen_tests::session::{describe, sqlstate};
use queen_tests::sidecar_sql::acknowledge;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const STEPS: usize = 250;
const LEASE_TIME: Duration = Duration::from_secs(60);

/// The fixed seeds must reach each of these.
pub const SITUATIONS: [&str; 7] = [
    "SQL refuses a completion out of order",
    "a message comes again after a later one has died",
    "a late failure becomes a dead letter",
    "a late failure follows a renewal",
    "a late failure is repeated",
    "a transaction has a void completion",
    "a parallel batch fails as a whole",
];

/// Plays a seed, and returns the situations that it has reached.
pub fn play(cluster: &Cluster, seed: u64) -> BTreeSet<&'static str> {
    let mut play = Play::new(cluster, seed);
    if let Err(Stop::Violation(text)) = catch(|| play.run()) {
        panic!("QUEEN_MODEL_SEED={seed} repeats this history:\n{}\n{text}", play.statements.join(";\n"));
    }
    play.situations
}

/// One delivery of a message, with the answer that its consumer has for it.
#[derive(Clone)]
struct Delivery {
    row: Value,
    /// `permanent` is a failure of that class.
    answer: &'static str,
    is_over_http: bool,
    /// Whether a committed call has had the answer before the lease would have expired.
    is_answered: bool,
    /// Whether that call has stored a push with it.
    has_pushed: bool,
    ends_in_round: usize,
    is_renewed: bool,
}

impl Delivery {
    fn key(&self) -> &str {
        self.row["transaction_id"].text()
    }

    fn item(&self) -> Value {
        let mut item = json!({
            "partitionId": self.row["partition_id"], "transactionId": self.key(), "leaseId": self.row["lease_id"],
            "status": self.answer,
        });
        if self.answer == "permanent" {
            item["status"] = "failed".into();
            item["class"] = "permanent".into();
        }
        item
    }
}

struct Play {
    driver: Rc<Driver>,
    db: Connection,
    random: Random,
    /// In the order of the pops.
    deliveries: Vec<Delivery>,
    pushed: usize,
    /// The keys of the messages that an answer has reported as completed by its call, or as dead.
    ended: BTreeSet<String>,
    /// A lease lasts for two rounds.
    round: usize,
    situations: BTreeSet<&'static str>,
    statements: Vec<String>,
}

impl Play {
    fn new(cluster: &Cluster, seed: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let database = cluster.fresh_database_blocking();
        let clock = Clock::repeatable(cluster, &database, START, seed);
        let driver = Rc::new(Driver { runtime, clock, statement_time: Duration::from_micros(100) });
        Self {
            db: Connection::open(&driver, cluster, &database),
            driver,
            random: Random::new(seed),
            deliveries: Vec::new(),
            pushed: 0,
            ended: BTreeSet::new(),
            round: 0,
            situations: BTreeSet::new(),
            statements: Vec::new(),
        }
    }

    fn run(&mut self) {
        let options = json!({
            "retryLimit": self.random.below(4), "retryBackoff": "none", "maxDeliveries": 0, "leaseTime": LEASE_TIME.as_secs(),
            "parallel": self.random.pick(&["none", "default", "default"]),
        });
        let configure = self.random.pick(&["configure", "configure_json"]);
        self.call(format!("SELECT queen.{configure}('q', '{options}')"));
        self.call("SELECT queen.configure('invoices')".to_owned());
        for _ in 0..STEPS {
            match self.random.weighted(&[3, 6, 20, 1, 1]) {
                0 => self.push(),
                1 => _ = self.pop(),
                2 => self.answer_some(),
                3 => self.renew(),
                _ => self.next_round(),
            }
        }
        self.drain();
        self.judge();
    }

    fn try_call(&mut self, sql: String) -> Result<Value, String> {
        let result = self.db.call(&sql, || ());
        self.statements.push(sql);
        let error = match result {
            Ok(columns) => return Ok(columns.into_iter().next().unwrap_or_default()),
            Err(error) => error,
        };
        ensure!(sqlstate(&error) == "22023", "the call fails: {}", describe(&error));
        Err(describe(&error))
    }

    fn call(&mut self, sql: String) -> Value {
        self.try_call(sql).unwrap_or_else(|error| violation!("the call fails: {error}"))
    }

    fn reach(&mut self, situation: &'static str, is_reached: bool) {
        self.situations.extend(is_reached.then_some(situation));
    }

    fn push(&mut self) {
        let partition = self.random.pick(&["a", "b", "c", "Default"]);
        let first = self.pushed + 1;
        self.pushed += 1 + self.random.below(8);
        self.call(format!(
            "SELECT count(queen.push('q', to_jsonb(n), '{partition}', n::text)) FROM generate_series({first}, {}) n",
            self.pushed
        ));
    }

    /// Returns the index of the first new delivery.
    fn pop(&mut self) -> usize {
        let (batch, partitions) = (self.random.pick(&[1, 4, 10]), self.random.pick(&[1, 1, 0]));
        let rows = self.call(as_json(&format!(
            r#"SELECT transaction_id, partition, partition_id, "offset", lease_id
                 FROM queen.pop('q', 'g', {batch}, max_partitions => {partitions})"#
        )));
        let (first, is_over_http) = (self.deliveries.len(), self.random.once_in(2));
        let weights =
            self.random.pick(&[[20, 2, 1, 1, 1, 1], [20, 2, 1, 1, 1, 1], [3, 1, 1, 1, 1, 1], [0, 0, 1, 0, 0, 0]]);
        for row in rows.items() {
            let key = row["transaction_id"].text();
            ensure!(!self.ended.contains(key), "twice: message {key} comes again after its end");
            let has_ended_behind = |other: &Delivery| {
                other.row["partition"] == row["partition"]
                    && other.row["partition"] != "Default"
                    && other.row["offset"].number() > row["offset"].number()
                    && self.ended.contains(other.key())
            };
            let is_behind = self.deliveries.iter().any(has_ended_behind);
            self.reach("a message comes again after a later one has died", is_behind);
            self.deliveries.push(Delivery {
                row: row.clone(),
                answer: ["completed", "failed", "permanent", "dlq", "retry", "release"][self.random.weighted(&weights)],
                is_over_http,
                is_answered: false,
                has_pushed: false,
                ends_in_round: self.round + 2,
                is_renewed: false,
            });
        }
        first
    }

    /// Returns the deliveries of one of the last leases.
    fn random_lease(&mut self) -> Vec<usize> {
        let recent = self.deliveries.len().saturating_sub(25)..self.deliveries.len();
        let open: Vec<usize> = recent.clone().filter(|&n| !self.deliveries[n].is_answered).collect();
        let choice = if self.random.once_in(8) { recent.collect() } else { open };
        let Some(chosen) = self.random.any(&choice) else { return Vec::new() };
        let lease = &self.deliveries[chosen].row["lease_id"];
        (0..self.deliveries.len()).filter(|&n| self.deliveries[n].row["lease_id"] == *lease).collect()
    }

    fn answer_some(&mut self) {
        let mut chosen = self.random_lease();
        if !self.random.once_in(5) {
            chosen.retain(|&n| !self.deliveries[n].is_answered);
        }
        match self.random.below(6) {
            0 => {}
            1 => chosen.truncate(1),
            2 => chosen.retain(|_| self.random.once_in(2)),
            _ => chosen = Vec::from_iter(self.random.any(&chosen)),
        }
        if self.random.once_in(2) {
            chosen.reverse();
        }
        if chosen.is_empty() {
            return;
        }
        match self.random.below(10) {
            0 => {
                self.call("BEGIN".to_owned());
                _ = self.send(&chosen);
                self.call("ROLLBACK".to_owned());
            }
            1 | 2 => self.answer_with_pushes(&chosen),
            _ => self.answer(&chosen),
        }
    }

    fn send(&mut self, chosen: &[usize]) -> Result<Value, String> {
        let items = Value::from_iter(chosen.iter().map(|&n| self.deliveries[n].item()));
        self.try_call(match self.deliveries[chosen[0]].is_over_http {
            true => format!("SELECT {}", acknowledge(&items, "g")),
            false => as_json(&format!("SELECT * FROM queen.ack_batch('{items}', 'g')")),
        })
    }

    fn answer(&mut self, chosen: &[usize]) {
        let Ok(results) = self.send(chosen) else {
            ensure!(!self.deliveries[chosen[0]].is_over_http, "Queen MQ's route raises an error");
            return self.reach("SQL refuses a completion out of order", true);
        };
        self.statements.push(format!("-- {results}"));
        let is_whole = |(&n, result): (&usize, &Value)| {
            let Delivery { answer, row, .. } = &self.deliveries[n];
            *answer == "permanent"
                && row["partition"] == "Default"
                && result["success"] == true
                && result["dlq"] == false
        };
        self.reach("a parallel batch fails as a whole", chosen.iter().zip(results.items()).all(is_whole));
        chosen.iter().zip(results.items()).for_each(|(&n, result)| self.note_answer(n, result));
    }

    fn note_answer(&mut self, index: usize, result: &Value) {
        let before = self.deliveries[index].clone();
        self.deliveries[index].is_answered |= self.round < before.ends_in_round;
        let is_late = result["dlq"] == true && ["retry", "release"].contains(&before.answer);
        self.reach("a late failure becomes a dead letter", is_late);
        self.reach("a late failure follows a renewal", is_late && before.is_renewed);
        let has_died = before.is_answered && before.answer == "retry" && self.ended.contains(before.key());
        self.reach("a late failure is repeated", has_died);
        if result["dlq"] == true || result["settled"].as_i64() > Some(0) {
            ensure!(self.ended.insert(before.key().to_owned()), "twice: message {} ends again", before.key());
        }
    }

    /// Pushes an invoice for each completion that has none yet.
    fn answer_with_pushes(&mut self, chosen: &[usize]) {
        let is_new = |&n: &usize| self.deliveries[n].answer == "completed" && !self.deliveries[n].is_answered;
        let completed: Vec<usize> = chosen.iter().copied().filter(is_new).collect();
        let ack = |&n: &usize| {
            let mut item = self.deliveries[n].item();
            (item["type"], item["consumerGroup"]) = ("ack".into(), "g".into());
            item
        };
        let push = |&n: &usize| json!({"type": "push", "queue": "invoices", "payload": self.deliveries[n].key()});
        let operations = Value::from_iter(chosen.iter().map(ack).chain(completed.iter().map(push)));
        let function = if self.deliveries[chosen[0]].is_over_http { "transaction_json" } else { "transaction" };
        let result = self.call(format!("SELECT queen.{function}('{operations}')::json"));
        self.statements.push(format!("-- {result}"));
        if result["success"].is_true() {
            chosen.iter().zip(result["results"].items()).for_each(|(&n, result)| self.note_answer(n, result));
            completed.iter().for_each(|&n| self.deliveries[n].has_pushed = true);
        } else if result["error"].text().contains("only the failures are recorded") {
            self.reach("a transaction has a void completion", true);
            let failed = chosen.iter().filter(|&&n| self.deliveries[n].answer != "completed");
            failed.copied().collect::<Vec<_>>().into_iter().for_each(|n| self.note_answer(n, &Value::Null));
        } else {
            ensure_same!(result["reason"].text(), "ack_rejected", "the reason of the rollback");
        }
    }

    fn renew(&mut self) {
        let chosen = self.random_lease();
        let Some(&first) = chosen.first() else { return };
        let lease = self.deliveries[first].row["lease_id"].text().to_owned();
        self.call(format!("SELECT queen.renew_lease('{lease}', {})", LEASE_TIME.as_secs()));
        for n in chosen {
            let delivery = &mut self.deliveries[n];
            if self.round < delivery.ends_in_round {
                (delivery.ends_in_round, delivery.is_renewed) = (self.round + 2, true);
            }
        }
    }

    fn next_round(&mut self) {
        self.statements.push("-- half a lease passes".to_owned());
        self.driver.clock.advance(LEASE_TIME / 2 + Duration::from_secs(1));
        self.round += 1;
        self.call("SELECT queen.maintain()".to_owned());
    }

    /// A consumer in SQL completes all that is left, in order.
    fn drain(&mut self) {
        self.next_round();
        self.next_round();
        loop {
            let first = self.pop();
            if first == self.deliveries.len() {
                return;
            }
            self.deliveries[first..].iter_mut().for_each(|one| (one.answer, one.is_over_http) = ("completed", false));
            self.answer(&Vec::from_iter(first..self.deliveries.len()));
        }
    }

    fn judge(&mut self) {
        let counts = |rows: Vec<Value>| -> BTreeMap<String, i64> {
            rows.iter().map(|row| (row["key"].text().to_owned(), row["count"].number())).collect()
        };
        let dead = counts(
            self.db.read_rows("SELECT transaction_id AS key, count(*) FROM queen.dead_letter_record GROUP BY 1"),
        );
        let invoices = counts(self.db.read_rows(
            "SELECT r.payload #>> '{}' AS key, count(*) FROM queen.partitions p, queen.read(p.partition_id, 0, 10000) r
              WHERE p.queue = 'invoices' GROUP BY 1",
        ));
        for key in (1..=self.pushed).map(|number| number.to_string()) {
            let Some(last) = self.deliveries.iter().rfind(|one| one.key() == key) else {
                violation!("lost: message {key} is never delivered");
            };
            let (said, letters) = (last.is_answered.then_some(last.answer), dead.get(&key).copied().unwrap_or(0));
            ensure!(said.is_some() || last.is_over_http, "lost: message {key} has ended without an answer");
            let has_failed = said.is_some_and(|answer| answer != "completed");
            ensure!(letters == i64::from(has_failed), "lost: {key} has {letters} dead letters after {said:?}");
            let stored = invoices.get(&key).copied().unwrap_or(0);
            ensure!(stored == i64::from(last.has_pushed), "twice: message {key} has {stored} invoices");
            let outcome = self.db.read(&format!(
                "SELECT outcome FROM queen.message_outcomes('{}', {})",
                last.row["partition_id"].text(),
                last.row["offset"]
            ));
            ensure_same!(outcome.text(), if has_failed { "dead" } else { "completed" }, "outcome: message {key}");
        }
        let problems = self.db.read_rows("SELECT problem FROM queen.verify()");
        ensure!(problems.is_empty(), "verify finds {problems:?}");
    }
}
