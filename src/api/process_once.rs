//! The SQL function with which consumers recognise a message that they have processed.

use crate::broker;
use crate::error::Result;
use crate::pg::calls::function_arguments::{arguments, null_argument};
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::settle::processed_mark::Mark;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::MessageId;

arguments! {
    pub struct ProcessOnceArguments<'a> {
        consumer: Option<&'a str>,
        message_id: Option<MessageId>,
        consumer_group: Option<&'a str>,
    }
}

pub fn process_once(call: &Call, args: ProcessOnceArguments<'_>) -> Result<Datum> {
    let consumer = args.consumer.unwrap_or_default();
    names::check_name_in_mark("consumer", consumer)?;
    let message_id = args.message_id.ok_or_else(|| null_argument("message_id"))?;
    if let Some(group) = args.consumer_group {
        names::check_name_in_mark("consumer group", group)?;
    }
    let mark = Mark { tenant: settings::tenant()?, consumer, message_id, group: args.consumer_group };
    let tables = Tables::default();
    broker::process_once::require_right(&tables, mark.tenant, consumer, mark.group, &[message_id])?;
    Ok(call.value(Value::Bool(broker::process_once::mark_if_new(&tables, mark))))
}
