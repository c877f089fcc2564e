//! What is declared about a queue option, and the macro that turns the entries of `table.rs` into code.

use super::QueueOptions;
use serde::Serialize;
use serde_json::{Map, Value};

/// All that is known about an option, apart from its field and its default.
pub(super) struct Declaration {
    /// The name in JSON.
    pub name: &'static str,
    /// Markdown, with links that are relative to `docs/reference/`.
    pub description: &'static str,
    pub section: Section,
    /// Returns the JSON Schema of the values that the option's reader accepts.
    pub schema: fn() -> Value,
    pub audit: Audit,
    pub effect: Effect,
    /// Whether a group can have a value of its own. The broker must then read the option from the group.
    pub for_groups: bool,
    /// Tells the reader of the manual where the default depends on more than the preset.
    pub other_default: Option<&'static str>,
}

impl Declaration {
    /// Has the values of the keys that an entry may leave out.
    pub const PLAIN: Self = Self {
        name: "",
        description: "",
        section: Section::Delivery,
        schema: || Value::Null,
        audit: Audit::No,
        effect: Effect::Always,
        for_groups: false,
        other_default: None,
    };

    pub const fn is_governance(&self) -> bool {
        !matches!(self.audit, Audit::No)
    }
}

/// A table of the manual, and a part of the console's form.
#[derive(Clone, Copy, Serialize)]
pub(super) enum Section {
    Delivery,
    Limits,
    Retries,
    #[serde(rename = "Dead letters")]
    DeadLetters,
    People,
    Storage,
}

/// Whether an option is a governance option: it says who decides about dead letters, or what is kept of messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audit {
    No,
    /// The audit log records the old and the new value. Over HTTP, only an admin can change it.
    Values,
    /// The same for a free text, in which the audit log masks credentials.
    Masked,
}

/// When an option has an effect. If it has none, `configure` gives the reason in a notice.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    Always,
    Never(&'static str),
    /// The function gets the new options, and the changes that have led to them.
    Unless(fn(&QueueOptions, &Map<String, Value>) -> bool, &'static str),
}

macro_rules! queue_options {
    ($(
        $(#[doc = $description:literal])+
        $name:literal => $field:ident: $type:ty = $default:expr, $reader:expr, $section:ident $(, $key:ident: $value:expr)*;
    )*) => {
        /// The options of one queue. As JSON, the options are an object with camelCase names.
        #[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct QueueOptions {
            $($(#[doc = $description])+ #[serde(rename = $name)] pub $field: $type,)*
        }

        /// JSON names of all queue options, in the order in which they are stored.
        pub const OPTION_NAMES: [&str; DECLARATIONS.len()] = [$($name),*];

        #[allow(clippy::needless_update, reason = "an entry may have all optional keys")]
        pub(super) const DECLARATIONS: &[Declaration] = &[$(Declaration {
            name: $name,
            description: concat!($($description),+),
            section: Section::$section,
            schema: || Reader::<$type>::schema(&$reader),
            $($key: $value,)*
            ..Declaration::PLAIN
        }),*];

        impl QueueOptions {
            /// Returns the defaults of the Queen MQ API. Stored options that lack a value also have these defaults.
            pub fn configured_default() -> Self {
                Self { $($field: $default),* }
            }

            /// Sets one option. The value null takes it from `defaults`.
            pub(super) fn set(&mut self, name: &str, value: &Value, defaults: &Self) -> Result<(), OptionsError> {
                match name {
                    $(
                        $name if value.is_null() => self.$field.clone_from(&defaults.$field),
                        $name => self.$field = $reader.read($name, value)?,
                    )*
                    _ => return Err(OptionsError::Unknown { name: cut(name, MAX_SHOWN_CHARS) }),
                }
                Ok(())
            }
        }
    };
}
pub(super) use queue_options;
