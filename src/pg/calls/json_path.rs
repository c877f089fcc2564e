//! Evaluates PostgreSQL's JSON paths.
#![allow(unsafe_code)]

use crate::error::Result;
use crate::pg::calls::function_arguments::{ArgumentType, Jsonb};
use crate::pg::calls::spi;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::values::datum::Value;
use pgrx::datum::DatumWithOid;
use pgrx::pg_sys::{self, Datum};

/// A SQL function's argument of the type `jsonpath`.
#[derive(Clone, Copy)]
pub struct JsonPath(Datum);

impl ArgumentType<'_> for JsonPath {
    const SQL_NAME: &'static str = "jsonpath";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(JsonPath(datum))
    }
}

/// A JSON path used as a condition, which holds if the path's first result exists and is neither false nor null.
pub struct JsonCondition {
    path: JsonPath,
    /// Holds temporary values while the JSON path is evaluated for one document.
    memory: TemporaryContext,
}

impl JsonCondition {
    /// Raises the error of `queen.payload_filter` for a path that is no condition on a payload.
    pub fn new(path: JsonPath) -> JsonCondition {
        // SAFETY: the datum is an argument of the type `jsonpath`.
        let argument = unsafe { DatumWithOid::new(path.0, pg_sys::JSONPATHOID) };
        spi::select("checking a JSON path", "SELECT queen.payload_filter($1::text)", &[argument], |_| Ok(()));
        JsonCondition { path, memory: TemporaryContext::new() }
    }

    /// Returns whether a document fulfils this JSON path condition, or `false` if it cannot be converted to jsonb
    /// or is nested too deeply.
    pub fn matches(&self, json: &str) -> bool {
        if !queen_core::limits::is_searchable(json) {
            return false;
        }
        self.memory.run(|| {
            let Some(json) = Value::Jsonb(json).datum() else { return false };
            let arguments = [Some(json), Some(self.path.0), Value::Jsonb("{}").datum(), Value::Bool(true).datum()];
            // SAFETY: `jsonb_path_query_first_tz` gets the types that it expects (jsonb, jsonpath, jsonb, boolean), and
            // its jsonb result is read before the temporary memory context is reset.
            unsafe {
                pgrx::direct_function_call_as_datum(pg_sys::jsonb_path_query_first_tz, &arguments).is_some_and(
                    |first| Jsonb::from_datum(first).is_ok_and(|text| !["false", "null"].contains(&text.0)),
                )
            }
        })
    }
}
