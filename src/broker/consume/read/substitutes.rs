//! Keeps a pop from the messages that its group does not get at their own offsets.

use super::{Messages, Range, Reader};
use crate::tables::{group_replay, outcome};
use queen_core::jobs::outcome::Outcome;

/// What a range is to its group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    Parallel,
    InOrder,
    /// Only the replay that stands in this place.
    Replay {
        place: i64,
    },
}

/// What an ordered cursor must do before it reads on.
#[derive(Clone, Copy)]
pub enum Detour {
    /// Wait for this dead letter.
    Block(u128),
    /// Deliver the replay at this offset.
    Replay(i64),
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
        let Some(place) = rows.iter().find(|one| one.is_taken || one.reserved_for().is_some()).map(|one| one.place)
        else {
            return false;
        };
        if place > found.first {
            found.narrow(found.first, place - 1);
            return false;
        }
        range.skip_to(place);
        if let Some(&reservation) = rows.iter().find(|one| one.place == place && one.reserved_for().is_some()) {
            key.delete(reservation);
            range.detour = reservation.dlq_id.map(Detour::Block);
        } else {
            outcome::record(key.tables, key.group.gid, key.pid, place, place, Outcome::Skipped, None);
            range.detour = key.in_place(place).and_then(|last| last.replay_at).map(Detour::Replay);
        }
        true
    }
}
