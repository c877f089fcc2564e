//! A value as its `Serialize` describes it. That says more than its JSON, such as the width of a number, each `Some`, and
//! the names of types. So two values can be compared without `PartialEq`, which a job need not have.

use serde::ser::{self, Serialize, SerializeStruct, Serializer};
use serde_json::Error;
use std::borrow::Cow;

/// serde_json writes a `RawValue` as a struct with such a name, which it then recognises.
const RAW_PREFIX: &str = "$serde_json::private::";

type Name = &'static str;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Bool(bool),
    /// The number of bits, and the value.
    Signed(u32, i128),
    Unsigned(u32, u128),
    /// The bits of the value.
    F32(u32),
    F64(u64),
    Char(char),
    Text(String),
    /// A key that the program has named. Unlike other keys, it is no data, so an error may show it.
    Field(Cow<'static, str>),
    Bytes(Vec<u8>),
    Raw(Name, String),
    None,
    Some(Box<Shape>),
    Unit(Name),
    Newtype(Name, Box<Shape>),
    /// serde does not tell a list from a set.
    List(Vec<Shape>),
    Tuple(Name, Vec<Shape>),
    /// A struct, or without a name a map.
    Object(Name, Vec<(Shape, Shape)>),
    /// The names of the enum and the variant.
    Variant(Name, Name, Option<Box<Shape>>),
}

impl Shape {
    pub fn of(value: &(impl Serialize + ?Sized)) -> Result<Self, Error> {
        value.serialize(Recorder)
    }

    /// Returns the part that JSON shows.
    pub fn unwrapped(&self) -> &Self {
        match self {
            Self::Some(inner) | Self::Newtype(_, inner) => inner.unwrapped(),
            other => other,
        }
    }

    /// Returns the text of a key, or `None` if JSON has no such key.
    pub fn as_key(&self) -> Option<Cow<'_, str>> {
        match self.unwrapped() {
            Self::Text(text) => Some(text.into()),
            Self::Field(name) => Some(Cow::Borrowed(name)),
            Self::Variant(_, name, None) => Some(Cow::Borrowed(name)),
            Self::Char(one) => Some(one.to_string().into()),
            Self::Bool(_) | Self::Signed(..) | Self::Unsigned(..) | Self::F32(_) | Self::F64(_) => {
                serde_json::to_string(self).ok().filter(|json| json != "null").map(Cow::Owned)
            }
            _ => None,
        }
    }
}

/// Writes the JSON of the recorded value, whose own `Serialize` may work only once.
impl Serialize for Shape {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Bool(value) => json.serialize_bool(*value),
            Self::Signed(_, value) => json.serialize_i128(*value),
            Self::Unsigned(_, value) => json.serialize_u128(*value),
            Self::F32(bits) => json.serialize_f32(f32::from_bits(*bits)),
            Self::F64(bits) => json.serialize_f64(f64::from_bits(*bits)),
            Self::Char(one) => json.serialize_char(*one),
            Self::Text(text) => json.serialize_str(text),
            Self::Field(name) => json.serialize_str(name),
            Self::Bytes(bytes) => json.serialize_bytes(bytes),
            Self::Raw(name, text) => {
                let mut raw = json.serialize_struct(name, 1)?;
                raw.serialize_field(name, text)?;
                raw.end()
            }
            Self::None | Self::Unit(_) => json.serialize_unit(),
            Self::Some(inner) | Self::Newtype(_, inner) => inner.serialize(json),
            Self::List(items) | Self::Tuple(_, items) => json.collect_seq(items),
            Self::Object(_, entries) => json.collect_map(entries.iter().map(|(key, value)| (key, value))),
            Self::Variant(_, variant, None) => json.serialize_str(variant),
            Self::Variant(name, variant, Some(inner)) => json.serialize_newtype_variant(name, 0, variant, inner),
        }
    }
}

struct Recorder;

macro_rules! record {
    ($($method:ident($value:ident: $type:ty) => $shape:expr;)*) => {$(
        fn $method(self, $value: $type) -> Result<Shape, Error> {
            Ok($shape)
        }
    )*};
}

impl Serializer for Recorder {
    type Ok = Shape;
    type Error = Error;
    type SerializeSeq = Parts<Shape>;
    type SerializeTuple = Parts<Shape>;
    type SerializeTupleStruct = Parts<Shape>;
    type SerializeTupleVariant = Parts<Shape>;
    type SerializeMap = Entries;
    type SerializeStruct = Parts<(Shape, Shape)>;
    type SerializeStructVariant = Parts<(Shape, Shape)>;

