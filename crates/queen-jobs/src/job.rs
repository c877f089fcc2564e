//! Job types and their priorities.

use crate::retry::Retry;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A kind of work, with the data that it needs.
///
/// ```
/// use queen_jobs::{Job, Retry};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct SendEmail {
///     to: String,
/// }
///
/// impl Job for SendEmail {
///     const NAME: &'static str = "send_email";
///     const QUEUE: &'static str = "emails";
///
///     fn retry() -> Retry {
///         Retry::exponential(3)
///     }
/// }
/// ```
///
/// Producers and workers are deployed at different times, so a worker must be able to read jobs that were enqueued
/// earlier. Renaming the type is safe. Changing [`Self::NAME`], or adding a field without `#[serde(default)]`, turns
/// waiting jobs into dead letters. An older worker never runs a job without a field that it does not know: unless that field
/// is null, it leaves the job to [the newer workers](crate::Worker::unknown_jobs_wait). So keep a field that you no longer
/// need until its jobs are gone. A unit struct such as `struct Cleanup;` can get fields with defaults later.
pub trait Job: Serialize + DeserializeOwned + Send + 'static {
    /// The name of the job type in stored messages.
    const NAME: &'static str;
    /// The queue to which the jobs go.
    const QUEUE: &'static str;
    /// The priority of jobs without [`Options::priority`](crate::Options::priority).
    const PRIORITY: Priority = Priority::Normal;

    /// Returns how often a failing job is tried, and the pauses between the attempts. The default is [`Retry::default`].
    fn retry() -> Retry {
        Retry::default()
    }
}

/// Which jobs of a queue workers take first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Priority {
    /// Before all others.
    Urgent,
    /// After the urgent ones.
    #[default]
    Normal,
    /// Only when no other job can start.
    Low,
}

impl Priority {
    /// Returns the partition that the broker reserves for this priority.
    pub(crate) const fn partition(self) -> Option<&'static str> {
        match self {
            Self::Urgent => Some("__URGENT__"),
            Self::Normal => None,
            Self::Low => Some("__LOW__"),
        }
    }
}
