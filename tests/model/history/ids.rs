//! The law of ids: **every id that a push has returned leads to its job, until retention ends it.** The other checks judge
//! the message that does the job. These demand the same answers for its earlier ids, and act through them.

use super::History;
use crate::connection::Connection;
use crate::reference::duplicates::Push;
use crate::reference::outcomes::Outcome;
use crate::reference::{Alias, Message, Name, Place, State, Timer};

impl State {
    fn has_job(&self, queue: Name, id: &str) -> bool {
        self.queues[queue].partitions.values().flat_map(|one| one.stored()).any(|message| message.id == id)
            || self.timers.values().any(|timer| timer.push.message_id.as_deref() == Some(id))
    }

    /// Returns each id that has moved on within a queue, with the ids to one of which it leads.
    fn moved_ids(&self, queue: Name, group: Name) -> Vec<(String, Alias)> {
        let mut moved: Vec<_> = self.aliases.clone().into_iter().collect();
        for place in self.places_of_group(queue, group).iter().filter(|place| self.is_reader(place)) {
            for message in self.partition(place).stored() {
                if let Some((queue, replay)) = self.replays.get(&(message.id.clone(), group)).cloned()
                    && self
                        .ending(place, message)
                        .is_some_and(|ending| ending.outcomes.first() >= Some(&Outcome::Expired))
                {
                    moved.push((message.id.clone(), Alias { queue, originals: vec![replay] }));
                }
            }
        }
        moved.retain(|(_, alias)| alias.queue == queue && alias.originals.iter().all(|id| self.has_job(queue, id)));
        moved
    }
}

impl History {
    pub(super) fn note_duplicate(&mut self, push: &Push) {
        let (state, Some(id)) = (self.state(), &push.message_id) else { return };
        let stored =
            state.queues[push.queue].partitions.get(push.partition).map_or(&[][..], |partition| partition.stored());
        let originals: Vec<_> =
            stored.iter().filter(|one| Some(&one.key) == push.key.as_ref()).map(|one| one.id.clone()).collect();
        if !originals.is_empty() && !originals.contains(id) {
            self.note_alias(id.clone(), Alias { queue: push.queue, originals });
        }
    }

    pub(super) fn note_alias(&mut self, id: String, alias: Alias) {
        self.coverage.aliases += 1;
        self.change(move |state| _ = state.aliases.insert(id.clone(), alias.clone()));
    }

    /// Returns an id with which a call acts on a timer, preferably one that it has replaced.
    pub(super) fn id_of_timer(&mut self, state: &State, timer: &Timer) -> Option<String> {
        let own = timer.push.message_id.as_deref()?;
        let earlier: Vec<_> =
            state.aliases.iter().filter(|(_, alias)| alias.originals == [own]).map(|(id, _)| id.clone()).collect();
        self.random.any(&earlier).or(Some(own.to_owned()))
    }

    /// Returns an id with which a call acts on this message, preferably an earlier one. `None` if its own has moved on.
    pub(super) fn id_of(&mut self, state: &State, place: &Place, message: &Message) -> Option<String> {
        if state.position(place).is_settled(message.offset)
            && state.replays.contains_key(&(message.id.clone(), place.group))
        {
            return None;
        }
        let mut earlier = state.moved_ids(place.queue, place.group);
        earlier.retain(|(_, alias)| alias.originals == [message.id.as_str()]);
        Some(self.random.any(&earlier).map_or(message.id.clone(), |(id, _)| id))
    }
}

pub fn check_ids(connection: &Connection, state: &State) {
    for (queue, group) in state.groups() {
        for (id, Alias { originals, .. }) in state.moved_ids(queue, group) {
            let answers = connection.read_rows(&format!(
                "SELECT r.*, queen.job_state('{queue}', id, '{group}')
                   FROM unnest('{{{id},{}}}'::uuid[]) id, queen.job_result('{queue}', id, '{group}') r",
                originals.join(",")
            ));
            ensure!(
                answers[1..].contains(&answers[0]),
                "id: for {group}, {id} leads to none of {originals:?}: {answers:?}"
            );
        }
    }
}
