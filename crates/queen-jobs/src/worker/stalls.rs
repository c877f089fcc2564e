//! Says why a worker cannot work: in its log, in its reports, and through its probe.

use super::report::Stats;
use crate::backend::defaults::Defaults;
use crate::backend::{Backend, Link};
use crate::common::lock;
use crate::common::log::Throttle;
use crate::once::pool::{MIN_STALL, PoolFacts};
use crate::once::supervisor::Supervisor;
use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tracing::warn;

const MINUTE: Duration = Duration::from_secs(60);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Debug, PartialEq)]
enum Stall {
    Exhausted {
        would_spare_help: bool,
    },
    /// Healthy handlers can look the same, so only the log says it.
    MaybeExhausted,
    EndedAttempts,
    NoConnection(String),
    RefusedLogin {
        error: String,
        time: Duration,
    },
}

fn stall_of(pool: &PoolFacts) -> Option<Stall> {
    let are_all_ended = pool.ended_holders > 0 && pool.ended_holders == pool.holders;
    let has_spare = pool.limit < pool.size;
    if are_all_ended && pool.limit.map_or(pool.failure.is_some(), |limit| pool.holders >= limit) {
        Some(Stall::EndedAttempts)
    } else if pool.was_exhausted || (pool.is_full() && pool.idle >= MIN_STALL && pool.do_others_wait == Some(true)) {
        Some(Stall::Exhausted { would_spare_help: !has_spare && pool.size > Some(1) })
    } else if let Some(error) = &pool.failure {
        Some(Stall::NoConnection(error.clone()))
    } else {
        let is_suspect = pool.is_full() && pool.idle >= MINUTE && pool.do_others_wait.is_none() && !has_spare;
        is_suspect.then_some(Stall::MaybeExhausted)
    }
}

impl Stall {
    fn text(&self) -> String {
        match self {
            Self::Exhausted { would_spare_help } => format!(
                "the handlers of `once` hold all connections of their pool, and wait for another. Read through `tx`, or \
                 make the pool larger than the worker's concurrency{}",
                if *would_spare_help { ", or restart after queen.use_defaults('0.7')" } else { "" }
            ),
            Self::MaybeExhausted => "the handlers of `once` hold all connections of their pool, and none has finished \
                for a minute. If they also use that pool, they wait for each other: read through `tx`, or make the pool \
                larger than the worker's concurrency"
                .to_owned(),
            Self::EndedAttempts => "handlers whose attempts have ended hold all connections of the pool of `once`. \
                Restart the worker, and give their calls timeouts of their own"
                .to_owned(),
            Self::NoConnection(error) => format!(
                "`once` gets no working connection from its pool: {error}. Check the pool's address and login, and \
                 whether other code holds its connections"
            ),
            Self::RefusedLogin { error, .. } => {
                format!("the database refuses the worker's login: {error}. Restart the worker with valid credentials")
            }
        }
    }

    /// An outage must not restart all workers.
    fn needs_restart(&self, link: &Link, running_jobs: u64) -> bool {
        match self {
            Self::EndedAttempts => !link.is_down,
            Self::RefusedLogin { time, .. } => *time >= MINUTE && running_jobs == 0,
            _ => false,
        }
    }
}

pub(super) struct Stalls {
    broker: Arc<dyn Backend>,
    once: Arc<Supervisor>,
    stats: Stats,
    may_fail_probe: bool,
    warnings: Mutex<HashMap<Discriminant<Stall>, Throttle>>,
}

impl Stalls {
    pub fn new(broker: Arc<dyn Backend>, once: Arc<Supervisor>, stats: Stats, defaults: &Defaults) -> Arc<Self> {
        Arc::new(Self { broker, once, stats, may_fail_probe: defaults.stalls_fail_probe, warnings: Mutex::default() })
    }

    fn find_and_log(&self) -> Vec<Stall> {
        let refusal = self.broker.link().refused_login;
        let login = refusal.map(|(since, error)| Stall::RefusedLogin { error, time: since.elapsed() });
        let stalls: Vec<_> = self.once.pool_facts().iter().filter_map(stall_of).chain(login).collect();
        for stall in &stalls {
            if lock(&self.warnings).entry(discriminant(stall)).or_default().allows(WARNING_INTERVAL) {
                warn!("{}", stall.text());
            }
        }
        stalls
    }

    /// Logs new stalls, and returns the text for `queen.problems`.
    pub fn check_for_report(&self) -> Option<String> {
        let is_reported = |stall: &&Stall| !matches!(stall, Stall::MaybeExhausted | Stall::RefusedLogin { .. });
        self.find_and_log().iter().find(is_reported).map(Stall::text)
    }

    /// Logs new stalls, and returns whether the probe fails.
    pub fn check_for_probe(&self) -> bool {
        let stalls = self.find_and_log();
        self.may_fail_probe && stalls.iter().any(|stall| stall.needs_restart(&self.broker.link(), self.stats.running()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full(size: usize, limit: usize) -> PoolFacts {
        PoolFacts { size: Some(size), limit: Some(limit), holders: limit, ..unknown() }
    }

    fn unknown() -> PoolFacts {
        PoolFacts { holders: 4, waiting_jobs: 5, idle: 3 * MINUTE, ..PoolFacts::default() }
    }

    #[test]
    fn a_busy_pool_is_no_stall() {
        let healthy = [
            PoolFacts::default(),
            full(4, 3),
            PoolFacts { do_others_wait: Some(false), ..full(1, 1) },
            PoolFacts { do_others_wait: Some(true), idle: MIN_STALL / 2, ..full(4, 4) },
            PoolFacts { holders: 16, waiting_jobs: 0, ..full(17, 17) },
            PoolFacts { ended_holders: 2, ..full(4, 3) },
            PoolFacts { waiting_jobs: 0, ended_holders: 4, ..unknown() },
            PoolFacts { idle: MINUTE / 2, ..unknown() },
        ];
        for (number, facts) in healthy.iter().enumerate() {
            assert_eq!(stall_of(facts), None, "{number}");
        }
    }

    #[test]
    fn each_stall_has_its_cause() {
        let failure = || Some("refused".to_owned());
        for (facts, stall) in [
            (PoolFacts { do_others_wait: Some(true), ..full(4, 4) }, Stall::Exhausted { would_spare_help: true }),
            (PoolFacts { do_others_wait: Some(true), ..full(4, 3) }, Stall::Exhausted { would_spare_help: false }),
            (PoolFacts { was_exhausted: true, ..full(1, 1) }, Stall::Exhausted { would_spare_help: false }),
            (unknown(), Stall::MaybeExhausted),
            (PoolFacts { ended_holders: 3, ..full(4, 3) }, Stall::EndedAttempts),
            (PoolFacts { ended_holders: 4, failure: failure(), ..unknown() }, Stall::EndedAttempts),
            (PoolFacts { holders: 0, failure: failure(), ..full(4, 3) }, Stall::NoConnection("refused".to_owned())),
        ] {
            assert_eq!(stall_of(&facts), Some(stall));
        }
    }

    #[test]
    fn a_restart_waits_for_the_end_of_an_outage_and_for_running_jobs() {
        let down = Link { is_down: true, ..Link::default() };
        assert!(Stall::EndedAttempts.needs_restart(&Link::default(), 3));
        assert!(!Stall::EndedAttempts.needs_restart(&down, 3));
        let refused = |time, jobs| Stall::RefusedLogin { error: String::new(), time }.needs_restart(&down, jobs);
        assert_eq!([refused(MINUTE, 0), refused(MINUTE, 1), refused(MIN_STALL, 0)], [true, false, false]);
    }
}
