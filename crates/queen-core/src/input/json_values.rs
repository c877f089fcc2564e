//! Reads the JSON values of a file one at a time: JSON Lines, indented values, or objects without anything between them.
//!
//! This module only finds where a value ends, and serde_json checks it. Its own stream reader has no limit for a value,
//! does not tell where one begins, and would take the table row `7 {"a": 1}` for two values.

use super::lines::{LineError, Lines};
use super::text;
use serde_json::value::RawValue;
use std::io::BufRead;

/// Begins each value in RFC 7464, which `jq --seq` writes.
const RECORD_SEPARATOR: char = '\u{1e}';

/// A valid JSON value.
#[derive(Debug)]
pub struct JsonValue {
    /// The line in which it begins, from 1.
    pub line: usize,
    /// The value as it is written, but with LF for each line end.
    pub text: String,
}

/// Why a file cannot be read further.
#[derive(Debug)]
pub struct BadValue {
    /// The line in which the value begins, or the one that is no text.
    pub line: usize,
    /// What is wrong. It never quotes the file.
    pub problem: String,
}

/// Keeps one line and one value in memory.
pub struct JsonValues<R> {
    lines: Lines<R>,
    max_bytes: usize,
    line: String,
    line_number: usize,
    /// How many bytes of `line` were read.
    used: usize,
}

impl<R: BufRead> JsonValues<R> {
    /// Reads the first bytes, which tell the encoding. `max_bytes` limits each line and each value.
    pub fn new(input: R, max_bytes: usize) -> Result<Self, BadValue> {
        let lines = Lines::new(input, max_bytes).map_err(|error| unreadable(1, &error))?;
        Ok(Self { lines, max_bytes, line: String::new(), line_number: 0, used: 0 })
    }

    /// Returns the next value. Only objects and arrays may share a line.
    pub fn read(&mut self) -> Result<Option<JsonValue>, BadValue> {
        while self.rest().chars().all(is_between_values) {
            if !self.next_line()? {
                return Ok(None);
            }
        }
        let is_first_of_line = self.used == 0;
        self.used = self.line.len() - self.rest().trim_start_matches(is_between_values).len();
        let (line, indent) = (self.line_number, self.used);
        let bad = |problem| BadValue { line, problem };
        let text = if self.rest().starts_with(['{', '[']) {
            self.read_nested()?
        } else if is_first_of_line {
            self.used = self.line.len();
            text::trim(&self.line[indent..]).to_owned()
        } else {
            let found = if self.rest().starts_with(',') { "a comma" } else { "other text" };
            return Err(bad(format!("it is not JSON: {found} follows the value at column {}", indent + 1)));
        };
        match syntax_error(&text) {
            Some(error) => Err(bad(describe(&error, &text, line, indent))),
            None => Ok(Some(JsonValue { line, text })),
        }
    }

    /// Reads an object or array up to its end, or until it is clear that it is no JSON.
    fn read_nested(&mut self) -> Result<String, BadValue> {
        let line = self.line_number;
        let mut text = String::new();
        let mut depth = 0;
        let mut checked_bytes = 0;
        loop {
            let length = find_end(self.rest(), &mut depth).unwrap_or(self.rest().len());
            if text.len() + length > self.max_bytes {
                return Err(unreadable(line, &LineError::TooLong(self.max_bytes)));
            }
            text.push_str(&self.rest()[..length]);
            self.used += length;
            if depth == 0 {
                return Ok(text);
            }
            // A line that was cut off must not swallow the rest of the file. Doubling keeps the cost linear.
            if text.len() > 2 * checked_bytes {
                checked_bytes = text.len();
                if syntax_error(&text).is_some_and(|error| !error.is_eof()) {
                    return Ok(text);
                }
            }
            if !self.next_line()? {
                return Ok(text);
            }
            text.push('\n');
        }
    }

    fn rest(&self) -> &str {
        &self.line[self.used..]
    }

