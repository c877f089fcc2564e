//! Sets up a queue for a worker. [`queen_core::jobs::job_queue`] has the rules.

use super::{configure, service_rights};
use crate::broker::groups::gaps::new_group;
use crate::broker::groups::options as group_options;
use crate::broker::groups::seek::{self, Skips};
use crate::broker::groups::subscribe;
use crate::broker::groups::target::Target;
use crate::broker::position::parallel::least_option;
use crate::broker::rights::caller;
use crate::error::Result;
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{QUEUE_MODE, Start, Subscription};
use crate::tables::groups::{first_wait, subscription};
use crate::tables::queues::queue::{self, Queue};
use queen_core::defaults::Preset;
use queen_core::delivery::prefetch;
use queen_core::jobs::job_queue::{Answer, JobQueue, Mode, Neighbour, Settings, Setup, StartAt};
use queen_core::options::{GroupOptions, Interface, Limit, Parallel, QueueOptions};
use queen_core::types::TenantId;

/// For a missing queue, returns what a new one gets.
fn options_and_setup(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    found: Option<&Queue>,
) -> Result<(QueueOptions, Setup)> {
    if let Some(queue) = found {
        return Ok((QueueOptions::clone(&queue.options), Setup::clone(&queue.setup)));
    }
    Ok((
        queue::default_options(tables, tenant, name, Interface::Sql, Preset::Recommended)?,
        Setup::new(Preset::Recommended),
    ))
}

