//! Changes the options of a queue according to a JSON object.

use super::declaration::Effect;
use super::table::DECLARATIONS;
use super::{OptionsError, QueueOptions};
use serde_json::{Map, Value};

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

impl QueueOptions {
    /// Does the same as [`QueueOptions::merge_with_defaults`] with the defaults of the Queen MQ API.
    ///
    /// # Errors
    /// Returns [`OptionsError`] if the text is not an object, or if an option is unknown or invalid.
    pub fn merge(&self, json: &str, mode: Mode) -> Result<Self, OptionsError> {
        self.merge_with_defaults(json, mode, &Self::configured_default())
    }

    /// Returns a copy of these options, changed according to a JSON object. The value null sets the default. The option
    /// `parallel` changes only if the object contains it, even with [`Mode::Replace`], because clients of the Queen MQ
    /// API do not know this option. The protection of payloads ends only if the object asks for that.
    ///
    /// # Errors
    /// Returns [`OptionsError`] if the text is not an object, or if an option is unknown or invalid.
    pub fn merge_with_defaults(&self, json: &str, mode: Mode, defaults: &Self) -> Result<Self, OptionsError> {
        let mut options = match mode {
            Mode::Merge => self.clone(),
            Mode::Replace => Self { parallel: self.parallel, ..defaults.clone() },
        };
        let changes = parse(json)?;
        apply(&mut options, defaults, &changes)?;
        options.keep_protection(self, &changes);
        Ok(options)
    }

    /// Sets one option to a value that was checked before.
    pub(crate) fn set_checked(&mut self, name: &str, value: &Value) {
        _ = self.set(name, value, &Self::configured_default());
    }

    /// Returns the options that `changes` has set without any effect, with the reasons. `changes` is the JSON object from
    /// which these options were merged. Leaves out options with their default value.
    pub fn without_effect(&self, changes: &str) -> Vec<(&'static str, &'static str)> {
        let changes: Map<String, Value> = serde_json::from_str(changes).unwrap_or_default();
        let [options, defaults] =
            [self, &Self::configured_default()].map(|options| serde_json::to_value(options).unwrap_or_default());
        let set = DECLARATIONS
            .iter()
            .filter(|option| changes.contains_key(option.name) && options[option.name] != defaults[option.name]);
        set.filter_map(|option| match option.effect {
            Effect::Always => None,
            Effect::Never(reason) => Some((option.name, reason)),
            Effect::Unless(is_idle, reason) => is_idle(self, &changes).then_some((option.name, reason)),
        })
        .collect()
    }
}

fn parse(json: &str) -> Result<Map<String, Value>, OptionsError> {
    let not_an_object = |problem: String| OptionsError::NotAnObject { problem };
    match serde_json::from_str::<Value>(json) {
        Ok(Value::Object(changes)) => Ok(changes),
        Ok(_) => Err(not_an_object("it is another JSON value".to_owned())),
        Err(error) => Err(not_an_object(error.to_string())),
    }
}

/// Changes the options as the JSON object says. Returns an error for the first invalid option. If the changes set a
/// retention period but not `retentionEnabled`, also enables retention.
fn apply(
    options: &mut QueueOptions,
    defaults: &QueueOptions,
    changes: &Map<String, Value>,
) -> Result<(), OptionsError> {
    for (name, value) in changes {
        options.set(name, value, defaults)?;
    }
    let has_period = |name: &str, seconds: i32| changes.contains_key(name) && seconds > 0;
    if !changes.contains_key("retentionEnabled")
        && (has_period("retentionSeconds", options.retention_seconds)
            || has_period("completedRetentionSeconds", options.completed_retention_seconds))
    {
        options.retention_enabled = true;
    }
    Ok(())
}
