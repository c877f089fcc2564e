//! What became of messages, and the flows that count it.

use super::duplicates::Push;
use super::kept_members::Runs;
use super::{Alias, Message, Name, Place, State};
use crate::time::Moment;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Of several groups, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    Skipped,
    Settled,
    Completed,
    Cancelled,
    Expired,
    Dead,
}

/// The outcomes that queen may report.
pub type Outcomes = BTreeSet<Outcome>;

impl Outcome {
    pub const ALL: [Self; 6] =
        [Self::Skipped, Self::Settled, Self::Completed, Self::Cancelled, Self::Expired, Self::Dead];

    /// The skip of a seek ranks like a cancel.
    pub fn highest_rank(self) -> Self {
        if self == Self::Skipped { Self::Cancelled } else { self }
    }

    pub fn word(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Clone, Default)]
pub struct Ending {
    pub outcomes: Outcomes,
    /// The text that the consumer has sent, which may be no JSON.
    pub result: Option<String>,
    pub result_at: Option<Moment>,
}

#[derive(Clone, Default)]
pub struct Flow {
    pub id: String,
    pub last: Push,
    pub group: Option<Name>,
    pub is_sealed: bool,
    pub is_cancelled: bool,
    /// Whether it was cancelled whole.
    pub is_closed: bool,
    pub keeps_members: bool,
    pub stops: bool,
    /// Set when it has ended.
    pub counts: Option<Value>,
    /// By the number of their push.
    pub members: BTreeMap<i64, Member>,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub struct Member {
    pub queue: Name,
    pub partition: Name,
    pub id: String,
    /// The id that its push has returned. It differs from `id` after a debounce.
    pub pushed_as: String,
    /// Each outcome that it has had, because a seek or a new group lets a message end again.
    pub outcomes: Outcomes,
    pub has_surely_ended: bool,
    /// Whether its message is deleted.
    pub is_gone: bool,
    /// Only if its flow follows replays.
    pub runs: Runs,
}

impl Flow {
    pub fn follows_replays(&self) -> bool {
        self.keeps_members || self.stops
    }

    pub fn takes_members(&self) -> bool {
        self.counts.is_none() && !self.is_closed
    }

    pub fn keeps_last_job(&self) -> bool {
        self.counts.is_none() && !self.is_cancelled
    }

    /// Returns whether each counted outcome can belong to a member of its own. By Hall's theorem, that is so if every set
    /// of outcomes has enough members.
    pub fn allows(&self, count: impl Fn(Outcome) -> usize) -> bool {
        (0..1 << Outcome::ALL.len()).all(|bits: u32| {
            let set: Outcomes = Outcome::ALL.into_iter().filter(|&one| (bits >> one as u32) & 1 == 1).collect();
            let members = self.members.values().filter(|member| !member.outcomes.is_disjoint(&set)).count();
            set.into_iter().map(&count).sum::<usize>() <= members
        })
    }
}

impl State {
    /// Lets all ids and flows that have led to a timer lead to the push that replaces it.
    pub fn replace_timer(&mut self, old: String, new: &Push) {
        let id = new.message_id.clone().expect("the id of a timer");
        for member in self.flows.values_mut().flat_map(|flow| flow.members.values_mut()).filter(|one| one.id == old) {
            (member.id, member.partition) = (id.clone(), new.partition);
        }
        let alias = Alias { queue: new.queue, originals: vec![id] };
        self.aliases
            .values_mut()
            .filter(|earlier| earlier.originals == [&*old])
            .for_each(|earlier| *earlier = alias.clone());
        self.aliases.insert(old, alias);
    }

    /// Returns `None` unless the group has settled the message.
    pub fn ending(&self, place: &Place, message: &Message) -> Option<Ending> {
        self.position(place).is_settled(message.offset).then_some(())?;
        let group = self.group_at(place);
        let known = group.endings.get(&(place.partition_id.clone(), message.offset)).cloned();
        let mut outcomes = Outcomes::from([Outcome::Skipped]);
        // Retention has taken the place of this replay, before or after a dropped position had completed it.
        if self.position(place).place_of_replay(message.offset).is_some_and(|at| at < self.partition(place).start) {
            outcomes.extend([Outcome::Expired, Outcome::Completed]);
        }
        let mut ending = known.unwrap_or(Ending { outcomes, ..Ending::default() });
        // Neither a group's start nor a completion leaves a trace, so queen cannot always tell them apart.
        // A replay in the place of its original has that one's turn.
        let at = self.position(place).place_of_replay(message.offset);
        let stored = self.partition(place).stored();
        let turn = stored.iter().find(|one| Some(one.offset) == at).map_or(message.stored_at, |one| one.stored_at);
        let is_unclear = turn < group.start.max(group.latest_former_start) || group.conflates;
        if is_unclear && ending.outcomes.first() <= Some(&Outcome::Completed) {
            ending.outcomes.insert(Outcome::Settled);
        }
        Some(ending)
    }

    /// Returns the member with what this state adds to its history. `if_missing` is the outcome of one that has gone.
    pub fn observe(&self, flow: &Flow, mut member: Member, if_missing: Outcome) -> Member {
        let is_later = self.timers.values().any(|timer| timer.push.message_id.as_ref() == Some(&member.id))
            || self.flows.values().any(|child| child.id == member.id && child.keeps_last_job());
        if flow.follows_replays() {
            member.runs = self.observe_runs(&member, if_missing);
            // After a death, the count looks at replays, and at the groups that were moved or dropped.
            let had = member.runs.all_outcomes();
            let after_death = || if had.last() >= Some(&Outcome::Expired) { had } else { Outcomes::new() };
            member.outcomes.extend(self.exact_outcomes(flow, &member).unwrap_or_else(after_death));
        }
        if member.is_gone || is_later {
            return member;
        }
        let partition = self.queues[member.queue].partitions.get(member.partition);
        let Some(message) = partition.and_then(|found| found.stored().iter().find(|one| one.id == member.id)) else {
            member.outcomes.extend((!member.has_surely_ended).then_some(if_missing));
            // Another push has stored a replacement, so queen may not know why it is missing.
            member
                .outcomes
                .extend((!member.has_surely_ended && member.id != member.pushed_as).then_some(Outcome::Settled));
            return Member { has_surely_ended: true, is_gone: true, ..member };
        };
        let mut places = self.places_of_partition(member.queue, member.partition);
        places.retain(|place| flow.group.is_none_or(|name| name == place.group));
        let outcomes = |place: &Place| Some(self.counted_ending(place, message)?.outcomes);
        if flow.follows_replays() {
            // One group's death counts even if that group is dropped before the others have settled the member.
            member.outcomes.extend(places.iter().filter_map(outcomes).flatten().filter(|&one| one >= Outcome::Expired));
        }
        let readers = places.iter().filter(|place| flow.group.is_some() || self.is_reader(place));
        let least: Option<Outcomes> = readers.map(|place| outcomes(place)?.pop_first()).collect();
        if let Some(least) = &least {
            member.outcomes.extend(
                places.iter().filter_map(outcomes).flatten().filter(|&one| Some(&one.highest_rank()) >= least.last()),
            );
        }
        member.has_surely_ended =
            least.is_some_and(|least| !least.is_empty()) && places.iter().all(|place| outcomes(place).is_some());
        member
    }
}
