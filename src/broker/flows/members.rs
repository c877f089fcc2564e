//! The flows that keep their members: they follow replays, can stop at a failure, and list outcomes and results.

use crate::broker::inspect::job_outcome::{self, Groups, Question, Report, Stage};
use crate::broker::outcomes::job_id::Job;
use crate::broker::outcomes::watch::Fate;
use crate::broker::produce::flows;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::clock;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::Tid;
use crate::tables::flow::{self, Found};
use crate::tables::flow_member::{self, Kind, Listed};
use crate::tables::flow_turn::Counting;
use crate::tables::watched_job::{self, Watched};
use crate::tables::{kept_outcome, message_fate};
use queen_core::id;
use queen_core::jobs::outcome::Outcome;

/// Number of replays that a flow notices in one turn.
const MAX_REPLAYS: usize = 2000;

/// Number of failed members that a stopped flow looks at in one turn.
const MAX_FAILED: usize = 20;

/// For a member that is known to have died.
const SINCE_DEATH: Question = Question { groups: Groups::AlsoFormer, ..Question::OF_FLOW };

/// Finds a flow by its id, or by that of a replay of its last job.
pub fn find_flow(tenant: u128, asked: u128) -> Result<Found> {
    let mut message_id = asked;
    loop {
        if let Some(found) = flow::find(tenant, message_id) {
            return Ok(found);
        }
        message_id = message_fate::replayed_from(tenant, message_id).ok_or_else(|| flows::unknown(asked))?;
    }
}

/// Calls `visit` for each member, in the order in which they were added.
pub fn each(flow: &Found, is_redacted: bool, mut visit: impl FnMut(&Listed, &Report)) -> Result<()> {
    if !flow.keeps_members {
        let problem = format!("flow {} does not keep its members", id::format(flow.flow_id));
        return Err(error(ErrorKind::InvalidArgument, problem)
            .with_hint("Turn the option keep_members on when you open a flow."));
    }
    let mut members = flow_member::of_flow(&Tables::default(), flow.flow_id, Kind::Member..=Kind::Failed, usize::MAX);
    // Housekeeping deletes a long list in parts.
    if members.len() < flow.counted {
        return Err(flows::unknown(flow.flow_id));
    }
    members.sort_by_key(|(_, member)| member.added_at);
    let memory = TemporaryContext::new();
    for (_, member) in &members {
        visit(member, &memory.run(|| report(&Tables::default(), flow, member, is_redacted))?);
        pgrx::check_for_interrupts!();
    }
    Ok(())
}

fn report(tables: &Tables, flow: &Found, member: &Listed, is_redacted: bool) -> Result<Report> {
    let Listed { flow_id, message_id, .. } = *member;
    let counted = match watched_job::of_watcher(tables, flow_id, message_id..=message_id, 1).pop() {
        Some((_, job)) => job.outcome.map(|own| or_kept_death(tables, &job, own)),
        // The flow may have counted it since the list was read.
        None => Some(
            flow_member::failed_member(tables, member)
                .and_then(|(_, failed)| failed.outcome)
                .unwrap_or(Outcome::Completed),
        ),
    };
    // A group that has come since then takes no result away.
    let groups = if counted == Some(Outcome::Completed) { Groups::Completed } else { Groups::AlsoFormer };
    let job = Job::new(member.tenant, &member.queue, message_id, flow.group.as_deref());
    let report = job_outcome::of(tables, &job, Question { groups, is_redacted, ..Question::OF_FLOW })?;
    let is_forgotten = match report.stage {
        Stage::Unknown => true,
        // A dead member may wait as a replay in another queue.
        Stage::Waiting if counted.is_some_and(|outcome| !outcome.is_death()) => {
            report.is_unread || (job.group.is_none() && job.groups(tables)?.is_empty())
        }
        _ => false,
    };
    Ok(match counted {
        Some(outcome) if is_forgotten => Report::of_dropped(outcome.into()),
        Some(Outcome::Completed) if !report.shows_handling() => Report::of_dropped(Outcome::Completed.into()),
        _ => report,
    })
}

