//! Where a group with the mode `new` starts. **It gets each message that commits after it has first asked for the queue,**
//! by a pop, a wait, or a pop of the queue's namespace or task.
//!
//! The group stores a time, but a message is dated before it commits. So the subscriber writes its row and then looks for
//! open appends, and an append writes its messages and then looks for groups. Whichever sees the other stores an offset.

use crate::broker::storage::delivery_hints;
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::invalidation::list_changed;
use crate::pg::rows::table::Tables;
use crate::tables::groups::first_poll::{self, Poll, QueueFilter};
use crate::tables::groups::first_wait::{self, Since};
use crate::tables::groups::start_offset;
use crate::tables::groups::subscription::{self, QUEUE_MODE, Start, Subscription};
use crate::tables::housekeeping::maintenance_progress;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::overlap::{self, End};
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::stored_time;
use queen_core::defaults::Preset;
use queen_core::types::{Micros, Offset, PartitionNo, TenantId, Timestamp};

/// Where a pop wants its group to start, if it creates that.
#[derive(Clone, Copy)]
pub struct Wish {
    pub start: Start,
    pub source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Argument,
    /// `queen.default_subscription_mode`.
    Setting,
    /// The built-in default of the sidecar.
    Sidecar,
}

impl Wish {
    /// The sidecar leaves the start to the queue's preset, unless somebody has chosen one.
    pub fn in_queue(self, queue: &Queue) -> Start {
        let gets_all = self.source == Source::Sidecar && queue.setup.preset == Preset::Recommended;
        if gets_all { Start::All } else { self.start }
    }
}

/// Records that a consumer asks for a queue in which its group does not exist. A transaction that cannot write records
/// nothing.
pub fn note_wait(tables: &Tables, tenant: TenantId, queue_name: &str, group: &str, at: Timestamp) {
    if group == QUEUE_MODE || !transaction::may_write() {
        return;
    }
    first_wait::note(tables, tenant, queue_name, group, at, || {
        let Ok(Some(queue)) = queue::find(tables, tenant, queue_name) else {
            return Since { at, precedes_queue: true };
        };
        // Without a group, only the time can include open appends.
        let open_since = |Partition { pid, .. }| {
            let End { open_from, settled, .. } = overlap::end(tables, pid);
            open_from.and_then(|_| overlap::time_after(tables, pid, settled.offset))
        };
        let at = Survey::with_uncommitted(tables, queue.qid).active().filter_map(open_since).fold(at, Timestamp::min);
        Since { at, precedes_queue: false }
    });
}

/// Records the group's first pop with a filter, after the caller has subscribed it to the matching queues.
pub fn note_poll(tables: &Tables, tenant: TenantId, group: &str, poll: &Poll) {
    first_poll::insert(tables, tenant, group, poll);
    transaction::require_durable();
}

/// If this is the group's first pop with the filter, returns what [`note_poll`] must record.
pub fn begin_poll(tables: &Tables, tenant: TenantId, group: &str, filter: &QueueFilter, at: Timestamp) -> Option<Poll> {
    let is_known = || first_poll::of_group(tables, tenant, group).iter().any(|poll| poll.filter == *filter);
    (transaction::may_write() && !is_known()).then(|| {
        let newest = queue::newest(tables);
        let newest_qid = queue::first_uncommitted(tables, tenant).map_or(newest, |first| newest.min(first.previous()));
        Poll { filter: filter.clone(), at, newest_qid }
    })
}

/// Returns from which time on the queue's messages are for a group that it lacks. `Timestamp::MIN` stands for all of them.
pub fn asked_since(tables: &Tables, queue: &Queue, group: &str) -> Option<Timestamp> {
    requests(tables, queue, group).map(|since| if since.precedes_queue { Timestamp::MIN } else { since.at }).min()
}

fn requests(tables: &Tables, queue: &Queue, group: &str) -> impl Iterator<Item = Since> {
    let mut polls = first_poll::of_group(tables, queue.tenant, group);
    polls.retain(|poll| poll.filter.matches(queue) && !first_poll::was_dropped(tables, queue.tenant, group, queue.qid));
    let polled = polls.into_iter().map(|poll| Since { at: poll.at, precedes_queue: queue.qid > poll.newest_qid });
    polled.chain(first_wait::find(tables, queue.tenant, &queue.name, group))
}

/// Returns the time at which a new group starts, if it has asked for the queue before.
pub(super) fn earlier_start(tables: &Tables, queue: &Queue, group: &str) -> Option<Timestamp> {
    let now = clock::now();
    let time = |Since { at, precedes_queue }| match precedes_queue {
        // A group reads a partition whole that is younger than its start.
        true => {
            partition::all(tables, queue.qid).map(|partition| partition.created_at.previous()).fold(at, Timestamp::min)
        }
        // The clock was set back, and housekeeping has not moved this time yet.
        false if stored_time::is_ahead(at, now) => {
            let step = maintenance_progress::last_clock().0.map_or(Micros::ZERO, |last| clock::lead() - last);
            (at + step).min(now - clock::MIN_STEP)
        }
        false => at,
    };
    requests(tables, queue, group).map(time).min()
}

/// Leads a group that was just created to the appends that are open or newer than its start. Returns the partitions whose committed
/// messages are dated ahead of the clock, each with its last offset. The caller moves the group there, or leads it there.
pub(super) fn include_open_appends(tables: &Tables, group: &Subscription) -> Vec<(PartitionNo, Offset)> {
    let mut dated_ahead = Vec::new();
    let mut survey = Survey::with_uncommitted(tables, group.qid);
    survey.also_visit_written_since(group.start_at);
    for Partition { pid, created_at, .. } in survey.active() {
        let End { tail, settled, open_from } = overlap::end(tables, pid);
        if open_from.is_some() {
            start_offset::lower_to(tables, group.gid, pid, settled.offset);
        }
        if settled.written_at > Some(group.start_at) && settled.written_at > Some(clock::now()) {
            dated_ahead.push((pid, settled.offset));
        } else if open_from.is_some()
            || tail.written_at.is_some_and(|at| at >= group.start_at || created_at > group.start_at)
        {
            delivery_hints::add(tables, group, pid, clock::now());
        }
    }
    dated_ahead
}

/// Makes a group whose subscription was deleted in this queue start anew there. With its last one, it starts anew everywhere,
/// unless it reads a namespace or task to which this queue does not belong.
pub(super) fn forget_queue(tables: &Tables, queue: &Queue, group: &str) -> Result<()> {
    let polls = first_poll::of_group(tables, queue.tenant, group);
    if polls.is_empty() {
        return Ok(());
    }
    let mut queues = queue::of_tenant(tables, queue.tenant)?.into_iter().rev();
    let reads_others = polls.iter().any(|poll| !poll.filter.matches(queue));
    match reads_others || queues.any(|other| subscription::find(tables, other.qid, group).is_some()) {
        true => first_poll::note_drop(tables, queue.tenant, group, queue.qid),
        false => forget_polls(tables, queue.tenant, group),
    }
    Ok(())
}

pub(super) fn forget_polls(tables: &Tables, tenant: TenantId, group: &str) {
    first_poll::remove(tables, tenant, group);
    // A backend that has cached its queues would not record its next pop.
    list_changed();
}
