//! Moves consumer groups to another position in a queue.

use crate::broker::groups::subscribe;
use crate::broker::outcomes::watch;
use crate::broker::position::parallel::exclude_pops;
use crate::broker::position::progress::StoredRange;
use crate::broker::position::{Consumer, Position};
use crate::broker::storage::delivery_hints;
use crate::broker::storage::partitions::each_partition;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::timestamp::iso;
use crate::settings;
use crate::tables::delivery::Delivery;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, NewSubscription, Start, Subscription};
use crate::tables::{dlq_event, outcome, overlap};
use queen_core::jobs::outcome::Outcome;

/// Number of partitions that one query reads.
const PAGE: usize = 256;

#[derive(Clone, Copy)]
pub enum Target {
    End,
    Time(i64),
}

/// Moves a consumer group to another position in all partitions of the queue, or in one if the argument `only` is set.
/// In each affected partition, ends the group's leases, and resets its counts of delivery attempts and failures.
/// Creates the group if it does not exist. To avoid deadlocks, locks the group's cursors in the order of the
/// partitions' primary keys, but leaves partitions that consumers process in parallel until last.
///
/// Returns the number of partitions in which the group was moved.
pub fn seek(tables: &Tables, queue: &Queue, group_name: &str, only: Option<&Partition>, target: Target) -> Result<i64> {
    let actor = settings::actor()?;
    watch::before_seek(queue, group_name);
    let start = match target {
        Target::End => Start::New,
        Target::Time(i64::MIN) => Start::All,
        Target::Time(time) => Start::At(time),
    };
    let new = NewSubscription { registered: only.is_none(), start, conflation: false };
    let group = subscribe::for_seek(tables, queue, group_name, new);
    let pids = only.map_or_else(|| committed_partitions(tables, queue, &group), |partition| vec![partition.pid]);
    move_to(tables, queue, &group, &pids, target, (Outcome::Skipped, &actor));
    let moved = pids.len() as i64;
    let to = match target {
        Target::End => "end".to_owned(),
        Target::Time(time) => time_text(time),
    };
    let partition = only.map(|partition| partition.name.as_str());
    let detail =
        serde_json::json!({"consumerGroup": group_name, "to": to, "partition": partition, "partitions": moved});
    dlq_event::note("group_repositioned", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
    Ok(moved)
}

/// Moves a group. `ending` is the outcome of the unsettled messages that it passes, and who has decided that.
pub fn move_to(
    tables: &Tables,
    queue: &Queue,
    group: &Subscription,
    pids: &[i64],
    target: Target,
    ending: (Outcome, &str),
) {
    delivery_hints::move_group(tables, group, pids, |pid, removed| {
        if matches!(target, Target::End) {
            wait_if_ahead(tables, queue, group, pid);
        }
        let stored = StoredRange::read(tables, pid);
        let upto = committed_after(tables, pid, target, &stored);
        if stored.first <= stored.last
            && let Some(partition) = &partition::by_pid(tables, pid)
        {
            note_outcomes(&Consumer { tables, queue, partition, group }, removed, stored.first, upto, ending);
        }
        upto
    });
}

/// Records how the unsettled messages in `first..=upto` end, and forgets how later ones have ended.
fn note_outcomes(
    consumer: &Consumer<'_>,
    removed: &[Delivery],
    first: i64,
    upto: i64,
    (ending, actor): (Outcome, &str),
) {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    outcome::forget_after(tables, gid, pid, upto);
    let progress = consumer.progress(clock::now());
    let unreceived = if matches!(consumer.position(), Position::Unread) { first } else { progress.upto + 1 };
    let received = progress.unsettled.iter().chain(removed).map(|delivery| (delivery.first, delivery.last));
    for (from, to) in received.chain([(unreceived, upto)]).map(|(from, to)| (from.max(first), to.min(upto))) {
        if from <= to {
            outcome::record(tables, gid, pid, from, to, ending, Some(actor));
        }
    }
}

/// A cancel can move a group past an open append. A seek to the end must not move it back, so it waits for that append.
fn wait_if_ahead(tables: &Tables, queue: &Queue, group: &Subscription, pid: i64) {
    while let Some((base, open)) = overlap::first_open(tables, pid)
        && let Some(partition) = &partition::by_pid(tables, pid)
        && (Consumer { tables, queue, partition, group }).received_upto() >= base
    {
        open.wait();
    }
}

/// Returns the sorted primary keys of the queue's partitions whose creation has committed. For each partition that an
/// open transaction is creating, adds a delivery hint, which tells the group's pops to look for messages in it.
fn committed_partitions(tables: &Tables, queue: &Queue, group: &Subscription) -> Vec<i64> {
    let (mut pids, mut after) = (Vec::new(), 0);
    loop {
        let page = partition::after_with_uncommitted(tables, queue.qid, after, PAGE);
        let Some((last, _)) = page.last() else { return pids };
        after = last.pid;
        for (partition, uncommitted) in &page {
            if !uncommitted {
                pids.push(partition.pid);
            } else {
                delivery_hints::add(tables, group, partition.pid, clock::now());
            }
        }
    }
}

/// The predicted effect of a [`seek`].
#[derive(Default)]
pub struct Effect {
    /// Number of partitions in which [`seek`] would change which messages the group gets.
    pub partitions: i64,
    /// Number of messages that the group is done with, but would get again after [`seek`].
    pub again: i64,
    /// Number of messages that the group still has to process, but would skip after [`seek`].
    pub skipped: i64,
}

/// Returns what a call of [`seek`] with the same arguments would do.
pub fn preview(
    tables: &Tables,
    queue: &Queue,
    group_name: &str,
    only: Option<&Partition>,
    target: Target,
) -> Result<Effect> {
    let group = subscription::find(tables, queue.qid, group_name);
    let mut effect = Effect::default();
    let mut add = |partition: &Partition, stored: &StoredRange| {
        let upto = committed_after(tables, partition.pid, target, stored);
        let mut ahead = stored.last - upto;
        let unsettled = match &group {
            Some(group) => {
                let consumer = Consumer { tables, queue, partition, group };
                let (progress, foreign) = (consumer.progress(clock::now()), consumer.foreign_replays());
                ahead -= foreign.count(upto + 1..=stored.last);
                let received = progress.unsettled.iter().map(|delivery| (delivery.first, delivery.last));
                received
                    .chain([(progress.upto + 1, stored.last)])
                    .flat_map(|(first, last)| foreign.cut_out(first, last))
                    .collect()
            }
            None => vec![(stored.first, stored.last)],
        };
        let count = |from: i64, to: i64| {
            unsettled.iter().map(|&(first, last)| (last.min(to) - first.max(from) + 1).max(0)).sum::<i64>()
        };
        let (again, skipped) = (ahead - count(upto + 1, stored.last), count(stored.first, upto));
        effect.partitions += i64::from(again + skipped > 0);
        effect.again += again;
        effect.skipped += skipped;
        Ok(())
    };
    match only {
        Some(partition) => add(partition, &StoredRange::read(tables, partition.pid))?,
        None => each_partition(tables, queue, |partition, stored| add(partition, stored))?,
    }
    Ok(effect)
}

/// Returns the offset after which the group continues to read if [`seek`] moves it to `target`.
fn committed_after(tables: &Tables, pid: i64, target: Target, stored: &StoredRange) -> i64 {
    match target {
        Target::End => overlap::settled_tail(tables, pid).offset,
        Target::Time(time) => overlap::offset_before(tables, pid, time).max(stored.first - 1),
    }
}

/// Calls [`set_start`] for the group in every queue of the tenant. Returns the number of queues to which the group is
/// subscribed.
pub fn set_start_in_all_queues(tables: &Tables, tenant: u128, group_name: &str, start_at: i64) -> Result<i64> {
    let mut changed = 0;
    for queue in queue::of_tenant(tables, tenant)? {
        // Skip queues to which the group is not subscribed, because changing the time from which the group gets
        // messages takes a lock for each queue.
        if subscription::find(tables, queue.qid, group_name).is_some() {
            changed += i64::from(set_start(tables, &queue, group_name, start_at));
        }
    }
    Ok(changed)
}

/// Sets a group's start position in a queue, which applies to the partitions that the group has not read yet.
fn set_start(tables: &Tables, queue: &Queue, group_name: &str, start_at: i64) -> bool {
    subscription::lock_group(queue.qid, group_name);
    let Some(group) = subscription::find(tables, queue.qid, group_name) else { return false };
    exclude_pops(group.gid);
    if !subscription::set_start(tables, group.gid, start_at) {
        return false;
    }
    if start_at < group.start_at {
        outcome::note_former_start(tables, group.gid, group.start_at.min(clock::now()));
    }
    delivery_hints::sweep(tables, &group);
    let detail = serde_json::json!({"consumerGroup": group_name, "startAt": time_text(start_at)});
    dlq_event::note("subscription_changed", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
    true
}

fn time_text(time: i64) -> String {
    match time {
        i64::MIN => "-infinity".to_owned(),
        i64::MAX => "infinity".to_owned(),
        time => iso(time),
    }
}
