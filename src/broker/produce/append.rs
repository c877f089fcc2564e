//! Appends pushed messages to their partitions. To avoid deadlocks, it creates all queues and partitions first, and then
//! takes the partitions in order of tenant, queue name and partition name.

use crate::broker::produce::hold_partition::{Hold, IfBusy, hold};
use crate::broker::produce::message::{Push, Pushed, TransactionPhase, UniqueUntil};
use crate::broker::produce::prepared;
use crate::broker::produce::shared_append::LonePushes;
use crate::broker::produce::write_segments::Writer;
pub use crate::broker::produce::write_segments::forget_first_offsets;
use crate::broker::storage::delivery_hints::Appended;
use crate::broker::storage::{delivery_hints, encryption};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::rows::invalidation::queue_generation;
use crate::pg::rows::table::Tables;
use crate::tables::groups::{group_cache, start_offset};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment::Size;
use crate::tables::storage::{changed_partition, partition_cache};
use queen_core::types::Timestamp;
use std::cell::LazyCell;
use std::rc::Rc;

/// Maximum number of attempts to append to a queue that other transactions keep dropping.
const ATTEMPTS: usize = 5;

/// Appends the messages of `pushes`, and returns a result for each message, in order. Holds their partitions until the
/// transaction commits. Returns `EncryptionUnavailable` if a queue is encrypted and no encryption key is configured, and
/// `CorruptSegment` if the search for a duplicate finds a damaged segment.
pub fn append(tables: &Tables, pushes: &[Push<'_>], phase: TransactionPhase) -> Result<Vec<Pushed>> {
    Append { tables, pushes, phase, is_whole: true }.run()
}

/// Like [`append`], for one of several parts of a transaction's pushes.
pub fn append_part(tables: &Tables, pushes: &[Push<'_>], phase: TransactionPhase) -> Result<Vec<Pushed>> {
    Append { tables, pushes, phase, is_whole: false }.run()
}

/// What must be done for the partitions of all parts, before the first [`append_part`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Preparation {
    Create,
    Hold,
}

pub fn prepare(tables: &Tables, pushes: &[Push<'_>], step: Preparation) -> Result<()> {
    let order = in_order(pushes);
    let targets = find_targets(tables, pushes, &order, false)?;
    if step == Preparation::Hold {
        hold_all(tables, &targets);
    }
    Ok(())
}

fn in_order(pushes: &[Push<'_>]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..pushes.len()).collect();
    order.sort_by(|&a, &b| pushes[a].destination().cmp(&pushes[b].destination()));
    order
}

/// Finds or creates each queue with its partitions, and returns it with the indexes of its pushes.
fn find_targets<'o>(
    tables: &Tables,
    pushes: &[Push<'_>],
    order: &'o [usize],
    is_whole: bool,
) -> Result<Vec<(&'o [usize], Target<'o>)>> {
    let by_queue =
        order.chunk_by(|&a, &b| (pushes[a].tenant, &pushes[a].queue) == (pushes[b].tenant, &pushes[b].queue));
    let find = |of_queue: &'o [usize]| {
        let others = if is_whole && of_queue.len() == order.len() { OtherQueues::None } else { OtherQueues::Some };
        Ok((of_queue, Target::find(tables, pushes, of_queue, others)?))
    };
    by_queue.map(find).collect()
}

fn hold_all(tables: &Tables, targets: &[(&[usize], Target<'_>)]) {
    for (_, target) in targets {
        for (_, partition) in &target.partitions {
            hold(tables, &target.queue, partition, IfBusy::Wait);
        }
    }
}

/// Makes a partition active if it may have been idle before this append. Returns whether it has written a row for that.
fn outdate_summary(tables: &Tables, horizon: Option<Timestamp>, partition: &Partition, written: &Appended) -> bool {
    let may_be_idle = Some(written.before.written_at.unwrap_or(partition.created_at)) <= horizon;
    if may_be_idle {
        changed_partition::insert(tables, partition.qid, partition.pid, Size::default());
    }
    may_be_idle
}

/// A queue to which a call of [`append`] adds messages.
struct Target<'o> {
    queue: Rc<Queue>,
    /// The value of [`queue_generation`], which counts changes to queues, just before this queue's options were read.
    /// If [`queue_generation`] now returns a different value, the options in the field `queue` may be outdated.
    generation: u64,
    /// The target partitions, sorted by name, each with the indexes of its messages in `pushes`.
    partitions: Vec<(&'o [usize], Rc<Partition>)>,
}

/// Whether [`append`] writes to more than one queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OtherQueues {
    None,
    Some,
}

impl<'o> Target<'o> {
    /// Finds or creates the queue and the partitions to which messages are pushed. The argument `order` lists this
    /// queue's messages, as indexes in `pushes`. If the pushed messages go to several queues, protects this queue from
    /// being dropped. Recreating a dropped queue could deadlock once [`append`] has locked partitions of other queues.
    fn find(tables: &Tables, pushes: &[Push<'_>], order: &'o [usize], others: OtherQueues) -> Result<Target<'o>> {
        for _ in 0..ATTEMPTS {
            let first = &pushes[order[0]];
            let generation = queue_generation();
            let queue = partition_cache::queue(tables, first.tenant, &first.queue, first.interface)?;
            let by_partition: Vec<&[usize]> =
                order.chunk_by(|&a, &b| pushes[a].partition == pushes[b].partition).collect();
            let mut found: Vec<Option<Rc<Partition>>> = by_partition
                .iter()
                .map(|of_partition| partition_cache::partition(tables, queue.qid, &pushes[of_partition[0]].partition))
                .collect();
            if others == OtherQueues::Some || found.iter().any(Option::is_none) {
                partition::prevent_drop(tables, queue.qid);
                if queue::by_qid(tables, queue.qid)?.is_none() {
                    partition_cache::forget(&queue, "");
                    continue;
                }
                for (of_partition, slot) in by_partition.iter().zip(&mut found) {
                    if slot.is_none() {
                        let name = &pushes[of_partition[0]].partition;
                        *slot = Some(Rc::new(partition::find_or_create(tables, queue.qid, name)));
                    }
                }
            }
            let partitions = by_partition.into_iter().zip(found.into_iter().flatten()).collect();
            return Ok(Target { queue, generation, partitions });
        }
        Err(error(ErrorKind::Internal, "the queue was dropped several times during the push; try again"))
    }
}

#[derive(Clone, Copy)]
struct Append<'a> {
    tables: &'a Tables,
    pushes: &'a [Push<'a>],
    phase: TransactionPhase,
    /// Whether these are all pushes that the transaction has to append now.
    is_whole: bool,
}

impl Append<'_> {
    fn run(self) -> Result<Vec<Pushed>> {
        let Append { tables, pushes, is_whole, .. } = self;
        let (order, mut results) = (in_order(pushes), vec![None; pushes.len()]);
        let targets = find_targets(tables, pushes, &order, is_whole)?;
        // The check for such a push holds up pops until the commit, so nothing may wait for a partition after it.
        if pushes.len() > 1 && pushes.iter().any(|push| push.unique_until == Some(UniqueUntil::Started)) {
            hold_all(tables, &targets);
        }
        for (of_queue, mut target) in targets {
            let mut attempts = 0;
            while !self.fill_queue(&target, &mut results)? {
                attempts += 1;
                if attempts == ATTEMPTS {
                    let problem = "the queue was dropped several times during the push; try again";
                    return Err(error(ErrorKind::Internal, problem));
                }
                target = Target::find(tables, pushes, of_queue, OtherQueues::None)?;
            }
        }
        Ok(results.into_iter().flatten().collect())
    }

    /// Appends messages to the partitions of one queue. Appends nothing and returns `false` if the queue, or the first
    /// partition to write to, was dropped after [`Target::find`] looked it up.
    fn fill_queue(self, target: &Target<'_>, results: &mut [Option<Pushed>]) -> Result<bool> {
        let Append { tables, pushes, phase, is_whole } = self;
        let mut generation = target.generation;
        let mut queue = target.queue.clone();
        let mut sealer = encryption::sealer(&queue.name, &queue.options)?;
        let mut appended = Vec::with_capacity(target.partitions.len());
        let early_horizon = LazyCell::new(|| group_cache::for_hints(tables, target.queue.qid).horizon);
        for (n, (of_partition, partition)) in target.partitions.iter().enumerate() {
            let mut partition = partition.clone();
            // A shared append cannot be cancelled, so its transaction must need no other partition.
            let is_alone = is_whole && of_partition.len() == pushes.len() && phase == TransactionPhase::Committing;
            let if_busy = match phase {
                _ if is_alone => IfBusy::Offer(LonePushes { pushes, results, sealer: sealer.as_deref() }),
                TransactionPhase::Preparing if prepared::may_put_off(&queue, pushes, of_partition) => IfBusy::GiveUp,
                _ => IfBusy::Wait,
            };
            let mut held = hold(tables, &queue, &partition, if_busy);
            while held == Hold::Gone {
                partition_cache::forget(&queue, &partition.name);
                if n == 0 {
                    return Ok(false);
                }
                // Automatic maintenance has dropped this partition, because the partition was empty. The queue itself
                // cannot have been dropped, because this transaction has locked another partition of the queue.
                // Recreating the partition can deadlock (SQLSTATE 40P01) with another transaction that also recreates it
                // and then waits for one of this transaction's locks.
                partition = Rc::new(partition::find_or_create(tables, queue.qid, &partition.name));
                held = hold(tables, &queue, &partition, IfBusy::Wait);
            }
            if held == Hold::Stored {
                return Ok(true);
            }
            // The queue's options may have changed while this transaction waited for the partition, so read them again.
            if queue_generation() != generation {
                generation = queue_generation();
                match queue::by_qid(tables, queue.qid)? {
                    Some(now) => queue = Rc::new(now),
                    None => return Ok(false),
                }
                sealer = encryption::sealer(&queue.name, &queue.options)?;
            }
            let sealer = sealer.as_deref();
            if held == Hold::Busy {
                prepared::put_off(tables, &partition, sealer, pushes, of_partition, results)?;
                continue;
            }
            transaction::note_append();
            let may_share = held == Hold::ForOffers;
            let writer = Writer { tables, pushes, queue: &queue, partition: &partition, sealer, phase, may_share };
            if let Some(written) = writer.append(of_partition, results)? {
                transaction::wake_some_consumers(queue.qid, written.messages as usize);
                // The next partition may keep this append waiting. Others look for it only in active partitions.
                let is_outdated =
                    n + 1 < target.partitions.len() && outdate_summary(tables, *early_horizon, &partition, &written);
                appended.push((partition, written, is_outdated));
            }
        }
        // Write delivery hints, which tell each consumer group which partitions have new messages. List the groups only
        // after writing all messages, so that a group created meanwhile is either listed or finds the messages itself.
        if !appended.is_empty() {
            let mut groups = group_cache::for_hints(tables, queue.qid);
            let mut has_outdated = false;
            for (partition, written, is_outdated) in &appended {
                has_outdated |= !is_outdated && outdate_summary(tables, groups.horizon, partition, written);
            }
            // A group that was created before these rows could not find the messages by them.
            if has_outdated {
                groups = group_cache::for_hints(tables, queue.qid);
            }
            for (partition, written, _) in &appended {
                // The group has subscribed during this append, or the clock was set back. See `groups::start`.
                for group in
                    groups.all.iter().filter(|group| group.starts_with_new && written.created_at < group.start_at)
                {
                    start_offset::lower_to(tables, group.gid, partition.pid, written.before.offset);
                }
                delivery_hints::add_for_append(tables, &queue, partition, &groups, written);
            }
        }
        Ok(true)
    }
}
