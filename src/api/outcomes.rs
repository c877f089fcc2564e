//! SQL functions for the outcomes, results and progress of jobs.

use crate::api::push::null_payload;
use crate::api::wait::end_after;
use crate::broker::inspect::job_outcome;
use crate::broker::outcomes::job_id::Job;
use crate::broker::outcomes::offset_state::OffsetState;
use crate::broker::outcomes::{results, schedule_runs};
use crate::broker::position::Consumer;
use crate::broker::position::progress::Readers;
use crate::broker::rights;
use crate::broker::settle::lease;
use crate::broker::storage::partitions::partition_of;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::{procedure, worker};
use crate::pg::process::clock;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use pgrx::pg_sys::Datum;
use queen_core::jobs::lifecycle::Stage;
use queen_core::jobs::outcome::{Outcome, next_look};
use queen_core::names;
use queen_core::types::{GroupNo, LeaseId, MessageId, Offset, PartitionId, PartitionNo};
use std::time::Duration;

fn job(queue: &str, message_id: MessageId, group: Option<&str>) -> Result<Job> {
    names::check_queue(queue)?;
    group.map(names::check_group).transpose()?;
    rights::require(rights::READ, queue, group)?;
    Ok(Job::new(settings::tenant()?, queue, message_id, group))
}

arguments! {
    pub struct JobResultArguments<'a> {
        queue: &'a str,
        message_id: MessageId,
        consumer_group: Option<&'a str>,
        redacted: Option<bool>,
    }
}

pub fn job_result(call: &Call, args: JobResultArguments<'_>) -> Result<Datum> {
    let is_redacted = args.redacted.unwrap_or(false);
    let asked = job(args.queue, args.message_id, args.consumer_group)?;
    let job = job_outcome::for_producer(&Tables::default(), &asked, is_redacted)?;
    let ending = job.stage.ending();
    Ok(call.row(&[
        Value::Text(job.stage.as_str()),
        Value::opt_text(ending.map(|ending| ending.outcome.as_str())),
        job.result.as_deref().map_or(Value::Null, Value::Jsonb),
        Value::opt_text(job.result.as_deref()),
        Value::opt_text(job.result_error.as_deref()),
        job.progress.as_deref().map_or(Value::Null, Value::Jsonb),
        Value::opt_text(job.error.as_deref()),
        job.attempts.map_or(Value::Null, Value::Int4),
        Value::opt_time(job.enqueued_at),
        Value::opt_time(job.started_at),
        Value::opt_time(ending.and_then(|ending| ending.at)),
        Value::opt_text(ending.and_then(|ending| ending.by.as_deref())),
        Value::opt_text(job.payload.as_deref()),
        Value::opt_text(job.traceback.as_deref()),
    ]))
}

arguments! {
    pub struct WaitJobArguments<'a> {
        queue: &'a str,
        message_id: MessageId,
        timeout_ms: Option<i32>,
        consumer_group: Option<&'a str>,
        _state: Option<&'a str>,
    }
}

pub fn wait_job(call: &Call, args: WaitJobArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.wait_job",
        "Commit the push first, then call queen.wait_job as a statement of its own.",
    )?;
    let asked = job(args.queue, args.message_id, args.consumer_group)?;
    let (began, end) = (clock::steady(), end_after(args.timeout_ms)?);
    let is_redacted = false;
    let stage = procedure::with_commits(|commits| -> Result<Stage> {
        loop {
            let memory = TemporaryContext::new();
            let stage = commits
                .with_snapshot(|| memory.run(|| job_outcome::for_producer(&Tables::default(), &asked, is_redacted)))?
                .stage;
            drop(memory);
            let now = clock::steady();
            if matches!(stage, Stage::Ended(_) | Stage::Unknown) || now >= end {
                return Ok(stage);
            }
            commits.commit();
            worker::sleep(Duration::from_micros(next_look(now - began).min(end - now).raw() as u64));
        }
    })?;
    Ok(call.row(&[Value::Text(stage.as_str())]))
}

