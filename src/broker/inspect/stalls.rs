//! Finds the groups, schedules and flows in which work is open and due, but nothing ends. [`queen_core::jobs::stall`] has the rules.

use crate::broker::inspect::depth;
use crate::broker::inspect::received::{self, Span};
use crate::broker::outcomes::lookout::Lookouts;
use crate::broker::position::progress::State;
use crate::broker::position::{Consumer, busy_partitions};
use crate::error::Result;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::flows::watched_job::{self, Watched};
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::inspect::group_pace;
use crate::tables::outcomes::{job_value, outcome};
use crate::tables::position::delivery;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::{partition, segment};
use queen_core::jobs::stall::{Cause, OpenJob, STALL_TIME};

/// Number of partitions of a group, of resting jobs in each, and of members of a flow that are looked at.
const MAX_SEARCHED: usize = 200;

/// Housekeeping watches a group from this many microseconds on.
const SUSPECT_TIME: i64 = STALL_TIME / 6;

pub struct Stall {
    pub queue: String,
    pub group: Option<String>,
    pub cause: Cause,
    pub since: i64,
}

/// Returns why the messages of a span may be stalled, and since when.
fn sign(span: &Span, stored_at: i64) -> Option<(Cause, i64)> {
    let delivery::Delivery { due_at, deferrals, failures, .. } = span.delivery;
    OpenJob { stored_at, running_since: span.running_since(), due_at, deferrals, failures }.sign(clock::now())
}

fn is_long_ago(time: i64) -> bool {
    clock::now() - time > STALL_TIME
}

fn makes_progress(consumer: &Consumer<'_>, offset: i64) -> bool {
    job_value::last_progress_at(consumer.tables, consumer.ids(), offset).is_some_and(|at| !is_long_ago(at))
}

/// Returns the oldest sign among a group's jobs, unless one of them makes progress.
fn oldest_sign(tables: &Tables, queue: &Queue, group: &Subscription) -> Option<(Cause, i64)> {
    let (now, mut signs) = (clock::now(), Vec::new());
    let pids = (!group.paused).then(|| busy_partitions(tables, group))?;
    for partition in pids.into_iter().take(MAX_SEARCHED).filter_map(|pid| partition::by_pid(tables, pid)) {
        let consumer = Consumer { tables, queue, partition: &partition, group };
        let stored = || {
            let mut room = 0..MAX_SEARCHED;
            delivery::leased_and_next(tables, consumer.ids(), i64::MIN, |_| room.next().is_some())
        };
        for span in
            received::spans(&consumer, consumer.progress_with(now, stored)).iter().filter(|span| span.has_started())
        {
            let delivery::Delivery { first, last, .. } = span.delivery;
            if (first..=last).take(MAX_SEARCHED).any(|offset| makes_progress(&consumer, offset)) {
                return None;
            }
            let old =
                segment::at_or_before(tables, partition.pid, first).filter(|head| now - head.created_at > SUSPECT_TIME);
            signs.extend(old.and_then(|head| sign(span, head.created_at)));
        }
    }
    signs
        .into_iter()
        .filter(|&(cause, since)| cause != Cause::Running || now - since > SUSPECT_TIME)
        .min_by_key(|&(_, since)| since)
}

pub fn of_group(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<Option<Stall>> {
    let Some((cause, since)) = oldest_sign(tables, queue, group) else { return Ok(None) };
    let since = match group_pace::find(group.gid) {
        Some(pace) => pace.quiet_since(since, depth::of_group(tables, queue, group)?.settled),
        None => Some(since),
    };
    Ok(since.filter(|&since| is_long_ago(since)).map(|since| Stall {
        queue: queue.name.clone(),
        group: Some(group.name.clone()),
        cause,
        since,
    }))
}

/// Notes how far the groups are that may be stalled.
pub fn record_paces() {
    group_pace::remove_old();
    let (tables, mut from) = (Tables::default(), 0);
    while let Some(qid) = queue::next_qid(&tables, from) {
        from = qid + 1;
        let Ok(Some(queue)) = queue::by_qid(&tables, qid) else { continue };
        for group in subscription::of_queue(&tables, qid) {
            if oldest_sign(&tables, &queue, &group).is_some()
                && let Ok(depth) = depth::of_group(&tables, &queue, &group)
            {
                group_pace::record(group.gid, depth.settled);
            }
        }
        interrupts::check();
    }
}

/// Returns since when a dead letter keeps the group from a message that was stored at this time.
fn blocked_since(reader: &Consumer<'_>, stored_at: i64) -> Option<i64> {
    let cursor = reader.blocked_cursor()?;
    let death = outcome::find(reader.tables, cursor.gid, cursor.pid, cursor.committed);
    death.and_then(|ending| ending.at).max(Some(stored_at))
}

/// A job that waits in a backlog is not stalled: its group is behind.
pub fn of_job(queues: &mut Lookouts<'_>, job: &Watched) -> Option<Stall> {
    let stall =
        |group, (cause, since)| is_long_ago(since).then(|| Stall { queue: job.queue.clone(), group, cause, since });
    queues.visit(job, |_, place, readers| {
        if !readers.iter().any(|reader| reader.group.paused || reader.progress_with(clock::now(), Vec::new).is_read) {
            return stall(job.group.clone(), (Cause::Unread, place.stored_at));
        }
        readers.iter().filter(|reader| !reader.group.paused).find_map(|reader| {
            let sign = match reader.delivery_state_of(place.offset) {
                State::Unsettled(delivery) => sign(&Span::of(reader, delivery, clock::now()), place.stored_at)?,
                State::Unreceived => (Cause::Blocked, blocked_since(reader, place.stored_at)?),
                State::Settled => return None,
            };
            stall(Some(reader.group.name.clone()), sign).filter(|_| !makes_progress(reader, place.offset))
        })
    })
}

/// Returns a stalled member with its id.
pub fn of_flow(tables: &Tables, flow_id: u128) -> Option<(u128, Stall)> {
    let (members, mut queues) =
        (watched_job::of_watcher(tables, flow_id, 0..=u128::MAX, MAX_SEARCHED), Lookouts::new(tables));
    members.iter().find_map(|(_, job)| Some((job.message_id, of_job(&mut queues, job)?)))
}
