//! Gives a new group the repairs and discards of another, so that both get the same sequence of events.

use crate::broker::position::blocked;
use crate::pg::rows::table::Tables;
use crate::tables::subscription::{self, Subscription};
use crate::tables::substitute::{self, Substitute, Substitutes};
use crate::tables::{outcome, segment};
use queen_core::jobs::outcome::Outcome;
use queen_core::names::cut;
use queen_core::options::GroupOptions;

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
    for &(pid, one) in &decisions {
        pgrx::check_for_interrupts!();
        if one.is_taken || source.as_ref().is_some_and(|group| is_on_its_way(Substitutes { tables, group, pid }, one)) {
            copy(Substitutes { tables, group, pid }, one);
        }
    }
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

/// Returns whether the source's next pop will take a replay, or has done so since the row was read.
fn is_on_its_way(source: Substitutes<'_>, untaken: Substitute) -> bool {
    let Some((offset, id)) = untaken.replay_at.zip(untaken.dlq_id) else { return false };
    blocked::place_awaiting(source, id, untaken.place).is_some()
        || source.of_replay(offset).is_some_and(|now| now.is_taken)
}

/// A dropped group of the same name may have left the same row.
fn copy(key: Substitutes<'_>, decision: Substitute) {
    let Substitute { place, replay_at, .. } = decision;
    match key.of_places(place..=place).into_iter().find(|own| own.replay_at == replay_at) {
        Some(own) if own.is_taken => {}
        Some(own) => key.update(own.taken()),
        None => key.insert(decision.taken()),
    }
    // Without its original, a replay has no place, and must not look completed.
    if let Some(offset) = replay_at
        && (place..offset).contains(&segment::trimmed(key.tables, key.pid))
    {
        outcome::record(key.tables, key.group.gid, key.pid, offset, offset, Outcome::Skipped, None);
    }
}
