//! Tells the broker that the worker is alive, and which leases it holds.

use super::Worker;
use super::leases::{CountLost, Leases};
use super::stalls::Stalls;
use crate::backend::{Backend, Heartbeat, Queue, process_name};
use crate::events::blocked_keys::BlockedKeys;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

const LOG_TARGET: &str = "queen_jobs::worker::presence";

const PERIOD: Duration = Duration::from_secs(10);
/// How long a stopping worker waits for its last report.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a name that no other worker of this process has.
pub(super) fn new_name() -> String {
    static STARTED_WORKERS: AtomicU32 = AtomicU32::new(0);
    match STARTED_WORKERS.fetch_add(1, Relaxed) + 1 {
        1 => process_name(),
        number => format!("{}/{number}", process_name()),
    }
}

/// Reports until it is stopped or dropped. One task makes all reports, so that none can overtake the last one.
pub(super) struct HeartbeatSender {
    task: JoinSet<()>,
    stop: oneshot::Sender<()>,
}

impl HeartbeatSender {
    pub fn start(
        worker: &Worker,
        queues: &[Queue],
        name: String,
        broker: Arc<dyn Backend>,
        leases: Leases,
        stalls: Arc<Stalls>,
    ) -> Self {
        let mut heartbeat = Heartbeat {
            worker: name,
            job_types: worker.job_types(),
            subscriber: worker.events.clone(),
            stuck: 0,
            stall_reason: None,
            group: worker.group.clone(),
            queues: worker.all_queues(),
            concurrency: worker.concurrency,
            leases: Vec::new(),
            is_stopped: false,
        };
        let ((stop, mut stopped), mut task) = (oneshot::channel(), JoinSet::new());
        let time_limit = worker.timeout;
        let mut blocked_keys = BlockedKeys::new(queues, &worker.group);
        task.spawn(async move {
            let mut has_warned = false;
            loop {
                heartbeat.leases = Vec::from_iter(leases.live());
                heartbeat.stuck = leases.stuck(time_limit, CountLost::All);
heartbeat.stall_reason = stalls.check_for_report();
                let answer = broker.report(&heartbeat).await.inspect(|()| leases.note_answered_report());
                if let Err(error) = &answer
                    && !std::mem::replace(&mut has_warned, true)
                {
                    warn!(target: LOG_TARGET, "cannot report this worker, so the console may not list it: {}", error.for_log());
                }
                if heartbeat.is_stopped {
                    return;
                }
                if answer.is_ok() {
                    blocked_keys.log_changes(&*broker).await;
                }
                heartbeat.is_stopped = timeout(PERIOD, &mut stopped).await.is_ok();
            }
        });
        Self { task, stop }
    }

    /// Reports that the worker has stopped.
    pub async fn stop(mut self) {
        _ = self.stop.send(());
        _ = timeout(LAST_REPORT_TIMEOUT, self.task.join_next()).await;
    }
}
