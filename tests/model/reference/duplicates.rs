//! Whether a push is a duplicate: by the window of its queue, or by `unique_until`.

use super::{Message, Name, Place, State};
use crate::time::{Answer, Moment};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unique {
    Settled,
    Started,
    /// Either, for a timer. Its message is dropped only beside one with the same payload, and no two have that here.
    Due,
}

/// A message on its way into a partition.
#[derive(Clone, Debug, Default)]
pub struct Push {
    pub queue: Name,
    pub partition: Name,
    pub number: i64,
    /// The transaction id.
    pub key: Option<String>,
    pub unique: Option<Unique>,
    pub deadline: Option<i64>,
    /// If the call has returned it.
    pub message_id: Option<String>,
    /// Whether deduplication was on at the call.
    pub is_deduplicated: bool,
    /// Whether it was a duplicate, and waits for the commit to decide.
    pub is_kept: bool,
}

impl Push {
    pub fn repeats(&self, other: &Self) -> bool {
        self.key.is_some() && (self.queue, self.partition, &self.key) == (other.queue, other.partition, &other.key)
    }
}

impl State {
    /// Returns whether a stored message makes the push a duplicate. `may_have_started` tells whether a pop that is not
    /// part of this state, such as an uncommitted one, may have got the message.
    pub fn is_duplicate(&self, push: &Push, now: Moment, may_have_started: impl Fn(&Place, i64) -> bool) -> Answer {
        let Some(partition) = self.queues[push.queue].partitions.get(push.partition) else { return Answer::No };
        let places = self.places_of_partition(push.queue, push.partition);
        let window = self.options(push.queue).duration("dedupWindowSeconds");
        // A group that reads a discarded message again will skip it.
        let is_done = |place: &Place, offset| {
            let position = self.position(place);
            let is_discarded = position.substitute_in(offset).is_some_and(|one| one.replay.is_none());
            position.is_settled(offset) || (is_discarded && !self.is_parallel(place))
        };
        let stops_push = |original: &Message| match push.unique {
            None => window.map_or(Answer::No, |window| {
                let is_known =
                    if original.is_deduplicated && push.is_deduplicated { Answer::Yes } else { Answer::Maybe };
                now.is_before(Moment::exactly(original.stored_at + window)).and(is_known)
            }),
            Some(Unique::Due) => Answer::No,
            Some(Unique::Settled) => self.holds_for_all(&places, |place| is_done(place, original.offset)).negated(),
            Some(Unique::Started) => {
                let has_started = |place: &Place| {
                    let mut progress = self.position(place).progress(original.offset);
                    progress.is_settled = is_done(place, original.offset);
                    match progress.attempts > 0 || (progress.is_settled && self.is_reader(place)) {
                        true => Answer::Yes,
                        false if progress.is_settled || may_have_started(place, original.offset) => Answer::Maybe,
                        false => Answer::No,
                    }
                };
                places.iter().map(has_started).fold(Answer::No, Answer::or).negated()
            }
        };
        let originals = partition.stored().iter().rev().filter(|message| Some(&message.key) == push.key.as_ref());
        // A message that has given up its unique key need not get it back when a group is moved back.
        let answers = originals.enumerate().map(|(newer, original)| match push.unique {
            Some(_) if newer > 0 => stops_push(original).and(Answer::Maybe),
            _ => stops_push(original),
        });
        answers.fold(Answer::No, Answer::or)
    }

    /// Returns whether the partition has readers, and all of them have settled the message.
    pub fn is_settled_by_all(&self, places: &[Place], offset: i64) -> Answer {
        self.holds_for_all(places, |place| self.position(place).is_settled(offset))
    }

    fn holds_for_all(&self, places: &[Place], is_done: impl Fn(&Place) -> bool) -> Answer {
        let is_reader = |place: &Place| if self.is_reader(place) { Answer::Yes } else { Answer::Maybe };
        let has_reader = places.iter().map(is_reader).fold(Answer::No, Answer::or);
        let behind = places.iter().filter(|place| !is_done(place));
        has_reader.and(behind.map(is_reader).fold(Answer::No, Answer::or).negated())
    }
}

pub fn is_unique_key(key: &str) -> bool {
    ["settled", "started"].contains(&key)
}
