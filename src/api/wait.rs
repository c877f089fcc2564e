//! SQL procedures that wait until a consumer group may find a message in a queue, or in one of several queues.

use crate::api::arguments;
use crate::broker::consume::next_delivery;
use crate::broker::produce::timer;
use crate::error::{ErrorKind, Result, error};
use crate::pg::datum::Value;
use crate::pg::function_arguments::arguments;
use crate::pg::function_call::Call;
use crate::pg::procedure::{self, Commits};
use crate::pg::table::Tables;
use crate::pg::waiters::{MAX_SLEEP_MS, UNREGISTERED_SLEEP_MS, Waiter};
use crate::pg::{clock, schedule, transaction};
use crate::settings;
use crate::tables::{queue, subscription};
use pgrx::pg_sys::Datum;
use queen_core::names;

arguments! {
    pub struct WaitArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        timeout_ms: Option<i32>,
        _ready: Option<bool>,
    }
}

arguments! {
    pub struct WaitAnyArguments<'a> {
        queues: Vec<Option<&'a str>>,
        consumer_group: Option<&'a str>,
        timeout_ms: Option<i32>,
        _ready: Option<Vec<Option<&'a str>>>,
    }
}

pub fn wait(call: &Call, args: WaitArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.wait", "Call queen.wait as a statement of its own, outside a transaction block.")?;
    names::check_queue(args.queue)?;
    let ready = wait_for_any(vec![args.queue.to_owned()], args.consumer_group, args.timeout_ms)?;
    Ok(call.row(&[Value::Bool(!ready.is_empty())]))
}

pub fn wait_any(call: &Call, args: WaitAnyArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.wait_any",
        "Call queen.wait_any as a statement of its own, outside a transaction block.",
    )?;
    let mut queues = Vec::new();
    for queue in args.queues {
        let queue = queue.ok_or_else(|| error(ErrorKind::InvalidArgument, "queues must not contain NULL"))?;
        names::check_queue(queue)?;
        if !queues.iter().any(|known| known == queue) {
            queues.push(queue.to_owned());
        }
    }
    if queues.is_empty() {
        return Err(error(ErrorKind::InvalidArgument, "the argument \"queues\" must name at least one queue"));
    }
    let ready = wait_for_any(queues, args.consumer_group, args.timeout_ms)?;
    Ok(call.row(&[Value::texts(&ready)]))
}

/// Waits until the group may find a message in at least one of the queues, and returns the names of these queues.
/// Returns an empty list if the group finds no message before the timeout.
fn wait_for_any(queues: Vec<String>, group: Option<&str>, timeout_ms: Option<i32>) -> Result<Vec<String>> {
    // Copy the group's name, because the first commit of this procedure may free the memory of its arguments.
    let group = arguments::group(group)?.to_owned();
    let timeout = arguments::not_negative(timeout_ms, "timeout_ms", 30_000)?;
    let tenant = settings::tenant()?;
    let end = clock::now() + i64::from(timeout) * 1000;
    let ready = procedure::with_commits(|commits| until_ready(commits, tenant, &queues, &[], &group, end))?;
    Ok(ready.into_iter().map(|queue| queue.name).collect())
}

