//! The headers of a message, and the names of those that the broker reads or writes.

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The headers of a message.
pub type Headers = BTreeMap<String, serde_json::Value>;

/// The header with the deadline of a message, which the broker reads.
pub(crate) const DEADLINE_HEADER: &str = "x-deadline";

/// The headers that the broker gives to a member of a flow, and to its last job.
pub(crate) const ID_HEADER: &str = "x-queen-flow";
pub(crate) const COUNTS_HEADER: &str = "x-queen-flow-counts";

/// A value that `serde_json` cannot hold, such as a huge number, becomes a string with its JSON.
pub(crate) fn read_headers(text: &str) -> Option<Headers> {
    if text.is_empty() {
        return None;
    }
    serde_json::from_str(text).ok().or_else(|| {
        let raw: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        let value = |json: &str| serde_json::from_str(json).unwrap_or_else(|_| json.into());
        Some(raw.into_iter().map(|(name, json)| (name, value(json.get()))).collect())
    })
}

/// Reads headers inside other JSON, which they must not fail.
pub(crate) fn deserialize_headers<'de, D: Deserializer<'de>>(json: D) -> Result<Headers, D::Error> {
    Ok(read_headers(Box::<RawValue>::deserialize(json)?.get()).unwrap_or_default())
}
