//! The behaviours in which release 0.0.1 differs from later releases. A database has either all or none of them.

use crate::error::{Error, ErrorKind};
use crate::names::{MAX_SHOWN_CHARS, cut};
use crate::options::{Interface, Mode, OptionsError, Parallel, QueueOptions};
use serde_json::{Map, Value};

/// Returns the released versions, oldest first, and then the version of this build.
fn versions() -> impl Iterator<Item = &'static str> {
    let scripts = include_str!("../../../released.sha256").lines().filter_map(|line| line.split_once("/queen--"));
    let released = scripts.map(|(_, file)| file.trim_end_matches(".sql"));
    released.filter(|&version| version != env!("CARGO_PKG_VERSION")).chain([env!("CARGO_PKG_VERSION")])
}

/// The release whose behaviour a database has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compatibility {
    /// The behaviour of the releases from 0.1.0 on.
    Current,
    /// The behaviour of release 0.0.1.
    FirstRelease,
}

impl Compatibility {
    /// Returns the behaviour of a release. `None` stands for the current release.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if there is no such release.
    pub fn of_release(release: Option<&str>) -> Result<Self, Error> {
        match release {
            Some("0.0.1") => Ok(Self::FirstRelease),
            None => Ok(Self::Current),
            Some(later) if versions().any(|version| version == later) => Ok(Self::Current),
            Some(other) => Err(Error::new(
                ErrorKind::InvalidArgument,
                format!(
                    "unknown release \"{}\"; use '0.0.1' for its behaviour, or for the current one NULL or one of '{}'",
                    cut(other, MAX_SHOWN_CHARS),
                    versions().skip(1).collect::<Vec<_>>().join("', '")
                ),
            )),
        }
    }

    /// Returns the number of the release, or `None` for the current behaviour.
    pub fn release(self) -> Option<&'static str> {
        (self == Self::FirstRelease).then_some("0.0.1")
    }

    /// Returns the default options of a new queue. `chosen` is the value that a user has given to the setting
    /// `queen.default_parallel`.
    pub fn queue_defaults(self, interface: Interface, chosen: Option<Parallel>) -> QueueOptions {
        let (defaults, parallel) = match self {
            Self::Current => (QueueOptions::default_of(interface), Parallel::Default),
            Self::FirstRelease => (QueueOptions::configured_default(), Parallel::None),
        };
        match interface {
            Interface::Sql => QueueOptions { parallel: chosen.unwrap_or(parallel), ..defaults },
            // Clients of the broker Queen MQ expect the messages of a partition in order, whatever the setting says.
            Interface::QueenMq => defaults,
        }
    }

    /// Applies `changes` like [`QueueOptions::merge_with_defaults`]. In release 0.0.1, only `retentionEnabled` turns
    /// retention on, and a retention period alone does not.
    ///
    /// # Errors
    /// Returns [`OptionsError`] if the text is not an object, or if an option is unknown or invalid.
    pub fn change_options(
        self,
        options: &QueueOptions,
        changes: &str,
        mode: Mode,
        defaults: &QueueOptions,
    ) -> Result<QueueOptions, OptionsError> {
        let mut changed = options.merge_with_defaults(changes, mode, defaults)?;
        let names_retention = || {
            serde_json::from_str::<Map<String, Value>>(changes).is_ok_and(|all| all.contains_key("retentionEnabled"))
        };
        if self == Self::FirstRelease && !names_retention() {
            changed.retention_enabled = match mode {
                Mode::Merge => options.retention_enabled,
                Mode::Replace => defaults.retention_enabled,
            };
        }
        Ok(changed)
    }

    /// Returns whether automatic maintenance removes partitions without messages.
    pub fn removes_empty_partitions(self) -> bool {
        self == Self::Current
    }

    /// Returns whether an acknowledgment with an unknown status raises an error in SQL. Otherwise it is a failure.
    pub fn refuses_unknown_status(self) -> bool {
        self == Self::Current
    }

    /// Returns whether a replay is a duplicate if its destination has a message with its transaction id.
    pub fn deduplicates_replays(self, destination: &QueueOptions) -> bool {
        self == Self::FirstRelease || destination.dedup_window_seconds > 0
    }

    /// Returns the error text of a message that has reached `maxDeliveries`. The fingerprint of its dead letter depends
    /// on the words.
    pub fn max_deliveries_error(self, deliveries: impl std::fmt::Display) -> String {
        match self {
            Self::Current => format!("delivered {deliveries} times and never acknowledged"),
            Self::FirstRelease => format!("delivered {deliveries} times and never settled"),
        }
    }

    /// Returns whether `queen.messages` reads `max_rows => NULL` as "all". Otherwise it means the default limit.
    pub fn null_lists_all_messages(self) -> bool {
        self == Self::Current
    }
}
