//! The law of `blockOnDeadLetter`: **a group gets each key's messages in stored order, with a replay or repair in the place of
//! its original, and nothing behind an open dead letter.** [`Position::advance`] and [`Position::next_batch`] give that order.

use super::failures::Failures;
use super::outcomes::{Ending, Outcome};
use super::position::Position;
use super::{LOW, Message, Name, Partition, Place, State, URGENT};
use std::rc::Rc;

pub const OPTION: &str = "blockOnDeadLetter";

/// A death that has blocked a key.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Death {
    pub offset: i64,
    /// Tells it from a second death after a seek.
    pub serial: usize,
}

/// What a group gets instead of the message at the offset `place`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Substitute {
    pub place: i64,
    /// `None` after a discard.
    pub replay: Option<i64>,
    pub death: Death,
    /// Otherwise the replay comes at its own offset, unless a pop reaches the place.
    pub is_taken: bool,
}

/// What a pop does on its way to the next message.
#[derive(Clone, Copy)]
pub enum Move {
    SkipsOriginal(i64),
    GoesOn,
}

impl Position {
    /// A replay whose own offset has become a place stays there.
    fn can_take(&self, one: &Substitute) -> bool {
        !one.is_taken && one.replay.is_some_and(|replay| self.substitutes.iter().all(|other| other.place != replay))
    }

    fn take(&mut self, place: i64) {
        let taken = |one: &Substitute| Substitute {
            is_taken: one.is_taken || (one.place == place && self.can_take(one)),
            ..*one
        };
        self.substitutes = self.substitutes.iter().map(taken).collect();
    }

    /// Returns the offset of the message that a pop would deliver in a place.
    fn occupant(&self, place: i64) -> Option<i64> {
        let decisions =
            self.substitutes.iter().filter(|one| one.place == place && (one.is_taken || self.can_take(one)));
        decisions.max_by_key(|one| one.replay.unwrap_or(i64::MAX)).map_or(Some(place), |one| one.replay)
    }

    /// Returns the place in which the group is yet to get the message at `offset`.
    pub fn place_ahead(&self, offset: i64) -> Option<i64> {
        let mut places = self
            .substitutes
            .iter()
            .filter(|one| one.replay == Some(offset))
            .map(|one| one.place)
            .chain(self.place_of_replay(offset).is_none().then_some(offset));
        places.find(|&place| place > self.floor && place >= self.first_stored).and_then(|place| {
            let stays = self.substitutes.iter().any(|one| one.place == offset);
            Some(if stays { offset } else { place }).filter(|&place| self.occupant(place) == Some(offset))
        })
    }

    /// The replay of the blocking dead letter overrules an earlier discard.
    pub fn overrule_discards(&mut self) {
        if self.awaited_replay().is_some() {
            self.substitutes.retain(|one| one.place != self.floor || one.replay.is_some());
        }
    }

    pub fn is_held_up(&self) -> bool {
        self.blocked_by.is_some() || self.replay.is_some()
    }

    /// Returns the offset at which the next lease begins.
    pub fn next_offset(&self) -> i64 {
        self.replay.unwrap_or(self.floor + 1)
    }

    /// Returns the last decision about a place.
    pub fn substitute_in(&self, place: i64) -> Option<Substitute> {
        let taken = self.substitutes.iter().filter(|one| one.is_taken && one.place == place);
        taken.max_by_key(|one| one.replay.unwrap_or(i64::MAX)).copied()
    }

    pub fn place_of_replay(&self, offset: i64) -> Option<i64> {
        self.substitutes.iter().find(|one| one.is_taken && one.replay == Some(offset)).map(|one| one.place)
    }

    /// Returns whether this is a replay whose place the group has yet to reach.
    pub fn is_ahead(&self, offset: i64) -> bool {
        let place = self.place_of_replay(offset).filter(|&place| place > self.floor && place >= self.first_stored);
        place.and_then(|place| self.substitute_in(place)?.replay) == Some(offset)
    }

    /// Returns the replay of the blocking dead letter.
    pub fn awaited_replay(&self) -> Option<i64> {
        self.substitutes.iter().find(|one| Some(one.death) == self.blocked_by)?.replay
    }

    /// Forgets the lease and all counts.
    pub fn start_afresh(&mut self) {
        self.messages.clear();
        self.failures = Failures::default();
    }

