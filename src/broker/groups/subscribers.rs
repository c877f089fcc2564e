//! Sets up the group of a subscriber. [`queen_core::events`] has the rules.

use crate::broker::groups::options;
use crate::broker::position::parallel::least_option;
use crate::error::{ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::tables::subscription::{self, Start};
use crate::tables::{event_type, queue};
use queen_core::events::Subscriber;
use queen_core::jobs::job_queue::Answer;
use std::collections::BTreeSet;

pub fn declare(tables: &Tables, tenant: u128, queue: &str, group: &str, subscriber: &Subscriber) -> Result<Answer> {
    let (queue, group) = options::lock(tables, tenant, queue, group, Start::All)?;
    if group.conflation {
        let message = "the group has conflation, so an event of another type would replace those of a subscriber";
        return Err(error(ErrorKind::InvalidOption, message).with_hint("Use a new group."));
    }
    let mut own = group.own_options();
    let answer = subscriber.declare(&mut own, &queue.options, &queue.setup, || least_option(tables, &group));
    options::store(tables, &queue, &group, &own);
    event_type::set(tables, group.gid, subscriber.types_after(&event_type::of_group(tables, group.gid)));
    Ok(answer)
}

/// Returns the group and its types. Declares the subscriber if none has, as after a drop, or returns `None` if that would wait.
pub fn before_pop(
    tables: &Tables,
    tenant: u128,
    queue: &str,
    group: &str,
    subscriber: &Subscriber,
) -> Result<Option<(i64, BTreeSet<String>)>> {
    let find = || -> Result<_> {
        let group = queue::find(tables, tenant, queue)?.and_then(|queue| subscription::find(tables, queue.qid, group));
        Ok(group
            .map(|group| (group.gid, event_type::of_group(tables, group.gid)))
            .filter(|(_, types)| !types.is_empty()))
    };
    match find()? {
        None if options::try_lock(tables, tenant, queue, group)? => {
            declare(tables, tenant, queue, group, subscriber).and_then(|_| find())
        }
        // Other code has set the group up again, or has ignored a type that this one handles.
        Some((gid, types))
            if subscriber.types().any(|name| !types.contains(name))
                && options::try_lock(tables, tenant, queue, group)? =>
        {
            event_type::set(
                tables,
                gid,
                event_type::of_group(tables, gid).into_iter().chain(subscriber.types().cloned()).collect(),
            );
            find()
        }
        found => Ok(found),
    }
}
