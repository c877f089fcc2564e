//! Runs histories side by side, each in its own thread and cluster, and reports those that fail.

use crate::coverage::Coverage;
use crate::history::History;
use crate::preset::{self, Entrance};
use crate::verdict::{Stop, catch};
use queen_tests::Cluster;
use queen_tests::compare::mask_uuids;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// Databases of one cluster share transaction ids and queen's shared memory, so each history needs its own to repeat.
pub fn start_cluster() -> Cluster {
    Cluster::start_with(&[
        // Housekeeping happens only in the steps that expect it.
        queen_tests::NO_BACKGROUND_WORKER,
        ("queen.encryption_keys", "one:0101010101010101010101010101010101010101010101010101010101010101"),
        // A first pop starts a worker, and behaves differently if none is free.
        ("max_worker_processes", "32"),
        ("max_prepared_transactions", "64"),
        ("max_parallel_workers_per_gather", "0"),
        // These would act by the real time.
        ("autovacuum", "off"),
        ("bgwriter_lru_maxpages", "0"),
        ("checkpoint_timeout", "1d"),
        ("jit", "off"),
        ("log_min_error_statement", "panic"),
    ])
}

pub type Steps = fn(&mut History, &Cluster);

#[derive(Default)]
pub struct Report {
    pub coverage: Coverage,
    /// The steps and answers of a single history, with their times. PostgreSQL draws some ids itself, so all are masked.
    pub trace: String,
    /// How many have had each entrance.
    histories: BTreeMap<Entrance, usize>,
    undecided: usize,
    failures: Vec<String>,
}

impl Report {
    /// Runs `steps` on a new history, and records how it ends.
    pub fn of(seed: u64, steps: Steps) -> Self {
        let cluster = start_cluster();
        let mut history = History::new(&cluster, seed);
        let ending = catch(|| steps(&mut history, &cluster));
        let mut violations = Vec::from_iter(history.wrong_view.take());
        if let Err(Stop::Violation(text)) = &ending {
            violations.push(format!("step {}: {text}", history.step));
        }
        let failures: Vec<String> =
            violations.iter().map(|text| format!("seed {seed} ({}), {text}", history.theme.name)).collect();
        if !failures.is_empty() {
            println!("--- steps of seed {seed}\n{}\n--- {}\n", history.trace.join("\n"), failures.join("\n--- "));
        }
        let undecided = usize::from(matches!(ending, Err(Stop::Undecided)));
        let trace = mask_digests(&mask_uuids(&history.trace.join("\n")));
        let histories = BTreeMap::from([(preset::of_seed(seed), 1)]);
        Self { coverage: std::mem::take(&mut history.coverage), trace, histories, undecided, failures }
    }

    fn add(&mut self, other: Self) {
        self.coverage.add(other.coverage);
        for (entrance, histories) in other.histories {
            *self.histories.entry(entrance).or_default() += histories;
        }
        self.undecided += other.undecided;
        self.failures.extend(other.failures);
    }

    pub fn assert_no_violation(&self) {
        let Self { histories, undecided, failures, coverage, .. } = self;
        let calls: usize = coverage.functions.values().sum();
        let total: usize = histories.values().sum();
        println!("histories by their entrance: {histories:?}");
        println!("{total} histories with {calls} calls; {undecided} ended early: {:?}", coverage.functions);
        println!("flows have counted {:?}", coverage.flow_outcomes);
        assert!(failures.is_empty(), "QUEEN_MODEL_SEED=<seed> repeats a history:\n{}", failures.join("\n"));
    }
}

/// The digest of a replay plan depends on ids that PostgreSQL has drawn.
fn mask_digests(trace: &str) -> String {
    let mut parts: Vec<&str> = trace.split(r#""digest":""#).collect();
    parts[1..].iter_mut().for_each(|part| *part = part.trim_start_matches(|c| c != '"'));
    parts.join(r#""digest":""#)
}

/// Calls `run` for each seed.
pub fn side_by_side(seeds: impl Iterator<Item = u64> + Send, run: impl Fn(u64) -> Report + Sync) -> Report {
    let (seeds, total) = (Mutex::new(seeds), Mutex::new(Report::default()));
    let next_seed = || seeds.lock().expect("the seeds").next();
    std::thread::scope(|scope| {
        for _ in 0..=std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let report = run(seed);
                    total.lock().expect("the report").add(report);
                }
            });
        }
    });
    total.into_inner().expect("the report")
}
