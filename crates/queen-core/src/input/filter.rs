//! Reads the JSON object that selects jobs or dead letters.

use crate::payload;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Returns the fields of a filter, or `None` if it is no object.
///
/// `partition` becomes the name that a push would give it, or else null, which every filter refuses. As a parsed number, it
/// could be rounded to another key.
pub fn fields(json: &str) -> Option<Map<String, Value>> {
    let raw: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
    let mut fields = Map::new();
    for (name, raw) in raw {
        let value = match name.as_str() {
            "partition" => payload::partition_name(raw.get()).map_or(Value::Null, Value::from),
            _ => serde_json::from_str(raw.get()).ok()?,
        };
        fields.insert(name, value);
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_numeric_key_is_never_rounded() {
        let key = |json: &str| fields(&format!(r#"{{"partition": {json} }}"#)).unwrap()["partition"].clone();
        for (json, name) in [("0", "0"), ("-7", "-7"), ("7.0", "7"), (r#""7.0""#, "7.0")] {
            assert_eq!(key(json), name);
        }
        assert_eq!(key("123456789012345678901234567890"), "123456789012345678901234567890");
        for json in ["7.5", "7.00000000000000000001", "1e2", "true", "[7]"] {
            assert_eq!(key(json), Value::Null, "{json}");
        }
    }
}
