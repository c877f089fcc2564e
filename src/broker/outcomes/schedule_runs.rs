//! Remembers the recent runs of each schedule, and tells how they have ended.

use super::lookout::Lookout;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::flows::watched_job::{self, SCHEDULES, Watched};
use crate::tables::groups::subscription;
use crate::tables::outcomes::message_fate::{self, Event};
use crate::tables::outcomes::schedule_run;
use crate::tables::produce::cron::Key;
use crate::tables::queues::queue;
use queen_core::jobs::lifecycle::Stage;
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{MessageId, TenantId};

/// Number of runs that a schedule keeps, besides the last completed one.
const KEPT_RUNS: usize = 10;

pub fn record(tables: &Tables, key: Key<'_>, message_id: MessageId) {
    if schedule_run::insert(key, message_id) {
        let (tenant, queue) = (key.tenant, key.queue.to_owned());
        let job =
            Watched { watcher: SCHEDULES, message_id, tenant, is_duplicate: false, queue, group: None, outcome: None };
        watched_job::insert(tables, &job);
    }
}

pub fn forget_old(tables: &Tables, key: Key<'_>) {
    let runs = schedule_run::of_schedule(key);
    if runs.len() > KEPT_RUNS {
        let is_completed = |id: &&MessageId| {
            stage(tables, key.tenant, key.queue, **id).and_then(|stage| stage.outcome()) == Some(Outcome::Completed)
        };
        let completed = runs.iter().find(is_completed);
        runs[KEPT_RUNS..].iter().filter(|&id| Some(id) != completed).for_each(|&id| schedule_run::delete(key, id));
    }
}

/// Returns whether the newest run waits or runs. `last_due` is the last one that was not an extra run.
pub fn is_last_unfinished(tables: &Tables, key: Key<'_>, last_due: Option<MessageId>) -> bool {
    let mut runs = schedule_run::of_schedule(key).into_iter().take(1).chain(last_due);
    runs.any(|id| matches!(stage(tables, key.tenant, key.queue, id), Some(Stage::Waiting | Stage::Running)))
}

/// Returns how far a run is for all groups that read it, or how far its replay is. Returns `None` if nothing tells.
pub fn stage(tables: &Tables, tenant: TenantId, queue: &str, message_id: MessageId) -> Option<Stage> {
    let stored = |queue: &str, message_id| {
        Lookout::new(tables, queue::find(tables, tenant, queue).ok()??).stage(message_id, None).ok()?
    };
    let seen = stored(queue, message_id);
    // Retention may have deleted the message during that look.
    let watched = watched_job::of_queue(tables, tenant, queue, message_id..=message_id, 1);
    let kept = watched.iter().filter(|(_, job)| job.watcher == SCHEDULES).find_map(|(_, job)| job.outcome);
    let (mut stage, mut queue, mut message_id) = (kept.map(Stage::from).or(seen)?, queue.to_owned(), message_id);
    while is_death(&stage)
        && let Some(Event::Replayed { to_queue, as_message }) =
            message_fate::last_event(tenant, &queue, None, message_id)
        && (to_queue == queue || !has_unanswered_failure(tables, tenant, &queue, message_id))
    {
        (queue, message_id) = (to_queue, as_message);
        stage = stored(&queue, message_id).unwrap_or(Outcome::Settled.into());
        interrupts::check();
    }
    Some(stage)
}

fn is_death(stage: &Stage) -> bool {
    stage.outcome().is_some_and(Outcome::is_death)
}

/// Returns whether the message may have failed for a group that has no replay of it.
fn has_unanswered_failure(tables: &Tables, tenant: TenantId, queue: &str, message_id: MessageId) -> bool {
    let Ok(Some(found)) = queue::find(tables, tenant, queue) else { return false };
    let groups = subscription::of_queue(tables, found.qid);
    let mut lookout = Lookout::new(tables, found);
    groups.iter().map(|group| Some(group.name.as_str())).any(|group| {
        // After retention, nothing tells for which group it has failed.
        lookout.stage(message_id, group).is_ok_and(|stage| stage.as_ref().is_none_or(is_death))
            && message_fate::last_event(tenant, queue, group, message_id).is_none()
    })
}
