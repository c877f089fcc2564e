//! What one group must get of one key: a list of places, in which a decision about a dead letter replaces the event.

use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub struct Event {
    pub offset: i64,
    pub number: i64,
    /// False if its type is ignored, or its deadline has passed.
    pub is_handled: bool,
    pub is_expired: bool,
}

#[derive(Clone, Debug)]
pub struct Place {
    pub offset: i64,
    /// The original, or its last replay or repair. `None` after a discard.
    pub event: Option<Event>,
    /// Whether it began as a replay for this group only.
    pub is_private: bool,
}

#[derive(Clone, Default, Debug)]
pub struct Account {
    pub places: Vec<Place>,
    /// The places before this offset are done.
    pub next: i64,
    pub is_blocked: bool,
    /// The later places whose events are open dead letters.
    pub reserved: BTreeSet<i64>,
    /// The place and the number of each event that has had its effect, in the order of the effects.
    pub effects: Vec<(i64, i64)>,
    /// Whether an event was left behind or replayed without a block.
    pub is_outside_law: bool,
}

impl Account {
    pub fn append(&mut self, event: &Event, is_private: bool) {
        self.places.push(Place { offset: event.offset, event: Some(event.clone()), is_private });
        self.is_outside_law |= is_private;
    }

    /// Returns the events that the handlers have yet to complete, each with its place.
    pub fn owed(&self) -> impl Iterator<Item = (i64, &Event)> {
        let open = self.places.iter().filter(|place| place.offset >= self.next);
        open.filter_map(|place| Some((place.offset, place.event.as_ref().filter(|event| event.is_handled)?)))
    }

    pub fn blocking_offset(&self) -> Option<i64> {
        self.owed().next().filter(|_| self.is_blocked).map(|(_, event)| event.offset)
    }

    pub fn complete(&mut self) {
        let (place, event) = self.owed().next().expect("an event");
        let number = event.number;
        self.effects.push((place, number));
        self.next = place + 1;
        self.is_blocked = false;
    }

    pub fn fail(&mut self) {
        let (place, _) = self.owed().next().expect("an event");
        self.next = place;
        self.is_blocked = true;
    }

    fn is_next_reserved(&self) -> bool {
        self.owed().next().is_some_and(|(place, _)| self.reserved.contains(&place))
    }

    pub fn reach_reservation(&mut self) {
        if self.is_next_reserved() {
            self.fail();
            self.reserved.remove(&self.next);
        }
    }

    /// Goes on without a decision about the dead letter.
    pub fn leave_dead_letter(&mut self) {
        if std::mem::take(&mut self.is_blocked) {
            self.next += 1;
            self.is_outside_law = true;
        }
    }

    pub fn decide(&mut self, event: Option<Event>) {
        self.replace(self.next, event);
        self.is_blocked = false;
    }

    pub fn replace(&mut self, offset: i64, event: Option<Event>) {
        self.places.iter_mut().find(|place| place.offset == offset).expect("a place").event = event;
    }

    pub fn start_again(&mut self) {
        self.next = 0;
        self.is_blocked = false;
        self.effects.clear();
        self.reserved.clear();
    }

    pub fn rebuild(&self) -> Self {
        Self { places: self.places.iter().filter(|place| !place.is_private).cloned().collect(), ..Self::default() }
    }

    pub fn delete_before(&mut self, offset: i64) {
        self.places.retain(|place| place.offset >= offset);
        self.effects.retain(|&(place, _)| place >= offset);
    }
}
