//! Finds card numbers and credentials within a string of a payload, in one pass over its words.

use super::{Edits, cards};
use crate::secrets::field_names;
use crate::secrets::mask::{REDACTED, known_keys};
use std::ops::Range;

/// The length of `pw=x`. No shorter text has a secret.
const MIN_TEXT_BYTES: usize = 4;
/// The least length of a token after `Bearer` or `Basic`.
const MIN_TOKEN_BYTES: usize = 8;

/// Returns the text without its secrets, or `None` if it has none. `field` is the name under which it stands.
pub fn mask(text: &str, field: &str) -> Option<String> {
    if text.len() < MIN_TEXT_BYTES {
        return None;
    }
    let (bytes, mut edits, mut at) = (text.as_bytes(), Edits::new(text), 0);
    while at < bytes.len() {
        if !is_in_word(bytes[at]) {
            at += 1;
            continue;
        }
        let (start, mut digits) = (at, 0);
        while at < bytes.len() && is_in_word(bytes[at]) {
            digits += usize::from(bytes[at].is_ascii_digit());
            at += 1;
        }
        // A name such as `pk_customer_orders` is no key.
        let is_random = || digits > 0 || bytes[start..at].iter().any(u8::is_ascii_uppercase);
        if let Some(key) = known_keys::find(&text[start..at]).filter(|_| is_random()) {
            edits.replace(start + key..at, REDACTED);
        } else if let Some(secret) = announced_secret(text, start..at).filter(|_| !field_names::is_type(field)) {
            at = secret.end;
            edits.replace(secret, REDACTED);
        } else if digits >= 4 {
            at = mask_cards(&mut edits, start..at, field);
        }
    }
    edits.finish()
}

fn is_in_word(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'.')
}

/// Masks the card numbers that begin in a word. Returns where the next word may begin.
fn mask_cards(edits: &mut Edits<'_>, word: Range<usize>, field: &str) -> usize {
    let (text, mut at) = (edits.text, word.start);
    while at < word.end {
        match text.as_bytes()[at].is_ascii_digit().then(|| cards::end_of_card(text, at, field)).flatten() {
            Some(end) => {
                edits.replace(at..end, REDACTED);
                at = end;
            }
            None => at += 1,
        }
    }
    at
}

/// Returns the place of the secret that a word announces, as `Bearer`, `postgres://` and `password=` do.
fn announced_secret(text: &str, word: Range<usize>) -> Option<Range<usize>> {
    let (name, rest) = (&text[word.clone()], text.as_bytes().get(word.end..).filter(|rest| !rest.is_empty())?);
    let found = if let Some(authority) = rest.strip_prefix(b"://") {
        let authority = &authority[..length_until(authority, |b| b.is_ascii_whitespace() || b"/\"".contains(&b))];
        let end = authority.iter().rposition(|b| *b == b'@')?;
        3..3 + end
    } else if name.ends_with("--BEGIN") {
        let title = &text[word.end..word.end + length_until(rest, |b| !b.is_ascii_uppercase() && b != b' ')];
        title.contains("PRIVATE").then(|| 1..text[word.end..].find("-----END").unwrap_or(rest.len()))?
    } else if rest[0] == b' ' && (name.eq_ignore_ascii_case("bearer") || name.eq_ignore_ascii_case("basic")) {
        let token = &rest[1..1 + length_until(&rest[1..], |b| !is_in_word(b) && !b"+/=~".contains(&b))];
        let is_random = token.iter().skip(1).any(|b| !b.is_ascii_lowercase() && !b".-".contains(b));
        (token.len() >= MIN_TOKEN_BYTES && is_random).then_some(1..1 + token.len())?
    } else {
        assigned_secret(name, &text[word.end..])?
    };
    Some(word.end + found.start..word.end + found.end)
}

/// Returns the place of the value in `rest`, as in `name=value`, `name: value` and `"name": "value"`.
fn assigned_secret(name: &str, rest: &str) -> Option<Range<usize>> {
    let bytes = rest.as_bytes();
    let mut at = length_until(bytes, |b| !matches!(b, b'\\' | b'"' | b'\'' | b' '));
    if !matches!(bytes.get(at), Some(b':' | b'=')) || !field_names::is_secret(name) {
        return None;
    }
    at += length_until(&bytes[at..], |b| !b":=> ".contains(&b));
    // JSON within JSON has backslashes before its quotes.
    let backslashes = length_until(&bytes[at..], |b| b != b'\\');
    if let Some(quote) = rest.get(at..=at + backslashes).filter(|quote| quote.ends_with(['"', '\''])) {
        let start = at + quote.len();
        let is_closing = |(end, _): &(usize, &str)| bytes[start + end - 1] != b'\\';
        let end = rest[start..].match_indices(quote).find(is_closing).map_or(rest.len(), |(end, _)| start + end);
        return (!field_names::is_count(name, &rest[start..end])).then_some(start..end);
    }
    let is_header = ["authorization", "cookie"].iter().any(|header| name.to_ascii_lowercase().ends_with(header));
    let takes_line = is_header || (matches!(bytes.get(at), Some(b'{' | b'[')) && !rest[at..].starts_with(REDACTED));
    let ends: &[u8] = if takes_line { b"\r\n" } else { b"\r\n\t ,;&\"'}" };
    let end = at + length_until(&bytes[at..], |b| ends.contains(&b));
    (takes_line || !field_names::is_harmless_value(name, &rest[at..end])).then_some(at..end)
}

fn length_until(bytes: &[u8], is_end: impl Fn(u8) -> bool) -> usize {
    bytes.iter().position(|b| is_end(*b)).unwrap_or(bytes.len())
}
