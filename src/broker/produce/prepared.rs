//! Keeps `PREPARE TRANSACTION` from waiting for a parallel partition.
//!
//! A prepared transaction holds its partitions until its coordinator commits it. Two that are prepared in two databases
//! at once could wait for each other, and neither server would see the deadlock. So messages whose partition is held
//! become timers that are due at once. They keep their ids, and a `cancel` stores them first.

use crate::broker::produce::message::{Push, Pushed};
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::shared::worker_times;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::produce::timer::{self, NewTimer};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use queen_core::secrets::envelope::KeyRing;
use queen_core::types::Offset;

/// Returns whether a timer can do the same as these pushes, which go to one partition.
pub(super) fn may_put_off(queue: &Queue, pushes: &[Push<'_>], of_partition: &[usize]) -> bool {
    let fits_a_timer = |push: &Push<'_>| push.id.is_some() && push.unique_until.is_none() && !push.by_broker;
    let name = &pushes[of_partition[0]].partition;
    // A program that schedules nothing has no reason to run timers itself.
    (worker_times::serves_this_database() && settings::background_worker() && settings::fire_timers())
        && (queue.options.parallel.includes(name) || queue.setup.has_parallel_workers())
        && subscription::of_queue(&Tables::default(), queue.qid)
            .iter()
            .all(|group| group.options(queue).parallel.includes(name))
        && of_partition.iter().all(|&i| fits_a_timer(&pushes[i]))
}

/// Stores the pushes as timers. Their results have no offset.
pub(super) fn put_off(
    tables: &Tables,
    partition: &Partition,
    sealer: Option<&KeyRing>,
    pushes: &[Push<'_>],
    of_partition: &[usize],
    results: &mut [Option<Pushed>],
) -> Result<()> {
    // The caller may go on to other partitions, and relies on having locked the queue with this one.
    partition::prevent_drop(tables, partition.qid);
    let now = clock::now();
    for &i in of_partition {
        let (push, message_id) = (&pushes[i], pushes[i].id.unwrap_or_default());
        let sealed = sealer.map(|ring| ring.encrypt(push.payload.as_bytes())).transpose()?;
        timer::put(&NewTimer {
            tenant: push.tenant,
            queue: &push.queue,
            key: Some(&timer::key_of_put_off(message_id)),
            partition: &push.partition,
            deliver_at: now,
            message_id,
            transaction_id: push.transaction_id.as_deref(),
            payload: sealed.as_deref().unwrap_or(&push.payload),
            is_encrypted: sealed.is_some(),
            headers: push.headers.as_deref(),
            trace_id: push.trace_id,
            producer: push.producer.as_deref(),
            interface: push.interface,
            is_unique: false,
            now,
        });
        results[i] =
            Some(Pushed { message_id, partition_id: partition.id, offset: Offset::BEFORE_FIRST, duplicate: false });
    }
    transaction::wake_worker_at(now);
    Ok(())
}
