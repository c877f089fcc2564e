//! What can be wrong with queue options.

use super::OPTION_NAMES;
use super::group::BLOCKING;
use crate::error::{ErrorKind, into_error};
use crate::names::nearest;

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
        None if nearest(unknown, [BLOCKING]).is_some() => {
            format!("{BLOCKING} is an option of a group, which queen.configure_group sets")
        }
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
