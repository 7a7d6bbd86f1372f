//! Shortens the log of a lasting condition to its first lines, a summary now and then, and a line about its end.
//!
//! Lines count as repeats if they come from the same place in the code and concern the same Region, issuer and reason.
//! So every task, and every library, may log a failure at each retry.

use super::line::Line;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tracing::Level;

/// A condition has ended when its line has not been repeated for this long. Also the time to its first summary.
const QUIET: Duration = Duration::from_secs(60);
/// Time between later summaries.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(600);
/// Fields that distinguish conditions.
const SUBJECTS: [&str; 3] = ["region", "issuer", "reason"];
/// Most conditions that are distinguished by these fields. Further ones are distinguished by their place only.
const CONDITIONS_MAX: usize = 1_024;

/// File and line in the code.
type Place = (&'static str, u32);

/// The conditions that were logged lately.
#[derive(Debug, Default)]
pub(super) struct Repeats(BTreeMap<(Place, String), Condition>);

#[derive(Debug)]
struct Condition {
    began: Instant,
    seen: Instant,
    next_summary: Instant,
    count: u64,
    /// The latest line that was left out.
    withheld: Option<Line>,
}

impl Repeats {
    /// Counts a line. Returns it if it is among the first ones of its condition.
    pub(super) fn admit(&mut self, place: Place, line: Line, now: Instant) -> Option<Line> {
        let subjects = line.fields.iter().filter(|(name, _)| SUBJECTS.contains(name));
        let mut key = (place, subjects.map(|(_, value)| value.to_string()).collect::<String>());
        if self.0.len() >= CONDITIONS_MAX && !self.0.contains_key(&key) {
            key.1.clear();
        }
        let new = || Condition { began: now, seen: now, next_summary: now + QUIET, count: 0, withheld: None };
        let condition = self.0.entry(key).or_insert_with(new);
        condition.seen = now;
        condition.count += 1;
        if condition.count <= written_in_full(&line) {
            return Some(line);
        }
        // One election repeats dozens of openraft's INFO lines. Their summaries would only hide the others.
        if is_own(&line) || line.level != Level::INFO {
            condition.withheld = Some(line);
        }
        None
    }

    /// Returns the summaries that are due, and the lines about conditions that have ended.
    pub(super) fn due(&mut self, now: Instant) -> Vec<Line> {
        let mut lines = Vec::new();
        self.0.retain(|_, condition| {
            let lasts = now < condition.seen + QUIET;
            if !lasts {
                lines.extend(condition.summary("no longer repeated").map(|line| Line { level: Level::INFO, ..line }));
            } else if now >= condition.next_summary && condition.withheld.is_some() {
                condition.next_summary = now + SUMMARY_INTERVAL;
                lines.extend(condition.summary("repeated"));
            }
            lasts
        });
        lines
    }
}

impl Condition {
    fn summary(&self, state: &str) -> Option<Line> {
        let line = self.withheld.clone()?;
        let line = Line { message: format!("{state}: {}", line.message), ..line };
        Some(line.with("times", self.count).with("for_seconds", (self.seen - self.began).as_secs()))
    }
}

fn is_own(line: &Line) -> bool {
    line.target.starts_with("meridian") || line.target.starts_with("kms_")
}

/// Returns how many lines of a condition are written before summaries take their place. Meridian's own lines often
/// differ in their key or file, and those of level INFO are mostly single events. Libraries log each retry.
fn written_in_full(line: &Line) -> u64 {
    match (is_own(line), line.level) {
        (true, Level::INFO) => 100,
        (true, _) => 10,
        (false, _) => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(region: &str) -> Line {
        Line::new(Level::WARN, "no answer".into()).with("region", region)
    }

    #[test]
    fn a_day_of_retries_logs_its_start_summaries_and_its_end() {
        let (mut repeats, start) = (Repeats::default(), Instant::now());
        let mut lines = Vec::new();
        for second in 0..86_400 + 120 {
            let now = start + Duration::from_secs(second);
            if second < 86_400 {
                lines.extend(repeats.admit(("a.rs", 1), failure("eu-west-1"), now));
            }
            lines.extend(repeats.due(now));
        }
        let count = |message: &str| lines.iter().filter(|line| line.message == message).count();
        assert_eq!((count("no answer"), count("repeated: no answer"), lines.len()), (10, 144, 155));
        let end = Line::new(Level::INFO, "no longer repeated: no answer".into()).with("region", "eu-west-1");
        assert_eq!(lines.last(), Some(&end.with("times", 86_400).with("for_seconds", 86_399)));
        assert!(repeats.admit(("a.rs", 1), failure("eu-west-1"), start + Duration::from_secs(90_000)).is_some());
    }

    #[test]
    fn one_condition_hides_no_other_and_a_single_line_gets_no_summary() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        (0..50).for_each(|_| drop(repeats.admit(("a.rs", 1), failure("eu-west-1"), now)));
        assert!(repeats.admit(("a.rs", 1), failure("us-east-1"), now).is_some());
        assert!(repeats.admit(("a.rs", 2), failure("eu-west-1"), now).is_some());
        assert_eq!(repeats.due(now + QUIET).len(), 1);
    }

    #[test]
    fn the_tokens_of_one_issuer_hide_none_of_another() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        let mut admits = |issuer: &str, key_id: u32| {
            let line = Line::new(Level::WARN, "unknown key".into()).with("issuer", issuer).with("key_id", key_id);
            repeats.admit(("a.rs", 1), line, now).is_some()
        };
        assert_eq!((0..1_000).filter(|key_id| admits("https://a.example", *key_id)).count(), 10);
        assert!(admits("https://b.example", 0));
    }

    #[test]
    fn any_number_of_subjects_takes_bounded_memory() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        (0..10_000).for_each(|number| drop(repeats.admit(("a.rs", 1), failure(&number.to_string()), now)));
        assert_eq!(repeats.0.len(), CONDITIONS_MAX + 1);
    }
}
