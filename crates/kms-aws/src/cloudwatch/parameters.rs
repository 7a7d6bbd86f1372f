//! Types of parameters. The Query protocol sends every value as text, and an empty list as empty text.

use super::CloudWatchFault;
use super::wire::malformed;
use crate::json::whole_millis;
use kms_types::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads the parameters of an operation.
pub(super) fn read<P: DeserializeOwned>(request: Value) -> Result<P, CloudWatchFault> {
    serde_json::from_value(request).map_err(|_hidden| malformed("A parameter has the wrong type."))
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Scalar {
    Flag(bool),
    Number(f64),
    Text(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Scalar")]
pub(super) struct Whole(pub(super) i64);

impl TryFrom<Scalar> for Whole {
    type Error = &'static str;

    fn try_from(value: Scalar) -> Result<Self, Self::Error> {
        let text = match value {
            Scalar::Number(number) if number.fract() == 0.0 => format!("{number:.0}"),
            Scalar::Text(text) => text,
            Scalar::Number(_) | Scalar::Flag(_) => return Err("no whole number"),
        };
        text.parse().map(Self).map_err(|_invalid| "no whole number")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Scalar")]
pub(super) struct Flag(pub(super) bool);

impl TryFrom<Scalar> for Flag {
    type Error = &'static str;

    fn try_from(value: Scalar) -> Result<Self, Self::Error> {
        match value {
            Scalar::Flag(flag) => Ok(Self(flag)),
            Scalar::Text(text) => text.parse().map(Self).map_err(|_invalid| "neither true nor false"),
            Scalar::Number(_) => Err("neither true nor false"),
        }
    }
}

/// A point in time: seconds from 1970, or ISO 8601. Without an offset it is UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Scalar")]
pub(super) struct Instant(pub(super) Timestamp);

impl TryFrom<Scalar> for Instant {
    type Error = &'static str;

    fn try_from(value: Scalar) -> Result<Self, Self::Error> {
        let text = match value {
            Scalar::Number(seconds) => return Ok(Self(Timestamp::from_millis(whole_millis(seconds)))),
            Scalar::Text(text) => text,
            Scalar::Flag(_) => return Err("no time"),
        };
        let local =
            || text.parse::<jiff::civil::DateTime>().and_then(|time| time.to_zoned_datetime(jiff::tz::TimeZone::UTC));
        let time = text.parse::<jiff::Timestamp>().or_else(|_no_offset| local().map(|time| time.timestamp()));
        let millis = time.map_err(|_invalid| "no time")?.as_millisecond();
        Ok(Self(Timestamp::from_millis(u64::try_from(millis).unwrap_or_default())))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "ListForm<T>", bound = "T: DeserializeOwned")]
pub(super) struct List<T>(pub(super) Vec<T>);

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

#[derive(Debug, Deserialize)]
#[serde(untagged, bound = "T: DeserializeOwned")]
enum ListForm<T> {
    Elements(Vec<T>),
    Text(String),
}

impl<T> TryFrom<ListForm<T>> for List<T> {
    type Error = &'static str;

    fn try_from(value: ListForm<T>) -> Result<Self, Self::Error> {
        match value {
            ListForm::Elements(elements) => Ok(Self(elements)),
            ListForm::Text(text) if text.is_empty() => Ok(Self::default()),
            ListForm::Text(_) => Err("no list"),
        }
    }
}
