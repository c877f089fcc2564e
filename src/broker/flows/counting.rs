//! Counts the members of flows that have ended, and schedules a flow's last job when none is left.
//!
//! One transaction deletes a member's row and raises the flow's count, and one ends the flow and writes the timer. So a
//! crash neither loses nor repeats either. This work never waits for a row.

use super::members::{self, Verdict};
use super::parking::{self, Parking};
use crate::broker::inspect::stalls;
use crate::broker::outcomes::job_id::Job;
use crate::broker::outcomes::lookout::Lookouts;
use crate::error::Result;
use crate::pg::process::subtransaction::attempt;
use crate::pg::process::{clock, interrupts, report};
use crate::pg::rows::table::Tables;
use crate::pg::values::row::Tid;
use crate::tables::database::hold;
use crate::tables::flows::flow;
use crate::tables::flows::flow_turn::{self, Choice, Counting};
use crate::tables::flows::watched_job::{self, Watched};
use crate::tables::produce::timer::{self, NewTimer};
use queen_core::jobs::flow::pause_after;
use queen_core::jobs::lifecycle::Stage;
use queen_core::jobs::outcome::Outcome;
use queen_core::jobs::stall::STALL_TIME;
use queen_core::options::Interface;
use queen_core::types::{FlowId, MessageId, Micros, Steady, TenantId};
use std::cell::LazyCell;
use std::time::Duration;

/// Length of a turn, during which no timer fires.
const TURN: Micros = Micros::from_millis(25);
/// The most time that lengthens a pause. A turn takes longer only if the machine stands still.
const MAX_WASTED: Micros = Micros::from_millis(500);
/// Number of members that a flow's turn looks at, at most.
const MAX_MEMBERS: usize = 2000;
/// And at least, however slow the machine is.
const MIN_MEMBERS: usize = 50;
/// Time until the next attempt if other transactions have locked all due flows.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// Time until the next attempt after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Counts due flows for one turn, in the caller's transaction. Returns when to call again, or `None` without flows.
pub fn take_turn(tenant: Option<TenantId>) -> Option<Duration> {
    let until_next = || {
        let wait = flow_turn::next_check(tenant)?.saturating_since(clock::now()).to_duration();
        Some(wait.min(parking::time_to_next_look()))
    };
    let (wait, reached) = (until_next()?, parking::look());
    if !wait.is_zero() && reached.is_empty() {
        return Some(wait);
    }
    if hold::begin_work().is_err() {
        return Some(hold::RETRY_INTERVAL);
    }
    match attempt(|| count_due(tenant, &reached)) {
        Ok(pause) => until_next().map(|wait| if reached.is_empty() { wait.max(pause) } else { pause }),
        Err(failure) => {
            report::warning!("the members of flows could not be counted: {}", failure.into_message());
            Some(RETRY_INTERVAL)
        }
    }
}

/// Returns the least pause before the next turn.
fn count_due(tenant: Option<TenantId>, reached: &[(Tid, FlowId)]) -> Result<Duration> {
    let (tables, parking) = (Tables::default(), Parking::now());
    parking::wake(&tables, reached);
    let began = clock::steady();
    let due_by = clock::now();
    let mut in_vain = None;
    let mut since = began;
    // A new flow waits for no crowd of old ones, and a stream of new ones starves none.
    for (choice, until) in [(Choice::LastChanged, began + TURN / 3), (Choice::LongestDue, began + TURN)] {
        while let Some(mut flow) = flow_turn::lock_due(tenant, due_by, choice) {
            let wasted = count_one(&tables, &mut flow, parking, since);
            in_vain = Some(in_vain.unwrap_or(Micros::ZERO) + wasted);
            since = clock::steady();
            if since >= until {
                break;
            }
        }
    }
    Ok(in_vain.map_or(BUSY_INTERVAL, |time| pause_after(time).to_duration()))
}

/// Returns how much of the time since `began` was spent on members that have not ended.
fn count_one(tables: &Tables, flow: &mut Counting, parking: Parking, began: Steady) -> Micros {
    let has_replays = flow.options.follows_replays() && members::await_replays(tables, flow);
    let before = flow.counts.total();
    let looked_at = count_members(tables, flow, began + TURN);
    let (ended, now) = (flow.counts.total() - before, clock::now());
    if ended > 0 || has_replays {
        flow.changed_at = now;
    }
    let is_at_end = flow.is_sealed && looked_at == ended && flow.next_member == MessageId::NIL;
    let verdict = if is_at_end { members::judge_end(tables, flow) } else { Verdict::Wait };
    flow.is_stalled = now - flow.changed_at > STALL_TIME && stalls::of_flow(tables, flow.flow_id).is_some();
    let rest = if flow.next_member == MessageId::NIL { parking.pause(tables, flow, verdict) } else { Micros::ZERO };
    let wasted = (clock::steady() - began).min(MAX_WASTED) * (looked_at - ended) / looked_at.max(1);
    flow_turn::write_counts(flow, now + pause_after(wasted).max(rest));
    if verdict == Verdict::GiveUp {
        flow::give_up(flow.tenant, flow.flow_id);
    }
    if verdict != Verdict::Wait {
        end_if_empty(tables, flow);
    }
    wasted
}

