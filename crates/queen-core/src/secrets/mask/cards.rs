//! Tells card numbers from long ids.
//!
//! Every tenth number has a valid check digit, so nearly every long id contains some 13 to 19 digits that have one.
//! Such a part counts only if the text around it suggests a card.

use super::pattern::Pattern;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The possible numbers of digits in a card number.
pub const CARD_DIGITS: RangeInclusive<usize> = 13..=19;
const USUAL_DIGITS: usize = 16;
const AIRLINE_DIGITS: usize = 15;
/// How far before a number the word `card` is looked for.
const MAX_NAME_DISTANCE_BYTES: usize = 32;

/// Matches digits that could be a card number, with or without separators. The group has digits that are printed as on
/// a card. Also matches UUIDs, so that the search skips their digits.
pub static DIGITS: LazyLock<Pattern> = LazyLock::new(|| {
    Pattern::new(
        r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b|(\b[0-9]{4}(?:[\s\x{2010}-\x{2015}.,_/|-]{1,3}[0-9]{4}){3}[0-9]{0,3}|\b[0-9]{4}[\s\x{2010}-\x{2015}.,_/|-]{1,3}[0-9]{6}[\s\x{2010}-\x{2015}.,_/|-]{1,3}[0-9]{4,5})|[0-9](?:[ .-]?[0-9]){12,}",
    )
});

/// Returns whether a match of [`DIGITS`] contains a card number. `before` is the text before the match.
pub fn has_card_number(groups: &[&str], before: &str) -> bool {
    let text = groups[0];
    if crate::id::parse_canonical(text).is_some() {
        return false;
    }
    if groups[1].is_empty() && !names_card(before) {
        return has_whole_card_number(text);
    }
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_digit).collect();
    CARD_DIGITS.into_iter().any(|length| digits.windows(length).any(has_luhn_checksum))
}

/// Returns whether the end of a text speaks of a card.
pub fn names_card(before: &str) -> bool {
    let near = before[before.ceil_char_boundary(before.len().saturating_sub(MAX_NAME_DISTANCE_BYTES))..].to_lowercase();
    near.split(|c: char| !c.is_alphabetic())
        .any(|word| matches!(word, "pan" | "cc") || (word.contains("card") && !word.starts_with("discard")))
}

/// Returns whether a card number begins and ends at separators. Zeros may pad it.
fn has_whole_card_number(text: &str) -> bool {
    let parts: Vec<&str> = text.split(|c: char| !c.is_ascii_digit()).collect();
    (0..parts.len()).any(|first| {
        let mut digits = Vec::from(parts[first].trim_start_matches('0'));
        // An id of 64 bits has at most 19 digits, so this may be a card with its expiry date.
        if digits.len() > *CARD_DIGITS.end() && is_card_number(&digits[..USUAL_DIGITS]) {
            return true;
        }
        let mut later = parts[first + 1..].iter();
        while !digits.is_empty() && digits.len() <= *CARD_DIGITS.end() {
            // A Unix time with five decimals has the digits of an airline's card.
            if is_card_number(&digits) && !(digits[0] == b'1' && text.contains('.')) {
                return true;
            }
            let Some(part) = later.next() else { break };
            digits.extend(part.bytes());
        }
        false
    })
}

fn is_card_number(digits: &[u8]) -> bool {
    let has_issuer = match digits.first() {
        Some(b'2'..=b'6') => CARD_DIGITS.contains(&digits.len()),
        Some(b'1') => digits.len() == AIRLINE_DIGITS,
        // Fuel cards, and national schemes such as RuPay and Troy.
        Some(b'7'..=b'9') => digits.len() == USUAL_DIGITS,
        _ => false,
    };
    has_issuer && has_luhn_checksum(digits)
}

pub fn has_luhn_checksum(digits: &[u8]) -> bool {
    let doubled = |d: u32| if d > 4 { 2 * d - 9 } else { 2 * d };
    let values = digits.iter().rev().map(|digit| u32::from(digit - b'0'));
    values.enumerate().map(|(n, d)| if n % 2 == 1 { doubled(d) } else { d }).sum::<u32>().is_multiple_of(10)
}
