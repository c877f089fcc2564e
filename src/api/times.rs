//! Reads times that arrive as text.

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::report;
use crate::pg::values::datum::Value;
use crate::pg::values::timestamp;
use pgrx::pg_sys::Datum;
use queen_core::input::time;
use queen_core::names;
use queen_core::types::Timestamp;

/// Reads the argument `name`. A time without a zone is in the session's.
pub fn read(text: &str, name: &str) -> Result<Timestamp> {
    let (time, warning) = read_quietly(text, name)?;
    if let Some(warning) = warning {
        report::warning!("{warning}");
    }
    Ok(time)
}

/// Like [`read`], but returns the warning about an unclear form.
pub fn read_quietly(text: &str, name: &str) -> Result<(Timestamp, Option<String>)> {
    let time = match time::read(text) {
        Ok(time) => time,
        Err(refused) => {
            let time = time::second_reading(text, timestamp::date_order()).and_then(|text| timestamp::parse(&text));
            let time = time.ok_or_else(|| error(refused.kind, format!("{name}: {refused}")))?;
            return Ok((time, Some(time::second_reading_warning(name, &timestamp::iso(time)))));
        }
    };
    timestamp::parse(&time.to_string()).map(|time| (time, None)).ok_or_else(|| {
        let shown = names::cut(text, 64);
        let problem =
            format!("{name}: {shown:?} has an unknown zone or day; write a time such as 2026-12-25T14:00:00Z");
        error(ErrorKind::InvalidTimestamp, problem)
    })
}

arguments! {
    pub struct ReadTimeArguments<'a> {
        value: &'a str,
        name: &'a str,
    }
}

pub fn read_time(call: &Call, args: ReadTimeArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Time(read(args.value, args.name)?)))
}