/// Goes on through the flow's members, and counts those that have ended. Returns how many it has looked at.
fn count_members(tables: &Tables, flow: &mut Counting, until: Steady) -> i64 {
    // The members are read first, so that their queues and groups are at least as new.
    let members = watched_job::of_watcher(tables, flow.flow_id, flow.next_member..=MessageId::MAX, MAX_MEMBERS);
    flow.next_member = members.get(MAX_MEMBERS - 1).map_or(MessageId::NIL, |(_, last)| last.message_id.next());
    let mut count = |tid, job: &Watched, own| {
        let is_listed = flow.options.follows_replays();
        // Whoever deletes the evidence of an outcome changes the row, so a stale verdict is not counted.
        if let Some(outcome) = if is_listed { members::after_replays(tables, job, own).outcome() } else { Some(own) }
            && watched_job::delete(tables, tid)
        {
            flow.counts.add(outcome);
            if is_listed && outcome != Outcome::Completed {
                members::note_failure(tables, job, outcome);
            } else if is_listed && !flow.options.keeps_members {
                members::forget(tables, job, own);
            }
        }
    };
    let (mut queues, mut missing, mut looked_at) = (Lookouts::new(tables), Vec::new(), 0);
    for same in members.chunk_by(|(_, a), (_, b)| a.message_id == b.message_id) {
        let (_, job) = &same[0];
        if looked_at >= MIN_MEMBERS && clock::steady() > until {
            flow.next_member = job.message_id;
            break;
        }
        looked_at += same.len();
        let stage = queues.stage(job);
        for (tid, job) in same {
            match job.outcome.map(Stage::from).or_else(|| stage.clone()) {
                Some(Stage::Ended(ending)) => count(*tid, job, ending.outcome),
                Some(_) => {}
                None => missing.push((*tid, job)),
            }
        }
    }
    if !missing.is_empty() {
        let later = flow::not_stored_yet(missing.iter().map(|(_, job)| job.message_id));
        // A timer may have fired, and created its queue, since the first look.
        let mut queues = Lookouts::new(tables);
        for (tid, job) in missing {
            if !later.contains(&job.message_id) && queues.stage(job).is_none() {
                count(tid, job, outcome_of_missing(tables, job));
            }
        }
    }
    looked_at as i64
}

/// Another push has stored the message of a duplicate, so retention may have deleted it before the flow began to watch it.
fn outcome_of_missing(tables: &Tables, job: &Watched) -> Outcome {
    let message = Job::new(job.tenant, &job.queue, job.message_id, job.group.as_deref());
    let was_cancelled = || message.present(tables).is_ok_and(|report| report.outcome() == Some(Outcome::Cancelled));
    if !job.is_duplicate || was_cancelled() { Outcome::Cancelled } else { Outcome::Settled }
}

/// Returns whether a flow is about to push its last job to the queue, because each of its members runs or has ended.
pub fn is_last_job_near(tables: &Tables, tenant: TenantId, queue: &str) -> bool {
    let mut queues = Lookouts::new(tables);
    flow::awaited_by(tenant, queue).into_iter().any(|flow_id| {
        let follows_replays =
            LazyCell::new(|| flow::find(tenant, flow_id).is_some_and(|flow| flow.keeps_members || flow.awaits_success));
        let mut from = MessageId::NIL;
        loop {
            interrupts::check();
            let Some((_, job)) = watched_job::of_watcher(tables, flow_id, from..=MessageId::MAX, 1).pop() else {
                return true;
            };
            let waits = match job.outcome.map(Stage::from).or_else(|| queues.stage(&job)) {
                Some(Stage::Ended(ending)) if *follows_replays => {
                    members::after_replays(tables, &job, ending.outcome) == Stage::Waiting
                }
                Some(stage) => stage == Stage::Waiting,
                None => !flow::not_stored_yet([job.message_id].into_iter()).is_empty(),
            };
            if waits {
                return false;
            }
            from = job.message_id.next();
        }
    })
}

fn end_if_empty(tables: &Tables, flow: &Counting) {
    // Look again under the lock, because a member may have added others before it ended.
    let is_empty = || watched_job::of_watcher(tables, flow.flow_id, MessageId::NIL..=MessageId::MAX, 1).is_empty();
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
