//! The SQL function that cancels single messages.

use crate::api::arguments;
use crate::broker::outcomes::job_id::Job;
use crate::broker::rights;
use crate::broker::settle::cancel;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::MessageId;

arguments! {
    pub struct CancelArguments<'a> {
        queue: &'a str,
        message_id: MessageId,
        consumer_group: Option<&'a str>,
    }
}

pub fn cancel(call: &Call, args: CancelArguments<'_>) -> Result<Datum> {
    let group = arguments::group(args.consumer_group)?;
    names::check_queue(args.queue)?;
    rights::require_push(args.queue)?;
    let result =
        cancel::cancel(&Tables::default(), &Job::new(settings::tenant()?, args.queue, args.message_id, Some(group)))?;
    Ok(call.value(Value::Text(result.as_str())))
}
