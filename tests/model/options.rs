//! The values that histories draw for the queue options. A new option needs a line here, and its rules in the model.

use crate::random::Random;
use crate::themes::Theme;
use serde_json::{Map, Value};

/// An option with its values as JSON. Times either pass during a history (up to a second) or never do.
pub type Values = (&'static str, &'static [&'static str]);

/// The first value of each option interferes least with the others, and is drawn most often.
pub const OPTIONS: &[Values] = &[
    ("leaseTime", &["3600", "1"]),
    ("retryLimit", &["2", "0", "1", "5"]),
    ("retryBackoff", &[r#""none""#, r#""fixed""#, r#""exponential""#]),
    ("retryDelay", &["300", "0", "3600000"]),
    ("retryMaxDelay", &["0", "400"]),
    ("retryJitter", &["0", "0.5"]),
    ("maxElapsedSeconds", &["0", "1"]),
    ("maxDeliveries", &["0", "1", "2", "3"]),
    ("deadlines", &["false", "true"]),
    ("deadLetterQueue", &["true", "false"]),
    ("dlqAfterMaxRetries", &["false", "true"]),
    ("deadLetterTo", &[r#""""#, r#"".dead""#]),
    ("deadLetterRules", &["[]", r#"[{"pattern": "hopeless", "class": "permanent", "code": "H"}]"#]),
    ("deadLetterPayload", &[r#""keep""#, r#""redact""#, r#""encrypt""#]),
    ("redactionAllow", &["[]", r#"["$.n"]"#]),
    ("requireApproval", &["false", "true"]),
    ("autoPauseCount", &["0", "1", "2"]),
    ("autoPauseSeconds", &["300", "1"]),
    ("dedupWindowSeconds", &["3600", "0", "1"]),
    ("retentionEnabled", &["true", "false"]),
    ("retentionSeconds", &["0", "1", "3600"]),
    ("completedRetentionSeconds", &["0", "1"]),
    ("maxWaitTimeSeconds", &["0", "1", "3600"]),
    ("parallel", &[r#""default""#, r#""none""#, r#""all""#]),
    ("overlappingPushes", &[r#""parallel""#, r#""all""#, r#""none""#]),
    ("concurrency", &["0", "1", "3"]),
    ("partitionConcurrency", &["0", "1", "2"]),
    ("rateLimit", &["0", "3", "40"]),
    ("ratePeriodSeconds", &["1", "3600"]),
    ("groupIdleSeconds", &["0", "1", "3600"]),
    ("encryptionEnabled", &["false", "true"]),
    ("delayedProcessing", &["0", "1"]),
    ("windowBuffer", &["0", "1"]),
    ("namespace", &[r#""shop""#, r#""other""#]),
    ("task", &[r#""mail""#, r#""other""#]),
    // These must not change what SQL calls deliver.
    ("minPopWaitTime", &["0", "50"]),
    ("deadLetterEffect", &[r#""""#, r#""shop.effect""#]),
    ("owner", &[r#""""#, r#""ada""#]),
    ("runbook", &[r#""""#, r#""https://example.com/""#]),
    ("severity", &[r#""""#, r#""high""#]),
    ("retentionSinkHold", &[r#""""#, r#""archive""#]),
    ("retentionSinkHoldMaxSeconds", &["604800", "60"]),
    ("priority", &["0", "5"]),
    ("maxSize", &["0", "1"]),
    ("ttl", &["3600", "1"]),
];

/// The options that a group can have of its own.
pub const OF_GROUPS: [&str; 7] =
    ["parallel", "concurrency", "partitionConcurrency", "rateLimit", "ratePeriodSeconds", "maxDeliveries", "deadlines"];

/// Draws all options.
pub fn draw_all(random: &mut Random, theme: &Theme) -> Map<String, Value> {
    OPTIONS.iter().map(|option| draw(random, theme, option)).collect()
}

/// Draws a few options, often those of the theme.
pub fn draw_some(random: &mut Random, theme: &Theme) -> Map<String, Value> {
    let mut drawn = Map::new();
    for _ in 0..1 + random.below(4) {
        let from = if theme.options.is_empty() || random.once_in(2) { OPTIONS } else { theme.options };
        let option = random.pick(from);
        drawn.extend([draw(random, theme, &option)]);
    }
    drawn
}

fn draw(random: &mut Random, theme: &Theme, &(name, values): &Values) -> (String, Value) {
    let value = match theme.options.iter().find(|(of_theme, _)| *of_theme == name) {
        Some((_, values)) => random.pick(values),
        None if random.once_in(theme.calm) => random.pick(&values[1..]),
        None => values[0],
    };
    (name.to_owned(), serde_json::from_str(value).expect("JSON"))
}
