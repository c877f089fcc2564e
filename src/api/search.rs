//! SQL functions that search for stored messages. A search returns partition ids and offsets, which the client passes
//! to `queen.messages_at`.

use crate::api::arguments;
use crate::api::messages::{ContentReader, parse_status, place};
use crate::broker::inspect::browse::{self, MessageFilter};
use crate::broker::inspect::id_search::IdSearch;
use crate::broker::inspect::tail;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::calls::json_path::{Document, JsonCondition, JsonPath};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::produce::job_alias;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::input;
use queen_core::tail_position::TailPosition;
use queen_core::types::{MessageId, Offset, PartitionId, Timestamp};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

/// Splits pairs of partition id and message offset into the two array columns of a search result.
fn address_columns(addresses: &[(PartitionId, Offset)]) -> [Value<'static>; 2] {
    let (ids, offsets): (Vec<PartitionId>, Vec<Offset>) = addresses.iter().copied().unzip();
    [Value::uuids(&ids), Value::int8s(&offsets)]
}

fn deadline(max_ms: Option<i32>, default: i32) -> Result<Instant> {
    let milliseconds = arguments::not_negative(max_ms, "max_ms", default)? as u64;
    Ok(Instant::now() + Duration::from_millis(milliseconds))
}

arguments! {
    pub struct SearchArguments<'a> {
        condition: JsonPath,
        queue: Option<&'a str>,
        partition: Option<&'a str>,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
        status: Option<&'a str>,
        after: Option<&'a str>,
        max_rows: Option<i32>,
        max_ms: Option<i32>,
        redacted: Option<bool>,
    }
}

pub fn search_messages(call: &Call, args: SearchArguments<'_>) -> Result<Datum> {
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 100)? as usize;
    let deadline = deadline(args.max_ms, 1000)?;
    let filter = MessageFilter {
        queue: args.queue,
        partition: args.partition,
        partition_ids: None,
        from: args.from.unwrap_or(Timestamp::MIN),
        to: args.to.unwrap_or(Timestamp::MAX),
        after: place(args.after)?,
        // Filter messages by status only after reading them, so that the search can check its time limit after each
        // message.
        status: None,
        max_rows: if max_rows == 0 { 0 } else { usize::MAX },
        skip: 0,
    };
    let status = args.status.map(parse_status).transpose()?;
    let (condition, reader) = (JsonCondition::new(args.condition), ContentReader::new(args.redacted, None)?);
    let (mut found, mut searched, mut last_time, mut next) = (Vec::new(), 0, None, None);
    let (mut has_skipped, mut refusal) = (false, None);
    browse::newest_first(&Tables::default(), settings::tenant()?, &filter, |message| {
        searched += 1;
        last_time = Some(message.segment.created_at);
        // Search the payload after redaction, because matches would otherwise reveal hidden values.
        let content = reader.read(message);
        has_skipped |= content.is_encrypted;
        let has_status = status.is_none_or(|status| status == message.status);
        if has_status && !content.is_encrypted {
            match condition.matches(&content.payload) {
                Ok(matches) => found.extend(matches.then_some((message.partition.id, message.offset))),
                Err(error) => {
                    refusal = Some(error);
                    return ControlFlow::Break(());
                }
            }
        }
        if found.len() < max_rows && Instant::now() < deadline {
            return ControlFlow::Continue(());
        }
        next = Some(message.page_cursor());
        ControlFlow::Break(())
    })?;
    refusal.map_or(Ok(()), Err)?;
    if has_skipped {
        // Invalid keys must not look like a search without matches.
        crate::broker::storage::encryption::required_keys()?;
    }
    let [ids, offsets] = address_columns(&found);
    Ok(call.row(&[ids, offsets, Value::Int8(searched), Value::opt_time(last_time), Value::opt_text(next.as_deref())]))
}

arguments! {
    pub struct MatchArguments {
        payload: Document,
        path: JsonPath,
    }
}

pub fn payload_matches(call: &Call, args: MatchArguments) -> Result<Datum> {
    Ok(call.value(Value::Bool(args.payload.fulfils(args.path)?)))
}

arguments! {
    pub struct FindArguments<'a> {
        id: &'a str,
        queue: Option<&'a str>,
        max_rows: Option<i32>,
        max_ms: Option<i32>,
    }
}

pub fn find_messages(call: &Call, args: FindArguments<'_>) -> Result<Datum> {
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 20)? as usize;
    let deadline = deadline(args.max_ms, 2000)?;
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    let queues = match args.queue {
        Some(name) => queue::find(&tables, tenant, name)?.into_iter().collect(),
        None => queue::of_tenant(&tables, tenant)?,
    };
    // A transaction id can be any text, so look for the text as it is, and also as it was probably meant.
    let meant = input::id::read(args.id).map_or_else(|_| input::text::trim(args.id).to_owned(), |id| id.to_string());
    let mut spellings = vec![args.id, input::text::trim(args.id), &meant];
    spellings.dedup();
    let successor = |&id: &MessageId| job_alias::find(&tables, tenant, id).map(|alias| alias.leads_to);
    let stored_as = std::iter::successors(queen_core::id::parse_canonical(&meant), successor)
        .skip(1)
        .last()
        .map(queen_core::id::format);
    spellings.extend(stored_as.as_deref());
    let qids = queues.iter().map(|queue| queue.qid).collect();
    let matches = IdSearch { tables: &tables, qids, ids: &spellings, max_rows, deadline }.run()?;
    let [ids, offsets] = address_columns(&matches.addresses());
    Ok(call.row(&[ids, offsets, Value::Bool(!matches.has_timed_out)]))
}

arguments! {
    pub struct TailArguments<'a> {
        queue: &'a str,
        partition: Option<&'a str>,
        after: Option<&'a str>,
        max_rows: Option<i32>,
    }
}

pub fn tail_messages(call: &Call, args: TailArguments<'_>) -> Result<Datum> {
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 100)? as usize;
    let invalid = || {
        error(
            ErrorKind::InvalidArgument,
            "the argument after must be a value that an earlier call has returned in the column next",
        )
    };
    let before = args.after.map(|text| TailPosition::parse(text).ok_or_else(invalid)).transpose()?;
    let tables = Tables::default();
    let queue = arguments::existing_queue(&tables, args.queue)?;
    let new = tail::committed_since(&tables, &queue, args.partition, before.as_ref(), max_rows);
    let [ids, offsets] = address_columns(&new.addresses);
    Ok(call.row(&[ids, offsets, Value::Int8(new.skipped), Value::Text(&new.next.to_text())]))
}