/// Sleeps until the consumer group may find a message in at least one of the queues, at most until the time `end`.
/// Returns the queues that may have a message. To save a lookup, the caller can pass the queues' numeric ids in
/// `known_qids`, even if the ids may be outdated.
pub(super) fn until_ready(
    commits: &Commits,
    tenant: u128,
    queues: &[String],
    known_qids: &[i64],
    group: &str,
    end: i64,
) -> Result<Vec<WatchedQueue>> {
    let mut next_timer = i64::MAX;
    // The numeric ids of the queues whose changes wake this backend.
    let mut registered = known_qids.to_vec();
    let mut waiter = Waiter::new(&registered, group);
    let mut woken_by_commit = false;
    let mut last_check: Vec<WatchedQueue> = Vec::new();
    loop {
        // Without background workers, sessions that wait in `queen.wait` append due scheduled messages to their queues.
        if schedule::has_launcher() && settings::background_worker() && !schedule::lacks_worker_slot() {
            next_timer = i64::MAX;
        } else if next_timer == i64::MAX || next_timer <= clock::now() {
            next_timer = fire_timers(commits, tenant);
        }
        let needs_pop_now = waiter.was_woken_by_consumer();
        waiter.arm();
        let existing = commits.with_snapshot(|| find_next(tenant, queues, group, end))?;
        let now = clock::now();
        let with_messages = existing.iter().filter(|queue| queue.at.is_some_and(|at| at <= now));
        let mut ready: Vec<_> = with_messages.map(|queue| WatchedQueue { needs_pop_now, ..queue.clone() }).collect();
        // If the group or its queue was dropped, let the consumer pop, which subscribes the group again. If the
        // consumer of a dropped group kept waiting, its pop would recreate the group only after the next push, and
        // could miss that message.
        for before in last_check.iter().filter(|before| before.has_group) {
            let is_dropped = !existing.iter().any(|queue| queue.name == before.name && queue.has_group);
            if is_dropped && !ready.iter().any(|queue| queue.name == before.name) {
                ready.push(WatchedQueue { needs_pop_now: true, ..before.clone() });
            }
        }
        if !ready.is_empty() && !woken_by_commit && !last_check.is_empty() {
            waiter.wake_another();
        }
        if !ready.is_empty() || now >= end {
            return Ok(ready);
        }
        last_check.clone_from(&existing);
        // If one of the awaited queues has just been created, register a new `Waiter`, so that pushes to that queue
        // also wake this backend.
        let qids: Vec<i64> = existing.iter().map(|queue| queue.qid).collect();
        if qids != registered {
            // Drop the old `Waiter` first, because a backend can have only one.
            drop(waiter);
            waiter = Waiter::new(&qids, group);
            registered = qids;
            // Check for messages again, because a message that was stored before the new `Waiter` existed has not
            // woken this backend.
            continue;
        }
        let until = existing.iter().filter_map(|queue| queue.at).fold(end.min(next_timer), i64::min);
        let mut sleep_ms = ((until - now + 999) / 1000).max(1);
        if existing.len() < queues.len() {
            // Sleep only briefly if a queue does not exist yet, because its creation does not wake this backend.
            sleep_ms = sleep_ms.min(UNREGISTERED_SLEEP_MS);
        }
        commits.commit();
        woken_by_commit = waiter.sleep(sleep_ms);
    }
}

/// Appends the tenant's due scheduled messages to their queues. Returns the time at which to check for due scheduled
/// messages again.
fn fire_timers(commits: &Commits, tenant: u128) -> i64 {
    if !transaction::may_clean_up() {
        return i64::MAX;
    }
    let next = commits.with_snapshot(|| timer::fire(Some(tenant)));
    commits.commit();
    clock::now() + (next.as_micros() as i64).min(MAX_SLEEP_MS * 1000)
}

/// An existing queue in which a waiting consumer may find messages.
#[derive(Clone)]
pub(super) struct WatchedQueue {
    name: String,
    pub qid: i64,
    /// The time from which the group may find a message in the queue, or `None` if queen knows no such time within the
    /// next [`MAX_SLEEP_MS`].
    at: Option<i64>,
    has_group: bool,
    /// Whether to pop without waiting for a full batch, because the queue has a backlog or the group was dropped.
    pub needs_pop_now: bool,
}

/// Returns, for each queue that exists, when the consumer group may find a message in this queue.
fn find_next(tenant: u128, queues: &[String], group: &str, end: i64) -> Result<Vec<WatchedQueue>> {
    let tables = Tables::default();
    let upto = (clock::now() + MAX_SLEEP_MS * 1000).min(end);
    let mut existing = Vec::new();
    for name in queues {
        if let Some(queue) = queue::find(&tables, tenant, name)? {
            let found = subscription::find(&tables, queue.qid, group).filter(|group| group.registered);
            let at = match &found {
                Some(group) => next_delivery::of_waiting_group(&tables, &queue, group, upto),
                None => next_delivery::of_new_waiting_group(&tables, &queue, group),
            };
            let has_group = found.is_some();
            existing.push(WatchedQueue { name: name.clone(), qid: queue.qid, at, has_group, needs_pop_now: false });
        }
    }
    Ok(existing)
}
