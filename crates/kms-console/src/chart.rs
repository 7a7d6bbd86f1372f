//! Bar charts of a Region's last two minutes.

use crate::parts::{grouped, round_trip};
use askama::Template;
use askama::filters::HtmlSafe;
use kms_client::watch::{Rate, Watched};

/// Width and height in the units of the SVG. One bar is one unit wide.
const SIZE: (usize, u64) = (60, 100);

/// A chart with both axes.
#[derive(Template)]
#[template(path = "chart.html")]
pub(crate) struct Chart {
    title: &'static str,
    /// The newest value.
    now: String,
    /// The value at the top of the vertical axis.
    top: String,
    /// The class and the path of each series.
    series: Vec<(&'static str, String)>,
}

impl HtmlSafe for Chart {}

impl Chart {
    /// Returns the charts of a Region's load and latency; none while it gives no answer.
    pub(crate) fn of(region: &Watched) -> Vec<Self> {
        if region.detail.is_none() {
            return Vec::new();
        }
        let calls = |rate: &Rate| rate.calls;
        let latency = |rate: &Rate| rate.latency_us.unwrap_or_default();
        let top = |value: fn(&Rate) -> u64, least| round_up(region.rates.iter().map(value).fold(least, u64::max));
        let (calls_top, latency_top, newest) = (top(calls, 5), top(latency, 1_000), region.rates.back());
        let load = Self {
            title: "calls/s",
            now: newest.map_or_else(|| "–".to_owned(), |rate| grouped(rate.calls)),
            top: grouped(calls_top),
            series: vec![
                ("calls", bars(region, calls_top, calls)),
                ("errors", bars(region, calls_top, |it| it.errors)),
            ],
        };
        let times = Self {
            title: "mean latency",
            now: newest.and_then(|rate| rate.latency_us).map_or_else(|| "–".to_owned(), round_trip),
            top: format!("{} ms", grouped(latency_top / 1_000)),
            series: vec![("latency", bars(region, latency_top, latency))],
        };
        vec![load, times]
    }
}

/// Returns the next number of the series 1, 2, 5, 10, 20 …, so that an axis changes rarely.
fn round_up(value: u64) -> u64 {
    let unit = 10_u64.pow(value.max(1).ilog10());
    [1, 2, 5, 10].into_iter().map(|step| unit.saturating_mul(step)).find(|top| *top >= value).unwrap_or(value)
}

/// Returns an SVG path with one bar for each rate, the newest at the right.
fn bars(region: &Watched, top: u64, value: fn(&Rate) -> u64) -> String {
    let (width, height) = SIZE;
    // A single error among many calls must stay visible.
    let length = |rate| value(rate).saturating_mul(height).div_ceil(top).max(4);
    let bar = |(x, rate)| format!("M{x} {height}v-{}h.75V{height}z", length(rate));
    (0..width).rev().zip(region.rates.iter().rev()).filter(|(_, rate)| value(rate) > 0).map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number_above_every_value() {
        assert_eq!([1, 5, 6, 11, 1_000, 2_001].map(round_up), [1, 5, 10, 20, 1_000, 5_000]);
    }
}
