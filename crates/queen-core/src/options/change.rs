//! Changes the options of a queue according to a JSON object.

use super::{Backoff, DeadLetterPayload, Jitter, MAX_LEASE_SECONDS, OptionsError, Parallel, QueueOptions};
use crate::classify::{Rule, Rules};
use crate::input::number;
use crate::names::{MAX_NAME_CHARS, MAX_SHOWN_CHARS, check_queue, cut};
use crate::redact::AllowedPaths;
use serde::Deserialize;
use serde_json::Value;
use std::ops::RangeInclusive;

const NOT_NEGATIVE: RangeInclusive<i32> = 0..=i32::MAX;

/// Changes the options as the JSON object says. Returns an error for the first invalid option. If the changes set a
/// retention period but not `retentionEnabled`, also enables retention.
pub(super) fn apply(options: &mut QueueOptions, defaults: &QueueOptions, json: &str) -> Result<(), OptionsError> {
    let not_an_object = |problem: String| OptionsError::NotAnObject { problem };
    let changes = match serde_json::from_str::<Value>(json) {
        Ok(Value::Object(changes)) => changes,
        Ok(_) => return Err(not_an_object("it is another JSON value".to_owned())),
        Err(error) => return Err(not_an_object(error.to_string())),
    };
    for (name, value) in &changes {
        change(options, defaults, name, value)?;
    }
    let has_period = |name: &str, seconds: i32| changes.contains_key(name) && seconds > 0;
    if !changes.contains_key("retentionEnabled")
        && (has_period("retentionSeconds", options.retention_seconds)
            || has_period("completedRetentionSeconds", options.completed_retention_seconds))
    {
        options.retention_enabled = true;
    }
    Ok(())
}

fn change(to: &mut QueueOptions, defaults: &QueueOptions, name: &str, value: &Value) -> Result<(), OptionsError> {
    /// Each line assigns a JSON name to a field, and to the function that reads the value. The value null sets the
    /// default.
    macro_rules! fields {
        ($($json_name:literal => $field:ident: $read:expr;)*) => {
            match name {
                $($json_name => {
                    to.$field = if value.is_null() {
                        defaults.$field.clone()
                    } else {
                        let read = $read;
                        read($json_name, value)?
                    };
                })*
                _ => return Err(OptionsError::Unknown { name: cut(name, MAX_SHOWN_CHARS) }),
            }
        };
    }
    fields! {
        "namespace" => namespace: label;
        "task" => task: label;
        "priority" => priority: within(i32::MIN..=i32::MAX);
        "leaseTime" => lease_time: within(1..=MAX_LEASE_SECONDS);
        "retryLimit" => retry_limit: within(NOT_NEGATIVE);
        "retryDelay" => retry_delay: within(NOT_NEGATIVE);
        "maxSize" => max_size: within(NOT_NEGATIVE);
        "ttl" => ttl: within(NOT_NEGATIVE);
        "deadLetterQueue" => dead_letter_queue: boolean;
        "dlqAfterMaxRetries" => dlq_after_max_retries: boolean;
        "delayedProcessing" => delayed_processing: within(NOT_NEGATIVE);
        "windowBuffer" => window_buffer: within(NOT_NEGATIVE);
        "retentionEnabled" => retention_enabled: boolean;
        "retentionSeconds" => retention_seconds: within(NOT_NEGATIVE);
        "completedRetentionSeconds" => completed_retention_seconds: within(NOT_NEGATIVE);
        "maxWaitTimeSeconds" => max_wait_time_seconds: within(NOT_NEGATIVE);
        "minPopWaitTime" => min_pop_wait_time: clamped(0..=60_000);
        "encryptionEnabled" => encryption_enabled: boolean;
        // Replace a negative value by 0, which switches deduplication off, as the Queen MQ API does.
        "dedupWindowSeconds" => dedup_window_seconds: clamped(NOT_NEGATIVE);
        "retentionSinkHold" => retention_sink_hold: sink;
        "retentionSinkHoldMaxSeconds" =>
            retention_sink_hold_max_seconds: within(60..=31_536_000);
        "deadLetterTo" => dead_letter_to: queue_or_suffix;
        "deadLetterRules" => dead_letter_rules: rules;
        "deadLetterPayload" => dead_letter_payload: dead_letter_payload;
        "redactionAllow" => redaction_allow: paths;
        "requireApproval" => require_approval: boolean;
        "owner" => owner: label;
        "runbook" => runbook: label;
        "severity" => severity: label;
        "deadLetterEffect" => dead_letter_effect: function_name;
        "retryBackoff" => retry_backoff: backoff;
        "retryMaxDelay" => retry_max_delay: within(NOT_NEGATIVE);
        "retryJitter" => retry_jitter: jitter;
        "maxElapsedSeconds" => max_elapsed_seconds: within(NOT_NEGATIVE);
        "maxDeliveries" => max_deliveries: within(NOT_NEGATIVE);
        "deadlines" => deadlines: boolean;
        "autoPauseCount" => auto_pause_count: within(NOT_NEGATIVE);
        "autoPauseSeconds" => auto_pause_seconds: within(1..=i32::MAX);
        "groupIdleSeconds" => group_idle_seconds: within(NOT_NEGATIVE);
        "parallel" => parallel: parallel;
        "concurrency" => concurrency: within(NOT_NEGATIVE);
        "partitionConcurrency" => partition_concurrency: within(NOT_NEGATIVE);
        "rateLimit" => rate_limit: within(NOT_NEGATIVE);
        "ratePeriodSeconds" => rate_period_seconds: within(1..=i32::MAX);
    }
    Ok(())
}

