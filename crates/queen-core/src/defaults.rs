//! The versions of the recommended settings, which `queen.use_defaults` chooses. A released version never changes.

use crate::error::{Error, ErrorKind};
use crate::names::{MAX_SHOWN_CHARS, cut, namespace_task};
use crate::options::{Mode, QueueOptions};
use Scope::{Behaviour, Copies, Queue, Worker};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A version of the defaults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Defaults {
    /// Those of queen 0.4.
    #[serde(rename = "0.4")]
    V0_4,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// An option of new queues.
    Queue,
    /// An option of new queues whose name ends with [`COPIES_SUFFIX`].
    Copies,
    /// A rule of new queues for which there is no option.
    Behaviour,
    /// A setting of the libraries. Times are seconds.
    Worker,
}

const COPIES_SUFFIX: &str = ".dead";

/// Scope, name, value, the value without the call, and the effect. The values of options and settings are JSON.
type Setting = (Scope, &'static str, &'static str, &'static str, &'static str);

#[rustfmt::skip]
const V0_4: &[Setting] = &[
    (Queue, "completedRetentionSeconds", "604800", "0; 604800 from some workers",
     "DELETES a message after 7 days if every group has settled it, so a rebuild or a new group reaches back 7 days"),
    (Copies, "retentionSeconds", "2592000", "0", "DELETES the copy of a dead letter after 30 days, read or not; the dead letter stays"),
    (Behaviour, "retention waits for", "every known group", "the groups that read the partition",
     "also for one that pops by name, waits, or reads the namespace; a queue without groups keeps everything"),
    (Queue, "retryLimit", "12", "3", "a failing message is tried for about an hour"),
    (Queue, "retryBackoff", r#""exponential""#, "none if HTTP creates the queue", "the pause doubles from one second"),
    (Queue, "retryJitter", "0.2", "0", "messages that have failed together do not come back together"),
    (Queue, "maxDeliveries", "20", "0; three times a worker's attempts",
     "a message whose leases keep expiring becomes a dead letter, whereas Queen MQ delivers it for ever"),
    (Queue, "leaseTime", "300", "60 if a push or pop creates the queue", "a consumer has five minutes"),
    (Queue, "deadlines", "true", "true only from a worker", "a message that is past its deadline becomes a dead letter"),
    (Queue, "replayTo", r#""group""#, "all", "a replay reaches only the group that has failed"),
    (Queue, "overlappingPushes", r#""all""#, "parallel", "pushes to an ordered partition commit together; a failed one can leave its offset unused"),
    (Behaviour, "namespace and task", "from the name", "only if a push or pop creates the queue", "queues for copies of dead letters get none"),
    (Behaviour, "a new group starts at", "the oldest message", "the end, except in the libraries", "it misses nothing that is stored"),
    (Behaviour, "a pop that lacks a key", "raises QN010", "delivers the payload encrypted", "the message waits until the key is back"),
    (Worker, "attempts", "13", "5", "a job without retries of its own is tried for about an hour"),
    (Worker, "maxPause", "3600", "300", "the longest pause between these attempts"),
    (Worker, "timeout", "3600", "none", "an attempt that hangs fails after an hour"),
    (Worker, "grace", "25", "30", "a stopping worker gives its jobs back before Kubernetes kills it"),
    (Worker, "unknownJobsWait", "900", "none", "the jobs of newer code outlast a deployment and its rollback"),
    (Worker, "linkDelayedJobs", "true", "false", "a job for later begins a new trace"),
];

impl Scope {
    fn title(self) -> &'static str {
        match self {
            Queue | Behaviour => "new queues",
            Copies => "new queues *.dead",
            Worker => "workers",
        }
    }
}

impl Defaults {
    /// Reads a version. Returns `InvalidArgument` if there is no such version.
    pub fn parse(version: &str) -> Result<Self, Error> {
        match version.trim().trim_start_matches('v') {
            "0.4" | "0.4.0" => Ok(Self::V0_4),
            _ => {
                let shown = cut(version, MAX_SHOWN_CHARS);
                Err(Error::new(
                    ErrorKind::InvalidArgument,
                    format!("there are no defaults \"{shown}\"; use '0.4', or NULL for the original ones"),
                ))
            }
        }
    }

    /// Returns the number of the version.
    pub fn version(self) -> &'static str {
        match self {
            Self::V0_4 => "0.4",
        }
    }

    fn settings(self) -> &'static [Setting] {
        match self {
            Self::V0_4 => V0_4,
        }
    }

    fn values(self, scopes: &[Scope]) -> Value {
        let chosen = self.settings().iter().filter(|(scope, ..)| scopes.contains(scope));
        chosen.map(|&(_, name, value, ..)| (name, serde_json::from_str::<Value>(value).unwrap_or_default())).collect()
    }

    /// Returns the default options of a queue. Of the `original` ones, its order stays.
    pub fn of_queue(self, name: &str, original: &QueueOptions) -> Result<QueueOptions, Error> {
        let has_copies = name.ends_with(COPIES_SUFFIX);
        let (namespace, task) = if has_copies { Default::default() } else { namespace_task(name) };
        let changes = self.values(if has_copies { &[Queue, Copies] } else { &[Queue] });
        Ok(QueueOptions { namespace, task, ..original.merge(&changes.to_string(), Mode::Merge)? })
    }

    /// Returns how long a job waits that no worker can run, in microseconds.
    pub fn unknown_jobs_wait(self) -> Option<i64> {
        Some(self.values(&[Worker])["unknownJobsWait"].as_i64()? * 1_000_000)
    }

    /// Returns the answer of `queen.defaults`.
    pub fn to_json(self) -> Value {
        json!({"version": self, "queue": self.values(&[Queue]), "worker": self.values(&[Worker])})
    }

    /// Returns a sentence for each setting, the deletions first.
    pub fn describe(self) -> impl Iterator<Item = String> {
        self.settings()
            .iter()
            .map(|(scope, name, value, _, effect)| format!("{}, {name}: {value} ({effect})", scope.title()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `UPDATE_EXPECT=1` writes the table.
    #[test]
    fn the_manual_has_the_table_of_the_defaults() {
        let mut table =
            "| for | setting | with `0.4` | without the call | effect |\n| --- | --- | --- | --- | --- |\n".to_owned();
        for &(scope, name, value, original, effect) in V0_4 {
            let name = if scope == Behaviour { name.to_owned() } else { format!("`{name}`") };
            let (scope, effect) =
                (scope.title().replace("*.dead", "`*.dead`"), effect.replace("DELETES", "**deletes**"));
            table += &format!("| {scope} | {name} | {} | {original} | {effect} |\n", value.trim_matches('"'));
        }
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/defaults.md");
        let page = std::fs::read_to_string(file).unwrap();
        let (before, rest) = page.split_once("<!-- defaults.rs: begin -->\n").unwrap();
        let (stored, after) = rest.split_at(rest.find("<!-- defaults.rs: end -->").unwrap());
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            return std::fs::write(file, format!("{before}<!-- defaults.rs: begin -->\n{table}{after}")).unwrap();
        }
        assert_eq!(stored, table);
    }
}
