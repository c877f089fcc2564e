//! A subscriber's pops, which also complete the events that are done: see `docs/internals/subscriber-loop.md`.

use super::leases::{Ended, Leases};
use crate::backend::{Backend, Delivered, Take};
use crate::error::Error;
use crate::policy::Settlement;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use uuid::Uuid;

/// After so many full pops in a row, completions go separately, so that no pop waits for the disk.
const BACKLOG_POPS: u32 = 2;

/// Keeps completions from the settler while a pop is about to be sent.
pub(super) struct EventPops {
    broker: Arc<dyn Backend>,
    leases: Leases,
    /// The completions for the next pop. Those that it leaves here, also if it is dropped, need the settler.
    pub kept: Vec<Ended>,
    full_pops: u32,
    /// The events of a failed statement. Until they are settled, the next one would probably fail, too.
    failed: Vec<Uuid>,
}

impl EventPops {
    pub fn new(broker: Arc<dyn Backend>, leases: Leases) -> Self {
        Self { broker, leases, kept: Vec::new(), full_pops: 0, failed: Vec::new() }
    }

    pub fn may_keep(&self, (key, settlement): &Ended) -> bool {
        key.event.is_some()
            && matches!(settlement, Settlement::Completed)
            && key.progress.result().is_none()
            && self.broker.can_ack_leases()
            && self.failed.is_empty()
            && self.full_pops < BACKLOG_POPS
    }

    /// Returns `None` if the database has refused to complete and pop together. Each may still work alone.
    pub async fn pop(&mut self, request: &Take<'_>) -> Result<Option<Vec<Delivered>>, Error> {
        self.failed.retain(|id| self.leases.contains(id));
        // The next event of a key must wait for the completion's commit anyway.
        let freed: HashSet<_> =
            self.kept.iter().filter(|(key, _)| key.has_more()).map(|(key, _)| key.partition_id).collect();
        let taken = if self.kept.is_empty() {
            self.broker.take(request).await?
        } else {
            match self.complete_and_pop(request).await {
                Err(error) if error.sqlstate().is_some() => return Ok(None),
                taken => taken?,
            }
        };
        let is_full = taken.len() >= request.places && taken.iter().any(|one| !freed.contains(&one.key.partition_id));
        self.full_pops = if is_full { self.full_pops.saturating_add(1) } else { 0 };
        Ok(Some(taken))
    }

    async fn complete_and_pop(&mut self, request: &Take<'_>) -> Result<Vec<Delivered>, Error> {
        let leases: Vec<_> = self.kept.iter().map(|(key, _)| key.lease).collect();
        let answer = self.broker.complete_and_take(&leases, request).await.inspect_err(|error| {
            for (key, _) in &self.kept {
                self.failed.push(key.message_id);
                key.progress.may_be_settled.store(error.sqlstate().is_none(), Relaxed);
            }
        })?;
        let completed: Vec<_> =
            self.kept.extract_if(.., |(key, _)| !answer.not_completed.contains(&key.lease)).collect();
        self.leases.remove(&completed);
        Ok(answer.messages)
    }
}