arguments! {
    pub struct ProgressArguments<'a> {
        lease_id: LeaseId,
        transaction_id: &'a str,
        progress: Option<Jsonb<'a>>,
    }
}

pub fn set_progress(call: &Call, args: ProgressArguments<'_>) -> Result<Datum> {
    let Jsonb(progress) = args.progress.ok_or_else(|| null_payload("progress"))?;
    results::check_progress(progress)?;
    let tables = Tables::default();
    let leased = lease::find_message(&tables, settings::tenant()?, args.lease_id, args.transaction_id)?;
    if let Some((rows, offset)) = &leased {
        results::set_progress(&rows.consumer(&tables), *offset, progress)?;
    }
    Ok(call.value(Value::Bool(leased.is_some())))
}

arguments! {
    pub struct PlaceArguments {
        partition_id: Option<PartitionId>,
        at_offset: Option<Offset>,
    }
}

pub fn message_outcomes(call: &Call, args: PlaceArguments) -> Result<Datum> {
    let (tables, mut rows) = (&Tables::default(), call.rows());
    let (Some(partition_id), Some(offset)) = (args.partition_id, args.at_offset) else { return rows.done() };
    let Some((partition, queue)) = partition_of(tables, settings::tenant()?, partition_id)? else {
        return rows.done();
    };
    for reader in Readers::of(tables, &queue, &partition, &subscription::one_per_name(tables, queue.qid)).all {
        if let OffsetState::Processed(Some(ending)) = OffsetState::of(&reader, offset) {
            rows.put(&[
                Value::Text(&reader.group.name),
                Value::Text(ending.outcome.as_str()),
                Value::opt_text(ending.by.as_deref()),
                Value::opt_time(ending.at),
            ]);
        }
    }
    rows.done()
}

arguments! {
    pub struct RunArguments<'a> {
        queue: &'a str,
        message_id: Option<MessageId>,
    }
}

pub fn run_state(call: &Call, args: RunArguments<'_>) -> Result<Datum> {
    let Some(message_id) = args.message_id else { return Ok(call.row(&[Value::Null; 2])) };
    let stage =
        schedule_runs::stage(&Tables::default(), settings::tenant()?, args.queue, message_id).unwrap_or_default();
    Ok(call.row(&[Value::Text(stage.as_str()), Value::opt_text(stage.outcome().map(Outcome::as_str))]))
}

arguments! {
    pub struct OffsetArguments {
        gid: Option<GroupNo>,
        pid: Option<PartitionNo>,
        at_offset: Option<Offset>,
    }
}

pub fn offset_state(call: &Call, args: OffsetArguments) -> Result<Datum> {
    let tables = &Tables::default();
    let unknown = || Ok(call.row(&[Value::Null; 5]));
    let (Some(gid), Some(pid), Some(offset)) = (args.gid, args.pid, args.at_offset) else { return unknown() };
    // The background worker asks for the replay plans of all tenants.
    let Some((group, partition)) = subscription::by_gid(tables, gid).zip(partition::by_pid(tables, pid)) else {
        return unknown();
    };
    let Some(queue) = queue::by_qid(tables, partition.qid)? else { return unknown() };
    let state = OffsetState::of(&Consumer { tables, queue: &queue, partition: &partition, group: &group }, offset);
    let (word, until, ending) = match &state {
        OffsetState::Processed(ending) => ("processed", None, ending.as_ref()),
        OffsetState::LeasedUntil(end) => ("in_progress", Some(*end), None),
        OffsetState::RestingUntil(end) => ("resting", Some(*end), None),
        OffsetState::Waiting => ("waiting", None, None),
        OffsetState::Blocked => ("blocked", None, None),
        OffsetState::Removed => ("removed", None, None),
    };
    Ok(call.row(&[
        Value::Text(word),
        Value::opt_time(until),
        Value::opt_text(ending.map(|ending| ending.outcome.as_str())),
        Value::opt_text(ending.and_then(|ending| ending.by.as_deref())),
        Value::opt_time(ending.and_then(|ending| ending.at)),
    ]))
}
