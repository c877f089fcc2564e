//! Keeps a pop from the messages that its group does not get at their own offsets.

use super::{Messages, Range, Reader};
use crate::broker::position::blocked;
use crate::tables::dead_letters::group_replay;
use crate::tables::dead_letters::substitute::Substitute;
use crate::tables::outcomes::outcome;
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{DeadLetterId, Offset};

/// What a range is to its group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    Parallel,
    InOrder,
    /// Only the replay that stands in this place.
    Replay {
        place: Offset,
    },
}

/// What an ordered cursor must do before it reads on.
#[derive(Clone, Copy)]
pub enum Detour {
    /// Wait for this dead letter.
    Block(DeadLetterId),
    /// Deliver the replay at this offset.
    Replay(Offset),
}

impl Reader<'_> {
    /// Ends `found` before the first such message. If it begins with one, moves the range past that, and returns `true`.
    pub(super) fn pass_replaced(&self, range: &mut Range<'_>, found: &mut Messages) -> bool {
        if !self.consumer.substitutes().may_exist()
            && !group_replay::may_be_in(self.consumer.tables, self.consumer.queue.qid)
        {
            return false;
        }
        match range.reading {
            Reading::Parallel => self.pass_replays(range, found),
            Reading::InOrder => self.pass_replays(range, found) || self.pass_original(range, found),
            Reading::Replay { .. } => false,
        }
    }

    fn pass_replays(&self, range: &mut Range<'_>, found: &mut Messages) -> bool {
        let foreign = self.consumer.foreign_replays();
        let Some(offset) = foreign.first_in(found.first..=found.last) else { return false };
        if offset > found.first {
            found.narrow(found.first, offset - 1);
            return false;
        }
        range.skip_to(foreign.pass(offset, range.upto));
        true
    }

    fn pass_original(&self, range: &mut Range<'_>, found: &mut Messages) -> bool {
        let key = self.consumer.substitutes();
        let rows = key.of_places(found.first..=found.last);
        let is_replaced = |one: &&Substitute| one.is_taken || one.is_reservation() || key.can_take(one);
        let Some(place) = rows.iter().find(is_replaced).map(|one| one.place) else { return false };
        if place > found.first {
            found.narrow(found.first, place - 1);
            return false;
        }
        self.enter(range, place);
        if !rows.iter().any(|one| one.place == place && one.is_reservation()) {
            outcome::record(key.tables, key.group.gid, key.pid, place, place, Outcome::Skipped, None);
        }
        true
    }

    /// Moves the range to [`blocked::first_deleted_place`]. Returns whether there is one.
    pub(super) fn enter_deleted_place(&self, range: &mut Range<'_>, trimmed: Offset) -> bool {
        if range.reading != Reading::InOrder {
            return false;
        }
        let key = self.consumer.substitutes();
        let Some(place) = blocked::first_deleted_place(key, range.after + 1, trimmed) else { return false };
        self.enter(range, place);
        true
    }

    fn enter(&self, range: &mut Range<'_>, place: Offset) {
        let key = self.consumer.substitutes();
        range.skip_to(place);
        if let Some(reservation) = key.reservation(place) {
            key.delete(reservation);
            range.detour = reservation.dlq_id.map(Detour::Block);
        } else {
            blocked::take(key, place);
            range.detour = key.in_place(place).and_then(|last| last.replay_at).map(Detour::Replay);
        }
    }
}
