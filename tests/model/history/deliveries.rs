//! Judges what a pop has done: nothing twice, nothing early, in order, and within the limits.

use super::pops::Pop;
use super::work::Hold;
use super::{History, Ticket};
use crate::connection::Json;
use crate::reference::failures::{Failures, is_undeliverable};
use crate::reference::ordered_acks::Counting;
use crate::reference::outcomes::{Outcome, Outcomes};
use crate::reference::position::{Lease, Position, Progress};
use crate::reference::{Message, Name, Place, State};
use crate::time::{Moment, SECOND};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// So many waiting messages end `windowBuffer`.
const FULL_WINDOW: i64 = 100;

/// The rows of a pop from one partition, by offset. A message without a row was given up as undeliverable.
pub type Taken<'a> = BTreeMap<i64, Option<&'a Value>>;

/// The law of `maxDeliveries`: it is never exceeded, and a last redelivery shares its lease with no `others`.
fn check_delivery_limit(before: &State, place: &Place, offset: i64, others: usize) {
    let Some(limit) = before.options_at(place).limit("maxDeliveries") else { return };
    let delivery = before.position(place).progress(offset).attempts + 1;
    ensure!(delivery <= limit, "limit: delivery {delivery} of offset {offset} of {place} exceeds maxDeliveries");
    let is_last_redelivery = delivery > 1 && delivery == limit;
    ensure!(
        !is_last_redelivery || others == 0,
        "limit: offset {offset} of {place} is not alone in its last redelivery"
    );
}

impl History {
    pub(super) fn judge_pop(&mut self, pop: &Pop, rows: &[Value]) {
        ensure!(rows.len() <= pop.batch, "limit: the pop returns {} messages", rows.len());
        let is_leased_right =
            |row: &Value| row["lease_id"] == rows[0]["lease_id"] && row["lease_id"].is_null() == pop.auto_ack;
        ensure!(rows.iter().all(is_leased_right), "the messages of a pop do not have one lease");
        self.note_conversions(pop);
        let before = self.state();
        let mut places: Vec<Place> =
            pop.queues.iter().flat_map(|queue| before.places_of_group(queue, pop.group)).collect();
        places.retain(|place| pop.partition.is_none_or(|name| name == place.partition));
        let mut delivered: Vec<(Place, Vec<i64>)> = Vec::new();
        let mut joint: Vec<Place> = Vec::new();
        for place in places {
            let own = rows.iter().filter(|row| row["queue"] == place.queue && row["partition"] == place.partition);
            let offsets: Vec<i64> = own.clone().map(|row| row["offset"].number()).collect();
            let mut taken: Taken<'_> = own.clone().map(|row| (row["offset"].number(), Some(row))).collect();
            ensure!(taken.len() == offsets.len(), "twice: the pop returns {offsets:?} of {place}");
            for &offset in &offsets {
                check_delivery_limit(&before, &place, offset, if pop.auto_ack { 0 } else { rows.len() - 1 });
            }
            if self.check_lone_message(&before, pop, &place, &offsets, rows.len()) {
                joint.push(place.clone());
            }
            let is_in_order = !before.is_parallel(&place) && !before.group_at(&place).conflates;
            let has_dead_ahead = !before.position(&place).dead_ahead.is_empty();
            if is_in_order && (has_dead_ahead || before.knows_blocks(place.queue, place.group)) {
                self.follow_pop(pop, &place, &Vec::from_iter(own));
                delivered.push((place, offsets));
                continue;
            }
            ensure!(before.is_parallel(&place) || offsets.is_sorted(), "order: the pop returns {offsets:?} of {place}");
            taken.extend(self.read_given_up(&before, &place, &offsets).into_iter().map(|offset| (offset, None)));
            if let Some(&first) = taken.keys().next() {
                self.judge_taken(&before, pop, &place, &taken, first);
            }
            delivered.push((place, offsets));
        }
        self.judge_joint_tries(&before, &joint, &delivered);
        let known: usize = delivered.iter().map(|(_, offsets)| offsets.len()).sum();
        ensure!(known == rows.len(), "the pop returns messages of a queue or partition that it must not read");
        let partitions = delivered.iter().filter(|(_, offsets)| !offsets.is_empty()).count();
        ensure!(pop.max_partitions == 0 || partitions <= pop.max_partitions, "limit: {partitions} partitions");
        for queue in &pop.queues {
            self.hold(Hold::Visit(queue, pop.group, pop.partition));
        }
        let after = self.state();
        for (place, _) in delivered.iter().filter(|(place, offsets)| !offsets.is_empty() && after.is_parallel(place)) {
            if !pop.auto_ack {
                self.check_concurrency(&after, place);
            }
        }
        self.check_snapshot(&delivered);
        if !self.session().is_outdated {
            self.check_priorities(&before, pop, &delivered);
        }
        for queue in &pop.queues {
            let messages = rows.iter().filter(|row| row["queue"] == *queue).count();
            self.count_deliveries(&before, queue, pop.group, messages as i64);
        }
        if !self.session().is_outdated {
            self.check_nothing_is_left(&before, pop, &delivered);
        }
    }

