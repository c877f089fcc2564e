//! The SQL functions for operators of jobs.

use crate::broker::inspect::received::{Page, Received};
use crate::broker::outcomes::job_id::{self, AfterSkip, Job};
use crate::broker::settle::run_now;
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::produce::timer;
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use pgrx::pg_sys::Datum;
use queen_core::jobs::job_filter::LiveState;
use queen_core::names;
use queen_core::types::{MessageId, Offset, PartitionId, Timestamp};

arguments! {
    pub struct RunNowArguments<'a> {
        queue: &'a str,
        message_id: MessageId,
        consumer_group: Option<&'a str>,
    }
}

pub fn run_now(call: &Call, args: RunNowArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    args.consumer_group.map(names::check_group).transpose()?;
    let tables = Tables::default();
    let outcome = run_now::run_now(&tables, settings::tenant()?, args.queue, args.message_id, args.consumer_group)?;
    Ok(call.value(Value::Text(outcome.as_str())))
}

arguments! {
    pub struct LocateArguments<'a> {
        queue: &'a str,
        message_id: MessageId,
    }
}

pub fn locate_message(call: &Call, args: LocateArguments<'_>) -> Result<Datum> {
    let (tables, mut rows) = (Tables::default(), call.rows());
    if let Some(queue) = queue::find(&tables, settings::tenant()?, args.queue)?
        && let Some((partition, offset)) = find_message::in_queue(&tables, queue.qid, args.message_id)?
    {
        rows.put(&[partition.id.into(), offset.into()]);
    }
    rows.done()
}

pub fn resolve_job(call: &Call, args: LocateArguments<'_>) -> Result<Datum> {
    let (tables, tenant, mut rows) = (Tables::default(), settings::tenant()?, call.rows());
    let if_present = |job: &Job| {
        let stored = queue::find(&tables, tenant, &job.queue)?
            .map(|queue| find_message::in_queue(&tables, queue.qid, job.message_id));
        Ok((stored.transpose()?.flatten().is_some() || timer::has_message(tenant, &job.queue, job.message_id))
            .then(|| job.clone()))
    };
    let asked = Job::new(tenant, args.queue, args.message_id, None);
    if let Some(job) = job_id::resolve(&tables, &asked, AfterSkip::Stay, if_present, Option::is_none)? {
        rows.put(&[Value::Text(&job.queue), job.message_id.into()]);
    }
    rows.done()
}

arguments! {
    pub struct ReceivedArguments<'a> {
        of_queue: Option<&'a str>,
        of_group: Option<&'a str>,
        of_partition: Option<PartitionId>,
        of_state: Option<&'a str>,
        at_offset: Option<Offset>,
        from_micros: Option<i64>,
        max_rows: Option<i32>,
    }
}

pub fn received_ranges(call: &Call, args: ReceivedArguments<'_>) -> Result<Datum> {
    let (tables, tenant, mut rows) = (Tables::default(), settings::tenant()?, call.rows());
    let mut queues = match args.of_queue {
        Some(name) => queue::find(&tables, tenant, name)?.into_iter().collect(),
        None => queue::of_tenant(&tables, tenant)?,
    };
    let partition = args.of_partition.and_then(|id| partition::by_id(&tables, id));
    if args.of_partition.is_some() {
        queues.retain(|queue| partition.as_ref().is_some_and(|partition| partition.qid == queue.qid));
    }
    let page = Page {
        state: args.of_state.and_then(LiveState::parse),
        group: args.of_group,
        partition: partition.as_ref().map(|partition| partition.name.as_str()),
        offset: args.at_offset,
        from: args.from_micros.map_or(Timestamp::MIN, |micros| Timestamp::from_unix_micros(micros.max(0))),
        limit: args.max_rows.map_or(usize::MAX, |rows| rows.max(0) as usize),
    };
    for Received { partition, group, span, is_ordered, .. } in page.read(&tables, &queues) {
        let delivery = &span.delivery;
        rows.put(&[
            Value::Text(&group.name),
            partition.id.into(),
            group.gid.into(),
            partition.pid.into(),
            delivery.first.into(),
            delivery.last.into(),
            Value::Int4(delivery.attempts),
            Value::Int4(delivery.failures),
            Value::opt_time(delivery.failing_since),
            Value::Time(delivery.due_at),
            delivery.lease.into(),
            Value::opt_time(span.running_since()),
            Value::Bool(is_ordered),
        ]);
    }
    rows.done()
}
