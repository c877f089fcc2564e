//! Reads the typed arguments of SQL functions.
//!
//! PostgreSQL does not check that a compiled function fits its SQL declaration. A Rust function whose arguments differ
//! from its SQL declaration may read an integer as a pointer. Each SQL function has a struct of its arguments, made
//! with [`arguments!`], and `tests/semantics/api/arguments.rs` compares these structs with the declarations in `pg_proc`.
#![allow(unsafe_code)]

use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::calls::argument_limits::Limit;
use crate::pg::values::datum::{Bigint, Value, bytes_of, id_of, uuid_of};
use crate::pg::values::jsonb;
use pgrx::pg_sys::{self, Datum, NullableDatum, Oid};
use queen_core::types::{Id, Timestamp};

/// Declares a struct with the arguments of a SQL function, in the order of the SQL declaration.
///
/// - A NULL argument becomes `None` in an `Option` field, and is an error for any other field.
/// - If the Rust function does not use a SQL argument, the name of the argument's field begins with `_`.
macro_rules! arguments {
    ($(#[$attribute:meta])* pub struct $name:ident $(<$lifetime:lifetime>)? { $($visible:vis $field:ident: $type:ty,)+ }) => {
        $(#[$attribute])*
        pub struct $name $(<$lifetime>)? { $($visible $field: $type,)+ }

        // The arguments struct borrows from the SQL function call, so it must not outlive that call.
        impl<'call $(: $lifetime, $lifetime: 'call)?> $crate::pg::calls::function_arguments::Arguments<'call>
            for $name $(<$lifetime>)?
        {
            fn declare(declared: &mut Vec<$crate::pg::calls::function_arguments::DeclaredArgument>) {
                use $crate::pg::calls::function_arguments::DeclaredArgument;
                $(declared.push(DeclaredArgument::new::<$type>(stringify!($field)));)+
            }

            fn read(values: &mut $crate::pg::calls::function_arguments::ArgumentValues<'call>) -> $crate::error::Result<Self> {
                use $crate::pg::calls::function_arguments::Argument;
                // Rust evaluates struct fields in source order, so the SQL arguments are read in order.
                Ok($name { $($field: Argument::read(stringify!($field), values)?,)+ })
            }
        }
    };
}
pub(crate) use arguments;

/// An iterator over the remaining arguments of a SQL function call.
pub type ArgumentValues<'a> = std::slice::Iter<'a, NullableDatum>;

/// Consecutive arguments of a SQL function: a struct declared with [`arguments!`], or a tuple of such structs.
pub trait Arguments<'a>: Sized {
    /// Adds to the list `declared` the name and type of each SQL argument that [`Arguments::read`] expects.
    fn declare(declared: &mut Vec<DeclaredArgument>);

    fn read(values: &mut ArgumentValues<'a>) -> Result<Self>;
}

pub struct NoArguments;

impl Arguments<'_> for NoArguments {
    fn declare(_: &mut Vec<DeclaredArgument>) {}

    fn read(_: &mut ArgumentValues<'_>) -> Result<Self> {
        Ok(NoArguments)
    }
}

impl<'a, A: Arguments<'a>, B: Arguments<'a>> Arguments<'a> for (A, B) {
    fn declare(declared: &mut Vec<DeclaredArgument>) {
        A::declare(declared);
        B::declare(declared);
    }

    fn read(values: &mut ArgumentValues<'a>) -> Result<Self> {
        Ok((A::read(values)?, B::read(values)?))
    }
}

impl<'a, A: Arguments<'a>, B: Arguments<'a>, C: Arguments<'a>> Arguments<'a> for (A, B, C) {
    fn declare(declared: &mut Vec<DeclaredArgument>) {
        <(A, B)>::declare(declared);
        C::declare(declared);
    }

    fn read(values: &mut ArgumentValues<'a>) -> Result<Self> {
        Ok((A::read(values)?, B::read(values)?, C::read(values)?))
    }
}

/// The name and type that a Rust function expects for a SQL argument. A test compares the argument names and types of
/// each Rust function with its SQL declaration in `pg_proc`.
#[derive(serde::Serialize)]
pub struct DeclaredArgument {
    name: &'static str,
    sql_type: &'static str,
    /// Whether NULL is refused as a value of this argument.
    required: bool,
}

impl DeclaredArgument {
    pub fn new<'a, A: Argument<'a>>(field: &'static str) -> DeclaredArgument {
        DeclaredArgument { name: field.trim_start_matches('_'), sql_type: A::SQL_TYPE, required: A::REQUIRED }
    }
}

/// The type of one argument: an [`ArgumentType`], or an `Option` of an [`ArgumentType`] if the argument may be NULL.
pub trait Argument<'a>: Sized {
    const SQL_TYPE: &'static str;
    const REQUIRED: bool;

    /// Reads the next argument. `name` is the argument's name in error messages.
    fn read(name: &str, values: &mut ArgumentValues<'a>) -> Result<Self>;
}

