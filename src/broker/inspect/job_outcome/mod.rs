//! Tells a producer what became of one job, without locks and without writing.

mod former;

use crate::broker::inspect::message_redaction;
use crate::broker::outcomes::job_id::{self, Job, Replacements};
use crate::broker::outcomes::judge::{Judge, Place};
use crate::broker::position::Consumer;
use crate::broker::position::progress::{Readers, State};
use crate::broker::produce::pending;
use crate::broker::storage::encryption::Opener;
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::job_value::{self, JobValue, Kind};
use crate::tables::message_fate::{self, Event, LastFailure};
use crate::tables::outcome::Ending;
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, QUEUE_MODE};
use crate::tables::{kept_outcome, segment};
use queen_core::headers;
use queen_core::id;
use queen_core::jobs::outcome::{Outcome, SHOW_PAYLOAD};

#[derive(Clone, Default)]
pub enum Stage {
    Scheduled,
    Waiting,
    Running,
    Ended(Ending),
    #[default]
    Unknown,
}

impl Stage {
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Ended(_) => "ended",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Default)]
pub struct Report {
    pub stage: Stage,
    pub result: Option<String>,
    pub result_error: Option<String>,
    pub progress: Option<String>,
    pub error: Option<String>,
    pub attempts: Option<i32>,
    pub enqueued_at: Option<i64>,
    pub started_at: Option<i64>,
    /// This and the traceback need the header [`SHOW_PAYLOAD`].
    pub payload: Option<String>,
    pub traceback: Option<String>,
    /// Whether it has a dead letter that can still be replayed.
    pub is_replayable: bool,
    /// Whether nothing is left but a cancellation in the audit log.
    pub is_only_logged: bool,
    /// Whether the group does not read its partition, or does not exist.
    pub is_unread: bool,
    /// Whether the message is still stored, and came after the group's start.
    pub is_after_start: bool,
}

impl Report {
    pub fn at(stage: Stage) -> Self {
        Report { stage, ..Report::default() }
    }

    pub fn outcome(&self) -> Option<Outcome> {
        if let Stage::Ended(ending) = &self.stage { Some(ending.outcome) } else { None }
    }

    fn death(&self) -> Option<Ending> {
        match &self.stage {
            Stage::Ended(ending) if ending.outcome.is_death() => Some(ending.clone()),
            _ => None,
        }
    }

    /// Orders the reports of several groups. Among equal ones, that with a result counts.
    fn rank(&self) -> impl Ord + use<> {
        let stage = match &self.stage {
            Stage::Unknown => (0, None),
            Stage::Ended(ending) => (1, Some(ending.rank())),
            Stage::Scheduled | Stage::Waiting => (2, None),
            Stage::Running => (3, None),
        };
        (!self.is_unread, stage, self.result.is_some(), self.result_error.is_some(), self.progress.is_some())
    }

    fn add_result(&mut self, result: JobValue) {
        self.result = open(&result);
        let missing_key = || "the result is encrypted with a key that is not configured".to_owned();
        self.result_error = self.result.is_none().then(|| result.problem.unwrap_or_else(missing_key));
    }

    fn add_failure(&mut self, failure: Option<LastFailure>) {
        let Some(failure) = failure else { return };
        (self.error, self.attempts) = (failure.error, failure.attempts.or(self.attempts));
        self.is_replayable = failure.is_replayable;
        self.traceback = failure.traceback.filter(|_| self.payload.is_some());
    }

    /// Hides what the queue hides in payloads.
    fn redact(&mut self, queue: &Queue) {
        for text in [&mut self.result, &mut self.progress, &mut self.payload].into_iter().flatten() {
            if let Some(redacted) = message_redaction::redacted(queue, text, None) {
                *text = redacted.payload;
            }
        }
    }
}

/// Which groups count if the caller names none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Groups {
    /// The default group if the queue has it, or else all.
    Usual,
    /// All that read the message.
    All,
    /// These, and those whose outcome a seek, a drop or retention has kept. Only for the members that a flow keeps.
    AlsoFormer,
    /// Of these, those that have completed it, if any have.
    Completed,
}

#[derive(Clone, Copy)]
pub struct Question {
    pub groups: Groups,
    pub replacements: Replacements,
    pub is_redacted: bool,
}

