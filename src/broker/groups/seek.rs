//! Moves consumer groups to another position in a queue.

use crate::broker::groups::gaps::{self, moves};
use crate::broker::groups::subscribe;
use crate::broker::groups::target::{Target, after_hole, committed_after, visit_affected};
use crate::broker::outcomes::{kept, watch};
use crate::broker::position::blocked::ReplayState;
use crate::broker::position::parallel::exclude_pops;
use crate::broker::position::progress::StoredRange;
use crate::broker::position::{Consumer, Position, blocked};
use crate::broker::storage::delivery_hints;
use crate::broker::storage::delivery_hints::sweeps;
use crate::broker::storage::delivery_hints::to_visit::PartitionsToVisit;
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::timestamp::iso;
use crate::settings;
use crate::tables::dead_letters::dlq_event;
use crate::tables::dead_letters::substitute::Substitutes;
use crate::tables::groups::subscription::{self, NewSubscription, Start, Subscription};
use crate::tables::outcomes::outcome;
use crate::tables::position::delivery::Delivery;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::overlap;
use crate::tables::storage::partition::{self, Partition};
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{Offset, PartitionNo, TenantId, Timestamp};
use std::cell::Cell;

/// Whether a seek to a time may take unprocessed messages from an existing group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Skips {
    Refuse,
    Allow,
}

/// Moves a consumer group to another position in all partitions of the queue, or in one if the argument `only` is set.
/// In each affected partition, ends the group's leases, and resets its counts of delivery attempts and failures.
/// Creates the group if it does not exist. To avoid deadlocks, locks the group's cursors in the order of the
/// partitions' primary keys, but leaves partitions that consumers process in parallel until last.
///
/// Returns the number of partitions in which the group was moved.
pub fn seek(
    tables: &Tables,
    queue: &Queue,
    group_name: &str,
    only: Option<&Partition>,
    target: Target,
    skips: Skips,
) -> Result<i64> {
    let exists = subscription::find(tables, queue.qid, group_name).is_some();
    let must_not_skip = exists && skips == Skips::Refuse && matches!(target, Target::Time(_));
    // A group that the seek creates at the end has nothing to lose, repeat or lack.
    let effect = match target {
        Target::End if !exists => moves::Effect::default(),
        _ => moves::preview(tables, queue, group_name, only, target),
    };
    if must_not_skip && effect.loses_work() {
        return Err(effect.refusal(queue, group_name));
    }
    let actor = settings::actor()?;
    let skips_idle = only.is_none() && !sweeps::is_small(tables, queue.qid);
    if skips_idle {
        // The sweep of a group that is created or registered meanwhile must not be deleted below.
        if !subscription::find(tables, queue.qid, group_name).is_some_and(|group| group.registered) {
            subscription::lock_group(queue.qid, group_name);
        }
        subscription::lock_idle_cursors(queue.qid, group_name);
    }
    watch::before_seek(queue, group_name);
    let start = match target {
        Target::End => Start::New,
        Target::Time(Timestamp::MIN) => Start::All,
        Target::Time(time) => Start::At(time),
    };
    let new = NewSubscription { registered: only.is_none(), start, conflation: false };
    let group = subscribe::for_seek(tables, queue, group_name, new);
    let (pids, in_place) = match only {
        Some(partition) => (vec![partition.pid], 0),
        None if skips_idle => partitions_to_move(tables, queue, &group, target),
        None => (keep_committed(tables, &group, partition::all_with_uncommitted(tables, queue.qid)), 0),
    };
    // Nobody takes work from a group that only begins behind it, so that must not count against a job or its flow.
    let has_skipped = move_to(tables, queue, &group, &pids, target, (Outcome::Skipped, exists.then_some(&actor)));
    // The preview has taken no lock, so a push or a rewind may have committed since.
    if must_not_skip && has_skipped {
        return Err(effect.refusal(queue, group_name));
    }
    if skips_idle {
        // Each partition with messages has a hint of its own now.
        sweeps::take_all(tables, group.gid);
    }
    let moved = pids.len() as i64 + in_place;
    announce(queue, group_name, target, only, moved);
    gaps::tell(&effect.warnings);
    Ok(moved)
}

