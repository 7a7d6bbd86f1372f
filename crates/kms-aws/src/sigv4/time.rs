//! Times in the form of SigV4: `YYYYMMDDTHHMMSSZ`, always UTC.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use kms_types::Timestamp;
use std::fmt;

/// A time in ISO 8601 basic form, in seconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct AmzDate {
    text: [u8; 16],
    at: Timestamp,
}

const SECONDS_PER_DAY: u64 = 86_400;

impl AmzDate {
    /// Parses `YYYYMMDDTHHMMSSZ` for the years 1970 to 9999.
    pub(crate) fn parse(value: &str) -> Option<Self> {
        let text: [u8; 16] = value.as_bytes().try_into().ok()?;
        if text[8] != b'T' || text[15] != b'Z' {
            return None;
        }
        let part = |from: usize| number(text.get(from..from + 2)?);
        let year = part(0)?.checked_mul(100)?.checked_add(part(2)?)?;
        let small = |from: usize| i8::try_from(part(from)?).ok();
        let time = DateTime::new(year, small(4)?, small(6)?, small(9)?, small(11)?, small(13)?, 0).ok()?;
        Some(Self { text, at: Timestamp::from_millis(seconds(time)?.checked_mul(1000)?) })
    }

    /// Parses the preferred date form of HTTP, `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110 §5.6.7).
    pub(crate) fn parse_http(value: &str) -> Option<Self> {
        // The weekday says nothing that the date does not.
        let (_, rest) = value.split_once(", ")?;
        let time = DateTime::strptime("%d %b %Y %H:%M:%S GMT", rest).ok().filter(|_| rest.len() == 24)?;
        Some(Self::at(Timestamp::from_millis(seconds(time)?.checked_mul(1000)?)))
    }

    /// Converts a timestamp, rounded down to the second. The text of one beyond the year 9999 is that of its last second.
    pub(crate) fn at(at: Timestamp) -> Self {
        let text = instant(at).strftime("%Y%m%dT%H%M%SZ").to_string();
        let text = text.as_bytes().try_into().unwrap_or(*b"00000000T000000Z");
        Self { text, at: Timestamp::from_millis(at.millis() / 1000 * 1000) }
    }

    pub(crate) fn timestamp(&self) -> Timestamp {
        self.at
    }

    /// Returns the days since the Unix epoch.
    pub(crate) fn day(&self) -> u64 {
        self.at.millis() / 1000 / SECONDS_PER_DAY
    }

    /// Returns `YYYYMMDD`.
    pub(crate) fn date(&self) -> &str {
        self.as_str().get(..8).unwrap_or_default()
    }

    /// Returns the extended form, `YYYY-MM-DDTHH:MM:SSZ`.
    pub(crate) fn extended(&self) -> String {
        format!("{:.0}", instant(self.at))
    }

    pub(crate) fn as_str(&self) -> &str {
        // Both constructors produce only ASCII.
        str::from_utf8(&self.text).unwrap_or_default()
    }
}

impl fmt::Display for AmzDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for AmzDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

fn number(digits: &[u8]) -> Option<i16> {
    digits.iter().try_fold(0, |n, d| d.is_ascii_digit().then(|| n * 10 + i16::from(d - b'0')))
}

/// Returns the seconds since the Unix epoch of a time in UTC; `None` before it.
fn seconds(time: DateTime) -> Option<u64> {
    u64::try_from(Offset::UTC.to_timestamp(time).ok()?.as_second()).ok()
}

fn instant(at: Timestamp) -> jiff::Timestamp {
    let instant = i64::try_from(at.millis()).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    instant.unwrap_or(jiff::Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_have_the_same_time() {
        let basic = AmzDate::parse("20150830T123600Z").unwrap();
        assert_eq!(basic.timestamp().millis(), 1_440_938_160_000);
        assert_eq!(AmzDate::parse_http("Sun, 30 Aug 2015 12:36:00 GMT"), Some(basic));
        assert_eq!(AmzDate::at(basic.timestamp()), basic);
        assert_eq!(basic.date(), "20150830");
    }

    #[test]
    fn every_day_of_a_leap_cycle_can_be_parsed_again() {
        // The calendar repeats after 400 years.
        for day in 0..146_097 {
            let date = AmzDate::at(Timestamp::from_millis(day * SECONDS_PER_DAY * 1000));
            assert_eq!(AmzDate::parse(date.as_str()), Some(date));
            assert_eq!(date.day(), day);
        }
    }

    #[test]
    fn invalid_times_are_refused() {
        for bad in ["", "20150830", "20150830T123600", "20150229T000000Z", "20150830T240000Z", "19690101T000000Z"] {
            assert_eq!(AmzDate::parse(bad), None, "{bad}");
        }
        for bad in ["", "Sun, ", "Sun, 30 Agu 2015 12:36:00 GMT", "Sun, 30 Aug 2015 12:36:00 CET"] {
            assert_eq!(AmzDate::parse_http(bad), None, "{bad}");
        }
    }
}
