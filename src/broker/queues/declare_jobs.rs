//! Sets up a queue for a worker. [`queen_core::jobs::job_queue`] has the rules.

use super::configure;
use crate::broker::groups::subscribe;
use crate::error::Result;
use crate::pg::privilege;
use crate::pg::table::Tables;
use crate::tables::queue::{self, Queue};
use crate::tables::{compatible_release, first_wait, subscription};
use queen_core::jobs::job_queue::{Answer, JobQueue, Mode, Settings, Setup};
use queen_core::options::{Interface, Parallel};

pub fn declare(tables: &Tables, tenant: u128, name: &str, group: &str, settings: &Settings) -> Result<Answer> {
    queue::lock_name(tables, tenant, name);
    let found = queue::find(tables, tenant, name)?;
    let (options, setup) = match &found {
        Some(queue) => (queue.options.as_ref().clone(), queue::setup(tables, queue)),
        None => (compatible_release::queue_defaults(Interface::Sql)?, Setup::default()),
    };
    let other_group = other_group(tables, tenant, name, found.as_ref(), group);
    let before = JobQueue { name, options, setup, other_group: other_group.as_deref() };
    let mut after = before.clone();
    let answer = after.declare(settings);
    match found {
        None => configure::create(tables, tenant, name, &before.options, &after.options, after.setup)?,
        // Workers that start together write only once, so none fails to serialize.
        Some(_) if after == before => {}
        Some(queue) => configure::change(tables, &queue, &after.options, after.setup),
    }
    // Retention waits only for groups that exist, and this one's worker may start long after the others.
    if answer.mode != Mode::Refused
        && after.options.completed_retention_seconds > 0
        && let Some(queue) = queue::find(tables, tenant, name)?
    {
        subscribe::for_worker(tables, &queue, group);
    }
    Ok(answer)
}

/// Sets the queue up again if it was dropped under a worker with these settings. Returns whether jobs may share a lease.
pub fn before_pop(tables: &Tables, tenant: u128, name: &str, group: &str, settings: Option<&str>) -> Result<bool> {
    let mut found = queue::find(tables, tenant, name)?;
    // A worker changes no ordered queue that another group reads, so its pops need not try.
    let needs_worker = |queue: &Queue| {
        queue.options.max_deliveries == 0
            && !queue::setup(tables, queue).is_by_worker()
            && (queue.options.parallel == Parallel::All
                || other_group(tables, tenant, name, Some(queue), group).is_none())
    };
    if let Some(settings) = settings
        && found.as_ref().is_none_or(needs_worker)
        && privilege::may_execute("declare_jobs")
        && queue::try_lock_name(tables, tenant, name)
    {
        declare(tables, tenant, name, group, &Settings::parse(settings)?)?;
        found = queue::find(tables, tenant, name)?;
    }
    Ok(found.is_some_and(|queue| queue.options.parallel == Parallel::All))
}

/// Returns a group other than `group` that reads the queue, or waits for it.
fn other_group(tables: &Tables, tenant: u128, name: &str, queue: Option<&Queue>, group: &str) -> Option<String> {
    let groups = queue.iter().flat_map(|queue| subscription::of_queue(tables, queue.qid));
    groups
        .map(|other| other.name)
        .find(|other| other != group)
        .or_else(|| first_wait::other_group(tables, tenant, name, group))
}
