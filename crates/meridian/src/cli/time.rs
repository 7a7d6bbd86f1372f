//! Parses the times of the command line: a `DURATION` is a length, and a `TIME` is a point.

use jiff::SignedDuration;
use kms_audit::Day;
use kms_node::config::parse_duration;
use kms_types::Timestamp;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A unit of durations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unit {
    name: &'static str,
    millis: u128,
}

pub(super) const MILLISECONDS: Unit = Unit { name: "milliseconds", millis: 1 };
pub(super) const SECONDS: Unit = Unit { name: "seconds", millis: 1_000 };
pub(super) const DAYS: Unit = Unit { name: "days", millis: 86_400_000 };

/// Parses a duration, which may be zero.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| "must be a duration such as 500ms, 2s, 5m, 1h30m or 7d".to_owned())
}

/// Parses a duration that is not zero.
pub(super) fn positive(text: &str) -> Result<Duration, String> {
    at_least(Duration::from_millis(1), text)
}

/// Parses a duration that has a lower bound.
pub(super) fn at_least(least: Duration, text: &str) -> Result<Duration, String> {
    let duration = duration(text)?;
    if duration < least {
        return Err(format!("must be {} or more", written(least)));
    }
    Ok(duration)
}

/// Returns a parser of the durations in a range.
pub(super) fn within(allowed: RangeInclusive<Duration>) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let duration = duration(text)?;
        if !allowed.contains(&duration) {
            return Err(format!("must be {} to {}", written(*allowed.start()), written(*allowed.end())));
        }
        Ok(duration)
    }
}

/// Returns a parser for an option that counts in `unit`. It takes a bare number, or a duration that is a whole number
/// of that unit. It never rounds, because a shorter retention would delete more.
pub(super) fn whole<T>(unit: Unit, allowed: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone
where
    T: Copy + PartialOrd + TryFrom<u128> + std::fmt::Display,
{
    move |text| {
        let count = text.parse().or_else(|_not_a_number| count_of(unit, text))?;
        match T::try_from(count) {
            Ok(count) if allowed.contains(&count) => Ok(count),
            Ok(_) | Err(_) => Err(format!("must be {} to {} {}", allowed.start(), allowed.end(), unit.name)),
        }
    }
}

fn count_of(unit: Unit, text: &str) -> Result<u128, String> {
    let millis = duration(text)?.as_millis();
    if !millis.is_multiple_of(unit.millis) {
        return Err(format!("must be a whole number of {}", unit.name));
    }
    Ok(millis / unit.millis)
}

/// Formats a bound of an option, such as `100ms` or `24h`.
fn written(duration: Duration) -> String {
    format!("{:#}", SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX))
}

/// A point in time, as the operator has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Point {
    /// This long before now.
    Ago(Duration),
    /// A whole day in UTC.
    Day(Day),
    /// An instant.
    At(Timestamp),
}

impl Point {
    /// Parses a duration, a day, or a timestamp of RFC 3339.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some(duration) = parse_duration(text) {
            return Ok(Self::Ago(duration));
        }
        if let Some(day) = Day::parse(text) {
            return Ok(Self::Day(day));
        }

        let forms = "a duration such as 2h, a day such as 2026-11-28, or a timestamp such as 2026-11-28T17:00:00Z";
        let instant = text.parse().map_err(|_form| format!("must be {forms}"))?;
        Ok(Self::At(timestamp(instant)))
    }

    /// Returns the first instant of a period that begins at this point.
    pub(super) fn start(self, now: Timestamp) -> Timestamp {
        match self {
            Self::Ago(duration) => {
                let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
                Timestamp::from_millis(now.millis().saturating_sub(millis))
            }
            // `Day::start` has no instant for the last day of the year 9999.
            Self::Day(day) if day > Day::of(day.start()) => timestamp(jiff::Timestamp::MAX),
            Self::Day(day) => day.start(),
            Self::At(instant) => instant,
        }
    }

    /// Returns the first instant after a period that ends at this point. The period includes a named day.
    pub(super) fn end(self, now: Timestamp) -> Timestamp {
        match self {
            Self::Day(_) => self.start(now).plus(Duration::from_secs(24 * 3_600)),
            Self::Ago(_) | Self::At(_) => self.start(now),
        }
    }

    /// Returns the day that contains this point.
    pub(super) fn day(self, now: Timestamp) -> Day {
        match self {
            Self::Day(day) => day,
            Self::Ago(_) | Self::At(_) => Day::of(self.start(now)),
        }
    }
}

