//! The law: **a subscriber with `blockOnDeadLetter` completes each key's events in stored order, with repairs in their
//! originals' places, and its rebuild gets the same sequence.**
//!
//! The histories meet the option with all others, and with open transactions. This adds what only subscribers have: types,
//! handlers of batches, replays for one group, declarations and rebuilds.

mod account;
mod give_up;
mod operator;
mod subscriber;

use crate::connection::{Connection, Driver, Json, as_json};
use crate::history::START;
use crate::random::Random;
use crate::reference::Name;
use crate::verdict::{Stop, catch};
use account::{Account, Event};
use queen_tests::Cluster;
use queen_tests::clock::Clock;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const STEPS: usize = 160;
const NO_KEY: Name = "Default";
const KEYS: [Name; 3] = ["one", "two", NO_KEY];
const LEDGER: Name = "ledger";
/// Changes the option in its declarations, whereas an administrator changes that of [`LEDGER`].
const AUDIT: Name = "audit";
/// Starts at a random step, and then fails and is repaired like the others.
const EARLY_REBUILD: Name = "early_rebuild";
/// Starts when [`LEDGER`] has finished.
const REBUILD: Name = "rebuild";

/// The fixed seeds must reach each of these.
pub const SITUATIONS: [&str; 14] = [
    "an event is given up without a block",
    "an event is given up behind a block",
    "a replay is given up behind a block",
    "a replay comes before events that have waited",
    "a replay fails again",
    "a batch fails",
    "several events of a key fail together",
    "a repair frees a key",
    "a discard frees a key",
    "a plan frees a key",
    "the option frees a key",
    "a second reading follows a decision",
    "a rebuild follows a decision",
    "retention deletes events of a blocked key",
];

/// Plays a seed, and returns the [`SITUATIONS`] that it has reached.
pub fn play(cluster: &Cluster, seed: u64) -> BTreeSet<&'static str> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let database = cluster.fresh_database_blocking();
    let clock = Clock::repeatable(cluster, &database, START, seed);
    let driver = Rc::new(Driver { runtime, clock, statement_time: Duration::from_millis(3) });
    let mut play = Play {
        db: Connection::open(&driver, cluster, &database),
        driver,
        random: Random::new(seed),
        groups: BTreeMap::new(),
        last_number: 0,
        reached: BTreeSet::new(),
        statements: Vec::new(),
    };
    if let Err(Stop::Violation(text)) = catch(|| play.run(!seed.is_multiple_of(2))) {
        panic!("{};\n{text}\nQUEEN_MODEL_SEED={seed} repeats this history", play.statements.join(";\n"));
    }
    let reached = std::mem::take(&mut play.reached);
    drop(play);
    cluster.drop_database(&database);
    reached
}

#[derive(Clone)]
struct Group {
    settings: Value,
    blocks: bool,
    accounts: BTreeMap<Name, Account>,
    leases: Vec<subscriber::Lease>,
}

struct Play {
    driver: Rc<Driver>,
    db: Connection,
    random: Random,
    groups: BTreeMap<Name, Group>,
    last_number: i64,
    reached: BTreeSet<&'static str>,
    statements: Vec<String>,
}

impl Play {
    fn run(&mut self, has_retention: bool) {
        let options = json!({
            "leaseTime": 60, "completedRetentionSeconds": i32::from(has_retention), "retentionSeconds": 0,
            "encryptionEnabled": self.random.once_in(3), "deadLetterPayload": self.random.pick(&["keep", "encrypt"]),
        });
        self.call(&format!("configure('q', '{options}')"));
        for name in [LEDGER, AUDIT] {
            self.subscribe(name, None);
        }
        for _ in 0..STEPS {
            let name = Some(self.random.pick(&[LEDGER, LEDGER, LEDGER, AUDIT, EARLY_REBUILD]));
            let name = name.filter(|name| self.groups.contains_key(name)).unwrap_or(LEDGER);
            match self.random.below(40) {
                0 => self.expire_leases(),
                1 | 2 => self.replay_by_plan(name),
                3 if !self.groups.contains_key(EARLY_REBUILD) => self.subscribe(EARLY_REBUILD, Some(LEDGER)),
                4 | 5 => self.maintain(name),
                6..=8 => self.roll_back_steps(name),
                9 | 10 => self.fail_whole_batch(name),
                11 | 12 => self.give_up_and_mend(name),
                _ => self.step(name),
            }
            self.check_blocked_keys();
        }
        self.check_rebuild();
        self.check_starts();
    }

    fn step(&mut self, name: Name) {
        match self.random.weighted(&[24, 8, 44, 14, 2, 4, 1]) {
            0 => self.push(),
            1 => self.pop(name),
            2 => {
                self.pop(name);
                self.settle(name);
            }
            3 => self.decide(name),
            4 => self.read_again(name),
            5 => self.change_option(name),
            _ => self.erase(),
        }
    }