    /// A consumer sees the data that was committed with its message.
    fn check_snapshot(&self, delivered: &[(Place, Vec<i64>)]) {
        for (place, offsets) in delivered {
            let is_seen = |&offset: &i64| self.is_in_snapshot(place, offset);
            ensure!(offsets.iter().all(is_seen), "early: the snapshot lacks some of {offsets:?} of {place}");
        }
    }

    fn is_in_snapshot(&self, place: &Place, offset: i64) -> bool {
        self.session().snapshot.as_ref().is_none_or(|snapshot| {
            let partition = snapshot.queues[place.queue].partitions.get(place.partition);
            partition.is_some_and(|seen| seen.messages.iter().any(|one| one.offset == offset))
        })
    }

    /// The law of batches: a message whose next failure could be final shares its lease with no other. Returns whether the pop
    /// is a joint try of the partition's message.
    fn check_lone_message(&mut self, before: &State, pop: &Pop, place: &Place, offsets: &[i64], popped: usize) -> bool {
        let position = before.position(place);
        for offset in offsets.iter().filter(|&&offset| position.progress(offset).comes_alone && !pop.auto_ack) {
            ensure!(popped == 1, "limit: offset {offset} of {place} is not alone after its batch has failed");
        }
        let narrows =
            self.counting(&before.queues[place.queue]) == Counting::EachMessage && !before.group_at(place).conflates;
        let has_failed_one = offsets.first() == Some(&position.next_offset()) && !before.is_parallel(place);
        let is_nearly_final = position.failures.are_nearly_final(before.options_at(place));
        if narrows && has_failed_one && !pop.auto_ack && (is_nearly_final || position.failures.count >= 2) {
            let is_told_apart = position.told_apart == Some(offsets[0]);
            let may_meet_other_partitions =
                !is_nearly_final && (is_told_apart || position.failures.allow_joint_try(before.options_at(place)));
            let company = if may_meet_other_partitions { offsets.len() } else { popped } - 1;
            ensure!(company == 0, "limit: offset {} of {place} is not alone after its failures", offsets[0]);
            self.reach("a message comes alone after its failures", pop.batch > 1 && popped == 1);
            return popped > 1 && !is_told_apart;
        }
        false
    }

    /// A joint try has only messages that have failed before, and one of each partition.
    fn judge_joint_tries(&mut self, before: &State, joint: &[Place], delivered: &[(Place, Vec<i64>)]) {
        for (place, offsets) in delivered.iter().filter(|(_, offsets)| !joint.is_empty() && !offsets.is_empty()) {
            let has_failed = before.position(place).failures.count > 0;
            ensure!(has_failed && offsets.len() == 1, "limit: {offsets:?} of {place} are in a joint try of others");
        }
        for place in joint {
            let mut position = self.state().position(place);
            // The pop may have given that message up, and have leased the next.
            position.failures.joint_tries += i64::from(position.failures.count > 0);
            self.reach("messages of several keys have a joint try", true);
            self.reach("a message has its second joint try", position.failures.joint_tries == 2);
            self.write_position(place, position);
        }
    }

