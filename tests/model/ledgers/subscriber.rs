//! The calls of a subscriber. Each delivery must be the next event of its key, and none may be missing.

use super::account::Account;
use super::{Group, KEYS, NO_KEY, Play, REBUILD, event_of};
use crate::connection::Json;
use crate::reference::Name;
use queen_tests::session::describe;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Clone)]
pub struct Lease {
    /// As `pop_events` has returned it.
    row: Value,
    /// The key of each event.
    keys: Vec<String>,
}

impl Group {
    fn is_due(&self, key: &str) -> bool {
        let is_leased = self.leases.iter().any(|lease| lease.keys.iter().any(|leased| leased == key));
        !is_leased && !self.accounts[key].is_blocked && self.accounts[key].owed().next().is_some()
    }
}

impl Play {
    pub(super) fn subscribe(&mut self, name: Name, source: Option<Name>) {
        let handlers = [
            json!([{"types": ["a", "b"]}]),
            json!([{"types": ["a"]}, {"types": ["b"], "batch": 4}]),
            json!([{"types": ["a", "b"], "batch": 5}]),
        ];
        let mut settings = json!({"handlers": self.random.pick(&handlers)});
        if let Some(source) = source {
            settings["rebuildOf"] = source.into();
            settings["blockOnDeadLetter"] = true.into();
        }
        let declaration = |settings: &Value| format!("declare_events('q', '{name}', '{settings}')");
        let first_try = format!("SELECT queen.{}", declaration(&settings));
        let refusal = self.db.call(&first_try, || ()).err().map(|error| describe(&error));
        self.statements.push(first_try);
        let is_incomplete = refusal.as_ref().is_some_and(|text| text.contains("cannot be a complete rebuild"));
        ensure!(is_incomplete || refusal.is_none(), "the call fails: {refusal:?}");
        let has_gap = |account: &Account| account.places.is_empty() && account.next > 0;
        let lacks_events = source.is_some_and(|of| self.groups[of].accounts.values().any(has_gap));
        ensure!(!lacks_events || is_incomplete, "lost: {name} is not refused");
        if is_incomplete {
            settings["start"] = "oldest".into();
            self.call(&declaration(&settings));
        }
        self.call(&format!(r#"configure_group('q', '{name}', '{{"maxDeliveries": 0, "deadlines": true}}')"#));
        let account = |key: Name| source.map_or_else(Account::default, |of| self.groups[of].accounts[key].rebuild());
        let accounts = KEYS.map(|key| (key, account(key))).into();
        self.groups.insert(name, Group { settings, blocks: true, accounts, leases: Vec::new() });
    }

    /// After any history, a group that starts now gets exactly the later events, also if it is declared again.
    pub(super) fn check_starts(&mut self) {
        const LATE: Name = "late";
        let settings = json!({"handlers": [{"types": ["a", "b"]}], "start": "now"});
        let declaration = format!("declare_events('q', '{LATE}', '{settings}') -> 'notes'");
        let accounts = KEYS.map(|key| (key, Account::default())).into();
        self.groups.insert(LATE, Group { settings, blocks: true, accounts, leases: Vec::new() });
        for _ in 0..2 {
            ensure_same!(self.call(&declaration), json!([]), "view: the notes of a group that starts now");
            self.call(&format!(r#"configure_group('q', '{LATE}', '{{"deadlines": true}}')"#));
            self.push();
        }
        self.catch_up(LATE);
    }

    /// Pops until nothing comes.
    pub(super) fn pop(&mut self, name: Name) {
        let query = format!(
            r#"SELECT payload_text::json AS events, event -> 'ids' AS ids, "offset", lease_id, partition_id, transaction_id
                 FROM queen.pop_events('q', '{name}', '{}', {}, prefetch => {})"#,
            self.groups[name].settings,
            self.random.pick(&[1, 16]),
            self.random.pick(&[0, 3, 1000])
        );
        while let rows @ [_, ..] = &self.rows(&query)[..] {
            rows.iter().for_each(|row| self.judge_lease(name, row));
        }
        self.group(name).accounts.values_mut().for_each(Account::reach_reservation);
        let group = &self.groups[name];
        for (key, account) in &group.accounts {
            ensure!(!group.is_due(key), "hidden: {name} does not get {:?} of {key}", account.owed().next());
        }
        let answers = self.db.read(&format!(
            "SELECT json_build_array(queen.has_work('q', '{name}'), queen.count_blocked_keys('q', '{name}'))"
        ));
        let blocked = group.accounts.values().filter(|account| account.is_blocked).count();
        ensure_same!(answers, json!([!group.leases.is_empty(), blocked]), "view: has_work and count_blocked_keys");
    }

    fn judge_lease(&mut self, name: Name, row: &Value) {
        let mut keys: Vec<String> = Vec::new();
        for payload in row["events"].as_array().map_or(std::slice::from_ref(&row["events"]), Vec::as_slice) {
            let key = payload["key"].text();
            ensure!(self.groups[name].is_due(key), "order: {name} gets {payload} of a blocked, leased or finished key");
            let account = self.account(name, key).clone();
            let mut owed = account.owed().skip(keys.iter().filter(|earlier| *earlier == key).count());
            let Some((place, event)) = owed.next() else { violation!("twice: {name} gets {payload}") };
            ensure!(!account.reserved.contains(&place), "twice: {name} gets {payload}, which was given up");
            let is_next = payload["n"] == event.number && (!keys.is_empty() || row["offset"] == event.offset);
            ensure!(is_next, "order: {name} gets {payload} instead of {event:?}");
            self.reach("a replay comes before events that have waited", owed.any(|(later, _)| later < event.offset));
            self.reach("a rebuild follows a decision", name == REBUILD && place != event.offset);
            keys.push(key.to_owned());
        }
        self.group(name).leases.push(Lease { row: row.clone(), keys });
    }

    pub(super) fn settle(&mut self, name: Name) {
        for lease in std::mem::take(&mut self.group(name).leases) {
            match self.random.below(12) {
                0 => self.group(name).leases.push(lease),
                1 => self.fail_first(name, &lease, "retry"),
                2..=5 => self.fail_first(name, &lease, "dlq"),
                _ => self.complete(name, &lease),
            }
        }
    }

    fn complete(&mut self, name: Name, lease: &Lease) {
        let completed = self.call(&format!("ack_lease('{}')", lease.row["lease_id"].text()));
        ensure!(completed.number() >= lease.keys.len() as i64, "lost: the lease has only {completed} events");
        lease.keys.iter().for_each(|key| self.account(name, key).complete());
    }

    /// Gives the other events of a batch back.
    fn fail_first(&mut self, name: Name, Lease { row, keys }: &Lease, status: &str) {
        let [partition, id, lease] = ["partition_id", "transaction_id", "lease_id"].map(|column| row[column].text());
        let ack = format!("SELECT success FROM queen.ack('{partition}', '{id}', '{status}', '{name}', '{lease}')");
        ensure!(self.execute(&ack).is_true(), "lost: the lease is gone");
        self.call(&format!("release('{lease}')"));
        if status == "dlq" {
            let blocks = self.groups[name].blocks && keys[0] != NO_KEY;
            let account = self.account(name, &keys[0]);
            account.fail();
            let is_replay = row["offset"] != account.next;
            if !blocks {
                account.leave_dead_letter();
            }
            self.reach("a replay fails again", blocks && is_replay);
            self.reach("a batch fails", blocks && keys.len() > 1);
        }
    }

    /// Makes dead letters of a whole batch, as a library does if the handler has committed early, and repairs them in any order.
    pub(super) fn fail_whole_batch(&mut self, name: Name) {
        self.pop(name);
        let group = self.group(name);
        let Some(Lease { row, keys }) = group.leases.last().cloned() else { return };
        let ids: BTreeSet<&str> = row["ids"].items().iter().map(Json::text).collect();
        if !group.blocks || keys.iter().any(|key| key == NO_KEY) || ids.len() < keys.len() {
            return;
        }
        group.leases.pop();
        let mut dead = Vec::new();
        for (&key, account) in &group.accounts {
            let leased = account.owed().take(keys.iter().filter(|leased| *leased == key).count());
            dead.extend(leased.map(|(place, event)| (key, place, event.offset)));
        }
        self.reach("several events of a key fail together", dead.windows(2).any(|pair| pair[0].0 == pair[1].0));
        let (lease, ids) = (row["lease_id"].text(), Vec::from_iter(ids).join(","));
        self.call(&format!(r#"fail_once('{lease}', '{{{ids}}}', '{{"error": "early"}}')"#));
        while !dead.is_empty() {
            let (key, place, offset) = dead.swap_remove(self.random.below(dead.len()));
            let payload = self.new_repair(key);
            let answer = self.call(&format!(
                r#"dlq_repair(id, '{payload}', 'corrected') FROM queen.dlq('q', '{name}', max_rows => 1000)
                    WHERE (partition, "offset") = ('{key}', {offset})"#
            ));
            self.account(name, key).replace(place, Some(event_of(&payload, answer["offset"].number())));
        }
        self.catch_up(name);
    }

    pub(super) fn complete_all(&mut self, name: Name) {
        std::mem::take(&mut self.group(name).leases).iter().for_each(|lease| self.complete(name, lease));
    }

    pub(super) fn catch_up(&mut self, name: Name) {
        self.complete_all(name);
        while KEYS.iter().any(|key| self.groups[name].is_due(key)) {
            ensure!(self.execute(&format!("CALL queen.wait('q', '{name}', 0)")).is_true(), "hidden: wait misses it");
            self.pop(name);
            self.complete_all(name);
        }
    }

    pub(super) fn expire_leases(&mut self) {
        self.statements.push("SELECT pg_sleep(61)".to_owned());
        self.driver.clock.advance(Duration::from_secs(61));
        self.groups.values_mut().for_each(|group| group.leases.clear());
    }
}
