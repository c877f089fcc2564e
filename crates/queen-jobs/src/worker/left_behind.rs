//! Writes to the log what a worker leaves behind that has run until its queues were empty.

use crate::backend::{Backend, Left};
use tracing::{info, warn};

const LOG_TARGET: &str = "queen_jobs::worker";

/// `queen.job_counts` stops there.
const MAX_COUNTED: u64 = 10_000;

pub(super) async fn warn_of_left_messages(broker: &dyn Backend, queues: &[String], group: &str) {
    let Left { waiting, scheduled } = match broker.count_left(queues, group).await {
        Ok(left) => left,
        Err(error) => {
            info!(target: LOG_TARGET, "cannot count the messages that the worker leaves behind: {}", error.for_log());
            return;
        }
    };
    for (queue, messages) in waiting {
        warn!(
            target: LOG_TARGET,
            "the worker ends, but {messages} message(s) of the queue `{queue}` wait for the group `{group}`, \
             which may be paused or have blocked keys"
        );
    }
    let Some(scheduled) = scheduled else {
        info!(target: LOG_TARGET, "the worker ends, and may leave scheduled messages: only a queen_viewer can count them");
        return;
    };
    for (queue, messages) in scheduled {
        let at_least = if messages < MAX_COUNTED { "" } else { "at least " };
        warn!(target: LOG_TARGET, "the worker ends, but the queue `{queue}` has {at_least}{messages} scheduled message(s)");
    }
}
