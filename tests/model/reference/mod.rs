//! The state that the documents describe: queues, messages, and how far each group is with each message. Nothing here
//! talks to PostgreSQL.

pub mod blocks;
pub mod duplicates;
pub mod failures;
pub mod kept_members;
pub mod ordered_acks;
pub mod outcomes;
pub mod position;
pub mod queue_options;

use crate::time::Moment;
use duplicates::Push;
use outcomes::{Ending, Flow};
use position::Position;
use queue_options::Options;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

/// The name of a queue, partition or group.
pub type Name = &'static str;

pub const QUEUE_MODE: Name = "__QUEUE_MODE__";
pub const URGENT: Name = "__URGENT__";
pub const LOW: Name = "__LOW__";

#[derive(Clone, Default)]
pub struct State {
    pub queues: BTreeMap<Name, Queue>,
    /// By queue and timer key.
    pub timers: BTreeMap<(Name, String), Timer>,
    /// By queue and name.
    pub schedules: BTreeMap<(Name, Name), Schedule>,
    pub dead_letters: BTreeMap<DeadLetterKey, DeadLetter>,
    /// The ids of the messages that `deadLetterTo` has copied, with their queues and partitions.
    pub copied: BTreeMap<String, (Name, Name)>,
    /// The ids of the messages of which a dead letter was replayed.
    pub replayed: BTreeSet<String>,
    /// The queues and the ids of all replays, by the id of the dead message.
    pub all_replays: BTreeMap<String, Vec<(Name, String)>>,
    /// The queue and the partition of each message that has had a result, by its id.
    pub homes_of_results: BTreeMap<String, (Name, Name)>,
    /// The queue and the id of the last replay, by the id of the dead message and its group.
    pub replays: BTreeMap<(String, Name), (Name, String)>,
    /// By the ids that pushes have returned, and that no message has got.
    pub aliases: BTreeMap<String, Alias>,
    /// By the number in the payload of their last job.
    pub flows: BTreeMap<i64, Flow>,
    /// The pops that count towards a rate limit.
    pub counted_pops: Vec<crate::history::CountedPop>,
    pub polls: Vec<Poll>,
    /// By partition id and the name of the group, which they outlast.
    pub substitutes: BTreeMap<(Rc<str>, Name), Vec<blocks::Substitute>>,
}

/// A dropped duplicate, or a replaced timer.
#[derive(Clone)]
pub struct Alias {
    pub queue: Name,
    /// It leads to one of these.
    pub originals: Vec<String>,
}

/// A pop of new messages from the queues whose option has this value.
#[derive(Clone)]
pub struct Poll {
    pub group: Name,
    pub option: &'static str,
    pub value: &'static str,
    pub at: i64,
}

#[derive(Clone)]
pub struct Queue {
    pub options: Options,
    /// The longest time for which the options have ever held back new messages.
    pub longest_delay: i64,
    /// Whether it has the preset of Queen MQ.
    pub is_of_queen_mq: bool,
    pub partitions: BTreeMap<Name, Partition>,
    pub groups: BTreeMap<Name, Group>,
    /// These start anew here, whatever they have polled.
    pub dropped_groups: BTreeSet<Name>,
}

#[derive(Clone, Default)]
pub struct Partition {
    pub id: Rc<str>,
    /// All messages in the order of their offsets, which can have holes. Retention has removed those before `start`.
    pub messages: Vec<Rc<Message>>,
    pub start: i64,
    /// The offset of the next message.
    pub end: i64,
}

#[derive(Debug)]
pub struct Message {
    pub offset: i64,
    pub id: String,
    /// The transaction id.
    pub key: String,
    /// The payload is `{"n": number}`.
    pub number: i64,
    pub stored_at: i64,
    pub deadline: Option<i64>,
    /// Whether deduplication was on from its push until it was stored.
    pub is_deduplicated: bool,
}

