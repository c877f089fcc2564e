//! Computes fingerprints of failures, with which queen groups failures that have the same cause. A fingerprint is a
//! hash of the error text without the parts that vary, such as numbers and ids.
//!
//! Users keep fingerprints in filters and plans. So a new rule changes them only for the texts that need it.

mod names;
mod values;

use crate::secrets::mask::CAUSED_BY;
use crate::secrets::redact::hex;
use regex::Regex;
use xxhash_rust::xxh3::xxh3_128;

/// Maximum length of the error text from which a fingerprint is computed, in bytes, after numbers and ids are replaced.
const MAX_NORMALIZED_BYTES: usize = 1024;
/// Maximum length of a normal word, in bytes; a longer word is treated as an id.
const MAX_WORD_BYTES: usize = 32;
/// A word of at least this many hexadecimal digits is treated as a number, even if it contains only letters.
const MIN_HEX_DIGITS: usize = 8;
/// Maximum length of quoted text in bytes. If there is no closing quote within this length, the opening quote is
/// treated as an apostrophe.
const MAX_QUOTED_BYTES: usize = 256;
/// Maximum length of an item of a list, in bytes, after numbers and ids are replaced.
const MAX_ITEM_BYTES: usize = 256;
/// Items that only white space separates, such as the lines of a validator, have at least this many bytes.
const MIN_LINE_BYTES: usize = 32;

/// Returns an error text in lower case, without the parts that vary between failures with the same cause.
///
/// Quoted text becomes `?`. Words with a digit, hexadecimal numbers and very long words become `#`. White space becomes
/// one space. A list of such values keeps one item. The result has at most 1 KiB.
fn normalize(text: &str) -> String {
    let mut out = String::with_capacity(text.len().min(MAX_NORMALIZED_BYTES));
    let mut rest = text;
    let mut after_word = false;
    while let Some(c) = rest.chars().next()
        && out.len() < MAX_NORMALIZED_BYTES
    {
        if !is_word(c) {
            drop_repeated_item(&mut out);
        }
        // Handle words of ASCII letters separately, because this is faster, and most words consist only of ASCII
        // letters.
        let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        let ends = |b: &u8| b.is_ascii() && !is_word(char::from(*b));
        if (1..=MAX_WORD_BYTES).contains(&letters)
            && rest.as_bytes().get(letters).is_none_or(ends)
            && (letters < MIN_HEX_DIGITS || !rest.as_bytes()[..letters].iter().all(u8::is_ascii_hexdigit))
        {
            let from = out.len();
            out.push_str(&rest[..letters]);
            out[from..].make_ascii_lowercase();
            rest = &rest[letters..];
            after_word = true;
            continue;
        }
        if c.is_whitespace() {
            if !out.is_empty() && !out.ends_with(' ') {
                out.push(' ');
            }
            rest = &rest[c.len_utf8()..];
            after_word = false;
        } else if matches!(c, '\'' | '"' | '`')
            && !after_word
            && let Some(length) = quoted(rest, c)
        {
            out.push('?');
            rest = &rest[length..];
            after_word = false;
        } else if is_word(c) {
            let length = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
            let word = &rest[..length];
            if is_variable(word) {
                // Write only one `#` for a UUID or a version number, which consist of several parts.
                if !out.ends_with('#') {
                    out.push('#');
                }
            } else {
                out.extend(word.chars().flat_map(char::to_lowercase));
            }
            rest = &rest[length..];
            after_word = true;
        } else {
            let joins = out.ends_with('#') && matches!(c, '-' | '.' | ':' | '/' | ',');
            let next = rest[c.len_utf8()..].chars().next();
            if !(joins && next.is_some_and(is_word)) {
                out.push(c);
            }
            rest = &rest[c.len_utf8()..];
            after_word = false;
        }
    }
    drop_repeated_item(&mut out);
    while out.len() > MAX_NORMALIZED_BYTES {
        out.pop();
    }
    out.truncate(out.trim_end().len());
    out
}

/// Removes the end of a normalized text if it repeats the item before it, as in `[#, #` or `($#), ($#)`.
fn drop_repeated_item(out: &mut String) {
    let bytes = out.as_bytes();
    let Some(last) = bytes.last() else { return };
    let spaces = (bytes.len().saturating_sub(MAX_ITEM_BYTES)..bytes.len()).rev().filter(|at| bytes[*at] == b' ');
    let mut ends = spaces.filter_map(|space| {
        let item = &bytes[space + 1..];
        let (before, has_comma) =
            bytes[..space].strip_suffix(b",").map_or((&bytes[..space], false), |rest| (rest, true));
        if before.last() != Some(last) || !before.ends_with(item) {
            return None;
        }
        let is_in_brackets = matches!(before, [.., b'[', b'#' | b'?']);
        let is_list = is_in_brackets || (item.contains(&b'#') && (has_comma || item.len() >= MIN_LINE_BYTES));
        (is_list && !item.is_empty()).then_some(before.len())
    });
    if let Some(end) = ends.next() {
        out.truncate(end);
    }
}

/// Returns the fingerprint of a failure: a hash of its normalized text, its code, the name of its job, and the names
/// and status codes in its text, as 32 hexadecimal digits.
pub fn fingerprint(text: &str, code: &str, job: Option<&str>) -> String {
    let is_request = names::is_failed_request(text);
    let without_values = |text| match values::replace(text) {
        replaced if is_request => normalize(&values::shorten_paths(&replaced)),
        replaced => normalize(&replaced),
    };
    let mut input = without_values(text);
    // The cause of a long text lies beyond the normalized part.
    if input.len() + char::MAX_LEN_UTF8 >= MAX_NORMALIZED_BYTES
        && let Some((_, causes)) = text.split_once(CAUSED_BY)
    {
        input.push_str(&without_values(causes));
    }
    for part in [code].into_iter().chain(job) {
        input.extend(["\0", part]);
    }
    for name in names::find(text) {
        input.extend(["\u{1}", &name]);
    }
    hex(&xxh3_128(input.as_bytes()).to_be_bytes())
}

#[allow(clippy::expect_used, reason = "the patterns are constants, and each test compiles them")]
fn compile(source: &str) -> Regex {
    Regex::new(source).expect("a valid pattern")
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn is_variable(word: &str) -> bool {
    word.len() > MAX_WORD_BYTES
        || word.bytes().any(|b| b.is_ascii_digit())
        || (word.len() >= MIN_HEX_DIGITS && word.bytes().all(|b| b.is_ascii_hexdigit()))
        || word.chars().any(|c| c.is_numeric())
}

/// Returns the length of the quoted text at the start of `rest`, including its quotes.
fn quoted(rest: &str, quote: char) -> Option<usize> {
    let bytes = rest.as_bytes();
    let mut at = 1;
    while at < bytes.len().min(MAX_QUOTED_BYTES) {
        match bytes[at] {
            b'\\' => at += 1,
            b'\n' => return None,
            b if b == quote as u8 => return Some(at + 1),
            _ => {}
        }
        at += 1;
    }
    None
}

#[cfg(test)]
mod tests;
