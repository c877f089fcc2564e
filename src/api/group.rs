//! SQL functions that seek, drop, pause and resume consumer groups.

use crate::api::arguments;
use crate::broker::groups::drop::{self, IfInUse, Remains};
use crate::broker::groups::gaps::{self, moves};
use crate::broker::groups::pause;
use crate::broker::groups::seek::{self, Skips};
use crate::broker::groups::target::Target;
use crate::broker::produce::own_pushes;
use crate::broker::rights::{caller, operate};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::Timestamp;

arguments! {
    pub struct SeekArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        to_end: Option<bool>,
        to_timestamp: Option<Timestamp>,
        partition: Option<&'a str>,
    }
}

/// The validated arguments of `queen.seek`, which moves a consumer group's position in a queue.
struct Seek<'a> {
    queue: Queue,
    group: &'a str,
    partition: Option<Partition>,
    target: Target,
}

fn check_seek<'a>(tables: &Tables, args: &SeekArguments<'a>) -> Result<Seek<'a>> {
    let group = arguments::group(args.consumer_group)?;
    operate::require_manage(Some(args.queue), Some(group))?;
    let target = match (args.to_end.unwrap_or(false), args.to_timestamp) {
        (true, None) => Target::End,
        (false, Some(time)) => Target::Time(time),
        (true, Some(_)) => {
            return Err(error(ErrorKind::SeekTarget, "seek takes to_end => true or to_timestamp, but not both"));
        }
        (false, None) => {
            return Err(error(ErrorKind::SeekTarget, "seek needs a target: to_end => true or to_timestamp"));
        }
    };
    if args.to_timestamp.is_some() {
        operate::require_to_rewind(tables, args.queue)?;
    }
    let queue = arguments::existing_queue(tables, args.queue)?;
    let partition = match args.partition {
        None => None,
        Some(name) => Some(partition::find(tables, queue.qid, name).ok_or_else(|| {
            let (queue, partition) = (names::cut(&queue.name, 64), names::cut(name, 64));
            error(ErrorKind::PartitionNotFound, format!("queue \"{queue}\" has no partition \"{partition}\""))
        })?),
    };
    Ok(Seek { queue, group, partition, target })
}

arguments! {
    pub struct SkipArguments {
        allow_skip: Option<bool>,
    }
}

pub fn seek(call: &Call, (args, SkipArguments { allow_skip }): (SeekArguments<'_>, SkipArguments)) -> Result<Datum> {
    let tables = Tables::default();
    let time = args.to_timestamp.unwrap_or(Timestamp::MAX);
    own_pushes::before_seek(&tables, settings::tenant()?, args.queue, args.partition, time)?;
    let Seek { queue, group, partition, target } = check_seek(&tables, &args)?;
    // The skipped jobs may belong to flows of other queues.
    let _caller = caller::enter_as_queen();
    let skips = if allow_skip == Some(true) { Skips::Allow } else { Skips::Refuse };
    let moved = seek::seek(&tables, &queue, group, partition.as_ref(), target, skips)?;
    Ok(call.value(Value::Int8(moved)))
}

pub fn seek_preview(call: &Call, args: SeekArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let Seek { queue, group, partition, target } = check_seek(&tables, &args)?;
    let effect = moves::preview(&tables, &queue, group, partition.as_ref(), target);
    gaps::tell(&effect.warnings);
    Ok(call.row(&[effect.partitions, effect.again, effect.skipped].map(Value::Int8)))
}

arguments! {
    pub struct SetSubscriptionArguments<'a> {
        consumer_group: &'a str,
        start_at: Timestamp,
    }
}

pub fn set_subscription(call: &Call, args: SetSubscriptionArguments<'_>) -> Result<Datum> {
    let SetSubscriptionArguments { consumer_group, start_at } = args;
    names::check_group(consumer_group)?;
    let tables = Tables::default();
    let changed = seek::set_start_in_all_queues(&tables, settings::tenant()?, consumer_group, start_at)?;
    Ok(call.value(Value::Int8(changed)))
}

arguments! {
    pub struct DropConsumerGroupArguments<'a> {
        consumer_group: &'a str,
        queue: Option<&'a str>,
        delete_metadata: Option<bool>,
        force: Option<bool>,
    }
}

pub fn drop_consumer_group(call: &Call, args: DropConsumerGroupArguments<'_>) -> Result<Datum> {
    names::check_group(args.consumer_group)?;
    let remains = if args.delete_metadata.unwrap_or(true) { Remains::Nothing } else { Remains::Subscription };
    let if_in_use = if args.force == Some(true) { IfInUse::Drop } else { IfInUse::Refuse };
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    operate::require_manage(args.queue, Some(args.consumer_group))?;
    args.queue.map(|queue| operate::require_to_rewind(&tables, queue)).transpose()?;
    // The group's jobs may belong to flows of other queues.
    let _caller = caller::enter_as_queen();
    let deleted = drop::drop_group(&tables, tenant, args.consumer_group, args.queue, remains, if_in_use)?;
    Ok(call.value(Value::Int8(deleted)))
}

/// Locks a consumer group until the transaction ends. Returns `None` if the queue has no consumer group with this name.
fn lock_group(tables: &Tables, queue: &str, group: &str) -> Result<Option<(Queue, Subscription)>> {
    names::check_group(group)?;
    operate::require_manage(Some(queue), Some(group))?;
    let queue = arguments::existing_queue(tables, queue)?;
    subscription::lock_group(queue.qid, group);
    Ok(subscription::find(tables, queue.qid, group).map(|group| (queue, group)))
}

arguments! {
    pub struct PauseGroupArguments<'a> {
        queue: &'a str,
        consumer_group: &'a str,
        reason: Option<&'a str>,
    }
}

pub fn pause_group(call: &Call, args: PauseGroupArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let changed = lock_group(&tables, args.queue, args.consumer_group)?
        .is_some_and(|(queue, group)| pause::pause(&tables, &queue, &group, args.reason));
    Ok(call.value(Value::Bool(changed)))
}

arguments! {
    pub struct ResumeGroupArguments<'a> {
        queue: &'a str,
        consumer_group: &'a str,
    }
}

pub fn resume_group(call: &Call, args: ResumeGroupArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let changed = lock_group(&tables, args.queue, args.consumer_group)?
        .is_some_and(|(queue, group)| pause::resume(&tables, &queue, &group));
    Ok(call.value(Value::Bool(changed)))
}
