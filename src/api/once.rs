//! The SQL functions around a handler whose work commits together with its acknowledgment.

use crate::broker::once::{self, Completion, Marks};
use crate::broker::process_once;
use crate::broker::settle::fail_batch;
use crate::broker::storage::original;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::commit::transaction;
use crate::pg::process::client;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::delivery::ack::Status;
use queen_core::jobs::outcome::JobResult;
use queen_core::request::{self, AckItem};
use queen_core::types::{LeaseId, MessageId, Offset, PartitionId};
use queen_core::{id, names};
use serde_json::json;

arguments! {
    pub struct MarkArguments<'a> {
        consumer: &'a str,
        message_ids: Vec<Option<MessageId>>,
        consumer_group: &'a str,
    }
}

impl<'a> MarkArguments<'a> {
    fn checked(self, tables: &Tables) -> Result<Marks<'a>> {
        let Self { consumer, message_ids, consumer_group: group } = self;
        names::check_name_in_mark("consumer", consumer)?;
        names::check_name_in_mark("consumer group", group)?;
        let marks = Marks { tenant: settings::tenant()?, consumer, group, message_ids: without_nulls(message_ids)? };
        process_once::require_right(tables, marks.tenant, consumer, Some(group), &marks.message_ids)?;
        Ok(marks)
    }
}

fn without_nulls(message_ids: Vec<Option<MessageId>>) -> Result<Vec<MessageId>> {
    let ids: Option<Vec<MessageId>> = message_ids.into_iter().collect();
    ids.ok_or_else(|| error(ErrorKind::InvalidArgument, "message_ids must not contain NULL"))
}

pub fn begin_once(call: &Call, args: MarkArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let is_new = once::which_are_new(&tables, &args.checked(&tables)?);
    client::watch_in_transaction();
    let answer = json!({"transaction": transaction::full_id().to_string(), "isNew": is_new});
    Ok(call.value(Value::Text(&answer.to_string())))
}

arguments! {
    pub struct TransactionArgument<'a> {
        transaction: &'a str,
    }
}

arguments! {
    pub struct LeaseArguments<'a> {
        lease_id: LeaseId,
        messages: Option<i32>,
        acks: Option<Json<'a>>,
    }
}

pub fn finish_once(
    call: &Call,
    (begun, marks, lease): (TransactionArgument<'_>, MarkArguments<'_>, LeaseArguments<'_>),
) -> Result<Datum> {
    let Ok(begun_in) = begun.transaction.parse() else {
        return Err(error(ErrorKind::InvalidArgument, "transaction must be the number that begin_once has returned"));
    };
    let completion = match lease.acks {
        Some(acks) => Completion::Some(completions(acks.0, lease.lease_id)?),
        None => {
            let messages = super::arguments::at_least_one(lease.messages, "messages", 1)?;
            Completion::Lease { id: lease.lease_id, messages: messages.into() }
        }
    };
    let tables = Tables::default();
    once::finish(&tables, begun_in, marks.checked(&tables)?, &completion)?;
    Ok(call.value(Value::Bool(true)))
}

/// Gives each acknowledgment the lease, without which it would also succeed for a message of another worker.
fn completions(json: &str, lease: LeaseId) -> Result<Vec<AckItem>> {
    let mut items = request::parse_acks(json)?;
    let is_completion = |item: &AckItem| {
        item.status == Status::Completed && item.partition_id.is_some() && item.transaction_id.is_some()
    };
    if items.is_empty() || !items.iter().all(is_completion) {
        let problem = "acks needs one or more elements, each with partitionId, transactionId and the status completed";
        return Err(error(ErrorKind::InvalidItems, problem));
    }
    for item in &mut items {
        item.lease_id = Some(id::format(lease));
        item.result = item.result.take().map(JobResult::of_only_run);
    }
    Ok(items)
}

arguments! {
    pub struct FailArguments<'a> {
        lease_id: LeaseId,
        message_ids: Vec<Option<MessageId>>,
        failure: Json<'a>,
    }
}

pub fn fail_once(call: &Call, args: FailArguments<'_>) -> Result<Datum> {
    let failure = request::parse_acks(&format!("[{}]", args.failure.0)).ok().and_then(|mut items| items.pop());
    let Some(failure) = failure.filter(|failure| failure.error.is_some()) else {
        return Err(error(ErrorKind::InvalidItems, "failure must be an object with the member error"));
    };
    let ids = without_nulls(args.message_ids)?;
    let filed = fail_batch::file_all(&Tables::default(), settings::tenant()?, args.lease_id, &ids, &failure)?;
    Ok(call.value(Value::Int8(filed)))
}

arguments! {
    pub struct OriginalArguments {
        partition_id: PartitionId,
        offset: Offset,
    }
}

pub fn original_message(call: &Call, args: OriginalArguments) -> Result<Datum> {
    let found = original::at(&Tables::default(), settings::tenant()?, args.partition_id, args.offset)?;
    let answer = found.map(|first| {
        json!({"messageId": id::format(first.message_id), "transactionId": first.transaction_id}).to_string()
    });
    Ok(call.value(Value::opt_text(answer.as_deref())))
}
