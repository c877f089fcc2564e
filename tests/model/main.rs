//! Makes random calls, and compares their results with those of a model in memory.
//!
//! The calls of a history depend only on its seed. `QUEEN_MODEL_SEEDS=1000` runs this many histories instead of 120.
//! `QUEEN_MODEL_SEED=17` runs only this one and prints all calls.

mod history;
mod parallel;
mod random;
mod reference;

use history::run;

/// Seeds of histories that have found a bug.
const REGRESSIONS: &[u64] = &[
    // A pop skipped delivery hints that its session had used in a rolled back transaction. This history finds the bug
    // only if the hints are older than 0.1 seconds. `races/initial_scan.rs` has a test that always finds it.
    93,
];

/// Runs these histories one after the other, in one database.
async fn run_all(seeds: impl IntoIterator<Item = u64>) {
    // Leave no free worker process that could subscribe a group, because such a group stays subscribed after a rollback,
    // which the model does not know.
    let cluster = queen_tests::Cluster::start_with(&[
        ("max_worker_processes", "2"),
        ("queen.default_parallel", "none"),
        queen_tests::NO_BACKGROUND_WORKER,
    ]);
    let db = cluster.fresh_database().await;
    for seed in seeds {
        run(&cluster, &db, seed).await;
    }
}

fn environment_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn results_of_random_calls_match_the_model() {
    if let Some(seed) = environment_number("QUEEN_MODEL_SEED") {
        return run_all([seed]).await;
    }
    // One history keeps only one core busy, so run two at a time.
    let seeds = environment_number("QUEEN_MODEL_SEEDS").unwrap_or(120);
    tokio::join!(run_all(0..seeds / 2), run_all(seeds / 2..seeds));
}

#[tokio::test(flavor = "multi_thread")]
async fn results_of_histories_that_found_a_bug_match_the_model() {
    run_all(REGRESSIONS.iter().copied()).await;
}