    /// Makes the next move in an ordered partition that no open dead letter blocks. Returns `None` before a message, or at the end.
    pub fn advance(&mut self, partition: &Partition) -> Option<Move> {
        if self.blocked_by.is_some() {
            self.replay = self.awaited_replay();
            self.overrule_discards();
            self.take(self.floor);
            self.blocked_by = None;
            return Some(Move::GoesOn);
        }
        if self.replay.is_some() {
            self.replay.take_if(|replay| *replay < partition.start)?;
            self.start_afresh();
            return Some(Move::GoesOn);
        }
        let next = partition.since(partition.start.max(self.floor + 1)).first().map(|message| message.offset);
        // An unfinished replay keeps its turn when retention deletes the original, and so does a dead letter.
        let owed = self.substitutes.iter().filter(|one| self.can_take(one) && one.replay >= Some(partition.start));
        let deleted = owed.map(|one| one.place).filter(|place| (self.floor + 1..partition.start).contains(place)).min();
        let is_reached =
            |&(&at, death): &(&i64, &Option<Death>)| Some(at) == next || (at < partition.start && death.is_some());
        if let Some((&place, &death)) = self.dead_ahead.range(self.floor + 1..).find(is_reached)
            && deleted.is_none_or(|earlier| earlier >= place)
        {
            self.dead_ahead.remove(&place);
            (self.floor, self.blocked_by) = (place, death);
            self.start_afresh();
            return Some(Move::GoesOn);
        }
        if let Some(place) = deleted.filter(|_| self.has_cursor) {
            self.take(place);
            (self.floor, self.replay) = (place, self.occupant(place));
            self.start_afresh();
            return Some(Move::GoesOn);
        }
        let next = next?;
        let made = match self.place_of_replay(next) {
            Some(_) => Move::GoesOn,
            None => {
                self.take(next);
                self.replay = self.substitute_in(next)?.replay;
                Move::SkipsOriginal(next)
            }
        };
        self.floor = next;
        self.start_afresh();
        Some(made)
    }

    /// Returns the messages that can share a lease, after the last [`Self::advance`]. A replay comes alone.
    pub fn next_batch(&self, partition: &Partition) -> Vec<Rc<Message>> {
        if let Some(replay) = self.replay {
            return vec![partition.message(replay).clone()];
        }
        let is_plain = |offset| {
            self.place_of_replay(offset).is_none()
                && self.occupant(offset) == Some(offset)
                && !self.dead_ahead.contains_key(&offset)
        };
        let later = partition.since(partition.start.max(self.floor + 1));
        later.iter().take_while(|message| is_plain(message.offset)).cloned().collect()
    }
}

impl State {
    pub fn blocking_option(&self, queue: Name, group: Name) -> Option<bool> {
        self.group(queue, group)?.own.get(OPTION)?.as_bool()
    }

    /// Returns whether the group has had the option, or has inherited decisions with its name.
    pub fn knows_blocks(&self, queue: Name, group: Name) -> bool {
        self.blocking_option(queue, group).is_some() || self.substitutes.keys().any(|key| key.1 == group)
    }

    pub fn death_blocks(&self, place: &Place) -> bool {
        self.blocking_option(place.queue, place.group) == Some(true)
            && !self.is_parallel(place)
            && !["Default", URGENT, LOW].contains(&place.partition)
    }

    /// Returns the offset of the open dead letter at which the position stands.
    pub fn undecided_offset(&self, place: &Place) -> Option<i64> {
        self.position(place).blocked_by.filter(|&death| self.is_undecided(place, death)).map(|death| death.offset)
    }

    fn is_undecided(&self, place: &Place, death: Death) -> bool {
        let letter = self.dead_letters.get(&(place.partition_id.clone(), death.offset, place.group));
        letter.is_some_and(|letter| letter.status == "pending")
    }

    /// Returns whether a blocking group has leased a message whose dead letter is closed.
    pub fn may_block_again(&self) -> bool {
        self.places().iter().filter(|place| self.death_blocks(place)).any(|place| {
            let letter = |offset| self.dead_letters.get(&(place.partition_id.clone(), offset, place.group));
            self.position(place).leases().any(|(offset, _)| letter(offset).is_some_and(|one| one.status != "pending"))
        })
    }

    pub fn is_blocked(&self, place: &Place) -> bool {
        self.death_blocks(place) && self.undecided_offset(place).is_some()
    }

    /// Returns the replay for which a second reading has skipped this original, or this earlier replay.
    pub fn replay_in_place_of(&self, place: &Place, message: &Message) -> Option<&Rc<Message>> {
        let position = self.position(place);
        let replay =
            position.substitute_in(position.place_of_replay(message.offset).unwrap_or(message.offset))?.replay?;
        (replay != message.offset).then(|| self.partition(place).message(replay))
    }

    /// A flow counts a skipped original with the outcome of the replay in its place.
    pub fn counted_ending(&self, place: &Place, message: &Message) -> Option<Ending> {
        let own = self.ending(place, message)?;
        match self.replay_in_place_of(place, message).filter(|_| own.outcomes.contains(&Outcome::Skipped)) {
            Some(replay) => self.ending(place, replay),
            None => Some(own),
        }
    }

    /// Returns the messages that the next lease of an ordered partition can have.
    pub fn next_in_order(&self, place: &Place) -> Vec<Rc<Message>> {
        if self.is_blocked(place) {
            return Vec::new();
        }
        let (mut position, partition) = (self.position(place), self.partition(place));
        while position.advance(partition).is_some() {
            if position.blocked_by.is_some_and(|death| self.death_blocks(place) && self.is_undecided(place, death)) {
                return Vec::new();
            }
        }
        position.next_batch(partition)
    }
}
