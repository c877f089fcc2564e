//! SQL function that lists the partitions of a queue.

use crate::api::arguments;
use crate::broker::inspect::partition_list::{ListedPartition, PartitionList, Sort};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::PartitionId;

arguments! {
    pub struct PartitionListArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        sort: Option<&'a str>,
        after: Option<&'a str>,
        max_rows: Option<i32>,
        prefix: Option<&'a str>,
        partition_ids: Option<Vec<PartitionId>>,
    }
}

pub fn partition_list(call: &Call, args: PartitionListArguments<'_>) -> Result<Datum> {
    let sort = match args.sort.unwrap_or("name") {
        "name" => Sort::Name,
        "last_write" => Sort::LastWrite,
        "lag" => Sort::Lag,
        other => {
            let message = format!("sort must be one of name, last_write, lag, got \"{}\"", names::cut(other, 64));
            return Err(error(ErrorKind::InvalidArgument, message));
        }
    };
    if args.after.is_some() && sort != Sort::Name {
        return Err(error(ErrorKind::InvalidArgument, "the argument \"after\" is only possible with sort => 'name'"));
    }
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 1000)? as usize;
    let tables = Tables::default();
    let mut rows = call.rows();
    let Some(queue) = queue::find(&tables, settings::tenant()?, args.queue)? else { return rows.done() };
    let list = PartitionList::new(&tables, &queue, args.consumer_group);
    let mut put = |listed: &ListedPartition<'_>| {
        let (partition, stored, progress) = (listed.partition, listed.stored, listed.progress);
        rows.put(&[
            Value::Text(&partition.name),
            partition.id.into(),
            Value::Time(partition.created_at),
            stored.first.into(),
            stored.last.into(),
            Value::opt_time(stored.last_write_at),
            Value::opt_time(listed.oldest_message_at),
            progress.settled.into(),
            Value::Int8(progress.pending),
            Value::Int8(progress.processing),
            progress.lease.as_ref().map(|lease| lease.id).into(),
            Value::opt_time(progress.lease.as_ref().map(|lease| lease.expires_at)),
            Value::opt_time(listed.oldest_unsettled_at),
        ]);
    };
    match args.partition_ids {
        Some(ids) => list.these(&ids, &mut put)?,
        None => list.each(sort, args.prefix.unwrap_or_default(), args.after.unwrap_or_default(), max_rows, &mut put)?,
    }
    rows.done()
}
