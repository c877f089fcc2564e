//! Counts the members of flows that have ended, and schedules a flow's last job when none is left.
//!
//! One transaction deletes a member's row and raises the flow's count, and one ends the flow and writes the timer. So a
//! crash neither loses nor repeats either. This work never waits for a row.

use super::watch::{Fate, Lookout};
use crate::error::Result;
use crate::pg::clock;
use crate::pg::subtransaction::attempt;
use crate::pg::table::Tables;
use crate::tables::flow::{self, Counting};
use crate::tables::timer::{self, NewTimer};
use crate::tables::watched_job::{self, Watched};
use crate::tables::{hold, queue};
use queen_core::jobs::flow::{pause_after, pause_between_rounds};
use queen_core::jobs::outcome::Outcome;
use queen_core::options::Interface;
use std::collections::HashMap;
use std::time::Duration;

/// Length of a turn, during which no timer fires, in microseconds.
const TURN: i64 = 25_000;
/// The most time that lengthens a pause. A turn takes longer only if the machine stands still.
const MAX_WASTED: i64 = 500_000;
/// Number of members that a flow's turn looks at, at most.
const MAX_MEMBERS: usize = 2000;
/// And at least, however slow the machine is.
const MIN_MEMBERS: usize = 50;
/// Time until the next attempt if other transactions have locked all due flows.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// Time until the next attempt after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Counts due flows for one turn, in the caller's transaction. Returns when to call again, or `None` without flows.
pub fn take_turn(tenant: Option<u128>) -> Option<Duration> {
    let until_next =
        || Some(Duration::from_micros(flow::next_check(tenant)?.saturating_sub(clock::now()).max(0) as u64));
    let wait = until_next()?;
    if !wait.is_zero() {
        return Some(wait);
    }
    if hold::begin_work().is_err() {
        return Some(hold::RETRY_INTERVAL);
    }
    match attempt(|| count_due(tenant)) {
        Ok(pause) => until_next().map(|wait| wait.max(pause)),
        Err(failure) => {
            pgrx::warning!("the members of flows could not be counted: {}", failure.into_message());
            Some(RETRY_INTERVAL)
        }
    }
}

/// Returns the least pause before the next turn.
fn count_due(tenant: Option<u128>) -> Result<Duration> {
    let (tables, began, mut in_vain) = (Tables::default(), clock::steady(), None);
    let (mut since, due_by) = (began, clock::now());
    while since < began + TURN
        && let Some(mut flow) = flow::lock_due(tenant, due_by)
    {
        let before = flow.counts.total();
        let looked_at = count_members(&tables, &mut flow, since + TURN);
        let (ended, now) = (flow.counts.total() - before, clock::now());
        if ended > 0 {
            flow.changed_at = now;
        }
        let took = clock::steady() - since;
        let wasted = took.min(MAX_WASTED) * (looked_at - ended) / looked_at.max(1);
        let rest = if flow.next_member == 0 { pause_between_rounds(now - flow.changed_at) } else { 0 };
        flow::write_counts(&flow, now + pause_after(wasted).max(rest));
        if flow.is_sealed && looked_at == ended && flow.next_member == 0 {
            end_if_empty(&tables, &flow);
        }
        (in_vain, since) = (Some(in_vain.unwrap_or(0) + wasted), since + took);
    }
    Ok(in_vain.map_or(BUSY_INTERVAL, |time| Duration::from_micros(pause_after(time).max(0) as u64)))
}

/// Goes on through the flow's members, and counts those that have ended. Returns how many it has looked at.
fn count_members(tables: &Tables, flow: &mut Counting, until: i64) -> i64 {
    // The members are read first, so that their queues and groups are at least as new.
    let members = watched_job::of_watcher(tables, flow.flow_id, flow.next_member..=u128::MAX, MAX_MEMBERS);
    flow.next_member = members.get(MAX_MEMBERS - 1).map_or(0, |(_, last)| last.message_id + 1);
    let mut count = |tid, outcome| {
        // Whoever deletes the evidence of an outcome changes the row, so a stale verdict is not counted.
        if watched_job::delete(tables, tid) {
            flow.counts.add(outcome);
        }
    };
    let (mut queues, mut missing, mut looked_at) = (Queues::new(tables), Vec::new(), 0);
    for same in members.chunk_by(|(_, a), (_, b)| a.message_id == b.message_id) {
        let (_, job) = &same[0];
        if looked_at >= MIN_MEMBERS && clock::steady() > until {
            flow.next_member = job.message_id;
            break;
        }
        looked_at += same.len();
        let fate = queues.fate(job);
        for (tid, job) in same {
            match job.outcome.map(Fate::Ended).or(fate) {
                Some(Fate::Ended(outcome)) => count(*tid, outcome),
                Some(Fate::Waiting | Fate::Running) => {}
                None => missing.push((*tid, job)),
            }
        }
    }
    if !missing.is_empty() {
        let later = flow::not_stored_yet(missing.iter().map(|(_, job)| job.message_id));
        // A timer may have fired, and created its queue, since the first look.
        let mut queues = Queues::new(tables);
        for (tid, job) in missing {
            if !later.contains(&job.message_id) && queues.fate(job).is_none() {
                count(tid, if job.is_duplicate { Outcome::Settled } else { Outcome::Cancelled });
            }
        }
    }
    looked_at as i64
}

/// The queues of a flow's members.
struct Queues<'a> {
    tables: &'a Tables,
    by_name: HashMap<&'a str, Result<Option<Lookout<'a>>>>,
}

impl<'a> Queues<'a> {
    fn new(tables: &'a Tables) -> Self {
        Queues { tables, by_name: HashMap::new() }
    }

    /// A damaged member waits, and stops no other flow.
    fn fate(&mut self, job: &'a Watched) -> Option<Fate> {
        let tables = self.tables;
        let find = || Ok(queue::find(tables, job.tenant, &job.queue)?.map(|queue| Lookout::new(tables, queue)));
        match self.by_name.entry(&job.queue).or_insert_with(find) {
            Ok(lookout) => lookout.as_mut()?.fate(job.message_id, job.group.as_deref()).unwrap_or(Some(Fate::Waiting)),
            Err(_) => Some(Fate::Waiting),
        }
    }
}

fn end_if_empty(tables: &Tables, flow: &Counting) {
    // Look again under the lock, because a member may have added others before it ended.
    let is_empty = || watched_job::of_watcher(tables, flow.flow_id, 0..=u128::MAX, 1).is_empty();
    if is_empty()
        && flow::exclude_new_members(flow.flow_id)
        && is_empty()
        && let Some(job) = flow::end(flow.flow_id)
    {
        let now = clock::now();
        timer::put(&NewTimer {
            tenant: flow.tenant,
            queue: &job.queue,
            // The usual key is the message id, but a client may have named a timer of its own after the flow.
            key: Some(&uuid::Uuid::new_v4().to_string()),
            partition: &job.partition,
            deliver_at: now,
            message_id: flow.flow_id,
            transaction_id: None,
            payload: &job.payload,
            is_encrypted: job.is_encrypted,
            headers: Some(&flow.counts.in_headers(job.headers.as_deref())),
            trace_id: None,
            producer: None,
            interface: Interface::Sql,
            is_unique: false,
            now,
        });
    }
}
