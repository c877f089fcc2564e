//! Turns the key of a unique job into the keys that the broker knows.

use crate::backend::statement::{DEFAULT_PARTITION, Push};
use crate::common::log::Warned;
use crate::errors::Error;
use sha2::{Digest, Sha256};

const LOG_TARGET: &str = "queen_jobs::unique";

const MAX_TIMER_KEY_BYTES: usize = 512;
const MAX_TRANSACTION_ID_BYTES: usize = 65_535;

#[derive(Clone, Debug)]
pub(crate) struct Unique {
    pub text: String,
    /// Whether only jobs of the same type are duplicates.
    pub is_per_job: bool,
    /// `started` or `settled`.
    pub until: &'static str,
}

impl Unique {
    pub fn apply(self, job_type: &str, push: &mut Push) -> Result<(), Error> {
        let key = if self.is_per_job { format!("job:{}", serde_json::json!([job_type, self.text])) } else { self.text };
        push.checks_job_type = !self.is_per_job;
        if push.delay.is_some() || push.deliver_at.is_some() {
            push.timer_key = Some(timer_key(push.partition.as_deref(), &key));
            // Such a job replaces scheduled ones, but holds no key when it is due.
            if push.transaction_id.is_some() || !is_transaction_id(&key) {
                return Ok(());
            }
        } else if push.transaction_id.is_some() {
            let problem = "Options::unique and Options::transaction_id can be combined only for scheduled jobs";
            return Err(Error::Configuration(problem.to_owned()));
        }
        (push.transaction_id, push.unique_until) = (Some(key), Some(self.until));
        Ok(())
    }
}

fn is_transaction_id(key: &str) -> bool {
    (1..=MAX_TRANSACTION_ID_BYTES).contains(&key.len()) && !key.contains(char::is_control)
}

/// Returns the key of a scheduled unique job. A timer key is unique in its queue, so it must contain the partition.
fn timer_key(partition: Option<&str>, unique: &str) -> String {
    let Some(partition) = partition.filter(|name| *name != DEFAULT_PARTITION) else { return unique.to_owned() };
    let pair = serde_json::json!([partition, unique]).to_string();
    if pair.len() <= MAX_TIMER_KEY_BYTES {
        return pair;
    }
    let hash: String = Sha256::digest(pair).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hash}")
}

/// Warns, once for each job type, if the status of a push says that a job of another type had the same key.
pub(crate) fn warn_of_other_type(job_type: &str, status: &str) {
    static WARNED: Warned = Warned::new();
    let effect = match status {
        "duplicate_of_other_type" => "was not stored, because a job of another type has",
        "replaced_other_type" => "has replaced a scheduled job of another type that had",
        _ => return,
    };
    if WARNED.insert(job_type) {
        tracing::warn!(
            target: LOG_TARGET, "a job `{job_type}` {effect} the same key of Options::unique; use Options::unique_per_job to keep the types apart"
        );
    }
}
