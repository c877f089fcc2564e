//! A subscriber's pops, which also complete the events that are done, and the pauses between them: see
//! `docs/internals/subscriber-loop.md`.

use crate::backend::delivery::Delivered;
use crate::backend::settlement::{Ended, Settlement};
use crate::backend::{Backend, Take};
use crate::errors::Error;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// After so many full pops in a row, completions go separately, so that no pop waits for the disk.
const BACKLOG_POPS: u32 = 2;

/// Keeps completions from the settler while a pop is about to be sent.
pub(crate) struct EventPops {
    broker: Arc<dyn Backend>,
    /// The completions for the next pop. Those that it leaves here, also if it is dropped, need the settler.
    pub kept: Vec<Ended>,
    full_pops: u32,
    /// The events of a failed statement. Until they are settled, the next one would probably fail, too.
    pub failed: Vec<Uuid>,
}

impl EventPops {
    pub fn new(broker: Arc<dyn Backend>) -> Self {
        Self { broker, kept: Vec::new(), full_pops: 0, failed: Vec::new() }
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
    pub async fn pop(
        &mut self,
        request: &Take<'_>,
        on_completed: impl FnOnce(&[Ended]),
    ) -> Result<Option<Vec<Delivered>>, Error> {
        // The next event of a key must wait for the completion's commit anyway.
        let freed: HashSet<_> =
            self.kept.iter().filter(|(key, _)| key.has_more()).map(|(key, _)| key.partition_id).collect();
        let taken = if self.kept.is_empty() {
            self.broker.take(request).await?
        } else {
            match self.complete_and_pop(request, on_completed).await {
                Err(error) if error.sqlstate().is_some() => return Ok(None),
                taken => taken?,
            }
        };
        let is_full = taken.len() >= request.slots && taken.iter().any(|one| !freed.contains(&one.key.partition_id));
        self.full_pops = if is_full { self.full_pops.saturating_add(1) } else { 0 };
        Ok(Some(taken))
    }

    async fn complete_and_pop(
        &mut self,
        request: &Take<'_>,
        on_completed: impl FnOnce(&[Ended]),
    ) -> Result<Vec<Delivered>, Error> {
        let leases: Vec<_> = self.kept.iter().map(|(key, _)| key.lease).collect();
        let answer = self.broker.complete_and_take(&leases, request).await.inspect_err(|error| {
            for (key, _) in &self.kept {
                self.failed.push(key.message_id);
                key.progress.may_be_settled.store(error.sqlstate().is_none(), Relaxed);
            }
        })?;
        let completed: Vec<_> =
            self.kept.extract_if(.., |(key, _)| !answer.not_completed.contains(&key.lease)).collect();
        on_completed(&completed);
        Ok(answer.messages)
    }
}

/// The longest pause.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// Older events are a backlog, of which some limit lets only a few through. A pause would slow it down.
const MAX_STREAM_AGE_MS: u64 = 100;

/// The statement after a pause.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Next {
    Pop,
    Wait,
}

/// Saves the statement that waits for events, if more are about to come.
#[derive(Default)]
pub(crate) struct Pace {
    /// The end of the running pause, and what follows it.
    pause: Option<(Instant, Next)>,
    after_handler: Option<Next>,
}

impl Pace {
    /// Begins a pause if the result of a pop says that more events are about to come.
    pub fn note_taken(&mut self, taken: &[Delivered], slots: usize) {
        let events: usize = taken.iter().filter_map(|one| one.key.event.as_ref()).map(|lease| lease.ids.len()).sum();
        let are_new = taken.iter().all(|one| one.now_ms.saturating_sub(one.stored_at_ms) < MAX_STREAM_AGE_MS);
        let is_stream = are_new && events > 1;
        if taken.len() < slots && (is_stream || taken.iter().any(|one| one.key.has_more())) {
            self.pause = Some((Instant::now() + GATHER_TIME, if is_stream { Next::Pop } else { Next::Wait }));
            self.after_handler = None;
        }
    }

    /// Notes the end of a handler whose key has more events.
    pub fn end_pause(&mut self, next: Next) {
        if self.after_handler != Some(Next::Pop) {
            self.after_handler = Some(next);
        }
    }

    pub fn paused_until(&self) -> Option<Instant> {
        self.pause.map(|(end, _)| end)
    }

    /// Leaves a pause that is over, and returns what follows it.
    pub fn resume(&mut self) -> Option<Next> {
        let (_, next) = self.pause.take_if(|(end, _)| self.after_handler.is_some() || *end <= Instant::now())?;
        Some(self.after_handler.unwrap_or(next))
    }
}
