//! Stores a [`Setup`] among the options, under the key `jobSetup`, which users never see. Guesses it for the rows and the libraries
//! of releases that did not say who has set an option.

use super::{DELIVERIES_PER_ATTEMPT, SetUpAs, Setup};
use crate::defaults::Rule;
use crate::options::{Parallel, QueueOptions};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The flags that the releases 0.2.0 to 0.4.0 have stored, each with the option that it marks as chosen.
const RELEASED_FLAGS: [(&str, &str); 5] = [
    ("hasOwnLimit", "maxDeliveries"),
    ("wantsOrder", "parallel"),
    ("wantsNoDeadlines", "deadlines"),
    ("wantsNoCopies", "deadLetterTo"),
    ("wantsNoRetention", "completedRetentionSeconds"),
];

/// The libraries of 0.1.0 call `configure` with exactly these options, and only for a queue without a limit of deliveries.
const OPTIONS_OF_FIRST_LIBRARIES: [&str; 4] = ["maxDeliveries", "parallel", "deadLetterTo", "deadlines"];

impl Setup {
    /// Reads the setup from the stored text of `options`.
    pub fn from_stored(json: &str, options: &QueueOptions) -> Self {
        let stored = &serde_json::from_str::<Value>(json).unwrap_or_default()["jobSetup"];
        let mut setup = Self::deserialize(stored).unwrap_or_else(|_| Self::implied_by(options));
        let flagged = RELEASED_FLAGS.into_iter().filter(|(flag, _)| stored[flag] == true);
        setup.chosen.extend(flagged.map(|(_, option)| option.to_owned()));
        setup
    }

    /// Returns the text that stores the options and this setup. `queen.queue_status` relies on the setup being last.
    pub fn store_with(&self, options: &QueueOptions) -> String {
        let mut json = options.to_json();
        if *self != Self::implied_by(options) {
            json.pop();
            json += &format!(r#","jobSetup":{}}}"#, serde_json::to_string(self).unwrap_or_default());
        }
        json
    }

    /// Recognises the options that the libraries of 0.1.0 have set.
    fn implied_by(options: &QueueOptions) -> Self {
        let limit = options.max_deliveries;
        let is_set_up = limit > 0 && options.parallel == Parallel::All && options.deadlines;
        let mut setup = Self { set_up_as: is_set_up.then_some(SetUpAs::Parallel), ..Self::default() };
        if limit > 0 && !(is_set_up && limit % DELIVERIES_PER_ATTEMPT == 0) {
            setup.chosen.insert("maxDeliveries".to_owned());
        }
        setup
    }

    /// Counts a call of `configure` as a worker's if it looks like that of the libraries of 0.1.0.
    pub(super) fn recognise_first_libraries(
        &mut self,
        changes: &Map<String, Value>,
        before: &QueueOptions,
        after: &QueueOptions,
    ) {
        let has_their_options = changes.len() == OPTIONS_OF_FIRST_LIBRARIES.len()
            && OPTIONS_OF_FIRST_LIBRARIES.iter().all(|name| changes.contains_key(*name));
        let implied = Self::implied_by(after);
        if !has_their_options || before.max_deliveries != 0 || !implied.is_for_jobs() {
            return;
        }
        self.set_up_as = implied.set_up_as;
        self.chosen.retain(|name| !changes.contains_key(name));
        // That rule would raise a limit that nobody has chosen.
        if implied.is_chosen("maxDeliveries") || self.follows(Rule::DeliveriesFollowRetries) {
            self.chosen.insert("maxDeliveries".to_owned());
        }
    }
}
