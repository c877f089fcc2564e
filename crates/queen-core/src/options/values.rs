//! The types of the options `parallel`, `overlappingPushes`, `replayTo` and `deadLetterPayload`.

use crate::names::DEFAULT_PARTITION;
use crate::priority;
use serde::{Deserialize, Serialize};

/// Which partitions of a queue are parallel. Any number of consumers of a group can work on a parallel partition at the
/// same time. In any other partition, a group gets the messages in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Parallel {
    /// All partitions are ordered.
    #[default]
    None,
    /// Only the partition for messages that are pushed without one is parallel, and the two for priorities.
    Default,
    /// All partitions are parallel.
    All,
}

impl Parallel {
    /// Parses the value of the queue option `parallel`.
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "none" => Some(Self::None),
            "default" => Some(Self::Default),
            "all" => Some(Self::All),
            _ => None,
        }
    }

    /// Returns whether the partition with this name is parallel.
    pub fn includes(self, partition: &str) -> bool {
        match self {
            Self::None => false,
            Self::Default => partition == DEFAULT_PARTITION || priority::is_reserved(partition),
            Self::All => true,
        }
    }
}

/// In which partitions a push need not wait until the one before it has committed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// In none, so offsets have no holes.
    None,
    /// In the parallel ones, whose consumers see no order of offsets.
    #[default]
    Parallel,
    /// In all, also in ordered ones.
    All,
}

/// Which groups get the replay of a dead letter in its own queue.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplayTo {
    /// Also those that have processed the original.
    #[default]
    All,
    /// Only the one whose dead letter it is.
    Group,
}

/// How dead letters store payloads and headers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeadLetterPayload {
    /// The dead letter contains the unchanged payload.
    #[default]
    Keep,
    /// All values of the payload are replaced, except on the allowed paths.
    Redact,
    /// The payload is encrypted. Users who may read but not replay dead letters see a redacted payload.
    Encrypt,
}
