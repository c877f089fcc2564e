//! Compares the generated OpenAPI schema with the readers, and the table with what is released.

use super::{GOVERNANCE_OPTIONS, Mode, OPTION_NAMES, QueueOptions};
use serde_json::{Map, Value, json};

fn schemas() -> Map<String, Value> {
    let document: Value = serde_json::from_str(include_str!("../../../../sidecar/openapi/queue-options.json")).unwrap();
    let schemas = document["components"]["schemas"]["Options"]["properties"].as_object().unwrap().clone();
    assert_eq!(schemas.len(), OPTION_NAMES.len(), "run make fmt");
    schemas
}

/// Returns what is stored if the option is set to this JSON text, or `None` if that is refused.
fn stored(name: &str, value: impl std::fmt::Display) -> Option<Value> {
    let options = QueueOptions::default().merge(&format!(r#"{{"{name}": {value}}}"#), Mode::Merge).ok()?;
    Some(json!(options)[name].clone())
}

#[test]
fn the_ranges_of_the_schema_are_those_that_the_readers_enforce() {
    for (name, schema) in schemas() {
        let accepts = |value: String| stored(&name, value).is_some();
        let bound = |key: &str| i128::from(schema[key].as_i64().unwrap_or_else(|| panic!("{name} has no {key}")));
        // Pairs of the last value inside of a bound and the first one outside.
        let edges: Vec<[String; 2]> = match schema["type"][0].as_str().unwrap() {
            "integer" => [("minimum", -1), ("maximum", 1)]
                .map(|(key, step)| [bound(key), bound(key) + step].map(|number| number.to_string()))
                .into(),
            "number" => [("minimum", -1e-9), ("maximum", 1e-9)]
                .map(|(key, step)| [0.0, step].map(|step| (schema[key].as_f64().unwrap() + step).to_string()))
                .into(),
            "array" => {
                let is_path = schema["items"]["type"] == "string";
                let item = if is_path { json!("$.a") } else { json!({"pattern": "a", "class": "poison"}) };
                vec![[0, 1].map(|more| json!(vec![&item; bound("maxItems") as usize + more]).to_string())]
            }
            "string" if schema.get("maxLength").is_some() => {
                vec![[0, 1].map(|more| json!("a".repeat(bound("maxLength") as usize + more)).to_string())]
            }
            _ => Vec::new(),
        };
        for [inside, outside] in edges {
            assert!(accepts(inside.clone()), "{name} refuses {inside}");
            assert!(!accepts(outside.clone()), "{name} accepts {outside}");
        }
    }
}

#[test]
fn the_words_patterns_and_defaults_of_the_schema_are_those_of_the_readers() {
    let long = |length| format!("s.{}", "f".repeat(length));
    let texts =
        ["", "a", "A-b_9", "a b", "é", "a\n", "\u{7f}", "\u{9f}", "s.f", "S.f", "s.9", "s.f.g", &long(63), &long(64)];
    for (name, schema) in schemas() {
        assert_eq!(
            stored(&name, "null").as_ref(),
            Some(schema.get("x-queen-mq-default").unwrap_or(&schema["x-default"])),
            "{name}"
        );
        if let Some(words) = schema["enum"].as_array() {
            for word in words.iter().filter(|word| !word.is_null()) {
                assert_eq!(stored(&name, word).as_ref(), Some(word), "{name}");
            }
            assert_eq!(stored(&name, json!("another")), None, "{name}");
        }
        if let Some(pattern) = schema["pattern"].as_str() {
            let pattern = regex::Regex::new(pattern).unwrap();
            for text in texts {
                assert_eq!(stored(&name, json!(text)).is_some(), pattern.is_match(text), "{name}: {text:?}");
            }
        }
    }
}

#[test]
fn released_options_keep_their_order_defaults_and_audit() {
    let released = concat!(
        r#"{"namespace":"","task":"","priority":0,"leaseTime":300,"retryLimit":3,"retryDelay":1000,"maxSize":0,"#,
        r#""ttl":3600,"deadLetterQueue":true,"dlqAfterMaxRetries":true,"delayedProcessing":0,"windowBuffer":0,"#,
        r#""retentionEnabled":false,"retentionSeconds":0,"completedRetentionSeconds":0,"maxWaitTimeSeconds":0,"#,
        r#""minPopWaitTime":0,"encryptionEnabled":false,"dedupWindowSeconds":3600,"retentionSinkHold":"","#,
        r#""retentionSinkHoldMaxSeconds":604800,"deadLetterTo":"","deadLetterRules":[],"deadLetterPayload":"keep","#,
        r#""redactionAllow":[],"requireApproval":false,"owner":"","runbook":"","severity":"","deadLetterEffect":"","#,
        r#""retryBackoff":"none","retryMaxDelay":0,"retryJitter":0,"maxElapsedSeconds":0,"maxDeliveries":0,"#,
        r#""deadlines":false,"autoPauseCount":0,"autoPauseSeconds":300,"groupIdleSeconds":0,"parallel":"none","#,
        r#""concurrency":0,"partitionConcurrency":0,"rateLimit":0,"ratePeriodSeconds":1"#,
    );
    let now = QueueOptions::configured_default().to_json();
    assert!(now.strip_prefix(released).is_some_and(|added| added.starts_with([',', '}'])), "{now}");
    let governance = "deadLetterQueue dlqAfterMaxRetries retentionEnabled retentionSeconds completedRetentionSeconds \
        maxWaitTimeSeconds encryptionEnabled retentionSinkHold retentionSinkHoldMaxSeconds deadLetterTo \
        deadLetterRules deadLetterPayload redactionAllow requireApproval owner runbook severity \
        deadLetterEffect autoPauseCount groupIdleSeconds";
    let now = GOVERNANCE_OPTIONS.into_iter().filter(|name| released.contains(&format!("\"{name}\":")));
    assert_eq!(now.collect::<Vec<_>>().join(" "), governance);
}

#[test]
fn a_refused_word_is_answered_with_the_allowed_ones() {
    let error = QueueOptions::default().merge(r#"{"parallel": {"all": null}}"#, Mode::Merge).unwrap_err();
    assert!(error.to_string().ends_with(r#": "none", "default" or "all" is allowed"#), "{error}");
    assert_eq!(stored("deadLetterPayload", r#"{"redact": null}"#), None);
}
