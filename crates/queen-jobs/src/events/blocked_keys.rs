//! Writes to the log how many keys wait behind a dead letter. The worker asks the broker, because other processes and the
//! broker itself also make dead letters.

use crate::backend::settlement::Mode;
use crate::backend::{Backend, Queue};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

const LOG_TARGET: &str = "queen_jobs::worker::blocked_keys";

/// The time between two counts while keys are blocked. Only a count of 0 is cheap.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(60);

const ADVICE: &str = "A key stays blocked until you replay, repair or discard its dead letters in queen.blocked_keys";

/// Watches the ordered queues of one worker.
pub(crate) struct BlockedKeys {
    group: String,
    logged: BTreeMap<String, u64>,
    next_count: Instant,
}

impl BlockedKeys {
    pub fn new(queues: &[Queue], group: &str) -> Self {
        let ordered = queues.iter().filter(|queue| queue.mode == Mode::Ordered);
        let logged = ordered.map(|queue| (queue.name.clone(), 0)).collect();
        Self { group: group.to_owned(), logged, next_count: Instant::now() }
    }

    /// Logs each number that differs from the last one.
    pub async fn log_changes(&mut self, broker: &dyn Backend) {
        if Instant::now() < self.next_count {
            return;
        }
        for (queue, keys) in self.count(broker).await {
            let state = self.describe(&queue, keys);
            if self.logged.insert(queue, keys) == Some(keys) {
                continue;
            }
            if keys > 0 {
                warn!(target: LOG_TARGET, "{state}. {ADVICE}");
            } else {
                info!(target: LOG_TARGET, "{state}");
            }
        }
        if self.logged.values().any(|keys| *keys > 0) {
            self.next_count = Instant::now() + RECOUNT_INTERVAL;
        }
    }

    /// Says what a worker leaves behind that has run until its queues were empty.
    pub async fn warn_at_end(&mut self, broker: &dyn Backend) {
        for (queue, keys) in self.count(broker).await {
            if keys > 0 {
                warn!(target: LOG_TARGET, "the worker ends, but {}. {ADVICE}", self.describe(&queue, keys));
            }
        }
    }

    fn describe(&self, queue: &str, keys: u64) -> String {
        let noun = if keys == 1 { "key" } else { "keys" };
        format!("the group `{}` has {keys} blocked {noun} in the queue `{queue}`", self.group)
    }

    /// Forgets a queue if the login may not count its keys.
    async fn count(&mut self, broker: &dyn Backend) -> Vec<(String, u64)> {
        let mut counts = Vec::new();
        let queues: Vec<String> = self.logged.keys().cloned().collect();
        for queue in queues {
            match broker.count_blocked_keys(&queue, &self.group).await {
                Ok(keys) => counts.push((queue, keys)),
                Err(error) if error.is_function_forbidden() => _ = self.logged.remove(&queue),
                Err(error) => {
                    info!(target: LOG_TARGET, "cannot count the blocked keys of the queue `{queue}`: {}", error.for_log())
                }
            }
        }
        counts
    }
}
