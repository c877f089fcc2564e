//! What a service needs to set up a queue.

use crate::broker::rights::{self, Right, caller, operate};
use crate::error::{ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::groups::{first_wait, subscription};
use crate::tables::queues::queue;
use queen_core::defaults::COPIES_SUFFIX;
use queen_core::jobs::job_queue::Settings;
use queen_core::options::{GOVERNANCE_OPTIONS, Mode, QueueOptions};
use queen_core::rights::OPTIONS_OF_WORKERS;
use serde_json::{Map, Value};

/// A queue's options apply to all its groups, so the grants must cover each that reads it or waits for it.
pub fn require_to_change(name: &str, group: Option<&str>) -> Result<()> {
    if caller::service().is_none() {
        return Ok(());
    }
    rights::require(&[Right::Declare], name, group)?;
    let (tables, tenant) = (&Tables::default(), settings::tenant()?);
    let readers =
        queue::find(tables, tenant, name)?.into_iter().flat_map(|queue| subscription::of_queue(tables, queue.qid));
    let mut groups = readers.map(|reader| reader.name).chain(first_wait::waiting_groups(tables, tenant, name));
    groups.try_for_each(|other| rights::require_to_declare_for(name, &other))
}

pub fn require_to_declare(queue: &str, group: &str, settings: &Settings) -> Result<()> {
    require_to_change(queue, Some(group))?;
    require_to_copy(queue, settings.dead_letter_to.as_deref().unwrap_or_default())
}

/// `declare` allows the options of workers, and `manage` all but the governance options.
pub fn require_to_configure(queue: &str, changes: &str, mode: Mode) -> Result<()> {
    if caller::service().is_none() {
        return Ok(());
    }
    let options = QueueOptions::default().merge(changes, Mode::Merge)?;
    let named: Map<String, Value> = serde_json::from_str(changes)
        .map_err(|_| error(ErrorKind::InvalidOption, "the options must be a JSON object"))?;
    let is_for_workers = |name: &String| OPTIONS_OF_WORKERS.contains(&name.as_str());
    let is_governance = |name: &String| GOVERNANCE_OPTIONS.contains(&name.as_str());
    if mode != Mode::Merge {
        return Err(operate::needs_role("replace all options of a queue", "queen_admin"));
    }
    if let Some(name) = named.keys().find(|name| is_governance(name) && !is_for_workers(name)) {
        return Err(operate::needs_role(&format!("set the option {name}"), "queen_admin"));
    }
    let manages = operate::require_manage(Some(queue), None);
    if manages.is_err() && !named.keys().all(is_for_workers) {
        return manages;
    }
    if manages.is_err() || named.keys().any(is_governance) {
        require_to_change(queue, None)?;
    }
    require_to_copy(queue, &options.dead_letter_to)
}

/// Copies of dead letters are pushes. Their usual queue needs no right, nor one that gets them already.
fn require_to_copy(queue: &str, dead_letter_to: &str) -> Result<()> {
    let options = QueueOptions { dead_letter_to: dead_letter_to.to_owned(), ..QueueOptions::default() };
    let target = options.dead_letter_destination(queue).filter(|name| name.strip_prefix(queue) != Some(COPIES_SUFFIX));
    let Some(Err(refusal)) = target.as_deref().map(rights::require_push) else { return Ok(()) };
    let stored = queue::find(&Tables::default(), settings::tenant()?, queue)?;
    if stored.is_some_and(|stored| stored.options.dead_letter_destination(queue) == target) {
        Ok(())
    } else {
        Err(refusal)
    }
}
