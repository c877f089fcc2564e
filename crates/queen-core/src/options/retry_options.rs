//! Defines the types of the queue options about retries, and the short form in which dead letters store these options.

use super::QueueOptions;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::RefCell;

/// How the pause before a retry grows from failure to failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backoff {
    /// There is no pause: a failed message is delivered again at once.
    #[default]
    None,
    /// The pause before each retry is the same.
    Fixed,
    /// The pause doubles with each failure.
    Exponential,
}

/// The random variation of a pause, as a share of the pause from 0 to 1.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Jitter(f64);

// Equality is total, because `Jitter::new` refuses NaN.
impl Eq for Jitter {}

impl Jitter {
    pub(crate) const RECOMMENDED: Self = Self(0.2);

    /// Creates a variation.
    pub fn new(share: f64) -> Option<Self> {
        (0.0..=1.0).contains(&share).then_some(Self(share))
    }

    /// Returns the variation as a share of the pause.
    pub fn share(self) -> f64 {
        self.0
    }
}

impl Serialize for Jitter {
    /// Writes the number, without a decimal point for 0 and 1.
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.0 == 0.0 || self.0 == 1.0 { to.serialize_u64(self.0 as u64) } else { to.serialize_f64(self.0) }
    }
}

impl<'de> Deserialize<'de> for Jitter {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let share = f64::deserialize(from)?;
        Self::new(share).ok_or_else(|| serde::de::Error::custom("a number from 0 to 1 is allowed"))
    }
}

/// The queue options about retries. serde can read them from a JSON object, and also from an array that has the values
/// in the order of these fields.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RetryOptions {
    retry_limit: i32,
    retry_backoff: Backoff,
    retry_delay: i32,
    retry_max_delay: i32,
    retry_jitter: Jitter,
    max_elapsed_seconds: i32,
    max_deliveries: i32,
}

impl RetryOptions {
    fn of(options: &QueueOptions) -> Self {
        Self {
            retry_limit: options.retry_limit,
            retry_backoff: options.retry_backoff,
            retry_delay: options.retry_delay,
            retry_max_delay: options.retry_max_delay,
            retry_jitter: options.retry_jitter,
            max_elapsed_seconds: options.max_elapsed_seconds,
            max_deliveries: options.max_deliveries,
        }
    }

    fn to_json_array(&self) -> String {
        let values = (
            self.retry_limit,
            self.retry_backoff,
            self.retry_delay,
            self.retry_max_delay,
            self.retry_jitter,
            self.max_elapsed_seconds,
            self.max_deliveries,
        );
        // Writing numbers and words as JSON cannot fail.
        serde_json::to_string(&values).unwrap_or_default()
    }
}

/// The retries that a worker has applied to a job, in the words of the queue's options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WorkerRetries {
    limit: i32,
    backoff: Backoff,
    delay: i32,
    max_delay: i32,
    jitter: Jitter,
}

impl WorkerRetries {
    /// Reads `retryPolicy` of an acknowledgment. Any other form is none, because a client may have its own use for that key.
    pub fn read(json: &str) -> Option<Self> {
        // A policy is a few numbers, and parsed JSON takes many times the memory of its text.
        const MAX_BYTES: usize = 4096;
        let policy: serde_json::Value =
            serde_json::from_str(Some(json).filter(|json| json.len() <= MAX_BYTES)?).ok()?;
        let number = |key: &str| Some(policy.get(key)?.as_f64()?.max(0.0));
        // The cast saturates.
        let whole = |key: &str| Some(number(key)?.round() as i32);
        Some(Self {
            limit: whole("retryLimit")?,
            backoff: Backoff::deserialize(policy.get("retryBackoff")?).ok()?,
            delay: whole("retryDelay")?,
            max_delay: whole("retryMaxDelay")?,
            jitter: Jitter(number("retryJitter")?.min(1.0)),
        })
    }

    /// Returns the form that dead letters store, with the queue's limits of time and of deliveries.
    pub fn policy(&self, options: &QueueOptions) -> String {
        let applied = RetryOptions {
            retry_limit: self.limit,
            retry_backoff: self.backoff,
            retry_delay: self.delay,
            retry_max_delay: self.max_delay,
            retry_jitter: self.jitter,
            ..RetryOptions::of(options)
        };
        applied.to_json_array()
    }
}

thread_local! {
    // The last result of [`policy`], which is often needed again, because successive dead letters often belong to the
    // same queue.
    static LAST_WRITTEN: RefCell<Option<(RetryOptions, String)>> = const { RefCell::new(None) };
    static LAST_READ: RefCell<Option<(String, String)>> = const { RefCell::new(None) };
}

/// Returns the retry options of a queue in the form that dead letters store: a JSON array of their values.
pub(super) fn policy(options: &QueueOptions) -> String {
    let options = RetryOptions::of(options);
    LAST_WRITTEN.with_borrow_mut(|last| match last {
        Some((written, array)) if *written == options => array.clone(),
        _ => {
            let array = options.to_json_array();
            *last = Some((options, array.clone()));
            array
        }
    })
}

/// Converts the retry options that a dead letter stores into a JSON object. Returns a text that has another form
/// unchanged.
pub fn policy_json(stored: &str) -> String {
    LAST_READ.with_borrow_mut(|last| match last {
        Some((read, json)) if read == stored => json.clone(),
        _ => {
            let options = serde_json::from_str::<RetryOptions>(stored).ok();
            let json =
                options.and_then(|options| serde_json::to_string(&options).ok()).unwrap_or_else(|| stored.to_owned());
            *last = Some((stored.to_owned(), json.clone()));
            json
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_retry_options_are_converted_into_an_object() {
        let options = QueueOptions { retry_limit: 7, retry_delay: 20, ..QueueOptions::default() };
        let object = r#"{"retryLimit":7,"retryBackoff":"none","retryDelay":20,"retryMaxDelay":0,"retryJitter":0,"maxElapsedSeconds":0,"maxDeliveries":0}"#;
        for _ in 0..2 {
            assert_eq!(policy(&options), r#"[7,"none",20,0,0,0,0]"#);
            assert_eq!(policy_json(r#"[7,"none",20,0,0,0,0]"#), object);
        }
        assert_eq!(policy_json(object), object);
        assert_eq!(policy_json("{}"), "{}");
        assert_ne!(policy(&QueueOptions::default()), policy(&options));
    }
}
