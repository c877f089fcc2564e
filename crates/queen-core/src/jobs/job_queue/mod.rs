//! The rules by which workers set up their queues (`queen.declare_jobs`).

mod settings;
mod setup;

use crate::options::{Parallel, QueueOptions};
use serde::Serialize;
pub use settings::Settings;
use setup::SetUpAs;
pub use setup::Setup;

/// Returns the name of the job that a payload is.
pub fn job_type(payload: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Job {
        job_type: String,
    }
    // serde would also read an array as a struct.
    serde_json::from_str::<Job>(payload).ok().filter(|_| payload.trim_start().starts_with('{')).map(|job| job.job_type)
}

/// Returns whether both payloads are jobs, and have different values of `job_type`.
pub fn are_of_different_types(one: &str, other: &str) -> bool {
    job_type(one).zip(job_type(other)).is_some_and(|(one, other)| one != other)
}

/// A job that always kills its worker must end as a dead letter, but a job that was unlucky twice must not.
const DELIVERIES_PER_ATTEMPT: i32 = 3;

/// How a worker takes the jobs of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Several jobs may share a lease.
    Parallel,
    /// Each job needs a lease of its own, because completing one also completes those before it.
    Ordered,
    /// The worker must not start.
    Refused,
}

/// What a worker learns from declaring a queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Answer {
    /// How it takes the jobs.
    pub mode: Mode,
    /// Texts for its log.
    pub notes: Vec<String>,
}

/// A queue as a worker finds it, and leaves it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JobQueue<'a> {
    /// The queue's name.
    pub name: &'a str,
    /// Its options, or the defaults if it does not exist.
    pub options: QueueOptions,
    /// Who has set them.
    pub setup: Setup,
    /// A group other than the worker's that reads the queue, or waits for it.
    pub other_group: Option<&'a str>,
}

impl JobQueue<'_> {
    /// Changes the options as a worker with these settings needs them.
    pub fn declare(&mut self, settings: &Settings) -> Answer {
        let (name, is_ordered) = (self.name, self.options.parallel != Parallel::All);
        // An administrator who has chosen a limit has set the queue up by hand.
        let is_new = self.setup.set_up_as.is_none() && self.options.max_deliveries == 0;
        let advice = format!(r#"SELECT queen.configure('{}', '{{"parallel": "all"}}')"#, name.replace('\'', "''"));
        let mut answer = Answer { mode: Mode::Ordered, notes: Vec::new() };
        match self.other_group.filter(|_| is_ordered) {
            Some(other) if self.setup.set_up_as.is_none() => {
                answer.notes.push(format!(
                    "the group `{other}` reads the queue `{name}` in order, so the worker changes none of its options, \
                     and keeps the order too"
                ));
                return answer;
            }
            _ if settings.ordered && is_ordered => {}
            _ if settings.ordered => answer.notes.push(format!(
                "the queue `{name}` has the option parallel = all, so the jobs of a partition may run in any order; \
                 for order, use a new queue, or drop its groups and set parallel to default"
            )),
            Some(other) => answer
                .notes
                .push(format!("the group `{other}` reads the queue `{name}` in order, so the worker keeps the order too")),
            None if is_new || !is_ordered => answer.mode = Mode::Parallel,
            None if self.setup.set_up_as == Some(SetUpAs::Ordered) => answer.notes.push(format!(
                "an ordered worker has set up the queue `{name}`, so this one keeps the order too; to end it, run: {advice}"
            )),
            None => {
                let problem = format!("the queue `{name}` keeps the order of its jobs; run: {advice}");
                return Answer { mode: Mode::Refused, notes: vec![problem] };
            }
        }
        let known_conflicts = self.options.conflicts("{}");
        if is_new {
            self.set_up(settings);
        }
        answer.notes.extend(self.raise_limit(settings.attempts));
        answer.notes.extend(settings.set_keep_seconds.and_then(|seconds| self.keep_finished(seconds)));
        if let Some(target) = &settings.dead_letter_to {
            self.options.dead_letter_to.clone_from(target);
        }
        answer
            .notes
            .extend(self.options.conflicts("{}").into_iter().filter(|conflict| !known_conflicts.contains(conflict)));
        answer
    }

    fn set_up(&mut self, settings: &Settings) {
        let options = &mut self.options;
        self.setup.set_up_as = Some(if settings.ordered { SetUpAs::Ordered } else { SetUpAs::Parallel });
        if !settings.ordered {
            options.parallel = Parallel::All;
        }
        options.deadlines = true;
        if settings.copies && options.dead_letter_to.is_empty() {
            ".dead".clone_into(&mut options.dead_letter_to);
        }
        // Another group may rely on reading its messages again.
        if options.retention_seconds == 0 && options.completed_retention_seconds == 0 && self.other_group.is_none() {
            self.keep_finished(settings.keep_seconds);
        }
    }

    /// Returns a note if an administrator's limit is too low. No worker lowers the limit, because one with more attempts
    /// may still run.
    fn raise_limit(&mut self, attempts: i32) -> Option<String> {
        let limit = &mut self.options.max_deliveries;
        if !self.setup.has_own_limit {
            *limit = attempts.saturating_mul(DELIVERIES_PER_ATTEMPT).max(*limit);
        }
        (1..attempts).contains(limit).then(|| {
            format!(
                "an administrator has set maxDeliveries of the queue `{}` to {limit}, so a job with {attempts} attempts \
                 gets only {limit}; set the option to null to leave it to the workers",
                self.name
            )
        })
    }

    /// Returns a note if retention must stay off, because it would also delete jobs that have not run.
    fn keep_finished(&mut self, seconds: i32) -> Option<String> {
        let options = &mut self.options;
        options.completed_retention_seconds = seconds;
        options.retention_enabled |= seconds > 0 && options.retention_seconds == 0;
        (seconds > 0 && !options.retention_enabled).then(|| {
            format!(
                "the queue `{}` keeps its finished jobs, because an administrator has turned retentionEnabled off",
                self.name
            )
        })
    }
}
