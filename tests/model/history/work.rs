//! The uncommitted work of a transaction. A session sees the committed state with its own changes applied to it.

use super::arrivals::Arrival;
use super::{CountedPop, History};
use crate::reference::duplicates::Push;
use crate::reference::outcomes::Outcome;
use crate::reference::position::{Position, Progress};
use crate::reference::{Name, Place, State};
use std::rc::Rc;

type Change = Rc<dyn Fn(&mut State)>;

/// What an open transaction may keep from others until it ends.
#[derive(Clone, PartialEq, Debug)]
pub enum Hold {
    /// All deliveries of a queue.
    Queue(Name),
    /// All deliveries of a queue to a group.
    Group(Name, Name),
    /// It has popped or acknowledged for a queue and group, in one partition or in any. That may hide ordered
    /// partitions, and those messages of parallel ones that were taken before.
    Visit(Name, Name, Option<Name>),
    /// It has changed this position. Nobody else may get a message there.
    Position(Place),
    /// It has changed this message of a parallel partition. Nobody else may get it.
    Message(Place, i64),
    /// It has leased this message of a parallel partition, which counts towards the limits.
    Leased(Place, i64),
    /// It has made this pop under a rate limit.
    Counted(CountedPop),
    /// It has settled a message of this lease. For it, the lease of the others in that batch lasts until it ends.
    Batch(Place, Rc<str>),
    /// It has stored messages in a queue.
    Append(Name),
    /// It has set or cancelled the timer with this queue and key.
    Timer(Name, String),
    /// Locks that hide no message.
    Locks,
}

#[derive(Clone, Default)]
pub struct Work {
    changes: Vec<Change>,
    pub holds: Vec<Hold>,
    /// The pushes that the commit stores.
    pub pending: Vec<Push>,
    /// Whether one of them is or was [kept](Push::is_kept).
    pub has_kept: bool,
    /// The timers that it has pushed without locking them.
    pub debounced: Vec<(Name, String)>,
    /// The pushes that `PREPARE TRANSACTION` has stored or dropped. Nobody can see which before the commit.
    pub prepared: Vec<Arrival>,
}

impl Work {
    pub fn apply_to(&self, state: &mut State) {
        self.changes.iter().for_each(|change| change(state));
    }
}

impl History {
    pub(super) fn work(&mut self) -> &mut Work {
        &mut self.sessions[self.current].work
    }

    /// Returns the state as the current session sees it.
    pub(super) fn state(&self) -> State {
        let mut state = self.committed.clone();
        self.session().work.apply_to(&mut state);
        state
    }

    /// Records a change. It is applied to whatever is committed by then, so it must set only what the call has locked.
    pub(super) fn change(&mut self, change: impl Fn(&mut State) + 'static) {
        self.work().changes.push(Rc::new(change));
    }

    pub(super) fn hold(&mut self, hold: Hold) {
        self.work().holds.push(hold);
    }

    pub(super) fn write_position(&mut self, place: &Place, position: Position) {
        let conflates = self.state().group_at(place).conflates;
        self.end_up_to(place, &position, |at| {
            if conflates && at < position.floor { Outcome::Skipped } else { Outcome::Completed }
        });
        self.hold(Hold::Position(place.clone()));
        let (place, position) = (place.clone(), Position { has_cursor: true, ..position });
        self.change(move |state| state.change_position(&place, |old| *old = position.clone()));
    }

    /// Changes one message of a parallel partition.
    pub(super) fn write_progress(&mut self, place: &Place, offset: i64, progress: Progress) {
        if progress.is_settled {
            self.end_as(place, offset, [Outcome::Completed]);
        }
        self.hold(Hold::Message(place.clone(), offset));
        if let (Some(lease), None) = (self.state().position(place).progress(offset).lease, &progress.lease) {
            self.hold(Hold::Batch(place.clone(), lease.id));
        }
        self.record_taken(place, offset);
        self.convert(place);
        let place = place.clone();
        self.change(move |state| {
            state.change_position(&place, |position| {
                position.turn_parallel();
                position.messages.insert(offset, progress.clone());
            })
        });
    }

    pub(super) fn record_taken(&mut self, place: &Place, offset: i64) {
        let highest = self.highest_taken.entry(place.clone()).or_insert(offset);
        *highest = offset.max(*highest);
    }

    pub(super) fn may_have_been_taken(&self, place: &Place, offset: i64) -> bool {
        self.highest_taken.get(place).is_some_and(|&highest| offset <= highest)
    }

    /// Returns what the other sessions hold now.
    pub(super) fn held_by_others(&self) -> impl Iterator<Item = &Hold> {
        let others = self.sessions.iter().enumerate().filter(|(index, _)| *index != self.current);
        others.flat_map(|(_, session)| &session.work.holds)
    }

    /// Returns what the other sessions held at any time during the last call.
    pub(super) fn held_during_call(&self) -> impl Iterator<Item = &Hold> {
        self.held_by_others().chain(&self.just_released)
    }

    pub(super) fn is_alone(&self) -> bool {
        self.held_during_call().next().is_none()
    }

    pub(super) fn is_changed_by_others(&self, place: &Place, offset: i64) -> bool {
        self.held_by_others().any(|hold| hold.changes(place, offset))
    }
}

impl Hold {
    pub fn changes(&self, place: &Place, offset: i64) -> bool {
        matches!(self, Self::Position(held) if held == place)
            || matches!(self, Self::Message(held, at) if held == place && *at == offset)
    }

    pub fn stops(&self, queue: Name, group: Name) -> bool {
        *self == Self::Queue(queue) || *self == Self::Group(queue, group)
    }

    pub fn visits(&self, place: &Place) -> bool {
        matches!(self, Self::Visit(queue, group, partition)
            if (*queue, *group) == (place.queue, place.group) && partition.is_none_or(|name| name == place.partition))
    }
}
