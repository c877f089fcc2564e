//! The members of flows that keep them: what each group has made of a member and of its replays, and what the flow must say.

use super::outcomes::{Flow, Member, Outcome, Outcomes};
use super::{Message, Name, Place, State};
use std::collections::{BTreeMap, BTreeSet};

/// A member or a replay in one group, over all its readings.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Run {
    pub outcomes: Outcomes,
    /// Of the last completion that had one.
    pub result: Option<String>,
    pub is_erased: bool,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub struct Runs {
    /// By message id and group.
    pub ended: BTreeMap<(String, Name), Run>,
    /// Whether each stored message has ended for all groups.
    stored: BTreeMap<String, bool>,
    /// The ids of its queue's groups when a message first ended.
    groups: BTreeMap<String, BTreeSet<i64>>,
    /// The outcomes of messages that were deleted before they had ended.
    deleted_early: Outcomes,
    /// Whether a seek, a deletion or a change of groups lets the time of the count decide between several outcomes.
    pub is_disturbed: bool,
}

impl Runs {
    /// Repeats the change from `before` to `after`, on top of what other transactions have committed.
    pub fn apply(&mut self, before: &Self, after: &Self) {
        for (key, run) in after.ended.iter().filter(|&(key, run)| before.ended.get(key) != Some(run)) {
            let own = self.ended.entry(key.clone()).or_default();
            *own = Run { outcomes: &own.outcomes | &run.outcomes, ..run.clone() };
        }
        self.stored.retain(|id, _| after.stored.contains_key(id) || !before.stored.contains_key(id));
        let changed = after.stored.iter().filter(|&(id, has_ended)| before.stored.get(id) != Some(has_ended));
        self.stored.extend(changed.map(|(id, &has_ended)| (id.clone(), has_ended)));
        self.groups.extend(after.groups.clone());
        self.deleted_early.extend(&after.deleted_early);
        self.is_disturbed |= after.is_disturbed;
    }

    /// Notes that a group which the model does not see may need the messages.
    pub fn doubt_endings(&mut self) {
        self.stored.values_mut().for_each(|has_ended| *has_ended = false);
    }

    pub fn all_outcomes(&self) -> Outcomes {
        self.ended.values().flat_map(|run| &run.outcomes).chain(&self.deleted_early).copied().collect()
    }

    fn outcomes_of(&self, id: &str, group: Name) -> Outcomes {
        self.ended.get(&(id.to_owned(), group)).map(|run| run.outcomes.clone()).unwrap_or_default()
    }
}

fn has_death(outcomes: &Outcomes) -> bool {
    outcomes.last() >= Some(&Outcome::Expired)
}

impl State {
    /// Returns the queues and ids of a member, of its replays, and of theirs.
    fn family(&self, member: &Member) -> Vec<(Name, String)> {
        let mut family = vec![(member.queue, member.id.clone())];
        let mut next = 0;
        while let Some((_, id)) = family.get(next).cloned() {
            family.extend(self.all_replays.get(&id).into_iter().flatten().cloned());
            next += 1;
        }
        family
    }

    fn find_stored(&self, queue: Name, id: &str) -> Option<(&Message, Vec<Place>)> {
        self.queues[queue].partitions.iter().find_map(|(&name, partition)| {
            Some((&**partition.stored().iter().find(|one| one.id == id)?, self.places_of_partition(queue, name)))
        })
    }

    /// Returns the member's runs with what this state adds.
    pub fn observe_runs(&self, member: &Member, if_missing: Outcome) -> Runs {
        let mut runs = member.runs.clone();
        for (queue, id) in self.family(member) {
            let groups: BTreeSet<i64> = self.queues[queue].groups.values().map(|group| group.id).collect();
            runs.is_disturbed |= runs.groups.get(&id).is_some_and(|first| *first != groups);
            let Some((message, places)) = self.find_stored(queue, &id) else {
                if runs.stored.remove(&id) == Some(false) {
                    runs.deleted_early.insert(if_missing);
                    runs.is_disturbed = true;
                }
                continue;
            };
            let mut has_ended = places.iter().any(|place| self.is_reader(place));
            for place in &places {
                let earlier = runs.outcomes_of(&id, place.group);
                let ending = self.ending(place, message).unwrap_or_default();
                runs.is_disturbed |= !self.is_reader(place) || (!earlier.is_empty() && earlier != ending.outcomes);
                has_ended &= !ending.outcomes.is_empty();
                if !ending.outcomes.is_empty() {
                    runs.groups.entry(id.clone()).or_insert_with(|| groups.clone());
                    let run = runs.ended.entry((id.clone(), place.group)).or_default();
                    run.outcomes.extend(ending.outcomes);
                    run.result = ending.result.or(run.result.take());
                }
            }
            runs.stored.insert(id, has_ended);
        }
        runs
    }

