//! Finds the date, the time of day and the zone in a text, in whatever order they come.

use super::date::{Date, DateOrder, Part, full_year};
use super::{Clock, Day, Problem, Time, Zone};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// PostgreSQL's limit.
const MAX_OFFSET_HOURS: u32 = 15;

/// Returns the number of the month that a word in lower case names or abbreviates.
pub(super) fn month(word: &str) -> Option<u32> {
    (1..).zip(MONTHS).find(|(_, name)| word.len() >= 3 && name.starts_with(word)).map(|(month, _)| month)
}

/// With an `order`, this also reads dates whose text does not say which number is which.
pub(super) fn time(text: &str, order: Option<DateOrder>) -> Result<Time, Problem> {
    let mut scanner = Scanner { rest: text, order, ..Scanner::default() };
    while let Some(next) = scanner.rest.chars().next() {
        match next {
            '0'..='9' => scanner.number()?,
            '+' | '-' => scanner.offset()?,
            // JavaScript and Java repeat the zone in brackets.
            '(' | '[' if scanner.zone != Zone::Missing && scanner.rest.ends_with([')', ']']) => break,
            ',' | '.' | '"' | '\'' | '(' | ')' | '[' | ']' | '_' => scanner.rest = &scanner.rest[1..],
            _ if next.is_whitespace() => scanner.rest = scanner.rest.trim_start(),
            _ if next.is_ascii_alphabetic() => scanner.word()?,
            _ => return Err(Problem::Unreadable),
        }
    }
    scanner.finish()
}

#[derive(Default)]
struct Scanner<'a> {
    rest: &'a str,
    order: Option<DateOrder>,
    parts: Vec<Part>,
    /// Whether a dot separates parts of the date.
    has_dots: bool,
    named_day: Option<String>,
    clock: Option<Clock>,
    /// The hours that `am` or `pm` add.
    half_of_day: Option<u32>,
    zone: Zone,
}

