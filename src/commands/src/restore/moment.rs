//! Parses the time that selects a backup, in the forms in which people type one.

use chrono::{DateTime, Days, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone};

const UNITS: [(&[&str], i64); 5] = [
    (&["s", "sec", "secs", "second", "seconds"], 1),
    (&["m", "min", "mins", "minute", "minutes"], 60),
    (&["h", "hr", "hrs", "hour", "hours"], 3600),
    (&["d", "day", "days"], 86_400),
    (&["w", "week", "weeks"], 7 * 86_400),
];

/// Parses `typed` as a time. A time without a zone is in the zone of `now`. The result may be in the future.
pub(super) fn parse_moment<Z: TimeZone>(typed: &str, now: &DateTime<Z>) -> Option<DateTime<Z>> {
    let typed = typed.trim().to_ascii_lowercase();
    if let Some(age) = parse_age(&typed) {
        return now.clone().checked_sub_signed(age);
    }
    match split_zone(&typed) {
        Some((clock, zone)) => Some(parse_clock(clock, &now.with_timezone(&zone))?.with_timezone(&now.timezone())),
        None => parse_clock(&typed, now),
    }
}

/// Parses `now`, `yesterday`, `36h`, `1d12h` or `2 days ago`. `humantime` would take `1 month` for 30.44 days, and
/// choose a backup from the wrong day.
fn parse_age(typed: &str) -> Option<TimeDelta> {
    let mut rest = match typed {
        "now" => "0s",
        "yesterday" => "1d",
        _ => typed.strip_suffix("ago").unwrap_or(typed),
    };
    let mut age = TimeDelta::zero();
    loop {
        let (number, behind) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let behind = behind.trim_start();
        let (unit, behind) = behind.split_at(behind.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(behind.len()));
        let (_, seconds) = UNITS.iter().find(|(names, _)| names.contains(&unit))?;
        let millis = number.parse::<f64>().ok()? * *seconds as f64 * 1000.0;
        age = age.checked_add(&TimeDelta::try_milliseconds(millis as i64)?)?;
        rest = behind.trim_start();
        if rest.is_empty() {
            return Some(age);
        }
    }
}

/// Splits off a trailing `z`, `utc`, `+02:00`, `-0500` or `+02`.
fn split_zone(typed: &str) -> Option<(&str, FixedOffset)> {
    if let Some(clock) = ["z", "utc", "gmt"].iter().find_map(|zone| typed.strip_suffix(zone)) {
        return Some((clock.trim_end(), FixedOffset::east_opt(0)?));
    }
    // The hyphens of a date come before the colon of its time.
    let (clock, offset) = typed.split_at(typed.rfind(['+', '-'])?);
    let minutes = if offset.len() == "+02".len() { "00" } else { "" };
    Some((clock.contains(':').then_some(clock.trim_end())?, format!("{offset}{minutes}").parse().ok()?))
}

/// Parses a day with a time of day, or one of the two.
fn parse_clock<Z: TimeZone>(typed: &str, now: &DateTime<Z>) -> Option<DateTime<Z>> {
    let today = now.date_naive();
    let yesterday = today.checked_sub_days(Days::new(1))?;
    let time_of =
        |text: &str| ["%H:%M:%S%.f", "%H:%M"].iter().find_map(|form| NaiveTime::parse_from_str(text.trim(), form).ok());
    // A short year would be read as one of the first century.
    let date_of = |text: &str| NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().filter(|_| text.find('-') == Some(4));
    let local = if let Some(time) = time_of(typed) {
        // The last time that the clock showed it: at night, 23:00 is yesterday's.
        (if time <= now.time() { today } else { yesterday }).and_time(time)
    } else if let Some(time) = typed.strip_prefix("today") {
        today.and_time(time_of(time)?)
    } else if let Some(time) = typed.strip_prefix("yesterday") {
        yesterday.and_time(time_of(time)?)
    } else if let Some((date, time)) = typed.split_once([' ', 't']) {
        date_of(date)?.and_time(time_of(time)?)
    } else {
        date_of(typed)?.and_time(NaiveTime::MIN)
    };
    in_zone(local, &now.timezone())
}

/// Around a change of daylight saving time, a local time may occur twice or never. Both resolve to the earlier
/// candidate, so that a chosen backup is never later than the user meant.
fn in_zone<Z: TimeZone>(local: NaiveDateTime, zone: &Z) -> Option<DateTime<Z>> {
    let earlier = |local: NaiveDateTime| {
        let candidates = zone.from_local_datetime(&local);
        candidates.clone().earliest().min(candidates.latest())
    };
    earlier(local).or_else(|| earlier(local.checked_sub_signed(TimeDelta::hours(1))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(typed: &str) -> Option<String> {
        let now = DateTime::parse_from_rfc3339("2026-03-01T03:10:00+01:00").expect("a time");
        parse_moment(typed, &now).map(|time| time.format("%F %T%.f").to_string())
    }

    #[test]
    fn times_are_read_as_people_type_them() {
        for (typed, meant) in [
            ("now", "2026-03-01 03:10:00"),
            ("Yesterday", "2026-02-28 03:10:00"),
            ("36h", "2026-02-27 15:10:00"),
            ("1.5d", "2026-02-27 15:10:00"),
            ("1d 12h ago", "2026-02-27 15:10:00"),
            ("90 minutes ago", "2026-03-01 01:40:00"),
            ("2 weeks", "2026-02-15 03:10:00"),
            ("yesterday 14:00", "2026-02-28 14:00:00"),
            ("today 1:30", "2026-03-01 01:30:00"),
            ("02:00", "2026-03-01 02:00:00"),
            ("23:00", "2026-02-28 23:00:00"),
            ("02:30 UTC", "2026-02-28 03:30:00"),
            ("2026-02-03", "2026-02-03 00:00:00"),
            ("2026-02-03 UTC", "2026-02-03 01:00:00"),
            ("2026-02-03 14:05", "2026-02-03 14:05:00"),
            ("2026-02-03T14:05:06.789Z", "2026-02-03 15:05:06.789"),
            ("2026-02-03 14:05:06 -0500", "2026-02-03 20:05:06"),
            ("2026-02-03T14:05+05:30", "2026-02-03 09:35:00"),
            ("2026-02-03 14:05:06+02", "2026-02-03 13:05:06"),
        ] {
            assert_eq!(parsed(typed).as_deref(), Some(meant), "{typed}");
        }
    }

    #[test]
    fn names_of_backups_and_ambiguous_text_are_not_times() {
        let names = ["latest", "20260203T140506.789Z", "20260203T140506.789Z-n1", "20260203T140506Z"];
        let ambiguous = ["", "ago", "36", "h", "today", "1 month", "26-02-03", "03/02/2026", "14:00 CET", "1\u{e9}h"];
        let impossible = ["2026-02-30", "25:00", "14:00+99", "99999999999999999999999d"];
        for typed in [&names[..], &ambiguous, &impossible].concat() {
            assert_eq!(parsed(typed), None, "{typed}");
        }
    }
}
