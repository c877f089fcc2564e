//! Finds the member of a payload that `--key-from` or `--id-from` names.

use serde_json::value::RawValue;
use std::collections::HashMap;

/// Returns a text that is not empty, or a number with all its digits. A member whose own name has the dots comes first.
pub fn name_at(payload: &str, path: &str) -> Option<String> {
    let found = child(payload, path).or_else(|| path.split('.').try_fold(payload, child))?;
    if found.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
        // Some programs write the id 7 as 7.0.
        return Some(found.strip_suffix(".0").unwrap_or(found).to_owned());
    }
    serde_json::from_str::<String>(found).ok().filter(|name| !name.is_empty())
}

/// Returns a member of an object, or the element of an array whose index is `name`.
pub fn child<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let found = if json.starts_with('[') {
        let index: usize = name.parse().ok()?;
        serde_json::from_str::<Vec<&RawValue>>(json).ok()?.get(index).copied()
    } else {
        serde_json::from_str::<HashMap<String, &RawValue>>(json).ok()?.remove(name)
    };
    found.map(RawValue::get)
}
