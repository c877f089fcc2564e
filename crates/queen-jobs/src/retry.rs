//! How often a job is tried, and the pauses between its attempts.

use std::time::Duration;

/// How often a failing job is tried, and the pauses between the attempts. The queue's options `retryLimit`, `retryDelay`
/// and the like do not apply to jobs.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    max_attempts: u32,
    first_pause: Duration,
    max_pause: Duration,
    factor: f64,
    jitter: f64,
    is_jitter_cut: bool,
    is_max_pause_chosen: bool,
}

/// Rules are equal if they give the same attempts and pauses.
impl PartialEq for Retry {
    fn eq(&self, other: &Self) -> bool {
        let parts = |one: &Self| (one.max_attempts, one.first_pause, one.max_pause, one.factor, one.jitter);
        parts(self) == parts(other)
    }
}

impl Default for Retry {
    /// Returns `Retry::exponential(13)`, which tries a job for about an hour.
    fn default() -> Self {
        Self::exponential(13)
    }
}

impl Retry {
    /// Tries a job at most `max_attempts` times, with pauses of 1, 2, 4, 8 seconds and so on, up to an hour. Each
    /// pause varies randomly by up to 20 %, so that jobs that failed together are not retried together.
    pub const fn exponential(max_attempts: u32) -> Self {
        Self {
            max_attempts,
            first_pause: Duration::from_secs(1),
            max_pause: Duration::from_secs(3600),
            factor: 2.0,
            jitter: 0.2,
            is_jitter_cut: false,
            is_max_pause_chosen: false,
        }
    }

    /// Tries a job at most `max_attempts` times, always with the same pause.
    pub const fn fixed(max_attempts: u32, pause: Duration) -> Self {
        Self { first_pause: pause, max_pause: pause, factor: 1.0, jitter: 0.0, ..Self::exponential(max_attempts) }
    }

    /// Tries a job only once.
    pub const fn never() -> Self {
        Self::fixed(1, Duration::ZERO)
    }

    /// Sets the pause after the first attempt. It is cut to the longest pause, which [`Self::max_pause`] raises.
    pub const fn first_pause(self, pause: Duration) -> Self {
        Self { first_pause: pause, ..self }
    }

    /// Sets the longest pause.
    pub const fn max_pause(self, pause: Duration) -> Self {
        Self { max_pause: pause, is_max_pause_chosen: true, ..self }
    }

    /// Sets the random part of each pause, from 0 (none) to 1. Another value is cut to that range, and the worker warns of it.
    pub const fn jitter(self, share: f64) -> Self {
        Self { jitter: share.clamp(0.0, 1.0), is_jitter_cut: share < 0.0 || share > 1.0, ..self }
    }

    /// Returns how often a job is tried, at least once.
    pub const fn max_attempts(&self) -> u32 {
        if self.max_attempts == 0 { 1 } else { self.max_attempts }
    }

    fn is_fixed(&self) -> bool {
        self.factor == 1.0
    }

    /// Returns the rule in the terms of a queue's options, as a dead letter shows it.
    pub(crate) fn as_policy(&self) -> serde_json::Value {
        let milliseconds = |pause: Duration| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        serde_json::json!({
            "retryLimit": self.max_attempts() - 1,
            "retryBackoff": if self.is_fixed() { "fixed" } else { "exponential" },
            "retryDelay": milliseconds(self.first_pause),
            "retryMaxDelay": milliseconds(self.max_pause),
            "retryJitter": if self.jitter.is_nan() { 0.0 } else { self.jitter },
        })
    }

    /// Returns the longest pause if the user has not chosen it, and it cuts the first one.
    pub(crate) fn cut_of_first_pause(&self) -> Option<Duration> {
        (!self.is_max_pause_chosen && self.first_pause > self.max_pause).then_some(self.max_pause)
    }

    /// Returns the jitter that applies, if the user's was out of range.
    pub(crate) fn cut_of_jitter(&self) -> Option<f64> {
        self.is_jitter_cut.then_some(self.jitter)
    }

    /// Returns the pause after the attempt `attempt`, which counts from 1. `random` is uniform in `[0, 1)`.
    pub(crate) fn pause(&self, attempt: u32, random: f64) -> Duration {
        let max = self.max_pause.as_secs_f64();
        let exponent = i32::try_from(attempt.saturating_sub(1)).unwrap_or(i32::MAX);
        let pause = (self.first_pause.as_secs_f64() * self.factor.powi(exponent)).min(max);
        let varied = pause * (1.0 + self.jitter * (random * 2.0 - 1.0));
        Duration::try_from_secs_f64(varied.clamp(0.0, max)).unwrap_or(self.max_pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_one() {
        let retry = Retry::exponential(15).jitter(0.0);
        let seconds: Vec<u64> = (1..15).map(|attempt| retry.pause(attempt, 0.9).as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 3600, 3600]);
        assert_eq!(retry.pause(u32::MAX, 0.0).as_secs(), 3600);
    }

    #[test]
    fn first_pauses_are_those_of_the_vectors() {
        let vectors: Vec<serde_json::Value> =
            serde_json::from_str(include_str!("../vectors/first_pauses.json")).unwrap();
        for vector in vectors {
            let seconds = |value: &serde_json::Value| value.as_u64().map(Duration::from_secs);
            let (first, max) = (seconds(&vector["first_pause"]).unwrap(), seconds(&vector["max_pause"]));
            let retry = Retry::default().jitter(0.0).first_pause(first);
            let retry = max.map_or(retry, |max| retry.max_pause(max));
            let pause = retry.pause(1, 0.5);
            assert_eq!(Some(pause), seconds(&vector["pause"]["rust"]), "{vector}");
            assert_eq!(retry.cut_of_first_pause().is_some(), max.is_none() && pause < first, "{vector}");
        }
    }

    #[test]
    fn only_a_jitter_out_of_range_is_cut() {
        let cuts = [-0.1, 0.0, 1.0, 20.0].map(|share| Retry::default().jitter(share).cut_of_jitter());
        assert_eq!(cuts, [Some(0.0), None, None, Some(1.0)]);
    }

    #[test]
    fn jitter_changes_a_pause_by_at_most_its_share() {
        let retry = Retry::exponential(5);
        assert_eq!(retry.pause(2, 0.0), Duration::from_millis(1600));
        assert!(retry.pause(2, 0.999).as_millis() <= 2400);
    }
}
