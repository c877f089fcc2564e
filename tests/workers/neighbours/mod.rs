//! Healthy jobs beside bad ones, with real pools and ORMs: see "Bad neighbours" in `README.md`.

mod progress;
mod shop;
mod stalls;

use crate::rights::Role;
use crate::{Language, trial};
use libtest_mimic::Trial;

/// A pool behind a function of the program, so that the library cannot know its size.
const UNKNOWN: &str = "function";

#[derive(Clone, Copy)]
struct Driver {
    language: Language,
    name: &'static str,
}

/// The first driver of each language runs in CI.
fn drivers(language: Language) -> impl Iterator<Item = Driver> {
    let names: &[&str] = match language.name {
        "python" => &["psycopg", "psycopg_async", "psycopg2", "asyncpg", "sqlalchemy", "sqlalchemy_async", "django"],
        "typescript" => &["pg", "postgres_js", "drizzle", "kysely", "knex", "prisma"],
        _ => &["sqlx", "tokio_postgres"],
    };
    names.iter().map(move |name| Driver { language, name })
}

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    macro_rules! add {
        ($driver:ident, $length:expr; $($module:ident::$case:ident),* $(,)?) => {$(
            let name = format!("{}::neighbours::{}::{}::{}", $driver.language.label(), $length, $driver.name, stringify!($case));
            trials.push(trial(name, move || $module::$case($driver)));
        )*};
    }
    for language in Language::on(Role::Service) {
        for (number, driver) in drivers(language).enumerate() {
            add!(driver, if number == 0 { "short" } else { "long" };
                progress::healthy_jobs_are_booked_once_beside_bad_ones_and_through_restarts,
                progress::an_attempt_holds_nothing_after_a_cancel_a_lost_lease_a_stop_or_a_kill,
                progress::a_pool_of_one_serves_handlers_that_change_their_role,
            );
            add!(driver, "long";
                stalls::a_pool_that_cannot_connect_costs_no_attempt,
                stalls::long_handlers_in_all_slots_raise_no_alarm,
            );
            if number == 0 {
                add!(driver, "long";
                    progress::healthy_jobs_are_booked_once_behind_pgbouncer,
                    stalls::the_log_names_a_full_pooler,
                    stalls::a_refused_login_fails_the_probe,
                );
                add!(driver, "short"; stalls::a_lost_role_fails_the_probe);
            }
        }
        let unknown = Driver { language, name: UNKNOWN };
        add!(unknown, "long";
            stalls::the_log_names_an_exhausted_pool_of_unknown_size,
            stalls::ended_attempts_free_a_pool_of_unknown_size_or_fail_the_probe,
            progress::an_attempt_holds_nothing_after_a_cancel_a_lost_lease_a_stop_or_a_kill,
        );
    }
    trials
}
