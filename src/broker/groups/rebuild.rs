//! Gives a new group the repairs and discards of another, so that both get the same sequence of events.

use crate::broker::position::blocked;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::group_replay;
use crate::tables::dead_letters::substitute::{self, Substitute, Substitutes};
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::outcomes::outcome;
use crate::tables::storage::segment;
use queen_core::jobs::outcome::Outcome;
use queen_core::names::cut;
use queen_core::options::GroupOptions;
use queen_core::types::PartitionNo;
use std::collections::HashSet;

/// Makes a group that this transaction has created a rebuild of `source_name`. Returns a warning for the subscriber.
pub(super) fn begin(
    tables: &Tables,
    group: &Subscription,
    own: &mut GroupOptions,
    source_name: &str,
) -> Option<String> {
    let source = subscription::find(tables, group.qid, source_name);
    // Count first, so that a key which is freed meanwhile is copied or warned of.
    let blocked_keys = source.as_ref().map_or(0, |source| blocked::count_keys(tables, source.gid));
    let decisions = substitute::of_group(tables, group.qid, source_name);
    forget_namesake(tables, group, &decisions);
    copy(tables, group, &decisions);
    let source_blocks = source.as_ref().map_or(!decisions.is_empty(), Subscription::blocks_on_dead_letter);
    if source_blocks {
        own.declare_blocking(source_blocks);
    }
    own.rebuild_of = Some(source_name.to_owned());
    let name = cut(source_name, 64);
    match source {
        _ if blocked_keys > 0 => Some(format!(
            "the group {name:?} has {blocked_keys} blocked key(s); this rebuild will not follow later repairs or discards of \
             their dead letters"
        )),
        _ if source_blocks => None,
        None => Some(format!("there is no group {name:?} to rebuild, so this group gets the original events")),
        Some(_) => Some(format!(
            "the group {name:?} does not have blockOnDeadLetter, so this rebuild gets the originals of the events that were \
             repaired or discarded without it"
        )),
    }
}

/// Returns a warning unless a group that exists was created as a rebuild of `source_name`.
pub(super) fn check_existing(own: &GroupOptions, source_name: &str) -> Option<String> {
    (own.rebuild_of.as_deref() != Some(source_name)).then(|| {
        let name = cut(source_name, 64);
        format!("the group exists already, so it does not become a rebuild of {name:?}; use a new name for the rebuild")
    })
}

/// A dropped group of the same name may have left decisions, and replays that were only for it.
fn forget_namesake(tables: &Tables, group: &Subscription, decisions: &[(PartitionNo, Substitute)]) {
    for (pid, old) in substitute::of_group(tables, group.qid, &group.name) {
        interrupts::check();
        Substitutes { tables, group, pid }.delete(old);
    }
    let inherited: HashSet<_> = decisions.iter().filter_map(|(pid, one)| Some((*pid, one.replay_at?))).collect();
    for (pid, offset) in group_replay::of_group(tables, group).into_iter().filter(|one| !inherited.contains(one)) {
        interrupts::check();
        insert_taken(Substitutes { tables, group, pid }, Substitute::disowned(offset));
    }
}

/// Takes each replay that a second reading of the source [would take](Substitutes::can_take).
fn copy(tables: &Tables, group: &Subscription, decisions: &[(PartitionNo, Substitute)]) {
    let places: HashSet<_> = decisions.iter().map(|(pid, one)| (*pid, one.place)).collect();
    for &(pid, one) in decisions.iter().filter(|(_, one)| !one.is_reservation()) {
        interrupts::check();
        let key = Substitutes { tables, group, pid };
        match one.replay_at {
            Some(offset) if !one.is_taken && places.contains(&(pid, offset)) => key.insert(one),
            _ => insert_taken(key, one),
        }
    }
}

fn insert_taken(key: Substitutes<'_>, decision: Substitute) {
    let Substitute { place, replay_at, .. } = decision;
    key.insert(decision.taken());
    // Without its original, a replay has no place, and must not look completed.
    if let Some(offset) = replay_at
        && (place..offset).contains(&segment::trimmed(key.tables, key.pid))
    {
        outcome::record(key.tables, key.group.gid, key.pid, offset, offset, Outcome::Skipped, None);
    }
}
