//! Judges what a pop or `wait` has missed: a due message must be found without a further push.

use super::History;
use super::pops::Pop;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::failures::is_undeliverable;
use crate::reference::ordered_acks::Counting;
use crate::reference::position::Lease;
use crate::reference::{LOW, Message, Name, Place, State, URGENT};
use crate::time::{MILLISECOND, Moment, SECOND};
use std::collections::BTreeSet;

/// A parallel partition may deliver this much after the end of a lease or pause.
const PARALLEL_LATENESS: i64 = 100 * MILLISECOND;

impl History {
    /// Returns the offsets that a pop at the time `now` must be able to get.
    pub(super) fn due_offsets(&self, state: &State, place: &Place, now: Moment) -> Vec<i64> {
        let (queue, mut position) = (&state.queues[place.queue], state.position(place));
        let is_parallel = state.is_parallel(place);
        let is_visited = self.held_during_call().any(|hold| hold.visits(place));
        let is_stopped = |hold: &Hold| hold.stops(place.queue, place.group) || *hold == Hold::Position(place.clone());
        if state.group_at(place).is_paused
            || self.held_during_call().any(is_stopped)
            || (is_visited && !position.is_parallel)
            || self.may_be_at_rate_limit(state, place.queue, place.group, now)
            || (is_parallel && self.may_be_at_limit(state, place, now))
        {
            return Vec::new();
        }
        let lately = now.plus(if is_parallel { -PARALLEL_LATENESS } else { 0 });
        let has_ended = |offset, lease: &Lease| lease.end.is_before(lately).is_sure() && !self.is_own(place, offset);
        if position.ordered_lease().is_some_and(|(offset, lease)| !has_ended(offset, lease)) {
            return Vec::new();
        }
        if is_parallel {
            position.substitutes.retain(|one| one.replay != position.replay);
            position.turn_parallel();
        }
        let is_due = |message: &Message| {
            let (offset, progress) = (message.offset, position.progress(message.offset));
            let was_taken = is_parallel && self.may_have_been_taken(place, offset);
            // A redelivery keeps the time to which an earlier delay has put it off.
            let delay = if was_taken { queue.longest_delay } else { queue.options.delay() };
            (delay == 0 || Moment::exactly(message.stored_at + delay).is_before(lately).is_sure())
                && progress.lease.is_none_or(|lease| has_ended(offset, &lease))
                && !progress.failures.is_pausing(lately).or(position.failures.is_pausing(lately)).is_possible()
                && !(was_taken && is_visited)
        };
        let unsettled =
            if is_parallel { position.unsettled(state.partition(place)) } else { state.next_in_order(place) };
        let messages = unsettled.iter().take_while(|message| is_parallel || is_due(message));
        let due: Vec<i64> = messages.filter(|message| is_due(message)).map(|message| message.offset).collect();
        // A batch ends before a hole.
        let stored = due.first().map_or(&[][..], |&first| state.partition(place).since(first));
        let hole = stored.windows(2).find(|pair| pair[0].offset + 1 < pair[1].offset).map(|pair| pair[1].offset);
        due.into_iter().filter(|&offset| hole.is_none_or(|hole| offset < hole)).collect()
    }

    fn may_be_at_limit(&self, state: &State, place: &Place, now: Moment) -> bool {
        let mut at_work: BTreeSet<(Name, i64)> = BTreeSet::new();
        for other in state.places_of_group(place.queue, place.group) {
            let position = state.position(&other);
            // An open transaction that has acknowledged a message also holds the others of its lease.
            let is_held = self.held_during_call().chain(&self.session().work.holds).any(|hold| hold.visits(&other));
            let may_last =
                |(_, lease): &(i64, &Lease)| is_held || now.is_before(lease.end.plus(PARALLEL_LATENESS)).is_possible();
            at_work.extend(position.leases().filter(may_last).map(|(offset, _)| (other.partition, offset)));
            at_work.extend(self.held_during_call().chain(&self.session().work.holds).filter_map(|hold| match hold {
                Hold::Message(held, offset) if *held == other => Some((other.partition, *offset)),
                _ => None,
            }));
        }
        let here = at_work.iter().filter(|(partition, _)| *partition == place.partition).count();
        let is_reached =
            |option, count| state.options_at(place).limit(option).is_some_and(|limit| count as i64 >= limit);
        is_reached("concurrency", at_work.len()) || is_reached("partitionConcurrency", here)
    }

