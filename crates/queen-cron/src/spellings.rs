//! Spellings of other schedulers that the parser does not know, and expressions that mislead.

const MONTHS: &str = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC";
const WEEKDAYS: &str = "SUN MON TUE WED THU FRI SAT";

/// For each field: its first value, the number of its values, and their names.
const FIELDS: [(usize, usize, &str); 5] = [(0, 60, ""), (0, 24, ""), (1, 31, ""), (1, 12, MONTHS), (0, 7, WEEKDAYS)];

/// Writes each range that passes the end of its field, such as `22-2` or `FRI-MON`, as a list.
pub fn without_wrapping_ranges(fields: &str) -> String {
    let unwrapped = fields.split_whitespace().zip(FIELDS).map(|(field, kind)| {
        field
            .split(',')
            .map(|item| as_list(item, kind).unwrap_or_else(|| item.to_owned()))
            .collect::<Vec<_>>()
            .join(",")
    });
    unwrapped.collect::<Vec<_>>().join(" ")
}

fn as_list(item: &str, (first, count, names): (usize, usize, &str)) -> Option<String> {
    let (range, step) = item.split_once('/').unwrap_or((item, "1"));
    let index = |text: &str| {
        let named = names.split_whitespace().position(|name| name.eq_ignore_ascii_case(text));
        named.or_else(|| text.parse::<usize>().ok()?.checked_sub(first).filter(|&index| index < count))
    };
    let (from, to) = range.split_once('-')?;
    let (from, to, step) = (index(from)?, index(to)?, step.parse().ok().filter(|&step| step > 0)?);
    let values = (from..=to + count).step_by(step).map(|index| (first + index % count).to_string());
    (to < from).then(|| values.collect::<Vec<_>>().join(","))
}

/// Returns the zone for a name such as `UTC+2`. The database of zones writes that with the opposite sign.
pub fn fixed_zone(name: &str) -> Option<String> {
    let offset = name.strip_prefix("UTC").filter(|rest| rest.starts_with(['+', '-']))?;
    let hours: i8 = offset.strip_suffix(":00").unwrap_or(offset).parse().ok()?;
    (-12..=14).contains(&hours).then(|| format!("Etc/GMT{:+}", -hours))
}

/// Returns why a zone may not be the one that its user has in mind.
pub fn zone_warning(zone_name: &str) -> Option<&'static str> {
    if ["EST", "MST"].iter().any(|name| name.eq_ignore_ascii_case(zone_name)) {
        return Some("has a zone without summer time; a name such as America/New_York follows the clocks");
    }
    if zone_name.starts_with("Etc/GMT+") || zone_name.starts_with("Etc/GMT-") {
        return Some("has a zone without summer time; UTC+2 and Etc/GMT-2 both mean two hours ahead of UTC");
    }
    None
}

/// Returns why an expression would run at other times than it seems to name.
pub fn misleading(fields: &str) -> Option<&'static str> {
    let [minute, hour, day, _, weekday] = fields.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let has_step_above = |field: &str, most: usize| {
        field.split(',').filter_map(|item| item.split_once('/')?.1.parse::<usize>().ok()).any(|step| step > most)
    };
    if has_step_above(minute, 60) || has_step_above(hour, 24) {
        return Some(
            "a step is longer than its field, but steps begin again with each hour or day; list the times instead",
        );
    }
    let is_free = |field| ["*", "?"].contains(&field);
    (!is_free(day) && !is_free(weekday) && (day.starts_with("*/") || weekday.starts_with("*/"))).then_some(
        "it would run if either the day or the weekday matches, whereas classic cron needs both; for either, write the \
         step as 1-31/2, and for the first Sunday of a month * * SUN#1",
    )
}