    record! {
        serialize_bool(value: bool) => Shape::Bool(value);
        serialize_i8(value: i8) => Shape::Signed(i8::BITS, value.into());
        serialize_i16(value: i16) => Shape::Signed(i16::BITS, value.into());
        serialize_i32(value: i32) => Shape::Signed(i32::BITS, value.into());
        serialize_i64(value: i64) => Shape::Signed(i64::BITS, value.into());
        serialize_i128(value: i128) => Shape::Signed(i128::BITS, value);
        serialize_u8(value: u8) => Shape::Unsigned(u8::BITS, value.into());
        serialize_u16(value: u16) => Shape::Unsigned(u16::BITS, value.into());
        serialize_u32(value: u32) => Shape::Unsigned(u32::BITS, value.into());
        serialize_u64(value: u64) => Shape::Unsigned(u64::BITS, value.into());
        serialize_u128(value: u128) => Shape::Unsigned(u128::BITS, value);
        serialize_f32(value: f32) => Shape::F32(if value.is_nan() { f32::NAN } else { value }.to_bits());
        serialize_f64(value: f64) => Shape::F64(if value.is_nan() { f64::NAN } else { value }.to_bits());
        serialize_char(value: char) => Shape::Char(value);
        serialize_str(value: &str) => Shape::Text(value.to_owned());
        serialize_bytes(value: &[u8]) => Shape::Bytes(value.to_owned());
        serialize_unit_struct(name: Name) => Shape::Unit(name);
    }

    fn serialize_none(self) -> Result<Shape, Error> {
        Ok(Shape::None)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Shape, Error> {
        Ok(Shape::Some(Shape::of(value)?.into()))
    }

    fn serialize_unit(self) -> Result<Shape, Error> {
        Ok(Shape::Unit(""))
    }

    fn serialize_unit_variant(self, name: Name, _: u32, variant: Name) -> Result<Shape, Error> {
        Ok(Shape::Variant(name, variant, None))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Result<Shape, Error> {
        Ok(Shape::Newtype(name, Shape::of(value)?.into()))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<Shape, Error> {
        Ok(Shape::Variant(name, variant, Some(Shape::of(value)?.into())))
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Parts<Shape>, Error> {
        Ok(Parts::new("", "", len.unwrap_or_default()))
    }

    fn serialize_tuple(self, len: usize) -> Result<Parts<Shape>, Error> {
        Ok(Parts::new("", "", len))
    }

    fn serialize_tuple_struct(self, name: Name, len: usize) -> Result<Parts<Shape>, Error> {
        Ok(Parts::new(name, "", len))
    }

    fn serialize_tuple_variant(self, name: Name, _: u32, variant: Name, len: usize) -> Result<Parts<Shape>, Error> {
        Ok(Parts::new(name, variant, len))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Entries, Error> {
        Ok(Entries { has_length: len.is_some(), all: Vec::with_capacity(len.unwrap_or_default()) })
    }

    fn serialize_struct(self, name: Name, len: usize) -> Result<Self::SerializeStruct, Error> {
        Ok(Parts::new(name, "", len))
    }

    fn serialize_struct_variant(
        self,
        name: Name,
        _: u32,
        variant: Name,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, Error> {
        Ok(Parts::new(name, variant, len))
    }
}

struct Parts<T> {
    name: Name,
    variant: Name,
    all: Vec<T>,
}

impl<T> Parts<T> {
    fn new(name: Name, variant: Name, len: usize) -> Self {
        Self { name, variant, all: Vec::with_capacity(len) }
    }
}

impl Parts<(Shape, Shape)> {
    fn into_struct(self) -> Shape {
        match &self.all[..] {
            [(_, Shape::Text(json))] if self.name.starts_with(RAW_PREFIX) => Shape::Raw(self.name, json.clone()),
            _ => Shape::Object(self.name, self.all),
        }
    }
}

macro_rules! record_parts {
    ($($trait:ident::$method:ident($($key:ident)?) of $part:ty, |$parts:ident| $shape:expr;)*) => {$(
        impl ser::$trait for Parts<$part> {
            type Ok = Shape;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? value: &T) -> Result<(), Error> {
                let part = Shape::of(value)?;
                $(let part = (Shape::Field($key.into()), part);)?
                self.all.push(part);
                Ok(())
            }

            fn end(self) -> Result<Shape, Error> {
                let $parts = self;
                Ok($shape)
            }
        }
    )*};
}

record_parts! {
    SerializeSeq::serialize_element() of Shape, |parts| Shape::List(parts.all);
    SerializeTuple::serialize_element() of Shape, |parts| Shape::Tuple(parts.name, parts.all);
    SerializeTupleStruct::serialize_field() of Shape, |parts| Shape::Tuple(parts.name, parts.all);
    SerializeTupleVariant::serialize_field() of Shape,
        |parts| Shape::Variant(parts.name, parts.variant, Some(Shape::Tuple("", parts.all).into()));
    SerializeStruct::serialize_field(key) of (Shape, Shape), |parts| parts.into_struct();
    SerializeStructVariant::serialize_field(key) of (Shape, Shape),
        |parts| Shape::Variant(parts.name, parts.variant, Some(Shape::Object("", parts.all).into()));
}

struct Entries {
    has_length: bool,
    all: Vec<(Shape, Shape)>,
}

impl ser::SerializeMap for Entries {
    type Ok = Shape;
    type Error = Error;

    /// A struct with `flatten` is a map without a length. Its fields come as `str`, and the keys of a map in it do not.
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let key = match Shape::of(key)? {
            Shape::Text(name) if !self.has_length && std::any::type_name::<T>() == "str" => Shape::Field(name.into()),
            other => other,
        };
        self.all.push((key, Shape::None));
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        if let Some((_, place)) = self.all.last_mut() {
            *place = Shape::of(value)?;
        }
        Ok(())
    }

    fn end(self) -> Result<Shape, Error> {
        Ok(Shape::Object("", self.all))
    }
}