    /// Checks that a pop that had room for more has left no due message. `delivered` has the offsets that it returned.
    pub(super) fn check_nothing_is_left(&self, before: &State, pop: &Pop, delivered: &[(Place, Vec<i64>)]) {
        if delivered.iter().map(|(_, offsets)| offsets.len()).sum::<usize>() == pop.batch {
            return;
        }
        let partitions = delivered.iter().filter(|(_, offsets)| !offsets.is_empty()).count();
        let has_room = partitions == 0 || partitions != pop.max_partitions;
        let places = delivered.iter().filter(|(_, offsets)| has_room || !offsets.is_empty());
        self.check_emptied(before, pop, places, partitions, "hidden");
    }

    /// Checks that a pop has left no due message of a higher priority than one that it has delivered.
    pub(super) fn check_priorities(&self, before: &State, pop: &Pop, delivered: &[(Place, Vec<i64>)]) {
        let rank = |place: &Place| i32::from(place.partition == URGENT) - i32::from(place.partition == LOW);
        let ranks = delivered.iter().filter(|(_, offsets)| !offsets.is_empty()).map(|(place, _)| rank(place));
        let Some(lowest) = ranks.clone().min() else { return };
        // A pop of several queues goes on to the next one when a queue is at its rate limit.
        let has_passed = |place: &Place| {
            let is_lower = |(other, offsets): &(Place, Vec<i64>)| {
                other.queue == place.queue && !offsets.is_empty() && rank(other) < rank(place)
            };
            before.options_at(place).limit("rateLimit").is_none() || delivered.iter().any(is_lower)
        };
        self.check_emptied(
            before,
            pop,
            delivered.iter().filter(|(place, _)| rank(place) > lowest && has_passed(place)),
            ranks.count(),
            "priority",
        );
    }