impl<'a> Scanner<'a> {
    fn take(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.find(|c| !belongs(c)).unwrap_or(self.rest.len()));
        taken
    }

    fn digits(&mut self) -> &'a str {
        self.take(|c| c.is_ascii_digit())
    }

    /// Takes the digits after one of the separators, if both follow.
    fn digits_after(&mut self, separators: &[char]) -> Option<&'a str> {
        self.rest = self.rest.strip_prefix(separators).filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))?;
        Some(self.digits())
    }

    fn has_day(&self) -> bool {
        self.parts.len() >= 3 || self.named_day.is_some()
    }

    fn number(&mut self) -> Result<(), Problem> {
        let digits = self.digits();
        if self.has_day() || (self.rest.starts_with(':') && digits.len() != 4) {
            return self.clock(digits);
        }
        match (digits.len(), self.parts.as_slice()) {
            (8 | 14, []) => {
                let (year, month, day) = (value(&digits[..4])?, value(&digits[4..6])?, value(&digits[6..8])?);
                self.parts = vec![Part::Year(year), Part::Short(month), Part::Short(day)];
                if digits.len() == 14 {
                    self.clock(&digits[8..])?;
                }
            }
            (6, []) if self.order.is_some() => {
                let (year, month, day) = (value(&digits[..2])?, value(&digits[2..4])?, value(&digits[4..])?);
                self.parts = vec![Part::Year(full_year(year)), Part::Short(month), Part::Short(day)];
            }
            // The logs of web servers have `25/Dec/2026:14:00:00`.
            (4, [_, _]) => {
                self.date_part(Part::Year(value(digits)?));
                self.rest = self.rest.strip_prefix(':').unwrap_or(self.rest);
            }
            (3, [Part::Year(year)]) => {
                self.named_day = Some(format!("{year:04}.{digits}"));
                self.parts.clear();
            }
            (1 | 2, _) => self.date_part(Part::Short(value(digits)?)),
            _ => self.date_part(Part::Year(value(digits)?)),
        }
        Ok(())
    }

    /// Inside a date, `-` separates its parts. After it, `-` begins an offset.
    fn date_part(&mut self, part: Part) {
        self.parts.push(part);
        if !self.has_day() {
            self.has_dots |= self.rest.starts_with('.');
            self.rest = self.rest.strip_prefix(['-', '/']).unwrap_or(self.rest);
        }
    }

    /// Reads `14:00:30.5`, `140030.5`, `1400` or `2` (before `pm`), whose first digits are taken already.
    fn clock(&mut self, digits: &'a str) -> Result<(), Problem> {
        if self.clock.is_some() {
            return Err(if self.zone == Zone::Missing { Problem::OffsetWithoutSign } else { Problem::Unreadable });
        }
        let fields = self.sexagesimal(digits)?;
        let fraction = if fields.len() == 3 { self.digits_after(&['.', ',']) } else { None };
        let nanosecond = value(&format!("{:0<9.9}", fraction.unwrap_or_default()))?;
        let field = |n: usize| fields.get(n).copied().unwrap_or(0);
        self.clock = Some(Clock { hour: field(0), minute: field(1), second: field(2), nanosecond });
        // `14.30` is a time of day in some countries, and its 30 must not pass for an offset.
        self.digits_after(&['.']).map_or(Ok(()), |_| Err(Problem::Unreadable))
    }

    /// Reads hours, and perhaps minutes and seconds, with colons or without.
    fn sexagesimal(&mut self, digits: &'a str) -> Result<Vec<u32>, Problem> {
        let fields = match digits.len() {
            1 | 2 => [Some(digits), self.digits_after(&[':']), self.digits_after(&[':'])],
            length @ (3 | 4) => [Some(&digits[..length - 2]), Some(&digits[length - 2..]), None],
            6 => [Some(&digits[..2]), Some(&digits[2..4]), Some(&digits[4..])],
            _ => return Err(Problem::Unreadable),
        };
        fields.into_iter().flatten().map(value).collect()
    }

    fn offset(&mut self) -> Result<(), Problem> {
        let sign = if self.rest.starts_with('-') { -1 } else { 1 };
        self.rest = self.rest[1..].trim_start();
        let digits = self.digits();
        let fields = self.sexagesimal(digits)?;
        let [hours, minutes, seconds] = [0, 1, 2].map(|n| fields.get(n).copied().unwrap_or(0));
        if hours > MAX_OFFSET_HOURS || minutes > 59 || seconds > 59 {
            return Err(Problem::OutOfRange("offset"));
        }
        // An offset may follow `UTC`, but no other zone.
        if !matches!(self.zone, Zone::Missing | Zone::Offset(0)) {
            return Err(Problem::Unreadable);
        }
        self.zone = Zone::Offset(sign * ((hours * 60 + minutes) * 60 + seconds).cast_signed());
        Ok(())
    }

    fn word(&mut self) -> Result<(), Problem> {
        let start = self.rest;
        let word = self.take(|c| c.is_ascii_alphabetic()).to_ascii_lowercase();
        let abbreviates = |name: &&str| word.len() >= 3 && name.starts_with(&word);
        if let Some(month) = month(&word) {
            self.date_part(Part::MonthName(month));
            return Ok(());
        }
        match word.as_str() {
            _ if WEEKDAYS.iter().any(abbreviates) => {}
            "t" | "at" | "on" | "ad" | "st" | "nd" | "rd" | "th" | "weds" => {}
            "am" => self.half_of_day = Some(0),
            "pm" => self.half_of_day = Some(12),
            "today" | "yesterday" | "tomorrow" if self.named_day.is_none() => self.named_day = Some(word),
            "j" if self.named_day.is_none() => {
                self.named_day = Some(format!("J{}", value(self.digits())?));
                // The fraction of a Julian day must not pass for an hour.
                return self.digits_after(&['.']).map_or(Ok(()), |_| Err(Problem::Unreadable));
            }
            "z" | "zulu" | "ut" | "utc" | "gmt" | "allballs" if self.zone == Zone::Missing => {
                self.zone = Zone::Offset(0);
                // `UTC0` is its name in POSIX.
                self.rest = self.rest.strip_prefix('0').filter(|rest| rest.is_empty()).unwrap_or(self.rest);
            }
            "dst" if matches!(self.zone, Zone::Named(_)) => {
                if let Zone::Named(name) = &mut self.zone {
                    name.push_str(" DST");
                }
            }
            // Go prints the zone's name after its offset.
            _ if matches!(self.zone, Zone::Offset(_)) && self.rest.is_empty() && word.len() > 2 => {}
            _ if self.zone == Zone::Missing && (word.len() > 1 || self.continues_zone()) => {
                let continues = self.continues_zone();
                self.take(|c| c.is_ascii_alphanumeric() || (continues && "/_+-".contains(c)));
                self.zone = Zone::Named(start[..start.len() - self.rest.len()].to_owned());
            }
            _ => return Err(Problem::Unreadable),
        }
        Ok(())
    }

    /// Returns whether the rest belongs to the zone whose first word is taken: `Etc/GMT+2`, `W-SU`, or `CET-1CEST` of
    /// POSIX. In `CET+1`, the sign could mean east or west.
    fn continues_zone(&self) -> bool {
        let after_offset = self.rest.strip_prefix(['+', '-']).map(|rest| rest.trim_start_matches(char::is_numeric));
        self.rest.starts_with('/') || after_offset.is_some_and(|rest| rest.starts_with(char::is_alphabetic))
    }

    fn finish(self) -> Result<Time, Problem> {
        let day = match self.named_day {
            Some(name) if self.parts.is_empty() => Day::Named(name),
            Some(_) => return Err(Problem::Unreadable),
            None => Day::Date(Date::of_parts(&self.parts).or_else(|problem| {
                self.order.and_then(|order| Date::in_order(&self.parts, order, self.has_dots)).ok_or(problem)
            })?),
        };
        let mut clock = self.clock.unwrap_or_default();
        match self.half_of_day {
            Some(_) if self.clock.is_none() || clock.hour > 12 => return Err(Problem::OutOfRange("hour")),
            Some(hours) => clock.hour = clock.hour % 12 + hours,
            None => {}
        }
        // Second 60 is a leap second.
        let is_end_of_day = clock == Clock { hour: 24, ..Clock::default() };
        if (clock.hour > 23 && !is_end_of_day) || clock.minute > 59 || clock.second > 60 {
            return Err(Problem::OutOfRange("time of day"));
        }
        Ok(Time::At(day, clock, self.zone))
    }
}

fn value(digits: &str) -> Result<u32, Problem> {
    digits.parse().map_err(|_| Problem::Unreadable)
}
