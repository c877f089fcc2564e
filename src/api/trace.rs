//! SQL functions that write, read and delete traces, the notes that consumers attach to messages.

use crate::api::arguments;
use crate::broker::produce::message::new_id;
use crate::broker::produce::push::check_size;
use crate::broker::rights;
use crate::broker::rights::viewer::Masking;
use crate::broker::storage::encryption::{self, Opener};
use crate::broker::storage::partitions::partition_of;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Interval, Json, arguments, null_argument};
use crate::pg::calls::function_call::Call;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::inspect::trace::{self, Trace};
use pgrx::pg_sys::Datum;
use queen_core::types::PartitionId;
use queen_core::{limits, names};

arguments! {
    pub struct RecordTraceArguments<'a> {
        partition_id: PartitionId,
        transaction_id: &'a str,
        data: Json<'a>,
        consumer_group: Option<&'a str>,
        event_type: Option<&'a str>,
        trace_names: Option<Vec<Option<&'a str>>>,
    }
}

pub fn record_trace(call: &Call, args: RecordTraceArguments<'_>) -> Result<Datum> {
    let RecordTraceArguments { partition_id, transaction_id, data: Json(data), .. } = args;
    names::check_transaction_id(transaction_id)?;
    check_size("data", data)?;
    let group = arguments::group(args.consumer_group)?;
    let event_type = args.event_type.unwrap_or("info");
    names::check_event_type(event_type)?;
    let trace_names = distinct_names(args.trace_names.unwrap_or_default())?;
    let Some((partition, queue)) = partition_of(&Tables::default(), settings::tenant()?, partition_id)? else {
        return Err(error(ErrorKind::PartitionNotFound, "there is no partition with this partition_id"));
    };
    rights::require_for_partition(&queue.name, Some(group))?;
    let ring = encryption::sealer(&queue.name, &queue.options)?;
    let sealed = ring.map(|ring| ring.encrypt(data.as_bytes())).transpose()?;
    let created_at = clock::now();
    let trace = Trace {
        id: new_id(created_at),
        queue: queue.name,
        partition: partition.name,
        partition_id,
        transaction_id: transaction_id.to_owned(),
        group: group.to_owned(),
        event_type: event_type.to_owned(),
        is_encrypted: sealed.is_some(),
        data: sealed.unwrap_or_else(|| data.to_owned()),
        names: trace_names,
        created_at,
    };
    trace::insert(queue.tenant, &trace);
    Ok(call.value(trace.id.into()))
}

/// Validates the names under which a trace (a consumer's note on a message) can be looked up, and removes duplicates.
fn distinct_names(names: Vec<Option<&str>>) -> Result<Vec<String>> {
    limits::check_name_count("trace names", names.len())?;
    let mut distinct: Vec<String> = Vec::new();
    for name in names {
        let name = name.ok_or_else(|| null_argument("an element of trace_names"))?;
        names::check_trace_name(name)?;
        if !distinct.iter().any(|known| known == name) {
            distinct.push(name.to_owned());
        }
    }
    Ok(distinct)
}

fn return_rows(call: &Call, traces: &[Trace]) -> Result<Datum> {
    let (mut rows, opener) = (call.rows(), Opener::new());
    let masking = Masking::for_caller();
    for t in traces {
        let mut data =
            if t.is_encrypted { opener.open_for_list(t.data.as_bytes(), true).0 } else { t.data.as_str().into() };
        masking.apply(&mut data);
        rows.put(&[
            t.id.into(),
            Value::Text(&t.queue),
            Value::Text(&t.partition),
            t.partition_id.into(),
            Value::Text(&t.transaction_id),
            Value::Text(&t.group),
            Value::Text(&t.event_type),
            Value::Text(&data),
            Value::texts(&t.names),
            Value::Time(t.created_at),
        ]);
    }
    rows.done()
}

arguments! {
    pub struct TracesArguments<'a> {
        partition_id: PartitionId,
        transaction_id: &'a str,
    }
}

pub fn traces(call: &Call, args: TracesArguments<'_>) -> Result<Datum> {
    return_rows(call, &trace::of_message(settings::tenant()?, args.partition_id, args.transaction_id))
}

arguments! {
    pub struct TracesByNameArguments<'a> {
        name: &'a str,
        max_rows: Option<i32>,
        skip: Option<i32>,
    }
}

pub fn traces_by_name(call: &Call, args: TracesByNameArguments<'_>) -> Result<Datum> {
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 100)?;
    let skip = arguments::not_negative(args.skip, "skip", 0)?;
    return_rows(call, &trace::of_name(settings::tenant()?, args.name, max_rows, skip))
}

arguments! {
    pub struct TraceNamesArguments<'a> {
        max_rows: Option<i32>,
        skip: Option<i32>,
        name: Option<&'a str>,
    }
}

pub fn trace_names(call: &Call, args: TraceNamesArguments<'_>) -> Result<Datum> {
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 50)?;
    let skip = arguments::not_negative(args.skip, "skip", 0)?;
    let found = trace::names(settings::tenant()?, args.name, max_rows, skip);
    let mut rows = call.rows();
    for n in &found {
        rows.put(&[
            Value::Text(&n.name),
            Value::Int8(n.traces),
            Value::Int8(n.messages),
            Value::Time(n.last_seen_at),
            Value::Int8(n.total),
        ]);
    }
    rows.done()
}

arguments! {
    pub struct DeleteTracesArguments {
        older_than: Interval,
    }
}

pub fn delete_traces(call: &Call, args: DeleteTracesArguments) -> Result<Datum> {
    let before = args.older_than.before(clock::now());
    Ok(call.value(Value::Int8(trace::delete_before(settings::tenant()?, before))))
}