/// Calls `visit` with the queue as the worker of a group finds it.
fn with_queue<T>(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    group: &str,
    visit: impl FnOnce(Option<&Queue>, JobQueue<'_>) -> Result<T>,
) -> Result<T> {
    let found = queue::find(tables, tenant, name)?;
    let (options, setup) = options_and_setup(tables, tenant, name, found.as_ref())?;
    let find_own = || subscription::find(tables, found.as_ref()?.qid, group);
    let before = JobQueue {
        name,
        options,
        setup,
        neighbours: neighbours(tables, tenant, name, found.as_ref(), group),
        group_name: group,
        group: find_own().map(|own| own.own_options()).unwrap_or_default(),
    };
    visit(found.as_ref(), before)
}

/// Returns the answer of `queen.job_setup`.
pub fn describe(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    group: &str,
    settings: &Settings,
) -> Result<serde_json::Value> {
    with_queue(tables, tenant, name, group, |found, now| {
        found.map(|queue| new_group::of_undeclared_worker(tables, queue, group, settings)).transpose()?;
        let mut wanted = now.clone();
        wanted.declare(settings, || Parallel::None);
        let is_parallel = now.group.over(&now.options).parallel == Parallel::All && !settings.ordered;
        Ok(serde_json::json!({
            "mode": if is_parallel { Mode::Parallel } else { Mode::Ordered },
            "isDeclared": found.is_some() && (&wanted.options, &wanted.group) == (&now.options, &now.group),
            "rateLimit": now.options.rate_limit, "ratePeriodSeconds": now.options.rate_period_seconds,
            "partitionRateLimit": now.options.partition_rate_limit,
            "partitionRatePeriodSeconds": now.options.partition_rate_period_seconds,
            "partitionConcurrency": now.options.partition_concurrency,
        }))
    })
}

/// Declares for a worker that starts. Only this decides where a new group begins: if its queue is dropped under a running
/// worker, that must neither stop nor skip the next jobs.
pub fn declare_at_start(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    group: &str,
    settings: &Settings,
) -> Result<Answer> {
    queue::lock_name(tables, tenant, name);
    let mut warning = None;
    if let Some(queue) = queue::find(tables, tenant, name)? {
        warning = new_group::of_worker(tables, &queue, group, settings)?;
        if settings.start == Some(StartAt::Now) {
            start_now(tables, &queue, group)?;
        }
    }
    let mut answer = declare(tables, tenant, name, group, settings)?;
    answer.notes.extend(warning);
    Ok(answer)
}

/// Creates a missing group behind all stored jobs.
fn start_now(tables: &Tables, queue: &Queue, group: &str) -> Result<()> {
    if group != QUEUE_MODE {
        subscribe::for_start_now(tables, queue, group);
    } else if subscribe::find_or_lock(tables, queue, group).is_none() {
        // The default group has no start of its own. The skipped jobs may belong to flows of other queues.
        let _caller = caller::enter_as_queen();
        seek::seek(tables, queue, group, None, Target::End, Skips::Allow)?;
    }
    Ok(())
}

fn declare(tables: &Tables, tenant: TenantId, name: &str, group: &str, settings: &Settings) -> Result<Answer> {
    queue::lock_name(tables, tenant, name);
    with_queue(tables, tenant, name, group, |found, before| set_up(tables, tenant, found, &before, group, settings))
}

fn set_up(
    tables: &Tables,
    tenant: TenantId,
    found: Option<&Queue>,
    before: &JobQueue<'_>,
    group: &str,
    settings: &Settings,
) -> Result<Answer> {
    let name = before.name;
    let lock_own = |queue: &Queue| subscribe::for_options(tables, queue, group, Start::All);
    let mut after = before.clone();
    let mut answer =
        after.declare(settings, || found.map_or(Parallel::None, |queue| least_option(tables, &lock_own(queue))));
    match found {
        None => configure::create(tables, tenant, name, &before.options, &after.options, after.setup.clone())?,
        // Workers that start together write only once, so none fails to serialize.
        Some(_) if (&after.options, &after.setup) == (&before.options, &before.setup) => {}
        Some(queue) => {
            configure::change(tables, queue, &after.options, &after.setup);
            answer.changes = after.changes_since(&before.options);
        }
    }
    let Some(queue) = queue::find(tables, tenant, name)? else { return Ok(answer) };
    if after.group != before.group {
        group_options::store(tables, &queue, &lock_own(&queue), &after.group);
    }
    // Retention waits only for groups that exist, and this one's worker may start long after the others. By then, they
    // have finished jobs, for which a new group would be refused.
    if after.options.completed_retention_seconds > 0 || settings.refuse_gap != Some(false) {
        subscribe::for_worker(tables, &queue, group);
    }
    Ok(answer)
}

/// What the options of its group allow a worker's pop.
#[derive(Default)]
pub struct PopTerms {
    /// Whether jobs may share a lease.
    pub may_share: bool,
    pub allows_prefetch: bool,
}

/// Sets the queue or the group up again if it was dropped under a worker with these settings. Returns `None` if the worker
/// must not pop yet.
pub fn before_pop(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    group: &str,
    settings: Option<&str>,
) -> Result<Option<PopTerms>> {
    let find = || -> Result<_> {
        Ok(queue::find(tables, tenant, name)?.map(|queue| (subscription::find(tables, queue.qid, group), queue)))
    };
    // A worker changes no ordered queue that another group reads, so its pops need not try.
    let needs_worker = |(own, queue): &(Option<Subscription>, Queue)| {
        own.is_none()
            || (queue.setup.awaits_worker()
                && (queue.options.parallel == Parallel::All
                    || !neighbours(tables, tenant, name, Some(queue), group)
                        .iter()
                        .any(Neighbour::takes_order_from_queue)))
    };
    let mut found = find()?;
    if let Some(settings) = settings
        && found.as_ref().is_none_or(needs_worker)
        && let Some(_caller) = caller::enter_as("declare_jobs")
        && let settings = Settings::parse(settings)?
        && service_rights::require_to_declare(name, group, &settings).is_ok()
    {
        if group_options::try_lock(tables, tenant, name, group)? {
            declare(tables, tenant, name, group, &settings)?;
            found = find()?;
        } else if settings.ordered {
            return Ok(None);
        }
    }
    let terms = |options: &QueueOptions| PopTerms {
        may_share: options.parallel == Parallel::All,
        allows_prefetch: prefetch::is_allowed(options),
    };
    Ok(Some(match found {
        Some((Some(own), queue)) => terms(&own.options(&queue)),
        Some((None, queue)) => terms(&queue.options),
        None => PopTerms::default(),
    }))
}

/// Returns the groups other than `group` that read the queue, and then one that waits for it.
fn neighbours(tables: &Tables, tenant: TenantId, name: &str, found: Option<&Queue>, group: &str) -> Vec<Neighbour> {
    let groups = found.into_iter().flat_map(|queue| subscription::of_queue(tables, queue.qid));
    let readers = groups
        .filter(|other| other.name != group)
        .map(|other| Neighbour { options: other.own_options(), name: other.name });
    let waiting = first_wait::other_group(tables, tenant, name, group);
    readers.chain(waiting.map(|name| Neighbour { name, options: GroupOptions::default() })).collect()
}

/// Stores a worker's limit in a queue whose name the caller has locked. Creates a missing queue.
pub fn declare_limit(
    tables: &Tables,
    tenant: TenantId,
    name: &str,
    limit: Limit,
    (most, seconds): (i32, i32),
) -> Result<()> {
    let found = queue::find(tables, tenant, name)?;
    let (before, mut setup) = options_and_setup(tables, tenant, name, found.as_ref())?;
    let values = || [(limit.name(), most)].into_iter().chain(limit.period().map(|period| (period, seconds)));
    let changes = values().collect::<serde_json::Value>().to_string();
    before.merge(&changes, queen_core::options::Mode::Merge)?;
    let mut options = before.clone();
    values().for_each(|(option, value)| setup.declare(&mut options, option, value));
    let Some(queue) = found else { return configure::create(tables, tenant, name, &before, &options, setup) };
    reserve::release_if_full();
    configure::change(tables, &queue, &options, &setup);
    group_options::name_exempt_groups(tables, &queue, &changes);
    Ok(())
}
