//! Keeps a backlog of batches whole while their handler's target is down.
//!
//! A failed batch is split, to find its bad event. If more batches fail before any event has ended, an outage is the likelier
//! cause, so they come again whole. Now and then another one is split, because the single events may have gone to other
//! processes.

use crate::policy::Settlement;
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);
const PAUSES_BETWEEN_SPLITS: u32 = 4;

struct Outage {
    pause: Duration,
    split_at: Instant,
}

/// Knows the handlers of a worker that have ended no event since their last failed batch.
#[derive(Default)]
pub(super) struct Outages(Mutex<HashMap<TypeId, Outage>>);

impl Outages {
    /// Notes the result of a call. Returns another one for a failed batch that must stay whole.
    pub fn judge(&self, handler: TypeId, settlement: Settlement, is_batch: bool) -> Settlement {
        let mut by_handler = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &settlement {
            Settlement::Completed | Settlement::Committed | Settlement::CompletedByHandler(_) | Settlement::Dead(_) => {
                by_handler.remove(&handler);
            }
            Settlement::Retried { error, .. } if is_batch => {
                let pause = match by_handler.get(&handler) {
                    Some(outage) if outage.split_at.elapsed() < PAUSES_BETWEEN_SPLITS * outage.pause => {
                        return Settlement::BatchRepeated { after: outage.pause, error: error.clone() };
                    }
                    Some(outage) => MAX_PAUSE.min(2 * outage.pause),
                    None => FIRST_PAUSE,
                };
                by_handler.insert(handler, Outage { pause, split_at: Instant::now() });
            }
            _ => {}
        }
        settlement
    }
}
