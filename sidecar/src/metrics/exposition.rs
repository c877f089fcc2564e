//! Writes metrics in the text format of Prometheus, version 0.0.4.

use super::histogram::{BOUNDS, Histogram};
use crate::json::rows;
use serde_json::Value;
use std::fmt::{Display, Write};

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Default, Debug)]
pub struct Exposition(String);

pub struct Metric<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Exposition {
    /// Writes the name and the help text of a metric. The metric is a counter if its name ends with `_total`, and
    /// otherwise a gauge.
    pub fn metric<'a>(&'a mut self, name: &'a str, help: &str) -> Metric<'a> {
        self.begin(name, help, if name.ends_with("_total") { "counter" } else { "gauge" })
    }

    pub fn value(&mut self, name: &str, help: &str, value: impl Display) {
        self.metric(name, help).value(&[], value);
    }

    /// Writes the name and the help text of a metric whose values are histograms.
    pub fn histograms<'a>(&'a mut self, name: &'a str, help: &str) -> Metric<'a> {
        self.begin(name, help, "histogram")
    }

    /// Writes metrics that an SQL query has returned: a list of `{"name", "help", "values": [[labels, value], …]}`.
    /// Leaves out labels and values that are NULL, because Prometheus refuses a whole response for one invalid line.
    pub fn query_result(&mut self, metrics: &[Value]) {
        fn text(value: &Value) -> &str {
            value.as_str().unwrap_or_default()
        }
        for metric in metrics {
            let mut written = self.metric(text(&metric["name"]), text(&metric["help"]));
            for value in rows(metric, "values").iter().filter(|value| !value[1].is_null()) {
                let labels = value[0].as_array().into_iter().flatten().filter(|label| !label.is_null());
                let labels = labels.map(|label| (text(&label[0]), text(&label[1])));
                written.value(&labels.collect::<Vec<_>>(), &value[1]);
            }
        }
    }

    pub fn finish(self) -> String {
        self.0
    }

    fn begin<'a>(&'a mut self, name: &'a str, help: &str, kind: &str) -> Metric<'a> {
        _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        Metric { text: &mut self.0, name }
    }
}

impl Metric<'_> {
    pub fn value(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.line("", labels, value);
    }

    /// Writes the buckets, sum and count of a histogram of durations in milliseconds.
    pub fn histogram(&mut self, label: (&str, &str), histogram: &Histogram) {
        let counts = histogram.cumulative();
        let bounds = BOUNDS.iter().map(u16::to_string).chain(["+Inf".to_owned()]);
        for (bound, count) in bounds.zip(counts) {
            self.line("_bucket", &[label, ("le", &bound)], count);
        }
        self.line("_sum", &[label], histogram.sum_milliseconds());
        self.line("_count", &[label], counts[BOUNDS.len()]);
    }

    fn line(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let escape = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        _ = writeln!(self.text, "{}{suffix}{labels} {value}", self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn metrics_have_the_text_format_of_prometheus() {
        let mut text = Exposition::default();
        text.value("queen_a_total", "A.", 3_u64);
        text.metric("queen_b", "B.").value(&[("queue", "a\"b\\c\nd"), ("op", "push")], 1.5);
        assert_eq!(
            text.finish(),
            "# HELP queen_a_total A.\n# TYPE queen_a_total counter\nqueen_a_total 3\n\
             # HELP queen_b B.\n# TYPE queen_b gauge\nqueen_b{queue=\"a\\\"b\\\\c\\nd\",op=\"push\"} 1.5\n"
        );
    }

    #[test]
    fn null_labels_and_null_values_of_a_query_are_left_out() {
        let mut text = Exposition::default();
        let values = serde_json::json!([[[["queue", "a"], null], 1], [[["queue", "b"]], null]]);
        text.query_result(&[serde_json::json!({ "name": "queen_a", "help": "A.", "values": values })]);
        assert_eq!(text.finish(), "# HELP queen_a A.\n# TYPE queen_a gauge\nqueen_a{queue=\"a\"} 1\n");
    }

    #[test]
    fn histograms_have_buckets_sum_and_count() {
        let (mut text, histogram) = (Exposition::default(), Histogram::default());
        histogram.add(Duration::from_millis(2));
        text.histograms("queen_h", "H.").histogram(("op", "pop"), &histogram);
        let text = text.finish();
        assert!(
            text.starts_with("# HELP queen_h H.\n# TYPE queen_h histogram\nqueen_h_bucket{op=\"pop\",le=\"1\"} 0\n")
        );
        assert!(text.contains("queen_h_bucket{op=\"pop\",le=\"2\"} 1\n"), "{text}");
        assert!(text.ends_with("le=\"+Inf\"} 1\nqueen_h_sum{op=\"pop\"} 2\nqueen_h_count{op=\"pop\"} 1\n"), "{text}");
    }
}
