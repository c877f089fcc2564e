//! The messages of a blocking group that run or end ahead of its cursor, and those that wait behind a dead letter.

use super::State;
use crate::broker::position::blocked::ReplayState;
use crate::broker::position::{Consumer, Position, ordered};
use crate::pg::process::clock;
use crate::tables::position::cursor::Cursor;
use queen_core::types::Offset;

impl Consumer<'_> {
    /// Returns the state of a replay that the group does not get at its own offset. This reads the position anew, because a pop may have
    /// taken the replay just now. One that changes again meanwhile counts as unreceived, from which nothing follows for good.
    pub(super) fn state_of_passed(&self, offset: Offset) -> State {
        match self.replay_state(offset) {
            Some(ReplayState::Settled | ReplayState::Superseded) => State::Settled,
            Some(ReplayState::Current) => match self.position() {
                Position::Ordered(cursor) if cursor.replay_at == Some(offset) => {
                    ordered::unsettled(&cursor, clock::now()).pop().map_or(State::Unreceived, State::Unsettled)
                }
                _ => State::Unreceived,
            },
            None if self.substitutes().of_replay(offset).is_none() => State::Settled,
            Some(ReplayState::Ahead) | None => State::Unreceived,
        }
    }

    /// Returns the offsets behind `upto` whose messages have had their final failure, in their order.
    pub fn dead_ahead(&self, upto: Offset) -> Vec<Offset> {
        let ahead = self.substitutes().of_places(upto + 1..=Offset::MAX).into_iter();
        ahead.filter(|one| one.is_reservation()).map(|one| one.place).collect()
    }

    /// Returns the offsets behind `upto` that the group may have settled out of turn.
    pub fn out_of_turn(&self, upto: Offset) -> Vec<Offset> {
        let replays = self.substitutes().of_replays(upto + 1..=Offset::MAX).into_iter();
        replays.filter_map(|one| one.replay_at).chain(self.dead_ahead(upto)).collect()
    }

    /// Returns the cursor if an open dead letter blocks the key.
    pub fn blocked_cursor(&self) -> Option<Cursor> {
        let Position::Ordered(cursor) = self.position() else { return None };
        self.blocking_dead_letter(&cursor).map(|_| cursor)
    }
}
