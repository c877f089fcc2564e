//! The options of a queue.
//!
//! The first 21 options also exist in the Queen MQ API. `priority`, `maxSize` and `ttl` are stored and returned, but
//! have no effect. The options that only queen has are off by default.

mod audited;
mod change;
mod retry_options;
#[cfg(test)]
mod tests;

use crate::classify::Rule;
use crate::error::{ErrorKind, into_error};
use crate::names::{namespace_task, nearest};
use crate::payload::DEFAULT_PARTITION;
use crate::priority;
use crate::rate_limit::RateLimit;
pub use audited::GOVERNANCE_OPTIONS;
pub use retry_options::{Backoff, Jitter, policy_json as retry_policy_json};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// JSON names of all queue options, in the order in which the documentation lists them.
pub const OPTION_NAMES: [&str; 44] = [
    "namespace",
    "task",
    "priority",
    "leaseTime",
    "retryLimit",
    "retryDelay",
    "maxSize",
    "ttl",
    "deadLetterQueue",
    "dlqAfterMaxRetries",
    "delayedProcessing",
    "windowBuffer",
    "retentionEnabled",
    "retentionSeconds",
    "completedRetentionSeconds",
    "maxWaitTimeSeconds",
    "minPopWaitTime",
    "encryptionEnabled",
    "dedupWindowSeconds",
    "retentionSinkHold",
    "retentionSinkHoldMaxSeconds",
    "deadLetterTo",
    "deadLetterRules",
    "deadLetterPayload",
    "redactionAllow",
    "requireApproval",
    "owner",
    "runbook",
    "severity",
    "deadLetterEffect",
    "retryBackoff",
    "retryMaxDelay",
    "retryJitter",
    "maxElapsedSeconds",
    "maxDeliveries",
    "deadlines",
    "autoPauseCount",
    "autoPauseSeconds",
    "groupIdleSeconds",
    "parallel",
    "concurrency",
    "partitionConcurrency",
    "rateLimit",
    "ratePeriodSeconds",
];

/// Maximum duration of a lease: 7 days.
pub const MAX_LEASE_SECONDS: i32 = 604_800;

/// An error in the changes of queue options.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionsError {
    /// The new options are not a JSON object.
    #[error("options must be a JSON object: {problem}")]
    NotAnObject {
        /// What is wrong with the JSON text, and where.
        problem: String,
    },
    /// There is no queue option with this name.
    #[error("unknown option \"{name}\"; {}", suggestion(name))]
    Unknown {
        /// The unknown name, shortened.
        name: String,
    },
    /// The value of the option has the wrong type or is out of range.
    #[error("option {name} cannot be {shown}: {allowed}")]
    Value {
        /// JSON name of the option with the invalid value.
        name: &'static str,
        /// The invalid value, shortened.
        shown: String,
        /// Description of the allowed values.
        allowed: String,
    },
    /// The stored options of a queue were not written by queen.
    #[error("the options of a queue are damaged near byte {column}: correct the column options of queen.queue")]
    Damaged {
        /// Where reading the JSON text has failed.
        column: usize,
    },
    /// The mode for changing options is neither `merge` nor `replace`.
    #[error("mode must be \"merge\" or \"replace\", got \"{shown}\"")]
    Mode {
        /// The invalid mode, shortened.
        shown: String,
    },
}

/// Returns the option that the user probably means, or else all options.
fn suggestion(unknown: &str) -> String {
    match nearest(unknown, OPTION_NAMES) {
        Some(option) => format!("did you mean {option}?"),
        None => format!("the options are {}", OPTION_NAMES.join(", ")),
    }
}

impl OptionsError {
    /// Returns the kind of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown { .. } => ErrorKind::UnknownOption,
            Self::NotAnObject { .. } | Self::Value { .. } | Self::Damaged { .. } => ErrorKind::InvalidOption,
            Self::Mode { .. } => ErrorKind::InvalidArgument,
        }
    }

    /// Returns the name of the invalid option. Returns `None` if the error is not about a single option.
    pub fn option(&self) -> Option<&str> {
        match self {
            Self::Unknown { name } => Some(name),
            Self::Value { name, .. } => Some(name),
            Self::NotAnObject { .. } | Self::Damaged { .. } | Self::Mode { .. } => None,
        }
    }
}

into_error!(OptionsError);

/// The interface through which a queue is created or configured. Some options have another default in SQL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interface {
    /// The SQL functions for applications.
    Sql,
    /// The Queen MQ API. Its published clients expect its defaults.
    QueenMq,
}

/// What a change of queue options does with the options that it does not contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Options that the changes do not contain keep their values.
    Merge,
    /// Options that the changes do not contain get their default values.
    Replace,
}

