//! The settings that a worker takes from its database, where `queen.use_defaults` has chosen them.

use crate::retry::Retry;
use serde::Deserialize;
use std::time::Duration;

/// The time for running jobs at a stop, if neither the program nor the database has chosen one.
pub(crate) const ORIGINAL_GRACE: Duration = Duration::from_secs(30);

/// The member `worker` of `queen.defaults`, which is empty with the original defaults. Times are seconds.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Defaults {
    attempts: Option<u32>,
    max_pause: Option<u64>,
    retries_inherit: bool,
    pub timeout: Option<u64>,
    pub grace: Option<u64>,
    pub undone_completion_fails: bool,
    pub lost_leases_fail_probe: bool,
    pub gather_events: bool,
    pub rebuilds_refuse_gaps: bool,
    pub once_leaves_connection: bool,
    pub stalls_fail_probe: bool,
    pub log_keys: bool,
    /// Only `run_all` needs it, because a worker leaves this default to `queen.refuse_job`.
    pub unknown_jobs_wait: Option<u64>,
    #[cfg(feature = "opentelemetry")]
    pub link_delayed_jobs: bool,
    /// Names them in the log. `None` without a database.
    #[serde(skip)]
    pub description: Option<String>,
}

/// The result of `queen.defaults`.
#[derive(Deserialize)]
struct Chosen {
    version: String,
    worker: Defaults,
}

impl Defaults {
    pub fn parse(json: &str) -> serde_json::Result<Self> {
        Ok(match serde_json::from_str(json)? {
            Some(Chosen { version, worker }) => Self { description: Some(format!("the defaults {version}")), ..worker },
            None => Self::original("this database has chosen none. queen.use_defaults chooses the recommended ones"),
        })
    }

    pub fn unreadable() -> Self {
        Self::original("it cannot call queen.defaults")
    }

    fn original(reason: &str) -> Self {
        Self { description: Some(format!("the original defaults, because {reason}")), ..Self::default() }
    }

    /// Returns the retries of a job type that has these.
    pub fn retry_for(&self, own: Retry) -> Retry {
        match self.attempts.zip(self.max_pause) {
            Some((attempts, pause)) if self.retries_inherit || !own.is_chosen() => {
                own.inherit(attempts, Duration::from_secs(pause))
            }
            _ => own,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_omitted_members_of_a_retry_inherit() {
        let seconds = Duration::from_secs;
        let rule = |attempts, longest| Retry::exponential(attempts).max_pause(seconds(longest));
        let old = || Defaults { attempts: Some(13), max_pause: Some(3600), ..Defaults::default() };
        let new = Defaults { retries_inherit: true, ..old() };
        for (own, inherited) in [
            (Retry::default(), rule(13, 3600)),
            (Retry::default().max_pause(seconds(600)), rule(13, 600)),
            (Retry::exponential(20).jitter(0.0), rule(20, 3600).jitter(0.0)),
            (rule(5, 300), rule(5, 300)),
            (Retry::fixed(5, seconds(7200)), Retry::fixed(5, seconds(7200))),
            (Retry::never(), Retry::never()),
        ] {
            assert_eq!(new.retry_for(own), inherited);
            assert_eq!(old().retry_for(own), own);
        }
    }
}
