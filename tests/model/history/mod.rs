//! A history: one thread chooses a session and a step, makes the call, and judges the result with the model.

mod acks;
mod arrivals;
mod batches;
mod blocks;
mod bulk;
mod calls;
mod dead_letters;
mod deliveries;
mod due;
mod erase;
mod flows;
mod give_up;
mod group_options;
mod groups;
mod housekeeping;
mod ids;
mod job_state;
mod law;
mod leases;
mod outages;
mod outcomes;
mod overlap;
mod overtaken;
mod pops;
mod pushes;
mod queues;
mod rates;
mod run_now;
mod schedules;
mod steps;
mod timers;
mod transactions;
mod views;
mod watcher;
mod whole_flows;
mod work;

use crate::connection::{Connection, Driver};
use crate::coverage::Coverage;
use crate::preset;
use crate::random::Random;
use crate::reference::{Name, Place, State};
use crate::themes::{self, Theme};
use crate::time::{Moment, SECOND};
pub use batches::BATCH_SITUATIONS;
pub use blocks::BLOCK_SITUATIONS;
use queen_tests::Cluster;
use queen_tests::clock::Clock;
pub use rates::CountedPop;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::Duration;
use transactions::Session;
use watcher::Watcher;
use work::Hold;

const STEPS: usize = 200;
const STEPS_BETWEEN_VERIFICATIONS: usize = 20;

/// Histories begin in the minute after 2050-06-01 00:00 UTC, which must be later than the real time of their template.
pub const START: i64 = 2_537_654_400 * SECOND;
/// How long a statement takes, from a fast machine to an overloaded one.
const STATEMENT_MICROS: [u64; 4] = [101, 503, 2003, 7001];

/// The first session stays in autocommit mode.
const SESSIONS: usize = 4;

/// A message as a pop has returned it, even if the pop was rolled back or the lease has ended.
#[derive(Clone)]
struct Ticket {
    place: Place,
    offset: i64,
    key: String,
    lease: Rc<str>,
}

pub struct History {
    pub theme: &'static Theme,
    pub step: usize,
    pub trace: Vec<String>,
    pub coverage: Coverage,
    /// The first count or status of a view that differed from the model.
    pub wrong_view: Option<String>,
    seed: u64,
    /// Whether the database has called `use_defaults`, and not withdrawn that.
    has_chosen_defaults: bool,
    random: Random,
    /// The steps that are left of the theme's current phrase.
    phrase: std::str::SplitWhitespace<'static>,
    database: String,
    sessions: Vec<Session>,
    /// Connections for sessions whose backend a step terminates.
    spares: Vec<Connection>,
    /// Reads the clock and the views, and is never in a transaction.
    observer: Connection,
    watcher: Watcher,
    /// The index of the session that makes the next call.
    current: usize,
    /// When the last call happened.
    now: Moment,
    committed: State,
    /// What the transactions held that ended during the last call.
    just_released: Vec<Hold>,
    tickets: Vec<Ticket>,
    /// The highest offset that any call has taken in a place, committed or not.
    highest_taken: HashMap<Place, i64>,
    /// The timers that an open transaction held while others fired. They may be late, and be overtaken.
    passed_timers: HashSet<(Name, String)>,
    rates: rates::Rates,
    /// The step in which each group has first asked for new messages, even if that was rolled back.
    first_late_pops: HashMap<Name, usize>,
    /// Counts up, for payloads and ids.
    last_number: i64,
    driver: Rc<Driver>,
}

impl History {
    pub fn new(cluster: &Cluster, seed: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let database = cluster.fresh_database_blocking();
        let mut random = Random::new(!seed);
        let clock = Clock::repeatable(cluster, &database, START + random.below(60 * SECOND as usize) as i64, seed);
        let statement_time = Duration::from_micros(random.pick(&STATEMENT_MICROS));
        let driver = Rc::new(Driver { runtime, clock, statement_time });
        let lock_each_schedule = random.pick(&["on", "off"]);
        let observer = Connection::open(&driver, cluster, &database);
        observer.read(&queen_tests::alter_database(&database, &[("queen.lock_each_schedule", lock_each_schedule)]));
        observer.read(
            "CREATE FUNCTION micros(timestamptz) RETURNS bigint RETURN extract(epoch FROM $1) * 1000000;
             CREATE FUNCTION time_at(bigint) RETURNS timestamptz RETURN to_timestamp(0) + $1 * interval '1 us'",
        );
        Self {
            theme: themes::of_seed(seed),
            step: 0,
            trace: Vec::new(),
            coverage: Coverage::default(),
            wrong_view: None,
            seed,
            has_chosen_defaults: false,
            random: Random::new(seed),
            phrase: "".split_whitespace(),
            sessions: Vec::new(),
            spares: Vec::new(),
            now: Moment::exactly(observer.clock()),
            watcher: Watcher::new(Connection::open(&driver, cluster, &database)),
            database,
            observer,
            current: 0,
            committed: State::default(),
            just_released: Vec::new(),
            tickets: Vec::new(),
            highest_taken: HashMap::new(),
            passed_timers: HashSet::new(),
            rates: rates::Rates::default(),
            last_number: 0,
            first_late_pops: HashMap::new(),
            driver,
        }
    }

    pub fn run(&mut self, cluster: &Cluster) {
        self.begin_history(cluster);
        self.make_steps(STEPS);
        self.drain();
        self.set_clock_back();
    }

    fn begin_history(&mut self, cluster: &Cluster) {
        self.sessions.resize_with(SESSIONS, || Session::new(self.observer.clone()));
        self.connect(cluster);
        self.log(&format!("-- entrance: {:?}", preset::of_seed(self.seed)));
        for queue in self.theme.queues {
            self.create_queue(queue);
            self.autocommit();
        }
    }

    /// Gives every session a new connection.
    fn connect(&mut self, cluster: &Cluster) {
        let open = || Connection::open(&self.driver, cluster, &self.database);
        self.observer = open();
        self.watcher = Watcher::new(open());
        self.spares = vec![open(), open()];
        self.sessions.iter_mut().for_each(|session| session.connection = open());
        self.prepare_views();
    }

    fn make_steps(&mut self, steps: usize) {
        for _ in 0..steps {
            self.step += 1;
            // Each step has its own numbers, so that a change of one step changes few later choices.
            self.random = Random::new(self.seed.wrapping_mul(1_000_003).wrapping_add(self.step as u64));
            self.random = Random::new(self.random.below(usize::MAX) as u64);
            let calls = self.trace.len();
            self.move_defaults_if_due();
            self.make_step();
            self.autocommit();
            if self.trace.len() > calls {
                self.check_views();
                self.check_wait();
                self.check_watcher();
            }
            if self.step.is_multiple_of(STEPS_BETWEEN_VERIFICATIONS) {
                self.verify();
            }
        }
    }

    fn next_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    fn random_queue(&mut self) -> Name {
        self.random.pick(self.theme.queues)
    }

    fn random_partition(&mut self) -> Name {
        self.random.pick(self.theme.partitions)
    }

    fn random_group(&mut self) -> Name {
        self.random.pick(self.theme.groups)
    }

    /// Returns the theme's name with this text.
    fn name(&self, text: &str) -> Name {
        let mut names = self.theme.queues.iter().chain(self.theme.partitions).chain(self.theme.groups);
        names.find(|name| **name == text).unwrap_or_else(|| violation!("no call has used the name {text}"))
    }
}

/// Returns an SQL literal, which is NULL for `None`.
fn literal(value: Option<impl ToString>) -> String {
    value.map_or("NULL".to_owned(), |value| queen_tests::session::quote(&value.to_string()))
}
