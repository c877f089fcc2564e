//! Prepares JSON for PostgreSQL's type `jsonb`, so that the producer checks what the worker gets.

use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// serde_json reads no deeper JSON into a type.
const MAX_DEPTH: usize = 128;

/// Returns JSON of which `jsonb` changes nothing that a handler could notice. It keeps the last of two equal keys, sorts
/// keys by their length, and would turn a float such as `1e+16` into an integer.
pub(super) fn as_jsonb(json: &RawValue) -> String {
    rewrite(json.get(), 0)
}

fn rewrite(json: &str, depth: usize) -> String {
    let inner = |json: &RawValue| rewrite(json.get(), depth + 1);
    let rewritten = match json.as_bytes().first() {
        _ if depth > MAX_DEPTH => None,
        Some(b'{') => serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok().map(|members| {
            let mut members = Vec::from_iter(members);
            members.sort_by_key(|(key, _)| key.len());
            let member = |(key, value)| format!("{}:{}", serde_json::Value::String(key), inner(value));
            format!("{{{}}}", Vec::from_iter(members.into_iter().map(member)).join(","))
        }),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(json)
            .ok()
            .map(|items| format!("[{}]", Vec::from_iter(items.into_iter().map(inner)).join(","))),
        Some(b'-' | b'1'..=b'9') => with_fraction(json),
        _ => None,
    };
    rewritten.unwrap_or_else(|| json.to_owned())
}

/// Writes out a whole number that has an exponent, and ends it with `.0`, which `jsonb` keeps.
fn with_fraction(number: &str) -> Option<String> {
    let (digits, exponent) = number.split_once('e').filter(|_| !number.starts_with("-0"))?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent = exponent.parse::<usize>().ok().filter(|exponent| *exponent <= f64::MAX_10_EXP as usize)?;
    Some(format!("{whole}{fraction}{}.0", "0".repeat(exponent.checked_sub(fraction.len())?)))
}
