//! Counts the replays that a group will never get, because they keep a deadline that has passed.

use super::the_group_if_known;
use crate::broker::groups::deadlines;
use crate::broker::position::blocked;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state::{Address, Source};
use crate::tables::dead_letters::substitute::Substitutes;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use queen_core::defaults::Preset;
use queen_core::names::cut;
use queen_core::options::{Interface, QueueOptions, ReplayTo};
use queen_core::types::TenantId;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The readers of each destination, by the name of its queue.
#[derive(Default)]
pub struct Expiries(BTreeMap<String, Vec<Reader>>);

struct Reader {
    /// `None` stands for the future groups of a queue that has none.
    group: Option<Subscription>,
    options: Rc<QueueOptions>,
    replays: i64,
    blocked_keys: i64,
}

impl Expiries {
    pub fn add(&mut self, tables: &Tables, letter: &Source, to_queue: &str, audience: ReplayTo) {
        let (headers, now) = (letter.headers.as_deref(), clock::now());
        if deadlines::deadline_of(headers).is_none() {
            return;
        }
        let stays = to_queue == letter.queue;
        let read = || readers(tables, letter.tenant, to_queue).unwrap_or_default();
        for reader in self.0.entry(to_queue.to_owned()).or_insert_with(read) {
            let failed = reader.group.as_ref().filter(|group| stays && group.name == letter.address.group);
            let gets_it = failed.is_some() || !stays || audience == ReplayTo::All;
            if gets_it && deadlines::missed_deadline(&reader.options, headers, now).is_some() {
                reader.replays += 1;
                reader.blocked_keys +=
                    i64::from(failed.is_some_and(|group| blocks_key(tables, group, &letter.address)));
            }
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|(queue, readers)| readers.iter().filter_map(|reader| reader.warning(queue)))
    }
}

impl Reader {
    fn warning(&self, queue: &str) -> Option<String> {
        let Reader { replays: replays @ 1.., blocked_keys, .. } = *self else { return None };
        let subject = match &self.group {
            Some(group) => the_group_if_known(queue, &group.name),
            None => format!("a new group of the queue \"{}\"", cut(queue, 64)),
        };
        let fate = if self.options.dead_letter_enabled() { "become dead letters again" } else { "are dropped" };
        let keys = match blocked_keys {
            0 => String::new(),
            count => format!(", and {count} blocked key(s) continue without their event"),
        };
        Some(format!(
            "{subject} will not get {replays} replayed message(s), because their deadline has passed: they {fate}{keys}; \
             to deliver them, first set \"deadlines\": false for the group with queen.configure_group"
        ))
    }
}

/// Returns `None` if the queue is damaged. A dry run has not created a new queue yet.
fn readers(tables: &Tables, tenant: TenantId, name: &str) -> Option<Vec<Reader>> {
    let reader = |group, options| Reader { group, options, replays: 0, blocked_keys: 0 };
    let Some(queue) = queue::find(tables, tenant, name).ok()? else {
        let options = queue::default_options(tables, tenant, name, Interface::Sql, Preset::Recommended);
        return Some(vec![reader(None, options.ok()?.into())]);
    };
    let groups = subscription::one_per_name(tables, queue.qid);
    if groups.is_empty() {
        return Some(vec![reader(None, queue.options.clone())]);
    }
    let of_group = |group: Subscription| {
        let options = group.options(&queue);
        reader(Some(group), options)
    };
    Some(groups.into_iter().map(of_group).collect())
}

fn blocks_key(tables: &Tables, group: &Subscription, letter: &Address) -> bool {
    let partition = group.may_have_blocked_keys().then(|| partition::by_id(tables, letter.partition_id)).flatten();
    let key = partition.map(|partition| Substitutes { tables, group, pid: partition.pid });
    key.and_then(|key| blocked::place_awaiting(key, letter.id, letter.offset)).is_some()
}
