//! Decodes payloads. An error names the field and the expected type, but no value: error texts are stored in plain text,
//! also where payloads are encrypted.

use super::floats::parse;
use super::no_arguments::without_absent_arguments;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_path_to_error::Segment;
use std::iter::once;

/// The beginnings of serde's texts that have only names and lengths.
const WITHOUT_VALUE: [&str; 5] =
    ["missing field `", "duplicate field `", "unknown field `", "invalid length ", "data did not match any variant"];
/// Those that go on with a value, and then say what was expected.
const WITH_VALUE: [&str; 3] = ["invalid type: ", "invalid value: ", "unknown variant "];
const KINDS: [&str; 8] = ["string", "integer", "floating point", "boolean", "character", "null", "map", "sequence"];

pub(crate) fn from_json<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    parse(json).map_err(|error| {
        let problem = if error.is_data() { without_value(&error.to_string()) } else { error.to_string() };
        match failing_field::<T>(json).trim_start_matches('.') {
            "" => serde_json::Error::custom(problem),
            field => serde_json::Error::custom(format!("field `{field}`: {problem}")),
        }
    })
}

/// Returns the parts of an error's text that cannot come from the payload's values.
pub(crate) fn without_value(text: &str) -> String {
    if WITHOUT_VALUE.iter().any(|start| text.starts_with(start)) {
        return text.to_owned();
    }
    let known =
        WITH_VALUE.iter().find_map(|start| Some((start, text.strip_prefix(start)?.rsplit_once(", expected ")?)));
    match known.filter(|_| !text.contains("there are no variants")) {
        Some((start, (found, expected))) => {
            let kind = KINDS.into_iter().find(|kind| found.starts_with(kind)).unwrap_or_default();
            format!("{}, expected {expected}", format!("{start}{kind}").trim_end_matches([':', ' ']))
        }
        None => "its type refuses the value".to_owned(),
    }
}

fn failing_field<T: DeserializeOwned>(json: &str) -> String {
    let mut name = String::new();
    if let Err(error) = serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_str(json)) {
        let path: Vec<&Segment> = error.path().iter().collect();
        _ = T::deserialize(FieldNamer { path: &path, name: &mut name });
    }
    name
}

/// Follows a path through a type, and writes it down. A path does not tell the fields of a struct from the keys of a map,
/// which are data and become `*`.
struct FieldNamer<'a> {
    path: &'a [&'a Segment],
    name: &'a mut String,
}

impl FieldNamer<'_> {
    fn descend<'de, V: Visitor<'de>>(self, fields: &[&str], visitor: V) -> Result<V::Value, Error> {
        match self.path {
            [Segment::Seq { index }, path @ ..] => {
                self.name.push_str(&format!("[{index}]"));
                visitor.visit_seq(SeqDeserializer::new(once(Self { path, ..self })))
            }
            [Segment::Map { key }, path @ ..] => {
                self.name.push('.');
                self.name.push_str(if fields.contains(&key.as_str()) { key } else { "*" });
                visitor.visit_map(MapDeserializer::new(once((key.as_str(), Self { path, ..self }))))
            }
            _ => Err(Error::custom("the path ends here")),
        }
    }
}

impl<'de> Deserializer<'de> for FieldNamer<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.descend(&[], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, fields: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.descend(fields, visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map enum identifier ignored_any
    }
}

impl IntoDeserializer<'_> for FieldNamer<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// As [`from_json`], for a payload that may have no arguments, or unknown ones that are null.
pub(crate) fn job_from_json<J: DeserializeOwned>(json: &str) -> serde_json::Result<J> {
    from_json(json).or_else(|error| without_absent_arguments(json).ok_or(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use std::collections::HashMap;

    #[derive(Debug, Default, Deserialize)]
    #[serde(default)]
    #[allow(dead_code)]
    struct Order {
        lines: Vec<Line>,
        shares: HashMap<String, Option<Line>>,
        status: Option<Result<(), ()>>,
        id: uuid::Uuid,
    }

    #[derive(Debug, Deserialize)]
    #[allow(dead_code)]
    struct Line {
        cents: u8,
    }

    /// serde buffers the fields until it has found the tag, and then reads them without us.
    #[test]
    fn an_error_within_a_tagged_enum_names_no_field() {
        #[derive(Debug, Deserialize)]
        #[serde(tag = "type")]
        #[allow(dead_code)]
        enum Event {
            Paid(Line),
        }
        let error = from_json::<Event>(r#"{"type": "Paid", "cents": "Ada"}"#).unwrap_err();
        assert_eq!(error.to_string(), "invalid type: string, expected u8");
    }

    #[test]
    fn an_error_names_the_field_and_the_type_but_no_value() {
        for (json, expected) in [
            (r#""Ada""#, "invalid type: string, expected struct Order"),
            (
                r#"{"lines": [{"cents": 1}, {"cents": "Ada"}]}"#,
                "field `lines[1].cents`: invalid type: string, expected u8",
            ),
            (
                r#"{"lines": [{"cents": ", expected Ada"}]}"#,
                "field `lines[0].cents`: invalid type: string, expected u8",
            ),
            (r#"{"shares": {"Ada": {"cents": 4711}}}"#, "field `shares.*.cents`: invalid value: integer, expected u8"),
            (r#"{"lines": [{}]}"#, "field `lines[0]`: missing field `cents`"),
            (r#"{"status": "Ada"}"#, "field `status`: unknown variant, expected `Ok` or `Err`"),
            (r#"{"id": "Zoe"}"#, "field `id`: its type refuses the value"),
        ] {
            let text = from_json::<Order>(json).unwrap_err().to_string();
            assert_eq!(text.split(" at line ").next(), Some(expected));
        }
    }
}
