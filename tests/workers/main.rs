//! One suite for the workers of all languages: see `README.md`.

mod blocked_keys;
mod connections;
mod crashes;
mod deployments;
mod encryption;
mod failures;
mod flows;
mod key_limits;
mod languages;
mod ledger;
mod locks;
mod many_queues;
mod messages;
mod neighbours;
mod network;
mod once;
mod order;
mod prefetch;
mod process;
mod processes;
mod queues;
mod random_faults;
mod releases;
mod rights;
mod round_trips;
#[path = "programs/flow.rs"]
mod rust_flow_worker;
#[path = "programs/ledger.rs"]
mod rust_ledger;
#[path = "programs/neighbours.rs"]
mod rust_neighbours;
#[path = "programs/subscriber.rs"]
mod rust_subscriber;
#[path = "programs/telemetry.rs"]
mod rust_telemetry;
#[path = "programs/worker.rs"]
mod rust_worker;
mod scene;
mod sessions;
mod signals;
mod subscribers;
mod telemetry;
mod typescript;
mod watching;

use libtest_mimic::{Arguments, Trial};
use queen_tests::is_long;
use queen_tests::timing;
use rights::Role;
use std::process::ExitCode;

/// A library for jobs, and the program that runs its worker.
#[derive(Clone, Copy)]
pub struct Language {
    name: &'static str,
    /// The program and its arguments. It starts in the folder of the workspace.
    command: &'static [&'static str],
    /// The argument with which the same program runs a subscriber.
    subscriber: &'static str,
    /// The argument with which it runs handlers under `once`.
    ledger: &'static str,
    /// The argument with which it runs them among bad neighbours.
    neighbours: &'static str,
    /// Its file in `programs/deploy/`.
    main_file: &'static str,
    /// What the traceback of a failed job contains, if ordinary errors of the language have one.
    traceback: Option<&'static str>,
    /// Whether its worker copies dead letters to `QUEUE.dead`.
    copies_dead_letters: bool,
    role: Role,
    /// Whether its jobs run in child processes.
    has_processes: bool,
    /// Its label, if its programs are those of a release.
    frozen_label: Option<&'static str>,
}

impl Language {
    /// Returns all languages, and for a service also Python with processes and the programs of releases.
    fn on(role: Role) -> impl Iterator<Item = Self> {
        let variants = [processes::PYTHON].into_iter().chain(releases::languages());
        let variants = variants.filter(move |_| matches!(role, Role::Service));
        LANGUAGES.iter().map(move |&language| Self { role, ..language }).chain(variants)
    }

    /// Returns the beginning of the names of its trials.
    fn label(self) -> String {
        if let Some(label) = self.frozen_label {
            return label.to_owned();
        }
        format!("{}{}", if self.has_processes { processes::PREFIX } else { self.role.prefix() }, self.name)
    }
}

const LANGUAGES: &[Language] = &[
    Language {
        name: "python",
        main_file: "main.py",
        subscriber: "tests/workers/programs/subscriber.py",
        ledger: "tests/workers/programs/ledger.py",
        neighbours: "tests/workers/programs/neighbours.py",
        command: &[PYTHON, "tests/workers/programs/worker.py"],
        traceback: Some("worker.py\", line "),
        copies_dead_letters: true,
        role: Role::Service,
        has_processes: false,
        frozen_label: None,
    },
    Language {
        name: "rust",
        main_file: "main.rs",
        subscriber: RUST_SUBSCRIBER,
        ledger: RUST_LEDGER,
        neighbours: RUST_NEIGHBOURS,
        command: &["/proc/self/exe", RUST_WORKER],
        traceback: None,
        copies_dead_letters: true,
        role: Role::Service,
        has_processes: false,
        frozen_label: None,
    },
    Language {
        name: "typescript",
        main_file: "main.ts",
        subscriber: "clients/typescript/build/suite-subscriber.js",
        ledger: "clients/typescript/build/suite-ledger.js",
        neighbours: "clients/typescript/build/suite-neighbours.js",
        command: &[NODE, "clients/typescript/build/suite-worker.js"],
        traceback: Some("suite-worker.js:"),
        copies_dead_letters: false,
        role: Role::Service,
        has_processes: false,
        frozen_label: None,
    },
];

