//! Draws the course of a run as SVG: one row for each Region with its calls per second, and a line for each step.

use crate::figures::{Course, RegionCourse};
use crate::journal::Step;
use askama::Template;
use askama::filters::HtmlSafe;
use serde::Serialize;

/// Sizes in units of the drawing, which are pixels at full width.
const WIDTH: f64 = 1_080.0;
/// Column of the names of Regions.
const LEFT: f64 = 132.0;
/// Room for the label of a step at the end.
const RIGHT: f64 = 116.0;
const PLOT: f64 = WIDTH - LEFT - RIGHT;
/// Height of a Region's row, and of the bars in it.
const ROW: f64 = 92.0;
const BARS: f64 = 58.0;
/// Height of a line with labels of steps.
const LANE: f64 = 18.0;
const AXIS: f64 = 26.0;
/// Estimated width of a character in a label.
const CHARACTER: f64 = 6.4;
/// Smallest height of a bar of failed calls, so that a single one is seen.
const FAILED_MIN: f64 = 3.0;
/// Possible distances between two marks of the time axis, in seconds.
const TICKS: [u64; 14] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200];
const TICKS_MAX: u64 = 12;

/// A period of a Region. Times count from the beginning of the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The Region's name.
    pub region: String,
    /// The beginning.
    pub from_ms: u64,
    /// The end.
    pub to_ms: u64,
}

/// What the timeline shows.
#[derive(Clone, Debug, Default)]
pub struct Chart {
    /// The length of the time axis.
    pub duration_ms: u64,
    /// The calls.
    pub course: Course,
    /// The steps, in the order of their times.
    pub steps: Vec<Step>,
    /// The periods that are shaded.
    pub outages: Vec<Period>,
    /// Which Region was the primary Region of the key.
    pub primary: Vec<Period>,
}

/// The drawing of a chart.
#[derive(Debug, Template)]
#[template(path = "timeline.html")]
pub(crate) struct Timeline<'a> {
    chart: &'a Chart,
    /// Lanes of the steps' labels, from the top.
    lanes: Vec<usize>,
    top: f64,
    bottom: f64,
    /// Calls per second at the full height of a bar.
    rate: f64,
}

impl HtmlSafe for Timeline<'_> {}

