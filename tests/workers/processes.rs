//! Runs Python's cases with `--processes`.

use crate::{LANGUAGES, Language};
use libtest_mimic::Trial;
use std::process::Command;

pub const PREFIX: &str = "processes::";

pub const PYTHON: Language = Language { has_processes: true, ..LANGUAGES[0] };

/// For cases that choose no `concurrency`. Each child repeats the imports, so 16 would starve a small machine.
pub const CONCURRENCY: u32 = 4;

const NOTHING_GOES_ON: &str = "it needs a function that goes on after its attempt, but that is killed";
const SHARED_POOL: &str = "it needs handlers that share a pool, but each child has its own";

/// Parts of names, each with its reason. All other cases run with processes, also new ones.
const LEFT_OUT: &[(&str, &str)] = &[
    ("the_probe_fails_if_all_places_have_passed_their_time_limit", NOTHING_GOES_ON),
    ("the_probe_fails_if_cancelled_jobs_hold_all_places", NOTHING_GOES_ON),
    ("a_function_without_its_lease_is_stuck", NOTHING_GOES_ON),
    ("the_log_names_an_exhausted_pool", SHARED_POOL),
    ("a_pool_smaller_than_the_concurrency", SHARED_POOL),
    ("only_several_new_events", "it counts on pops that leave slots free, but children start only when needed"),
    ("with_a_concurrency_of_128", "it counts on pops for all slots, but children start only when needed"),
    ("a_deployment_from_the_previous_library", "its wrapper would run both versions with today's library"),
    ("two_handlers_for_one_type_and_group", "its program starts a second worker itself, which each child would repeat"),
    ("::asyncpg::", "its program makes the pool in an event loop of its own, but a command owns the loop"),
];

/// Returns a command that runs the same program with processes.
pub fn wrap(command: &Command) -> Command {
    assert_eq!(command.get_program(), crate::PYTHON);
    let mut wrapped = Command::new(crate::PYTHON);
    wrapped.arg("tests/workers/programs/with_processes.py").args(command.get_args());
    wrapped
}

/// Removes the trials that cannot apply.
pub fn leave_out(trials: &mut Vec<Trial>) {
    for (part, reason) in LEFT_OUT {
        let before = trials.len();
        trials.retain(|trial| !(trial.name().starts_with(PREFIX) && trial.name().contains(part)));
        assert!(trials.len() < before, "there is no case {part}, which is left out because {reason}");
    }
}
