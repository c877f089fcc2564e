//! SQL functions that delete dead letters.

use crate::broker::dead_letters::delete;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::{DeadLetterId, PartitionId};

arguments! {
    pub struct DlqDeleteArguments<'a> {
        partition_id: PartitionId,
        transaction_id: &'a str,
    }
}

pub fn dlq_delete(call: &Call, args: DlqDeleteArguments<'_>) -> Result<Datum> {
    let deleted = delete::of_message(settings::tenant()?, args.partition_id, args.transaction_id)?;
    Ok(call.value(Value::Int8(deleted)))
}

arguments! {
    pub struct DlqDeleteRowArguments {
        dlq_id: DeadLetterId,
    }
}

pub fn dlq_delete_row(call: &Call, args: DlqDeleteRowArguments) -> Result<Datum> {
    Ok(call.value(Value::Int8(delete::one(settings::tenant()?, args.dlq_id)?)))
}

arguments! {
    pub struct DlqPurgeArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
    }
}

pub fn dlq_purge(call: &Call, args: DlqPurgeArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    let deleted = delete::of_queue(settings::tenant()?, args.queue, args.consumer_group)?;
    Ok(call.value(Value::Int8(deleted)))
}
