//! The calls of an operator, and what each changes in the accounts.

use super::account::{Account, Event};
use super::{AUDIT, EARLY_REBUILD, KEYS, LEDGER, NO_KEY, Play, event_of};
use crate::connection::Json;
use crate::reference::Name;
use serde_json::{Value, json};

impl Play {
    /// Leaves out the expired ones, whose replays would only expire again.
    fn dead_letters(&self, name: Name) -> Vec<Value> {
        self.db.read_rows(&format!(
            r#"SELECT id, partition, at_offset FROM queen.dead_letter_record
                WHERE consumer_group = '{name}' AND status = 'pending' AND reason <> 'expired' ORDER BY 2, 3"#
        ))
    }

    fn is_blocking(&self, name: Name, dead: &Value) -> bool {
        self.groups[name].accounts[dead["partition"].text()].blocking_offset() == dead["at_offset"].as_i64()
    }

    fn blocking_dead_letters(&self, name: Name) -> Vec<Value> {
        self.dead_letters(name).into_iter().filter(|dead| self.is_blocking(name, dead)).collect()
    }

    /// Returns the place of a dead event that a blocking group will read again. A pop that has begun a replay has reached its place.
    fn place_ahead(&self, name: Name, dead: &Value) -> Option<i64> {
        let (group, key) = (&self.groups[name], dead["partition"].text());
        let (place, event) = group.accounts[key].owed().find(|(_, event)| dead["at_offset"] == event.offset)?;
        let begun = self.db.read_rows(&format!(
            "SELECT pid FROM queen.group_position g JOIN queen.partition p USING (pid)
              WHERE (g.consumer_group, p.name, g.replay_at) = ('{name}', '{key}', {})",
            event.offset
        ));
        (group.blocks && key != NO_KEY && begun.is_empty()).then_some(place)
    }

    fn last_event(&self, key: &str) -> Event {
        let rows = self.db.read_rows(&format!(
            r#"SELECT payload, "offset" FROM queen.messages('q', partition => '{key}', max_rows => 1000) ORDER BY 2 DESC LIMIT 1"#
        ));
        event_of(&rows[0]["payload"], rows[0]["offset"].number())
    }

    /// Accounts for the replay that was just stored.
    fn add_replay(&mut self, name: Name, dead: &Value, is_for_all: bool) {
        let (key, is_blocking) = (dead["partition"].text(), self.is_blocking(name, dead));
        let event = self.last_event(key);
        for other in Vec::from_iter(self.groups.keys().copied()) {
            if other == name && is_blocking {
                self.account(name, key).decide(Some(event.clone()));
            } else if other == name
                && let Some(place) = self.place_ahead(name, dead)
            {
                self.account(name, key).replace(place, Some(event.clone()));
            } else if other == name || is_for_all {
                self.account(other, key).append(&event, !is_for_all);
            }
        }
    }

    pub(super) fn decide(&mut self, name: Name) {
        let open = if self.random.once_in(6) { self.dead_letters(name) } else { self.blocking_dead_letters(name) };
        let Some(dead) = self.random.any(&open) else { return };
        let (id, key, is_blocking) = (dead["id"].text(), dead["partition"].text(), self.is_blocking(name, &dead));
        // The histories and the races decide about leased events.
        if !is_blocking && self.place_ahead(name, &dead).is_some() {
            self.complete_all(name);
        }
        match self.random.below(10) {
            0 | 1 => {
                self.call(&format!("dlq_move_v1('{id}')"));
                self.add_replay(name, &dead, false);
            }
            2 => {
                let mut blocking = self.blocking_dead_letters(name);
                let mut filter = serde_json::json!({"blocking": true});
                if dead["at_offset"].number() % 2 == 0 {
                    filter["partition"] = key.into();
                    blocking.retain(|other| other["partition"] == key);
                }
                let answer = self.call(&format!("dlq_move_all('q', '{name}', '{filter}')"));
                ensure!(answer["moved"] == blocking.len() && answer["overtaken"] == 0, "dlq_move_all returns {answer}");
                blocking.iter().for_each(|dead| self.add_replay(name, dead, false));
            }
            3..=6 => {
                self.execute(&format!(
                    r#"DO $$ BEGIN PERFORM queen.dlq_repair('{id}', '{{"type": "ignored"}}', 'a typo');
                                   RAISE 'lost: a repair of an ignored type closes its dead letter';
                       EXCEPTION WHEN SQLSTATE 'QN002' THEN END $$"#
                ));
                let payload = self.new_repair(key);
                // The repair of a blocking dead letter keeps its place, and so needs no decision.
                let decision = if is_blocking { "refuse" } else { "replay" };
                let answer =
                    self.call(&format!("dlq_repair('{id}', '{payload}', 'corrected', if_overtaken => '{decision}')"));
                let has_rebuild = name == LEDGER && self.groups.contains_key(EARLY_REBUILD);
                ensure!(
                    answer["warnings"].to_string().contains("is a rebuild") == has_rebuild,
                    "view: a repair says {answer}"
                );
                self.add_replay(name, &dead, false);
                self.reach("a repair frees a key", is_blocking);
            }
            7 => {
                self.call(&format!("dlq_discard('{{{id}}}', 'satisfied', 'a note')"));
                if is_blocking {
                    self.account(name, key).complete();
                }
            }
            _ => {
                let call = self.random.pick(&[
                    format!("dlq_discard('{{{id}}}', 'obsolete', 'a note')"),
                    format!("dlq_delete_row('{id}')"),
                    format!("dlq_move_v1('{id}', 'elsewhere')"),
                ]);
                self.call(&call);
                if is_blocking {
                    self.account(name, key).decide(None);
                } else if let Some(place) = self.place_ahead(name, &dead) {
                    self.account(name, key).replace(place, None);
                }
                self.reach("a discard frees a key", is_blocking);
            }
        }
    }

