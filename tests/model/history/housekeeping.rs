//! Judges what housekeeping has removed: old messages, empty partitions and idle groups.

use super::History;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Position;
use crate::reference::{Message, Name, Place, QUEUE_MODE, State};
use crate::time::{Answer, Moment};

impl History {
    pub(super) fn maintain(&mut self) {
        let (before, counts) = (self.state(), self.read_unread_counts());
        let Some(result) = self.call("SELECT queen.maintain()") else { return };
        let removed = self.judge_removals(false);
        self.check_deletions_are_counted(&before, &counts);
        ensure_same!(result["messagesRemoved"].as_i64().unwrap_or(0), removed, "the number of removed messages");
        if self.is_alone() {
            self.check_nothing_old_is_left();
            self.end_pauses_of_deleted();
        }
        for queue in self.theme.queues {
            self.hold(Hold::Queue(queue));
        }
    }

    /// Only this procedure removes empty partitions.
    pub(super) fn run_maintenance(&mut self) {
        self.maintain();
        self.autocommit();
        self.observer.read(
            "UPDATE queen.maintenance_progress SET due_at = now() WHERE ctid IN \
                            (SELECT ctid FROM queen.maintenance_progress FOR UPDATE SKIP LOCKED)",
        );
        self.call("CALL queen.run_maintenance(30000)");
        self.judge_removals(true);
    }

    /// Returns the number of removed messages.
    fn judge_removals(&mut self, may_remove_partitions: bool) -> i64 {
        let connection = self.session().connection.clone();
        let groups = connection.read_rows("SELECT queue, consumer_group FROM queen.consumer_groups");
        let partitions = connection.read_rows("SELECT partition_id, log_start FROM queen.partitions");
        let before = self.state();
        for (queue, group) in before.groups() {
            if !groups.iter().any(|row| row["queue"] == queue && row["consumer_group"] == group) {
                self.judge_idle_drop(&before, queue, group);
            }
        }
        self.observe_members(Outcome::Expired);
        let (state, mut removed) = (self.state(), 0);
        // A group that is dropped afterwards, or that an open transaction creates, may still have needed a message.
        if state.groups() != before.groups() || self.held_during_call().any(|hold| matches!(hold, Hold::Group(..))) {
            self.change(|state| {
                let members = state.flows.values_mut().flat_map(|flow| flow.members.values_mut());
                for member in members {
                    member.has_surely_ended = member.is_gone;
                    member.runs.doubt_endings();
                }
            });
        }
        for (&queue, name, partition) in
            state.queues.iter().flat_map(|(q, of)| of.partitions.iter().map(move |(&n, p)| (q, n, p)))
        {
            let row = partitions.iter().find(|row| row["partition_id"] == *partition.id);
            ensure!(row.is_some() || may_remove_partitions, "lost: the partition {queue}/{name} is removed");
            if row.is_none() {
                check_is_needless(&state, queue, name, &partition.id);
            }
            let start = row.map_or(partition.last_offset() + 1, |row| row["log_start"].number());
            for offset in partition.stored().iter().map(|message| message.offset).take_while(|&offset| offset < start) {
                // Retention may have run before or after an idle group was dropped.
                let is_expired = |state| self.is_expired(state, queue, name, partition.message(offset)).is_possible();
                ensure!(
                    is_expired(&state) || is_expired(&before),
                    "lost: retention has removed offset {offset} of {queue}/{name}"
                );
                removed += 1;
            }
            let (id, is_kept) = (partition.id.clone(), row.is_some());
            self.change(move |state| {
                let partitions = &mut state.queue_mut(queue).partitions;
                partitions.values_mut().filter(|one| one.id == id).for_each(|one| one.start = one.start.max(start));
                partitions.retain(|_, one| is_kept || one.id != id);
            });
        }
        self.observe_members(Outcome::Expired);
        removed
    }

    /// An ordered partition goes on when the message for whose retry it waits is deleted.
    fn end_pauses_of_deleted(&mut self) {
        let state = self.state();
        for place in state.places() {
            let (options, mut position) = (state.options(place.queue), state.position(&place));
            let deletes_unsettled = options.retention("retentionSeconds").or(options.duration("maxWaitTimeSeconds"));
            let last_touched = position.messages.keys().last().filter(|_| state.group_at(&place).conflates);
            let is_deleted = *last_touched.unwrap_or(&position.next_offset()) < state.partition(&place).start;
            // Retention does not lock a position whose pause is over.
            if deletes_unsettled.is_some() && is_deleted && position.failures.is_pausing(self.now).is_sure() {
                position.failures.pause_end = None;
                self.write_position(&place, position);
            }
        }
    }

