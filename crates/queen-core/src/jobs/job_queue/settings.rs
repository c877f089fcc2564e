//! Parses the settings with which a worker declares a queue in `queen.declare_jobs`.
//!
//! `copies` and `keep_seconds` are a library's defaults: only the first worker of a queue applies them, when it sets the queue
//! up. `dead_letter_to` and `set_keep_seconds` concern the same options, but the user's program has named them explicitly, so
//! they also change a queue that is set up. An administrator's value wins over both kinds.

use crate::error::{Error, ErrorKind};
use crate::input::number;
use crate::names::{MAX_SHOWN_CHARS, cut};
use crate::options::{Mode, QueueOptions};
use serde::Deserialize;
use serde_json::{Value, json};

/// Where a group starts that a subscriber or a worker creates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StartAt {
    /// With the oldest stored message.
    Oldest,
    /// After all stored messages, which the group skips.
    Now,
}

/// The argument `settings` of `queen.declare_jobs`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The highest number of attempts among the worker's jobs, for which `maxDeliveries` must leave room.
    pub(super) attempts: i32,
    /// Whether the worker keeps the order of each named partition.
    pub ordered: bool,
    /// The explicit value for `deadLetterTo`: the queue that gets copies of dead letters, or a suffix for its name.
    pub dead_letter_to: Option<String>,
    /// Whether dead letters are by default copied to a queue with the suffix `.dead`.
    pub(super) copies: bool,
    /// How long finished jobs stay by default, if the queue has no retention and no other group. 0 sets nothing.
    pub(super) keep_seconds: i32,
    /// The explicit value for `completedRetentionSeconds`: how long finished jobs stay. Here, 0 means for ever.
    pub(super) set_keep_seconds: Option<i32>,
    /// Where a new group starts. `None` starts like `Oldest`, but the user has not asked for that. So if another group has
    /// already run stored jobs, the call fails, because the new group would run them again.
    pub start: Option<StartAt>,
    /// False for a program that may only enqueue: it gets a warning instead. `None` counts as true in a declaration, and
    /// as false in a call that only reads.
    pub refuse_gap: Option<bool>,
}

impl Settings {
    /// Reads a JSON object, in which null is the same as a missing key. Returns an error for an invalid setting.
    pub fn parse(json: &str) -> Result<Self, Error> {
        let Ok(Value::Object(given)) = serde_json::from_str(json) else {
            return Err(Error::new(ErrorKind::InvalidOption, "settings must be a JSON object"));
        };
        let mut settings = Self {
            attempts: 5,
            ordered: false,
            dead_letter_to: None,
            copies: true,
            keep_seconds: 0,
            set_keep_seconds: None,
            start: None,
            refuse_gap: None,
        };
        for (name, value) in given.iter().filter(|(_, value)| !value.is_null()) {
            match name.as_str() {
                "attempts" => settings.attempts = at_least(1, name, value)?,
                "ordered" => settings.ordered = flag(name, value)?,
                "deadLetterTo" => {
                    let checked = QueueOptions::default().merge(&json!({name: value}).to_string(), Mode::Merge)?;
                    settings.dead_letter_to = Some(checked.dead_letter_to);
                }
                "copies" => settings.copies = flag(name, value)?,
                "keepSeconds" => settings.keep_seconds = at_least(0, name, value)?,
                "setKeepSeconds" => settings.set_keep_seconds = Some(at_least(0, name, value)?),
                "start" => {
                    let start = StartAt::deserialize(value).map_err(|_| invalid(name, value, "oldest or now"))?;
                    settings.start = Some(start);
                }
                "refuseGap" => settings.refuse_gap = Some(flag(name, value)?),
                _ => {
                    let message = format!(
                        "unknown setting {:?}; the settings are attempts, ordered, deadLetterTo, copies, keepSeconds, \
                         setKeepSeconds, start and refuseGap",
                        cut(name, MAX_SHOWN_CHARS)
                    );
                    return Err(Error::new(ErrorKind::UnknownOption, message));
                }
            }
        }
        Ok(settings)
    }
}

fn flag(name: &str, value: &Value) -> Result<bool, Error> {
    value.as_bool().ok_or_else(|| invalid(name, value, "true or false"))
}

/// Reads an integer. One that is too large for an option means "without end", and counts as the largest.
fn at_least(min: i64, name: &str, value: &Value) -> Result<i32, Error> {
    let number = number::integer_of_json(&value.to_string()).ok().filter(|number| *number >= min);
    let number = number.ok_or_else(|| invalid(name, value, &format!("an integer of at least {min}")))?;
    Ok(i32::try_from(number).unwrap_or(i32::MAX))
}

fn invalid(name: &str, value: &Value, allowed: &str) -> Error {
    let shown = cut(&value.to_string(), MAX_SHOWN_CHARS);
    Error::new(ErrorKind::InvalidOption, format!("setting {name} cannot be {shown}: {allowed} is allowed"))
}
