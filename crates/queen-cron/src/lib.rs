//! Cron expressions with a time zone, and the transaction ids of a schedule's runs. Times are seconds since 1970 UTC.
//!
//! The extension and the broker in memory of `queen-jobs` both use this crate, so that a test has the times of production.

mod spellings;

use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};

/// Maximum length of an expression with its zone, in characters. One that lists every value of each field has about 400.
const MAX_CHARS: usize = 1000;

/// Why a text is no schedule.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The fields name no times, or other ones than they seem to.
    #[error("invalid cron expression \"{fields}\": {problem}")]
    Expression {
        /// The expression, without its zone.
        fields: String,
        /// What is wrong with it.
        problem: String,
    },
    /// No time zone has this name.
    #[error("unknown time zone \"{0}\"")]
    Zone(String),
    /// The text is not read at all.
    #[error("a cron expression must have at most {MAX_CHARS} characters")]
    TooLong,
}

/// The times of a schedule.
#[derive(Debug)]
pub struct Cron {
    /// The five fields, or a word such as `@daily`.
    pub fields: String,
    /// The name of the time zone, as it was given, but `Etc/GMT-2` for `UTC+2`.
    pub zone_name: String,
    pattern: croner::Cron,
    zone: TimeZone,
}

impl Cron {
    /// Reads five fields or a word such as `@daily`, with an optional time zone behind them, or `CRON_TZ=` before.
    ///
    /// # Errors
    /// Names the expression or the zone.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if text.chars().nth(MAX_CHARS).is_some() {
            return Err(Error::TooLong);
        }
        let words: Vec<_> = text.split_whitespace().collect();
        let first_zone = words.first().and_then(|word| word.strip_prefix("CRON_TZ=").or(word.strip_prefix("TZ=")));
        if let Some(zone) = first_zone {
            return Self::new(&words[1..].join(" "), zone);
        }
        match words.as_slice() {
            // As in America/New York.
            [_, _, _, _, _, zone @ ..]
                if zone.len() > 1
                    && zone[0].contains('/')
                    && !is_weekday(zone[0])
                    && zone[0].starts_with(char::is_alphabetic) =>
            {
                Self::new(&words[..5].join(" "), &zone.join("_"))
            }
            [word, zone] if word.starts_with('@') => Self::new(word, zone),
            // A sixth word that cannot be a zone is a field too many.
            [fields @ .., zone] if fields.len() == 5 && zone.starts_with(char::is_alphabetic) && !is_weekday(zone) => {
                Self::new(&fields.join(" "), zone)
            }
            fields => Self::new(&fields.join(" "), "UTC"),
        }
    }

    /// Like [`Self::parse`], for the two parts. They may have any length, as those of a stored schedule do.
    pub fn new(fields: &str, zone_name: &str) -> Result<Self, Error> {
        if fields.split_whitespace().count() > 5 {
            return Err(invalid(fields, "it has more than five fields, but there are none for seconds or years"));
        }
        let pattern = pattern(fields).or_else(|_| pattern(&spellings::without_wrapping_ranges(fields)));
        let pattern = pattern.map_err(|problem| invalid(fields, &problem.to_string()))?;
        let fixed_zone = spellings::fixed_zone(zone_name);
        let zone_name = fixed_zone.as_deref().unwrap_or(zone_name);
        // The system's data gets updates without a new release of queen.
        let zone = TimeZone::get(zone_name).or_else(|_| TimeZoneDatabase::bundled().get(zone_name));
        let zone = zone.map_err(|_| Error::Zone(zone_name.to_owned()))?;
        Ok(Self { fields: fields.to_owned(), zone_name: zone_name.to_owned(), pattern, zone })
    }

    /// Checks a new schedule. A stored one need not pass this.
    ///
    /// # Errors
    /// Fails if the expression would run at other times than it seems to name.
    pub fn check_is_clear(&self) -> Result<(), Error> {
        spellings::misleading(&self.fields).map_or(Ok(()), |problem| Err(invalid(&self.fields, problem)))
    }

    /// Returns a warning if the zone has no summer time, although its name suggests a place that has one.
    pub fn zone_warning(&self) -> Option<&'static str> {
        spellings::zone_warning(&self.zone_name)
    }

    /// Returns the first time after `after`. Both are seconds since 1970.
    ///
    /// # Errors
    /// Fails if there is none, as for 30 February.
    pub fn next(&self, after: i64) -> Result<i64, Error> {
        let start = Timestamp::from_second(after).ok().map(|time| time.to_zoned_datetime(self.zone.clone()));
        let mut times = start.into_iter().flat_map(|start| self.pattern.iter_after(start));
        let next = times.find_map(|time| Some(time.timestamp().as_second()).filter(|&time| time > after));
        next.ok_or_else(|| invalid(&self.fields, "no future date matches it"))
    }
}

