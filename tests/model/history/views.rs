//! Compares the views with the committed state of the model.

use super::History;
use super::work::Hold;
use crate::connection::{Json, as_json};
use crate::reference::{Name, Place, QUEUE_MODE};
use crate::time::{Answer, Moment};
use crate::verdict::{Stop, catch};
use serde_json::Value;
use std::collections::BTreeSet;

const QUERIES: [(&str, &str); 7] = [
    (
        "dead_letters",
        r#"SELECT partition_id, "offset", consumer_group, status, retry_count
                          FROM queen.dlq_list_v2(status => 'all', max_rows => 1000)"#,
    ),
    ("timers", "SELECT message_id FROM queen.timers"),
    ("schedules", "SELECT queue, name, partition, runs_left, next_run_at <= now() AS is_due FROM queen.schedules"),
    (
        "messages",
        r#"SELECT partition_id AS id, json_agg(json_build_array("offset", payload -> 'n', status) ORDER BY "offset") AS list
                      FROM queen.messages(max_rows => 1000000) WHERE queue NOT LIKE '%.dead' GROUP BY 1"#,
    ),
    (
        "copies",
        "SELECT headers ->> 'x-original-message-id' AS id
                  FROM unnest('{a.dead,b.dead}'::text[]) q, queen.messages(q, max_rows => 1000000)",
    ),
    (
        "groups",
        "SELECT queue, consumer_group, pending, processing, conflation, paused_at IS NOT NULL AS is_paused
                  FROM queen.consumer_groups",
    ),
    (
        "positions",
        "SELECT partition_id, consumer_group, settled, last_offset, pending, processing, retries
                     FROM queen.group_partitions",
    ),
];

/// The messages that a group has not settled, and how many of them are surely or possibly leased.
#[derive(Default, Debug)]
struct Lag {
    unsettled: i64,
    surely_leased: i64,
    possibly_leased: i64,
    /// The counts may include these offsets without a message.
    holes: i64,
}

impl Lag {
    fn agrees_with(&self, row: &Value) -> bool {
        let (pending, processing) = (row["pending"].as_i64().unwrap_or(0), row["processing"].as_i64().unwrap_or(0));
        (self.unsettled..=self.unsettled + self.holes).contains(&(pending + processing))
            && (self.surely_leased..=self.possibly_leased + self.holes).contains(&processing)
    }
}

impl History {
    pub(super) fn prepare_views(&self) {
        let parts = QUERIES.map(|(name, query)| format!("'{name}', ({})", as_json(query)));
        self.observer.read(&format!("PREPARE views AS SELECT json_build_object({})", parts.join(", ")));
        self.observer.peek(&format!("PREPARE blocked_keys AS {}", as_json(super::blocks::BLOCKED_KEYS)));
    }

    pub(super) fn check_views(&mut self) {
        let earliest = self.now.latest;
        let views = self.observer.read("EXECUTE views");
        self.now = Moment { earliest, latest: self.observer.clock() };
        self.check_dead_letters(&views);
        self.accept_automatic_pauses(views["groups"].items());
        self.check_messages(&views);
        self.check_schedules(views["schedules"].items());
        ensure_same!(views["groups"].items().len(), self.committed.groups().len(), "the number of groups");
        for place in self.committed.places() {
            let is_left_parallel = self.committed.position(&place).is_parallel && !self.committed.is_parallel(&place);
            ensure!(!is_left_parallel, "order: {place} is read in parallel, although the option parallel is off");
        }
        // A wrong count does not mislead the model, so the history goes on, and may show what consumers suffer from it.
        let ending = catch(|| {
            self.committed.groups().into_iter().for_each(|(queue, group)| self.check_group(&views, queue, group));
            self.check_statuses(&views);
            self.check_blocked_keys();
        });
        if let (Err(Stop::Violation(text)), None) = (ending, &self.wrong_view) {
            self.log(&format!("-- {text}"));
            self.wrong_view = Some(format!("step {}: {text}", self.step));
        }
    }

