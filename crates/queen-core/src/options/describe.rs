//! Describes the queue options for generated files.

use super::QueueOptions;
use super::declaration::{Declaration, Effect};
use super::table::DECLARATIONS;
use serde_json::{Value, json};

const FOR_GROUPS: &str = " A group can have [its own value](options.md#options-of-a-group).";

/// Returns all declarations as JSON, from which `cargo xtask schema` generates the OpenAPI schemas and the manual.
pub fn describe() -> Value {
    let defaults = json!(QueueOptions::configured_default());
    let describe = |option: &Declaration| {
        json!({
            "name": option.name,
            "description": format!("{}{}", option.description.trim(), if option.for_groups { FOR_GROUPS } else { "" }),
            "section": option.section,
            "schema": (option.schema)(),
            "default": defaults[option.name],
            "otherDefault": option.other_default,
            "governance": option.is_governance(),
            "withoutEffect": matches!(option.effect, Effect::Never(_)),
        })
    };
    DECLARATIONS.iter().map(describe).collect()
}
