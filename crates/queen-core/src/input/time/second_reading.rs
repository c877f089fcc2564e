//! Reads the times that [`super::read`] refuses and PostgreSQL's cast accepts, except those that the cast misreads.

use super::{DateOrder, Day, MAX_BYTES, Time, scan};
use crate::input::text;

/// Returns a text for PostgreSQL to cast, under any `DateStyle`. If there is none, or the cast fails, the refusal of
/// [`super::read`] stands. Otherwise the caller passes on the [`second_reading_warning`].
pub fn second_reading(value: &str, order: DateOrder) -> Option<String> {
    let value = Some(text::trim(value)).filter(|text| text.len() <= MAX_BYTES && !text.contains('\0'))?;
    if let Ok(time) = scan::time(value, Some(order)) {
        return Some(time.to_string());
    }
    let value = with_year_first(value, order).unwrap_or_else(|| value.to_owned());
    let lower = value.to_ascii_lowercase();
    let is_misread = counts_since_1970(&lower) || has_offset_after_zone(&lower) || depends_on_order(&lower);
    (!is_misread).then_some(value)
}

/// Tells the user that the time `name` was taken for the instant `utc`.
pub fn second_reading_warning(name: &str, utc: &str) -> String {
    format!("{name} has an unclear form and was read as {utc}; write it in ISO 8601")
}

/// Rewrites a date of three numbers at the beginning of a text as in ISO 8601.
fn with_year_first(text: &str, order: DateOrder) -> Option<String> {
    let (date, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && !"/.-".contains(c))?);
    let Ok(Time::At(Day::Date(day), ..)) = scan::time(date, Some(order)) else { return None };
    (date.split(['/', '.', '-']).count() == 3).then(|| format!("{day}{rest}"))
}

/// PostgreSQL takes `1753880101` for 1 January 175388, so a filter that ends there would select everything.
fn counts_since_1970(text: &str) -> bool {
    // A fraction of a second and a Julian day, as in `J2461075`, can have as many digits.
    let words = text.split(|c: char| !c.is_ascii_digit() && !".j".contains(c));
    words.map(|word| word.bytes().take_while(u8::is_ascii_digit).count()).any(|digits| matches!(digits, 7 | 9..))
}

/// PostgreSQL puts `CET+1` west of Greenwich. A second name, as in `GMT+0BST`, shows that POSIX's sign is meant.
fn has_offset_after_zone(text: &str) -> bool {
    text.match_indices(['+', '-']).any(|(at, _)| {
        let word = text[..at].rsplit(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
        let after = text[at + 1..].trim_start_matches(|c: char| c.is_ascii_digit() || c == ':');
        let has_second_name = after.bytes().take_while(u8::is_ascii_alphabetic).count() >= 3;
        word.len() > 1 && scan::month(word).is_none() && !has_second_name
    })
}

/// Returns whether the text may begin with a day or a month, of which only `DateStyle` says which it is.
fn depends_on_order(text: &str) -> bool {
    let has_month_name = text.split(|c: char| !c.is_ascii_alphabetic()).any(|word| scan::month(word).is_some());
    // A time of day counts as one number.
    let numbers = text.split(|c: char| !c.is_ascii_digit() && c != ':').filter(|number| !number.is_empty());
    let lengths: Vec<usize> = numbers.map(|number| number.find(':').unwrap_or(number.len())).collect();
    !has_month_name && matches!(lengths[..], [..=2, _, _, ..])
}
