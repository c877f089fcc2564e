//! The SQL functions for subscribers.

use crate::api::arguments;
use crate::api::pop_output::each_message;
use crate::broker::consume::choose_partitions::Search;
use crate::broker::consume::claim::{Batch, ClaimRequest};
use crate::broker::consume::payloads::Payloads;
use crate::broker::consume::read::POP_BYTES;
use crate::broker::consume::read::events::{Interest, Selection};
use crate::broker::groups::subscribers;
use crate::broker::storage::original;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::{Call, Rows};
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::missed_count;
use pgrx::pg_sys::Datum;
use queen_core::events::{Route, Subscriber};
use queen_core::segment::Frame;
use queen_core::{id, names};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::rc::Rc;

arguments! {
    pub struct DeclareArguments<'a> {
        queue: &'a str,
        consumer_group: &'a str,
        settings: Jsonb<'a>,
    }
}

pub fn declare_events(call: &Call, args: DeclareArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    names::check_group(args.consumer_group)?;
    let subscriber = Subscriber::parse(args.settings.0)?;
    let answer =
        subscribers::declare(&Tables::default(), settings::tenant()?, args.queue, args.consumer_group, &subscriber)?;
    Ok(call.value(Value::Jsonb(&json!(answer).to_string())))
}

arguments! {
    pub struct PopArguments<'a> {
        queue: &'a str,
        consumer_group: &'a str,
        settings: &'a str,
        leases: Option<i32>,
        lease_seconds: Option<i32>,
    }
}

pub fn pop_events(call: &Call, args: PopArguments<'_>) -> Result<Datum> {
    let (caller, PopArguments { queue, consumer_group: group, .. }) = (StatementSnapshot::of_caller(), &args);
    names::check_queue(queue)?;
    names::check_group(group)?;
    let leases = arguments::at_least_one(args.leases, "leases", 1)?;
    let lease_seconds = args.lease_seconds.map(arguments::lease_seconds).transpose()?;
    let (tables, tenant, mut subscriber) = (Tables::default(), settings::tenant()?, Subscriber::parse(args.settings)?);
    let mut rows = call.rows();
    let Some((gid, stored_types)) = subscribers::before_pop(&tables, tenant, queue, group, &mut subscriber)? else {
        return rows.done();
    };
    let (interest, mut bytes) = (Rc::new(Interest { subscriber, stored_types, passed: 0.into() }), 0);
    for n in 0..leases {
        let mut request = ClaimRequest::new(interest.subscriber.largest_batch(), lease_seconds, false, None);
        (request.budget.caller, request.budget.events) = (caller, Some(Box::new(Selection::new(interest.clone()))));
        request.budget.follows_other_lease = n > 0;
        let mut search = Search::new(&tables, group, request, super::pop::wish(Some("all"), None), 0, None)?;
        search.of_known_group(tenant, queue, gid)?;
        bytes += put_lease(&mut rows, tenant, &search.found, &interest)?;
        if search.found.is_empty() || bytes >= POP_BYTES || search.has_lone_message() {
            break;
        }
    }
    if interest.passed.get() > 0 {
        missed_count::add_passed(&tables, gid, interest.passed.get());
    }
    rows.done()
}

/// Writes one row for the events of a lease, if it has any. Returns the size of their payloads.
fn put_lease(rows: &mut Rows, tenant: u128, batches: &[Batch], interest: &Interest) -> Result<usize> {
    let (mut payloads, mut first) = (Payloads::new(), None);
    let (mut texts, mut ids, mut others) = (Vec::new(), Vec::new(), Vec::new());
    let mut events = Vec::new();
    each_message(batches, |batch, _, created_at, frame| {
        let (text, is_encrypted) = payloads.open(batch, frame)?;
        let (event_type, route) = interest.route(frame, &text, is_encrypted);
        if first.is_none() {
            let head = Frame { payload: &[], ..*frame }.to_owned_frame();
            first = Some((head, created_at, (event_type.clone(), route), is_encrypted));
        } else {
            others.push(
                json!({"partitionId": id::format(batch.partition.id), "transactionId": frame.transaction_id_text()}),
            );
        }
        if route == Route::Pass {
            interest.passed.set(interest.passed.get() + 1);
            return Ok(());
        }
        if matches!(route, Route::Batch { .. }) {
            events.push(BatchMember {
                message_id: id::format(frame.id),
                key: batch.partition.name.to_string(),
                r#type: event_type,
                headers: frame.headers.and_then(|raw| serde_json::from_slice(raw).ok()),
            });
        }
        ids.push(id::format(original::of(tenant, frame, created_at).message_id));
        texts.push(text.into_owned());
        Ok(())
    })?;
    payloads.finish();
    let Some(((frame, created_at, (event_type, route), is_encrypted), batch)) = first.zip(batches.first()) else {
        return Ok(0);
    };
    let (frame, Subscriber { type_at, .. }) = (frame.as_frame(), &interest.subscriber);
    let problem = match &event_type {
        _ if is_encrypted => Some("the event is encrypted with a key that is not configured".to_owned()),
        None if !interest.subscriber.takes_all() => {
            let place = if type_at.is_empty() { "type".to_owned() } else { type_at.join(".") };
            Some(format!("the event has no type: its payload needs a text in `{place}`"))
        }
        _ => None,
    };
    let text = if matches!(route, Route::Batch { .. }) { format!("[{}]", texts.join(",")) } else { texts.concat() };
    let event = LeaseDescription { r#type: event_type, key: &batch.partition.name, problem, ids, others, events };
    rows.put(&[
        Value::opt_uuid(batch.lease),
        Value::Text(&text),
        Value::Text(&serde_json::to_string(&event).unwrap_or_default()),
        Value::Uuid(batch.partition.id),
        Value::Int8(batch.first),
        Value::Uuid(frame.id),
        Value::Text(&frame.transaction_id_text()),
        frame.headers.and_then(|raw| str::from_utf8(raw).ok()).map_or(Value::Null, Value::Jsonb),
        Value::Time(created_at),
        Value::Int4(batch.attempt),
        Value::Int4(batch.failures),
        Value::Int4(batch.deferrals),
    ]);
    Ok(text.len())
}

/// The column `event`, which the header of `pop_events` describes.
#[derive(Serialize)]
struct LeaseDescription<'a> {
    r#type: Option<String>,
    key: &'a str,
    problem: Option<String>,
    ids: Vec<String>,
    others: Vec<serde_json::Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    events: Vec<BatchMember>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BatchMember {
    message_id: String,
    key: String,
    r#type: Option<String>,
    /// As they are stored, so that numbers keep their digits.
    headers: Option<Box<RawValue>>,
}
