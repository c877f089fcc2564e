//! Reads JSON into the types of a program, which may have an `f32`.

use serde::de::DeserializeOwned;

/// With the feature `float_roundtrip`, serde_json refuses a number that is too large for an `f32`. This reads it as infinity.
pub(crate) fn parse<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_str(json).or_else(|error| match error.to_string().starts_with("number out of range") {
        true => serde_json::from_str(json).and_then(serde_json::from_value).map_err(|_| error),
        false => Err(error),
    })
}
