//! The law: **a group gets the same messages, in the same order and under the same limits, whatever other groups do.**
//!
//! A seed is played twice on the same clock, with and without the steps of the others. The first play is the model of the second.

use crate::connection::{Connection, Driver, Json};
use crate::history::START;
use crate::random::Random;
use crate::verdict::{Stop, catch};
use queen_tests::Cluster;
use queen_tests::clock::Clock;
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

const STEPS: usize = 120;
const LEASE_SECONDS: i64 = 2;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Protection {
    Full,
    ReplaysReachAll,
    NoOwnOptions,
}

/// Returns the statements up to the first step in which the group `ours` sees something else beside other groups.
pub fn first_difference(cluster: &Cluster, seed: u64, protection: Protection) -> Option<String> {
    let [alone, beside] = [None, Some(Random::new(!seed))].map(|others| {
        let mut play = Play::new(cluster, seed, protection);
        if let Err(Stop::Violation(text)) = catch(|| play.run(others)) {
            panic!("seed {seed}:\n{}\n{text}", play.statements.join("\n"));
        }
        play
    });
    assert!(alone.deliveries > 0, "seed {seed} delivers nothing");
    let ((expected, _), (seen, statements)) =
        alone.seen.iter().zip(&beside.seen).find(|(one, other)| one.0 != other.0)?;
    Some(format!(
        "{}\n\nalone:         {expected}\nbeside others: {seen}",
        beside.statements[..*statements].join(";\n")
    ))
}

struct Play {
    random: Random,
    db: Connection,
    /// The other groups have a session of their own, because the pops of one share their turns between retries and new messages.
    other_db: Connection,
    driver: Rc<Driver>,
    partitions: &'static [&'static str],
    /// Whether the plans choose who gets a replay, and not the queue.
    plans_choose: bool,
    /// The statements of `ours`.
    start: String,
    pop: String,
    is_ordered: bool,
    held: Vec<Value>,
    lease_ends: Vec<i64>,
    pushed: i64,
    deliveries: usize,
    /// What `ours` has seen, and after how many statements.
    seen: Vec<(String, usize)>,
    statements: Vec<String>,
}

