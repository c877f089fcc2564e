//! Reads cron expressions by the rules of `queen.schedule`, for the early check of a worker and for jobs in memory.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The times of a cron expression.
pub(crate) struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    /// Reads five fields or a name such as `@daily`, and then optionally a time zone. Returns the problem if the text is
    /// not valid, or has no time in the future.
    pub fn parse(text: &str) -> Result<Self, String> {
        // By default, croner would refuse `5/15`.
        let builder = || CronParser::builder().sloppy_ranges(true).seconds(Seconds::Disallowed).year(Year::Disallowed);
        let parser = builder().fixed_time_rule(FixedTimeRule::SingleValue).build();
        let is_field = |word: &str| parser.parse(&format!("* * * * {word}")).is_ok();
        let (fields, zone) = match text.split_whitespace().collect::<Vec<_>>().as_slice() {
            [fields @ .., zone] if fields.len() == 5 && !is_field(zone) => (fields.join(" "), *zone),
            [name, zone] if name.starts_with('@') => ((*name).to_owned(), *zone),
            fields if fields.len() > 5 => {
                return Err("it has more than five fields, but there are none for seconds or years".to_owned());
            }
            fields => (fields.join(" "), "UTC"),
        };
        let mut cron = parser.parse(&fields).map_err(|problem| problem.to_string())?;
        // Only an expression that matches all 24 hours keeps its interval when the clocks change.
        if !(0..24).all(|hour| cron.pattern.hour_match(hour).unwrap_or(false)) {
            let fixed_times = builder().fixed_time_rule(FixedTimeRule::All).build();
            cron = fixed_times.parse(&fields).map_err(|problem| problem.to_string())?;
        }
        let zone = TimeZone::get(zone).map_err(|problem| problem.to_string())?;
        cron.find_next_occurrence(&Timestamp::now().to_zoned_datetime(zone.clone()), false)
            .map_err(|problem| problem.to_string())?;
        Ok(Self { cron, zone })
    }

    pub fn times_after(&self, time: Timestamp) -> impl Iterator<Item = Timestamp> {
        self.cron
            .iter_after(time.to_zoned_datetime(self.zone.clone()))
            .map(|next| next.timestamp())
            .filter(move |next| *next > time)
    }
}

/// Returns the transaction id that the broker gives to a run.
pub(crate) fn run_id(name: &str, time: Timestamp) -> String {
    format!("cron:{name}:{time}")
}

/// Returns the time in a result of [`run_id`].
pub(crate) fn time_of_run(transaction_id: &str) -> Option<Timestamp> {
    let rest = transaction_id.strip_prefix("cron:")?;
    let (name, time) = rest.split_at_checked(rest.len().checked_sub(":2026-03-29T01:00:00Z".len())?)?;
    time.strip_prefix(':')?.parse().ok().filter(|time| run_id(name, *time) == transaction_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(schedule: &str, after: &str) -> Vec<String> {
        let schedule = Schedule::parse(schedule).unwrap();
        schedule.times_after(after.parse().unwrap()).take(2).map(|time| time.to_string()).collect()
    }

    /// In March, 02:00 to 03:00 does not exist. In October, it exists twice.
    #[test]
    fn the_times_of_runs_are_those_of_the_vectors() {
        let vectors: Vec<serde_json::Value> =
            serde_json::from_str(include_str!("../../vectors/scheduled_for.json")).unwrap();
        for vector in vectors {
            let time = time_of_run(vector["transaction_id"].as_str().unwrap()).map(|time| time.to_string());
            assert_eq!(time.as_deref(), vector["scheduled_for"].as_str(), "{vector}");
        }
    }

    #[test]
    fn jobs_run_once_when_the_clock_changes() {
        let (once, twice) = ("30 2 * * * Europe/Berlin", "30 2,14 * * * Europe/Berlin");
        assert_eq!(times(once, "2026-03-28T12:00:00Z"), ["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]);
        assert_eq!(times(once, "2026-10-24T12:00:00Z"), ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
        assert_eq!(times(twice, "2026-03-28T20:00:00Z"), ["2026-03-29T01:00:00Z", "2026-03-29T12:30:00Z"]);
        assert_eq!(times(twice, "2026-10-24T20:00:00Z"), ["2026-10-25T00:30:00Z", "2026-10-25T13:30:00Z"]);
    }

    #[test]
    fn equal_expressions_have_equal_times_when_the_clock_changes() {
        for (one, other) in [("30 2,14", "30 2-23/12"), ("30 *", "30 0/1")] {
            let [one, other] = [one, other].map(|fields| format!("{fields} * * * Europe/Berlin"));
            for after in ["2026-03-29T00:00:00Z", "2026-10-25T00:00:00Z"] {
                assert_eq!(times(&one, after), times(&other, after), "{other} after {after}");
            }
        }
    }

    #[test]
    fn a_step_can_begin_at_a_number() {
        assert_eq!(times("5/15 * * * *", "2026-01-01T00:00:00Z"), ["2026-01-01T00:05:00Z", "2026-01-01T00:20:00Z"]);
        assert_eq!(times("0 0/6 * * *", "2026-01-01T00:00:00Z")[0], "2026-01-01T06:00:00Z");
    }

    #[test]
    fn a_sixth_field_is_not_taken_for_a_time_zone() {
        assert!(Schedule::parse("0 59 6 ? * MON-FRI").err().unwrap().contains("more than five fields"));
    }

    #[test]
    fn a_name_can_have_a_time_zone() {
        assert_eq!(times("@daily Asia/Tokyo", "2026-01-01T00:00:00Z")[0], "2026-01-01T15:00:00Z");
    }
}
