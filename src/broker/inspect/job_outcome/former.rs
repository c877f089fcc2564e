//! Lets the death of a kept member stand, also in a dropped group, until a replay or a second reading has taken its place.

use super::{Question, Report, Stage};
use crate::broker::outcomes::job_id::Job;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::outcome::Ending;
use crate::tables::{kept_outcome, message_fate};
use queen_core::jobs::outcome::Outcome;

impl Report {
    /// Reports an ending of which a drop has left nothing else.
    pub fn of_dropped(ending: Ending) -> Self {
        let result_error =
            (ending.outcome == Outcome::Completed).then(|| "its queue or its group was dropped".to_owned());
        Report { result_error, ..Report::at(Stage::Ended(ending)) }
    }

    /// Returns whether a group has had the message, or will get it.
    pub fn shows_handling(&self) -> bool {
        let is_handled = match &self.stage {
            Stage::Unknown => false,
            // A conflating group leaves no better trace.
            Stage::Ended(ending) if ending.outcome == Outcome::Settled => self.is_after_start,
            Stage::Ended(ending) => ending.shows_handling(),
            Stage::Scheduled | Stage::Waiting | Stage::Running => true,
        };
        is_handled && !self.is_unread && !self.is_only_logged
    }
}

/// Adds the groups whose outcome is kept, unless the job names one.
pub(super) fn add_groups(tables: &Tables, job: &Job, groups: &mut Vec<String>) {
    if job.group.is_none() {
        for kept in kept_outcome::find(tables, job.tenant, &job.queue, job.message_id) {
            if !groups.contains(&kept.group) {
                groups.push(kept.group);
            }
        }
    }
}

/// Reports one message, with its former outcome if the question asks for that.
pub(super) fn report(tables: &Tables, job: &Job, question: Question) -> Result<Report> {
    let report = job.report(tables)?;
    if !question.includes_former() || report.shows_handling() {
        return Ok(report);
    }
    let (tenant, queue, group) = (job.tenant, &job.queue, job.group.as_deref());
    let mut kept = kept_outcome::find(tables, tenant, queue, job.message_id).into_iter();
    let Some(kept) = kept.find(|kept| kept.is_former && Some(&*kept.group) == group) else { return Ok(report) };
    let mut report = Report::of_dropped(kept.ending);
    if report.death().is_some() {
        report.add_failure(message_fate::death(tenant, queue, job.message_id, group).map(|(_, failure)| failure));
    }
    Ok(report)
}

/// Reports a replay that the group which has failed does not get. The groups that get it stand in. Without any, the death stands.
pub(super) fn unclaimed_replay(tables: &Tables, replay: Job, death: Ending, question: Question) -> Result<Report> {
    let others = replay.group.is_some().then(|| super::of(tables, &Job { group: None, ..replay }, question));
    Ok(others.transpose()?.filter(Report::shows_handling).unwrap_or_else(|| Report::at(Stage::Ended(death))))
}
