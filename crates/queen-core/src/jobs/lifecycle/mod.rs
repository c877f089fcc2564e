//! The rules that tell what became of a job, over several groups, replays and second readings. The broker supplies the [`Evidence`].

mod kept;
mod report;
#[cfg(test)]
mod tests;

use super::outcome::Outcome;
use crate::error::Error;
use crate::types::MessageId;
pub use kept::{Kept, Loss};
pub use report::{Ending, Report, Source, Stage, Traces};
use std::cmp::Reverse;

type Result<T> = std::result::Result<T, Error>;

/// A message for one group, or for all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subject {
    /// The name of its queue.
    pub queue: String,
    /// Its id.
    pub message_id: MessageId,
    /// `None` means all groups.
    pub group: Option<String>,
}

impl Subject {
    fn for_group(&self, group: Option<String>) -> Self {
        Self { group, ..self.clone() }
    }
}

/// What the database knows of single messages. A seek may commit between two calls, so the rules read the present before what is kept.
pub trait Evidence {
    /// Returns the groups of the message's queue that count for the caller.
    fn groups(&self, message: &Subject) -> Result<Vec<String>>;
    /// Tells where the message stands now for its group.
    fn present(&self, message: &Subject) -> Result<Report>;
    /// Returns the [kept](Kept) endings of the message by group, or only that of its group.
    fn kept(&self, message: &Subject) -> Vec<(String, Report)>;
    /// Returns the message that has taken over from this missing, dead or substituted one.
    fn successor(&self, message: &Subject, asked_group: Option<&str>) -> Result<Option<Subject>>;
    /// Returns the ids of its replays for any group, and of theirs, within its queue.
    fn replays_in_queue(&self, message: &Subject) -> Vec<MessageId>;
}

/// Who wants to know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// It gets the present, and each group has its own replays.
    Producer,
    /// Kept endings count, too, and so does the replay of another group's dead letter.
    Flow,
}

/// Reports the message to which a job's id leads. Of several groups, the one that is least done, or has the worst outcome, counts.
pub fn of_job(evidence: &impl Evidence, asked: &Subject, asker: Asker) -> Result<Report> {
    let mut message = asked.clone();
    let mut last_death = None;
    let mut report = loop {
        if let Some(report) = of_all_groups(evidence, &message, asker)? {
            break report;
        }
        let report = of_message(evidence, &message, asker)?;
        last_death = report.death().cloned().or(last_death);
        let may_have_moved = report.stage == Stage::Unknown || report.death().is_some() || report.is_substituted;
        match may_have_moved.then(|| evidence.successor(&message, asked.group.as_deref())).transpose()?.flatten() {
            Some(successor) => message = successor,
            None => break report,
        }
    };
    if asker == Asker::Flow {
        if let Some(death) = last_death.filter(|_| !report.shows_handling()) {
            report = of_unclaimed_replay(evidence, &message, death)?;
        }
        if asked.group.is_some() && report.death().is_some() {
            report = of_shared_replay(evidence, asked)?.unwrap_or(report);
        }
    }
    Ok(report)
}

/// Returns `None` if the message names its group, or has none.
fn of_all_groups(evidence: &impl Evidence, message: &Subject, asker: Asker) -> Result<Option<Report>> {
    if message.group.is_some() {
        return Ok(None);
    }
    let groups = if asker == Asker::Flow { groups_with_kept(evidence, message)? } else { evidence.groups(message)? };
    let reports = groups.into_iter().map(|name| of_job(evidence, &message.for_group(Some(name)), asker));
    Ok(reports.collect::<Result<Vec<_>>>()?.into_iter().rev().max_by_key(Report::rank))
}

fn groups_with_kept(evidence: &impl Evidence, message: &Subject) -> Result<Vec<String>> {
    let mut groups = evidence.groups(message)?;
    for (name, _) in evidence.kept(message) {
        if !groups.contains(&name) {
            groups.push(name);
        }
    }
    Ok(groups)
}

