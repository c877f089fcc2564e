//! Decides which parts of a date are its year, month and day.

use super::Problem;
use std::fmt;

/// A valid day of the Gregorian calendar.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Date {
    year: u32,
    month: u32,
    day: u32,
}

/// One of the three parts of a date, in the order of the text.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    /// One or two digits.
    Short(u32),
    /// Three digits or more.
    Year(u32),
    MonthName(u32),
}

/// The order of a date's parts in PostgreSQL's setting `DateStyle`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DateOrder {
    /// `MDY`, PostgreSQL's default.
    MonthFirst,
    /// `DMY`
    DayFirst,
    /// `YMD`
    YearFirst,
}

impl DateOrder {
    /// Takes the setting as PostgreSQL shows it, such as `ISO, DMY`.
    pub fn of_date_style(setting: &str) -> DateOrder {
        match setting.rsplit(' ').next() {
            Some("DMY") => DateOrder::DayFirst,
            Some("YMD") => DateOrder::YearFirst,
            _ => DateOrder::MonthFirst,
        }
    }
}

/// The last year that PostgreSQL can store.
const MAX_YEAR: u32 = 294_276;

impl Date {
    pub(super) const UNIX_EPOCH: Date = Date { year: 1970, month: 1, day: 1 };

    pub(super) fn of_parts(parts: &[Part]) -> Result<Date, Problem> {
        use Part::{MonthName, Short, Year};
        match *parts {
            [Year(year), Short(month) | MonthName(month), Short(day)]
            | [Year(year), Short(day), MonthName(month)]
            | [MonthName(month), Short(day), Year(year)]
            | [Short(day), MonthName(month), Year(year)] => Date::new(year, month, day),
            [MonthName(month), Short(day), Short(year)] | [Short(day), MonthName(month), Short(year)] => {
                Date::new(full_year(year), month, day)
            }
            [Short(a), Short(b), Year(year)] => only_reading(&[(year, a, b), (year, b, a)]),
            [Short(a), Short(b), Short(c)] if a > 12 => only_reading(&[(full_year(c), b, a), (full_year(a), b, c)]),
            [Short(a), Short(b), Short(c)] => only_reading(&[(full_year(c), a, b), (full_year(c), b, a)]),
            _ => Err(Problem::Unreadable),
        }
    }

    /// Reads three numbers in this order. Those who write dots never put the month first, so that gives `None`.
    pub(super) fn in_order(parts: &[Part], order: DateOrder, has_dots: bool) -> Option<Date> {
        let [Part::Short(a), Part::Short(b), last] = *parts else { return None };
        let year = match last {
            Part::Short(day) if order == DateOrder::YearFirst => return Date::new(full_year(a), b, day).ok(),
            Part::Short(year) => full_year(year),
            Part::Year(year) => year,
            Part::MonthName(_) => return None,
        };
        match order {
            DateOrder::DayFirst => Date::new(year, b, a).ok(),
            // Where PostgreSQL prints the year last under `YMD`, it begins with the month.
            DateOrder::MonthFirst | DateOrder::YearFirst => Date::new(year, a, b).ok().filter(|_| !has_dots),
        }
    }

    fn new(year: u32, month: u32, day: u32) -> Result<Date, Problem> {
        let is_leap_year = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let days = match month {
            2 => 28 + u32::from(is_leap_year),
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => return Err(Problem::OutOfRange("month")),
        };
        match ((1..=MAX_YEAR).contains(&year), (1..=days).contains(&day)) {
            (false, _) => Err(Problem::OutOfRange("year")),
            (_, false) => Err(Problem::OutOfRange("day")),
            _ => Ok(Date { year, month, day }),
        }
    }

    pub(super) fn days_since_1970(self) -> i64 {
        /// From 1 March of the year 0.
        const DAYS_BEFORE_1970: i64 = 719_468;
        // In a year that begins in March, the leap day is the last one.
        let (year, month) = (i64::from(self.year) - i64::from(self.month <= 2), i64::from((self.month + 9) % 12));
        let day_of_year = (153 * month + 2) / 5 + i64::from(self.day) - 1;
        year * 365 + year / 4 - year / 100 + year / 400 + day_of_year - DAYS_BEFORE_1970
    }
}

/// Takes two readings as year, month and day, and returns the date if they leave only one.
fn only_reading(readings: &[(u32, u32, u32); 2]) -> Result<Date, Problem> {
    match readings.map(|(year, month, day)| Date::new(year, month, day)) {
        [Ok(one), Ok(other)] if one != other => Err(Problem::Ambiguous(one, other)),
        [Ok(date), _] | [_, Ok(date)] => Ok(date),
        _ => Err(Problem::OutOfRange("date")),
    }
}

/// Completes a year of two digits, as PostgreSQL does.
pub(super) fn full_year(year: u32) -> u32 {
    year + if year < 70 { 2000 } else { 1900 }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}
