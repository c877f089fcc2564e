//! Tells a test which attempts its jobs have had.

use super::MemoryBackend;
use crate::job::Job;
use crate::values::envelope::Envelope;

/// A log of attempts, see [`crate::testing::Harness`].
pub struct AttemptLog(pub(crate) MemoryBackend);

impl AttemptLog {
    /// Returns the numbers of all attempts of the jobs in whose payload a string is equal to `text`, in order.
    pub fn attempts_of(&self, text: &str) -> Vec<u32> {
        fn contains(value: &serde_json::Value, text: &str) -> bool {
            match value {
                serde_json::Value::String(one) => one == text,
                serde_json::Value::Array(values) => values.iter().any(|value| contains(value, text)),
                serde_json::Value::Object(members) => members.values().any(|value| contains(value, text)),
                _ => false,
            }
        }
        let has_text = |job: &&Envelope| {
            serde_json::from_str(job.payload.get()).is_ok_and(|payload: serde_json::Value| contains(&payload, text))
        };
        self.0.lock().attempts.iter().filter(has_text).map(|job| job.attempt).collect()
    }

    /// Returns the numbers of all attempts of jobs of the type `J`, in order.
    pub fn attempts_of_type<J: Job>(&self) -> Vec<u32> {
        self.0.lock().attempts.iter().filter(|job| job.job_type == J::NAME).map(|job| job.attempt).collect()
    }
}