    fn judge_idle_drop(&mut self, state: &State, queue: Name, name: Name) {
        let group = &state.queues[queue].groups[name];
        let idle_time = state.options(queue).duration("groupIdleSeconds");
        let Some(idle_time) = idle_time.filter(|_| !group.is_paused && name != QUEUE_MODE) else {
            violation!("lost: housekeeping has dropped the group {name} of {queue}");
        };
        let idle_for = self.now.latest - group.active_at;
        ensure!(
            idle_for >= idle_time,
            "lost: the group {name} of {queue} is dropped as idle {} ms after a pop",
            idle_for / 1000
        );
        let has_waiting = |place: &Place| {
            let (position, messages) = (state.position(place), &state.partition(place).messages);
            messages.iter().any(|m| !position.is_settled(m.offset) && m.stored_at + idle_time <= self.now.latest)
        };
        let had_messages = state.places_of_group(queue, name).iter().any(has_waiting);
        ensure!(had_messages, "the group {name} of {queue} is dropped as idle, although no message has waited for it");
        for place in state.places_of_group(queue, name) {
            self.leave_position(&place);
        }
        let id = group.id;
        self.change(move |state| state.drop_group(queue, name, id));
    }

    fn is_expired(&self, state: &State, queue: Name, partition: Name, message: &Message) -> Answer {
        let (options, places) = (state.options(queue), state.places_of_partition(queue, partition));
        let is_older =
            |since: Moment, age: Option<i64>| age.map_or(Answer::No, |age| since.plus(age).is_before(self.now));
        let (stored_at, retention) = (Moment::exactly(message.stored_at), options.retention("retentionSeconds"));
        // In a parallel partition, the age of an unfinished message counts from the end of its lease or pause.
        let mut is_old = is_older(stored_at, retention);
        for place in places.iter().filter(|place| state.is_parallel(place)) {
            let position = state.position(place);
            for earlier in position.unsettled(state.partition(place)).iter().filter(|m| m.offset <= message.offset) {
                let progress = position.progress(earlier.offset);
                let end = progress.lease.map(|lease| lease.end).or(progress.failures.pause_end);
                is_old = is_old
                    .and(end.filter(|_| position.is_parallel).map_or(Answer::Yes, |end| is_older(end, retention)));
            }
            is_old = is_old.and(Answer::Maybe);
        }
        // Retention also waits for groups that have never read the partition, or are yet to find the queue.
        let idle_time = options.duration("groupIdleSeconds");
        let may_have_lapsed = |place: &Place| {
            let group = state.group_at(place);
            let is_unused =
                idle_time.is_some_and(|time| group.active_at.max(message.stored_at) + time <= self.now.latest);
            is_unused && !group.is_paused && !state.is_reader(place)
        };
        let lets_go = |place: &Place| state.position(place).is_settled(message.offset) || may_have_lapsed(place);
        let is_unwanted = Answer::of(places.iter().all(lets_go)).and(Answer::Maybe);
        let holds_place = |position: Position| position.is_held_up() && position.floor <= message.offset;
        let is_unwanted =
            is_unwanted.and(Answer::of(!places.iter().map(|place| state.position(place)).any(holds_place)));
        // A result lasts from its own time.
        let results = places.iter().filter_map(|place| state.ending(place, message)?.result_at);
        let is_completed = results
            .map(|at| is_older(at, options.retention("completedRetentionSeconds")))
            .fold(state.is_settled_by_all(&places, message.offset).and(is_unwanted), Answer::and);
        is_old
            .or(is_completed.and(is_older(stored_at, options.retention("completedRetentionSeconds"))))
            .or(is_older(stored_at, options.duration("maxWaitTimeSeconds")))
    }

    fn check_nothing_old_is_left(&self) {
        let state = self.state();
        for (&queue, of_queue) in &state.queues {
            for (&name, partition) in &of_queue.partitions {
                let Some(oldest) = partition.stored().first() else { continue };
                // Messages that were stored together are removed together.
                let mut together = partition.stored().iter().filter(|message| message.stored_at == oldest.stored_at);
                let is_expired = together.all(|message| self.is_expired(&state, queue, name, message).is_sure());
                let may_follow_drop = of_queue.options.duration("groupIdleSeconds").is_some();
                ensure!(
                    !is_expired || may_follow_drop,
                    "retention has left offset {} of {queue}/{name}",
                    oldest.offset
                );
            }
        }
    }
}

/// Checks that nothing knows a removed partition by its id.
fn check_is_needless(state: &State, queue: Name, partition: Name, id: &str) {
    let mut readers = state.places_of_partition(queue, partition);
    readers.retain(|place| state.is_reader(place));
    for place in &readers {
        let can_be_overtaken = !state.group_at(place).reads_all && readers.len() > 1;
        ensure!(!can_be_overtaken, "lost: retention has forgotten the reader of {place} with the empty partition");
    }
    let is_referred_to = state.dead_letters.iter().any(|(key, one)| *key.0 == *id && one.status == "pending");
    ensure!(!is_referred_to, "lost: the partition {queue}/{partition} is removed, although it has open dead letters");
}
