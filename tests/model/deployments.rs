//! The law: **a group has the limits of the newest living subscriber, and its order while an ordered one lives.**
//! It cannot be dropped while any lives.
//!
//! Processes of several versions start, stop and are killed. Meanwhile they pop and settle, also in open transactions.

use crate::connection::{Connection, Driver, Json};
use crate::history::START;
use crate::random::Random;
use crate::verdict::{Stop, catch};
use queen_tests::Cluster;
use queen_tests::clock::Clock;
use queen_tests::session::{describe, sqlstate};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const STEPS: usize = 300;
/// The time between two rounds of reports.
const ROUND: Duration = Duration::from_secs(11);
/// A killed process counts for so many rounds.
const SILENT_ROUNDS: usize = 3;

/// Plays a seed. Returns how many events came in order after their key had been read in parallel.
pub fn play(cluster: &Cluster, seed: u64) -> usize {
    let mut play = Play::new(cluster, seed);
    if let Err(Stop::Violation(text)) = catch(|| play.run()) {
        panic!("QUEEN_MODEL_SEED={seed} repeats this history:\n{}\n{text}", play.statements.join(";\n"));
    }
    play.back_in_order
}

/// All versions handle the type `a`. They handle `b`, ignore it, or do not know it.
fn random_version(random: &mut Random, is_ordered: bool) -> Value {
    let (types, ignore) = random.pick(&[(&["a"][..], &[][..]), (&["a", "b"], &[]), (&["a"], &["b"])]);
    json!({
        "handlers": [{"types": types}], "ignore": ignore, "ordered": is_ordered, "rate": [random.pick(&[0, 500, 900]), 1],
        "keyConcurrency": random.pick(&[None, Some(2)]).filter(|_| !is_ordered),
    })
}

struct Claim {
    process: String,
    settings: Value,
    rank: usize,
    silent_rounds: usize,
}

struct Process {
    name: String,
    settings: Value,
    db: Connection,
    held: Vec<Value>,
    /// The events that its transaction has completed.
    completed: Vec<i64>,
    /// What it held when its open transaction began.
    held_at_begin: Option<Vec<Value>>,
}

struct Play<'a> {
    cluster: &'a Cluster,
    database: String,
    driver: Rc<Driver>,
    db: Connection,
    random: Random,
    processes: Vec<Process>,
    claims: Vec<Claim>,
    is_ordered: bool,
    wants_b: bool,
    /// The key of each event of type `a` that is not completed.
    open: BTreeMap<i64, &'static str>,
    completed: BTreeSet<i64>,
    /// The events that a pop has taken while the group had no order.
    taken_in_parallel: BTreeMap<i64, &'static str>,
    back_in_order: usize,
    statements: Vec<String>,
}

impl<'a> Play<'a> {
    fn new(cluster: &'a Cluster, seed: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let database = cluster.fresh_database_blocking();
        let clock = Clock::repeatable(cluster, &database, START, seed);
        let driver = Rc::new(Driver { runtime, clock, statement_time: Duration::from_micros(100) });
        Self {
            db: Connection::open(&driver, cluster, &database),
            cluster,
            database,
            driver,
            random: Random::new(seed),
            processes: Vec::new(),
            claims: Vec::new(),
            is_ordered: false,
            wants_b: false,
            open: BTreeMap::new(),
            completed: BTreeSet::new(),
            taken_in_parallel: BTreeMap::new(),
            back_in_order: 0,
            statements: Vec::new(),
        }
    }