fn invalid(name: &'static str, value: &Value, allowed: impl Into<String>) -> OptionsError {
    let shown = cut(&value.to_string(), MAX_SHOWN_CHARS);
    OptionsError::Value { name, shown, allowed: allowed.into() }
}

fn boolean(name: &'static str, value: &Value) -> Result<bool, OptionsError> {
    value.as_bool().ok_or_else(|| invalid(name, value, "true or false is allowed"))
}

/// Reads an integer, which can be written as `5`, `5.0`, `5e0` or `"5"`. Returns `None` for another value, and an error
/// for a text with a thousands separator.
fn integer(name: &'static str, value: &Value) -> Result<Option<i64>, OptionsError> {
    match value.as_str().and_then(number::without_thousands_separator) {
        Some(digits) => Err(invalid(name, value, format!("write it without a thousands separator, as in {digits}"))),
        None => Ok(number::integer_of_json(&value.to_string()).ok()),
    }
}

/// Returns a function that reads an integer, and refuses a value outside of `range`.
fn within(range: RangeInclusive<i32>) -> impl Fn(&'static str, &Value) -> Result<i32, OptionsError> {
    move |name, value| {
        let number = integer(name, value)?.and_then(|n| i32::try_from(n).ok());
        number.filter(|n| range.contains(n)).ok_or_else(|| {
            let allowed = format!("an integer from {} to {} is allowed", range.start(), range.end());
            invalid(name, value, allowed)
        })
    }
}

/// Returns a function that reads an integer, and replaces a value outside of `range` by the nearest value in the range.
fn clamped(range: RangeInclusive<i32>) -> impl Fn(&'static str, &Value) -> Result<i32, OptionsError> {
    move |name, value| {
        let number = integer(name, value)?.ok_or_else(|| invalid(name, value, "an integer is allowed"))?;
        let clamped = number.clamp(i64::from(*range.start()), i64::from(*range.end()));
        Ok(i32::try_from(clamped).unwrap_or(*range.end()))
    }
}

/// Reads a short text, which may be empty.
fn label(name: &'static str, value: &Value) -> Result<String, OptionsError> {
    let text =
        value.as_str().filter(|text| text.chars().count() <= MAX_NAME_CHARS && !text.chars().any(char::is_control));
    text.map(str::to_owned)
        .ok_or_else(|| invalid(name, value, "a string of at most 255 characters without control characters is allowed"))
}