#[derive(Clone)]
pub struct Group {
    /// Differs from that of a dropped group with the same name.
    pub id: i64,
    /// In partitions without a position, the group starts with the messages stored at or after this time.
    pub start: i64,
    /// If it has subscribed to new messages: the last offset that was committed then, by partition id.
    pub old_messages: Option<BTreeMap<Rc<str>, i64>>,
    /// Whether it reads all partitions, and not only those that its pops have named.
    pub reads_all: bool,
    pub conflates: bool,
    /// What `configure_group` has set.
    pub own: serde_json::Map<String, serde_json::Value>,
    /// The queue's options with these on top. [`Queue::pass_options_on`] keeps them current.
    pub options: Option<Options>,
    pub is_paused: bool,
    /// Whether it has got a dead letter while `autoPauseCount` was set, since the views were last compared.
    pub may_be_paused: bool,
    /// No later than its last pop, or else its creation.
    pub active_at: i64,
    /// By partition id.
    pub positions: BTreeMap<Rc<str>, Position>,
    /// By partition id and offset.
    pub endings: BTreeMap<(Rc<str>, i64), Ending>,
    pub latest_former_start: i64,
}

#[derive(Clone)]
pub struct Timer {
    pub push: Push,
    pub due: Moment,
    /// Whether it was due while another transaction may have locked its partition.
    pub may_be_postponed: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Schedule {
    pub cron: &'static str,
    pub partition: Name,
    /// The payload is `{"n": number}`.
    pub number: i64,
    pub runs_left: Option<i64>,
    /// The time and the transaction id of a run that is due.
    pub due: Option<(i64, String)>,
}

/// Partition id, offset and group.
pub type DeadLetterKey = (Rc<str>, i64, Name);

#[derive(Clone)]
pub struct DeadLetter {
    pub queue: Name,
    pub partition: Name,
    pub message: Rc<Message>,
    pub status: &'static str,
    pub failures: i64,
}

/// A group in a partition. It refers to nothing after either was dropped, even if the name is used again.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Place {
    pub queue: Name,
    pub group: Name,
    pub partition: Name,
    pub group_id: i64,
    pub partition_id: Rc<str>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{} for {}", self.queue, self.partition, self.group)
    }
}

impl Queue {
    pub fn pass_options_on(&mut self) {
        for group in self.groups.values_mut() {
            let mut options = (*self.options.0).clone();
            group.own.iter().for_each(|(name, value)| options[name] = value.clone());
            group.options = Some(Options(Rc::new(options)));
        }
    }
}

impl Group {
    /// Returns the group as one that gets every message which the queue does not have yet.
    pub fn after_all_of(self, queue: &Queue) -> Self {
        let ends = queue.partitions.values().map(|partition| (partition.id.clone(), partition.last_offset()));
        Self { old_messages: Some(ends.collect()), ..self }
    }
}

impl Message {
    pub fn is_replay(&self) -> bool {
        self.key.starts_with("dlq:") || self.key.starts_with("repair:")
    }
}

impl Partition {
    pub fn last_offset(&self) -> i64 {
        self.end - 1
    }

    pub fn stored(&self) -> &[Rc<Message>] {
        self.since(self.start)
    }

    /// Returns the messages from this offset on.
    pub fn since(&self, offset: i64) -> &[Rc<Message>] {
        &self.messages[self.messages.partition_point(|message| message.offset < offset)..]
    }

    /// Returns how many offsets from `start` on have no message.
    pub fn holes(&self) -> i64 {
        self.end - self.start - self.stored().len() as i64
    }

    pub fn message(&self, offset: i64) -> &Rc<Message> {
        self.since(offset)
            .first()
            .filter(|message| message.offset == offset)
            .unwrap_or_else(|| violation!("no committed push has the offset {offset}"))
    }

    /// Returns the offset before the first message that was stored at or after this time.
    pub fn offset_before(&self, time: i64) -> i64 {
        self.messages.iter().find(|message| message.stored_at >= time).map_or(self.end, |first| first.offset) - 1
    }
}

impl State {
    pub fn group(&self, queue: Name, group: Name) -> Option<&Group> {
        self.queues[queue].groups.get(group)
    }

    pub fn place(&self, queue: Name, group: Name, partition: Name) -> Option<Place> {
        let partition_id = self.queues[queue].partitions.get(partition)?.id.clone();
        Some(Place { queue, group, partition, group_id: self.group(queue, group)?.id, partition_id })
    }