impl Mode {
    /// Parses the word `merge` or `replace`. The default is `merge`. Returns [`OptionsError::Mode`] for other words.
    pub fn parse(word: Option<&str>) -> Result<Self, OptionsError> {
        match word {
            None | Some("merge") => Ok(Self::Merge),
            Some("replace") => Ok(Self::Replace),
            Some(other) => {
                let shown = crate::names::cut(other, crate::names::MAX_SHOWN_CHARS);
                Err(OptionsError::Mode { shown })
            }
        }
    }
}

/// The options of one queue. As JSON, the options are an object with camelCase names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct QueueOptions {
    /// The queue's namespace, by which `pop_matching` selects queues; at most 255 characters.
    pub namespace: String,
    /// The queue's task, by which `pop_matching` also selects queues; at most 255 characters.
    pub task: String,
    /// Has no effect; exists only for compatibility with Queen MQ.
    pub priority: i32,
    /// Duration of a lease in seconds, if the pop does not name another duration; 1 to 604800.
    pub lease_time: i32,
    /// How often a message is delivered again after a failure. The failure after the last retry is final.
    pub retry_limit: i32,
    /// Pause in milliseconds before a message is delivered again after its first failure. Has no effect if [`Backoff`]
    /// is `None`.
    pub retry_delay: i32,
    /// Has no effect; exists only for compatibility with Queen MQ.
    pub max_size: i32,
    /// Has no effect; exists only for compatibility with Queen MQ.
    pub ttl: i32,
    /// Whether failed messages become dead letters; see [`QueueOptions::dead_letter_enabled`].
    pub dead_letter_queue: bool,
    /// Whether failed messages become dead letters; see [`QueueOptions::dead_letter_enabled`].
    pub dlq_after_max_retries: bool,
    /// Seconds between the push of a message and its first delivery.
    pub delayed_processing: i32,
    /// Seconds for which messages wait in a partition, so that a pop gets many of them at once. 0 means no waiting.
    pub window_buffer: i32,
    /// Whether `retention_seconds` and `completed_retention_seconds` have an effect.
    pub retention_enabled: bool,
    /// Messages are deleted after this many seconds, consumed or not. 0 means never.
    pub retention_seconds: i32,
    /// Messages that every group has consumed are deleted after this many seconds. 0 means never.
    pub completed_retention_seconds: i32,
    /// Messages are deleted after this many seconds, even if `retention_enabled` is false. 0 means never.
    pub max_wait_time_seconds: i32,
    /// Milliseconds for which a long poll waits until there are enough messages for its batch; 0 to 60000.
    pub min_pop_wait_time: i32,
    /// Whether new payloads are encrypted.
    pub encryption_enabled: bool,
    /// Seconds after a push during which another message with the same transaction id counts as a duplicate. 0 turns
    /// this off.
    pub dedup_window_seconds: i32,
    /// Has no effect yet; reserved for the name of a sink for which retention will wait. The name matches
    /// `[A-Za-z0-9._-]{0,64}`.
    pub retention_sink_hold: String,
    /// Has no effect yet; reserved for the maximum time in seconds for which retention will wait for the sink; 60 to
    /// 31536000.
    pub retention_sink_hold_max_seconds: i32,
    /// Name of the queue that gets a copy of each dead letter. A value that begins with a dot is added to the name of
    /// this queue. An empty value means that dead letters are not copied.
    pub dead_letter_to: String,
    /// Rules that classify failures by their error texts.
    pub dead_letter_rules: Vec<Rule>,
    /// How dead letters store the payloads of their messages.
    pub dead_letter_payload: DeadLetterPayload,
    /// Paths in payloads whose values redaction does not replace.
    pub redaction_allow: Vec<String>,
    /// Whether another person must approve replays of dead letters.
    pub require_approval: bool,
    /// The person or team that is responsible for the queue; at most 255 characters.
    pub owner: String,
    /// Where the instructions for handling the queue's dead letters are; at most 255 characters. Any text is allowed, so
    /// link it only if it begins with `http://` or `https://`.
    pub runbook: String,
    /// How severe the dead letters of this queue are, as a text for operators; at most 255 characters.
    pub severity: String,
    /// Name of an SQL function that tells operators what dead letters mean for the business, such as `shop.effect`. An empty
    /// value means that there is none.
    pub dead_letter_effect: String,
    /// How the pause before a retry grows from failure to failure.
    pub retry_backoff: Backoff,
    /// Maximum pause before a retry, in milliseconds. 0 means no limit.
    pub retry_max_delay: i32,
    /// Random variation of the pause before a retry, as a share of the pause; 0 to 1.
    pub retry_jitter: Jitter,
    /// Time limit for retries, in seconds after the first failure of a message: every later failure is final. 0 means
    /// no limit.
    pub max_elapsed_seconds: i32,
    /// Maximum number of deliveries of a message to a group, including deliveries whose lease expired. 0 means no
    /// limit.
    pub max_deliveries: i32,
    /// Whether messages are not delivered after the time in their header `x-deadline`.
    pub deadlines: bool,
    /// Number of dead letters with the same cause after which queen pauses the consumer group. 0 means never.
    pub auto_pause_count: i32,
    /// Period in seconds in which `auto_pause_count` dead letters must occur to pause the group; at least 1.
    pub auto_pause_seconds: i32,
    /// Seconds after which a consumer group is dropped if messages are waiting for it, but it does not pop. 0 means
    /// never.
    pub group_idle_seconds: i32,
    /// Which partitions of the queue are parallel.
    pub parallel: Parallel,
    /// Maximum number of messages in parallel partitions that the consumers of a group process at the same time. 0 means
    /// no limit.
    pub concurrency: i32,
    /// The same for the messages of each parallel partition.
    pub partition_concurrency: i32,
    /// Maximum number of deliveries to a group in any `rate_period_seconds`. 0 means no limit.
    pub rate_limit: i32,
    /// The period of `rate_limit` in seconds; at least 1.
    pub rate_period_seconds: i32,
}