/// `make python-packages` installs it.
const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/python/bin/python");

/// `make typescript-packages` links it, and compiles the worker.
const NODE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/node/bin/node");

/// With this argument, this program is the worker in Rust.
const RUST_WORKER: &str = "--rust-worker";
const RUST_SUBSCRIBER: &str = "--rust-subscriber";
const RUST_LEDGER: &str = "--rust-ledger";
const RUST_NEIGHBOURS: &str = "--rust-neighbours";
const RUST_FLOW_WORKER: &str = "--rust-flow-worker";

fn trial<F: Future<Output = ()>>(name: String, case: impl FnOnce() -> F + Send + 'static) -> Trial {
    let frozen = releases::Build::of_trial(&name);
    timing::trial(name, move || {
        // Relays run on the other thread, so they go on while a case waits for pg_ctl.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        queen_tests::pool::returning_afterwards(|| match frozen {
            Some(build) => build.run(|| runtime.block_on(case())),
            None => runtime.block_on(case()),
        });
        Ok(())
    })
}

/// Returns a trial for each case and language.
macro_rules! trials {
    ($role:expr; $($module:ident::{$($case:ident),* $(,)?}),* $(,)?) => {{
        let mut trials = Vec::new();
        $($(for language in Language::on($role) {
            let name = format!("{}::{}::{}", language.label(), stringify!($module), stringify!($case));
            trials.push(trial(name, move || $module::$case(language)));
        })*)*
        trials
    }};
}

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        Some(RUST_WORKER) => rust_worker::main(),
        Some(RUST_FLOW_WORKER) => {
            rust_flow_worker::main();
            return ExitCode::SUCCESS;
        }
        Some(RUST_SUBSCRIBER) => {
            rust_subscriber::main();
            return ExitCode::SUCCESS;
        }
        Some(RUST_NEIGHBOURS) => {
            rust_neighbours::main();
            return ExitCode::SUCCESS;
        }
        Some(RUST_LEDGER) => {
            rust_ledger::main();
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    let locks = trials![Role::Service; locks::{
        a_locked_key_delays_no_other_renewal_or_interruption,
        a_locked_key_delays_no_other_acknowledgment_or_release,
    }];
    let round_trips = trials![Role::Service; round_trips::{
        a_key_needs_one_statement_for_each_event_but_a_backlog_is_completed_separately,
        with_a_concurrency_of_128_a_backlog_needs_few_statements,
        completion_and_pop_share_a_statement_through_pgbouncer,
        only_several_new_events_cause_a_pause,
        under_once_the_next_event_of_a_key_needs_only_a_pop,
        a_locked_completion_holds_up_no_pop,
        a_failing_pop_undoes_no_completion,
        a_stop_during_a_pop_keeps_its_completion_and_leaves_no_lease,
        a_completion_outlasts_a_connection_that_goes_silent,
        a_login_without_ack_leases_completes_each_lease_by_itself,
    }];
    let prefetch = trials![Role::Service; prefetch::{
        quick_jobs_share_pops_and_start_in_order,
        jobs_of_20_ms_get_no_prefetch,
        jobs_behind_a_slow_one_are_given_back_untouched,
        a_job_that_is_cancelled_during_its_prefetch_causes_no_warning,
        a_shutdown_gives_prefetched_jobs_back_untouched,
        a_job_that_kills_its_worker_dies_without_the_prefetched_ones,
        limits_that_are_set_in_sql_stay_exact,
        two_subscribers_keep_the_order_of_each_key,
    }];
    let key_limits = trials![Role::Service; key_limits::{
        four_workers_keep_the_rate_of_each_key_through_retries_and_a_kill,
        four_subscribers_keep_the_rate_of_each_key_through_retries_and_a_kill,
        a_429_pauses_only_its_key_and_uses_no_attempt,
        a_429_without_a_key_defers_only_its_job,
        a_429_pauses_the_key_of_an_event_and_all_keys_of_a_batch,
        prefetched_jobs_of_a_paused_key_do_not_start,
        the_jobs_of_a_pop_that_is_under_way_do_not_start_either,
        the_slot_that_a_429_frees_takes_no_job_of_that_key,
        two_workers_keep_the_concurrency_of_each_key,
        a_worker_that_may_not_declare_warns_only_of_limits_that_its_queue_lacks,
        busy_keys_with_quick_jobs_get_equal_shares,
    }];
    let many_queues = trials![Role::Service; many_queues::{
        a_lone_job_takes_a_pop_an_acknowledgment_and_a_wait,
        a_busy_worker_does_not_pop_its_empty_queues,
        until_empty_pops_each_queue_before_it_ends,
        an_idle_worker_sets_up_all_dropped_queues_when_a_wait_names_one,
        a_busy_worker_sets_up_a_dropped_queue_without_a_job,
    }];
    let blocked_keys = trials![Role::Service; blocked_keys::{
        single_events_wait_for_a_repair_and_a_rebuild_gets_the_same,
        batches_wait_for_a_repair_and_a_rebuild_gets_the_same,
        the_recommended_defaults_block_keys_unless_the_subscriber_declines,
        after_a_decline_keys_block_from_the_first_subscriber_that_asks,
        a_new_group_starts_where_it_says_and_no_rebuild_has_a_gap_by_accident,
        a_login_that_may_not_count_blocked_keys_causes_no_warning,
        a_worker_that_ends_says_what_it_leaves_behind,
        an_event_that_commits_early_blocks_its_key,
        a_batch_that_commits_early_is_replayed_in_order_before_later_events,
    }];
    let rights = trials![Role::Service; rights::{
        a_worker_and_a_subscriber_fail_their_probes_until_they_may_consume,
        a_revoke_fails_the_probe_until_the_next_grant_and_other_queues_go_on,
        a_revoke_ends_no_lease_in_another_queue,
        a_worker_takes_only_the_queues_that_it_may_not_declare_as_they_are,
        a_grant_during_an_attempt_to_start_counts_in_full,
        a_missing_grant_costs_no_new_connection,
        a_missing_role_is_refused_once_for_all_queues,
    }];
    let encryption = vec![
        trial(
            "encryption::a_marker_in_encrypted_queues_is_in_no_table_dump_wal_file_or_log".to_owned(),
            encryption::a_marker_in_encrypted_queues_is_in_no_table_dump_wal_file_or_log,
        ),
        trial(
            "encryption::a_marker_in_plain_queues_is_found_in_tables_dump_wal_and_files".to_owned(),
            encryption::a_marker_in_plain_queues_is_found_in_tables_dump_wal_and_files,
        ),
    ];
    let all = [
        encryption,
        network::trials(),
        neighbours::trials(),
        typescript::trials(),
        locks,
        suite(Role::Service),
        once::trials(),
        blocked_keys,
        round_trips,
        prefetch,
        key_limits,
        many_queues,
        rights,
        rights::select_wide(suite(Role::Admin)),
        trials![Role::Admin; blocked_keys::{a_worker_that_ends_says_what_it_leaves_behind,}],
    ];
    let mut all: Vec<_> = all.into_iter().flatten().collect();
    processes::leave_out(&mut all);
    releases::leave_out(&mut all);
    all.retain(|trial| !only_library_of(trial.name()).is_some_and(queen_tests::has_passed));
    // These come last, because they occupy their threads while they wait for a compiler.
    all.sort_by_key(|trial| trial.name().starts_with(releases::PREFIX));
    // These run for minutes, so they begin together.
    all.sort_by_key(|trial| !trial.name().contains("random_faults::"));
    let conclusion = libtest_mimic::run(&Arguments::from_args(), all);
    releases::remove_builds();
    conclusion.exit_code()
}

