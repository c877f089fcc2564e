//! `fail_jobs` for a key's events up to a chosen one, between pops and decisions in any order.

use super::{KEYS, NO_KEY, Play, event_of};
use crate::connection::Json;
use crate::reference::Name;
use serde_json::json;

impl Play {
    /// Leaves no reservation, because the other steps know only of a key's first dead letter.
    pub(super) fn give_up_and_mend(&mut self, name: Name) {
        let key = self.random.pick(&KEYS);
        self.complete_all(name);
        if !self.groups[name].blocks || key == NO_KEY {
            if !self.account(name, key).is_blocked {
                self.give_up(name, key);
            }
            return;
        }
        self.push_to(key);
        self.give_up(name, key);
        for _ in 0..self.random.below(10) {
            match self.random.below(8) {
                0..=2 => self.give_up(name, key),
                3 => {
                    self.pop(name);
                    self.complete_all(name);
                }
                4 => {
                    self.pop(name);
                    self.expire_leases();
                }
                _ => _ = self.close_any(name, key),
            }
        }
        if self.random.once_in(4) {
            return self.read_again(name);
        }
        while self.close_any(name, key) {}
        self.catch_up(name);
        self.pop(name);
    }

    fn give_up(&mut self, name: Name, key: Name) {
        let account = self.account(name, key).clone();
        // An expired event would be given up, too, but no account waits for it.
        let mut ahead = account.places.iter().filter(|place| place.offset >= account.next);
        let expired = ahead.find(|place| place.event.as_ref().is_some_and(|event| event.is_expired));
        let mut alive: Vec<(i64, i64)> =
            account.owed().skip(account.is_blocked.into()).map(|(place, event)| (place, event.offset)).collect();
        alive.retain(|(place, _)| !account.reserved.contains(place) && expired.is_none_or(|one| *place < one.offset));
        alive.truncate(1 + self.random.below(5));
        let Some(&(_, last)) = alive.last() else { return };
        let filter = json!({
            "queue": "q", "consumerGroup": name, "partition": key, "state": ["retrying", "waiting"], "upToOffset": last,
        });
        for is_dry_run in [true, false] {
            let answer = self.call(&format!("fail_jobs('{filter}', {is_dry_run})"));
            ensure!(answer["changed"] == alive.len(), "filter: fail_jobs returns {answer} for {alive:?}");
        }
        let blocks = self.groups[name].blocks && key != NO_KEY;
        for (place, offset) in alive {
            let account = self.account(name, key);
            account.reserved.insert(place);
            account.reach_reservation();
            let is_behind = account.reserved.contains(&place);
            if !blocks {
                account.leave_dead_letter();
            }
            self.reach("an event is given up without a block", !blocks);
            self.reach("an event is given up behind a block", is_behind);
            self.reach("a replay is given up behind a block", is_behind && place != offset);
        }
    }

    /// Returns `false` if the key waits for no dead letter.
    fn close_any(&mut self, name: Name, key: Name) -> bool {
        let account = self.account(name, key).clone();
        let is_dead = |place| account.reserved.contains(&place) || (account.is_blocked && place == account.next);
        let dead: Vec<_> =
            account.owed().filter(|one| is_dead(one.0)).map(|(place, event)| (place, event.offset)).collect();
        let listed = self.rows(&format!(
            "SELECT id, at_offset FROM queen.blocking_dead_letter JOIN queen.dead_letter_record USING (id)
              WHERE (consumer_group, partition) = ('{name}', '{key}')"
        ));
        ensure!(listed.len() == dead.len(), "view: the key waits for {dead:?}");
        let Some((place, offset)) = self.random.any(&dead) else { return false };
        let Some(id) = listed.iter().find(|row| row["at_offset"] == offset).map(|row| row["id"].text()) else {
            violation!("lost: offset {offset} has no dead letter")
        };
        let event = if self.random.once_in(4) {
            self.call(&format!("dlq_discard('{{{id}}}', 'obsolete', 'a note')"));
            None
        } else {
            let payload = self.new_repair(key);
            let answer = self.call(&format!("dlq_repair('{id}', '{payload}', 'corrected')"));
            ensure!(answer["warning"].is_null(), "order: the repair returns {answer}");
            Some(event_of(&payload, answer["offset"].number()))
        };
        let account = self.account(name, key);
        if account.reserved.remove(&place) {
            account.replace(place, event)
        } else {
            account.decide(event)
        }
        true
    }
}
