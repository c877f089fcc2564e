//! Reads and writes the ISO 8601 timestamps of the HTTP API.

use std::time::Duration;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{OffsetDateTime, UtcOffset};

/// Parses an ISO 8601 timestamp. A timestamp without a time zone is in UTC, and a date alone means midnight.
pub fn parse(text: &str) -> Option<OffsetDateTime> {
    let text = text.trim();
    OffsetDateTime::parse(text, &Rfc3339)
        .or_else(|_| OffsetDateTime::parse(&format!("{text}Z"), &Rfc3339))
        .or_else(|_| OffsetDateTime::parse(&format!("{text}T00:00:00Z"), &Rfc3339))
        .ok()
}

/// Writes a timestamp in UTC with milliseconds.
pub fn format(time: OffsetDateTime) -> String {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    time.to_offset(UtcOffset::UTC).format(format).unwrap_or_default()
}

pub fn now() -> String {
    format(OffsetDateTime::now_utc())
}

/// Formats a number of minutes since 1970 as a timestamp.
pub fn format_minute(minute: u64) -> String {
    let seconds = i64::try_from(minute).unwrap_or(i64::MAX).saturating_mul(60);
    OffsetDateTime::from_unix_timestamp(seconds).map(format).unwrap_or_default()
}

/// Returns the time since a timestamp. Returns zero for a timestamp in the future, which is possible because
/// PostgreSQL's clock may be ahead.
pub fn age(text: &str) -> Option<Duration> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some((OffsetDateTime::now_utc() - time).try_into().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_iso_8601_with_and_without_offset() {
        for text in [
            "2026-07-30T12:34:00Z",
            "2026-07-30T14:34:00.000000+02:00",
            "2026-07-30T12:34:00",
            " 2026-07-30T12:34:00.000Z",
        ] {
            assert_eq!(parse(text).map(format).as_deref(), Some("2026-07-30T12:34:00.000Z"), "{text}");
        }
        assert_eq!(parse("2026-07-30").map(format).as_deref(), Some("2026-07-30T00:00:00.000Z"));
        for bad in ["", "x", "yesterday", "2026-13-01", "1753880040"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn minutes_are_counted_from_1970() {
        assert_eq!(format_minute(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(format_minute(29_756_914), "2026-07-30T12:34:00.000Z");
    }

    #[test]
    fn age_is_zero_for_future_timestamps() {
        assert!(age("2026-01-01T00:00:00.000000Z").is_some_and(|age| !age.is_zero()));
        assert_eq!(age("9000-01-01T00:00:00.000000Z"), Some(Duration::ZERO));
        assert_eq!(age("t"), None);
    }
}