/// How many messages of parallel partitions the consumers of a group process at the same time. 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConcurrencyLimits {
    /// Maximum number of messages in all partitions together, if all are parallel.
    pub group: i32,
    /// The same if others are ordered, which this limit must not hold up.
    pub shared: i32,
    /// Maximum number of messages in each parallel partition.
    pub partition: i32,
}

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

impl Default for QueueOptions {
    fn default() -> Self {
        Self::configured_default()
    }
}

impl QueueOptions {
    /// Returns the defaults for queues that `configure` creates.
    pub fn default_of(interface: Interface) -> Self {
        match interface {
            Interface::Sql => Self { retry_backoff: Backoff::Exponential, ..Self::configured_default() },
            Interface::QueenMq => Self::configured_default(),
        }
    }

    /// Returns the defaults of the Queen MQ API. Stored options that lack a value also have these defaults.
    pub fn configured_default() -> Self {
        Self {
            namespace: String::new(),
            task: String::new(),
            priority: 0,
            lease_time: 300,
            retry_limit: 3,
            retry_delay: 1000,
            max_size: 0,
            ttl: 3600,
            dead_letter_queue: true,
            dlq_after_max_retries: true,
            delayed_processing: 0,
            window_buffer: 0,
            retention_enabled: false,
            retention_seconds: 0,
            completed_retention_seconds: 0,
            max_wait_time_seconds: 0,
            min_pop_wait_time: 0,
            encryption_enabled: false,
            dedup_window_seconds: 3600,
            retention_sink_hold: String::new(),
            retention_sink_hold_max_seconds: 604_800,
            dead_letter_to: String::new(),
            dead_letter_rules: Vec::new(),
            dead_letter_payload: DeadLetterPayload::Keep,
            redaction_allow: Vec::new(),
            require_approval: false,
            owner: String::new(),
            runbook: String::new(),
            severity: String::new(),
            dead_letter_effect: String::new(),
            retry_backoff: Backoff::None,
            retry_max_delay: 0,
            retry_jitter: Jitter::default(),
            max_elapsed_seconds: 0,
            max_deliveries: 0,
            deadlines: false,
            auto_pause_count: 0,
            auto_pause_seconds: 300,
            group_idle_seconds: 0,
            parallel: Parallel::None,
            concurrency: 0,
            partition_concurrency: 0,
            rate_limit: 0,
            rate_period_seconds: 1,
        }
    }

    /// Turns the defaults of `configure` into those of a queue that a push or pop creates: a lease time of 60 seconds, and
    /// namespace and task from the queue's name.
    pub fn of_pushed_queue(self, queue: &str) -> Self {
        let (namespace, task) = namespace_task(queue);
        Self { namespace, task, lease_time: 60, ..self }
    }

    /// Reads the options that [`QueueOptions::to_json`] of any release has written. The rules for new values do not
    /// apply, because a stricter rule would lock the queues that were configured before it.
    ///
    /// # Errors
    /// Returns [`OptionsError::Damaged`] if the text is not JSON, or if a value has the wrong type.
    pub fn from_stored(json: &str) -> Result<Self, OptionsError> {
        // The message of serde may quote a value, such as a pattern with customer data.
        serde_json::from_str(json).map_err(|error| OptionsError::Damaged { column: error.column() })
    }

    /// Does the same as [`QueueOptions::merge_with_defaults`] with the defaults of the Queen MQ API.
    ///
    /// # Errors
    /// Returns [`OptionsError`] if the text is not an object, or if an option is unknown or invalid.
    pub fn merge(&self, json: &str, mode: Mode) -> Result<Self, OptionsError> {
        self.merge_with_defaults(json, mode, &Self::configured_default())
    }

