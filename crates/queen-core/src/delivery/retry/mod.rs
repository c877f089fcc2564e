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
    /// Pause after the first failure.
    pub base: Micros,
    /// Maximum pause between two deliveries. Zero means no limit.
    pub cap: Micros,
    /// Random variation as a share of the pause, 0 to 1.
    pub jitter: f64,
    /// Time limit for retries, from the first failure of a message: every later failure is final. Zero means no limit.
    pub max_elapsed: Micros,
}

impl RetryTiming {
    /// Returns the timing that the options of a queue define.
    pub fn of(options: &QueueOptions) -> Self {
        Self {
            backoff: options.retry_backoff,
            base: Micros::from_millis(options.retry_delay.into()),
            cap: Micros::from_millis(options.retry_max_delay.into()),
            jitter: options.retry_jitter.share(),
            max_elapsed: Micros::from_seconds(options.max_elapsed_seconds.into()),
        }
    }

    /// Returns the pause after `failures` failures in a row, cut to whole milliseconds. `random` is uniform in `[0, 1)`.
    ///
    /// The pause d is `base`, or base · 2^(failures − 1) with exponential backoff, but at most `cap`. With the jitter
    /// j, the pause is then uniform in `[d − j·d, d + j·d]`, but still at most `cap`. So the jitter does not change the
    /// mean pause.
    pub fn delay(&self, failures: i32, random: f64) -> Micros {
        let base = self.base.whole_millis();
        let cap = if self.cap > Micros::ZERO { self.cap.whole_millis() } else { i64::MAX };
        let pause = match self.backoff {
            Backoff::None => return Micros::ZERO,
            Backoff::Fixed => base,
            Backoff::Exponential => {
                let doublings = u32::try_from(failures.saturating_sub(1)).unwrap_or(0);
                2i64.checked_pow(doublings).and_then(|factor| base.checked_mul(factor)).unwrap_or(i64::MAX)
            }
        }
        .clamp(0, cap);
        // Limit the pause to half of the range of i64, so that adding the jitter cannot overflow.
        let pause = pause.min(i64::MAX / 2);
        let spread = self.jitter.clamp(0.0, 1.0) * pause as f64;
        let shift = spread * (random.clamp(0.0, 1.0) * 2.0 - 1.0);
        Micros::from_millis(pause.saturating_add(shift as i64).clamp(0, cap))
    }

    /// Returns an upper bound for how long so many retries go on without jitter.
    pub fn longest_duration(&self, retries: i32) -> Micros {
        let first_pauses = match self.backoff {
            Backoff::None => 0,
            Backoff::Fixed => i64::from(retries),
            Backoff::Exponential => 2i64.saturating_pow(retries.unsigned_abs()) - 1,
        };
        let limits = [self.cap.times(retries.into()), self.max_elapsed];
        limits.into_iter().filter(|&limit| limit > Micros::ZERO).fold(self.base.times(first_pauses), Micros::min)
    }

    /// Returns whether a failure at the time `now` is final, because the message's first failure, at the time
    /// `failing_since`, was too long ago.
    pub fn is_out_of_time(&self, failing_since: Option<Timestamp>, now: Timestamp) -> bool {
        let elapsed = failing_since.map_or(Micros::ZERO, |since| now.saturating_since(since));
        self.max_elapsed > Micros::ZERO && elapsed >= self.max_elapsed
    }
}

/// Returns whether a message can be retried after a failure with this reason and class, and with the error code that
/// the consumer has reported.
pub fn is_retryable(reason: &str, class: Class, reported_code: Option<&str>) -> bool {
    class.is_retryable() && !is_given_up(reason, reported_code)
}

/// Returns whether the consumer itself has said that the message must not be retried, whatever the failure's class is.
pub fn is_given_up(reason: &str, reported_code: Option<&str>) -> bool {
    NON_RETRYABLE_REASONS.contains(&reason) || reported_code == Some(EXHAUSTED)
}

#[cfg(test)]
mod tests;