/// Returns the language of a trial, unless it also uses the library of another.
fn only_library_of(trial: &str) -> Option<&'static str> {
    if trial.ends_with("a_producer_in_python") || trial == "typescript_package::orders" {
        return None;
    }
    let prefixes = [Role::Admin.prefix(), processes::PREFIX, releases::PREFIX];
    let label = prefixes.into_iter().fold(trial, str::trim_start_matches).replacen("processes_", "python_", 1);
    LANGUAGES.iter().map(|language| language.name).find(|name| label.starts_with(name))
}

fn suite(role: Role) -> Vec<Trial> {
    let long = trials![role; random_faults::{no_job_is_lost_stuck_or_dead_without_cause}];
    let long = long.into_iter().map(|trial| trial.with_ignored_flag(random_faults::duration().is_none()));
    // The cases that wait longest come first.
    let cases = trials![role;
        deployments::{
            a_deployment_and_its_rollback_lose_no_job_and_no_run,
            a_deployment_from_the_previous_library_loses_no_job_and_no_run,
            with_the_recommended_defaults_a_deployment_needs_no_option,
            a_deployment_that_adds_an_argument_runs_no_job_without_it,
            options_win_over_the_recommended_defaults,
            after_its_wait_a_job_stays_only_while_another_worker_knows_it,
            without_any_option_an_unknown_job_waits,
            with_a_wait_of_0_an_unknown_job_dies_at_once,
            jobs_that_no_worker_learns_die_after_the_wait,
        },
        subscribers::{
            events_keep_their_order_and_foreign_ones_are_passed,
            line_breaks_in_json_stop_no_batch,
            a_failed_batch_costs_only_the_event_that_fails,
            waits_show_their_reasons,
            a_deferred_backlog_stays_in_batches,
            an_outage_does_not_split_a_backlog_of_batches,
            an_undone_batch_is_split_although_it_has_a_pause,
            batches_that_always_fail_end_as_dead_letters,
            an_old_process_gives_no_event_of_a_new_type_back,
            two_handlers_for_one_type_and_group_are_refused,
            a_batch_comes_again_after_a_stop_a_deferral_and_a_kill,
            a_handlers_transaction_has_its_effect_once_although_events_come_again,
            a_rollout_that_adds_a_type_and_its_rollback_lose_no_event,
            a_report_alone_tells_the_settings_of_a_subscriber,
            events_of_the_cloudevents_sdk_reach_a_handler,
        },
        flows::{a_map_reduce_and_a_chain_go_on_after_deaths_and_replays},
        telemetry::{
            spans_keep_the_contract,
            a_job_for_later_begins_a_new_trace,
            a_job_for_later_begins_a_new_trace_also_if_no_worker_has_enqueued_it,
            each_dead_letter_is_one_report_with_a_trace_of_its_own,
        },
        watching::{
            the_probe_fails_until_the_worker_has_reached_its_database,
            the_probe_fails_until_a_pop_succeeds_even_in_a_paused_or_empty_queue,
            the_probe_passes_although_the_first_queue_cannot_be_read,
            the_probe_fails_if_cancelled_jobs_hold_all_places,
            the_probe_passes_during_an_outage_of_the_database,
            a_function_without_its_lease_is_stuck_and_fails_the_probe_once_the_database_is_back,
            a_worker_can_run_until_its_queues_are_empty,
            a_job_continues_the_trace_of_a_producer_in_python,
        },
        connections::{
            a_worker_leaves_a_host_that_goes_silent,
            a_worker_starts_although_its_first_host_is_silent,
            a_worker_replaces_connections_that_go_silent,
            a_worker_that_is_cut_off_still_stops,
            a_worker_that_is_cut_off_ends_its_jobs_by_its_own_clock,
            a_worker_goes_on_after_a_restart_of_postgresql,
            a_worker_follows_its_database_to_a_new_server,
            a_worker_on_a_standby_pauses_until_the_promotion,
            a_worker_that_starts_during_a_failover_waits_for_the_primary,
        },
        crashes::{
            the_job_of_a_killed_worker_runs_again_as_the_same_attempt,
            a_job_that_always_kills_its_worker_becomes_a_dead_letter,
            a_job_that_kills_its_worker_spares_the_jobs_in_the_other_slots,
            a_long_job_that_was_often_lost_ends_before_the_job_that_kills_its_worker,
            a_job_that_was_lost_twice_holds_other_jobs_back_for_five_seconds,
            an_event_runs_alone_until_its_timeout_before_its_last_delivery,
        },
        sessions::{
            sessions_may_be_read_only_by_default,
            sessions_may_have_latin1_by_default,
            sessions_may_have_unusual_formats_by_default,
            six_workers_start_together_although_sessions_are_serializable,
            a_statement_timeout_that_ends_a_wait_is_no_failure,
            workers_leave_no_settings_behind_in_pgbouncer,
            a_worker_names_its_sessions_unless_the_connection_string_does,
            the_first_line_of_the_log_says_what_a_worker_serves,
            a_worker_refuses_an_older_extension,
        },
        signals::{
            a_cancel_reaches_a_job_without_a_renewal_of_its_lease,
            a_signal_lets_running_jobs_end_and_starts_no_others,
            a_job_that_stops_early_runs_again_until_each_row_is_done,
            a_second_signal_ends_the_worker_at_once,
            grace_bounds_a_stop_although_a_job_cannot_be_interrupted,
            stops_are_neither_attempts_nor_crashes,
        },
        queues::{
            queues_without_a_rank_take_turns,
            nine_quiet_queues_get_the_next_free_slots_beside_a_backlog,
            a_ranked_queue_comes_first,
            an_idle_worker_does_not_pop_between_its_waits,
            a_new_queue_gets_the_defaults_of_the_library_and_keeps_a_chosen_retention,
            a_worker_does_not_shorten_the_retention_that_an_administrator_has_set,
            a_new_group_repeats_finished_jobs_only_with_a_start,
            a_group_can_be_dropped_as_soon_as_its_process_has_stopped,
            first_time_is_true_once_in_each_group,
            first_time_ignores_a_causation_id_of_the_producer,
            first_time_is_false_for_a_job_that_release_0_1_0_has_done,
        },
        many_queues::{a_busy_worker_finds_delayed_jobs_retries_expired_leases_and_new_queues},
        order::{
            a_failed_job_is_retried_after_its_queue_was_dropped_under_the_worker,
            a_login_with_queen_consumer_only_retries_a_job_before_the_next_one,
            a_worker_keeps_the_order_of_a_queue_that_another_group_reads,
            ordered_workers_keep_the_order_of_ten_partitions_through_failures_and_deferrals,
        },
        messages::{
            a_message_that_is_no_job_becomes_a_dead_letter,
            odd_numbers_and_characters_do_not_end_a_worker,
            deep_and_huge_messages_do_not_end_a_worker,
            a_huge_error_is_cut_in_the_log,
            jobs_and_queues_of_release_0_1_0_work,
        },
        failures::{
            a_later_worker_with_more_attempts_gets_all_of_them,
            a_panic_or_a_garbled_error_is_a_failed_attempt,
            the_same_error_in_two_job_types_is_two_failures,
            the_victims_of_a_refused_connection_are_found_and_replayed_alone,
            a_cause_is_masked_in_failed_attempts_and_dead_letters,
            a_log_shows_only_keys_that_look_like_ids,
        },
    ];
    // The worker in Rust closes its connection instead, and the wait ends at its timeout.
    let cancelling = trials![role; signals::{a_stop_cancels_the_wait_of_an_idle_worker}];
    let cancelling = cancelling.into_iter().filter(|trial| !trial.name().contains("rust::"));
    let roles = trials![role; sessions::{a_worker_takes_the_role_of_its_options_also_through_pgbouncer}];
    let roles = roles.into_iter().filter(|trial| trial.name().contains("python::"));
    // In TypeScript, a function loses its place at its time limit.
    let overdue = trials![role; watching::{the_probe_fails_if_all_places_have_passed_their_time_limit}];
    let overdue = overdue.into_iter().filter(|trial| !trial.name().contains("typescript::"));
    let together = trial(
        format!("{}languages::all_share_one_queue_and_one_rate_limit_and_run_each_job_once", role.prefix()),
        move || languages::all_share_one_queue_and_one_rate_limit_and_run_each_job_once(role),
    );
    let flow = trial(
        "flows::a_flow_has_one_last_job_with_the_right_counts_through_a_crash_and_retention".to_owned(),
        flows::a_flow_has_one_last_job_with_the_right_counts_through_a_crash_and_retention,
    );
    long.chain([flow, together]).chain(cases).chain(cancelling).chain(roles).chain(overdue).collect()
}