/// A kept ending counts until its group gets the message again, and a kept result until the group stores another.
fn of_message(evidence: &impl Evidence, message: &Subject, asker: Asker) -> Result<Report> {
    let present = evidence.present(message)?;
    let stands = |kept: &Report| {
        !present.shows_handling() || (present.is_completed() && !present.has_result() && kept.has_result())
    };
    let kept = (asker == Asker::Flow).then(|| evidence.kept(message).pop()).flatten();
    Ok(kept.map(|(_, kept)| kept).filter(stands).unwrap_or(present))
}

/// Reports a replay that the group which has failed does not get. The groups that get it stand in. Without any, the death stands.
fn of_unclaimed_replay(evidence: &impl Evidence, replay: &Subject, death: Ending) -> Result<Report> {
    let others = replay.group.is_some().then(|| of_job(evidence, &replay.for_group(None), Asker::Flow));
    Ok(others.transpose()?.filter(Report::shows_handling).unwrap_or_else(|| Report::at(Stage::Ended(death))))
}

/// Finds a replay of another group's dead letter that this group has completed, or else one that it will get.
fn of_shared_replay(evidence: &impl Evidence, dead: &Subject) -> Result<Option<Report>> {
    let mut useful = Vec::new();
    for message_id in evidence.replays_in_queue(dead) {
        let report = of_message(evidence, &Subject { message_id, ..dead.clone() }, Asker::Flow)?;
        if report.is_completed() || (report.stage.is_unfinished() && !report.is_unread) {
            useful.push(report);
        }
    }
    Ok(useful.into_iter().max_by_key(Report::is_completed))
}

/// Returns how far a flow that keeps its members is with one whose own message has ended so in the groups that are left.
pub fn to_count(evidence: &impl Evidence, member: &Subject, own: Outcome) -> Result<Stage> {
    let deaths = evidence.kept(member).into_iter().filter_map(|(_, kept)| Some(kept.death()?.outcome));
    let own = deaths.fold(own, Outcome::max);
    let later = own.is_death().then(|| of_job(evidence, member, Asker::Flow)).transpose()?;
    Ok(later.map(|report| report.stage).filter(|stage| *stage != Stage::Unknown).unwrap_or(own.into()))
}

/// Reports a member in the list of its flow. `counted` is how the flow has counted it, or is sure to.
pub fn of_member(
    evidence: &impl Evidence,
    member: &Subject,
    replays: &[Subject],
    counted: Option<Outcome>,
) -> Result<Report> {
    if counted == Some(Outcome::Completed) {
        return of_completed_member(evidence, member, replays);
    }
    let report = of_job(evidence, member, Asker::Flow)?;
    let Some(counted) = counted else { return Ok(report) };
    let is_forgotten = match report.stage {
        Stage::Unknown => true,
        // A dead member may wait as a replay in another queue.
        Stage::Waiting if !counted.is_death() => {
            report.is_unread || (member.group.is_none() && evidence.groups(member)?.is_empty())
        }
        _ => false,
    };
    Ok(if is_forgotten { Report::at(counted.into()) } else { report })
}

/// The last job relies on the count, so no seek, drop or new group takes a completion or its result away.
fn of_completed_member(evidence: &impl Evidence, member: &Subject, replays: &[Subject]) -> Result<Report> {
    let mut runs = Vec::new();
    for message in std::iter::once(member).chain(replays) {
        for name in message.group.clone().map_or_else(|| evidence.groups(message), |named| Ok(vec![named]))? {
            let present = evidence.present(&message.for_group(Some(name.clone())))?;
            runs.push((name, present));
        }
        runs.extend(evidence.kept(message));
    }
    let completions = runs.into_iter().rev().filter(|(_, report)| report.is_completed());
    let best = completions.max_by_key(|(name, report)| {
        (member.group.as_ref() == Some(name), report.result.is_some(), report.has_result(), Reverse(name.clone()))
    });
    if let Some((_, report)) = best {
        return Ok(report);
    }
    let dropped = || Report {
        result_error: Some("its queue or its group was dropped".to_owned()),
        ..Report::at(Outcome::Completed.into())
    };
    // The flow may not list a replay that is older than its member, which is a duplicate.
    Ok(Some(of_job(evidence, member, Asker::Flow)?).filter(Report::is_completed).unwrap_or_else(dropped))
}