/// An expression that matches all 24 hours keeps its interval when the clocks change. Any other names times of the day, which
/// run once. Croner's own rules go by the spelling, so that `2,14` and `2-23/12` would differ.
fn pattern(fields: &str) -> Result<croner::Cron, CronError> {
    let interval = parser(FixedTimeRule::SingleValue).parse(fields)?;
    let has_all_hours = (0..24).all(|hour| interval.pattern.hour_match(hour).unwrap_or(false));
    if has_all_hours { Ok(interval) } else { parser(FixedTimeRule::All).parse(fields) }
}

fn parser(rule: FixedTimeRule) -> CronParser {
    CronParser::builder()
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        .fixed_time_rule(rule)
        // `5/15` means every 15 from 5 on.
        .sloppy_ranges(true)
        .build()
}

fn is_weekday(word: &str) -> bool {
    pattern(&format!("* * * * {word}")).is_ok()
}

fn invalid(fields: &str, problem: &str) -> Error {
    Error::Expression { fields: fields.to_owned(), problem: problem.trim_end_matches('.').to_owned() }
}

/// Returns the transaction id of a schedule's run.
pub fn run_id(name: &str, unix_seconds: i64) -> String {
    format!("cron:{name}:{}", Timestamp::from_second(unix_seconds).unwrap_or(Timestamp::MAX))
}