impl Question {
    pub const OF_PRODUCER: Self =
        Self { groups: Groups::Usual, replacements: Replacements::Follow, is_redacted: false };
    /// A flow counts a replaced member as cancelled.
    pub const OF_FLOW: Self = Self { groups: Groups::All, replacements: Replacements::Ignore, is_redacted: false };

    fn includes_former(self) -> bool {
        matches!(self.groups, Groups::AlsoFormer | Groups::Completed)
    }
}

/// Reports the message to which a job's id leads.
pub fn of(tables: &Tables, asked: &Job, question: Question) -> Result<Report> {
    let (mut redacting, mut last_death) = (Vec::new(), None);
    let visit = |job: &Job| {
        redacting.extend(queue::find(tables, job.tenant, &job.queue)?.filter(|_| question.is_redacted));
        let mut groups = job.groups(tables)?;
        if question.includes_former() {
            former::add_groups(tables, job, &mut groups);
        }
        if job.group.is_some() || groups.is_empty() {
            let report = former::report(tables, job, question)?;
            last_death = report.death().or(last_death.take());
            let may_go_on = matches!(report.stage, Stage::Unknown) || report.death().is_some();
            return Ok((may_go_on, job.clone(), report));
        }
        if question.groups == Groups::Usual && groups.iter().any(|name| name == QUEUE_MODE) {
            groups = vec![QUEUE_MODE.to_owned()];
        }
        // Each group has its own replays.
        let reports = groups.into_iter().map(|name| of(tables, &Job { group: Some(name), ..job.clone() }, question));
        let is_preferred =
            |report: &Report| question.groups == Groups::Completed && report.outcome() == Some(Outcome::Completed);
        let worst = reports
            .collect::<Result<Vec<_>>>()?
            .into_iter()
            .rev()
            .max_by_key(|report| (is_preferred(report), report.rank()));
        Ok((false, job.clone(), worst.unwrap_or_default()))
    };
    let (_, last, mut report) =
        job_id::resolve(tables, asked, question.replacements, visit, |&(may_go_on, ..)| may_go_on)?;
    if let Some(death) = last_death.filter(|_| question.includes_former() && !report.shows_handling()) {
        report = former::unclaimed_replay(tables, last, death, question)?;
    }
    // For a flow, it is enough that the group has got the replay of another group's dead letter.
    if question.groups != Groups::Usual && asked.group.is_some() && report.outcome().is_some_and(Outcome::is_death) {
        for (_, message_id) in message_fate::all_replays(asked.tenant, asked.message_id)
            .into_iter()
            .filter(|(queue, _)| *queue == asked.queue)
        {
            let other = former::report(tables, &Job { message_id, ..asked.clone() }, question)?;
            let is_open = matches!(other.stage, Stage::Waiting | Stage::Running) && !other.is_unread;
            if other.outcome() == Some(Outcome::Completed) || (is_open && report.outcome() != Some(Outcome::Completed))
            {
                report = other;
            }
        }
    }
    redacting.iter().for_each(|queue| report.redact(queue));
    Ok(report)
}

impl Job {
    fn report(&self, tables: &Tables) -> Result<Report> {
        if let Some(report) = self.stored(tables)? {
            return Ok(report);
        }
        if let Some((payload, headers)) = pending::content(self.tenant, &self.queue, self.message_id) {
            let payload = headers::is_on(headers.as_deref(), SHOW_PAYLOAD).then_some(payload);
            return Ok(Report { payload, attempts: Some(0), ..Report::at(Stage::Waiting) });
        }
        if let Some(job) = message_fate::scheduled(self.tenant, &self.queue, self.message_id) {
            let is_shown = headers::is_on(job.headers.as_deref(), SHOW_PAYLOAD);
            let payload = is_shown.then(|| plain(job.payload.as_bytes(), job.is_encrypted)).flatten();
            let enqueued_at = job.pushed_at;
            return Ok(Report { payload, enqueued_at, attempts: Some(0), ..Report::at(Stage::Scheduled) });
        }
        // Its timer may have fired since the first look.
        Ok(self.stored(tables)?.unwrap_or_else(|| self.deleted(tables)))
    }

