//! Limits how fast a replay plan replays messages.

use crate::types::{Micros, Timestamp};

const SECOND: Micros = Micros::from_seconds(1);
/// Minimum time between the starts of two batches. Messages are replayed in batches, so that not every message needs a
/// commit.
const BATCH_INTERVAL: Micros = Micros::from_millis(20);
/// Maximum size of a batch, as the time in which its messages would be replayed at the plan's rate.
const MAX_BATCH_TIME: Micros = Micros::from_millis(100);
/// Factor by which a plan that is late may exceed its rate until it has caught up.
const CATCH_UP_FACTOR: f64 = 1.06;
/// Maximum delay on which a late plan catches up. After a longer interruption, a plan continues at its normal rate.
const MAX_DELAY: Micros = Micros::from_seconds(10);

/// The pace of a replay plan. At the rate r, the plan replays a message every 1 / r seconds.
#[derive(Clone, PartialEq, Debug)]
pub struct Pace {
    /// Number of messages that the plan replays per second.
    pub rate: f64,
    /// Time at which the next message should be replayed, which is in the past if the plan is late.
    pub due_at: Timestamp,
    /// Time at which the next batch may start.
    pub next_at: Timestamp,
    /// The batches of the last second, or of a longer time if the rate is low: the time at which each batch ended, and
    /// its number of messages.
    pub recent: Vec<(Timestamp, i32)>,
}

impl Pace {
    /// Starts a plan, or continues it after a pause without catching up on the time of the pause.
    pub(super) fn resume(&mut self, now: Timestamp) {
        self.due_at = self.due_at.max(now);
        self.next_at = self.next_at.max(self.due_at);
    }

    /// Returns how many messages the plan may replay now: 0 before the time `next_at`, and then at least 1.
    pub(super) fn batch_size(&self, now: Timestamp) -> i32 {
        if now < self.next_at {
            return 0;
        }
        let due = self.messages_in((now - self.due_at).min(MAX_DELAY)) as i32 + 1;
        let recent: i32 = self.recent.iter().filter(|(at, _)| now - *at < self.window()).map(|(_, size)| size).sum();
        due.min(self.messages_in(MAX_BATCH_TIME).ceil() as i32).min(self.max_per_window() - recent)
    }

    /// Records a batch, and computes the time at which the next batch may start.
    pub(super) fn finish_batch(&mut self, size: i32, started_at: Timestamp, ended_at: Timestamp) {
        self.due_at = self.due_at.max(started_at - MAX_DELAY) + self.time_of(f64::from(size));
        let window = self.window();
        self.recent.retain(|(at, _)| started_at - *at < window);
        // Count the messages of the batch from its end on, because they are committed only then.
        self.recent.push((ended_at, size));
        let interval = BATCH_INTERVAL.max(self.time_of(1.0 / CATCH_UP_FACTOR) - MAX_BATCH_TIME);
        self.next_at = self.due_at.max(started_at + interval).max(self.window_has_room_at());
    }

    /// Returns the length of the period in which the number of messages is limited: one second, or the time of 10
    /// messages if that is longer.
    fn window(&self) -> Micros {
        SECOND.max(self.time_of(10.0))
    }

    fn max_per_window(&self) -> i32 {
        (self.messages_in(self.window()) * CATCH_UP_FACTOR).round() as i32
    }

    /// Returns the time at which the plan may replay another message without exceeding the limit of the last period.
    fn window_has_room_at(&self) -> Timestamp {
        let mut messages = 0;
        let full = self.recent.iter().rev().find(|(_, size)| {
            messages += size;
            messages >= self.max_per_window()
        });
        full.map_or(Timestamp::MIN, |(at, _)| *at + self.window())
    }

    fn messages_in(&self, time: Micros) -> f64 {
        self.rate * time.raw() as f64 / SECOND.raw() as f64
    }

    fn time_of(&self, messages: f64) -> Micros {
        Micros::new((messages / self.rate * SECOND.raw() as f64).round() as i64)
    }
}
