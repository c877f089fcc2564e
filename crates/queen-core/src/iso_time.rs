//! Writes times as ISO 8601.

/// Formats microseconds since 1970 in UTC with six fractional digits. Returns `None` before 1970 and after 9999.
pub fn format(unix_micros: i64) -> Option<String> {
    let time = jiff::Timestamp::from_microsecond(unix_micros).ok().filter(|_| unix_micros >= 0)?;
    Some(format!("{time:.6}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_six_fractional_digits() {
        assert_eq!(format(0).unwrap(), "1970-01-01T00:00:00.000000Z");
        assert_eq!(format(951_868_799_000_120).unwrap(), "2000-02-29T23:59:59.000120Z");
        assert_eq!([-1, i64::MIN, i64::MAX].map(format), [None, None, None]);
    }
}
