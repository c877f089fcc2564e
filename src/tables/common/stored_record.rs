//! Declares the columns of a wide table once. Its struct, its select list, and the conversions from and to a row follow.

use crate::pg::calls::spi::{self, read_id, read_time};
use crate::pg::values::datum::Value;
use pgrx::pg_sys::{self, Oid};
use pgrx::spi::SpiHeapTupleDataEntry;

/// One column of a row that is about to be written.
pub struct Column<'a> {
    pub name: &'static str,
    pub type_oid: Oid,
    pub value: Value<'a>,
}

/// The SQL type of a column, and the field that holds it.
pub trait ColumnType {
    type Field;
    const OID: Oid;
    fn read(entry: &SpiHeapTupleDataEntry<'_>) -> spi::Result<Self::Field>;
    fn value(field: &Self::Field) -> Value<'_>;
}

macro_rules! column_types {
    ($($name:ident: $field:ty, $oid:ident, |$entry:ident| $read:expr, |$held:ident| $value:expr;)*) => {$(
        pub struct $name;

        impl ColumnType for $name {
            type Field = $field;
            const OID: Oid = pg_sys::$oid;
            fn read($entry: &SpiHeapTupleDataEntry<'_>) -> spi::Result<$field> {
                $read
            }
            fn value($held: &$field) -> Value<'_> {
                $value
            }
        }
    )*};
}

column_types! {
    Bool: bool, BOOLOID, |entry| Ok(entry.value()?.unwrap_or_default()), |flag| Value::Bool(*flag);
    Int4: i32, INT4OID, |entry| Ok(entry.value()?.unwrap_or_default()), |number| Value::Int4(*number);
    Int8: i64, INT8OID, |entry| Ok(entry.value()?.unwrap_or_default()), |number| Value::Int8(*number);
    Time: i64, TIMESTAMPTZOID, |entry| Ok(read_time(entry)?.unwrap_or_default()), |micros| Value::Time(*micros);
    Id: u128, UUIDOID, |entry| Ok(read_id(entry)?.unwrap_or_default()), |id| Value::Uuid(*id);
    Text: String, TEXTOID, |entry| Ok(entry.value()?.unwrap_or_default()), |text| Value::Text(text);
    Bytes: Vec<u8>, BYTEAOID, |entry| Ok(entry.value()?.unwrap_or_default()), |bytes| Value::Bytes(bytes);
    OptionalId: Option<u128>, UUIDOID, |entry| read_id(entry), |id| Value::opt_uuid(*id);
    OptionalText: Option<String>, TEXTOID, |entry| entry.value(), |text| Value::opt_text(text.as_deref());
    OptionalBytes: Option<Vec<u8>>, BYTEAOID, |entry| entry.value(), |bytes| bytes.as_deref().map_or(Value::Null, Value::Bytes);
}

/// Declares a struct from entries of the form `field: ColumnType = "column",`.
macro_rules! stored_record {
    ($(#[$doc:meta])* $record:ident; $($(#[$field_doc:meta])* $field:ident: $type:ident = $column:literal,)*) => {
        $(#[$doc])*
        pub struct $record {
            $($(#[$field_doc])* pub $field:
                <$crate::tables::common::stored_record::$type as $crate::tables::common::stored_record::ColumnType>::Field,)*
        }

        impl $record {
            /// The columns, for a query that calls the table `r`.
            const SELECT_LIST: &str = concat!($(", r.", $column),*).split_at(", ".len()).1;

            /// Reads a result row that begins with [`Self::SELECT_LIST`].
            fn from_row(row: &pgrx::spi::SpiHeapTupleData<'_>) -> $crate::pg::calls::spi::Result<Self> {
                use $crate::tables::common::stored_record::{self as types, ColumnType};
                let mut position = 0;
                let mut next = || {
                    position += 1;
                    position
                };
                Ok(Self { $($field: types::$type::read(&row[next()])?,)* })
            }

            fn columns(&self) -> Vec<$crate::tables::common::stored_record::Column<'_>> {
                use $crate::tables::common::stored_record::{self as types, Column, ColumnType};
                vec![$(Column { name: $column, type_oid: types::$type::OID, value: types::$type::value(&self.$field) }),*]
            }
        }
    };
}
pub(in crate::tables) use stored_record;