    /// Costs as much as ten steps, so it runs less often. Damage would stay until then.
    pub(super) fn verify(&self) {
        let problems = self.observer.read_rows("SELECT problem FROM queen.verify()");
        ensure!(problems.is_empty(), "verify finds {problems:?}");
        super::outcomes::check_outcomes(&self.observer, &self.committed);
        self.committed.flows.values().for_each(|flow| self.check_members(&self.committed, flow));
    }

    pub(super) fn note_automatic_pauses(&mut self) {
        if self.committed.queues.values().flat_map(|queue| queue.groups.values()).any(|group| group.may_be_paused) {
            self.check_views();
        }
    }

    fn accept_automatic_pauses(&mut self, rows: &[Value]) {
        for row in rows {
            let (queue, name) = (self.name(row["queue"].text()), row["consumer_group"].text());
            if let Some(group) = self.committed.queue_mut(queue).groups.get_mut(name) {
                group.is_paused |= std::mem::take(&mut group.may_be_paused) && row["is_paused"].is_true();
            }
        }
    }

    fn check_dead_letters(&self, views: &Value) {
        let mut expected = self.committed.dead_letters.clone();
        for row in views["dead_letters"].items() {
            let key =
                (row["partition_id"].text().into(), row["offset"].number(), self.name(row["consumer_group"].text()));
            let Some(dead_letter) = expected.remove(&key) else {
                let place = self
                    .committed
                    .places()
                    .into_iter()
                    .find(|place| place.partition_id == key.0 && place.group == key.2);
                let is_settled = place.is_some_and(|place| self.committed.position(&place).is_settled(key.1));
                let state = if is_settled { "was already settled" } else { "has not failed for good" };
                violation!("twice: offset {} is a dead letter of {}, but {state}", key.1, key.2);
            };
            let actual = (row["status"].text(), row["retry_count"].number());
            ensure_same!(actual, (dead_letter.status, dead_letter.failures), "status and failures of {key:?}");
        }
        ensure!(expected.is_empty(), "lost: the dead letters {:?} are missing", expected.keys());
        let copied: BTreeSet<String> = views["copies"].items().iter().map(|row| row["id"].text().to_owned()).collect();
        ensure_same!(
            copied,
            self.committed.copied.keys().cloned().collect::<BTreeSet<_>>(),
            "the copies of dead letters"
        );
    }

    fn check_messages(&self, views: &Value) {
        let timers: BTreeSet<_> = views["timers"].items().iter().map(|row| row["message_id"].as_str()).collect();
        let expected: BTreeSet<_> =
            self.committed.timers.values().map(|timer| timer.push.message_id.as_deref()).collect();
        ensure_same!(timers, expected, "the timers");
        let mut known = 0;
        for (queue, of_queue) in &self.committed.queues {
            for (name, partition) in &of_queue.partitions {
                let stored: Vec<_> =
                    listed(views, &partition.id).iter().map(|m| (m[0].number(), m[1].number())).collect();
                let expected: Vec<_> =
                    partition.stored().iter().map(|message| (message.offset, message.number)).collect();
                ensure_same!(stored, expected, "offsets and payloads in {queue}/{name}");
                known += usize::from(!stored.is_empty());
            }
        }
        ensure_same!(views["messages"].items().len(), known, "the number of partitions with messages");
    }

