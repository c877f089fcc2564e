//! Remembers who has set the options of a queue, so that workers leave an administrator's choices alone.

use super::{DELIVERIES_PER_ATTEMPT, SPARE_DELIVERIES};
use crate::defaults::Defaults;
use crate::options::{GroupOptions, Mode, Parallel, QueueOptions};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::ops::Not;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SetUpAs {
    Parallel,
    Ordered,
}

/// Is stored among the options under the key `jobSetup`, unless the options themselves imply it. Users never see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Setup {
    /// The kind of the worker that has set up the queue, if one has.
    pub(super) set_up_as: Option<SetUpAs>,
    /// Whether an administrator has chosen `maxDeliveries`.
    pub(super) has_own_limit: bool,
    /// What somebody has chosen, before the first worker, against that worker's defaults.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) wants_order: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) wants_no_deadlines: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) wants_no_copies: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) wants_no_retention: bool,
    /// The defaults with which the queue was created, or `None` for the original ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defaults: Option<Defaults>,
}

impl Setup {
    /// Returns the setup of a queue whose options nobody has chosen.
    pub fn new(defaults: Option<Defaults>) -> Self {
        Self { defaults, ..Self::default() }
    }

    /// Returns whether the next worker sets the queue up. An administrator who has chosen a limit has done that by hand.
    pub fn awaits_worker(self, options: &QueueOptions) -> bool {
        self.set_up_as.is_none() && (options.max_deliveries == 0 || (self.defaults.is_some() && !self.has_own_limit))
    }

    /// Returns the limit of deliveries for jobs with so many attempts.
    pub(super) fn deliveries_for(self, attempts: i32) -> i32 {
        match self.defaults {
            Some(_) => attempts.saturating_add(SPARE_DELIVERIES),
            None => attempts.saturating_mul(DELIVERIES_PER_ATTEMPT),
        }
    }

    /// Raises the recommended limit of deliveries so that it does not end the retries of `retryLimit`.
    pub fn leave_room_for_retries(self, options: &mut QueueOptions) {
        if self.defaults.is_some() && !self.has_own_limit {
            let needed = self.deliveries_for(options.retry_limit.saturating_add(1));
            options.max_deliveries = options.max_deliveries.max(needed);
        }
    }

    /// Gives a group the limit of deliveries and the deadlines that a worker needs, unless an administrator has decided them.
    pub(crate) fn protect(self, group: &mut GroupOptions, attempts: i32) {
        let earlier = group.declared("maxDeliveries").and_then(Value::as_i64).unwrap_or(0);
        let limit = earlier.max(self.deliveries_for(attempts).into());
        group.declare("maxDeliveries", (!self.has_own_limit).then_some(limit));
        group.declare("deadlines", (!self.wants_no_deadlines).then_some(true));
    }

    /// Reads the setup from the stored text of `options`.
    pub fn from_stored(json: &str, options: &QueueOptions) -> Self {
        let stored = serde_json::from_str::<Value>(json).unwrap_or_default();
        Self::deserialize(&stored["jobSetup"]).unwrap_or_else(|_| Self::implied_by(options))
    }

    /// Returns the text that stores the options and this setup.
    pub fn store_with(self, options: &QueueOptions) -> String {
        let mut json = options.to_json();
        if self != Self::implied_by(options) {
            json.pop();
            json += &format!(r#","jobSetup":{}}}"#, serde_json::to_string(&self).unwrap_or_default());
        }
        json
    }

    /// Recognises the options that the libraries of 0.1.0 have set.
    fn implied_by(options: &QueueOptions) -> Self {
        let limit = options.max_deliveries;
        let is_set_up = limit > 0 && options.parallel == Parallel::All && options.deadlines;
        Self {
            set_up_as: is_set_up.then_some(SetUpAs::Parallel),
            has_own_limit: limit > 0 && !(is_set_up && limit % DELIVERIES_PER_ATTEMPT == 0),
            ..Self::default()
        }
    }

    /// Returns the setup after `configure` has changed the options from `before` to `after`.
    pub fn after_configure(self, changes: &str, mode: Mode, before: &QueueOptions, after: &QueueOptions) -> Self {
        let mut setup = if mode == Mode::Replace {
            Self { wants_order: self.wants_order, defaults: self.defaults, ..Self::default() }
        } else {
            self
        };
        let changes: Map<String, Value> = serde_json::from_str(changes).unwrap_or_default();
        for (wish, name, is_against) in [
            (&mut setup.wants_order, "parallel", after.parallel != Parallel::All),
            (&mut setup.wants_no_deadlines, "deadlines", !after.deadlines),
            (&mut setup.wants_no_copies, "deadLetterTo", after.dead_letter_to.is_empty()),
        ] {
            *wish = changes.get(name).map_or(*wish, |value| is_against && !value.is_null());
        }
        if let Some(value) = changes.get("retentionEnabled").or(changes.get("completedRetentionSeconds")) {
            setup.wants_no_retention =
                !value.is_null() && (!after.retention_enabled || after.completed_retention_seconds <= 0);
        }
        let Some(limit) = changes.get("maxDeliveries") else { return setup };
        // The libraries of 0.1.0 set exactly these four options, and only in a queue without a limit.
        let has_their_keys = changes.len() == 4
            && ["parallel", "deadLetterTo", "deadlines"].iter().all(|key| changes.contains_key(*key));
        match Self::implied_by(after) {
            implied if has_their_keys && before.max_deliveries == 0 && implied.set_up_as.is_some() => {
                // The recommended defaults would raise a limit that nobody has chosen.
                let has_own_limit = implied.has_own_limit || self.defaults.is_some();
                Self { defaults: self.defaults, has_own_limit, ..implied }
            }
            _ => Self { has_own_limit: !limit.is_null(), ..setup },
        }
    }
}