    pub(super) fn replay_by_plan(&mut self, name: Name) {
        let blocking = self.blocking_dead_letters(name);
        if blocking.is_empty() {
            return;
        }
        let to = self.random.pick(&["group", "group", "all"]);
        let filter = json!({"queue": "q", "consumerGroup": name, "blocking": true});
        let plan =
            self.call(&format!("dlq_plan_for('{to}', 'why', 'how', filter => '{filter}', rate => 1000, canary => 0)"));
        ensure!(plan["planned"] == blocking.len() && plan["blockedKeys"] == blocking.len(), "view: the plan is {plan}");
        let id = plan["planId"].text();
        self.call(&format!("dlq_run('{id}')"));
        let has_ended = (0..100).any(|_| {
            self.execute("CALL queen.run_replays(30000)");
            self.call(&format!("dlq_plan_status('{id}') ->> 'state'")) == "done"
        });
        ensure!(has_ended, "the plan does not end");
        blocking.iter().for_each(|dead| self.add_replay(name, dead, to == "all"));
        self.reach("a plan frees a key", true);
    }

    pub(super) fn read_again(&mut self, name: Name) {
        let call = self.random.pick(&[
            format!("seek('q', '{name}', to_timestamp => '-infinity')"),
            format!("drop_consumer_group('{name}', 'q', false)"),
        ]);
        self.call(&call);
        let group = self.group(name);
        group.leases.clear();
        group.accounts.values_mut().for_each(Account::start_again);
        let has_replay = group.accounts.values().flat_map(Account::owed).any(|(place, event)| place != event.offset);
        self.reach("a second reading follows a decision", has_replay && name == LEDGER);
    }

    /// Mostly turns the option on again at once.
    pub(super) fn change_option(&mut self, name: Name) {
        for blocks in [false, !self.random.once_in(6)] {
            if name == AUDIT {
                let mut settings = self.groups[name].settings.clone();
                settings["blockOnDeadLetter"] = blocks.into();
                self.call(&format!("declare_events('q', '{name}', '{settings}')"));
            } else {
                self.call(&format!("configure_group('q', '{name}', '{}')", json!({"blockOnDeadLetter": blocks})));
                self.reach("the option frees a key", self.groups[name].accounts.values().any(|one| one.is_blocked));
                self.group(name).accounts.values_mut().for_each(Account::leave_dead_letter);
            }
            self.group(name).blocks = blocks;
        }
        // A process of an older library knows nothing of the option.
        self.call(&format!("declare_events('q', '{name}', '{}')", self.groups[name].settings));
    }

    pub(super) fn erase(&mut self) {
        let key = self.random.pick(&KEYS);
        Vec::from_iter(self.groups.keys().copied()).into_iter().for_each(|name| self.complete_all(name));
        let answer = self.call(&format!("erase('q', '{key}', 'a request')"));
        for (name, _) in self.groups.iter().filter(|(_, group)| group.accounts[key].owed().next().is_some()) {
            ensure!(answer["warnings"].to_string().contains(name), "lost: erase does not name {name}: {answer}");
        }
        self.accounts(key).for_each(|account| *account = Account::default());
    }

    /// The other groups catch up first, so that only this one keeps events from retention.
    pub(super) fn maintain(&mut self, name: Name) {
        for other in Vec::from_iter(self.groups.keys().copied().filter(|&other| other != name)) {
            self.replay_by_plan(other);
            self.catch_up(other);
        }
        self.expire_leases();
        self.call("maintain()");
        for row in self.rows("SELECT partition, log_start FROM queen.partitions WHERE queue = 'q'") {
            let (key, start) = (row["partition"].text(), row["log_start"].number());
            let account = &self.groups[name].accounts[key];
            let is_shortened = account.is_blocked && account.places[0].offset < start;
            self.reach("retention deletes events of a blocked key", is_shortened);
            for account in self.accounts(key) {
                ensure!(account.owed().all(|(place, _)| place >= start), "lost: retention cuts {key}: {account:?}");
                account.delete_before(start);
            }
        }
    }
}