    pub fn places_of_group(&self, queue: Name, group: Name) -> Vec<Place> {
        self.queues[queue].partitions.keys().filter_map(|partition| self.place(queue, group, partition)).collect()
    }

    pub fn places_of_partition(&self, queue: Name, partition: Name) -> Vec<Place> {
        self.queues[queue].groups.keys().filter_map(|group| self.place(queue, group, partition)).collect()
    }

    /// Returns the queue and the name of each group.
    pub fn groups(&self) -> Vec<(Name, Name)> {
        self.queues.iter().flat_map(|(&name, queue)| queue.groups.keys().map(move |&group| (name, group))).collect()
    }

    pub fn places(&self) -> Vec<Place> {
        self.groups().into_iter().flat_map(|(queue, group)| self.places_of_group(queue, group)).collect()
    }

    pub fn exists(&self, place: &Place) -> bool {
        self.place(place.queue, place.group, place.partition).as_ref() == Some(place)
    }

    pub fn options(&self, queue: Name) -> &Options {
        &self.queues[queue].options
    }

    pub fn options_of(&self, queue: Name, group: Name) -> &Options {
        self.group(queue, group).and_then(|group| group.options.as_ref()).unwrap_or(self.options(queue))
    }

    pub fn options_at(&self, place: &Place) -> &Options {
        self.options_of(place.queue, place.group)
    }

    pub fn partition(&self, place: &Place) -> &Partition {
        &self.queues[place.queue].partitions[place.partition]
    }

    pub fn group_at(&self, place: &Place) -> &Group {
        &self.queues[place.queue].groups[place.group]
    }

    pub fn position(&self, place: &Place) -> Position {
        let group = self.group_at(place);
        let last_old = group.old_messages.as_ref().map_or(i64::MAX, |old| *old.get(&place.partition_id).unwrap_or(&-1));
        let initial = || Position::after(self.partition(place).offset_before(group.start).min(last_old));
        let substitutes = self.substitutes.get(&(place.partition_id.clone(), place.group)).filter(|_| !group.conflates);
        Position {
            substitutes: substitutes.cloned().unwrap_or_default(),
            first_stored: self.partition(place).start,
            ..group.positions.get(&place.partition_id).cloned().unwrap_or_else(initial)
        }
    }

    /// Returns whether the group surely counts as a reader of the partition. An empty pop may make it one, too.
    pub fn is_reader(&self, place: &Place) -> bool {
        self.group_at(place).reads_all || self.position(place).has_cursor
    }

    /// Returns whether retention has deleted the first message that the group had not settled. The failures of an ordered
    /// partition then end, at the latest with the next pop.
    pub fn has_lost_next(&self, place: &Place) -> bool {
        self.position(place).next_offset() < self.partition(place).start
    }

    /// Returns whether the options let several consumers work here.
    pub fn is_parallel(&self, place: &Place) -> bool {
        self.options_at(place).is_parallel(place.partition) && !self.group_at(place).conflates
    }

    pub fn queue_mut(&mut self, queue: Name) -> &mut Queue {
        self.queues.get_mut(queue).expect("a dropped queue is created again at once")
    }

    pub fn drop_group(&mut self, queue: Name, name: Name, id: i64) {
        self.polls.retain(|poll| poll.group != name);
        self.queue_mut(queue).dropped_groups.insert(name);
        self.queue_mut(queue).groups.retain(|_, group| group.id != id);
    }

    /// Changes the group, unless it was dropped.
    pub fn change_group(&mut self, queue: Name, id: i64, change: impl FnOnce(&mut Group)) {
        self.queue_mut(queue).groups.values_mut().find(|group| group.id == id).map(change);
    }

    /// Changes the position, unless its group or partition was dropped.
    pub fn change_position(&mut self, place: &Place, change: impl FnOnce(&mut Position)) {
        if self.exists(place) {
            let mut position = Position { has_cursor: true, ..self.position(place) };
            change(&mut position);
            self.change_group(place.queue, place.group_id, |group| {
                group.positions.insert(place.partition_id.clone(), position);
            });
        }
    }
}