    fn run(&mut self) {
        self.call(r#"SELECT queen.configure('q', '{"maxDeliveries": 0, "leaseTime": 3600}')"#.to_owned());
        let versions = [false, false, false, true].map(|is_ordered| random_version(&mut self.random, is_ordered));
        self.start(versions[0].clone());
        for _ in 0..STEPS {
            let mut process = self.processes.swap_remove(self.random.below(self.processes.len()));
            let step = self.random.below(24);
            match step {
                0..=2 if !self.processes.is_empty() => {
                    self.end(process);
                    continue;
                }
                3..=7 => self.pop(&mut process),
                8..=12 => self.settle(&mut process),
                13 | 14 if process.held_at_begin.is_none() => self.begin(&mut process),
                13..=15 => self.end_transaction(&mut process),
                _ => {}
            }
            self.processes.push(process);
            match step {
                16..=18 if self.processes.len() < 3 => {
                    let version = self.random.pick(&versions);
                    self.start(version);
                }
                19 | 20 => self.round_of_reports(),
                21..=23 => self.push(),
                _ => {}
            }
        }
        self.drain();
    }

    fn call(&mut self, sql: String) -> Value {
        self.statements.push(sql.clone());
        self.db.read(&sql)
    }

    fn call_in(&mut self, process: &Process, sql: &str) -> Value {
        self.statements.push(format!("/* {} */ {sql}", process.name));
        process.db.read(sql)
    }

    fn start(&mut self, settings: Value) {
        let process = Process {
            name: format!("queen-jobs host {}", self.statements.len()),
            settings: settings.clone(),
            db: Connection::open(&self.driver, self.cluster, &self.database),
            held: Vec::new(),
            completed: Vec::new(),
            held_at_begin: None,
        };
        self.call_in(&process, &format!("SET application_name = '{}'", process.name));
        self.call_in(&process, &format!("SELECT queen.declare_events('q', 'g', '{settings}')"));
        let equal = self.claims.iter().find(|claim| claim.settings == settings);
        let rank = equal.map_or(self.statements.len(), |claim| claim.rank);
        self.claims.push(Claim { process: process.name.clone(), settings, rank, silent_rounds: 0 });
        self.judge_group();
        self.judge_drop();
        self.report(&process, json!({}));
        self.processes.push(process);
    }

    fn report(&mut self, process: &Process, mut details: Value) {
        details["jobTypes"] = process.settings["handlers"][0]["types"].clone();
        details["subscriber"] = process.settings.clone();
        let name = &process.name;
        self.call(format!(
            "SET application_name = '{name}'; SELECT queen.report_worker('{name}', 'g', '{{q}}', '{details}')"
        ));
    }

    /// Stops or kills a process.
    fn end(&mut self, mut process: Process) {
        self.end_transaction(&mut process);
        while !process.held.is_empty() {
            self.settle(&mut process);
        }
        if !self.random.once_in(3) {
            self.report(&process, json!({"stopped": true}));
            self.claims.retain(|claim| claim.process != process.name);
            self.judge_group();
        }
    }

    fn round_of_reports(&mut self) {
        self.let_a_round_pass();
        self.judge_group();
    }

    fn let_a_round_pass(&mut self) {
        self.driver.clock.advance(ROUND);
        self.statements.push(format!("SELECT pg_sleep({})", ROUND.as_secs()));
        let processes = std::mem::take(&mut self.processes);
        processes.iter().for_each(|process| self.report(process, json!({})));
        for claim in &mut self.claims {
            claim.silent_rounds += usize::from(processes.iter().all(|process| process.name != claim.process));
        }
        self.claims.retain(|claim| claim.silent_rounds < SILENT_ROUNDS);
        self.processes = processes;
    }

    fn judge_group(&mut self) {
        self.claims.sort_by_key(|claim| claim.rank);
        for Claim { settings, .. } in &self.claims {
            let handles_b = settings["handlers"][0]["types"][1] == "b";
            self.wants_b = handles_b || (self.wants_b && settings["ignore"][0] != "b");
        }
        self.is_ordered = self.claims.iter().any(|claim| claim.settings["ordered"].is_true());
        let newest = &self.claims.last().expect("a living process").settings;
        let key_concurrency = newest["keyConcurrency"].as_i64().unwrap_or(0);
        let stored = self.db.read(
            "SELECT json_build_array(options ->> 'parallel' = 'none', options -> 'rateLimit', options -> 'partitionConcurrency',
                                     'b' = ANY (event_types)) FROM queen.consumer_groups",
        );
        let expected = json!([self.is_ordered, newest["rate"][0], key_concurrency, self.wants_b]);
        ensure_same!(stored, expected, "claim: the order, the rate, the key concurrency and the type b");
    }

    fn judge_drop(&mut self) {
        let drop = "SELECT queen.drop_consumer_group('g')";
        self.statements.push(drop.to_owned());
        let refusal = self.db.call(drop, || {}).err().map(|error| sqlstate(&error).to_owned());
        ensure_same!(refusal.as_deref(), (!self.claims.is_empty()).then_some("55006"), "claim: the error of a drop");
    }

    /// The drop must work as soon as the last claim has ended.
    fn remove_service(&mut self, last: &Process) {
        if self.random.once_in(2) {
            self.report(last, json!({"stopped": true}));
            self.claims.retain(|claim| claim.process != last.name);
        }
        self.judge_drop();
        while !self.claims.is_empty() {
            self.let_a_round_pass();
            self.judge_drop();
        }
    }

    fn push(&mut self) {
        let key = self.random.pick(&["one", "two"]);
        for name in [self.random.pick(&["a", "a", "a", "b"]), "a"] {
            let n = self.statements.len() as i64;
            self.call(format!("SELECT queen.push('q', '{}', '{key}')", json!({"type": name, "n": n})));
            self.open.extend((name == "a").then_some((n, key)));
        }
    }