    /// `partitions` is the number from which the pop has delivered.
    fn check_emptied<'a>(
        &self,
        before: &State,
        pop: &Pop,
        places: impl Iterator<Item = &'a (Place, Vec<i64>)>,
        partitions: usize,
        rule: &str,
    ) {
        // A message comes alone for its last redelivery, and after two expiries, which take two deliveries.
        // After a failure, it may come alone too, and the rest of its lease in halves.
        let has_suspect = |place: &Place| {
            let position = before.position(place);
            if position.failures.count > 0 || position.failed_upto.is_some_and(|last| last > position.floor) {
                let narrows = self.counting(&before.queues[place.queue]) == Counting::EachMessage
                    && !before.group_at(place).conflates;
                if narrows && !pop.auto_ack && !position.is_parallel {
                    return true;
                }
            }
            if position.messages.values().any(|one| one.comes_alone) {
                return true;
            }
            let Some(limit) = before.options_at(place).limit("maxDeliveries") else { return false };
            let may_come_alone = |attempts| attempts >= 2 || (attempts == 1 && limit == 2);
            before.position(place).messages.values().any(|one| may_come_alone(one.attempts))
        };
        if partitions > 0
            && pop
                .queues
                .iter()
                .flat_map(|queue| before.places_of_group(queue, pop.group))
                .any(|place| has_suspect(&place))
        {
            return;
        }
        let after = self.state();
        for (place, offsets) in places.filter(|(place, _)| after.group_at(place).reads_all || pop.partition.is_some()) {
            let (position, partition) = (before.position(place), before.partition(place));
            let due = self.due_offsets(before, place, self.now);
            let mut keys = BTreeSet::new();
            // A batch ends before a repeated transaction id or an undeliverable message. Without a limit of deliveries,
            // the messages of an expired parallel lease come one at a time.
            let splits_expired = before.options_at(place).limit("maxDeliveries").is_none();
            let ends_batch = |message: &std::rc::Rc<Message>| {
                let progress = position.progress(message.offset);
                !keys.insert(message.key.clone())
                    || is_undeliverable(message, progress.attempts, before.options_at(place), self.now).is_possible()
                    || (splits_expired && before.is_parallel(place) && progress.lease.is_some())
            };
            // It also ends before a replay that the group has got while it was ordered.
            let passes_replay = before.is_parallel(place)
                && offsets.iter().any(|offset| position.place_of_replay(offset + 1).is_some());
            let may_end_early = passes_replay
                || before.group_at(place).conflates
                || position.unsettled(partition).iter().any(ends_batch);
            let is_at_limit = before.is_parallel(place) && self.may_be_at_limit(&after, place, self.now);
            // Under a limit, a pop takes nothing more once its lease is a second old.
            let has_limit = ["concurrency", "partitionConcurrency"].map(|name| before.options_at(place).limit(name));
            let is_too_slow = before.is_parallel(place)
                && has_limit.iter().any(Option::is_some)
                && partitions > 0
                && self.now.latest - self.now.earliest >= SECOND;
            if (!offsets.is_empty() && may_end_early) || is_at_limit || is_too_slow || after.is_blocked(place) {
                continue;
            }
            // The batch may have reached a hole through messages of which the model was not sure that they are due.
            let is_end = |pair: &&[std::rc::Rc<Message>]| {
                pair[0].offset + 1 < pair[1].offset && offsets.contains(&pair[0].offset)
            };
            let end = partition.stored().windows(2).rfind(is_end).map_or(i64::MAX, |pair| pair[0].offset);
            let left = due.iter().find(|&&offset| {
                offset <= end && !offsets.contains(&offset) && !after.position(place).is_settled(offset)
            });
            if let Some(offset) = left {
                violation!("{rule}: the pop has left offset {offset} of {place}, which is due");
            }
        }
    }

    pub(super) fn first_due(&self, queue: Name, group: Name, now: Moment) -> Option<(Place, i64)> {
        self.committed.group(queue, group).filter(|group| group.reads_all)?;
        let due = |place: Place| Some((place.clone(), *self.due_offsets(&self.committed, &place, now).first()?));
        self.committed.places_of_group(queue, group).into_iter().find_map(due)
    }

    /// Checks that `wait` reports each group that has a due message.
    pub(super) fn check_wait(&mut self) {
        for (queue, group) in self.committed.groups() {
            self.check_wait_of(queue, group);
        }
    }

    pub(super) fn check_wait_of(&mut self, queue: Name, group: Name) {
        // The observer sees what the session sees that is always in autocommit mode.
        self.current = 0;
        self.just_released.clear();
        if let Some((place, offset)) = self.first_due(queue, group, Moment::exactly(self.now.latest)) {
            let is_ready = self.observer.read(&format!("CALL queen.wait('{queue}', '{group}', 0)"));
            ensure!(is_ready.is_true(), "hidden: wait does not report offset {offset} of {place}, which is due");
        }
    }

    /// Sleeps in `wait` or `wait_any` for a message that is due within a second.
    pub(super) fn wait(&mut self) {
        let (queue, group) = (self.random_queue(), self.random_group());
        self.just_released.clear();
        let Some((place, offset)) = self.first_due(queue, group, Moment::exactly(self.now.latest + 6 * SECOND / 5))
        else {
            return;
        };
        let (sql, ready) = match self.random.once_in(2) {
            true => (format!("CALL queen.wait('{queue}', '{group}', 10000)"), true.into()),
            false => (format!("CALL queen.wait_any('{{{queue}}}', '{group}', 10000)"), format!("{{{queue}}}").into()),
        };
        ensure!(
            self.call(&sql) == Some(ready),
            "hidden: wait has slept through the time of offset {offset} of {place}"
        );
    }
}
