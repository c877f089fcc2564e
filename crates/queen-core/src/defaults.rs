//! The two presets of a queue's options, and what workers do unless their program says otherwise.

use crate::error::{Error, ErrorKind};
use crate::names::{MAX_SHOWN_CHARS, cut, namespace_task};
use crate::options::{Backoff, Jitter, Overlap, QueueOptions, ReplayTo};
use crate::types::Micros;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The end of the name of a queue that gets copies of dead letters, unless somebody has chosen another.
pub const COPIES_SUFFIX: &str = ".dead";

/// The name of the recommended preset in `queen.use_defaults` and `queen.defaults`.
pub const VERSION: &str = "0.7";

/// How long a job waits that no worker can run, so that it outlasts a deployment and its rollback.
pub const UNKNOWN_JOBS_WAIT: Micros = Micros::from_seconds(UNKNOWN_JOBS_WAIT_SECONDS);
const UNKNOWN_JOBS_WAIT_SECONDS: i64 = 900;

const SECONDS_PER_DAY: i32 = 86_400;

/// How long the recommended preset, and a worker without a setting, keep a settled message.
pub(crate) const KEEP_SETTLED_SECONDS: i32 = 7 * SECONDS_PER_DAY;

/// The values with which a queue is created, and to which a reset returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Preset {
    /// Retries for about an hour, and deletes settled messages after 7 days.
    Recommended,
    /// What the clients of Queen MQ expect. It deletes nothing, so it is also that of a row which names no preset.
    #[default]
    QueenMq,
}

impl Preset {
    /// Returns the default options of a queue. `base` has those of [`QueueOptions::default_of`], and the queue's order.
    pub fn options(self, name: &str, base: &QueueOptions) -> QueueOptions {
        if self == Self::QueenMq {
            return base.clone();
        }
        let has_copies = name.ends_with(COPIES_SUFFIX);
        let (namespace, task) = if has_copies { Default::default() } else { namespace_task(name) };
        QueueOptions {
            namespace,
            task,
            retention_enabled: true,
            completed_retention_seconds: KEEP_SETTLED_SECONDS,
            retention_seconds: if has_copies { 30 * SECONDS_PER_DAY } else { 0 },
            retry_limit: 12,
            retry_backoff: Backoff::Exponential,
            retry_jitter: Jitter::RECOMMENDED,
            max_deliveries: 20,
            deadlines: true,
            replay_to: ReplayTo::Group,
            overlapping_pushes: Overlap::All,
            ..base.clone()
        }
    }

    /// Like [`Self::options`], for a queue that a push or a pop creates.
    pub fn options_of_pushed_queue(self, name: &str, base: &QueueOptions) -> QueueOptions {
        match self {
            Self::Recommended => self.options(name, base),
            Self::QueenMq => base.clone().of_pushed_queue(name),
        }
    }
}

/// Checks the argument of `queen.use_defaults`. Users' migrations name each of these versions, and all mean the same.
pub fn check_version(version: &str) -> Result<(), Error> {
    let number = version.trim().trim_start_matches('v');
    if ["0.4", "0.5", "0.6", VERSION].contains(&number.strip_suffix(".0").unwrap_or(number)) {
        return Ok(());
    }
    let shown = cut(version, MAX_SHOWN_CHARS);
    let message = format!("there are no defaults \"{shown}\"; pass no argument, or NULL to withdraw the choice");
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Returns the answer of `queen.defaults`.
pub fn to_json() -> Value {
    let options = json!(Preset::Recommended.options("", &QueueOptions::default()));
    let listed = [
        "completedRetentionSeconds",
        "retryLimit",
        "retryBackoff",
        "retryJitter",
        "maxDeliveries",
        "leaseTime",
        "deadlines",
        "replayTo",
        "overlappingPushes",
    ];
    json!({
        "version": VERSION,
        "queue": listed.into_iter().map(|name| (name, options[name].clone())).collect::<Value>(),
        "worker": {
            "attempts": 13, "maxPause": 3600, "timeout": 3600, "grace": 25, "unknownJobsWait": UNKNOWN_JOBS_WAIT_SECONDS,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Mode;

    #[test]
    fn the_recommended_preset_is_what_its_listed_values_give() {
        let base = QueueOptions::default();
        let listed = json!({
            "completedRetentionSeconds": 604_800, "retryLimit": 12, "retryBackoff": "exponential", "retryJitter": 0.2,
            "maxDeliveries": 20, "leaseTime": 300, "deadlines": true, "replayTo": "group", "overlappingPushes": "all",
        });
        assert_eq!(to_json()["queue"], listed);
        let expected = base.merge(&listed.to_string(), Mode::Merge).unwrap();
        let named = QueueOptions { namespace: "shop".into(), task: "orders".into(), ..expected.clone() };
        assert_eq!(Preset::Recommended.options("shop.orders", &base), named);
        let copies = QueueOptions { retention_seconds: 2_592_000, ..expected };
        assert_eq!(Preset::Recommended.options("shop.orders.dead", &base), copies);
    }

    #[test]
    fn each_version_that_a_migration_can_name_is_accepted() {
        for version in ["0.4", "0.5.0", " v0.6 ", "0.7"] {
            assert!(check_version(version).is_ok(), "{version}");
        }
        for version in ["", "0.3", "0.9", "0.7.1", "recommended"] {
            assert!(check_version(version).is_err(), "{version}");
        }
    }
}
