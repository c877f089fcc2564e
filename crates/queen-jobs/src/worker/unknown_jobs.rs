//! Asks the broker whether a job that a worker cannot run waits for another worker. During a deployment, old and new code read
//! the same queues, so the fault is often not the job's.

use crate::backend::settlement::{MAX_PAUSE, Settlement};
use crate::backend::{Backend, DATABASE_RETRY_PAUSE, Refusal};
use tracing::warn;

const LOG_TARGET: &str = "queen_jobs::unknown_jobs";

/// Returns how the job is given back, or `None` if it becomes a dead letter. In the transaction of a test, there is no broker to ask.
/// `detail` names the unknown type, or the field that does not fit.
pub(crate) async fn refuse(broker: Option<&dyn Backend>, refusal: Refusal<'_>, detail: String) -> Option<Settlement> {
    let after = match broker {
        Some(broker) => broker.refuse(&refusal).await.unwrap_or_else(|error| {
            warn!(target: LOG_TARGET, "cannot ask whether another worker can run the job: {}", error.for_log());
            Some(DATABASE_RETRY_PAUSE)
        }),
        None => Some(refusal.wait_or_default().min(MAX_PAUSE)).filter(|wait| !wait.is_zero()),
    };
    let reason = refusal.job_type.map_or("its arguments do not fit this worker's handler", |_| "no handler yet");
    after.map(|after| Settlement::LeftToOthers { after, reason, detail })
}
