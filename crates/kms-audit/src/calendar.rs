//! Times and days as CloudTrail writes them, in UTC.

use jiff::civil::Date;
use jiff::tz::{Offset, TimeZone};
use kms_types::Timestamp;
use std::fmt;

/// A day in UTC: the unit of a log file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Day(Date);

impl Day {
    /// Returns the day of an instant.
    #[must_use]
    pub fn of(time: Timestamp) -> Self {
        Self(Offset::UTC.to_datetime(instant(time)).date())
    }

    /// Reads `YYYY-MM-DD`; `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let shaped = text.len() == 10
            && text.bytes().enumerate().all(|(i, c)| if matches!(i, 4 | 7) { c == b'-' } else { c.is_ascii_digit() });
        if shaped { text.parse().ok().map(Self) } else { None }
    }

    /// Returns the first instant of the day.
    #[must_use]
    pub fn start(self) -> Timestamp {
        let start = self.0.to_zoned_datetime(TimeZone::UTC).map_or(0, |start| start.timestamp().as_millisecond());
        Timestamp::from_millis(u64::try_from(start).unwrap_or_default())
    }

    /// Returns the last instant of the day.
    pub(crate) fn end(self) -> Timestamp {
        Timestamp::from_millis(self.next().start().millis().saturating_sub(1))
    }

    /// Returns the next day, or this one if it is the last that can be represented.
    #[must_use]
    pub fn next(self) -> Self {
        self.0.tomorrow().map_or(self, Self)
    }

    /// Appends `YYYY-MM-DD`.
    pub(crate) fn push_to(self, out: &mut Vec<u8>) {
        let ([a, b], [c, d]) = (two_digits(self.0.year() / 100), two_digits(self.0.year() % 100));
        let ([e, f], [g, h]) = (two_digits(self.0.month()), two_digits(self.0.day()));
        out.extend_from_slice(&[a, b, c, d, b'-', e, f, b'-', g, h]);
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0.to_string())
    }
}

impl fmt::Debug for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Appends the form of `eventTime`: `2022-08-10T22:38:27Z`.
pub(crate) fn push_event_time(out: &mut Vec<u8>, time: Timestamp) {
    let time = Offset::UTC.to_datetime(instant(time));
    Day(time.date()).push_to(out);
    let [[a, b], [c, d], [e, f]] = [time.hour(), time.minute(), time.second()].map(two_digits);
    out.extend_from_slice(&[b'T', a, b, b':', c, d, b':', e, f, b'Z']);
}

/// Returns a time in the form of `eventTime`.
pub(crate) fn event_time(time: Timestamp) -> String {
    let mut text = Vec::new();
    push_event_time(&mut text, time);
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns the digits of a number below 100. Every record has two dates, and `Display` is slow.
fn two_digits(number: impl TryInto<u8>) -> [u8; 2] {
    let number = number.try_into().unwrap_or_default();
    [b'0' + number / 10, b'0' + number % 10]
}

/// Formats a time as CloudTrail does among parameters and elements: `Aug 10, 2022, 10:38:27 PM`.
pub(crate) fn element_time(time: Timestamp) -> String {
    instant(time).strftime("%b %-d, %Y, %-I:%M:%S %p").to_string()
}

/// Converts a time. One after the year 9999 becomes the last that can be represented.
fn instant(time: Timestamp) -> jiff::Timestamp {
    let instant = i64::try_from(time.millis()).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    instant.unwrap_or(jiff::Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_time(millis: u64) -> String {
        super::event_time(Timestamp::from_millis(millis))
    }

    #[test]
    fn times_have_the_forms_of_cloudtrail() {
        assert_eq!(event_time(1_660_171_107_999), "2022-08-10T22:38:27Z");
        assert_eq!(element_time(Timestamp::from_millis(1_660_171_107_999)), "Aug 10, 2022, 10:38:27 PM");
        assert_eq!(element_time(Timestamp::from_millis(0)), "Jan 1, 1970, 12:00:00 AM");
        assert_eq!(element_time(Timestamp::from_millis(43_200_000)), "Jan 1, 1970, 12:00:00 PM");
        assert_eq!(event_time(u64::MAX), "9999-12-30T22:00:00Z");
    }

    #[test]
    fn event_times_are_those_of_the_library() {
        for millis in (0..250_000_000_000_000).step_by(9_876_543_211) {
            assert_eq!(event_time(millis), format!("{:.0}", instant(Timestamp::from_millis(millis))));
        }
    }

    #[test]
    fn days_can_be_parsed_again_and_are_ordered() {
        let day = Day::of(Timestamp::from_millis(1_660_175_999_999));
        assert_eq!(day.to_string(), "2022-08-10");
        assert_eq!(Day::parse("2022-08-10"), Some(day));
        assert!(day < Day::of(Timestamp::from_millis(1_660_176_000_000)));
        for bad in ["", "2022-8-10", "2022-02-30", "2022-08-10 ", "+022-08-10", "2022/08/10"] {
            assert_eq!(Day::parse(bad), None, "{bad}");
        }
    }
}
