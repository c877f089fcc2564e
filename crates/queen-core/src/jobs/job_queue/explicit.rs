//! Applies the settings that a worker's program has named. They hold for all queues of that worker, so they must not harm the
//! other readers of one. Each function returns a note if it leaves its setting out.

use super::JobQueue;
use super::setup::KEEP_SECONDS;
use serde_json::{Value, json};

impl JobQueue<'_> {
    /// Sets how long finished jobs stay. 0 means for ever.
    pub(super) fn keep_finished(&mut self, seconds: i32) -> Option<String> {
        if let Some(reader) = self.reader_of_history() {
            if self.would_delete_sooner(seconds) {
                return Some(self.note_left_out(KEEP_SECONDS, &json!(seconds), reader));
            }
            // If the value were recorded, it could apply later in place of a longer default.
            if self.setup.is_chosen(KEEP_SECONDS) {
                return self.note_if_overruled(KEEP_SECONDS, &json!(seconds));
            }
        }
        self.setup.declare(&mut self.options, KEEP_SECONDS, seconds);
        // With retentionSeconds, turning retention on would also delete jobs that have not run.
        if seconds > 0 && self.options.retention_seconds == 0 {
            self.setup.declare(&mut self.options, "retentionEnabled", true);
        }
        if seconds > 0 && !self.options.retention_enabled {
            return Some(format!(
                "the queue `{}` keeps its finished jobs, because an administrator has turned retentionEnabled off",
                self.name
            ));
        }
        self.note_if_overruled(KEEP_SECONDS, &json!(seconds))
    }

    pub(super) fn copy_dead_letters_to(&mut self, target: &str) -> Option<String> {
        let note = if let Some(host) = self.host() {
            Some(self.note_left_out("deadLetterTo", &json!(target), host))
        } else {
            self.setup.declare(&mut self.options, "deadLetterTo", target);
            self.note_if_overruled("deadLetterTo", &json!(target))
        };
        // A suffix and a full name can mean the same queue.
        let mut wanted = self.options.clone();
        target.clone_into(&mut wanted.dead_letter_to);
        note.filter(|_| wanted.dead_letter_destination(self.name) != self.options.dead_letter_destination(self.name))
    }

    /// Returns another group that may want to read settled messages again.
    fn reader_of_history(&self) -> Option<&str> {
        self.host().or_else(|| self.neighbours.first().map(|other| other.name.as_str()))
    }

    fn would_delete_sooner(&self, seconds: i32) -> bool {
        let current = self.options.completed_retention_seconds;
        let keeps_for_ever = !self.options.retention_enabled || current <= 0;
        seconds > 0 && (keeps_for_ever || seconds < current)
    }

    fn note_left_out(&self, option: &str, value: &Value, reader: &str) -> String {
        format!(
            "the worker does not set {option} of the queue `{}` to {value}, because the group `{reader}` reads that queue too; \
             if the value suits all groups, set it with queen.configure",
            self.name
        )
    }

    fn note_if_overruled(&self, option: &str, value: &Value) -> Option<String> {
        let chosen = &json!(self.options)[option];
        (chosen != value).then(|| {
            format!(
                "an administrator has set {option} of the queue `{}` to {chosen}, which holds instead of {value}; set the \
                 option to null to leave it to the workers",
                self.name
            )
        })
    }
}