impl<'a, T: ArgumentType<'a>> Argument<'a> for Option<T> {
    const SQL_TYPE: &'static str = T::SQL_NAME;
    const REQUIRED: bool = false;

    #[inline]
    fn read(name: &str, values: &mut ArgumentValues<'a>) -> Result<Self> {
        match values.next() {
            // SAFETY: a test ensures that the argument's SQL type matches `T`, and arguments live until the SQL
            // function returns.
            Some(argument) if !argument.isnull => {
                unsafe { T::from_datum(T::LIMIT.check(name, argument.value)?) }.map(Some)
            }
            // Treat a missing argument as NULL, because the function's SQL declaration may have fewer arguments until
            // `ALTER EXTENSION UPDATE` has run.
            _ => Ok(None),
        }
    }
}

impl<'a, T: ArgumentType<'a>> Argument<'a> for T {
    const SQL_TYPE: &'static str = T::SQL_NAME;
    const REQUIRED: bool = true;

    #[inline]
    fn read(name: &str, values: &mut ArgumentValues<'a>) -> Result<Self> {
        <Option<T> as Argument>::read(name, values)?.ok_or_else(|| null_argument(name))
    }
}

pub fn null_argument(name: &str) -> Error {
    error(ErrorKind::InvalidArgument, format!("{name} must not be NULL"))
}

/// A Rust type that can hold the values of a SQL type.
pub trait ArgumentType<'a>: Sized {
    /// The name of the SQL type, as `format_type` writes it.
    const SQL_NAME: &'static str;
    const LIMIT: Limit = Limit::None;

    /// # Safety
    /// `datum` must be a value of the SQL type `Self::SQL_NAME`, and live as long as `'a`.
    unsafe fn from_datum(datum: Datum) -> Result<Self>;
}

/// An argument of an internal function that comes from queen's tables, and so must be accepted at any size.
pub struct Stored<T>(pub T);

impl<'a, T: ArgumentType<'a>> ArgumentType<'a> for Stored<T> {
    const SQL_NAME: &'static str = T::SQL_NAME;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller has the same duties.
        unsafe { T::from_datum(datum) }.map(Stored)
    }
}

impl ArgumentType<'_> for bool {
    const SQL_NAME: &'static str = "boolean";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(datum.value() as u8 != 0)
    }
}

impl ArgumentType<'_> for i32 {
    const SQL_NAME: &'static str = "integer";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(datum.value() as i32)
    }
}

impl<T: Bigint> ArgumentType<'_> for T {
    const SQL_NAME: &'static str = "bigint";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(T::from_bigint(datum.value() as i64))
    }
}

impl<Of> ArgumentType<'_> for Id<Of> {
    const SQL_NAME: &'static str = "uuid";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a uuid.
        Ok(Id::new(unsafe { uuid_of(datum) }))
    }
}

impl<'a> ArgumentType<'a> for &'a [u8] {
    const SQL_NAME: &'static str = "bytea";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a bytea.
        Ok(unsafe { bytes_of(datum) })
    }
}

impl<'a> ArgumentType<'a> for &'a str {
    const SQL_NAME: &'static str = "text";
    const LIMIT: Limit = Limit::Bytes;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a text.
        utf8(unsafe { bytes_of(datum) })
    }
}

/// The argument of a type's input function.
pub struct TypeInput<'a>(pub &'a str);

impl<'a> ArgumentType<'a> for TypeInput<'a> {
    const SQL_NAME: &'static str = "cstring";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a C string.
        utf8(unsafe { std::ffi::CStr::from_ptr(datum.cast_mut_ptr()) }.to_bytes()).map(TypeInput)
    }
}

/// The text of a `json` value, byte for byte.
#[derive(Clone, Copy)]
pub struct Json<'a>(pub &'a str);

impl<'a> ArgumentType<'a> for Json<'a> {
    const SQL_NAME: &'static str = "json";
    const LIMIT: Limit = Limit::Bytes;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a json, which PostgreSQL stores like a text.
        unsafe { <&str>::from_datum(datum) }.map(Json)
    }
}

#[derive(Clone, Copy)]
pub struct Jsonb<'a>(pub &'a str);

impl<'a> ArgumentType<'a> for Jsonb<'a> {
    const SQL_NAME: &'static str = "jsonb";
    const LIMIT: Limit = Limit::Bytes;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is a jsonb. Its text stays valid until the SQL function call ends.
        utf8(unsafe { jsonb::text_of(datum) }).map(Jsonb)
    }
}

impl ArgumentType<'_> for Timestamp {
    const SQL_NAME: &'static str = "timestamp with time zone";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(Timestamp::new(datum.value() as i64))
    }
}

#[derive(Clone, Copy)]
pub struct Interval(Datum);

