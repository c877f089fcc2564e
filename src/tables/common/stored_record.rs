//! Declares the columns of a wide table once. Its struct, its select list, and the conversions from and to a row follow.

use crate::pg::calls::spi::{self, read_id, read_int8, read_time};
use crate::pg::values::datum::{Bigint, Value};
use pgrx::pg_sys::{self, Oid};
use pgrx::spi::SpiHeapTupleDataEntry;
use queen_core::types::{Id, Timestamp};

/// One column of a row that is about to be written.
pub struct Column<'a> {
    pub name: &'static str,
    pub type_oid: Oid,
    pub value: Value<'a>,
}

/// A Rust type that holds the values of one SQL type.
pub trait ColumnType: Sized {
    const OID: Oid;
    fn read(entry: &SpiHeapTupleDataEntry<'_>) -> spi::Result<Self>;
    fn value(field: &Self) -> Value<'_>;
}

macro_rules! column_types {
    ($($([$($generics:tt)*])? for $type:ty: $oid:ident, |$entry:ident| $read:expr, |$held:ident| $value:expr;)*) => {$(
        impl $(<$($generics)*>)? ColumnType for $type {
            const OID: Oid = pg_sys::$oid;
            fn read($entry: &SpiHeapTupleDataEntry<'_>) -> spi::Result<Self> {
                $read
            }
            fn value($held: &Self) -> Value<'_> {
                $value
            }
        }
    )*};
}

column_types! {
    for bool: BOOLOID, |entry| Ok(entry.value()?.unwrap_or_default()), |flag| Value::Bool(*flag);
    for i32: INT4OID, |entry| Ok(entry.value()?.unwrap_or_default()), |number| Value::Int4(*number);
    [T: Bigint + Default] for T: INT8OID, |entry| Ok(read_int8(entry)?.unwrap_or_default()), |number| (*number).into();
    for Timestamp: TIMESTAMPTZOID, |entry| Ok(read_time(entry)?.unwrap_or_default()), |time| Value::Time(*time);
    [Of: Copy] for Option<Id<Of>>: UUIDOID, |entry| read_id(entry), |id| (*id).into();
    [Of: Copy + Default] for Id<Of>: UUIDOID, |entry| Ok(read_id(entry)?.unwrap_or_default()), |id| (*id).into();
    for String: TEXTOID, |entry| Ok(entry.value()?.unwrap_or_default()), |text| Value::Text(text);
    for Option<String>: TEXTOID, |entry| entry.value(), |text| Value::opt_text(text.as_deref());
    for Vec<u8>: BYTEAOID, |entry| Ok(entry.value()?.unwrap_or_default()), |bytes| Value::Bytes(bytes);
    for Option<Vec<u8>>: BYTEAOID, |entry| entry.value(), |bytes| bytes.as_deref().map_or(Value::Null, Value::Bytes);
}

/// Declares a struct from entries of the form `field: Type = "column",`.
macro_rules! stored_record {
    ($(#[$doc:meta])* $record:ident; $($(#[$field_doc:meta])* $field:ident: $type:ty = $column:literal,)*) => {
        $(#[$doc])*
        pub struct $record {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl $record {
            /// The columns, for a query that calls the table `r`.
            const SELECT_LIST: &str = concat!($(", r.", $column),*).split_at(", ".len()).1;

            /// Reads a result row that begins with [`Self::SELECT_LIST`].
            fn from_row(row: &pgrx::spi::SpiHeapTupleData<'_>) -> $crate::pg::calls::spi::Result<Self> {
                use $crate::tables::common::stored_record::ColumnType;
                let mut position = 0;
                let mut next = || {
                    position += 1;
                    position
                };
                Ok(Self { $($field: <$type as ColumnType>::read(&row[next()])?,)* })
            }

            fn columns(&self) -> Vec<$crate::tables::common::stored_record::Column<'_>> {
                use $crate::tables::common::stored_record::{Column, ColumnType};
                vec![$(Column { name: $column, type_oid: <$type as ColumnType>::OID, value: <$type as ColumnType>::value(&self.$field) }),*]
            }
        }
    };
}
pub(in crate::tables) use stored_record;