    fn stored(&self, tables: &Tables) -> Result<Option<Report>> {
        let Some(queue) = &queue::find(tables, self.tenant, &self.queue)? else { return Ok(None) };
        let Some((ref partition, offset)) = find_message::in_queue(tables, queue.qid, self.message_id)? else {
            return Ok(None);
        };
        let Some(stored) = segment::holding(tables, partition.pid, offset) else { return Ok(None) };
        let frame = stored.frame(offset)?;
        let frame = frame.as_frame();
        let is_shown = headers::is_on(frame.headers.and_then(|raw| str::from_utf8(raw).ok()), SHOW_PAYLOAD);
        let mut report = Report {
            payload: is_shown.then(|| plain(frame.payload, frame.encrypted)).flatten(),
            enqueued_at: Some(stored.created_at),
            attempts: Some(0),
            is_unread: self.group.is_some(),
            ..Report::at(Stage::Waiting)
        };
        // A group that does not exist yet may still come.
        if let Some(group) = &self.group.as_ref().and_then(|name| subscription::find(tables, queue.qid, name)) {
            let place = Place { offset, stored_at: stored.created_at };
            add_work(&mut report, &Consumer { tables, queue, partition, group }, place, self.message_id)?;
            report.is_unread = Readers::of(tables, queue, partition, std::slice::from_ref(group)).all.is_empty();
            report.is_after_start = stored.created_at >= group.start_at;
        }
        // Retention or a drop may have deleted the outcome and the result while they were read.
        Ok(segment::at_or_before(tables, partition.pid, offset).map(|_| report))
    }

    /// Reports what has outlived the message.
    fn deleted(&self, tables: &Tables) -> Report {
        let (tenant, queue, message_id, group) = (self.tenant, &self.queue, self.message_id, self.group.as_deref());
        if let Some(ending) = message_fate::cancelled_early(tenant, queue, message_id) {
            return Report::at(Stage::Ended(ending));
        }
        let mut report = Report::default();
        let kept = kept_outcome::find(tables, tenant, queue, message_id)
            .into_iter()
            .filter(|kept| !kept.is_former && group.is_none_or(|name| name == kept.group));
        if let Some(kept) = kept.max_by_key(|kept| kept.ending.rank()) {
            report.stage = Stage::Ended(kept.ending);
            kept.result.into_iter().for_each(|result| report.add_result(result));
        }
        if report.outcome().is_none_or(Outcome::is_death)
            && let Some((ending, failure)) = message_fate::death(tenant, queue, message_id, group)
        {
            report.stage = Stage::Ended(ending);
            report.add_failure(Some(failure));
        } else if report.outcome().is_none()
            && let Some(Event::Cancelled(ending)) = message_fate::last_event(tenant, queue, group, message_id)
        {
            (report.stage, report.is_only_logged) = (Stage::Ended(ending), true);
        }
        report
    }
}

/// Adds what a group has done with the message.
fn add_work(report: &mut Report, consumer: &Consumer<'_>, place: Place, message_id: u128) -> Result<()> {
    let value = |kind| job_value::find(consumer.tables, consumer.ids(), place.offset, kind);

    match consumer.delivery_state_of(place.offset) {
        State::Unreceived => {}
        State::Unsettled(delivery) => {
            report.attempts = Some(delivery.attempts);
            if delivery.is_leased(clock::now()) {
                report.stage = Stage::Running;
                report.started_at = delivery.lease.and_then(id::unix_micros).map(clock::from_unix);
            }
            if delivery.failures > 0 {
                report.add_failure(message_fate::failed_attempt(consumer.ids(), place.offset, delivery.failures));
            }
        }
        State::Settled => {
            let ending = Judge::default().ending(consumer, place)?;
            report.attempts = None;
            if ending.outcome.is_death() {
                let death = message_fate::death(
                    consumer.queue.tenant,
                    &consumer.queue.name,
                    message_id,
                    Some(&consumer.group.name),
                );
                report.add_failure(death.map(|(_, failure)| failure));
            } else if let Some(result) = value(Kind::Result) {
                (report.attempts, report.started_at) = (Some(result.attempts), result.started_at);
                report.add_result(result);
            }
            report.stage = Stage::Ended(ending);
        }
    }
    report.progress = value(Kind::Progress).as_ref().and_then(open);
    Ok(())
}

fn open(value: &JobValue) -> Option<String> {
    plain(value.json.as_ref()?.as_bytes(), value.is_encrypted)
}

/// Returns `None` without the key.
fn plain(json: &[u8], is_encrypted: bool) -> Option<String> {
    if !is_encrypted {
        return str::from_utf8(json).ok().map(str::to_owned);
    }
    let (text, is_still_encrypted) = Opener::new().open_for_list(json, is_encrypted);
    (!is_still_encrypted).then(|| text.into_owned())
}