    /// Moves to the next line, and returns whether there is one.
    fn next_line(&mut self) -> Result<bool, BadValue> {
        self.line_number += 1;
        let line = self.lines.read().map_err(|error| unreadable(self.line_number, &error))?;
        let Some(line) = line else { return Ok(false) };
        self.line = line;
        self.used = 0;
        Ok(true)
    }
}

fn is_between_values(c: char) -> bool {
    c.is_whitespace() || text::is_invisible(c) || c == RECORD_SEPARATOR
}

/// Counts the open brackets in `depth`, and returns the position behind the one that closes the last. A line always
/// begins outside of a string, because JSON has no line end in one.
fn find_end(line: &str, depth: &mut usize) -> Option<usize> {
    let mut is_in_string = false;
    let mut bytes = line.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => _ = bytes.next(),
            b'{' | b'[' if !is_in_string => *depth += 1,
            b'}' | b']' if !is_in_string => *depth -= 1,
            _ => {}
        }
        if *depth == 0 {
            return Some(at + 1);
        }
    }
    None
}

/// A raw value is only checked for its syntax, with errors that do not quote it.
fn syntax_error(text: &str) -> Option<serde_json::Error> {
    serde_json::from_str::<&RawValue>(text).err()
}

/// Gives the error its place in the file, where `text` begins in `line` after `indent` bytes.
fn describe(error: &serde_json::Error, text: &str, line: usize, indent: usize) -> String {
    let message = error.to_string();
    let cause = message.split(" at line ").next().unwrap_or_default();
    let place = match error.line() {
        0 | 1 => format!("column {}", indent + error.column()),
        later => format!("line {} column {}", line + later - 1, error.column()),
    };
    let advice = if text.contains(r#"\\""#) { r"; if psql's \copy has written it, use psql -At instead" } else { "" };
    format!("it is not JSON: {cause} at {place}{advice}")
}

fn unreadable(line: usize, error: &LineError) -> BadValue {
    BadValue { line, problem: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(file: &str) -> Result<Vec<String>, String> {
        let mut values = JsonValues::new(file.as_bytes(), 80).unwrap();
        std::iter::from_fn(|| values.read().transpose())
            .map(|read| read.map(|value| format!("{}: {}", value.line, value.text)))
            .collect::<Result<_, _>>()
            .map_err(|bad| format!("{}: {}", bad.line, bad.problem))
    }

    #[test]
    fn values_keep_their_text_and_know_their_line() {
        let file = "\u{a0}1e999 \u{200b}\n\n{\r\n \"}\\\"é\\\\\": [1.10,\r\n\r\n2]\r\n}{} []\u{a0}\n\u{1e}\"[\"\nnull";
        let indented = "3: {\n \"}\\\"é\\\\\": [1.10,\n\n2]\n}";
        assert_eq!(all(file).unwrap(), ["1: 1e999", indented, "7: {}", "7: []", "8: \"[\"", "9: null"]);
    }

    #[test]
    fn rows_of_tables_and_broken_tokens_are_no_values() {
        for file in ["7\t{}", "{}\t7", "1 000", "2026-12-25", r#""{""a"":1}""#, "[1\n2]", "[\"a\nb\"]", "{]", "{}}"] {
            assert!(all(file).unwrap_err().starts_with("1: it is not JSON"), "{file}");
        }
    }

    #[test]
    fn errors_name_the_place_in_the_file() {
        let cut_off = format!("{{\"a\": 1\n{}", "{}\n".repeat(100));
        for (value, problem) in [
            ("[\n1,\n x]", "it is not JSON: expected value at line 4 column 2"),
            ("{} [x]", "it is not JSON: expected value at column 5"),
            ("{},", "it is not JSON: a comma follows the value at column 3"),
            ("[\n1", "it is not JSON: EOF while parsing a list at line 3 column 1"),
            (cut_off.as_str(), "it is not JSON: expected `,` or `}` at line 3 column 1"),
            ("[\n".repeat(50).as_str(), "it has more than 80 bytes"),
        ] {
            assert_eq!(all(&format!("1\n{value}")).unwrap_err(), format!("2: {problem}"));
        }
    }
}