/// Reads the name of an SQL function with its schema, which may be empty.
fn function_name(name: &'static str, value: &Value) -> Result<String, OptionsError> {
    let is_identifier = |part: &str| {
        (1..=63).contains(&part.len())
            && !part.starts_with(|c: char| c.is_ascii_digit())
            && part.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
    };
    let is_valid = |text: &str| {
        text.is_empty()
            || text.split_once('.').is_some_and(|(schema, name)| is_identifier(schema) && is_identifier(name))
    };
    let text = value.as_str().filter(|text| is_valid(text));
    text.map(str::to_owned)
        .ok_or_else(|| invalid(name, value, "a function name with its schema, such as \"shop.effect\", is allowed"))
}

fn backoff(name: &'static str, value: &Value) -> Result<Backoff, OptionsError> {
    value
        .as_str()
        .and_then(Backoff::parse)
        .ok_or_else(|| invalid(name, value, "\"none\", \"fixed\" or \"exponential\" is allowed"))
}

fn parallel(name: &'static str, value: &Value) -> Result<Parallel, OptionsError> {
    value
        .as_str()
        .and_then(Parallel::parse)
        .ok_or_else(|| invalid(name, value, "\"none\", \"default\" or \"all\" is allowed"))
}

fn jitter(name: &'static str, value: &Value) -> Result<Jitter, OptionsError> {
    let number = match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    number.and_then(Jitter::new).ok_or_else(|| invalid(name, value, "a number from 0 to 1 is allowed"))
}

/// Reads the value of the option `retentionSinkHold`, which is the name of a sink.
fn sink(name: &'static str, value: &Value) -> Result<String, OptionsError> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    let text = value.as_str().filter(|text| text.len() <= 64 && text.bytes().all(is_allowed));
    text.map(str::to_owned).ok_or_else(|| invalid(name, value, "a string that matches [A-Za-z0-9._-]{0,64} is allowed"))
}

/// Reads a queue name, a suffix for queue names, or an empty text.
fn queue_or_suffix(name: &'static str, value: &Value) -> Result<String, OptionsError> {
    let is_valid = |text: &str| text.is_empty() || (check_queue(text).is_ok() && text != ".");
    let text = value.as_str().filter(|text| is_valid(text));
    text.map(str::to_owned).ok_or_else(|| {
        invalid(name, value, "a queue name, a suffix that begins with a dot, or an empty string is allowed")
    })
}

/// Reads the rules for classifying failures. Error messages do not quote the rules, because patterns may contain
/// customer data.
fn rules(name: &'static str, value: &Value) -> Result<Vec<Rule>, OptionsError> {
    let invalid = |allowed: String| OptionsError::Value { name, shown: "the given value".to_owned(), allowed };
    let rules = Vec::<Rule>::deserialize(value).map_err(|_| {
        let allowed = "a list of {\"pattern\": text, \"class\": transient, permanent, poison, malformed, expired, \
                       policy or unknown, \"code\": text} is allowed";
        invalid(allowed.to_owned())
    })?;
    Rules::compile(&rules).map_err(invalid)?;
    Ok(rules)
}

fn dead_letter_payload(name: &'static str, value: &Value) -> Result<DeadLetterPayload, OptionsError> {
    DeadLetterPayload::deserialize(value)
        .map_err(|_| invalid(name, value, "\"keep\", \"redact\" or \"encrypt\" is allowed"))
}

/// Reads the paths in payloads whose values redaction does not replace.
fn paths(name: &'static str, value: &Value) -> Result<Vec<String>, OptionsError> {
    let invalid_paths = |allowed: String| invalid(name, value, allowed);
    let paths = Vec::<String>::deserialize(value)
        .map_err(|_| invalid_paths("a list of paths such as \"$.order.id\" is allowed".to_owned()))?;
    AllowedPaths::parse(&paths).map_err(invalid_paths)?;
    Ok(paths)
}