/// Tells the audit log and the waiting consumers that a group has moved.
pub fn announce(queue: &Queue, group_name: &str, target: Target, only: Option<&Partition>, partitions: i64) {
    let to = match target {
        Target::End => "end".to_owned(),
        Target::Time(time) => time_text(time),
    };
    let partition = only.map(|partition| partition.name.as_str());
    let detail =
        serde_json::json!({"consumerGroup": group_name, "to": to, "partition": partition, "partitions": partitions});
    dlq_event::note("group_repositioned", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
}

/// Moves a group. `ending` is the outcome of the unsettled messages that it passes, and who has decided that. Returns
/// whether there are any.
pub fn move_to(
    tables: &Tables,
    queue: &Queue,
    group: &Subscription,
    pids: &[PartitionNo],
    target: Target,
    ending: (Outcome, Option<&str>),
) -> bool {
    let behind = |pid| {
        if matches!(target, Target::End) {
            wait_if_ahead(tables, queue, group, pid);
        }
        let stored = StoredRange::read(tables, pid);
        let upto = committed_after(tables, pid, target, &stored);
        (stored, upto)
    };
    move_behind(tables, queue, group, pids, behind, ending)
}

/// Like [`move_to`]. `behind` gets a partition whose position is locked, and returns its messages and the offset to pass.
pub fn move_behind(
    tables: &Tables,
    queue: &Queue,
    group: &Subscription,
    pids: &[PartitionNo],
    behind: impl Fn(PartitionNo) -> (StoredRange, Offset),
    ending: (Outcome, Option<&str>),
) -> bool {
    let has_passed = Cell::new(false);
    delivery_hints::move_group(tables, group, pids, |pid, removed| {
        let (stored, upto) = behind(pid);
        if stored.first <= stored.last
            && let Some(partition) = &partition::by_pid(tables, pid)
        {
            let consumer = Consumer { tables, queue, partition, group };
            let ended = note_outcomes(&consumer, removed, stored.first, upto, ending);
            let mut own = ended.into_iter().flat_map(|(first, last)| consumer.foreign_replays().cut_out(first, last));
            let key = Substitutes { tables, group, pid };
            let position = key.may_exist().then(|| consumer.position());
            // In an ordered key, a passed place can be empty, or have a replay that now comes at its own offset.
            let loses_message = || match position {
                Some(Position::Ordered(_) | Position::Unread) => {
                    !moves::Move::forecast(&consumer, &stored, upto).change.skipped.is_empty()
                }
                Some(Position::Parallel(_)) | None => true,
            };
            let mut passes_message = || own.any(|(first, last)| after_hole(tables, pid, first) <= last);
            has_passed.set(has_passed.get() || (passes_message() && loses_message()));
            match position {
                Some(Position::Ordered(cursor)) => blocked::before_restart(key, &cursor, upto),
                Some(Position::Parallel(_)) => blocked::untake_after(key, upto),
                Some(Position::Unread) | None => {}
            }
        }
        upto
    });
    has_passed.get()
}

/// Records how the unsettled messages in `first..=upto` end, and forgets how later ones have ended. Returns the
/// recorded ranges.
fn note_outcomes(
    consumer: &Consumer<'_>,
    removed: &[Delivery],
    first: Offset,
    upto: Offset,
    (ending, actor): (Outcome, Option<&str>),
) -> Vec<(Offset, Offset)> {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    kept::before_rewind(consumer, upto);
    let progress = consumer.progress(clock::now());
    let unreceived = if matches!(consumer.position(), Position::Unread) { first } else { progress.upto + 1 };
    let ranges: Vec<_> = match &progress.ordered {
        Some(cursor) if cursor.is_held_up() => vec![(cursor.committed + 1, upto)],
        _ => {
            let received = progress.unsettled.iter().chain(removed).map(|delivery| (delivery.first, delivery.last));
            received.chain([(unreceived, upto)]).collect()
        }
    };
    // A taken replay shares the fate of its place, wherever its own offset lies.
    let key = consumer.substitutes();
    let from = ranges.iter().map(|&(from, _)| from).fold(upto + 1, Offset::min);
    let (mut settled, mut skipped) = (Vec::new(), Vec::new());
    let replays = key.of_replays(from..=Offset::MAX).into_iter().filter(|one| one.place <= upto);
    for (offset, state) in consumer.replay_states(replays.filter_map(|one| one.replay_at)) {
        match state {
            ReplayState::Settled | ReplayState::Superseded => settled.push(offset),
            ReplayState::Ahead if offset > upto => skipped.push(offset),
            ReplayState::Ahead | ReplayState::Current => {}
        }
    }
    // The message of a reserved place is dead already.
    settled.extend(key.of_places(from..=upto).iter().filter(|one| one.is_reservation()).map(|one| one.place));
    settled.sort_unstable();
    let (passed, ahead) = settled.split_at(settled.partition_point(|&offset| offset <= upto));
    outcome::forget_after(tables, gid, pid, upto, ahead);
    let mut recorded = Vec::new();
    let mut record = |from: Offset, to: Offset| {
        if from <= to {
            outcome::record(tables, gid, pid, from, to, ending, actor);
            recorded.push((from, to));
        }
    };
    for (from, to) in ranges.into_iter().map(|(from, to)| (from.max(first), to.min(upto))) {
        let mut next = from;
        for &offset in passed.iter().filter(|&offset| (from..=to).contains(offset)) {
            record(next, offset - 1);
            next = offset + 1;
        }
        record(next, to);
    }
    skipped.into_iter().for_each(|offset| record(offset, offset));
    recorded
}

/// A cancel can move a group past an open append. A seek to the end must not move it back, so it waits for that append.
fn wait_if_ahead(tables: &Tables, queue: &Queue, group: &Subscription, pid: PartitionNo) {
    while let Some((base, open)) = overlap::first_open(tables, pid)
        && let Some(partition) = &partition::by_pid(tables, pid)
        && (Consumer { tables, queue, partition, group }).received_upto() >= base
    {
        open.wait();
    }
}

/// Returns, sorted, the partitions in which a seek changes something, and the number of the others.
fn partitions_to_move(tables: &Tables, queue: &Queue, group: &Subscription, target: Target) -> (Vec<PartitionNo>, i64) {
    let mut survey = Survey::with_uncommitted(tables, queue.qid);
    // An open seek in a single partition has an uncommitted hint.
    survey.also_visit(PartitionsToVisit::of_group(tables, group.gid).listed);
    visit_affected(&mut survey, Some(group), target);
    // A partition that the group has never read gets a cursor, so that a later change of the start does not apply to it.
    let is_unread = |&pid: &PartitionNo| {
        partition::by_pid(tables, pid).is_some_and(|one| {
            matches!(Consumer { tables, queue, partition: &one, group }.position(), Position::Unread)
        })
    };
    let before_start = survey.idle_newest_first((group.start_at, PartitionNo::MAX)).map(|summary| summary.pid);
    let unread: Vec<PartitionNo> = before_start.filter(is_unread).collect();
    survey.also_visit(unread);
    (keep_committed(tables, group, survey.active()), survey.idle_totals().partitions)
}

/// Returns the ids of the partitions whose creation has committed. Leads the group's pops to the others.
fn keep_committed(
    tables: &Tables,
    group: &Subscription,
    partitions: impl Iterator<Item = Partition>,
) -> Vec<PartitionNo> {
    let (committed, open): (Vec<PartitionNo>, Vec<PartitionNo>) =
        partitions.map(|partition| partition.pid).partition(|&pid| partition::by_pid(tables, pid).is_some());
    open.into_iter().for_each(|pid| delivery_hints::add(tables, group, pid, clock::now()));
    committed
}

/// Calls [`set_start`] for the group in every queue of the tenant. Returns the number of queues to which the group is
/// subscribed.
pub fn set_start_in_all_queues(
    tables: &Tables,
    tenant: TenantId,
    group_name: &str,
    start_at: Timestamp,
) -> Result<i64> {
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
fn set_start(tables: &Tables, queue: &Queue, group_name: &str, start_at: Timestamp) -> bool {
    subscription::lock_group(queue.qid, group_name);
    let Some(group) = subscription::find(tables, queue.qid, group_name) else { return false };
    sweeps::wait_for_seeks(tables, &group);
    exclude_pops(group.gid);
    if !subscription::set_start(tables, group.gid, start_at) {
        return false;
    }
    if start_at < group.start_at {
        outcome::note_former_start(tables, group.gid, group.start_at.min(clock::now()));
    }
    if let Some(changed) = subscription::by_gid(tables, group.gid).filter(|_| start_at < group.start_at) {
        sweeps::lead_to_unread(tables, queue, &changed);
    }
    let detail = serde_json::json!({"consumerGroup": group_name, "startAt": time_text(start_at)});
    dlq_event::note("subscription_changed", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
    true
}

fn time_text(time: Timestamp) -> String {
    match time {
        Timestamp::MIN => "-infinity".to_owned(),
        Timestamp::MAX => "infinity".to_owned(),
        time => iso(time),
    }
}
