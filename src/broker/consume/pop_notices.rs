//! Sends a NOTICE if the SQL function `queen.pop` returns no messages for a reason that is easy to overlook.

use crate::broker::consume::choose_partitions::Search;
use crate::broker::position::Consumer;
use crate::broker::rights;
use crate::error::Result;
use crate::pg::process::{clock, report};
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use crate::tables::storage::{partition, segment};
use queen_core::names;
use queen_core::types::{PartitionNo, TenantId};
use std::cell::Cell;

/// Maximum number of queue names that a pop compares to detect a misspelled name.
const MAX_COMPARED_QUEUES: usize = 1000;

thread_local! {
    static HAS_REPORTED_LEASED_PARTITION: Cell<bool> = const { Cell::new(false) };
}

/// Explains an empty pop with a NOTICE if the pop has created the queue, or if the queue's only partition is leased.
pub fn explain_no_messages(tables: &Tables, search: &Search<'_>, tenant: TenantId, queue_name: &str) -> Result<()> {
    if search.has_created_queue {
        report_new_queue(tables, tenant, queue_name);
    } else if !HAS_REPORTED_LEASED_PARTITION.get()
        && waits_for_only_partition(tables, search.group, tenant, queue_name)?
    {
        HAS_REPORTED_LEASED_PARTITION.set(true);
        report::notice!(
            "queue \"{}\" has more messages, but they are in its only partition, which an earlier pop has leased until its \
             messages are acknowledged; to work in parallel, push to several partitions, or set the queue's option parallel",
            names::cut(queue_name, 64),
        );
    }
    Ok(())
}

/// Reports that a pop has created a queue, because the client may have misspelled the name of an existing queue.
fn report_new_queue(tables: &Tables, tenant: TenantId, name: &str) {
    let others = queue::names(tables, tenant, MAX_COMPARED_QUEUES);
    let similar = names::nearest(
        name,
        others.iter().map(String::as_str).filter(|other| *other != name && rights::may_know(other)),
    );
    let question = similar.map_or(String::new(), |similar| format!("; did you mean \"{}\"?", names::cut(similar, 64)));
    report::notice!("queue \"{}\" did not exist, so this pop has created it{question}", names::cut(name, 64));
}

/// Returns whether messages wait only because another consumer of the group has leased the queue's only partition.
fn waits_for_only_partition(tables: &Tables, group: &str, tenant: TenantId, queue_name: &str) -> Result<bool> {
    let Some(queue) = queue::find_recent(tables, tenant, queue_name)? else { return Ok(false) };
    let partitions = partition::after(tables, queue.qid, PartitionNo::NONE, 2);
    let ([only], Some(group)) = (partitions.as_slice(), subscription::find(tables, queue.qid, group)) else {
        return Ok(false);
    };
    let leased_upto = Consumer { tables, queue: &queue, partition: only, group: &group }.blocked_upto(clock::now());
    Ok(leased_upto.is_some_and(|upto| segment::tail(tables, only.pid, Visibility::CommittedNow).offset > upto))
}
