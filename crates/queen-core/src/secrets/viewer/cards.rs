//! Tells card numbers from the ids in a payload.
//!
//! Every tenth id has a valid check digit. So a number also needs the first digits and the length of a card scheme,
//! unless its field or the text before it names a card.

use crate::secrets::field_names;
use crate::secrets::mask::cards::{CARD_DIGITS, has_luhn_checksum, names_card};

/// Returns whether a JSON number is a card number.
pub fn is_card_value(number: &[u8], field: &str) -> bool {
    CARD_DIGITS.contains(&number.len()) && number.iter().all(u8::is_ascii_digit) && is_card(number, "", field)
}

/// Returns the end of the card number that begins with the digit at `start`. It is written in one piece, or in groups
/// as on a card.
pub fn end_of_card(text: &str, start: usize, field: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    // The decimals of a fraction, or a part of a hash.
    if matches!(bytes[..start], [.., b'0'..=b'9', b'.']) || bytes[..start].last().is_some_and(u8::is_ascii_alphanumeric)
    {
        return None;
    }
    let (mut digits, mut count, mut at) = ([0; *CARD_DIGITS.end()], 0, start);
    loop {
        let group = bytes[at..].iter().take(digits.len() + 1).take_while(|b| b.is_ascii_digit()).count();
        let is_printed = if count == 0 { group == 4 } else { (1..=6).contains(&group) };
        if !is_printed && (count > 0 || group < *CARD_DIGITS.start()) {
            return None;
        }
        digits.get_mut(count..count + group)?.copy_from_slice(&bytes[at..at + group]);
        count += group;
        at += group;
        let is_whole = count >= *CARD_DIGITS.start() && !bytes.get(at).is_some_and(u8::is_ascii_alphabetic);
        if is_whole && is_card(&digits[..count], &text[..start], field) {
            return Some(at);
        }
        if !is_printed || group < 4 || !matches!(bytes.get(at), Some(b' ' | b'-' | b'.')) {
            return None;
        }
        at += 1;
    }
}

fn is_card(digits: &[u8], before: &str, field: &str) -> bool {
    has_luhn_checksum(digits)
        && (names_card(field) || names_card(before) || (has_scheme(digits) && !field_names::is_id(field)))
}

fn has_scheme(digits: &[u8]) -> bool {
    matches!(
        (digits.len(), digits),
        // Diners Club
        (14, [b'3', b'0' | b'6' | b'8' | b'9', ..])
            // Airlines and American Express
            | (15, [b'1', ..] | [b'3', b'4' | b'7', ..])
            // A number that begins with 20 or 21 is more likely a date.
            | (16, [b'2', b'2'..=b'7', ..] | [b'3'..=b'9', ..])
            // Visa and UnionPay
            | (19, [b'4', ..] | [b'6', b'2', ..])
    )
}
