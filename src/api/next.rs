//! SQL procedure for a consumer's loop: acknowledges the previous batch, waits for new messages and delivers them.

use crate::api::{arguments, pop, wait};
use crate::broker::consume::claim::Batch;
use crate::broker::consume::next::Next;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::process::client::Client;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::LeaseId;

arguments! {
    pub struct NextArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        lease_id: Option<LeaseId>,
        _messages: Option<Json<'a>>,
        _completed: Option<i64>,
        batch: Option<i32>,
        lease_seconds: Option<i32>,
        timeout_ms: Option<i32>,
        gather_ms: Option<i32>,
    }
}

pub fn next(call: &Call, args: NextArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.next", "In a transaction block, call queen.ack_lease and queen.pop instead.")?;
    names::check_queue(args.queue)?;
    let next = Next {
        tenant: settings::tenant()?,
        queue: args.queue.to_owned(),
        group: arguments::group(args.consumer_group)?.to_owned(),
        lease: args.lease_id,
        batch: arguments::at_least_one(args.batch, "batch", 1)?,
        lease_time: args.lease_seconds.map(arguments::lease_time).transpose()?,
        gather_ms: args.gather_ms.map(gather_ms).transpose()?,
        end: wait::end_after(args.timeout_ms)?,
        client: Client::of_procedure(),
        start: pop::wish(None, None)?,
    };
    let render = |batches: &[Batch]| {
        Ok((batches.first().and_then(|first| first.lease), super::pop_output::messages_json(batches)?))
    };
    let (delivered, completed) = next.run(render)?;
    let (lease, messages) = delivered.unwrap_or((None, "[]".to_owned()));
    Ok(call.row(&[lease.into(), Value::Text(&messages), completed.map_or(Value::Null, Value::Int8)]))
}

/// Exclusive upper limit for `gather_ms`, the time that a consumer waits for its batch to fill. A consumer acknowledges
/// its previous batch only after waiting for new messages to accumulate, so that wait must be shorter than any lease.
const GATHER_LIMIT_MS: i32 = 1000;

fn gather_ms(value: i32) -> Result<i32> {
    let value = arguments::not_negative(Some(value), "gather_ms", 0)?;
    if value < GATHER_LIMIT_MS {
        return Ok(value);
    }
    let message = format!("gather_ms must be less than {GATHER_LIMIT_MS}, got {value}");
    Err(error(ErrorKind::InvalidArgument, message))
}