    fn check_group(&self, views: &Value, queue: Name, name: Name) {
        let (state, mut total) = (&self.committed, Lag::default());
        for place in state.places_of_group(queue, name) {
            let (position, partition) = (state.position(&place), state.partition(&place));
            let is_here = |row: &&Value| row["partition_id"] == *place.partition_id && row["consumer_group"] == name;
            let Some(row) = views["positions"].items().iter().find(is_here) else {
                ensure!(!state.is_reader(&place), "view: group_partitions lacks {place}");
                continue;
            };
            let lag = self.lag(&place);
            ensure!(lag.agrees_with(row), "view: group_partitions has {row} in {place}, but the model has {lag:?}");
            let settled = position.unsettled(partition).first().map_or(partition.last_offset(), |next| next.offset - 1);
            // The position may still be before a hole, even if messages behind it are cancelled.
            let next_stored = partition.since(row["settled"].number() + 1).first();
            let next = next_stored.filter(|_| lag.holes > 0);
            let is_before_hole =
                next.is_some_and(|next| row["settled"].number() < next.offset - 1 && next.offset - 1 <= settled);
            // Nor need it have passed the replays that came ahead of their offsets, and the messages that died there.
            let is_before_replays = next_stored.is_some_and(|next| {
                next.offset <= settled
                    && (position.place_of_replay(next.offset).is_some()
                        || position.dead_ahead.contains_key(&next.offset))
            });
            let offsets = (
                if is_before_hole || is_before_replays { settled } else { row["settled"].number() },
                row["last_offset"].number(),
            );
            ensure_same!(offsets, (settled, partition.last_offset()), "view: settled and last_offset of {place}");
            let may_be_reset = state.has_lost_next(&place) && row["retries"] == 0;
            if !state.is_parallel(&place) && !may_be_reset {
                ensure_same!(row["retries"].number(), position.failures.count, "view: retries of {place}");
            }
            total.unsettled += lag.unsettled;
            total.holes += lag.holes;
            total.surely_leased += lag.surely_leased;
            total.possibly_leased += lag.possibly_leased;
        }
        let row = views["groups"].items().iter().find(|row| row["queue"] == queue && row["consumer_group"] == name);
        let row = row.unwrap_or_else(|| violation!("lost: the group {name} of {queue} is gone"));
        ensure!(total.agrees_with(row), "view: consumer_groups has {row}, but the model has {total:?}");
        let group = &state.queues[queue].groups[name];
        let flags = (row["is_paused"].is_true(), row["conflation"].is_true());
        ensure_same!(
            flags,
            (group.is_paused, group.conflates),
            "view: whether {name} of {queue} is paused and conflates"
        );
    }

    fn lag(&self, place: &Place) -> Lag {
        let (position, mut lag) = (self.committed.position(place), Lag::default());
        lag.holes = self.committed.partition(place).holes();
        for message in position.unsettled(self.committed.partition(place)) {
            let is_leased =
                position.progress(message.offset).lease.map_or(Answer::No, |lease| self.now.is_before(lease.end));
            lag.unsettled += 1;
            lag.surely_leased += i64::from(is_leased.is_sure());
            lag.possibly_leased += i64::from(is_leased.is_possible());
        }
        lag
    }

    /// A message is `completed` when all named groups have settled it, or the default group if there is no other.
    fn check_statuses(&self, views: &Value) {
        // A group that an open transaction is creating counts, too.
        if self.sessions.iter().flat_map(|session| &session.work.holds).any(|hold| matches!(hold, Hold::Group(..))) {
            return;
        }
        let state = &self.committed;
        for (queue, of_queue) in
            state.queues.iter().filter(|(_, queue)| queue.groups.values().all(|group| group.reads_all))
        {
            for (name, partition) in &of_queue.partitions {
                let mut places = state.places_of_partition(queue, name);
                places.retain(|place| place.group != QUEUE_MODE || of_queue.groups.len() == 1);
                for message in listed(views, &partition.id).iter().filter(|message| message[2] != "dead_letter") {
                    let is_completed = state.is_settled_by_all(&places, message[0].number());
                    ensure!(
                        is_completed.allows(message[2] == "completed"),
                        "view: messages has {message} in {queue}/{name}"
                    );
                }
            }
        }
    }
}

fn listed<'a>(views: &'a Value, partition_id: &str) -> &'a [Value] {
    views["messages"].items().iter().find(|row| row["id"] == partition_id).map_or(&[], |row| row["list"].items())
}