    fn pop(&mut self, process: &mut Process) {
        let count_ignored = || process.db.read("SELECT passed FROM queen.consumer_groups");
        let ignored = count_ignored();
        let query = format!(
            "SELECT payload_text::json -> 'n' AS n, partition_id, transaction_id, lease_id FROM queen.pop_events('q', 'g', '{}', 3)",
            process.settings
        );
        let rows = self.call_in(process, &crate::connection::as_json(&query));
        ensure!(!self.wants_b || count_ignored() == ignored, "lost: the pop ignores a type of the group");
        for row in rows.items() {
            let n = row["n"].number();
            let is_held = self
                .processes
                .iter()
                .chain([&*process])
                .any(|other| other.held.iter().any(|held| held["n"] == n) || other.completed.contains(&n));
            ensure!(!is_held && !self.completed.contains(&n), "twice: the pop takes event {n}");
            process.held.push(row.clone());
            self.judge_order(n, process);
        }
    }

    /// Only an event that was taken without order may come beside others.
    fn judge_order(&mut self, n: i64, process: &Process) {
        let Some(&key) = self.open.get(&n) else { return };
        if !self.is_ordered {
            self.taken_in_parallel.insert(n, key);
        } else if !self.taken_in_parallel.contains_key(&n) {
            let earlier = self.open.range(..n).find(|(other, of)| **of == key && !process.completed.contains(other));
            ensure!(earlier.is_none(), "order: event {n} comes before the end of {earlier:?}");
            self.back_in_order += usize::from(self.taken_in_parallel.values().any(|&of| of == key));
        }
    }

    fn settle(&mut self, process: &mut Process) {
        for row in std::mem::take(&mut process.held) {
            if self.random.once_in(5) {
                process.held.push(row);
                continue;
            }
            let status = self.random.pick(&["completed", "completed", "completed", "completed", "retry", "release"]);
            let [partition, id, lease] = ["partition_id", "transaction_id", "lease_id"].map(|name| row[name].text());
            let ack = format!("SELECT success FROM queen.ack('{partition}', '{id}', '{status}', 'g', '{lease}')");
            ensure!(self.acknowledge(process, &ack), "lost: the lease of event {} is gone", row["n"]);
            process.completed.extend((status == "completed").then(|| row["n"].number()));
        }
        if process.held_at_begin.is_none() {
            self.note_commit(process);
        }
    }

    /// An open pop keeps the lock on the cursor of a leased key whose hint it has moved. If the ack waits for that, the pop's
    /// transaction ends.
    fn acknowledge(&mut self, process: &Process, ack: &str) -> bool {
        self.statements.push(format!("/* {} */ {ack}", process.name));
        let wait = format!(
            "SELECT json_build_array((pg_blocking_pids({0}))[1],
                        EXISTS (SELECT FROM pg_locks WHERE (pid, locktype, relation) = ({0}, 'tuple', 'queen.cursor'::regclass)))",
            process.db.pid()
        );
        let answer = process.db.call(ack, || {
            let wait = self.db.peek(&wait);
            let Some(n) = self.processes.iter().position(|other| wait[0] == other.db.pid()) else { return };
            ensure!(wait[1].is_true(), "the ack waits for another lock than a cursor's");
            let mut other = self.processes.remove(n);
            self.end_transaction(&mut other);
            self.processes.insert(n, other);
        });
        answer.unwrap_or_else(|error| violation!("the ack fails: {}", describe(&error)))[0].is_true()
    }

    fn note_commit(&mut self, process: &mut Process) {
        self.open.retain(|n, _| !process.completed.contains(n));
        self.completed.extend(process.completed.drain(..));
    }

    fn begin(&mut self, process: &mut Process) {
        self.call_in(process, "BEGIN");
        process.held_at_begin = Some(process.held.clone());
    }

    fn end_transaction(&mut self, process: &mut Process) {
        let Some(held) = process.held_at_begin.take() else { return };
        if self.random.once_in(2) {
            self.call_in(process, "COMMIT");
            self.note_commit(process);
        } else {
            self.call_in(process, "ROLLBACK");
            process.held = held;
            process.completed.clear();
        }
    }

    /// An ordered subscriber replaces all others, and must get what is left without a further push.
    fn drain(&mut self) {
        self.start(json!({"handlers": [{"types": ["a", "b"]}], "ordered": true, "rate": [0, 2]}));
        while self.processes.len() > 1 {
            let other = self.processes.remove(0);
            self.end(other);
        }
        self.round_of_reports();
        let mut last = self.processes.remove(0);
        for _ in 0..10 * STEPS {
            if last.held.is_empty() && !self.call_in(&last, "CALL queen.wait('q', 'g', 0)").is_true() {
                break;
            }
            self.pop(&mut last);
            self.settle(&mut last);
        }
        ensure!(self.open.is_empty(), "hidden: the events {:?} are left", self.open);
        ensure_same!(self.db.read_rows("SELECT problem FROM queen.verify()"), Vec::<Value>::new(), "verify");
        self.remove_service(&last);
    }
}
