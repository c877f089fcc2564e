//! Tests the counts of requests, the format of metrics, and whether the files in `monitoring/` use existing metrics.

use super::exposition::Exposition;
use super::minutes::this_minute;
use super::{Metrics, Tally};
use crate::http::tenant::Tenant;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[test]
fn results_of_queries_become_metrics() {
    let mut text = Exposition::default();
    text.query_result(&[
        json!({ "name": "queen_a", "help": "A.", "values": [[[["queue", "q"], ["code", "\"1\"\n"]], 7.5], [[], 4]] }),
        json!({ "name": "queen_b", "help": "B.", "values": [] }),
    ]);
    let expected = r#"# HELP queen_a A.
# TYPE queen_a gauge
queen_a{queue="q",code="\"1\"\n"} 7.5
queen_a 4
# HELP queen_b B.
# TYPE queen_b gauge
"#;
    assert_eq!(text.finish(), expected);
}

fn series(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))
        .filter(|word| word.starts_with("queen_"))
        .map(str::to_owned)
        .collect()
}

fn shipped(name: &str) -> String {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../monitoring").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Collects the Prometheus expressions of a Grafana dashboard.
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(map) => {
            found.extend(map.get("expr").and_then(Value::as_str).map(str::to_owned));
            found.extend(map.get("query").and_then(Value::as_str).map(str::to_owned));
            map.values().for_each(|v| expressions(v, found));
        }
        Value::Array(list) => list.iter().for_each(|v| expressions(v, found)),
        _ => {}
    }
}

#[test]
fn alerts_and_dashboard_use_only_existing_metrics() {
    let dashboard: Value = serde_json::from_str(&shipped("grafana-dashboard.json")).unwrap();
    let mut wanted = Vec::new();
    expressions(&dashboard, &mut wanted);
    assert!(wanted.len() > 5, "{wanted:?}");
    wanted.push(shipped("alerts.yml"));
    let names = series(&wanted.join("\n"));
    assert!(names.len() > 5, "{names:?}");
    // In the Rust and SQL sources, a metric is declared by its name in quotes, followed by its help text.
    let in_routes = include_str!("../routes/metrics.rs");
    let in_queries = concat!(include_str!("../../sql/sample.sql"), include_str!("../../sql/dlq_metrics.sql"));
    for name in names {
        let is_declared = in_routes.contains(&format!("\"{name}\"")) || in_queries.contains(&format!("('{name}', '"));
        assert!(is_declared, "a dashboard or an alert uses {name}, which the sidecar does not export");
    }
}

#[test]
fn alerts_are_complete() {
    let alerts = shipped("alerts.yml");
    let rules: Vec<&str> = alerts.split("- alert:").skip(1).collect();
    assert!(rules.len() >= 7, "alerts are missing");
    for rule in rules {
        assert!(!rule.contains("increase(queen_dlq_replays_failed_again"), "a gauge has no increase");
        // All sidecars report the same queue metrics, so an alert rule needs `max by` to avoid one alert per sidecar.
        if rule.contains("$labels.queue") {
            assert!(rule.contains("max by (queue"), "an alert for each sidecar:{rule}");
        }
        if rule.contains("group_left (owner") {
            assert!(rule.contains("$labels.owner"), "the owner is missing:{rule}");
        }
        for key in ["expr:", "severity:", "summary:", "description:"] {
            assert!(rule.contains(key), "{key} is missing in{rule}");
        }
    }
}

fn tally(metrics: &Metrics, queue: &str) -> Tally {
    let now = this_minute();
    let mut sum = Tally::default();
    for minute in metrics.minutes.get(None, now - 1..=now) {
        sum += minute.tally(Some(queue));
    }
    sum
}

#[test]
fn a_request_counts_once_for_each_queue() {
    let metrics = Metrics::default();
    metrics.pushed(Tenant::default(), ["a", "b", "a"].into_iter());
    assert_eq!((tally(&metrics, "a").push_requests, tally(&metrics, "a").push_messages), (1, 2));
    assert_eq!((tally(&metrics, "b").push_requests, tally(&metrics, "b").push_messages), (1, 1));
}

#[test]
fn acknowledgements_are_counted_by_result() {
    let metrics = Metrics::default();
    let answer =
        r#"[{"success":true,"dlq":true},{"success": true,"dlq":null},{"success":false,"error":"\"success\":true"}]"#;
    metrics.acked(Tenant::default(), answer);
    let tally = tally(&metrics, "");
    assert_eq!((tally.ack_requests, tally.ack_success, tally.ack_failed, tally.dead_letters), (1, 2, 1, 1));
}
