//! Masks the secrets in JSON that a viewer reads: payloads, headers, results, progress, notes and repairs.
//!
//! Unlike an error text, a payload is full of ids, and its original is kept. So only what has the name or the form of
//! a secret is replaced. The JSON is read once, without recursion, and copied only if something changes.

mod cards;
mod text;

use super::field_names;
use std::borrow::Cow;
use std::ops::Range;

/// Fields of replay plans and the audit log with which a reader could test guesses of a masked payload.
const HASHES: [&str; 4] = ["payloadHash", "originalPayloadHash", "repairHash", "digest"];
const QUOTED: &str = "\"[REDACTED]\"";

/// Returns the JSON with `"[REDACTED]"` in place of each secret, or `None` if it has none.
pub fn mask_json(json: &str) -> Option<String> {
    mask_fields(json, &[])
}

/// Like [`mask_json`], for a replay plan or an entry of the audit log, which also loses its hashes of payloads.
pub fn mask_audit_json(json: &str) -> Option<String> {
    mask_fields(json, &HASHES)
}

/// Returns a text without its secrets, or `None` if it has none.
pub fn mask_text(text: &str) -> Option<String> {
    text::mask(text, "")
}

/// Collects replacements in a text, from its start to its end.
struct Edits<'t> {
    text: &'t str,
    edited: Option<String>,
    copied: usize,
}

impl<'t> Edits<'t> {
    fn new(text: &'t str) -> Self {
        Self { text, edited: None, copied: 0 }
    }

    fn replace(&mut self, range: Range<usize>, with: &str) {
        let Some(before) = self.text.get(self.copied..range.start) else { return };
        if self.text.get(range.clone()).is_some_and(|old| !old.is_empty() && old != with) {
            self.edited.get_or_insert_with(|| String::with_capacity(self.text.len())).extend([before, with]);
            self.copied = range.end;
        }
    }

    fn finish(self) -> Option<String> {
        self.edited.map(|edited| edited + &self.text[self.copied..])
    }
}

fn mask_fields(json: &str, hidden: &[&str]) -> Option<String> {
    let (bytes, mut edits, mut at) = (json.as_bytes(), Edits::new(json), 0);
    // The name of the field that is being read. The elements of an array have the name of the array.
    let mut field = Cow::Borrowed("");
    // The last value, if it is a string. It can name the next one, as in {"name": "password", "value": "…"}.
    let mut label = Cow::Borrowed("");
    while let Some(&byte) = bytes.get(at) {
        let start = at;
        match byte {
            b'"' => {
                let (end, has_escapes) = end_of_string(bytes, start);
                let raw = json.get(start + 1..end - 1).unwrap_or_default();
                let content = if has_escapes { unescaped(raw) } else { Cow::Borrowed(raw) };
                at = skip_space(bytes, end);
                let is_name = bytes.get(at) == Some(&b':');
                if let Some(masked) = text::mask(&content, if is_name { "" } else { &field }) {
                    edits.replace(start..end, &serde_json::Value::from(masked).to_string());
                }
                let secret = if is_name {
                    at = skip_space(bytes, at + 1);
                    field = content;
                    let name = if field.eq_ignore_ascii_case("value") { &label } else { &field };
                    let has_secret_name = field_names::is_secret(name) || hidden.contains(&&**name);
                    has_secret_name.then(|| at..end_of_value(bytes, at)).filter(|value| {
                        !field_names::is_harmless_value(name, json.get(value.clone()).unwrap_or_default())
                    })
                } else {
                    label = content;
                    second_of_pair(bytes, start, at).filter(|_| field_names::is_secret(&label))
                };
                if let Some(value) = secret {
                    at = value.end;
                    edits.replace(value, QUOTED);
                }
            }
            b'0'..=b'9' | b'-' => {
                at = end_of_value(bytes, start);
                if cards::is_card_value(&bytes[start..at], &field) {
                    edits.replace(start..at, QUOTED);
                }
            }
            b'}' => {
                field = Cow::Borrowed("");
                label = Cow::Borrowed("");
                at += 1;
            }
            _ => at += 1,
        }
    }
    edits.finish()
}

/// Returns the place of `"b"` in `["a", "b"]`, as HTTP headers are often written. `"a"` reaches from `start` to `end`.
fn second_of_pair(bytes: &[u8], start: usize, end: usize) -> Option<Range<usize>> {
    if bytes.get(end) != Some(&b',') || bytes[..start].trim_ascii_end().last() != Some(&b'[') {
        return None;
    }
    let second = skip_space(bytes, end + 1);
    let end = (bytes.get(second) == Some(&b'"')).then(|| end_of_string(bytes, second).0)?;
    (bytes.get(skip_space(bytes, end)) == Some(&b']')).then_some(second..end)
}

fn skip_space(bytes: &[u8], mut at: usize) -> usize {
    while bytes.get(at).is_some_and(u8::is_ascii_whitespace) {
        at += 1;
    }
    at
}

/// Returns the position behind the closing quote, and whether the string has escapes.
fn end_of_string(bytes: &[u8], start: usize) -> (usize, bool) {
    let (mut at, mut has_escapes) = (start + 1, false);
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'"' => return (at + 1, has_escapes),
            b'\\' => {
                has_escapes = true;
                at += 2;
            }
            _ => at += 1,
        }
    }
    (bytes.len(), has_escapes)
}

fn end_of_value(bytes: &[u8], start: usize) -> usize {
    let (mut at, mut depth) = (start, 0usize);
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'"' => at = end_of_string(bytes, at).0 - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' | b',' | b' ' | b'\t' | b'\r' | b'\n' if depth == 0 => return at,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    at
}

/// Decodes the content of a JSON string. Half of a surrogate pair is valid JSON, and becomes U+FFFD.
fn unescaped(raw: &str) -> Cow<'_, str> {
    let (mut units, mut chars) = (Vec::with_capacity(raw.len()), raw.chars());
    while let Some(c) = chars.next() {
        let c = match (c == '\\').then(|| chars.next()).flatten() {
            Some('u') => {
                let digits = chars.by_ref().take(4).filter_map(|digit| digit.to_digit(16));
                units.push(digits.fold(0, |unit, digit| unit << 4 | digit as u16));
                continue;
            }
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            escaped => escaped.unwrap_or(c),
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Cow::Owned(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests;
