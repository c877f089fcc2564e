//! Decides what follows a subscriber's pop that has left places free: see `docs/internals/subscriber-loop.md`.

use crate::backend::Delivered;
use std::time::Duration;
use tokio::time::Instant;

/// The longest pause with the default `gatherEvents`.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// Without that default, the time that a handler gets to end if its key has more events.
const HANDLER_TIME: Duration = Duration::from_millis(1);
/// Older events are a backlog, of which some limit lets only a few through. A pause would slow it down.
const MAX_STREAM_AGE_MS: u64 = 100;

/// The statement after a pause.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Next {
    Pop,
    Wait,
}

/// Saves the statement that waits for events, if more are about to come.
pub(super) struct Pace {
    gathers_events: bool,
    /// The end of the running pause, and what follows it.
    pause: Option<(Instant, Next)>,
    after_handler: Option<Next>,
}

impl Pace {
    pub fn new(gathers_events: bool) -> Self {
        Self { gathers_events, pause: None, after_handler: None }
    }

    /// Begins a pause if the result of a pop says that more events are about to come.
    pub fn note_taken(&mut self, taken: &[Delivered], places: usize) {
        let events: usize = taken.iter().filter_map(|one| one.key.event.as_ref()).map(|lease| lease.ids.len()).sum();
        let are_new = taken.iter().all(|one| one.now_ms.saturating_sub(one.stored_at_ms) < MAX_STREAM_AGE_MS);
        let is_stream = self.gathers_events && are_new && events > 1;
        if taken.len() < places && (is_stream || taken.iter().any(|one| one.key.has_more())) {
            let time = if self.gathers_events { GATHER_TIME } else { HANDLER_TIME };
            self.pause = Some((Instant::now() + time, if is_stream { Next::Pop } else { Next::Wait }));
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
