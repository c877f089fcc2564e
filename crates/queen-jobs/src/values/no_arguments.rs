//! Reads a payload that a job's type refuses only for the way in which it leaves arguments out.

use super::floats::parse;
use serde::de::value::{Error, MapDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::iter::empty;

pub(super) type Members<'a> = BTreeMap<String, &'a RawValue>;

pub(super) fn members_of(json: &str) -> Option<Members<'_>> {
    json.starts_with('{').then(|| serde_json::from_str(json).ok())?
}

/// serde writes a unit struct as `null`, whereas other languages write `{}`. This reads both as either kind of struct.
/// It also leaves out unknown members that are null, which a unit struct and `deny_unknown_fields` refuse.
pub(super) fn without_absent_arguments<J: DeserializeOwned>(json: &str) -> Option<J> {
    let mut members = if json == "null" { Members::new() } else { members_of(json)? };
    let (given, fields) = (members.len(), fields_of::<J>());
    members.retain(|name, value| value.get() != "null" || fields.is_none_or(|fields| fields.contains(&name.as_str())));
    match members.len() {
        0 => J::deserialize(NoArguments).ok(),
        left if left < given => parse(&serde_json::to_string(&members).ok()?).ok(),
        _ => None,
    }
}

/// Returns the names that a struct reads, with their aliases. Other types, and a struct with `flatten`, do not tell them.
pub(super) fn fields_of<J: DeserializeOwned>() -> Option<&'static [&'static str]> {
    let mut fields = None;
    _ = J::deserialize(FieldFinder(&mut fields));
    fields
}

struct FieldFinder<'a>(&'a mut Option<&'static [&'static str]>);

impl<'de> Deserializer<'de> for FieldFinder<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom(""))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = Some(fields);
        self.deserialize_any(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct(name, &[], visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        seq tuple tuple_struct map enum identifier ignored_any
    }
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
