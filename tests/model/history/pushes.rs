//! Pushes that are stored at the commit or at once.

use super::{History, literal};
use crate::connection::Json;
use crate::reference::Name;
use crate::reference::duplicates::{Push, Unique};
use crate::time::{Answer, MILLISECOND};
use serde_json::{Value, json};

impl History {
    /// Returns a push whose transaction id is new, repeated or missing.
    pub(super) fn random_push(&mut self, queue: Name, partition: Name) -> Push {
        let number = self.next_number();
        let key = match self.random.below(6) {
            0 => None,
            1 => Some(format!("k{}", self.random.below(3))),
            _ => Some(format!("m{number}")),
        };
        let options = self.state().options(queue).clone();
        let has_deadline = self.random.below(6) < if options.is_on("deadlines") { 4 } else { 1 };
        let time_left = self.random.pick(&[-1000, 700, 700, 700, 1500, 3_600_000]) * MILLISECOND;
        Push {
            queue,
            partition,
            number,
            key,
            deadline: has_deadline.then_some(self.now.latest + time_left),
            is_deduplicated: options.duration("dedupWindowSeconds").is_some(),
            ..Push::default()
        }
    }

    pub(super) fn push_anywhere(&mut self) -> Push {
        let (queue, partition) = (self.random_queue(), self.random_partition());
        self.random_push(queue, partition)
    }

    pub(super) fn push(&mut self) {
        let push = self.push_anywhere();
        self.push_one(push, "");
    }

    /// Returns a unique push, and its value of `unique_until`.
    fn unique_push(&mut self) -> (Push, &'static str) {
        let (unique, word) = self.random.pick(&[(Unique::Settled, "settled"), (Unique::Started, "started")]);
        (Push { key: Some(word.to_owned()), unique: Some(unique), ..self.push_anywhere() }, word)
    }

    pub(super) fn push_unique(&mut self) {
        let (push, word) = self.unique_push();
        self.push_one(push, &format!(", unique_until => '{word}'"));
    }

    fn push_one(&mut self, push: Push, more_arguments: &str) {
        let query = format!("SELECT status, message_id FROM queen.push({}{more_arguments})", arguments(&push));
        if let Some(rows) = self.call_for_rows(&query) {
            self.add_pending(push, &rows[0]);
        }
    }

    pub(super) fn push_many(&mut self) {
        let (queue, partition) = (self.random_queue(), self.random_partition());
        let mut pushes = Vec::new();
        for _ in 0..2 + self.random.below(4) {
            pushes.push(Push { deadline: None, ..self.random_push(queue, partition) });
        }
        let payloads: Vec<String> = pushes.iter().map(|push| format!("'{}'", json!({"n": push.number}))).collect();
        let keys: Vec<String> = pushes.iter().map(|push| literal(push.key.as_ref())).collect();
        let query = format!(
            "SELECT status, message_id
               FROM queen.push_many('{queue}', ARRAY[{}]::jsonb[], '{partition}', ARRAY[{}]::text[]) ORDER BY index",
            payloads.join(", "),
            keys.join(", ")
        );
        let Some(rows) = self.call_for_rows(&query) else { return };
        ensure_same!(rows.len(), pushes.len(), "the number of results");
        for (push, row) in pushes.into_iter().zip(&rows) {
            self.add_pending(push, row);
        }
    }

    pub(super) fn push_items(&mut self) {
        let (mut pushes, mut items) = (Vec::new(), Vec::new());
        for _ in 0..1 + self.random.below(5) {
            let (push, word) = if self.random.once_in(4) { self.unique_push() } else { (self.push_anywhere(), "") };
            let mut item = self.item(&push);
            item["uniqueUntil"] = push.unique.map(|_| word).into();
            items.push(item);
            pushes.push(push);
        }
        let query = format!("SELECT status, message_id FROM queen.push_items('{}') ORDER BY index", Value::from(items));
        let Some(rows) = self.call_for_rows(&query) else { return };
        ensure_same!(rows.len(), pushes.len(), "the number of results");
        for (push, row) in pushes.into_iter().zip(&rows) {
            self.add_pending(push, row);
        }
    }

