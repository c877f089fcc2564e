//! The rules by which workers set up their queues (`queen.declare_jobs`).

mod settings;
mod setup;

use crate::options::OPTION_NAMES;
use crate::options::{GroupOptions, Parallel, QueueOptions};
use serde::Serialize;
use serde_json::json;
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
/// The same with the recommended defaults, whose 13 attempts then need the queue's own limit.
const SPARE_DELIVERIES: i32 = 7;

/// How a worker takes the jobs of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Several jobs may share a lease.
    Parallel,
    /// Each job needs a lease of its own, because completing one also completes those before it.
    Ordered,
}

/// What a worker learns from declaring a queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Answer {
    /// How it takes the jobs.
    pub mode: Mode,
    /// Warnings for its log.
    pub notes: Vec<String>,
    /// What it has changed in a queue that existed, also for its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<String>,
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
    /// Another group that reads the queue or waits for it, and takes its order from the queue.
    pub other_group: Option<&'a str>,
    /// Whether there is any other group.
    pub is_shared: bool,
    /// The own options of the worker's group.
    pub group: GroupOptions,
}

impl JobQueue<'_> {
    /// Changes the options as a worker with these settings needs them. `least_parallel` returns the lowest value of
    /// `parallel` that its group can still get.
    pub fn declare(&mut self, settings: &Settings, least_parallel: impl FnOnce() -> Parallel) -> Answer {
        let (mut notes, known_conflicts) = (Vec::new(), self.options.conflicts("{}"));
        let is_guest =
            self.other_group.is_some() && self.options.parallel != Parallel::All && self.setup.set_up_as.is_none();
        if is_guest || self.group.declared("maxDeliveries").is_some() {
            self.setup.protect(&mut self.group, settings.attempts);
        }
        if !is_guest {
            if self.setup.awaits_worker(&self.options) {
                self.set_up(settings);
            }
            notes.extend(self.raise_limit(settings.attempts));
        }
        let is_parallel = |queue: &Self| queue.group.over(&queue.options).parallel == Parallel::All;
        if settings.ordered && is_parallel(self) && least_parallel() != Parallel::All {
            self.group.declare("parallel", Parallel::Default);
        }
        match (settings.ordered, is_parallel(self)) {
            (true, true) => notes.push(format!(
                "the group reads the queue `{}` with parallel = all, so the jobs of a partition may run in any order; for \
                 order, use a new group",
                self.name
            )),
            (true, false) if !is_guest => {}
            (_, false) => notes.push(self.cause_of_order()),
            (false, true) => {}
        }
        notes.extend(settings.set_keep_seconds.and_then(|seconds| self.keep_finished(seconds)));
        if let Some(target) = &settings.dead_letter_to {
            self.options.dead_letter_to.clone_from(target);
        }
        notes.extend(self.options.conflicts("{}").into_iter().filter(|conflict| !known_conflicts.contains(conflict)));
        let mode = if is_parallel(self) && !settings.ordered { Mode::Parallel } else { Mode::Ordered };
        Answer { mode, notes, changes: None }
    }

    /// Names the options that differ from these earlier ones.
    pub fn changes_since(&self, earlier: &QueueOptions) -> Option<String> {
        let (old, new) = (json!(earlier), json!(self.options));
        let changed = OPTION_NAMES.iter().filter(|name| old[name] != new[name]);
        let list: Vec<_> = changed.map(|name| format!("{name} from {} to {}", old[name], new[name])).collect();
        (!list.is_empty())
            .then(|| format!("the worker has changed options of the queue `{}`: {}", self.name, list.join(", ")))
    }

    fn cause_of_order(&self) -> String {
        let name = self.name;
        let advice = format!(r#"SELECT queen.configure('{}', '{{"parallel": "all"}}')"#, name.replace('\'', "''"));
        match self.other_group {
            _ if self.group.has("parallel") => format!(
                "the group has an order of its own in the queue `{name}`, which the worker keeps; queen.configure_group ends it"
            ),
            Some(other) => {
                format!("the group `{other}` reads the queue `{name}` in order, so the worker keeps the order too")
            }
            None if self.setup.set_up_as == Some(SetUpAs::Ordered) => format!(
                "an ordered worker has set up the queue `{name}`, so this one keeps the order too; to end it, run: {advice}"
            ),
            None => format!(
                "the queue `{name}` keeps the order of its jobs, and so does the worker; to end it, run: {advice}"
            ),
        }
    }

    fn set_up(&mut self, settings: &Settings) {
        let options = &mut self.options;
        self.setup.set_up_as = Some(if settings.ordered { SetUpAs::Ordered } else { SetUpAs::Parallel });
        if !settings.ordered && !self.setup.wants_order {
            options.parallel = Parallel::All;
        }
        options.deadlines |= !self.setup.wants_no_deadlines;
        if settings.copies && !self.setup.wants_no_copies && options.dead_letter_to.is_empty() {
            ".dead".clone_into(&mut options.dead_letter_to);
        }
        // Another group may rely on reading its messages again.
        if options.retention_seconds == 0
            && options.completed_retention_seconds == 0
            && !self.is_shared
            && !self.setup.wants_no_retention
        {
            self.keep_finished(settings.keep_seconds);
        }
    }

    /// Returns a note if an administrator's limit is too low. No worker lowers the limit, because one with more attempts
    /// may still run.
    fn raise_limit(&mut self, attempts: i32) -> Option<String> {
        let limit = &mut self.options.max_deliveries;
        if !self.setup.has_own_limit {
            *limit = self.setup.deliveries_for(attempts).max(*limit);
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
