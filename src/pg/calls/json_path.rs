//! Evaluates PostgreSQL's JSON paths.
#![allow(unsafe_code)]

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::argument_limits::Limit;
use crate::pg::calls::function_arguments::{ArgumentType, Jsonb};
use crate::pg::calls::spi;
use crate::pg::process::budget;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::values::datum::Value;
use pgrx::datum::DatumWithOid;
use pgrx::pg_sys::{self, Datum};
use queen_core::limits;

/// A SQL function's argument of the type `jsonpath`.
#[derive(Clone, Copy)]
pub struct JsonPath(Datum);

impl ArgumentType<'_> for JsonPath {
    const SQL_NAME: &'static str = "jsonpath";
    const LIMIT: Limit = Limit::Bytes;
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

    /// Like [`Document::fulfils`], but `false` if the text cannot be converted to jsonb or is nested too deeply.
    pub fn matches(&self, json: &str) -> Result<bool> {
        if !limits::is_searchable(json) {
            return Ok(false);
        }
        self.memory.run(|| Value::Jsonb(json).datum().map_or(Ok(false), |json| Document(json).fulfils(self.path)))
    }
}

/// A SQL function's argument of the type `jsonb`, which is not converted to text.
#[derive(Clone, Copy)]
pub struct Document(Datum);

impl ArgumentType<'_> for Document {
    const SQL_NAME: &'static str = "jsonb";
    unsafe fn from_datum(datum: Datum) -> Result<Self> {
        Ok(Document(datum))
    }
}

impl Document {
    /// Returns whether the path's first result exists, and is neither false nor null.
    ///
    /// # Errors
    /// PostgreSQL collects all results of each operand, and a short path can multiply them without end. So this returns
    /// `InvalidArgument` once the path has used up its budget.
    pub fn fulfils(self, path: JsonPath) -> Result<bool> {
        // SAFETY: the datum is a jsonb.
        let (max_bytes, max_time) = limits::json_path_budget(unsafe { pg_sys::toast_raw_datum_size(self.0) });
        let holds = TemporaryContext::new().run(|| {
            let arguments = [Some(self.0), Some(path.0), Value::Jsonb("{}").datum(), Value::Bool(true).datum()];
            // SAFETY: `jsonb_path_query_first_tz` gets the types that it expects (jsonb, jsonpath, jsonb, boolean), and
            // its jsonb result is read before the temporary memory context is reset.
            let first = budget::within(max_bytes, max_time, || unsafe {
                pgrx::direct_function_call_as_datum(pg_sys::jsonb_path_query_first_tz, &arguments)
            })?;
            // SAFETY: as above.
            let text = first.and_then(|first| unsafe { Jsonb::from_datum(first) }.ok());
            Some(text.is_some_and(|text| !["false", "null"].contains(&text.0)))
        });
        holds.ok_or_else(|| {
            // The sidecar passes on no hints, so the advice is in the message.
            let message = format!(
                "the payload filter needs more than {} MiB or {} seconds for one payload; name its fields in place of ** and *, or test fewer values at once",
                max_bytes >> 20,
                max_time.as_secs()
            );
            error(ErrorKind::InvalidArgument, message)
        })
    }
}
