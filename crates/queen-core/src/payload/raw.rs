//! Reads JSON objects, and returns the raw text of their values.
//!
//! Returning raw text avoids copying and changing payloads. The error messages of this module do not quote values,
//! unlike those of serde.

use super::PayloadError;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::fmt;

/// Reads a JSON array of objects, and converts each object with `convert`.
///
/// `convert` gets the index of the object, and for each key in `keys` the raw text of its value, or `None` if the key
/// is missing. If a key occurs several times, its last value is used. `what` is the name of the array in error
/// messages.
pub(crate) fn list<'a, const N: usize, T>(
    json: &'a str,
    what: &'static str,
    keys: &'static [&'static str; N],
    convert: impl FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    list_with(json, what, Keys { known: keys, first_unknown: None }, convert)
}

/// The keys to read from an object.
#[derive(Clone, Copy)]
pub(crate) struct Keys<'u, const N: usize> {
    pub known: &'static [&'static str; N],
    /// Gets the first other key, before its object is converted.
    pub first_unknown: Option<&'u OnceCell<String>>,
}

/// Reads an array like [`list`], and can report an unknown key.
pub(crate) fn list_with<'a, const N: usize, T>(
    json: &'a str,
    what: &'static str,
    keys: Keys<'_, N>,
    convert: impl FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    let mut failure = None;
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let list = List { keys, convert, failure: &mut failure };
    let result = deserializer.deserialize_seq(list).and_then(|v| deserializer.end().map(|()| v));
    match (result, failure) {
        (_, Some(failure)) => Err(failure),
        (Ok(list), None) => Ok(list),
        (Err(error), None) => {
            let problem = unquoted(&error);
            Err(PayloadError::NotAList { what, problem })
        }
    }
}

/// Reads a JSON object. Returns for each key in `keys` the raw text of its value, or `None` if the key is missing. If a
/// key occurs several times, returns its last value. Returns [`PayloadError::NotAnObject`] if the text is not a JSON
/// object.
pub fn read_object<'a, const N: usize>(
    json: &'a str,
    keys: &'static [&'static str; N],
) -> Result<[Option<&'a str>; N], PayloadError> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    Fields(Keys { known: keys, first_unknown: None })
        .deserialize(&mut deserializer)
        .and_then(|fields| deserializer.end().map(|()| fields))
        .map_err(|error| PayloadError::NotAnObject { problem: unquoted(&error) })
}

/// Returns the text of a serde error without values from the JSON text, which may be secret.
pub(crate) fn unquoted(error: &serde_json::Error) -> String {
    match error.classify() {
        // Replace serde's message about a value of the wrong type, because it quotes the value.
        serde_json::error::Category::Data => {
            format!("wrong type at line {} column {}", error.line(), error.column())
        }
        _ => error.to_string(),
    }
}

struct List<'f, const N: usize, F> {
    keys: Keys<'f, N>,
    convert: F,
    failure: &'f mut Option<PayloadError>,
}

impl<'a, const N: usize, T, F> Visitor<'a> for List<'_, N, F>
where
    F: FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
{
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut seq: A) -> Result<Vec<T>, A::Error> {
        let mut list = Vec::new();
        while let Some(fields) = seq.next_element_seed(Fields(self.keys))? {
            match (self.convert)(list.len(), fields) {
                Ok(item) => list.push(item),
                Err(failure) => {
                    *self.failure = Some(failure);
                    return Err(A::Error::custom("refused"));
                }
            }
        }
        Ok(list)
    }
}

/// Makes serde read the raw values of these keys from a JSON object.
struct Fields<'u, const N: usize>(Keys<'u, N>);

impl<'a, const N: usize> DeserializeSeed<'a> for Fields<'_, N> {
    type Value = [Option<&'a str>; N];

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'a, const N: usize> Visitor<'a> for Fields<'_, N> {
    type Value = [Option<&'a str>; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = [None; N];
        while let Some(field) = map.next_key_seed(Key(self.0))? {
            let value: &'a RawValue = map.next_value()?;
            if let Some(slot) = field.and_then(|at| fields.get_mut(at)) {
                *slot = Some(value.get());
            }
        }
        Ok(fields)
    }
}

