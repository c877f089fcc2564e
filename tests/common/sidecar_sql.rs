//! The SQL that the sidecar sends: the queries in `sidecar/sql/`, and acknowledgments.

#[path = "../../sidecar/src/database/time_macros.rs"]
mod time_macros;

use std::fmt::Display;
use std::path::{Path, PathBuf};

pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../sidecar/sql")
}

/// Returns the query in `name.sql` as the sidecar sends it.
pub fn read(name: &str) -> String {
    let path = folder().join(format!("{name}.sql"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    expand_macros(&text)
}

pub fn expand_macros(text: &str) -> String {
    let mut expanded = vec![0; time_macros::expand(text, &mut [])];
    time_macros::expand(text, &mut expanded);
    String::from_utf8(expanded).expect("UTF-8")
}

/// Returns an SQL expression that acknowledges as Queen MQ's routes do. Its value is a JSON array with a result for each item.
pub fn acknowledge(items: impl Display, group: &str) -> String {
    let group = serde_json::Value::from(group);
    format!(
        r#"(queen.ack_many_json($acks$[{{"consumerGroup": {group}, "acknowledgments": {items}}}]$acks$)::json -> 0)"#
    )
}