impl Interval {
    /// Subtracts this interval from `time`. Raises an error if the resulting timestamp is out of PostgreSQL's range.
    pub fn before(self, time: Timestamp) -> Timestamp {
        let arguments = [Value::Time(time).datum(), Some(self.0)];
        // SAFETY: `timestamptz_mi_interval` gets the argument types that it expects: a timestamptz and an interval.
        let earlier = unsafe { pgrx::direct_function_call_as_datum(pg_sys::timestamptz_mi_interval, &arguments) };
        earlier.map_or(Timestamp::MIN, |datum| Timestamp::new(datum.value() as i64))
    }

    /// Adds this interval to `time`. Raises an error if the new time is out of PostgreSQL's range.
    pub fn after(self, time: Timestamp) -> Timestamp {
        let arguments = [Value::Time(time).datum(), Some(self.0)];
        // SAFETY: `timestamptz_pl_interval` gets the argument types that it expects: a timestamptz and an interval.
        let later = unsafe { pgrx::direct_function_call_as_datum(pg_sys::timestamptz_pl_interval, &arguments) };
        later.map_or(Timestamp::MAX, |datum| Timestamp::new(datum.value() as i64))
    }
}

impl ArgumentType<'_> for Interval {
    const SQL_NAME: &'static str = "interval";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(Interval(datum))
    }
}

/// Reads a `uuid[]` argument, skipping its NULL elements.
impl<Of> ArgumentType<'_> for Vec<Id<Of>> {
    const SQL_NAME: &'static str = "uuid[]";
    const LIMIT: Limit = Limit::Elements;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is an array of uuid.
        let ids = unsafe { <Vec<Option<Id<Of>>> as ArgumentType<'_>>::from_datum(datum) }?;
        Ok(ids.into_iter().flatten().collect())
    }
}

impl<Of> ArgumentType<'_> for Vec<Option<Id<Of>>> {
    const SQL_NAME: &'static str = "uuid[]";
    const LIMIT: Limit = Limit::Elements;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is an array of uuid.
        let ids = unsafe { <Vec<Option<pgrx::Uuid>> as pgrx::FromDatum>::from_datum(datum, false) };
        Ok(ids.into_iter().flatten().map(|id| id.map(id_of)).collect())
    }
}

/// Reads a `bigint[]` argument, skipping its NULL elements.
impl<T: Bigint> ArgumentType<'_> for Vec<T> {
    const SQL_NAME: &'static str = "bigint[]";
    const LIMIT: Limit = Limit::Elements;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is an array of bigint.
        let numbers = unsafe { <Vec<Option<i64>> as pgrx::FromDatum>::from_datum(datum, false) };
        Ok(numbers.into_iter().flatten().flatten().map(T::from_bigint).collect())
    }
}

impl<'a> ArgumentType<'a> for Vec<Option<&'a str>> {
    const SQL_NAME: &'static str = "text[]";
    const LIMIT: Limit = Limit::Elements;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is an array of text.
        unsafe { elements(datum, pg_sys::TEXTOID) }
    }
}

impl<'a> ArgumentType<'a> for Vec<Option<Jsonb<'a>>> {
    const SQL_NAME: &'static str = "jsonb[]";
    const LIMIT: Limit = Limit::Elements;
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        // SAFETY: the caller guarantees that `datum` is an array of jsonb.
        unsafe { elements(datum, pg_sys::JSONBOID) }
    }
}

/// Returns the elements of a one-dimensional array, with `None` for each NULL.
///
/// # Safety
/// `datum` must be an array of `T`. `element` must be the oid of the array's element type: a varlena type with the
/// alignment of an int.
unsafe fn elements<'a, T: ArgumentType<'a>>(datum: Datum, element: Oid) -> Result<Vec<Option<T>>> {
    // SAFETY: the caller guarantees that `datum` is an array of `T`, and `deconstruct_array` sets `items` and `nulls`
    // to lists of `count` elements.
    unsafe {
        let array = pg_sys::pg_detoast_datum(datum.cast_mut_ptr()).cast::<pg_sys::ArrayType>();
        if (*array).ndim > 1 {
            return Err(error(ErrorKind::InvalidArgument, "the array must have one dimension"));
        }
        let (mut items, mut nulls, mut count) = (std::ptr::null_mut(), std::ptr::null_mut(), 0);
        pg_sys::deconstruct_array(
            array,
            element,
            -1,
            false,
            b'i' as std::ffi::c_char,
            &mut items,
            &mut nulls,
            &mut count,
        );
        (0..count as usize)
            .map(|i| if *nulls.add(i) { Ok(None) } else { T::from_datum(*items.add(i)).map(Some) })
            .collect()
    }
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| {
        error(ErrorKind::InvalidArgument, "the database's encoding must be UTF8: a text is not valid UTF-8")
    })
}