/// Makes serde read a key of a JSON object as its position in this list, or as `None` if the list does not contain the
/// key.
struct Key<'u, const N: usize>(Keys<'u, N>);

impl<'a, const N: usize> DeserializeSeed<'a> for Key<'_, N> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_bytes(self)
    }
}

impl<const N: usize> Visitor<'_> for Key<'_, N> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    // Reads the key of a JSON object as bytes, because a key with a lone surrogate is valid JSON, but not valid
    // Unicode.
    fn visit_bytes<E: Error>(self, key: &[u8]) -> Result<Self::Value, E> {
        let position = self.0.known.iter().position(|wanted| wanted.as_bytes() == key);
        if let (None, Some(unknown)) = (position, self.0.first_unknown) {
            unknown.get_or_init(|| String::from_utf8_lossy(key).into_owned());
        }
        Ok(position)
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        self.visit_bytes(key.as_bytes())
    }
}

/// Returns `None` if the JSON value is `null`, and otherwise the value itself.
pub fn not_null(raw: Option<&str>) -> Option<&str> {
    raw.filter(|raw| *raw != "null")
}

/// Returns the text of a JSON string. Returns `None` if the JSON value is not a string, or is a string with a lone
/// surrogate.
pub fn text(raw: &str) -> Option<Cow<'_, str>> {
    let inner = raw.strip_prefix('"')?.strip_suffix('"')?;
    if inner.as_bytes().contains(&b'\\') {
        serde_json::from_str::<String>(raw).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(inner))
    }
}

/// The problem of a value that [`partition_name`] refuses.
pub const NO_PARTITION_NAME: &str = "partition must be a string or an integer";

/// Returns the text of a JSON string, or all digits of an integer. So `7`, `7.0` and `"7"` name the same partition.
pub fn partition_name(raw: &str) -> Option<Cow<'_, str>> {
    text(raw).or_else(|| {
        let integer = raw.strip_suffix(".0").unwrap_or(raw);
        let digits = integer.strip_prefix('-').unwrap_or(integer);
        digits.bytes().all(|byte| byte.is_ascii_digit()).then_some(Cow::Borrowed(integer))
    })
}

/// Reads the optional member `partition` of a push like [`partition_name`].
pub(crate) fn partition_or_default(raw: Option<&str>) -> Result<Cow<'_, str>, &'static str> {
    let Some(raw) = not_null(raw) else { return Ok(Cow::Borrowed(crate::names::DEFAULT_PARTITION)) };
    partition_name(raw).ok_or(NO_PARTITION_NAME)
}

/// Reads the member `transaction_id` of a push, which stands in for `transactionId`. Programs may use this name for data
/// of their own, so only a text or a number counts, and nothing is refused.
pub(crate) fn snake_case_id(raw: Option<&str>) -> Option<Cow<'_, str>> {
    let raw = raw?;
    let id = if raw.starts_with(|c: char| c.is_ascii_digit()) { Cow::Borrowed(raw) } else { text(raw)? };
    crate::names::check_transaction_id(&id).is_ok().then_some(id)
}

/// Returns the text of a JSON string like [`text`], but replaces lone surrogates by U+FFFD.
pub(crate) fn lossy_text(raw: &str) -> Option<Cow<'_, str>> {
    struct Bytes;
    impl Visitor<'_> for Bytes {
        type Value = String;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }
        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<String, E> {
            Ok(String::from_utf8_lossy(bytes).into_owned())
        }
    }
    raw.strip_prefix('"')?;
    text(raw).or_else(|| serde_json::Deserializer::from_str(raw).deserialize_bytes(Bytes).ok().map(Cow::Owned))
}