/// A group in which the member has died may have been dropped before the others have settled it.
fn or_kept_death(tables: &Tables, job: &Watched, own: Outcome) -> Outcome {
    let kept = kept_outcome::find(tables, job.tenant, &job.queue, job.message_id).into_iter();
    let of_groups = kept.filter(|kept| job.group.as_ref().is_none_or(|name| *name == kept.group));
    of_groups.map(|kept| kept.ending.outcome).filter(|outcome| outcome.is_death()).fold(own, Outcome::max)
}

/// Returns how far a kept member is whose own message has this outcome.
pub(super) fn after_replays(tables: &Tables, job: &Watched, own: Outcome) -> Fate {
    let own = or_kept_death(tables, job, own);
    if !own.is_death() {
        return Fate::Ended(own);
    }
    let job = Job::new(job.tenant, &job.queue, job.message_id, job.group.as_deref());
    match job_outcome::of(tables, &job, SINCE_DEATH).map(|report| report.stage) {
        Ok(Stage::Unknown) => Fate::Ended(own),
        Ok(Stage::Ended(ending)) => Fate::Ended(ending.outcome),
        Ok(Stage::Running) => Fate::Running,
        _ => Fate::Waiting,
    }
}

pub(super) fn note_failure(tables: &Tables, job: &Watched, outcome: Outcome) {
    let mut listed = flow_member::of_message(tables, job.tenant, &job.queue, job.message_id).into_iter();
    if let Some((tid, member)) = listed.find(|(_, one)| one.flow_id == job.watcher && one.kind == Kind::Member) {
        flow_member::update(tables, tid, &Listed { kind: Kind::Failed, outcome: Some(outcome), ..member });
    }
}

/// Lets a flow wait again for the members that were replayed. Returns whether there were any.
pub(super) fn await_replays(tables: &Tables, flow: &mut Counting) -> bool {
    let replays = flow_member::of_flow(tables, flow.flow_id, Kind::NewReplay..=Kind::NewReplay, MAX_REPLAYS);
    for (tid, replay) in &replays {
        flow_member::failed_member(tables, replay).into_iter().for_each(|member| uncount(tables, flow, member));
        flow_member::update(tables, *tid, &Listed { kind: Kind::Replay, ..replay.clone() });
    }
    !replays.is_empty()
}

fn uncount(tables: &Tables, flow: &mut Counting, (tid, member): (Tid, Listed)) {
    let Listed { flow_id, message_id, tenant, outcome, .. } = member;
    outcome.into_iter().for_each(|outcome| flow.counts.remove(outcome));
    flow.changed_at = clock::now();
    let (queue, group) = (member.queue.clone(), flow.group.clone());
    watched_job::insert(
        tables,
        &Watched { watcher: flow_id, message_id, tenant, is_duplicate: member.is_duplicate, queue, group, outcome },
    );
    flow_member::update(tables, tid, &Listed { kind: Kind::Member, outcome: None, ..member });
}

/// What becomes of the last job of a flow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Push,
    Wait,
    GiveUp,
}

/// Decides about a sealed flow whose members are counted.
pub(super) fn judge_end(tables: &Tables, flow: &mut Counting) -> Verdict {
    if flow.options.keeps_members && await_replays(tables, flow) {
        return Verdict::Wait;
    }
    if !flow.options.stops_on_failure || !flow.counts.has(|outcome| outcome != Outcome::Completed) {
        return Verdict::Push;
    }
    if flow.counts.has(|outcome| outcome != Outcome::Completed && !outcome.is_death()) {
        return Verdict::GiveUp;
    }
    let mut failed = flow_member::of_flow(tables, flow.flow_id, Kind::Failed..=Kind::Failed, usize::MAX);
    // Each turn begins elsewhere.
    let first = clock::now() as usize % failed.len().max(1);
    failed.rotate_left(first);
    for (tid, member) in failed.into_iter().take(MAX_FAILED) {
        let job = Job::new(member.tenant, &member.queue, member.message_id, flow.group.as_deref());
        let Ok(report) = job_outcome::of(tables, &job, SINCE_DEATH) else { continue };
        if !matches!(report.stage, Stage::Unknown) && !report.outcome().is_some_and(Outcome::is_death) {
            // A seek has given it another chance.
            uncount(tables, flow, (tid, member));
        } else if !report.is_replayable {
            return Verdict::GiveUp;
        }
    }
    Verdict::Wait
}
