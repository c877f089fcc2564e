//! An operator's calls for groups: seek, pause, a new start, and drops.

use super::work::Hold;
use super::{History, literal};
use crate::connection::Json;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Position;
use crate::reference::{Name, Partition, Place, QUEUE_MODE, State};
use crate::themes::BY_NAME;

const SKIP_REFUSED: &str = "QN015";

impl History {
    /// Returns the time of a message of the queue, or the time before all.
    fn random_time(&mut self, queue: Name) -> i64 {
        let state = self.state();
        let messages = state.queues[queue].partitions.values().flat_map(|partition| partition.stored());
        let times: Vec<i64> = messages.map(|message| message.stored_at).collect();
        self.random.any(&times).filter(|_| self.random.once_in(2)).unwrap_or(i64::MIN)
    }

    pub(super) fn seek(&mut self) {
        let (queue, group, partition) = (self.random_queue(), self.random_group(), self.random_partition());
        let only = (self.random.once_in(3) || group == BY_NAME).then_some(partition);
        let time = self.random.once_in(2).then(|| self.random_time(queue));
        self.seek_to(queue, group, only, time);
    }

    pub(super) fn rewind(&mut self) {
        let queue = self.random_queue();
        self.seek_to(queue, self.theme.groups[0], None, Some(i64::MIN));
    }

    /// Without a `time`, seeks to the end.
    fn seek_to(&mut self, queue: Name, group: Name, only: Option<Name>, time: Option<i64>) {
        if !self.flush_for(queue) {
            return;
        }
        let state = self.state();
        let is_new = state.group(queue, group).is_none();
        let is_missing = only.is_some_and(|name| !state.queues[queue].partitions.contains_key(name));
        if is_missing || (is_new && time.is_some_and(|time| time != i64::MIN) && self.is_appending()) {
            return;
        }
        let target = time.map_or("to_end => true".to_owned(), |time| format!("to_timestamp => {}", timestamp(time)));
        let seek = format!("SELECT queen.seek('{queue}', '{group}', {target}, partition => {}", literal(only));
        let is_guarded = time.is_some() && !is_new && self.step.is_multiple_of(2);
        let may_skip = time.is_some() && !is_new && !is_guarded;
        let is_in_doubt = self.held_by_others().next().is_some();
        let errors: &[&str] = if is_guarded { &[SKIP_REFUSED] } else { &[] };
        let moved = match self.try_call(&format!("{seek}, allow_skip => {may_skip})"), errors) {
            Ok(moved) => moved,
            Err(code) => {
                let places = state.places_of_group(queue, group);
                let has_reason = |place: &Place| {
                    let position = state.position(place);
                    only.is_none_or(|name| name == place.partition)
                        && (would_skip(&state, place, time)
                            || position.is_held_up()
                            || !position.substitutes.is_empty())
                };
                let is_right = code != SKIP_REFUSED || is_in_doubt || places.iter().any(has_reason);
                ensure!(is_right, "the seek is refused, although it skips nothing");
                return;
            }
        };
        self.hold(Hold::Group(queue, group));
        if is_new {
            let new = self.new_group(time.unwrap_or(self.now.earliest), only.is_none());
            let new = if time.is_none() { new.after_all_of(&self.state().queues[queue]) } else { new };
            self.change(move |state| _ = state.queue_mut(queue).groups.insert(group, new.clone()));
        }
        let state = self.state();
        let mut places = state.places_of_group(queue, group);
        places.retain(|place| only.is_none_or(|name| name == place.partition));
        ensure_same!(moved.number(), places.len() as i64, "the result of seek");
        for place in places {
            let partition = state.partition(&place);
            let floor = floor_at(partition, time);
            ensure!(!is_guarded || !would_skip(&state, &place, time), "lost: the seek skips a message unasked");
            let is_parallel = state.position(&place).is_parallel;
            self.end_up_to(&place, &Position::after(floor), |_| Outcome::Skipped);
            self.leave_position(&place);
            if is_parallel {
                self.untake_after(&place, floor);
            }
            let old = self.state().position(&place);
            let (id, partition_id) = (place.group_id, place.partition_id.clone());
            self.change(move |state| {
                state.change_group(queue, id, |group| {
                    group
                        .endings
                        .retain(|key, _| key.0 != partition_id || old.place_of_replay(key.1).unwrap_or(key.1) <= floor)
                })
            });
            self.write_position(&place, Position { is_parallel, ..Position::after(floor) });
        }
    }