/// Reads this machine's clock.
pub(super) fn now() -> Timestamp {
    timestamp(jiff::Timestamp::now())
}

/// Converts an instant. One before 1970 becomes the first that a record can have.
fn timestamp(instant: jiff::Timestamp) -> Timestamp {
    Timestamp::from_millis(u64::try_from(instant.as_millisecond()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        timestamp(text.parse().unwrap())
    }

    #[test]
    fn a_duration_has_a_unit_and_a_fixed_length() {
        for (text, millis) in
            [("0s", 0), ("500ms", 500), ("2s", 2_000), ("5m", 300_000), ("2h", 7_200_000), ("7d", 604_800_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "2h ago", " 1s", "1S", "1M", "1y", "1us", "٣s", "213503982335d"] {
            assert!(duration(text).unwrap_err().contains("such as 500ms"), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_the_bounds() {
        let parse = within(Duration::from_millis(100)..=Duration::from_secs(60));
        assert_eq!(parse("100ms"), Ok(Duration::from_millis(100)));
        assert_eq!(parse("1m"), Ok(Duration::from_secs(60)));
        for text in ["99ms", "60001ms"] {
            assert_eq!(parse(text).unwrap_err(), "must be 100ms to 1m");
        }
        assert_eq!(positive("0d").unwrap_err(), "must be 1ms or more");
    }

    #[test]
    fn a_bare_number_keeps_its_unit_and_nothing_is_rounded() {
        let days = whole(DAYS, 0..=u16::MAX);
        for (text, count) in [("0", 0), ("0s", 0), ("90", 90), ("+90", 90), ("90d", 90), ("48h", 2), ("65535", 65_535)]
        {
            assert_eq!(days(text), Ok(count), "{text}");
        }
        for text in ["1ms", "23h", "36h"] {
            assert_eq!(days(text).unwrap_err(), "must be a whole number of days");
        }
        for text in ["65536", "65536d", "18446744073709551616"] {
            assert_eq!(days(text).unwrap_err(), "must be 0 to 65535 days");
        }
        for text in ["", "-1", "1.5", "0.5d"] {
            days(text).unwrap_err();
        }

        assert_eq!(whole(SECONDS, 0..=u32::MAX)("2h"), Ok(7_200));
        assert_eq!(whole(MILLISECONDS, 1..=2_000_u64)("2s"), Ok(2_000));
    }

    #[test]
    fn a_point_is_a_duration_ago_a_whole_day_or_an_instant() {
        let now = at("2026-11-28T01:00:00Z");
        for (text, start, end, day) in [
            ("2h", "2026-11-27T23:00:00Z", "2026-11-27T23:00:00Z", "2026-11-27"),
            ("99999d", "1970-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1970-01-01"),
            ("2026-11-20", "2026-11-20T00:00:00Z", "2026-11-21T00:00:00Z", "2026-11-20"),
            ("2026-11-20T00:30:00+01:00", "2026-11-19T23:30:00Z", "2026-11-19T23:30:00Z", "2026-11-19"),
        ] {
            let point = Point::parse(text).unwrap();
            assert_eq!((point.start(now), point.end(now)), (at(start), at(end)), "{text}");
            assert_eq!(point.day(now).to_string(), day);
        }

        assert!(Point::parse("9999-12-31").unwrap().end(now) > at("9999-12-30T00:00:00Z"));
        for text in ["", "7", "yesterday", "2026-02-30", "2026-11-28T17:00:00", "17:00:00", "20261128"] {
            assert!(Point::parse(text).unwrap_err().contains("a day such as"), "{text}");
        }
    }
}
