//! Reads the payload of a job without arguments.

use serde::de::value::{Error, MapDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Visitor};
use std::iter::empty;

/// serde writes a unit struct as `null`, whereas other languages write `{}`. This reads both as either kind of struct.
pub(super) fn without_arguments<J: DeserializeOwned>(json: &str) -> Option<J> {
    let is_empty = json == "null" || json.chars().filter(|one| !one.is_ascii_whitespace()).eq("{}".chars());
    is_empty.then(|| J::deserialize(NoArguments).ok())?
}

struct NoArguments;

impl<'de> Deserializer<'de> for NoArguments {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(empty::<((), ())>()))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
