//! Formats the results of `queen dlq` commands as human-readable tables and text.

use crate::dlq_cli::terminal::visible;
use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, Table};
use queen_core::secrets::mask::CAUSED_BY;
use serde_json::Value;
use std::io::IsTerminal;

const MAX_CELL_CHARS: usize = 48;
/// Maximum width of a table's last column, in characters.
const MAX_LAST_CELL_CHARS: usize = 240;
/// Columns that are never cut: names often differ only at their ends, and are copied into commands.
const NAMES: [&str; 10] = [
    "queue",
    "consumerGroup",
    "partition",
    "code",
    "errorCode",
    "fingerprint",
    "actor",
    "owner",
    "plannedBy",
    "approvedBy",
];

/// Formats JSON objects as a table. `columns` is a space-separated list of the JSON keys to show as columns. The
/// heading of a column is its JSON key in capital letters: `failedAt` becomes `FAILED AT`.
pub fn table(columns: &str, rows: &[Value]) -> String {
    let keys: Vec<&str> = columns.split_whitespace().collect();
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(keys.iter().map(|key| heading(key)));
    for row in rows {
        table.add_row(keys.iter().enumerate().map(|(n, key)| {
            let value = &row[*key];
            let limit = if n + 1 == keys.len() { MAX_LAST_CELL_CHARS } else { MAX_CELL_CHARS };
            let alignment = if value.is_number() { CellAlignment::Right } else { CellAlignment::Left };
            Cell::new(if NAMES.contains(key) { name(value) } else { shorten(&text(value), limit) })
                .set_alignment(alignment)
        }));
    }
    table.column_iter_mut().for_each(|column| _ = column.set_padding((0, 2)));
    table.trim_fmt()
}

/// Returns these columns only if a person reads the output. Scripts rely on the positions of a released table's columns.
pub fn on_terminal(columns: &str) -> &str {
    if std::io::stdout().is_terminal() { columns } else { "" }
}

fn heading(key: &str) -> String {
    let spaced = key.chars().flat_map(|c| c.is_uppercase().then_some(' ').into_iter().chain([c]));
    spaced.collect::<String>().to_uppercase()
}

/// Returns a JSON value as text: a string without quotes, null as an empty text, and a fraction with at most three
/// decimals.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Number(number) if number.is_f64() => {
            ((number.as_f64().unwrap_or_default() * 1000.0).round() / 1000.0).to_string()
        }
        other => other.to_string(),
    }
}

/// Returns a JSON value as one short line, for use in a sentence.
pub fn short(value: &Value) -> String {
    shorten(&text(value), MAX_CELL_CHARS)
}

/// Returns a JSON value as the end of a line.
pub fn rest_of_line(value: &Value) -> String {
    shorten(&text(value), MAX_LAST_CELL_CHARS)
}

/// Returns a whole name, in quotes if it has outer spaces.
pub fn name(value: &Value) -> String {
    let name = shorten(&text(value), usize::MAX);
    if name.trim() == name { name } else { format!("\"{name}\"") }
}

/// Cuts a text at `limit` characters. Replaces control characters, because they could move the cursor of the terminal.
/// The cause of an error gets up to half of the room.
fn shorten(text: &str, limit: usize) -> String {
    let (outer, cause) = text.split_at(text.find(CAUSED_BY).unwrap_or(text.len()));
    let cause = cut(cause, (limit / 2).max(limit.saturating_sub(outer.chars().count())));
    visible(&(cut(outer, limit - cause.chars().count()) + &cause))
}

fn cut(text: &str, limit: usize) -> String {
    let line = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    if text.chars().count() <= limit {
        return line.collect();
    }
    line.take(limit - 1).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn cells_are_aligned_shortened_and_free_of_control_characters() {
        let rows = [
            json!({"reason": "orders", "pending": 7, "error": "a\u{1b}[31m\nb"}),
            json!({"reason": "x".repeat(60), "pending": 1_234_567_890, "error": null}),
        ];
        let long = format!("{}…", "x".repeat(MAX_CELL_CHARS - 1));
        assert_eq!(
            table("reason pending error", &rows),
            format!("{:<48}  PENDING     ERROR\n{:<48}           7  a [31m b\n{long}  1234567890", "REASON", "orders")
        );
    }

    #[test]
    fn a_long_error_shows_its_cause() {
        let error = format!("{}\ncaused by: refused", "x".repeat(500));
        assert_eq!(shorten(&error, 40), format!("{}… caused by: refused", "x".repeat(20)));
        let both = shorten(&format!("{error}{}", "y".repeat(500)), 40);
        assert_eq!(both, format!("{}… caused by: refused…", "x".repeat(19)));
    }

    #[test]
    fn headings_are_keys_in_capital_letters() {
        assert_eq!(["id", "failedAt", "replaysFailedAgain"].map(heading), ["ID", "FAILED AT", "REPLAYS FAILED AGAIN"]);
    }
}
