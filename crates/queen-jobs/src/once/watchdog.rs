//! Notices that the connection of a handler has gone silent. The worker would renew the job's lease for ever.
//!
//! A statement or a commit may take any time, so there is no deadline. The server is asked instead: once a commit is slow,
//! or after the worker's own connection was silent.

use super::statements::{SessionState, TransactionId};
use crate::backend::Backend;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// The time for a step that waits for no lock.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Unless it is dismissed, it sees to it that the transaction ends on the server, too.
pub(super) struct Watchdog {
    /// `None` in the transaction of a test.
    broker: Option<Arc<dyn Backend>>,
    id: TransactionId,
}

impl Watchdog {
    pub fn new(broker: Option<Arc<dyn Backend>>, id: TransactionId) -> Self {
        Self { broker, id }
    }

    pub fn dismiss(mut self) {
        self.broker = None;
    }

    /// Returns when the connection of a running handler is taken for dead.
    pub async fn silence_in_handler(&self) {
        let mut heard_at = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.broker.as_ref().and_then(|broker| broker.last_silence()) > Some(heard_at) {
                match self.state().await {
                    Some(SessionState::Silent | SessionState::Gone) => return,
                    Some(SessionState::Heard) => heard_at = Instant::now(),
                    Some(SessionState::Busy) | None => {}
                }
            }
        }
    }

    /// Returns when no answer to the commit can be expected.
    pub async fn silence_in_commit(&self) {
        sleep(ANSWER_TIMEOUT).await;
        while !matches!(self.state().await, Some(SessionState::Silent | SessionState::Gone)) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// In a task, because a statement that is dropped would cost the worker its connection.
    async fn state(&self) -> Option<SessionState> {
        let broker = self.broker.clone()?;
        let id = self.id.clone();
        tokio::spawn(async move { id.session_state(&*broker).await.ok() }).await.ok()?
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(broker) = &self.broker
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(free_locks(Arc::downgrade(broker), self.id.clone()));
        }
    }
}

/// A proxy can keep the session of a closed connection, with the locks that the next attempt needs.
async fn free_locks(broker: Weak<dyn Backend>, id: TransactionId) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(broker) = broker.upgrade() else { return };
        let result = match id.session_state(&*broker).await {
            Ok(SessionState::Gone) => return,
            Ok(SessionState::Silent) => id.end_silent_session(&*broker).await,
            other => other.map(drop),
        };
        if let Err(error) = result
            && error.is_permission_denied()
        {
            warn!("cannot end the session of the abandoned transaction {}: {}", id.transaction, error.for_log());
            return;
        }
    }
}
