//! Gives groups an order and limits of their own, by which the other steps then judge them.

use super::History;
use super::work::Hold;
use crate::options::{OF_GROUPS, OPTIONS};
use crate::reference::position::Position;
use crate::reference::{Name, blocks};
use serde_json::{Value, json};

impl History {
    pub(super) fn configure_group(&mut self) {
        let groups = self.state().groups();
        let Some((queue, group)) = self.random.any(&groups) else { return };
        let name = self.random.pick(&OF_GROUPS);
        let (_, values) = OPTIONS.iter().find(|option| option.0 == name).expect("an option");
        let value = if self.random.once_in(5) { "null" } else { self.random.pick(values) };
        self.set_own_option(queue, group, name, serde_json::from_str(value).expect("JSON"));
    }

    pub(super) fn lift_own_limits(&mut self) {
        for (queue, group) in self.committed.groups() {
            for name in ["rateLimit", "maxDeliveries", "deadlines"] {
                if self.committed.queues[queue].groups[group].own.contains_key(name) {
                    self.set_own_option(queue, group, name, Value::Null);
                    self.autocommit();
                }
            }
        }
    }

    pub(super) fn set_own_option(&mut self, queue: Name, group: Name, name: &'static str, value: Value) {
        let sql = format!("SELECT queen.configure_group('{queue}', '{group}', '{}')", json!({name: value}));
        let errors: &[&str] = if name == "parallel" && value != "all" { &["QN006"] } else { &[] };
        let Ok(result) = self.try_call(&sql, errors) else { return };
        let period = self.state().options_of(queue, group).number("ratePeriodSeconds");
        let id = self.state().queues[queue].groups[group].id;
        self.hold(if name == "parallel" { Hold::Queue(queue) } else { Hold::Locks });
        self.change(move |state| {
            state.change_group(queue, id, |group| {
                group.own.insert(name.to_owned(), value.clone());
                group.own.retain(|_, value| !value.is_null());
                if group.own.contains_key("rateLimit") {
                    group.own.entry("ratePeriodSeconds").or_insert(1.into());
                } else if name == "rateLimit" {
                    group.own.remove("ratePeriodSeconds");
                }
            });
            state.queue_mut(queue).pass_options_on();
        });
        if name == blocks::OPTION && result[name] == false {
            self.free_keys(queue, group);
        }
        let state = self.state();
        for place in state.places_of_group(queue, group) {
            let position = state.position(&place);
            if position.is_parallel && !state.is_parallel(&place) {
                let floor = position.messages.keys().fold(position.floor, |floor, &offset| floor.max(offset));
                let is_drained =
                    position.unsettled(state.partition(&place)).iter().all(|message| message.offset > floor);
                ensure!(is_drained, "order: {place} becomes ordered with unsettled messages");
                self.write_position(&place, Position::after(floor));
            }
        }
        for name in OF_GROUPS {
            ensure_same!(result[name], state.options_of(queue, group).0[name], "the option {name} of {group}");
        }
        if result["ratePeriodSeconds"] != period || (name == "rateLimit" && result[name] == 0) {
            self.forget_deliveries(queue);
        }
    }
}
