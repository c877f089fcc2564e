//! The versions of the recommended settings, which `queen.use_defaults` chooses. A released version never changes.

mod table;
#[cfg(test)]
mod tests;

use crate::error::{Error, ErrorKind};
use crate::names::{MAX_SHOWN_CHARS, cut, namespace_task};
use crate::options::{Mode, QueueOptions};
use crate::types::Micros;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub use table::Rule;
use table::Scope::{self, Behaviour, Copies, Database, Queue, Worker};
use table::Setting;

/// A version of the defaults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Defaults {
    /// Those of queen 0.4.
    #[serde(rename = "0.4")]
    V0_4,
    /// Those of queen 0.5.
    #[serde(rename = "0.5")]
    V0_5,
    /// Those of queen 0.6.
    #[serde(rename = "0.6")]
    V0_6,
    /// Those of queen 0.7.
    #[serde(rename = "0.7")]
    V0_7,
}

/// Each version with what it changes, oldest first.
const VERSIONS: &[(Defaults, &[Setting])] = &[
    (Defaults::V0_4, table::V0_4),
    (Defaults::V0_5, table::V0_5),
    (Defaults::V0_6, table::V0_6),
    (Defaults::V0_7, table::V0_7),
];

/// The end of the name of a queue that gets copies of dead letters, unless somebody has chosen another.
pub const COPIES_SUFFIX: &str = ".dead";

impl Rule {
    /// Returns whether these defaults have the rule. `None` stands for the original ones, which have none.
    pub fn holds_with(self, defaults: Option<Defaults>) -> bool {
        if table::IMPLIED_BY_V0_5.contains(&self) {
            return defaults >= Some(Defaults::V0_5);
        }
        // Backwards, because each acknowledgment asks for the newest rule.
        defaults.is_some_and(|defaults| defaults.changes().rev().any(|setting| setting.rule == Some(self)))
    }
}

impl Scope {
    fn title(self) -> &'static str {
        match self {
            Queue | Behaviour => "new queues",
            Copies => "new queues *.dead",
            Database => "the database",
            Worker => "workers",
        }
    }
}

impl Defaults {
    /// The newest version.
    pub const RECOMMENDED: Self = Self::V0_7;

    /// Reads a version. Returns `InvalidArgument` if there is no such version.
    pub fn parse(version: &str) -> Result<Self, Error> {
        match version.trim().trim_start_matches('v') {
            "0.4" | "0.4.0" => Ok(Self::V0_4),
            "0.5" | "0.5.0" => Ok(Self::V0_5),
            "0.6" | "0.6.0" => Ok(Self::V0_6),
            "0.7" | "0.7.0" => Ok(Self::V0_7),
            _ => {
                let shown = cut(version, MAX_SHOWN_CHARS);
                Err(Error::new(
                    ErrorKind::InvalidArgument,
                    format!(
                        "there are no defaults \"{shown}\"; use '0.7', '0.6', '0.5', '0.4', or NULL for the original ones"
                    ),
                ))
            }
        }
    }

    /// Returns the number of the version.
    pub const fn version(self) -> &'static str {
        match self {
            Self::V0_4 => "0.4",
            Self::V0_5 => "0.5",
            Self::V0_6 => "0.6",
            Self::V0_7 => "0.7",
        }
    }

    /// Returns the settings of all versions up to this one, also those that a later one replaces.
    fn changes(self) -> impl DoubleEndedIterator<Item = &'static Setting> {
        VERSIONS.iter().filter(move |(version, _)| *version <= self).flat_map(|(_, settings)| *settings)
    }

    fn settings(self) -> Vec<&'static Setting> {
        let mut settings: Vec<&Setting> = Vec::new();
        for change in self.changes() {
            match settings.iter_mut().find(|earlier| earlier.scope == change.scope && earlier.name == change.name) {
                Some(earlier) => *earlier = change,
                None => settings.push(change),
            }
        }
        settings
    }

    fn values(self, scopes: &[Scope]) -> Value {
        let chosen = self.settings().into_iter().filter(|setting| scopes.contains(&setting.scope));
        chosen.map(|setting| (setting.name, serde_json::from_str::<Value>(setting.value).unwrap_or_default())).collect()
    }

    /// Returns the default options of a queue. Of the `original` ones, its order stays.
    pub fn of_queue(self, name: &str, original: &QueueOptions) -> Result<QueueOptions, Error> {
        let has_copies = name.ends_with(COPIES_SUFFIX);
        let (namespace, task) = if has_copies { Default::default() } else { namespace_task(name) };
        let changes = self.values(if has_copies { &[Queue, Copies] } else { &[Queue] });
        Ok(QueueOptions { namespace, task, ..original.merge(&changes.to_string(), Mode::Merge)? })
    }

    /// Returns how long a job waits that no worker can run.
    pub fn unknown_jobs_wait(self) -> Option<Micros> {
        Some(Micros::from_seconds(self.values(&[Worker])["unknownJobsWait"].as_i64()?))
    }

    /// Returns the answer of `queen.defaults`.
    pub fn to_json(self) -> Value {
        json!({"version": self, "queue": self.values(&[Queue]), "worker": self.values(&[Worker])})
    }

    /// Returns a sentence for each setting, the deletions first.
    pub fn describe(self) -> impl Iterator<Item = String> {
        self.settings()
            .into_iter()
            .map(|Setting { scope, name, value, effect, .. }| format!("{}, {name}: {value} ({effect})", scope.title()))
    }
}