    /// Returns the offsets that the pop has settled without returning them, among those that may be undeliverable.
    fn read_given_up(&self, state: &State, place: &Place, delivered: &[i64]) -> Vec<i64> {
        let position = state.position(place);
        let is_candidate = |message: &Message| {
            let attempts = position.progress(message.offset).attempts;
            is_undeliverable(message, attempts, state.options_at(place), self.now).is_possible()
                && !delivered.contains(&message.offset)
                && !self.is_changed_by_others(place, message.offset)
        };
        let unsettled = position.unsettled(state.partition(place));
        let candidates: Vec<i64> = unsettled.iter().filter(|m| is_candidate(m)).map(|message| message.offset).collect();
        if candidates.is_empty() {
            return candidates;
        }
        // A dead letter from before a seek hides the state of its message, so only the tables can tell. What an open
        // cancel has taken along is unconfirmed, and has no visible row in `delivery` either.
        let rows = self.session().connection.read_rows(&format!(
            "SELECT o FROM unnest(ARRAY{candidates:?}) o, queen.message_groups('{id}', o) m,
                    LATERAL (SELECT gid, pid FROM queen.subscription s JOIN queen.partition p USING (qid)
                              WHERE p.partition_id = '{id}' AND s.name = m.consumer_group) k
              WHERE m.consumer_group = '{group}'
                AND (m.state = 'processed' OR m.state = 'dead_letter' AND (o < m.first_unsettled OR o > m.first_unsettled
                     AND EXISTS (SELECT FROM queen.group_position g WHERE (g.gid, g.pid) = (k.gid, k.pid) AND g.is_parallel
                                    AND o <= g.passed AND (g.unconfirmed @> o::bigint) IS NOT TRUE)
                     AND NOT EXISTS (SELECT FROM queen.delivery d
                                      WHERE (d.gid, d.pid) = (k.gid, k.pid) AND o BETWEEN first_offset AND last_offset)))
              ORDER BY o",
            id = place.partition_id,
            group = place.group
        ));
        let mut offsets: Vec<i64> = rows.iter().map(|row| row["o"].number()).collect();
        // A conflating group has skipped those before the last that is no replay.
        let newest = offsets.iter().rposition(|&offset| !state.partition(place).message(offset).is_replay());
        offsets.split_off(newest.filter(|_| state.group_at(place).conflates).unwrap_or(0))
    }

    /// `first` is the lowest offset that the pop has taken here so far.
    pub(super) fn judge_taken(&mut self, state: &State, pop: &Pop, place: &Place, taken: &Taken<'_>, first: i64) {
        let (options, partition) = (state.options_at(place), state.partition(place));
        let position = state.position(place);
        ensure!(!state.group_at(place).is_paused, "the pop takes messages of {place}, which is paused");
        if let Some((offset, lease)) = position.ordered_lease() {
            ensure!(!self.is_live(place, offset, lease).is_sure(), "order: two consumers hold messages of {place}");
        }
        for (&offset, row) in taken {
            let (message, progress) = (partition.message(offset), position.progress(offset));
            ensure!(offset >= partition.start, "the pop takes offset {offset} of {place}, which retention has removed");
            ensure!(!progress.is_settled, "twice: the pop takes offset {offset} of {place}, which is settled");
            let is_leased = progress.lease.is_some_and(|lease| self.is_live(place, offset, &lease).is_sure());
            ensure!(
                !is_leased && !self.is_changed_by_others(place, offset),
                "twice: another consumer has offset {offset} of {place}"
            );
            let is_held_back = |message: &Message, option| {
                let end = options.duration(option).map(|delay| Moment::exactly(message.stored_at + delay));
                end.is_some_and(|end| self.now.is_before(end).is_sure())
            };
            ensure!(!is_held_back(message, "delayedProcessing"), "early: offset {offset} of {place} is delayed");
            // The window begins with the oldest message of a batch.
            let oldest = match state.group_at(place).conflates {
                true => position.unsettled(partition)[0].offset,
                false => first,
            };
            let is_full = partition.last_offset() - position.floor >= FULL_WINDOW;
            ensure!(
                is_full || !is_held_back(partition.message(oldest), "windowBuffer"),
                "early: the window of {place}"
            );
            self.record_taken(place, offset);
            let Some(row) = row else { continue };
            let is_late = is_undeliverable(message, 0, options, self.now);
            ensure!(!is_late.is_sure(), "limit: offset {offset} of {place} is past its deadline");
            let content = (row["transaction_id"].text(), row["payload"]["n"].number());
            ensure_same!(content, (message.key.as_str(), message.number), "offset {offset} of {place}");
            if let Some(lease) = row["lease_id"].as_str() {
                self.tickets.push(Ticket {
                    place: place.clone(),
                    offset,
                    key: message.key.clone(),
                    lease: lease.into(),
                });
            }
        }
        let seconds = pop.lease_seconds.unwrap_or(options.number("leaseTime"));
        let id = taken.values().flatten().next().and_then(|row| row["lease_id"].as_str());
        let is_ordered = !state.is_parallel(place);
        let lease = id.map(|id| Lease { id: id.into(), end: self.now.plus(seconds * SECOND), is_ordered });
        if is_ordered {
            self.take_in_order(state, place, position, taken, lease);
        } else {
            self.take_in_parallel(state, place, position, taken, lease);
        }
    }