    fn roll_back_steps(&mut self, name: Name) {
        let before = self.groups.clone();
        self.execute("BEGIN");
        (0..3).for_each(|_| self.step(name));
        self.execute("ROLLBACK");
        self.groups = before;
    }

    fn execute(&mut self, sql: &str) -> Value {
        self.statements.push(sql.to_owned());
        self.db.read(sql)
    }

    fn call(&mut self, call: &str) -> Value {
        self.execute(&format!("SELECT queen.{call}"))
    }

    fn rows(&mut self, query: &str) -> Vec<Value> {
        let rows = self.db.read(&as_json(query));
        self.statements.push(format!("{query} /* {rows} */"));
        rows.items().to_vec()
    }

    fn reach(&mut self, situation: &'static str, is_reached: bool) {
        self.reached.extend(is_reached.then_some(situation));
    }

    fn group(&mut self, name: Name) -> &mut Group {
        self.groups.get_mut(name).expect("a group")
    }

    fn account(&mut self, name: Name, key: &str) -> &mut Account {
        self.group(name).accounts.get_mut(key).expect("a key")
    }

    fn accounts(&mut self, key: &str) -> impl Iterator<Item = &mut Account> {
        self.groups.values_mut().filter_map(move |group| group.accounts.get_mut(key))
    }

    fn new_payload(&mut self, key: &str) -> Value {
        self.last_number += 1;
        json!({"n": self.last_number, "key": key, "type": self.random.pick(&["a", "a", "b", "b", "b", "ignored"])})
    }

    /// A repair must have a type that the groups handle.
    fn new_repair(&mut self, key: &str) -> Value {
        let mut payload = self.new_payload(key);
        if payload["type"] == "ignored" {
            payload["type"] = "a".into();
        }
        payload
    }

    fn push(&mut self) {
        let key = KEYS[self.random.weighted(&[4, 3, 1])];
        self.push_to(key);
    }

    fn push_to(&mut self, key: Name) {
        let mut items = Vec::new();
        for _ in 0..=self.random.below(3) {
            let headers = self.random.once_in(12).then(|| json!({"x-deadline": "2020-01-01T00:00:00Z"}));
            items.push(json!({"queue": "q", "partition": key, "payload": self.new_payload(key), "headers": headers}));
        }
        let rows = self.rows(&format!(r#"SELECT "offset" FROM queen.push_batch('{}') ORDER BY index"#, json!(items)));
        for (item, row) in items.iter().zip(rows) {
            let mut event = event_of(&item["payload"], row["offset"].number());
            event.is_expired = !item["headers"].is_null();
            event.is_handled &= !event.is_expired;
            self.accounts(key).for_each(|account| account.append(&event, false));
        }
    }

    /// The view has exactly the blocked keys, each with its open dead letter and the events behind it.
    /// After a seek back, an unfinished replay counts besides its original.
    fn check_blocked_keys(&self) {
        let shown = self.db.read(
            r#"SELECT json_agg(json_build_array(b.consumer_group, b.partition, d.at_offset, b.waiting - (
                          SELECT count(u.replay_at) FROM queen.substitute u JOIN queen.partition p USING (pid)
                           WHERE (u.consumer_group, p.partition_id) = (b.consumer_group, b.partition_id) AND NOT u.taken))
                               ORDER BY b.consumer_group, b.partition)
                 FROM queen.blocked_keys b LEFT JOIN queen.dead_letter_record d ON d.id = b.dlq_id AND d.status = 'pending'"#,
        );
        let mut expected = Vec::new();
        for (name, group) in &self.groups {
            for (key, account) in &group.accounts {
                let waiting = account.places.iter().filter(|place| place.offset > account.next).count();
                expected.extend(account.blocking_offset().map(|offset| json!([name, key, offset, waiting])));
            }
        }
        ensure_same!(shown.items(), &expected[..], "view: the blocked keys with dead offset and waiting events");
    }

    fn check_rebuild(&mut self) {
        self.replay_by_plan(LEDGER);
        self.catch_up(LEDGER);
        self.subscribe(REBUILD, Some(LEDGER));
        self.catch_up(REBUILD);
        for (key, account) in &self.groups[LEDGER].accounts {
            ensure!(account.owed().next().is_none(), "hidden: {key} is left with {account:?}");
            if !account.is_outside_law {
                ensure_same!(self.groups[REBUILD].accounts[key].effects, account.effects, "order: the rebuilt {key}");
            }
        }
        ensure_same!(self.db.read_rows("SELECT problem FROM queen.verify()"), Vec::<Value>::new(), "verify");
    }
}

fn event_of(payload: &Value, offset: i64) -> Event {
    Event { offset, number: payload["n"].number(), is_handled: payload["type"] != "ignored", is_expired: false }
}
