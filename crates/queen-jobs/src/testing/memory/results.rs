//! The outcomes, results and progress of jobs in memory.

use super::{Queues, Stored};
use crate::values::outcomes::JobOutcome;
use crate::values::returned::Returned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use uuid::Uuid;

#[derive(Default)]
pub(super) struct Record {
    outcome: Option<JobOutcome>,
    pub returned: Option<Returned>,
    pub progress: Option<Box<RawValue>>,
    pub error: Option<String>,
    pub attempts: u32,
    pub replaced_by: Option<Uuid>,
}

impl Queues {
    pub(super) fn record(&mut self, job: &Stored) -> &mut Record {
        self.records.entry((job.queue.clone(), job.id)).or_default()
    }

    /// Records the end of a job that has left the queue. This can enqueue the last job of its flow.
    pub(super) fn end(&mut self, job: &Stored, outcome: JobOutcome) {
        self.record(job).outcome = Some(outcome);
        for flow in self.memberships.remove(&job.id).unwrap_or_default() {
            self.count_member(flow, outcome);
        }
    }

    /// Returns the job that has replaced a scheduled one, or else its own id.
    pub(super) fn resolve(&self, queue: &str, id: Uuid) -> Uuid {
        std::iter::successors(Some(id), |&id| self.records.get(&(queue.to_owned(), id))?.replaced_by)
            .last()
            .unwrap_or(id)
    }

    /// Returns the row of `queen.job_result`.
    pub(super) fn result(&self, queue: String, id: Uuid) -> Value {
        let state = self.state(&queue, id);
        let Some(record) = self.records.get(&(queue, id)) else { return json!({"state": state}) };
        let mut row = json!({
            "state": record.outcome.map_or(state, |_| "ended"), "outcome": record.outcome, "progress": record.progress,
            "error": record.error, "attempts": record.attempts,
        });
        match &record.returned {
            Some(Returned::Value(json)) => row["result_text"] = json.get().into(),
            Some(Returned::Problem(text)) => row["result_error"] = text.as_str().into(),
            None => {}
        }
        row
    }
}
