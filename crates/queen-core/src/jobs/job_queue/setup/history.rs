//! Tells whether a queue keeps its messages on purpose, so that nothing advises deleting them.
//!
//! A choice alone does not show that, because some clients send every option in each `configure`, with a default if their user
//! has set none. An option is *decided* if another call has chosen it.

use super::{KEEP_SECONDS, Setup};
use crate::options::QueueOptions;
use crate::options::protection::{SIGNS_OF_ALL_OPTIONS, has_all_options};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const IS_ENABLED: &str = "retentionEnabled";
const MAX_AGE: &str = "retentionSeconds";

impl Setup {
    /// Returns whether an administrator, or a worker's explicit setting, has said that settled messages stay for ever.
    pub fn keeps_history(&self, options: &QueueOptions) -> bool {
        let is_declared = self.declared.get(KEEP_SECONDS).is_some_and(|seconds| *seconds == 0);
        let has_no_period = options.completed_retention_seconds == 0 && (self.is_decided(KEEP_SECONDS) || is_declared);
        // Beside a chosen period, the switch may only have been forgotten.
        let has_chosen_period = (self.is_chosen(KEEP_SECONDS) && options.completed_retention_seconds > 0)
            || (self.is_chosen(MAX_AGE) && options.retention_seconds > 0);
        has_no_period || (!options.retention_enabled && self.is_decided(IS_ENABLED) && !has_chosen_period)
    }

    /// The same for a queue that only gets copies of dead letters, which no group settles.
    pub(crate) fn keeps_copies(&self, options: &QueueOptions) -> bool {
        self.keeps_history(options) || (options.retention_seconds == 0 && self.is_decided(MAX_AGE))
    }

    fn has_all_options(&self) -> bool {
        SIGNS_OF_ALL_OPTIONS.iter().all(|name| self.is_chosen(name))
    }

    fn is_decided(&self, name: &str) -> bool {
        self.is_chosen(name) && (!self.has_all_options() || self.decided.contains(name))
    }

    /// Returns the field `decided` of the setup that follows `earlier`. A client that repeats a decided value leaves it decided.
    pub(super) fn decided_after(
        &self,
        earlier: &Self,
        changes: &Map<String, Value>,
        before: &QueueOptions,
        after: &QueueOptions,
    ) -> BTreeSet<String> {
        if !self.has_all_options() {
            return BTreeSet::new();
        }
        let sends_all = has_all_options(changes);
        let (before, after) = (json!(before), json!(after));
        let is_decided = |name: &&str| {
            (changes.contains_key(*name) && !sends_all) || (earlier.is_decided(name) && before[name] == after[name])
        };
        let chosen = [KEEP_SECONDS, IS_ENABLED, MAX_AGE].into_iter().filter(|name| self.is_chosen(name));
        chosen.filter(is_decided).map(str::to_owned).collect()
    }
}
