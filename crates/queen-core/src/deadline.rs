//! Reads the deadline of a message: the header `x-deadline`, a time after which the message must not be processed.

use jiff::civil::Date;
use serde::Deserialize;
use serde_json::value::RawValue;

/// Name of the header that contains the deadline of a message.
pub const HEADER: &str = "x-deadline";

/// The beginning of the error of a dead letter whose deadline has passed.
pub const NOT_DELIVERED: &str = "not delivered: the deadline";

/// The error for a header `x-deadline` that is not a valid timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the header x-deadline must be an ISO 8601 timestamp with an offset, such as \"2030-01-31T12:00:00Z\"")]
pub struct DeadlineError;

impl DeadlineError {
    /// Returns the kind of the error.
    pub fn kind(&self) -> crate::error::ErrorKind {
        crate::error::ErrorKind::InvalidTimestamp
    }
}

crate::error::into_error!(DeadlineError);

/// Returns the deadline of a message in microseconds since the Unix epoch. `headers` is the JSON object with the
/// message's headers. Returns `None` if the header `x-deadline` is missing or null. Returns [`DeadlineError`] if the
/// header is not an RFC 3339 timestamp. In the timestamp, a space may replace the `T` between date and time.
pub fn from_headers(headers: &[u8]) -> Result<Option<i64>, DeadlineError> {
    #[derive(Deserialize)]
    struct Headers<'a> {
        #[serde(borrow, rename = "x-deadline")]
        deadline: Option<&'a RawValue>,
    }
    // Most messages have no deadline, so parse the headers only if they contain the text `x-deadline`.
    if !headers.windows(HEADER.len()).any(|window| window == HEADER.as_bytes()) {
        return Ok(None);
    }
    let Ok(headers) = serde_json::from_slice::<Headers<'_>>(headers) else { return Err(DeadlineError) };
    let Some(raw) = headers.deadline else { return Ok(None) };
    let text: String = serde_json::from_str(raw.get()).map_err(|_| DeadlineError)?;
    parse(text.trim()).map(Some).ok_or(DeadlineError)
}

/// Parses an RFC 3339 timestamp. Returns microseconds since the Unix epoch, and ignores smaller fractions of a second.
/// jiff's parser reads other forms and leap seconds differently, and stored headers must keep their meaning.
fn parse(text: &str) -> Option<i64> {
    if !text.is_ascii() {
        return None;
    }
    let number = |from: usize, to: usize| -> Option<i64> {
        let digits = text.get(from..to)?;
        digits.bytes().all(|b| b.is_ascii_digit()).then(|| digits.parse().ok())?
    };
    let is = |at: usize, allowed: &[u8]| text.as_bytes().get(at).is_some_and(|b| allowed.contains(b));
    let (year, month, day) = (number(0, 4)?, number(5, 7)?, number(8, 10)?);
    let (hour, minute, second) = (number(11, 13)?, number(14, 16)?, number(17, 19)?);
    let separated = is(4, b"-") && is(7, b"-") && is(10, b"Tt ") && is(13, b":") && is(16, b":");
    if !separated || hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let date = Date::new(year as i16, month as i8, day as i8).ok()?;
    let mut rest = text.get(19..)?;
    let mut micros = 0;
    if let Some(fraction) = rest.strip_prefix('.') {
        let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
        let shown = fraction.get(..digits.min(6)).filter(|shown| !shown.is_empty())?;
        micros = shown.parse::<i64>().ok()? * 10i64.pow(6 - shown.len() as u32);
        rest = fraction.get(digits..)?;
    }
    let offset = match rest.as_bytes() {
        [b'Z' | b'z'] => 0,
        [sign @ (b'+' | b'-'), h1, h2, tail @ ..] => {
            let two = |a: u8, b: u8| {
                (a.is_ascii_digit() && b.is_ascii_digit()).then(|| i64::from(a - b'0') * 10 + i64::from(b - b'0'))
            };
            let minutes = match tail {
                [] => 0,
                [b':', m1, m2] | [m1, m2] => two(*m1, *m2)?,
                _ => return None,
            };
            let hours = two(*h1, *h2)?;
            if hours > 23 || minutes > 59 {
                return None;
            }
            let seconds = hours * 3600 + minutes * 60;
            if *sign == b'-' { -seconds } else { seconds }
        }
        _ => return None,
    };
    // Second 60, a leap second, counts as second 0 of the next minute.
    let seconds =
        date.duration_since(Date::constant(1970, 1, 1)).as_secs() + hour * 3600 + minute * 60 + second - offset;
    Some(seconds * 1_000_000 + micros)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn deadline(value: &str) -> Result<Option<i64>, DeadlineError> {
        from_headers(format!(r#"{{"a":1,"x-deadline":{value}}}"#).as_bytes())
    }

    #[test]
    fn a_deadline_is_an_iso_timestamp_with_an_offset() {
        for (text, micros) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1970-01-01 00:00:01.5z", 1_500_000),
            ("2000-01-01T00:00:00+00:00", 946_684_800_000_000),
            ("2000-02-29T23:59:59.123456789Z", 951_868_799_123_456),
            ("2026-11-30T10:30:00+02:30", 1_796_025_600_000_000),
            ("2026-11-30T10:30:00-0230", 1_796_043_600_000_000),
            ("2026-11-30T10:30:00+02", 1_796_027_400_000_000),
            ("1969-12-31T23:59:59.999999Z", -1),
            ("1999-12-31T23:59:60Z", 946_684_800_000_000),
            ("0000-01-01T00:00:00Z", -62_167_219_200_000_000),
            ("9999-12-31T23:59:59-01:00", 253_402_304_399_000_000),
        ] {
            assert_eq!(deadline(&format!("\"{text}\"")), Ok(Some(micros)), "{text}");
        }
    }

    #[test]
    fn other_values_are_refused() {
        for value in [
            r#""""#,
            r#""soon""#,
            "5",
            "true",
            "[]",
            "{}",
            r#""2026-11-30""#,
            r#""2026-11-30T10:30:00""#,
            r#""2026-13-01T00:00:00Z""#,
            r#""2026-02-29T00:00:00Z""#,
            r#""2026-01-01T24:00:00Z""#,
            r#""2026-01-01T00:00:00.Z""#,
            r#""2026-01-01T00:00:00+25:00""#,
            r#""2026-01-01T00:00:00Zx""#,
            r#""+026-01-01T00:00:00Z""#,
            r#""2026-01-01T00:00:00é""#,
        ] {
            assert_eq!(deadline(value), Err(DeadlineError), "{value}");
        }
    }

    #[test]
    fn deadline_is_none_if_the_header_is_missing_or_null() {
        assert_eq!(from_headers(b"{}"), Ok(None));
        assert_eq!(from_headers(br#"{"X-Deadline":"soon"}"#), Ok(None));
        assert_eq!(from_headers(br#"{"note":"x-deadline"}"#), Ok(None));
        assert_eq!(deadline("null"), Ok(None));
    }

    proptest! {
        #[test]
        fn a_written_time_is_read_back(micros in 0i64..253_402_000_000_000_000) {
            prop_assert_eq!(parse(&crate::iso_time::format(micros).unwrap()), Some(micros));
        }

        #[test]
        fn arbitrary_headers_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..60), text in ".{0,40}") {
            _ = from_headers(&bytes);
            _ = deadline(&serde_json::json!(text).to_string());
            _ = parse(&text);
        }
    }
}
