//! Computes when a failed message is delivered again, and whether delivering it again can help.
//!
//! The module [`crate::delivery::ack`] counts the failures.

use crate::failure::classify::Class;
use crate::options::{Backoff, QueueOptions};
use crate::types::{Micros, Timestamp};

/// Reasons of failures after which delivering the message again cannot help.
pub const NON_RETRYABLE_REASONS: [&str; 4] = ["fatal", "no_handler", "decode_error", "malformed_envelope"];

/// The error code with which a consumer that counts attempts itself reports that no attempts are left. A failure with
/// this code is final, whatever its class is, and counts as exhausted.
pub const EXHAUSTED: &str = "retries_exhausted";

/// The pauses between the deliveries of a failing message.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct RetryTiming {
    /// How the pause grows from failure to failure.
    pub backoff: Backoff,
    /// Pause after the first failure, in milliseconds.
    pub base: i64,
    /// Maximum pause between two deliveries, in milliseconds. 0 means no limit.
    pub cap: i64,
    /// Random variation as a share of the pause, 0 to 1.
    pub jitter: f64,
    /// Time limit for retries, in seconds after the first failure of a message: every later failure is final. 0 means
    /// no limit.
    pub max_elapsed: i64,
}

impl RetryTiming {
    /// Returns the timing that the options of a queue define.
    pub fn of(options: &QueueOptions) -> Self {
        Self {
            backoff: options.retry_backoff,
            base: i64::from(options.retry_delay),
            cap: i64::from(options.retry_max_delay),
            jitter: options.retry_jitter.share(),
            max_elapsed: i64::from(options.max_elapsed_seconds),
        }
    }

    /// Returns the pause in milliseconds after `failures` failures in a row. `random` is uniform in `[0, 1)`.
    ///
    /// The pause d is `base`, or base · 2^(failures − 1) with exponential backoff, but at most `cap`. With the jitter
    /// j, the pause is then uniform in `[d − j·d, d + j·d]`, but still at most `cap`. So the jitter does not change the
    /// mean pause.
    pub fn delay(&self, failures: i32, random: f64) -> i64 {
        let cap = if self.cap > 0 { self.cap } else { i64::MAX };
        let pause = match self.backoff {
            Backoff::None => return 0,
            Backoff::Fixed => self.base,
            Backoff::Exponential => {
                let doublings = u32::try_from(failures.saturating_sub(1)).unwrap_or(0);
                2i64.checked_pow(doublings).and_then(|factor| self.base.checked_mul(factor)).unwrap_or(i64::MAX)
            }
        }
        .clamp(0, cap);
        // Limit the pause to half of the range of i64, so that adding the jitter cannot overflow.
        let pause = pause.min(i64::MAX / 2);
        let spread = self.jitter.clamp(0.0, 1.0) * pause as f64;
        let shift = spread * (random.clamp(0.0, 1.0) * 2.0 - 1.0);
        pause.saturating_add(shift as i64).clamp(0, cap)
    }

    /// Returns an upper bound for how long so many retries go on without jitter, in milliseconds.
    pub fn longest_duration(&self, retries: i32) -> i64 {
        let first_pauses = match self.backoff {
            Backoff::None => 0,
            Backoff::Fixed => i64::from(retries),
            Backoff::Exponential => 2i64.saturating_pow(retries.unsigned_abs()) - 1,
        };
        let limits = [self.cap.saturating_mul(retries.into()), self.max_elapsed.saturating_mul(1000)];
        limits.into_iter().filter(|&limit| limit > 0).fold(self.base.saturating_mul(first_pauses), i64::min)
    }

    /// Returns whether a failure at the time `now` is final, because the message's first failure, at the time
    /// `failing_since`, was too long ago.
    pub fn is_out_of_time(&self, failing_since: Option<Timestamp>, now: Timestamp) -> bool {
        let elapsed = failing_since.map_or(Micros::ZERO, |since| now.saturating_since(since));
        self.max_elapsed > 0 && elapsed >= Micros::from_seconds(self.max_elapsed)
    }
}

/// Returns whether a message can be retried after a failure with this reason and class, and with the error code that
/// the consumer has reported.
pub fn is_retryable(reason: &str, class: Class, reported_code: Option<&str>) -> bool {
    !NON_RETRYABLE_REASONS.contains(&reason) && class.is_retryable() && reported_code != Some(EXHAUSTED)
}

#[cfg(test)]
mod tests;