/// The row of one Region.
struct Row<'a> {
    region: &'a str,
    calls: u64,
    /// The line on which its bars stand.
    base: f64,
    /// Left and right edges of the periods in which it was lost, and of those in which it was the primary.
    outages: Vec<(f64, f64)>,
    primary: Vec<(f64, f64)>,
    bars: [(&'static str, String); 3],
}

impl<'a> Timeline<'a> {
    /// Prepares the drawing.
    pub(crate) fn of(chart: &'a Chart) -> Self {
        let edges: Vec<(f64, f64)> = chart
            .steps
            .iter()
            .map(|step| {
                let start = x(step.at_ms, chart.duration_ms);
                (start, start + CHARACTER * number(label(step).chars().count()) + 10.0)
            })
            .collect();
        let lanes = lanes(&edges);
        let top = LANE * number(lanes.iter().max().map_or(0, |most| most + 1)) + 10.0;
        let bottom = top + ROW * number(chart.course.regions.len());
        Self { chart, lanes, top, bottom, rate: highest_rate(&chart.course) }
    }

    fn x(&self, at_ms: u64) -> f64 {
        x(at_ms, self.chart.duration_ms)
    }

    /// Returns the height of a bar for calls in an interval of this length. The last interval can be short.
    fn height(&self, calls: u64, length_ms: u64) -> f64 {
        let length_ms = length_ms.max(self.chart.course.interval_ms / 2);
        (BARS * per_second(calls, length_ms) / self.rate).min(BARS)
    }

    /// Returns the marks of the time axis.
    fn ticks(&self) -> Vec<(f64, String)> {
        let seconds = self.chart.duration_ms / 1_000;
        let distance = TICKS.into_iter().find(|distance| seconds / distance <= TICKS_MAX).unwrap_or(14_400);
        let text = |at: u64| if at < 120 { format!("{at} s") } else { format!("{}:{:02} min", at / 60, at % 60) };
        (0..=seconds / distance).map(|index| index * distance).map(|at| (self.x(at * 1_000), text(at))).collect()
    }

    fn rows(&self) -> Vec<Row<'a>> {
        self.chart.course.regions.iter().enumerate().map(|(index, region)| self.row(index, region)).collect()
    }

    fn row(&self, index: usize, region: &'a RegionCourse) -> Row<'a> {
        let base = self.top + ROW * number(index) + ROW - 14.0;
        let edges = |periods: &[Period]| {
            let own = periods.iter().filter(|period| period.region == region.region);
            own.map(|period| (self.x(period.from_ms), self.x(period.to_ms))).collect()
        };
        Row {
            region: &region.region,
            calls: region.answered.iter().chain(&region.failed).sum(),
            base,
            outages: edges(&self.chart.outages),
            primary: edges(&self.chart.primary),
            bars: self.bars(base, region),
        }
    }

    /// Returns the paths, by class, of successful calls, failed calls above them, and marks for slow ones below.
    fn bars(&self, base: f64, region: &RegionCourse) -> [(&'static str, String); 3] {
        let (mut answered, mut failed, mut slow) = (String::new(), String::new(), String::new());
        let intervals = region.answered.iter().zip(&region.failed).zip(&region.slow);
        for (start, ((is_answered, is_failed), is_slow)) in (0_u64..).zip(intervals) {
            let begins = start.saturating_mul(self.chart.course.interval_ms);
            let ends = begins.saturating_add(self.chart.course.interval_ms).min(self.chart.duration_ms);
            let (from, width) = (self.x(begins), (self.x(ends) - self.x(begins) - 0.6).max(0.6));
            let length_ms = ends.saturating_sub(begins);
            let height = self.height(*is_answered, length_ms);
            if *is_answered > 0 {
                answered += &format!("M{from:.1} {base:.1}v-{height:.1}h{width:.1}v{height:.1}z");
            }
            if *is_failed > 0 {
                let above = self.height(*is_failed, length_ms).max(FAILED_MIN);
                failed += &format!("M{from:.1} {:.1}v-{above:.1}h{width:.1}v{above:.1}z", base - height);
            }
            if *is_slow > 0 {
                slow += &format!("M{:.1} {:.1}l4 6h-8z", from + width / 2.0, base + 3.0);
            }
        }
        [("answered", answered), ("failed", failed), ("slow", slow)]
    }

    /// Returns each step with the point at which its line begins.
    fn steps(&self) -> Vec<(f64, f64, &'a Step)> {
        let steps = self.chart.steps.iter().zip(&self.lanes);
        steps.map(|(step, lane)| (self.x(step.at_ms), LANE * number(*lane) + 4.0, step)).collect()
    }
}

/// Returns the time of a step for people.
pub(crate) fn time(at_ms: u64) -> String {
    format!("{}.{} s", at_ms / 1_000, at_ms % 1_000 / 100)
}

fn label(step: &Step) -> String {
    format!("{} {}", step.name, time(step.at_ms))
}

fn x(at_ms: u64, length_ms: u64) -> f64 {
    LEFT + PLOT * wide(at_ms.min(length_ms)) / wide(length_ms.max(1))
}

/// Chooses a lane for each label, so that no label covers another one, and no line runs through a label. `edges` are
/// the labels from left to right. A line begins at its label and runs down through all lower lanes.
fn lanes(edges: &[(f64, f64)]) -> Vec<usize> {
    // The right end of the last label in each lane.
    let mut ends: Vec<f64> = Vec::new();
    let mut chosen = Vec::with_capacity(edges.len());
    for (start, end) in edges {
        let covered = ends.iter().rposition(|taken| taken > start);
        let lane = covered.map_or(0, |lane| lane + 1);
        match ends.get_mut(lane) {
            Some(taken) => *taken = *end,
            None => ends.push(*end),
        }
        chosen.push(lane);
    }
    chosen
}

fn per_second(calls: u64, interval_ms: u64) -> f64 {
    wide(calls) * 1_000.0 / wide(interval_ms.max(1))
}

/// Returns the highest rate of all Regions, rounded up to tens.
fn highest_rate(course: &Course) -> f64 {
    let calls = course.regions.iter().flat_map(|region| region.answered.iter().zip(&region.failed));
    let most = calls.map(|(answered, failed)| answered.saturating_add(*failed)).max().unwrap_or_default();
    (per_second(most, course.interval_ms) / 10.0).ceil().max(1.0) * 10.0
}

fn number(count: usize) -> f64 {
    wide(u64::try_from(count).unwrap_or(u64::MAX))
}

/// Converts a number for drawing. Values that lose precision are wider than any page.
fn wide(value: u64) -> f64 {
    value as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_neither_cover_each_other_nor_are_crossed() {
        // The second and third begin within the first; the fourth begins within the third; the last one is free.
        let edges = [(0.0, 50.0), (10.0, 60.0), (20.0, 70.0), (65.0, 90.0), (100.0, 120.0)];
        assert_eq!(lanes(&edges), [0, 1, 2, 3, 0]);
        assert_eq!(lanes(&[(0.0, 50.0), (10.0, 20.0), (30.0, 40.0)]), [0, 1, 1]);
        assert_eq!(lanes(&[]), [0_usize; 0]);
    }

    #[test]
    fn times_are_drawn_between_the_margins() {
        assert!((x(0, 1_000) - LEFT).abs() < 0.01);
        assert!((x(2_000, 1_000) - LEFT - PLOT).abs() < 0.01, "after the end");
        assert!(x(0, 0).is_finite());
    }
}