    pub(super) fn pause(&mut self) {
        let (queue, group) = (self.random_queue(), self.random_group());
        self.set_paused(queue, group, true);
    }

    pub(super) fn resume(&mut self) {
        let state = self.state();
        let mut paused = state.groups();
        paused.retain(|(queue, group)| state.queues[queue].groups[group].is_paused);
        if let Some((queue, group)) = self.random.any(&paused) {
            self.set_paused(queue, group, false);
        }
    }

    pub(super) fn set_paused(&mut self, queue: Name, name: Name, is_paused: bool) {
        let function = if is_paused { "pause_group" } else { "resume_group" };
        let Some(has_changed) = self.call(&format!("SELECT queen.{function}('{queue}', '{name}')")) else { return };
        let state = self.state();
        let changed = state.group(queue, name).filter(|group| group.is_paused != is_paused);
        ensure_same!(has_changed.is_true(), changed.is_some(), "the result of {function}");
        if let Some(id) = changed.map(|group| group.id) {
            self.change(move |state| state.change_group(queue, id, |group| group.is_paused = is_paused));
        }
    }

    pub(super) fn set_subscription(&mut self) {
        let (queue, group) = (self.random_queue(), self.random_group());
        if group == QUEUE_MODE || self.held_by_others().next().is_some() {
            return;
        }
        let (start, before) = (self.random_time(queue), self.state());
        self.call(&format!("SELECT queen.set_subscription('{group}', {})", timestamp(start)));
        for (queue, _) in before.groups().into_iter().filter(|(_, name)| *name == group) {
            let id = before.queues[queue].groups[group].id;
            self.change(move |state| {
                state.change_group(queue, id, |group| {
                    group.latest_former_start = group.latest_former_start.max(group.start);
                    (group.start, group.old_messages) = (start, None);
                })
            });
            // An empty pop may count as reading a partition, and then the group stays where it is.
            for place in before.places_of_group(queue, group) {
                let settled = self.observer.read(&format!(
                    "SELECT settled FROM queen.group_partitions WHERE partition_id = '{}' AND consumer_group = '{group}'",
                    place.partition_id
                ));
                let visible = |position: &Position| position.floor.max(before.partition(&place).start - 1);
                let (old, new) = (before.position(&place), self.state().position(&place));
                // Two positions are the same if only a hole lies between them.
                let next = |floor: i64| before.partition(&place).since(floor + 1).first().map(|next| next.offset);
                let has_stayed = settled.as_i64().is_some_and(|settled| next(settled) == next(visible(&old)));
                if visible(&old) != visible(&new) && has_stayed && settled != visible(&new) {
                    self.end_up_to(&place, &old, |_| Outcome::Skipped);
                    self.write_position(&place, old);
                }
            }
        }
    }

    pub(super) fn drop_group(&mut self) {
        let (queue, group, keeps_subscription) = (self.random_queue(), self.random_group(), self.random.once_in(2));
        if !self.flush_for(queue) {
            return;
        }
        let sql = format!("SELECT queen.drop_consumer_group('{group}', '{queue}', {})", !keeps_subscription);
        let Some(cursors) = self.call(&sql).map(|count| count.number()) else { return };
        let state = self.state();
        let Some(id) = state.group(queue, group).map(|group| group.id) else { return };
        let mut places = state.places_of_group(queue, group);
        places.retain(|place| state.position(place).has_cursor);
        ensure!(cursors >= places.len() as i64, "the drop has removed {cursors} of {} cursors", places.len());
        self.hold(Hold::Group(queue, group));
        for place in places {
            self.leave_position(&place);
            self.hold(Hold::Position(place.clone()));
            self.change(move |state| {
                state.change_group(queue, id, |group| {
                    group.positions.remove(&place.partition_id);
                    group.endings.retain(|key, _| key.0 != place.partition_id);
                })
            });
        }
        if !keeps_subscription {
            self.change(move |state| state.drop_group(queue, group, id));
        }
    }
}

fn floor_at(partition: &Partition, time: Option<i64>) -> i64 {
    partition.offset_before(time.unwrap_or(i64::MAX)).max(partition.start - 1)
}

fn would_skip(state: &State, place: &Place, time: Option<i64>) -> bool {
    let (partition, position) = (state.partition(place), state.position(place));
    position.unsettled(partition).iter().any(|message| message.offset <= floor_at(partition, time))
}

fn timestamp(time: i64) -> String {
    if time == i64::MIN { "'-infinity'".to_owned() } else { format!("time_at({time})") }
}