    fn take_in_order(
        &mut self,
        state: &State,
        place: &Place,
        mut position: Position,
        taken: &Taken<'_>,
        lease: Option<Lease>,
    ) {
        let (partition, conflates) = (state.partition(place), state.group_at(place).conflates);
        let is_early = position.failures.is_pausing(self.now).is_sure() && !state.has_lost_next(place);
        ensure!(!is_early, "early: {place} pauses after a failure");
        let offsets: Vec<i64> = taken.keys().copied().collect();
        let first = position.replay.unwrap_or(position.unsettled(partition)[0].offset);
        if conflates {
            let delay = state.options_at(place).duration("delayedProcessing").unwrap_or(0);
            let newer = partition.since(offsets[offsets.len() - 1] + 1).iter().find(|newer| !newer.is_replay());
            let newer = newer.filter(|newer| self.is_in_snapshot(place, newer.offset));
            let is_newest = newer.is_none_or(|newer| newer.stored_at + delay >= self.now.earliest);
            ensure!(is_newest && taken.values().flatten().count() <= 1, "{offsets:?} is not the newest of {place}");
            let is_hiding = partition.message(offsets[0]).is_replay() && offsets[0] != first;
            ensure!(!is_hiding, "lost: the replay at offset {} of {place} hides offset {first}", offsets[0]);
        } else {
            let next = partition.since(first).iter().take(offsets.len()).map(|message| message.offset);
            ensure_same!(offsets, Vec::from_iter(next), "order: the offsets of {place}");
        }
        let has_other_message = match conflates {
            true => position.progress(offsets[0]).attempts == 0,
            false => state.has_lost_next(place),
        };
        if has_other_message {
            position.failures = Failures::default();
        }
        position.end_ordered_lease();
        position.settle_up_to(first - 1);
        position.failures.pause_end = None;
        let mut attempt = None;
        for (&offset, row) in taken {
            let Some(row) = row else {
                // With `auto_ack`, the earlier ones are settled, and a pop that comes by again begins a new batch.
                if lease.is_none() && attempt.take().is_some() {
                    position.failures = Failures::default();
                }
                ensure!(
                    attempt.is_none(),
                    "order: offset {offset} of {place} is given up before earlier ones are settled"
                );
                let failures = std::mem::take(&mut position.failures).count;
                position.settle_up_to(offset);
                if state.death_blocks(place) {
                    self.block_unless_late(state, place, &mut position, offset);
                }
                self.give_up(state, place, offset, failures);
                continue;
            };
            if attempt.is_none() && !conflates {
                // A hole can lie before the batch.
                position.settle_up_to(offset - 1);
            }
            position.messages.values_mut().for_each(|one| (one.is_returned, one.deferrals) = (false, 0));
            let progress = position.messages.entry(offset).or_default();
            progress.attempts += 1;
            // All rows have the attempt of the first message, and only the first can have failed.
            let failures = if attempt.is_none() { position.failures.count } else { 0 };
            let counts = (row["delivery_attempt"].number(), row["failures"].number());
            // With `auto_ack`, a pop can come by again, and its next batch then has the attempt of its own first message.
            if lease.is_none() && counts.0 == progress.attempts {
                attempt = Some(progress.attempts);
            }
            let expected = (*attempt.get_or_insert(progress.attempts), failures);
            ensure_same!(counts, expected, "attempt and failures of offset {offset} of {place}");
        }
        let last = offsets[offsets.len() - 1];
        if lease.is_some() {
            (position.next_offset()..=last)
                .for_each(|at| position.messages.entry(at).or_default().lease = lease.clone());
        } else if attempt.is_some() {
            position.settle_up_to(last);
            position.failures = Failures::default();
        }
        self.write_position(place, position);
    }