    /// Deletes the results of a queue, or of one partition.
    pub fn erase_kept_results(&mut self, queue: Name, only: Option<Name>) {
        let is_erased =
            |id: &str| self.homes_of_results.get(id).is_some_and(|home| *home == (queue, only.unwrap_or(home.1)));
        for member in self.flows.values_mut().flat_map(|flow| flow.members.values_mut()) {
            member.runs.ended.iter_mut().for_each(|((id, _), run)| run.is_erased |= is_erased(id));
        }
    }

    /// Returns how a kept member stands after its replays, which is empty while it is unfinished. Returns `None` if timing decides.
    pub fn exact_outcomes(&self, flow: &Flow, member: &Member) -> Option<Outcomes> {
        let is_known = member.runs.stored.contains_key(&member.id) || member.runs.groups.contains_key(&member.id);
        let has_group = flow.group.is_none_or(|name| self.group(member.queue, name).is_some());
        (is_known && has_group && !member.runs.is_disturbed)
            .then(|| self.in_groups(member, member.queue, &member.id, flow.group))
    }

    /// The named group counts if the queue has it, and else the worst of all.
    fn in_groups(&self, member: &Member, queue: Name, id: &str, named: Option<Name>) -> Outcomes {
        let named = named.filter(|&name| self.group(queue, name).is_some());
        let groups = self.queues[queue].groups.keys().filter(|&&group| named.is_none_or(|name| name == group));
        let each: Vec<Outcomes> = groups.map(|&group| self.in_group(member, queue, id, group)).collect();
        if each.iter().any(Outcomes::is_empty) {
            return Outcomes::new();
        }
        let least = each.iter().filter_map(Outcomes::first).max().copied();
        each.into_iter().flatten().filter(|one| Some(one.highest_rank()) >= least).collect()
    }

    fn in_group(&self, member: &Member, queue: Name, id: &str, group: Name) -> Outcomes {
        let own = member.runs.outcomes_of(id, group);
        let mut outcomes = match self.replays.get(&(id.to_owned(), group)) {
            _ if !has_death(&own) => return own,
            Some((to_queue, replay)) => self.in_groups(member, to_queue, replay, Some(group)),
            None => own,
        };
        if outcomes.first().is_some_and(|&least| least < Outcome::Completed) {
            // If the group may only have begun behind the replay, others stand in, or the death stands.
            outcomes.extend(member.runs.all_outcomes());
        } else if has_death(&outcomes) {
            // The replay of another group's dead letter serves as well.
            let replays = self.family(&Member { queue, id: id.to_owned(), ..Member::default() });
            let shared =
                replays.iter().filter(|(of, _)| *of == queue).map(|(_, id)| member.runs.outcomes_of(id, group));
            match shared.filter(|other| other.is_empty() || other.contains(&Outcome::Completed)).max() {
                Some(unclear) if unclear.len() > 1 => outcomes.extend(unclear),
                Some(better) => outcomes = better,
                None => {}
            }
        }
        outcomes
    }

    /// Returns whether a last job relies on the result that this group stores for a message.
    pub fn needs_result(&self, id: &str, group: Name) -> bool {
        let relies = |flow: &&Flow| {
            flow.keeps_members && flow.stops && flow.keeps_last_job() && flow.group.is_none_or(|name| name == group)
        };
        let mut members = self.flows.values().filter(relies).flat_map(|flow| flow.members.values());
        members.any(|member| self.family(member).iter().any(|(_, other)| other == id))
    }

    /// Returns whether a member that has ended still holds its flow back: by an unfinished replay, or by an open dead letter that stops it.
    pub fn awaits_replay(&self, flow: &Flow, member: &Member) -> bool {
        let is_open = |id: &str| self.dead_letters.values().any(|one| one.message.id == id && one.status == "pending");
        self.family(member).iter().any(|(_, id)| {
            (flow.stops && is_open(id)) || (*id != member.id && member.runs.stored.get(id) == Some(&false))
        })
    }
}
