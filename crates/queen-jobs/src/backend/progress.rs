//! Sends the progress of one job: at once while reports are rare, and otherwise the newest one ten times a second.

use super::Backend;
use super::delivery::MessageKey;
use crate::errors::Error;
use serde_json::value::RawValue;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

const LOG_TARGET: &str = "queen_jobs::progress";

const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// So many reports may follow each other at once.
const BURST: u32 = 10;

pub(crate) struct ProgressSender {
    broker: Arc<dyn Backend>,
    message: MessageKey,
    /// It is held during a statement, so that no older value overtakes a newer one.
    state: Mutex<State>,
}

struct State {
    /// Each statement moves it on by [`SEND_INTERVAL`].
    busy_until: Instant,
    unsent: Option<Box<RawValue>>,
    is_leased: bool,
}

impl ProgressSender {
    pub fn new(broker: Arc<dyn Backend>, message: MessageKey) -> Arc<Self> {
        Arc::new(Self {
            broker,
            message,
            state: Mutex::new(State { busy_until: Instant::now(), unsent: None, is_leased: true }),
        })
    }

    /// Returns false if the lease has ended.
    pub async fn set(self: &Arc<Self>, json: Box<RawValue>) -> Result<bool, Error> {
        let mut state = self.state.lock().await;
        if state.unsent.replace(json).is_none() {
            match tokio::runtime::Handle::try_current() {
                Ok(runtime) if state.busy_until > Instant::now() + BURST * SEND_INTERVAL => {
                    let sender = self.clone();
                    runtime.spawn(async move {
                        sleep(SEND_INTERVAL).await;
                        sender.flush().await;
                    });
                }
                _ => self.send(&mut state).await?,
            }
        }
        Ok(state.is_leased)
    }

    pub async fn flush(&self) {
        if let Err(error) = self.send(&mut *self.state.lock().await).await {
            tracing::warn!(target: LOG_TARGET, "cannot store the progress of a job: {}", error.for_log());
        }
    }

    async fn send(&self, state: &mut State) -> Result<(), Error> {
        if let Some(json) = state.unsent.take() {
            state.busy_until = state.busy_until.max(Instant::now()) + SEND_INTERVAL;
            state.is_leased = self.broker.set_progress(&self.message, json).await?;
        }
        Ok(())
    }
}
