//! Turns the key of a unique job into the keys that the broker knows.

use crate::backend::statement::{DEFAULT_PARTITION, Push};
use crate::errors::Error;
use sha2::{Digest, Sha256};

const MAX_TIMER_KEY_BYTES: usize = 512;
const MAX_TRANSACTION_ID_BYTES: usize = 65_535;

#[derive(Clone, Debug)]
pub(crate) struct Unique {
    pub text: String,
    /// `started` or `settled`.
    pub until: &'static str,
}

impl Unique {
    pub fn apply(self, job_type: &str, push: &mut Push) -> Result<(), Error> {
        let key = format!("job:{}", serde_json::json!([job_type, self.text]));
        if push.delay.is_some() || push.deliver_at.is_some() {
            push.timer_key = Some(timer_key(push.partition.as_deref(), &key));
            // Such a job replaces scheduled ones, but holds no key when it is due.
            if push.transaction_id.is_some() || !is_transaction_id(&key) {
                return Ok(());
            }
        } else if push.transaction_id.is_some() {
            let problem = "Options::unique_per_job and Options::transaction_id can be combined only for scheduled jobs";
            return Err(Error::Configuration(problem.to_owned()));
        }
        (push.transaction_id, push.unique_until) = (Some(key), Some(self.until));
        Ok(())
    }
}

fn is_transaction_id(key: &str) -> bool {
    key.len() <= MAX_TRANSACTION_ID_BYTES && !key.contains(char::is_control)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_keys_are_those_of_all_libraries() {
        let vectors = include_str!("../../vectors/timer_keys.json");
        for vector in serde_json::from_str::<Vec<serde_json::Value>>(vectors).unwrap() {
            let key = timer_key(vector["partition"].as_str(), vector["unique"].as_str().unwrap());
            assert_eq!(key, vector["timer_key"], "{}", vector["title"]);
        }
    }
}
