//! The only module that creates consumer groups.

use crate::broker::groups::{activity, start};
use crate::broker::position;
use crate::broker::storage::delivery_hints::{self, sweeps};
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::calls::worker::Worker;
use crate::pg::commit::transaction;
use crate::pg::process::{clock, database, report};
use crate::pg::rows::table::Tables;
use crate::tables::common::new_name;
use crate::tables::groups::first_wait;
use crate::tables::groups::subscription::{self, NewSubscription, QUEUE_MODE, Start, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::overlap;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment;
use queen_core::names;
use queen_core::types::{PartitionNo, Timestamp};

/// Maximum number of partitions that a pop reads to report how many messages a new group skips.
const MAX_COUNTED_PARTITIONS: usize = 1000;
/// Maximum number of groups that an error names.
const MAX_NAMED_GROUPS: usize = 5;

/// A group that reads all messages of all partitions.
const FROM_OLDEST: NewSubscription = NewSubscription { registered: true, start: Start::All, conflation: false };

/// Returns the group of a pop, after creating or registering it as `new` asks. `named` is the partition that the pop
/// names, if it exists. Never waits: returns `None` if the group must change, but another transaction has locked it.
pub fn for_pop(
    tables: &Tables,
    queue: &Queue,
    name: &str,
    new: NewSubscription,
    named: Option<&Partition>,
) -> Option<Subscription> {
    let fits = |group: &Subscription| group.registered || !new.registered;
    let find = || subscription::find(tables, queue.qid, name);
    if let Some(group) = find().filter(fits) {
        return Some(group);
    }
    if new == FROM_OLDEST
        && run_worker(queue, name)
        && let Some(group) = find().filter(fits)
    {
        // The worker has no client.
        new_name::of_group(name);
        return Some(group);
    }
    if !subscription::try_lock_group(queue.qid, name) {
        return None;
    }
    Some(match find() {
        Some(group) if fits(&group) => group,
        Some(mut group) => {
            // A group that has popped messages in parallel, or may have blocked keys, cannot begin to skip older ones.
            let conflation =
                new.conflation && !group.may_have_blocked_keys() && !position::parallel::has_begun(tables, group.gid);
            subscription::register(tables, &mut group, conflation);
            for pid in position::parallel::partitions(tables, group.gid) {
                if let Some(partition) = &partition::by_pid(tables, pid) {
                    delivery_hints::add_for_deliveries(&position::Consumer { tables, queue, partition, group: &group });
                }
            }
            sweeps::sweep(tables, &group);
            transaction::wake_consumers(queue.qid);
            group
        }
        None if new.start.is_new() => create_at_end(tables, queue, name, new, named),
        None => create_in_past(tables, queue, name, new),
    })
}

/// Creates the group of a worker as its first pop would.
pub fn for_worker(tables: &Tables, queue: &Queue, name: &str) {
    for_pop(tables, queue, name, FROM_OLDEST, None);
}

/// Returns a group whose options the caller changes, and locks it. Creates a missing one with this start.
pub fn for_options(tables: &Tables, queue: &Queue, name: &str, start: Start) -> Subscription {
    subscription::lock_group(queue.qid, name);
    let new = NewSubscription { start: if name == QUEUE_MODE { Start::All } else { start }, ..FROM_OLDEST };
    subscription::find(tables, queue.qid, name).unwrap_or_else(|| match new.start.is_new() {
        true => create_at_end(tables, queue, name, new, None),
        false => create_in_past(tables, queue, name, new),
    })
}

/// Creates a missing group for a subscriber or a worker that has chosen to skip the stored messages, and so needs no notice of them.
pub fn for_start_now(tables: &Tables, queue: &Queue, name: &str) {
    if name != QUEUE_MODE && find_or_lock(tables, queue, name).is_none() {
        let start = start::earlier_start(tables, queue, name).map_or(Start::New, Start::NewSince);
        create(tables, queue, name, NewSubscription { start, ..FROM_OLDEST });
    }
}

/// Returns the group that a seek moves. The caller sets the cursors of a new group, and writes its delivery hints.
pub fn for_seek(tables: &Tables, queue: &Queue, name: &str, new: NewSubscription) -> Subscription {
    let group = find_or_lock(tables, queue, name).unwrap_or_else(|| create(tables, queue, name, new));
    activity::note_use(tables, queue, group.gid);
    group
}

/// Returns the group for which a message is cancelled. Creates the default group in a queue without groups, so that a
/// message can be cancelled before the first consumer starts.
///
/// # Errors
/// Returns `InvalidArgument` for the default group if only named groups read the queue. Nobody would read the new
/// group, and retention and unique keys would wait for it for ever.
pub fn for_cancel(tables: &Tables, queue: &Queue, name: &str) -> Result<Option<Subscription>> {
    if name != QUEUE_MODE {
        return Ok(subscription::find(tables, queue.qid, name));
    }
    if let Some(group) = find_or_lock(tables, queue, name) {
        return Ok(Some(group));
    }
    let groups = subscription::of_queue(tables, queue.qid);
    if groups.is_empty() {
        return Ok(Some(create_in_past(tables, queue, name, FROM_OLDEST)));
    }
    Err(group_is_needed(queue, &groups))
}

/// Returns the error for a call that names no group, although only the named `groups` read the queue.
pub fn group_is_needed(queue: &Queue, groups: &[Subscription]) -> Error {
    let quoted = |group: &Subscription| format!("\"{}\"", names::cut(&group.name, 64));
    let listed = groups.iter().take(MAX_NAMED_GROUPS).map(quoted).collect::<Vec<_>>().join(", ");
    let more = if groups.len() > MAX_NAMED_GROUPS { " and others" } else { "" };
    let message = format!("only named consumer groups read queue \"{}\": {listed}{more}", names::cut(&queue.name, 64));
    error(ErrorKind::InvalidArgument, message).with_hint("Pass the group's name as consumer_group.")
}

/// Returns the group, or locks its name if it does not exist.
pub fn find_or_lock(tables: &Tables, queue: &Queue, name: &str) -> Option<Subscription> {
    subscription::find(tables, queue.qid, name).or_else(|| {
        subscription::lock_group(queue.qid, name);
        subscription::find(tables, queue.qid, name)
    })
}

/// Lets a background worker subscribe the group, because the group's other consumers would get no messages until the
/// client's transaction commits. The worker does nothing if the queue is uncommitted. Returns `false` if no worker is
/// available, or outside a `BEGIN` block, where the commit usually follows soon.
fn run_worker(queue: &Queue, name: &str) -> bool {
    transaction::is_block()
        && Worker::start("queen_subscriber", database::current(), &format!("{} {name}", queue.qid))
            .map(|worker| worker.wait())
            .is_some()
}

/// The work of that background worker. `group` is the queue's id, a space, and the group's name.
pub fn in_worker(group: &str) {
    let tables = Tables::default();
    let Some((qid, name)) = group.split_once(' ') else { return };
    if let Ok(Some(queue)) = qid.parse().map_or(Ok(None), |qid| queue::by_qid(&tables, qid)) {
        for_pop(&tables, &queue, name, FROM_OLDEST, None);
    }
}

/// Creates a group whose name the caller has locked.
fn create(tables: &Tables, queue: &Queue, name: &str, new: NewSubscription) -> Subscription {
    // The group's other pops find no messages until this transaction commits.
    transaction::wake_consumers(queue.qid);
    first_wait::remove(tables, queue.tenant, Some(&queue.name), Some(name));
    new_name::of_group(name);
    let group = subscription::create(tables, queue.qid, name, new);
    sweeps::review_after_change(tables, queue, &group);
    if group.starts_with_new {
        for (pid, end) in start::include_open_appends(tables, &group) {
            match new.start {
                // After the clock was set back, a group that starts now must skip these messages by their offset.
                Start::New => delivery_hints::move_group(tables, &group, &[pid], |_, _| end),
                _ => delivery_hints::add(tables, &group, pid, clock::now()),
            }
        }
    }
    group
}

/// Creates a group for which stored messages may be waiting.
fn create_in_past(tables: &Tables, queue: &Queue, name: &str, new: NewSubscription) -> Subscription {
    let group = create(tables, queue, name, new);
    sweeps::lead_to_unread(tables, queue, &group);
    group
}

/// Creates a group that skips the messages stored before now or before it first asked for the queue, and reports how many
/// these are.
fn create_at_end(
    tables: &Tables,
    queue: &Queue,
    name: &str,
    new: NewSubscription,
    named: Option<&Partition>,
) -> Subscription {
    let asked_at = if let Start::NewSince(at) = new.start { Some(at) } else { None };
    let since = start::earlier_start(tables, queue, name).into_iter().chain(asked_at).min();
    let page = match new.registered {
        true => partition::after(tables, queue.qid, PartitionNo::NONE, MAX_COUNTED_PARTITIONS),
        false => named.into_iter().cloned().collect(),
    };
    let skipped_in = |partition: &Partition| match since {
        Some(at) if partition.created_at > at => 0,
        _ => {
            overlap::offset_before(tables, partition.pid, since.unwrap_or(Timestamp::MAX))
                - segment::trimmed(tables, partition.pid)
        }
    };
    let skipped: i64 = page.iter().map(skipped_in).sum();
    if skipped > 0 {
        report::notice!(
            "consumer group \"{}\" starts after {}{skipped} messages that queue \"{}\" already holds; to begin with them, \
             subscribe with subscription_mode => 'all', or now: SELECT queen.seek('{}', '{}', to_timestamp => '-infinity')",
            names::cut(name, 64),
            if page.len() == MAX_COUNTED_PARTITIONS { "at least " } else { "" },
            names::cut(&queue.name, 64),
            queue.name.replace('\'', "''"),
            name.replace('\'', "''"),
        );
    }
    create(tables, queue, name, NewSubscription { start: since.map_or(new.start, Start::NewSince), ..new })
}
