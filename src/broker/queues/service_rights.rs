//! What a service needs to set up a queue.

use crate::broker::rights::{self, Right, caller};
use crate::error::{ErrorKind, Result, error};
use queen_core::defaults::COPIES_SUFFIX;
use queen_core::jobs::job_queue::Settings;
use queen_core::options::{Mode, QueueOptions};
use queen_core::rights::OPTIONS_OF_WORKERS;
use serde_json::{Map, Value};

pub fn require_to_declare(queue: &str, group: &str, settings: &Settings) -> Result<()> {
    rights::require(&[Right::Declare], queue, Some(group))?;
    require_to_copy(queue, settings.dead_letter_to.as_deref().unwrap_or_default())
}

pub fn require_to_configure(queue: &str, changes: &str, mode: Mode) -> Result<()> {
    if caller::service().is_none() {
        return Ok(());
    }
    rights::require(&[Right::Declare], queue, None)?;
    let options = QueueOptions::default().merge(changes, Mode::Merge)?;
    let is_for_workers = serde_json::from_str::<Map<String, Value>>(changes)
        .is_ok_and(|named| named.keys().all(|name| OPTIONS_OF_WORKERS.contains(&name.as_str())));
    if !is_for_workers || mode != Mode::Merge {
        let problem =
            format!("permission denied: a service may only merge the options {}", OPTIONS_OF_WORKERS.join(", "));
        return Err(
            error(ErrorKind::PermissionDenied, problem).with_hint("Call queen.configure as a member of queen_admin.")
        );
    }
    require_to_copy(queue, &options.dead_letter_to)
}

/// Copies of dead letters are pushes. Only their usual queue needs no right.
fn require_to_copy(queue: &str, dead_letter_to: &str) -> Result<()> {
    let options = QueueOptions { dead_letter_to: dead_letter_to.to_owned(), ..QueueOptions::default() };
    let target = options.dead_letter_destination(queue).filter(|name| name.strip_prefix(queue) != Some(COPIES_SUFFIX));
    target.map_or(Ok(()), |name| rights::require_push(&name))
}
