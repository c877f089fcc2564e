//! Writes the payload columns of SQL functions that list messages.

use crate::api::arguments;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::values::datum::Value;

arguments! {
    pub struct PayloadArguments {
        jsonb_payload: Option<bool>,
        max_payload_bytes: Option<i32>,
    }
}

/// Builds the payload columns of a SQL function's result, and can limit their total size.
pub struct Payloads {
    /// Whether to fill the column `payload`, which has the type jsonb.
    jsonb: bool,
    /// Number of payload bytes that the SQL function may still return.
    bytes_left: usize,
}

impl Payloads {
    pub fn new(args: &PayloadArguments) -> Result<Payloads> {
        let unlimited = Payloads::unlimited(args.jsonb_payload);
        Ok(match args.max_payload_bytes {
            None => unlimited,
            bytes => {
                let bytes_left = arguments::not_negative(bytes, "max_payload_bytes", 0)? as usize;
                Payloads { bytes_left, ..unlimited }
            }
        })
    }

    /// Creates a `Payloads` without a limit for the total size. The SQL argument `jsonb_payload` says whether to fill
    /// the column `payload`.
    pub fn unlimited(jsonb_payload: Option<bool>) -> Payloads {
        Payloads { jsonb: jsonb_payload.unwrap_or(true), bytes_left: usize::MAX }
    }

    /// Returns the values of a message's result columns `payload` and `payload_text`, or two NULLs if this payload
    /// would take the total size of the returned payloads above `max_payload_bytes`.
    pub fn columns<'t>(&mut self, text: &'t str) -> [Value<'t>; 2] {
        let Some(bytes_left) = self.bytes_left.checked_sub(text.len()) else { return [Value::Null; 2] };
        self.bytes_left = bytes_left;
        [if self.jsonb { Value::Jsonb(text) } else { Value::Null }, Value::Text(text)]
    }
}
