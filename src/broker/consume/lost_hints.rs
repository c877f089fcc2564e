//! Finds due messages to which no delivery hint leads, and writes the hint. Only a fault loses one.

use crate::broker::consume::next_delivery;
use crate::broker::position::{Consumer, ConsumerRows, Position, Redeliveries};
use crate::broker::storage::delivery_hints::{self, DAMAGED_RETRY_INTERVAL};
use crate::pg::commit::transaction;
use crate::pg::process::{clock, report};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::housekeeping::maintenance_progress::HintCheck;
use crate::tables::position::delivery;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::delivery_hint;
use crate::tables::storage::partition::{self, Partition};
use queen_core::names::cut;
use queen_core::types::{GroupNo, Micros, Offset, PartitionNo, QueueNo, TenantId, Timestamp};

/// Number of partitions that one round checks. A partition counts once for each group, and so do queues and groups.
const CHECKS_PER_ROUND: usize = 1000;
/// A hint that is due within this time is not lost. Pops put a damaged partition off for almost as long.
const GRACE: Micros = DAMAGED_RETRY_INTERVAL.saturating_add(Micros::from_seconds(1));

/// Checks the next partitions of all tenants. If `caller` is a tenant, the warnings name only its queues. The caller
/// holds the lock of maintenance.
pub fn heal(tables: &Tables, caller: Option<TenantId>) {
    // An old snapshot could not record where the check has stopped.
    if transaction::old_snapshot() {
        return;
    }
    let before = HintCheck::read();
    let (mut at, mut left, mut lost) = (before, CHECKS_PER_ROUND, 0);
    while left > 0 {
        let Some(qid) = queue::next_qid(tables, at.qid) else {
            at = HintCheck::default();
            break;
        };
        if qid != at.qid {
            at = HintCheck { qid, gid: GroupNo::NONE, pid: PartitionNo::NONE };
        }
        let mut groups = subscription::of_queue(tables, qid);
        groups.retain(|group| group.gid >= at.gid && group.registered);
        groups.sort_unstable_by_key(|group| group.gid);
        for group in &groups {
            let after = if group.gid == at.gid { at.pid } else { PartitionNo::NONE };
            let pids: Vec<PartitionNo> = partition::after(tables, qid, after, left).iter().map(|one| one.pid).collect();
            at = HintCheck { qid, gid: group.gid, pid: pids.last().copied().unwrap_or(after) };
            left = left.saturating_sub(pids.len() + 1);
            lost += heal_group(tables, qid, group, pids, caller);
            if left == 0 {
                break;
            }
        }
        if left > 0 {
            (at, left) = (HintCheck { qid: qid.next(), gid: GroupNo::NONE, pid: PartitionNo::NONE }, left - 1);
        }
    }
    if at != before || lost > 0 {
        at.write(lost);
    }
}

/// The partitions that are about to become idle, although a group has not read them to their end. Counts will rely on
/// their hints, so these are checked out of turn.
pub struct Backlogs<'a> {
    tables: &'a Tables,
    queue: &'a Queue,
    of_groups: Vec<(Subscription, Vec<PartitionNo>)>,
}

impl<'a> Backlogs<'a> {
    pub fn new(tables: &'a Tables, queue: &'a Queue) -> Self {
        let groups = subscription::one_per_name(tables, queue.qid).into_iter();
        let of_groups = groups.filter(|group| group.registered).map(|group| (group, Vec::new()));
        Backlogs { tables, queue, of_groups: of_groups.collect() }
    }

    /// Partitions must come in the order of their numbers. `last` is the last offset.
    pub fn note(&mut self, partition: &Partition, last: Offset) {
        for (group, pids) in &mut self.of_groups {
            let consumer = Consumer { tables: self.tables, queue: self.queue, partition, group };
            let position = match consumer.position() {
                Position::Unread => consumer.start(),
                Position::Ordered(cursor) => cursor.committed,
                Position::Parallel(received) => received.upto,
            };
            if position < last {
                pids.push(partition.pid);
            }
        }
    }

    pub fn heal(self) {
        let heal = |(group, pids)| heal_group(self.tables, self.queue.qid, &group, pids, None);
        let lost: i64 = self.of_groups.into_iter().map(heal).sum();
        if lost > 0 {
            HintCheck::read().write(lost);
        }
    }
}

/// Returns the number of hints that it has written. It takes no lock that a pop could wait for. Instead, a hint counts
/// as lost only if the same message was due before and after a search that found none.
fn heal_group(
    tables: &Tables,
    qid: QueueNo,
    group: &Subscription,
    mut pids: Vec<PartitionNo>,
    caller: Option<TenantId>,
) -> i64 {
    let Some((tenant, queue)) = queue::name_of(tables, qid) else { return 0 };
    let keep_unhinted = |pids: &mut _| delivery_hint::keep_unhinted(tables, group.gid, clock::now() + GRACE, pids);
    keep_unhinted(&mut pids);
    let due = |pid| due_message(tables, tenant, group.gid, pid);
    let suspects: Vec<_> = pids.iter().filter_map(|&pid| Some((pid, due(pid)?))).collect();
    pids = suspects.iter().map(|&(pid, _)| pid).collect();
    keep_unhinted(&mut pids);
    pids.retain(|&pid| due(pid).is_some_and(|again| suspects.contains(&(pid, again))));
    keep_unhinted(&mut pids);
    if pids.is_empty() {
        return 0;
    }
    for &pid in &pids {
        delivery_hints::add(tables, group, pid, clock::now());
    }
    transaction::wake_consumers(qid);
    let whose = match caller {
        Some(caller) if caller != tenant => "another tenant".to_owned(),
        _ => format!("group {:?} of queue {:?}", cut(&group.name, 64), cut(&queue, 64)),
    };
    report::warning!(
        "replaced a lost delivery hint in {} partition(s) for {whose}; pops find their messages again",
        pids.len()
    );
    pids.len() as i64
}

/// What a pop would get. It changes with every pop.
#[derive(PartialEq)]
struct DueMessage {
    next: Option<Offset>,
    rolled_back: Option<Offset>,
    again: Option<Again>,
}

/// The state that a redelivery changes.
#[derive(PartialEq)]
enum Again {
    Ordered { attempts: i32, hint_at: Option<Timestamp> },
    Parallel { first: Offset, due_at: Timestamp },
}

/// Returns `None` unless a pop that reached the partition would get a message, and no open transaction is using it.
fn due_message(tables: &Tables, tenant: TenantId, gid: GroupNo, pid: PartitionNo) -> Option<DueMessage> {
    let mut rows = ConsumerRows::find(tables, tenant, gid, pid).ok()??;
    // A paused group needs its hints, too: for its counts, and when it is resumed.
    rows.group.paused = false;
    let (consumer, now) = (rows.consumer(tables), clock::now());
    let outlook = consumer.outlook(now, Redeliveries::Due);
    let is_due = next_delivery::time_of(&consumer, &outlook, now).ok()?? <= now;
    let is_open = rows.group.registered && !outlook.is_in_use;
    if !is_due || !is_open || delivery_hints::partition_limit(&consumer).is_some() {
        return None;
    }
    let again = match consumer.position() {
        Position::Unread => None,
        Position::Ordered(cursor) => {
            Some(Again::Ordered { attempts: cursor.deliveries.attempts(), hint_at: cursor.hint_at })
        }
        Position::Parallel(_) => delivery::due(tables, gid, pid, now, 1)
            .deliveries
            .first()
            .map(|one| Again::Parallel { first: one.first, due_at: one.due_at }),
    };
    Some(DueMessage { next: outlook.next, rolled_back: outlook.rolled_back, again })
}
