//! Judges the messages that a call has stored: each was pushed, none is missing or a duplicate, and they are in order.

use super::History;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::duplicates::{Push, Unique};
use crate::reference::{Message, Partition, State};
use crate::time::{Answer, Moment};
use serde_json::{Map, Value};
use std::rc::Rc;

#[derive(Clone)]
pub struct Arrival {
    pub push: Push,
    pub is_duplicate: Answer,
    /// A partition stores its arrivals in the order of their ranks.
    pub rank: Moment,
}

impl History {
    pub(super) fn is_duplicate(&self, state: &State, push: &Push) -> Answer {
        let answer = state.is_duplicate(push, self.now, |place, offset| self.may_have_been_taken(place, offset));
        // Whatever the window is, a transaction may recognise a key that it has stored itself.
        let answer = answer.or(Answer::Maybe.and(Answer::of(self.has_stored_key(state, push))));
        match push.unique {
            Some(Unique::Due) => Answer::No,
            _ if self.is_alone() => answer,
            // The push is stored if it cannot keep the original from being popped until its commit.
            Some(Unique::Started) => answer.and(Answer::Maybe),
            // A group that is being created or moved back may still need the original.
            Some(Unique::Settled) if self.held_during_call().any(|hold| matches!(hold, Hold::Group(..))) => {
                answer.or(Answer::Maybe)
            }
            _ => answer,
        }
    }

    fn has_stored_key(&self, state: &State, push: &Push) -> bool {
        let Some(partition) = state.queues[push.queue].partitions.get(push.partition) else { return false };
        let committed = self.committed.queues.get(push.queue).and_then(|queue| queue.partitions.get(push.partition));
        let first_own = committed.filter(|old| old.id == partition.id).map_or(0, |old| old.messages.len());
        partition.messages[first_own..].iter().any(|message| push.key.as_ref() == Some(&message.key))
    }

    /// Returns whether this transaction has settled a message with the push's key. A kept duplicate ends with such an original.
    fn has_ended_key(&self, state: &State, push: &Push) -> bool {
        let Some(partition) = state.queues[push.queue].partitions.get(push.partition) else { return false };
        let places = state.places_of_partition(push.queue, push.partition);
        let mut originals = partition.stored().iter().filter(|message| push.key.as_ref() == Some(&message.key));
        originals.any(|message| {
            places.iter().any(|place| {
                let committed = self.committed.place(place.queue, place.group, place.partition);
                let was_settled = committed
                    .is_some_and(|old| old == *place && self.committed.position(&old).is_settled(message.offset));
                state.position(place).is_settled(message.offset) && !was_settled
            })
        })
    }

    /// Decides which of these pushes are duplicates if they are stored now, in this order.
    pub(super) fn arrivals(&self, pushes: Vec<Push>) -> Vec<Arrival> {
        self.arrivals_with(pushes, |_| true)
    }

    /// Like [`Self::arrivals`], but only the pushes that `is_checked` accepts can repeat a stored message.
    fn arrivals_with(&self, pushes: Vec<Push>, is_checked: fn(&Push) -> bool) -> Vec<Arrival> {
        let state = self.state();
        let has_window = |push: &Push| state.options(push.queue).duration("dedupWindowSeconds").is_some();
        let mut arrivals: Vec<Arrival> = Vec::new();
        for mut push in pushes {
            push.is_deduplicated &= has_window(&push);
            let mut is_duplicate = self.is_duplicate(&state, &push).and(Answer::of(is_checked(&push)));
            let may_follow_ending = push.unique.is_some() && self.has_ended_key(&state, &push);
            if push.is_kept && may_follow_ending {
                is_duplicate = is_duplicate.or(Answer::Maybe);
            }
            if push.unique != Some(Unique::Due) && arrivals.iter().any(|earlier| push.repeats(&earlier.push)) {
                let is_sure = push.is_deduplicated && !may_follow_ending;
                is_duplicate = is_duplicate.or(if is_sure { Answer::Yes } else { Answer::Maybe });
            }
            arrivals.push(Arrival { push, is_duplicate, rank: Moment::exactly(arrivals.len() as i64) });
        }
        arrivals
    }

    /// Like [`Self::arrivals`] for a call that stores at once. The pending pushes of its partitions come first.
    pub(super) fn arrivals_now(&self, pushes: Vec<Push>) -> Vec<Arrival> {
        let mut all = self.session().work.pending.clone();
        all.retain(|earlier| {
            pushes.iter().any(|push| (push.queue, push.partition) == (earlier.queue, earlier.partition))
        });
        self.arrivals([all, pushes].concat())
    }

    /// Stores the result of [`Self::arrivals_now`], and returns the messages of the last `count` arrivals.
    pub(super) fn store_now(&mut self, arrivals: &[Arrival], count: usize) -> Vec<Option<Rc<Message>>> {
        let mut stored = self.store(arrivals);
        let own = stored.split_off(stored.len() - count);
        for (Arrival { push, .. }, stored) in arrivals.iter().zip(stored) {
            // The original may still be popped, so the commit decides about such a duplicate.
            if stored.is_some() || push.unique != Some(Unique::Started) {
                self.work().pending.retain(|pending| pending.number != push.number);
            } else if let Some(kept) = self.work().pending.iter_mut().find(|pending| pending.number == push.number) {
                kept.is_kept = true;
                self.work().has_kept = true;
            }
        }
        own
    }