    /// Returns a copy of these options, changed according to a JSON object. The value null sets the default. The option
    /// `parallel` changes only if the object contains it, even with [`Mode::Replace`], because clients of the Queen MQ
    /// API do not know this option.
    ///
    /// # Errors
    /// Returns [`OptionsError`] if the text is not an object, or if an option is unknown or invalid.
    pub fn merge_with_defaults(&self, json: &str, mode: Mode, defaults: &Self) -> Result<Self, OptionsError> {
        let mut options = match mode {
            Mode::Merge => self.clone(),
            Mode::Replace => Self { parallel: self.parallel, ..defaults.clone() },
        };
        change::apply(&mut options, defaults, json)?;
        Ok(options)
    }

    /// Returns the options that `changes` has set without any effect, with the reasons. `changes` is the JSON object from
    /// which these options were merged. Leaves out options with their default value.
    pub fn without_effect(&self, changes: &str) -> Vec<(&'static str, &'static str)> {
        let changes: Map<String, Value> = serde_json::from_str(changes).unwrap_or_default();
        let [options, defaults] =
            [self, &Self::configured_default()].map(|options| serde_json::to_value(options).unwrap_or_default());
        let reason = |name: &str| match name {
            "priority" | "maxSize" | "ttl" => Some("queen accepts it only for compatibility with Queen MQ"),
            "retentionSinkHold" | "retentionSinkHoldMaxSeconds" => Some("it is reserved for a later version"),
            "retryDelay" | "retryMaxDelay" | "retryJitter" if self.retry_backoff == Backoff::None => {
                Some("retryBackoff is none, so there is no pause after a failure")
            }
            "retentionSeconds" | "completedRetentionSeconds"
                if !self.retention_enabled && !changes.contains_key("retentionEnabled") =>
            {
                Some("retentionEnabled is false, so no message is deleted")
            }
            "concurrency" if self.parallel == Parallel::None => {
                Some("it limits only parallel partitions, and the option parallel is none")
            }
            "partitionConcurrency" if self.parallel != Parallel::All => {
                Some("it limits named partitions only if the option parallel is all")
            }
            "ratePeriodSeconds" if self.rate_limit == 0 => Some("rateLimit is 0, so there is no limit"),
            _ => None,
        };
        let set =
            OPTION_NAMES.into_iter().filter(|name| changes.contains_key(*name) && options[name] != defaults[name]);
        set.filter_map(|name| Some((name, reason(name)?))).collect()
    }

    /// Returns all options as a JSON object.
    pub fn to_json(&self) -> String {
        // Writing the options as JSON cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the name of the queue that gets copies of the dead letters of `queue`. Returns `None` if the option
    /// `deadLetterTo` is empty, or names the queue itself.
    pub fn dead_letter_destination(&self, queue: &str) -> Option<String> {
        let to = &self.dead_letter_to;
        let name = if to.starts_with('.') { format!("{queue}{to}") } else { to.clone() };
        (!to.is_empty() && name != queue && crate::names::check_queue(&name).is_ok()).then_some(name)
    }

    /// Returns the options about retries in the short form that dead letters store. [`retry_policy_json`] converts this
    /// form to a JSON object.
    pub fn retry_policy(&self) -> String {
        retry_options::policy(self)
    }

    /// Returns for how many seconds `delayedProcessing` and `windowBuffer` can hold back a new message.
    pub fn hold_seconds(&self) -> i32 {
        self.delayed_processing.max(self.window_buffer)
    }

    /// Returns the limits that the options `concurrency` and `partition_concurrency` set for the parallel partitions.
    pub fn concurrency_limits(&self) -> ConcurrencyLimits {
        let (group, partition) = (self.concurrency, self.partition_concurrency);
        match self.parallel {
            Parallel::None => ConcurrencyLimits { group: 0, shared: 0, partition: 0 },
            Parallel::Default => {
                let lower = [group, partition].into_iter().filter(|&limit| limit > 0).min();
                ConcurrencyLimits { group: 0, shared: group, partition: lower.unwrap_or(0) }
            }
            Parallel::All => ConcurrencyLimits { group, shared: 0, partition },
        }
    }

    /// Returns the limit that the options `rate_limit` and `rate_period_seconds` set, if any.
    pub fn rate(&self) -> Option<RateLimit> {
        let period = i64::from(self.rate_period_seconds) * 1_000_000;
        (self.rate_limit > 0).then(|| RateLimit { messages: i64::from(self.rate_limit), period })
    }

    /// Returns whether messages become dead letters after their final failure, because `dead_letter_queue` or
    /// `dlq_after_max_retries` is true.
    pub fn dead_letter_enabled(&self) -> bool {
        self.dead_letter_queue || self.dlq_after_max_retries
    }
}
