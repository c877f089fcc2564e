//! Keeps the deaths of kept members when their group is moved or dropped, so that other groups' outcomes do not hide them.

use super::{Lookout, PAGE};
use crate::broker::position::progress::State;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::tables::flow_member::{self, Kind};
use crate::tables::kept_outcome;
use crate::tables::queue::Queue;
use queen_core::jobs::outcome::Outcome;

/// Stores the deaths in these groups, and how replays have ended in them.
pub(super) fn keep_endings(queue: &Queue, groups: &[&str]) {
    let (mut from, memory) = (Some(0), TemporaryContext::new());
    while let Some(first) = from {
        from = memory.run(|| {
            let tables = Tables::default();
            let page = flow_member::of_queue(&tables, queue.tenant, &queue.name, first..=u128::MAX, PAGE);
            let next = page.last()?.1.message_id.checked_add(1);
            let mut lookout = Lookout::new(&tables, queue.clone());
            for same in page.chunk_by(|(_, a), (_, b)| a.message_id == b.message_id) {
                let message_id = same[0].1.message_id;
                // The page may end within the rows of a message.
                let listed = flow_member::of_message(&tables, queue.tenant, &queue.name, message_id);
                let is_replay = listed.iter().any(|(_, one)| matches!(one.kind, Kind::NewReplay | Kind::Replay));
                groups.iter().for_each(|group| keep_ending(&mut lookout, message_id, group, is_replay));
            }
            next
        });
        pgrx::check_for_interrupts!();
    }
}

/// Only a completion takes a member's earlier death back.
fn keep_ending(lookout: &mut Lookout<'_>, message_id: u128, group: &str, is_replay: bool) {
    // A damaged message has nothing to keep.
    _ = lookout.visit(message_id, Some(group), |_, place, readers, judge| {
        for reader in readers.iter().filter(|reader| matches!(reader.delivery_state_of(place.offset), State::Settled)) {
            let ending = judge.ending(reader, place)?;
            let is_kept = ending.outcome.is_death() || (is_replay && ending.shows_handling());
            if is_kept || ending.outcome == Outcome::Completed {
                kept_outcome::set_former(reader.tables, reader.queue, message_id, group, is_kept.then_some(ending));
            }
        }
        Ok(())
    });
}
