//! Runs the cases through a router with two shards.

use crate::scene::{QUEUE, Scene};
use crate::{LANGUAGES, Language, is_long, trial};
use libtest_mimic::Trial;
use queen_tests::session::sqlstate;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};
use std::sync::{LazyLock, Mutex, PoisonError};

/// Why a case does not run through a router.
enum Reason {
    /// It needs this call, which a router refuses.
    Refused(&'static str),
    /// It promotes a standby of the worker's database to get its jobs back, but a router stores none. To a worker, the
    /// failover of a shard is the outage of `lost_shards.rs`.
    PromotesAStandby,
}

const PROCESS_ONCE: Reason = Reason::Refused("queen.process_once('task', gen_random_uuid())");

/// All other cases run through a router, also new ones.
const LEFT_OUT: &[(&str, Reason)] = &[
    ("a_handlers_transaction_has_its_effect_once_although_events_come_again", PROCESS_ONCE),
    ("an_undone_batch_is_split_although_it_has_a_pause", PROCESS_ONCE),
    ("first_time_is_true_once_in_each_group", PROCESS_ONCE),
    ("first_time_ignores_a_causation_id_of_the_producer", PROCESS_ONCE),
    ("first_time_is_false_for_a_job_that_release_0_1_0_has_done", PROCESS_ONCE),
    (
        "a_flow_has_one_last_job_with_the_right_counts_through_a_crash_and_retention",
        Reason::Refused("queen.open_flow('reports', '1')"),
    ),
    ("a_map_reduce_and_a_chain_go_on_after_deaths_and_replays", Reason::Refused("queen.open_flow('steps', '1')")),
    ("a_worker_on_a_standby_pauses_until_the_promotion", Reason::PromotesAStandby),
    ("a_worker_that_starts_during_a_failover_waits_for_the_primary", Reason::PromotesAStandby),
    ("a_worker_follows_its_database_to_a_new_server", Reason::PromotesAStandby),
];

/// The cases that also run without `QUEEN_LONG=1`.
const SHORT: &[&str] = &[
    "an_idle_worker_does_not_pop_between_its_waits",
    "a_failed_batch_costs_only_the_event_that_fails",
    "sessions_may_be_read_only_by_default",
    "ordered_workers_keep_the_order_of_ten_partitions_through_failures_and_deferrals",
    "all_share_one_queue_and_one_rate_limit_and_run_each_job_once",
];

fn case_of(trial: &Trial) -> String {
    trial.name().rsplit("::").next().unwrap().to_owned()
}

/// Returns those of the trials that a router supports, and one that checks the lists.
pub fn select(mut trials: Vec<Trial>) -> Vec<Trial> {
    let cases: Vec<_> = trials.iter().map(case_of).collect();
    trials.retain(|trial| LEFT_OUT.iter().all(|(case, _)| *case != case_of(trial)));
    let selected = trials.into_iter().map(|trial| {
        if is_long() || SHORT.contains(&&*case_of(&trial)) { trial } else { trial.with_ignored_flag(true) }
    });
    let name = "router::the_listed_cases_exist_and_their_calls_are_refused".to_owned();
    selected.chain([trial(name, || check_lists(cases))]).collect()
}

async fn check_lists(cases: Vec<String>) {
    for listed in LEFT_OUT.iter().map(|(case, _)| case).chain(SHORT) {
        assert!(cases.iter().any(|case| case == listed), "there is no case {listed}");
    }
    let scene = Scene::new(Language { route: Route::Router, ..LANGUAGES[0] }).await;
    for (case, reason) in LEFT_OUT {
        if let Reason::Refused(call) = reason {
            let error = scene.session.try_rows(&format!("SELECT {call}")).await.expect_err(case);
            assert_eq!(sqlstate(&error), "0A000", "{case}");
        }
    }
}

/// How the workers of a case reach their queues.
#[derive(Clone, Copy)]
pub enum Route {
    /// As a service with grants.
    Direct,
    /// Directly, with the role `queen_admin`.
    Wide,
    Router,
}

impl Route {
    /// Returns the beginning of the names of its trials.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Direct => "",
            Self::Wide => "wide::",
            Self::Router => "router::",
        }
    }
}

/// Each session of a router has several on the shards, which would be too many for the shared cluster.
pub static CLUSTER: LazyLock<Cluster> =
    LazyLock::new(|| Cluster::start_with(&[NO_BACKGROUND_WORKER, ("max_connections", "600")]));

/// Creates a shard on each server, and makes a database their router. `passwords` is on shard 0, and [`QUEUE`] on shard 1.
pub fn set_up<'a>(cluster: &Cluster, router: &str, servers: [&'a Cluster; 2]) -> Vec<(&'a Cluster, String)> {
    // `set_shard` changes a role, which the databases of a server share.
    static ROLE: Mutex<()> = Mutex::new(());
    let (mut shards, mut addresses) = (Vec::new(), Vec::new());
    for (n, server) in servers.into_iter().enumerate() {
        let database = server.fresh_database_blocking();
        let set_shard = format!("CREATE EXTENSION queen_shards CASCADE; SELECT queen_shards.set_shard({n}, 2)");
        let _turn = ROLE.lock().unwrap_or_else(PoisonError::into_inner);
        server.psql(&database, &format!("{set_shard}; ALTER ROLE queen_router LOGIN"));
        addresses.push(format!("'host={} port={} dbname={database}'", server.socket_dir().display(), server.port()));
        shards.push((server, database));
    }
    let set_router = format!("SELECT queen_shards.set_router(ARRAY[{}], 'queen_router')", addresses.join(", "));
    cluster.psql(router, &format!("CREATE EXTENSION queen_shards CASCADE; {set_router}"));
    cluster.psql(
        router,
        &format!("SELECT queen.place('passwords', 0), queen.place('{QUEUE}', 1), queen.place('{QUEUE}.dead', 1)"),
    );
    shards
}