/// Returns the name and the seconds since 1970 if `text` is a result of [`run_id`].
pub fn parse_run_id(text: &str) -> Option<(&str, i64)> {
    let rest = text.strip_prefix("cron:")?;
    let (name, time) = rest.split_at_checked(rest.len().checked_sub(":2026-03-29T01:00:00Z".len())?)?;
    let time = time.strip_prefix(':')?.parse::<Timestamp>().ok()?.as_second();
    (run_id(name, time) == text).then_some((name, time))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn at(time: &str) -> i64 {
        time.parse::<Timestamp>().unwrap().as_second()
    }

    /// Checks that `times` are the next ones, from whichever minute or second in between the search starts.
    fn assert_times(text: &str, from: &str, times: &[&str]) {
        let cron = Cron::parse(text).unwrap();
        let mut previous = at(from);
        for time in times.iter().map(|time| at(time)) {
            let step = ((time - previous) / 1500).max(60) as usize;
            for after in (previous..time).step_by(step).chain([previous + 1, time - 1]) {
                let shown = |time| run_id("", time);
                assert_eq!(shown(cron.next(after).unwrap()), shown(time), "{text} after {}", shown(after));
            }
            previous = time;
        }
    }

    #[test]
    fn fixed_times_run_once_when_the_clock_changes() {
        // In March, 02:00 to 03:00 does not exist. In October, it exists twice.
        let (march, october) = ("2026-03-28T18:00:00Z", "2026-10-24T18:00:00Z");
        assert_times("30 2 * * * Europe/Berlin", march, &["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]);
        assert_times("30 2 * * * Europe/Berlin", october, &["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
        assert_times("30 2,14 * * * Europe/Berlin", march, &["2026-03-29T01:00:00Z", "2026-03-29T12:30:00Z"]);
        assert_times("30 2,14 * * * Europe/Berlin", october, &["2026-10-25T00:30:00Z", "2026-10-25T13:30:00Z"]);
    }

    #[test]
    fn intervals_keep_their_length_when_the_clock_changes() {
        let hours = ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", "2026-10-25T02:30:00Z"];
        assert_times("30 * * * * Europe/Berlin", "2026-10-24T23:30:00Z", &hours);
        let hours = ["2026-03-29T00:30:00Z", "2026-03-29T01:30:00Z", "2026-03-29T02:30:00Z"];
        assert_times("30 * * * * Europe/Berlin", "2026-03-28T23:30:00Z", &hours);
    }

    #[test]
    fn equal_expressions_have_equal_times_when_the_clock_changes() {
        let times = |fields: &str, from: &str| {
            let cron = Cron::new(fields, "Europe/Berlin").unwrap();
            std::iter::successors(Some(at(from)), |&time| cron.next(time).ok()).take(30).collect::<Vec<_>>()
        };
        for (one, other) in [
            ("0 2,14 * * *", "0 2-23/12 * * *"),
            ("30 0,2,4,6,8,10,12,14,16,18,20,22 * * *", "30 */2 * * *"),
            ("0,30 2 * * *", "*/30 2 * * *"),
            ("30 * * * *", "30 0/1 * * *"),
            ("30 * * * *", "30 0-23 * * *"),
            ("0 * * * *", "@hourly"),
        ] {
            for from in ["2026-03-28T18:00:00Z", "2026-10-24T18:00:00Z"] {
                assert_eq!(times(one, from), times(other, from), "{other} from {from}");
            }
        }
    }

    #[test]
    fn words_names_and_extensions_are_read() {
        for (text, next) in [
            ("@daily", "2026-01-02T00:00:00Z"),
            ("@daily asia/tokyo", "2026-01-01T15:00:00Z"),
            (" 0\t9  * *  mon-fri ", "2026-01-01T09:00:00Z"),
            ("0 0 L FEB *", "2026-02-28T00:00:00Z"),
            ("0 0 ? * FRI#2 UTC", "2026-01-09T00:00:00Z"),
            ("0 0 13 * 7", "2026-01-04T00:00:00Z"),
            ("0 22-2 * * *", "2026-01-01T01:00:00Z"),
            ("0 22-5/4 * * *", "2026-01-01T02:00:00Z"),
            ("0 0 * * fri-MON", "2026-01-02T00:00:00Z"),
            ("0 0 1 NOV-FEB *", "2026-02-01T00:00:00Z"),
            ("CRON_TZ=Asia/Tokyo @daily", "2026-01-01T15:00:00Z"),
            ("0 3 * * * UTC+2", "2026-01-01T01:00:00Z"),
            ("0 3 * * * America/New York", "2026-01-01T08:00:00Z"),
            ("5/15 * * * *", "2026-01-01T00:05:00Z"),
            ("0 0/6 * * *", "2026-01-01T06:00:00Z"),
            ("0 0 * * SUN#1", "2026-01-04T00:00:00Z"),
            ("0 0 29 2 *", "2028-02-29T00:00:00Z"),
        ] {
            assert_eq!(Cron::parse(text).unwrap().next(at("2026-01-01T00:00:00Z")).unwrap(), at(next), "{text}");
        }
    }

    #[test]
    fn errors_name_the_expression_or_the_zone() {
        let problem = |text: &str| Cron::parse(text).and_then(|cron| cron.next(0)).unwrap_err().to_string();
        for text in ["", "* * * *", "61 * * * *", "0 * * * * *", "*/0 * * * *", "@reboot", "0 0 30 2 *", "é é é é é"]
        {
            assert!(problem(text).starts_with(&format!("invalid cron expression \"{text}\": ")), "{}", problem(text));
        }
        assert!(problem("0 59 6 ? * MON-FRI").contains("\"0 59 6 ? * MON-FRI\": it has more than five fields"));
        assert_eq!(problem("0 3 * * * Europe/Berlim"), "unknown time zone \"Europe/Berlim\"");
        assert_eq!(problem("@daily +02:00"), "unknown time zone \"+02:00\"");
    }

    #[test]
    fn an_expression_that_misleads_is_not_clear_but_keeps_its_times() {
        let is_clear = |text| Cron::parse(text).unwrap().check_is_clear().is_ok();
        assert!(!["0 0 1-7 * */7", "0 0 */2 * MON", "*/90 * * * *", "0 */36 * * *"].into_iter().any(is_clear));
        let clear = ["0 0 */2 * *", "0 0 ? * */2", "0 0 13 * FRI", "0 0 1-31/2 * MON", "@daily", "*/60 */24 * * *"];
        assert!(clear.into_iter().all(is_clear));
        assert_eq!(Cron::parse("*/90 * * * *").unwrap().next(0).unwrap(), 3600);
    }

    #[test]
    fn a_zone_without_summer_time_gets_a_warning() {
        let has_warning = |text| Cron::parse(text).unwrap().zone_warning().is_some();
        assert!(has_warning("@daily EST") && has_warning("@daily UTC-5") && !has_warning("@daily"));
    }

    #[test]
    fn a_run_id_tells_name_and_time() {
        let time = at("2026-03-29T01:00:00Z");
        assert_eq!(run_id("a:é", time), "cron:a:é:2026-03-29T01:00:00Z");
        assert_eq!(parse_run_id("cron:a:é:2026-03-29T01:00:00Z"), Some(("a:é", time)));
        for other in ["cron:", "cron:a:2026-03-29 01:00:00Z", "cron:ééééééééééé", "job:a:2026-03-29T01:00:00Z"]
        {
            assert_eq!(parse_run_id(other), None, "{other}");
        }
    }
}
