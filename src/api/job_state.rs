//! The SQL function that tells the state of one message.

use crate::api::arguments;
use crate::broker::inspect::job_state;
use crate::broker::outcomes::job_id::Job;
use crate::broker::rights;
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
    pub struct JobStateArguments<'a> {
        queue: &'a str,
        message_id: Option<MessageId>,
        consumer_group: Option<&'a str>,
    }
}

pub fn job_state(call: &Call, args: JobStateArguments<'_>) -> Result<Datum> {
    let group = arguments::group(args.consumer_group)?;
    names::check_queue(args.queue)?;
    rights::require(rights::READ, args.queue, Some(group))?;
    let Some(message_id) = args.message_id else { return Ok(call.value(Value::Null)) };
    let state = job_state::of(&Tables::default(), &Job::new(settings::tenant()?, args.queue, message_id, Some(group)))?;
    Ok(call.value(Value::Text(state)))
}