    /// Takes the pending pushes for `PREPARE TRANSACTION`, which stores them before the commit.
    fn arrivals_before_commit(&mut self) -> Vec<Arrival> {
        let pending = std::mem::take(&mut self.work().pending);
        // The original may still be popped before the commit.
        self.arrivals_with(pending, |push| push.unique != Some(Unique::Started))
    }

    pub(super) fn store_at_prepare(&mut self) {
        for arrival in self.arrivals_before_commit() {
            self.hold(Hold::Append(arrival.push.queue));
            self.work().prepared.push(arrival);
        }
    }

    pub(super) fn store_at_commit(&mut self) {
        let pending = std::mem::take(&mut self.work().pending);
        let mut arrivals = std::mem::take(&mut self.work().prepared);
        arrivals.extend(self.arrivals(pending));
        if !arrivals.is_empty() {
            self.store(&arrivals);
        }
    }

    /// Reads the new messages, and compares them with the arrivals. Returns the stored message for each arrival.
    pub(super) fn store(&mut self, arrivals: &[Arrival]) -> Vec<Option<Rc<Message>>> {
        let mut stored: Vec<Option<Rc<Message>>> = vec![None; arrivals.len()];
        let flows = self.state().flows;
        for row in self.read_new_messages() {
            let (queue, partition) = (self.name(row["queue"].text()), self.name(row["partition"].text()));
            let is_this = |&index: &usize| {
                let push = &arrivals[index].push;
                (push.queue, push.partition, Some(push.number)) == (queue, partition, row["n"].as_i64())
                    && push.key.as_ref().is_none_or(|key| row["transaction_id"] == *key)
                    && push.message_id.as_ref().is_none_or(|id| row["message_id"] == *id)
                    && stored[index].is_none()
            };
            let index = (0..arrivals.len()).find(is_this).unwrap_or_else(|| violation!("nobody has pushed {row}"));
            let Arrival { push, is_duplicate, rank } = &arrivals[index];
            ensure!(!is_duplicate.is_sure(), "twice: the duplicate {row} is stored");
            for (earlier, _) in arrivals.iter().zip(&stored).filter(|(_, stored)| stored.is_some()) {
                let is_same_partition = (earlier.push.queue, earlier.push.partition) == (queue, partition);
                let has_overtaken = is_same_partition && rank.is_before(earlier.rank).is_sure();
                ensure!(!has_overtaken, "order: {:?} is stored before {row}", earlier.push);
            }
            ensure!(push.deadline.is_none_or(|deadline| row["deadline"] == deadline), "{row} has lost its header");
            if let Some(flow) = flows.values().find(|flow| row["message_id"] == flow.id) {
                ensure_same!(Some(&row["counts"]), flow.counts.as_ref(), "flow: the counts of the last job {row}");
            }
            let message = Rc::new(Message {
                offset: row["offset"].number(),
                id: row["message_id"].text().to_owned(),
                key: row["transaction_id"].text().to_owned(),
                number: push.number,
                stored_at: row["stored_at"].number(),
                deadline: row["deadline"].as_i64(),
                is_deduplicated: push.is_deduplicated,
            });
            stored[index] = Some(message.clone());
            let id: Rc<str> = row["partition_id"].text().into();
            self.change(move |state| {
                let new = || Partition { id: id.clone(), ..Partition::default() };
                let partition = state.queue_mut(queue).partitions.entry(partition).or_insert_with(new);
                ensure_same!((&id, message.offset), (&partition.id, partition.last_offset() + 1), "a new offset");
                partition.messages.push(message.clone());
                partition.end += 1;
            });
        }
        for (arrival, stored) in arrivals.iter().zip(&stored) {
            self.hold(Hold::Append(arrival.push.queue));
            ensure!(stored.is_some() || arrival.is_duplicate.is_possible(), "lost: {:?} is not stored", arrival.push);
            if stored.is_none() {
                self.note_duplicate(&arrival.push);
            }
        }
        stored
    }

    fn read_new_messages(&self) -> Vec<Value> {
        let state = self.state();
        let partitions = state.queues.values().flat_map(|queue| queue.partitions.values());
        let known: Map<String, Value> = partitions.map(|p| (p.id.to_string(), p.last_offset().into())).collect();
        self.session().connection.read_rows(&format!(
            r#"SELECT queue, partition, partition_id, "offset", message_id, transaction_id, payload -> 'n' AS n,
                      micros(created_at) AS stored_at, micros((headers ->> 'x-deadline')::timestamptz) AS deadline,
                      headers -> 'x-queen-flow-counts' AS counts
                 FROM queen.messages(max_rows => 1000000)
                WHERE queue NOT LIKE '%.dead' AND "offset" > coalesce(('{}'::jsonb ->> partition_id::text)::bigint, -1)
                ORDER BY 1, 2, 4"#,
            Value::Object(known)
        ))
    }
}
