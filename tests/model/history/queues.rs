//! Creates, changes and drops queues, and changes the settings of the database.

use super::History;
use super::work::Hold;
use crate::options;
use crate::preset::{self, Entrance};
use crate::reference::queue_options::Options;
use crate::reference::{Name, Queue};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::rc::Rc;

const PARALLEL: [&str; 3] = ["none", "default", "all"];

impl History {
    pub(super) fn create_queue(&mut self, queue: Name) {
        self.replace_queue(queue, "");
    }

    pub(super) fn drop_queue(&mut self) {
        let queue = self.random_queue();
        if self.flush_for(queue) {
            self.replace_queue(queue, &format!(" FROM queen.drop_queue('{queue}')"));
        }
    }

    fn replace_queue(&mut self, queue: Name, after: &str) {
        let mut given = options::draw_all(&mut self.random, self.theme);
        // `neighbours.rs` judges the replays for one group.
        given.insert("replayTo".to_owned(), "all".into());
        let is_over_http = preset::of_seed(self.seed) != Entrance::Sql;
        let is_of_queen_mq = is_over_http && !self.has_chosen_defaults;
        if !is_over_http {
            given.remove("overlappingPushes");
        } else if after.is_empty() {
            // Only such a queue can count for each batch.
            given.insert("retryBackoff".to_owned(), "none".into());
        }
        let function = if is_over_http { "configure_json" } else { "configure" };
        let sql = format!("SELECT queen.{function}('{queue}', '{}')::jsonb{after}", Value::Object(given.clone()));
        let Some(result) = self.call(&sql) else { return };
        let options = self.accept_options(&given, result);
        self.work().pending.retain(|kept| kept.queue != queue);
        self.drop_last_jobs(|flow| flow.last.queue == queue);
        let mut timers: Vec<_> = self.state().timers.into_keys().collect();
        timers.retain(|key| key.0 == queue);
        let schedules: Vec<_> = self.state().schedules.into_keys().filter(|key| key.0 == queue).collect();
        self.hold(Hold::Queue(queue));
        self.change(move |state| {
            state.erase_kept_results(queue, None);
            let (partitions, groups) = (BTreeMap::new(), BTreeMap::new());
            state.queues.insert(
                queue,
                Queue {
                    options: options.clone(),
                    longest_delay: options.delay(),
                    is_of_queen_mq,
                    partitions,
                    groups,
                    dropped_groups: Default::default(),
                },
            );
            state.timers.retain(|key, _| !timers.contains(key));
            state.schedules.retain(|key, _| !schedules.contains(key));
            state.dead_letters.retain(|_, dead_letter| dead_letter.queue != queue);
        });
    }

    pub(super) fn configure(&mut self) {
        let (queue, given) = (self.random_queue(), options::draw_some(&mut self.random, self.theme));
        self.configure_with(queue, given);
    }

    pub(super) fn set_parallel(&mut self, value: &str) {
        let queue = self.random_queue();
        self.configure_with(queue, Map::from_iter([("parallel".to_owned(), value.into())]));
    }

    pub(super) fn configure_with(&mut self, queue: Name, given: Map<String, Value>) {
        let state = self.state();
        let old = state.options(queue);
        let rank = |value: &Value| PARALLEL.iter().position(|word| value == word);
        let reduces = given.get("parallel").is_some_and(|new| rank(new) < rank(&old.0["parallel"]));
        let is_used = !state.queues[queue].groups.is_empty() || self.held_by_others().next().is_some();
        let json = Value::Object(given.clone());
        let sql = match self.random.once_in(5) {
            true => format!(
                "SELECT queen.configure_json('{queue}', '{json}') IS NOT NULL; SELECT queen.configure('{queue}')"
            ),
            false => format!("SELECT queen.configure('{queue}', '{json}')"),
        };
        let Ok(result) = self.try_call(&sql, if reduces && is_used { &["QN006"] } else { &[] }) else { return };
        let options = self.accept_options(&given, result);
        for (name, _) in
            options::OPTIONS.iter().filter(|(name, _)| !given.contains_key(*name) && *name != "retentionEnabled")
        {
            ensure_same!(options.0[name], old.0[name], "the option {name}, which the call does not name");
        }
        if options.limit("rateLimit").is_none() || options.0["ratePeriodSeconds"] != old.0["ratePeriodSeconds"] {
            self.forget_deliveries(queue);
        }
        if options.text("parallel") != old.text("parallel") {
            self.hold(Hold::Queue(queue));
        }
        self.change(move |state| {
            let queue = state.queue_mut(queue);
            queue.longest_delay = queue.longest_delay.max(options.delay());
            queue.options = options.clone();
            queue.pass_options_on();
        });
    }

    fn accept_options(&mut self, given: &Map<String, Value>, result: Value) -> Options {
        for (name, value) in given {
            let is_same = result[name] == *value || (value.is_number() && result[name].as_f64() == value.as_f64());
            ensure!(is_same, "configure returns {} for the option {name}", result[name]);
            self.coverage.options.entry(name.clone()).or_default().insert(value.to_string());
        }
        Options(Rc::new(result))
    }

    /// Must change nothing in a complete database.
    pub(super) fn finish_restore(&mut self) {
        self.call("SELECT queen.finish_restore()");
    }
}
