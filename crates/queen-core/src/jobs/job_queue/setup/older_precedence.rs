//! Who wins in a queue whose defaults lack [`Rule::ChosenOptionsWin`]: whoever has set an option last, be it an administrator
//! or a worker with an explicit setting. An option that is reset gets its default, and not a worker's value.

use super::Setup;
use crate::defaults::Rule;
use crate::options::{Mode, QueueOptions};
use serde_json::{Map, Value, json};

impl Setup {
    /// A limit of deliveries that was chosen before the first worker keeps it from setting the queue up.
    pub(in crate::jobs::job_queue) fn is_set_up_by_limit(&self, options: &QueueOptions) -> bool {
        self.set_up_as.is_none()
            && options.max_deliveries > 0
            && self.is_chosen("maxDeliveries")
            && !self.follows(Rule::ChosenOptionsWin)
    }

    /// A worker's explicit setting ends an administrator's choice of another value.
    pub(super) fn replace_choice(&mut self, options: &QueueOptions, name: &str, value: &Value) {
        if json!(options)[name] != *value {
            self.chosen.remove(name);
        }
    }

    /// `configure` overwrites what workers have set, and the mode `replace` undoes their whole setup.
    pub(super) fn let_configure_overwrite(&mut self, changes: &Map<String, Value>, mode: Mode) {
        self.declared.retain(|name, _| mode == Mode::Merge && !changes.contains_key(name));
        if mode == Mode::Replace {
            self.set_up_as = None;
        }
        // Resetting one of these leaves both to the first worker.
        if changes.get("retentionEnabled").or(changes.get("completedRetentionSeconds")).is_some_and(Value::is_null) {
            self.chosen.remove("retentionEnabled");
            self.chosen.remove("completedRetentionSeconds");
        }
    }
}