    fn take_in_parallel(
        &mut self,
        state: &State,
        place: &Place,
        mut position: Position,
        taken: &Taken<'_>,
        lease: Option<Lease>,
    ) {
        position.turn_parallel();
        let mut keys = BTreeSet::new();
        for (&offset, row) in taken {
            let mut progress = position.progress(offset);
            let is_pausing = progress.failures.is_pausing(self.now).is_sure();
            ensure!(!is_pausing, "early: offset {offset} of {place} pauses after a failure");
            let Some(row) = row else {
                self.give_up(state, place, offset, progress.failures.count);
                self.write_progress(place, offset, Progress::settled());
                continue;
            };
            progress.attempts += 1;
            progress.comes_alone = false;
            let deferrals = row["deferrals"].as_i64().unwrap_or(progress.deferrals);
            let counts = (row["delivery_attempt"].number(), row["failures"].number(), deferrals);
            let expected = (progress.attempts, progress.failures.count, progress.deferrals);
            ensure_same!(counts, expected, "attempt, failures and deferrals of offset {offset} of {place}");
            if lease.is_none() {
                self.write_progress(place, offset, Progress::settled());
                continue;
            }
            let key = row["transaction_id"].text();
            ensure!(keys.insert(key), "ambiguous: one lease has two messages of {place} with the transaction id {key}");
            progress.failures.pause_end = None;
            self.hold(Hold::Leased(place.clone(), offset));
            self.write_progress(place, offset, Progress { lease: lease.clone(), ..progress });
        }
    }

    fn give_up(&mut self, state: &State, place: &Place, offset: i64, failures: i64) {
        let (options, attempts) = (state.options_at(place), state.position(place).progress(offset).attempts);
        let is_late = is_undeliverable(state.partition(place).message(offset), 0, options, self.now).is_possible();
        let is_exhausted = options.limit("maxDeliveries").is_some_and(|limit| attempts >= limit);
        let outcomes = [is_late.then_some(Outcome::Expired), is_exhausted.then_some(Outcome::Dead)];
        self.end_as(place, offset, Outcomes::from_iter(outcomes.into_iter().flatten()));
        if state.options_at(place).keeps_dead_letters() {
            self.add_dead_letter(&self.state(), place, offset, failures);
        }
    }

    fn check_concurrency(&self, state: &State, place: &Place) {
        let mut at_work: BTreeSet<(Name, i64)> = BTreeSet::new();
        for other in state.places_of_group(place.queue, place.group) {
            let position = state.position(&other);
            let is_live =
                |(offset, lease): &(i64, &Lease)| !lease.is_ordered && self.is_live(&other, *offset, lease).is_sure();
            at_work.extend(position.leases().filter(is_live).map(|(offset, _)| (other.partition, offset)));
            at_work.extend(self.held_by_others().filter_map(|hold| match hold {
                Hold::Leased(held, offset) if *held == other => Some((other.partition, *offset)),
                _ => None,
            }));
        }
        let here = at_work.iter().filter(|(partition, _)| *partition == place.partition).count();
        for (option, count) in [("concurrency", at_work.len()), ("partitionConcurrency", here)] {
            let limit = state.options_at(place).limit(option).unwrap_or(i64::MAX);
            ensure!(count as i64 <= limit, "limit: {option} is {limit}, but {place} works on {at_work:?}");
        }
    }
}