impl Play {
    fn new(cluster: &Cluster, seed: u64, protection: Protection) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let database = cluster.fresh_database_blocking();
        let mut random = Random::new(seed);
        let clock = Clock::repeatable(cluster, &database, START, seed);
        let driver = Rc::new(Driver { runtime, clock, statement_time: Duration::ZERO });
        let (rate, is_ordered, of_key) = (random.pick(&[0, 0, 2]), seed.is_multiple_of(2), random.pick(&[1, 2, 50]));
        let options = json!({
            "parallel": if is_ordered { "none" } else { "all" }, "rateLimit": rate,
            "partitionConcurrency": of_key, "maxDeliveries": random.pick(&[0, 3]), "deadlines": random.once_in(2),
        });
        let settings = json!({
            "handlers": [{"types": ["a", "b"]}], "ordered": is_ordered, "rate": [rate, 1], "attempts": 1,
            "keyConcurrency": (!is_ordered).then_some(of_key),
        });
        let (each, configure) =
            ("pop_each('q', 'ours', BATCH)".to_owned(), format!("configure_group('q', 'ours', '{options}')"));
        let newest = "pop('q', 'ours', BATCH, max_partitions => 0, conflation => true)";
        let (start, pop) = match seed / 2 % 4 {
            _ if protection == Protection::NoOwnOptions => ("configure_group('q', 'ours')".to_owned(), each),
            0 | 1 => (
                format!("declare_events('q', 'ours', '{settings}')"),
                format!("pop_events('q', 'ours', '{settings}', BATCH)"),
            ),
            2 => (configure, each),
            _ => (
                format!("{configure} FROM (SELECT count(queen.release(lease_id)) FROM queen.{newest}) p"),
                newest.to_owned(),
            ),
        };
        let plans_choose = protection == Protection::Full && random.once_in(3);
        let of_queue = json!({
            "replayTo": if plans_choose || protection == Protection::ReplaysReachAll { "all" } else { "group" },
            "leaseTime": LEASE_SECONDS, "retryLimit": 2, "retryBackoff": "fixed", "retryDelay": 300, "retryJitter": 0,
            "encryptionEnabled": random.once_in(3),
        });
        let mut play = Self {
            db: Connection::open(&driver, cluster, &database),
            other_db: Connection::open(&driver, cluster, &database),
            // Which partition gets the last place of a rate is left open.
            partitions: if rate > 0 { &["one"] } else { &["Default", "one", "two"] },
            random,
            driver,
            plans_choose,
            start: start.replace("BATCH", "50"),
            pop,
            is_ordered,
            held: Vec::new(),
            lease_ends: Vec::new(),
            pushed: 0,
            deliveries: 0,
            seen: Vec::new(),
            statements: Vec::new(),
        };
        play.call(format!("configure('q', '{of_queue}')"));
        play
    }

    fn run(&mut self, mut others: Option<Random>) {
        let first_step = self.random.pick(&[0, 3, 30]);
        for step in 0..STEPS {
            self.driver.clock.advance(Duration::from_millis(7));
            if let Some(random) = &mut others {
                std::mem::swap(&mut self.db, &mut self.other_db);
                self.step_of_another(random);
                std::mem::swap(&mut self.db, &mut self.other_db);
            }
            self.driver.clock.advance(Duration::from_millis(self.random.pick(&[3, 3, 3, 450, 1150])));
            match self.random.below(12) {
                _ if step == first_step => _ = self.call(self.start.clone()),
                0..=2 => self.push(),
                _ if step < first_step => {}
                3..=6 => self.take(),
                7..=9 => self.settle(),
                10 => self.replay("ours", None),
                _ => _ = self.call("maintain()".to_owned()),
            }
        }
        let outcomes = self.db.read_rows(
            "SELECT m.payload -> 'n' AS n, r.outcome
               FROM queen.messages('q', max_rows => 1000) m, queen.job_result('q', m.message_id, 'ours') r
              WHERE m.transaction_id LIKE 'm%' AND m.payload ->> 'type' <> 'c' ORDER BY 1",
        );
        outcomes.iter().for_each(|outcome| self.note(outcome.to_string()));
        ensure_same!(self.db.read_rows("SELECT problem FROM queen.verify()"), Vec::<Value>::new(), "verify");
    }

    fn call(&mut self, call: String) -> Value {
        self.statements.push(format!("SELECT queen.{call}"));
        self.db.read(&format!("SELECT queen.{call}"))
    }

    fn note(&mut self, seen: String) {
        self.seen.push((seen, self.statements.len()));
    }

    fn push(&mut self) {
        let partition = self.random.pick(self.partitions);
        let item = |_| {
            self.pushed += 1;
            let payload = json!({"n": self.pushed, "key": partition, "type": self.random.pick(&["a", "b", "c"])});
            let headers = self.random.once_in(8).then(|| json!({"x-deadline": "2020-01-01T00:00:00Z"}));
            json!({"queue": "q", "partition": partition, "transactionId": format!("m{}", self.pushed), "payload": payload, "headers": headers})
        };
        let items = Value::from_iter((0..2).map(item));
        self.call(format!("push_items('{items}')"));
    }

    /// After a session has met retries ten times in a row, chance decides whether they come before new messages. That count
    /// depends on the order of the partitions, which is left open. A new message of another queue resets it.
    fn pop_retries_first(&mut self, query: &str) -> Vec<Value> {
        self.db.read("SELECT status FROM queen.push('elsewhere', '0')");
        self.db.read("SELECT queen.ack_lease(lease_id) FROM queen.pop('elsewhere')");
        self.db.read_rows(query)
    }

    /// New messages overtake one that must come alone, unless its parallel partition happens to be the first of a pop.
    fn depends_on_first_partition(&mut self) -> bool {
        let has_suspect = "SELECT count(*) > 0 FROM queen.delivery JOIN queen.subscription USING (gid)
                            WHERE name = 'ours' AND attempts >= 2 AND due_at <= clock_timestamp()";
        !self.is_ordered && self.partitions.len() > 1 && self.db.read(has_suspect).is_true()
    }

    /// The delivery hint of a lease is due up to 100 ms after its end. Whether a pop finds it earlier is left open.
    fn await_hints_of_expiries(&mut self) {
        let clock = &self.driver.clock;
        while self.lease_ends.iter().any(|end| (0..100_000).contains(&(clock.now() - end))) {
            clock.advance(Duration::from_millis(100));
        }
        self.lease_ends.push(clock.now() + LEASE_SECONDS * 1_000_000);
    }

    fn take(&mut self) {
        self.await_hints_of_expiries();
        let batch = if self.depends_on_first_partition() { "1" } else { "50" };
        let query = format!(
            "SELECT payload_text::json AS payload, partition_id, transaction_id, lease_id, delivery_attempt, failures FROM queen.{}",
            self.pop.replace("BATCH", batch)
        );
        let mut rows = self.pop_retries_first(&query);
        // A message that must come alone ends a pop, and which partition comes first is left open.
        let mut may_have_more = !rows.is_empty() && self.partitions.len() > 1;
        while may_have_more {
            let more = self.pop_retries_first(&query);
            self.statements.push(query.clone());
            may_have_more = !more.is_empty();
            rows.extend(more);
        }
        self.statements.push(query);
        rows.sort_by_key(|row| row["payload"]["key"].to_string());
        let seen = rows.iter().map(|row| json!([row["payload"], row["delivery_attempt"], row["failures"]]));
        self.note(format!("delivered: {}", Value::from_iter(seen)));
        let counts = self.db.read(
            "SELECT json_build_array(pending, processing, passed, (SELECT count(*) FROM queen.dlq('q', 'ours')))
               FROM queen.consumer_groups WHERE consumer_group = 'ours'",
        );
        self.note(format!("pending, processing, passed and dead: {counts}"));
        self.deliveries += rows.len();
        self.held.extend(rows);
    }

    fn settle(&mut self) {
        for row in std::mem::take(&mut self.held) {
            let status = self.random.pick(&["completed", "completed", "completed", "failed", "retry", "dlq"]);
            let item = json!({
                "partitionId": row["partition_id"], "transactionId": row["transaction_id"], "leaseId": row["lease_id"], "status": status,
            });
            self.call(format!("ack_batch('[{item}]', 'ours')"));
        }
    }

    /// Replays or repairs a dead letter of the group, if it has one.
    fn replay(&mut self, group: &str, repair: Option<&str>) {
        let id = self.db.read(&format!(
            r#"SELECT id FROM queen.dlq('q', '{group}', max_rows => 1000) ORDER BY partition, "offset" LIMIT 1"#
        ));
        let Some(id) = id.as_str() else { return };
        const INSIST: &str = "if_overtaken => 'replay'";
        let plan = format!("dlq_plan_for('group', 'why', 'how', '{{{id}}}', rate => 1000, canary => 0, {INSIST}");
        self.call(match (self.plans_choose, repair) {
            (false, None) => format!("dlq_move_v1('{id}')"),
            (false, Some(payload)) => format!("dlq_repair('{id}', '{payload}', 'corrected', {INSIST})"),
            (true, None) => format!("dlq_run((queen.{plan}) ->> 'planId')::uuid)"),
            (true, Some(payload)) => {
                format!("dlq_send_repair((queen.{plan}, repair => '{payload}') ->> 'planId')::uuid)")
            }
        });
        self.db.read("CALL queen.run_replays(30000)");
    }

    fn step_of_another(&mut self, random: &mut Random) {
        let group = random.pick(&["worker", "worker", "subscriber", "script"]);
        let exists = format!("SELECT count(*) = 1 FROM queen.consumer_groups WHERE consumer_group = '{group}'");
        let settings = json!({"handlers": [{"types": ["b", "c"], "batch": 3}], "ordered": false, "rate": [5, 2]});
        let pop = if group == "subscriber" {
            format!("pop_events('q', '{group}', '{settings}')")
        } else {
            format!("pop_each('q', '{group}', 3)")
        };
        let call = match (random.below(16) * usize::from(self.db.read(&exists).is_true()), group) {
            (0, "worker") => {
                let start = ["oldest", "now"][self.statements.len() % 2];
                let settings = json!({"attempts": 1, "ordered": random.once_in(4), "start": start});
                format!("declare_jobs('q', 'worker', '{settings}')")
            }
            (0, "subscriber") => format!("declare_events('q', 'subscriber', '{settings}')"),
            (0, _) => format!("configure_group('q', 'script', '{}')", json!({"parallel": "all", "concurrency": 2})),
            (1, _) => format!("keep_rate('a worker', true, 'q', {}, 2)", random.pick(&[0, 3])),
            (2, _) => {
                format!("seek('q', '{group}', {})", random.pick(&["to_end => true", "to_timestamp => '-infinity'"]))
            }
            (3, _) => format!("{}_group('q', '{group}')", random.pick(&["pause", "resume", "resume"])),
            (4, _) if random.once_in(2) => format!("drop_consumer_group('{group}', 'q', force => true)"),
            (4 | 5, _) => format!("ack_lease(lease_id) FROM queen.{pop}"),
            (6, "subscriber") => format!(
                r#"fail_once(lease_id, ARRAY(SELECT json_array_elements_text(event -> 'ids')::uuid), '{{"error": "early"}}') FROM queen.{pop}"#
            ),
            (6..=10, _) => {
                format!("ack(partition_id, transaction_id, status => 'dlq', lease_id => lease_id) FROM queen.{pop}")
            }
            _ => return self.replay(group, random.once_in(3).then_some(r#"{"n": 0, "type": "b"}"#)),
        };
        self.call(call);
    }
}