    /// Judges the result of a push that the commit stores.
    pub(super) fn add_pending(&mut self, mut push: Push, result: &Value) {
        let mut is_duplicate = self.is_duplicate(&self.state(), &push);
        if let Some(earlier) = self.session().work.pending.iter().find(|earlier| push.repeats(earlier)) {
            let is_sure = push.is_deduplicated && earlier.is_deduplicated && push.unique.is_none();
            is_duplicate = is_duplicate.or(if is_sure { Answer::Yes } else { Answer::Maybe });
        }
        let is_queued = result["status"] == "queued";
        let kind = if is_queued { "twice" } else { "lost" };
        ensure!(is_duplicate.allows(!is_queued), "{kind}: {push:?} has the status {}", result["status"]);
        if is_queued {
            push.message_id = Some(result["message_id"].text().to_owned());
        }
        // Only the commit decides whether the original has started.
        if is_queued || push.unique == Some(Unique::Started) {
            self.work().has_kept |= !is_queued;
            self.work().pending.push(Push { is_kept: !is_queued, ..push });
        }
    }

    pub(super) fn push_batch(&mut self) {
        let pushes: Vec<Push> = (0..1 + self.random.below(5)).map(|_| self.push_anywhere()).collect();
        let items = Value::from_iter(pushes.iter().map(|push| self.item(push)));
        if self.random.once_in(6) {
            if self.call(&format!("SELECT queen.push_batch_json('{items}') IS NOT NULL")).is_some() {
                self.store_now(&self.arrivals_now(pushes.clone()), pushes.len());
            }
            return;
        }
        let query = format!(r#"SELECT status, message_id, "offset" FROM queen.push_batch('{items}') ORDER BY index"#);
        let Some(rows) = self.call_for_rows(&query) else { return };
        let stored = self.store_now(&self.arrivals_now(pushes.clone()), pushes.len());
        let state = self.state();
        for ((push, row), stored) in pushes.iter().zip(&rows).zip(stored) {
            ensure_same!(
                row["status"],
                if stored.is_some() { "queued" } else { "duplicate" },
                "the status of {push:?}"
            );
            // A duplicate has the id and the offset of its original.
            let named = state.queues[push.queue].partitions[push.partition].message(row["offset"].number());
            let is_right = stored.map_or(push.key.as_ref() == Some(&named.key), |stored| stored.id == named.id);
            ensure!(is_right && row["message_id"] == named.id, "{push:?} has the result {row}");
        }
    }

    pub(super) fn flush(&mut self) {
        self.try_flush();
    }

    fn try_flush(&mut self) -> bool {
        // The copies of `deadLetterTo` wait for the commit, too.
        let query = "SELECT count(*) FROM unnest('{a.dead,b.dead}'::text[]) q, queen.messages(q, max_rows => 1000000)";
        let copies_before = self.session().connection.read(query).number();
        let Some(count) = self.call("SELECT queen.flush()") else { return false };
        let copies = self.session().connection.read(query).number() - copies_before;
        let pending = std::mem::take(&mut self.work().pending);
        let arrivals = self.arrivals(pending);
        let stored = self.store(&arrivals);
        // The original may still be popped, so the commit decides about such a duplicate.
        let undecided = arrivals
            .iter()
            .zip(&stored)
            .filter(|(one, stored)| stored.is_none() && one.push.unique == Some(Unique::Started));
        self.work().pending = undecided.map(|(one, _)| Push { is_kept: true, ..one.push.clone() }).collect();
        self.work().has_kept |= !self.work().pending.is_empty();
        ensure_same!(count.number(), stored.iter().flatten().count() as i64 + copies, "the result of flush");
        true
    }

    /// For a call that may store the pending pushes of a queue. The model must know them before it judges the call, so it
    /// flushes. Returns `false` if that was cancelled.
    pub(super) fn flush_for(&mut self, queue: Name) -> bool {
        self.work().pending.iter().all(|push| push.queue != queue) || self.try_flush()
    }

    /// Returns the push as an item of `push_batch` or `push_items`.
    pub(super) fn item(&self, push: &Push) -> Value {
        let mut item = json!({"queue": push.queue, "partition": push.partition, "payload": {"n": push.number}});
        if let Some(key) = &push.key {
            item["transactionId"] = key.as_str().into();
        }
        if let Some(deadline) = push.deadline {
            item["headers"] = self.observer.read(&format!("SELECT {}", headers(deadline)));
        }
        item
    }
}

/// Returns the arguments of `queen.push`.
pub fn arguments(push: &Push) -> String {
    let headers = push.deadline.map(|deadline| format!(", headers => {}", headers(deadline))).unwrap_or_default();
    let Push { queue, partition, number, .. } = push;
    format!("'{queue}', '{}', '{partition}', {}{headers}", json!({"n": number}), literal(push.key.as_ref()))
}

fn headers(deadline: i64) -> String {
    format!("jsonb_build_object('x-deadline', time_at({deadline}))")
}
