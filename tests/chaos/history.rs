//! The history of shared properties as clients saw it, and the check of that history.

use crate::register::Outcome;
use meridian_tests::linearise::{Object, Operation, linearise};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// One operation as its client saw it.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    /// The Region that received the request.
    pub(crate) region: &'static str,
    pub(crate) key_id: String,
    /// The requested change, or what was read.
    pub(crate) change: Change,
    /// When the request was sent, and when the answer arrived.
    pub(crate) sent: Instant,
    pub(crate) answered: Instant,
    pub(crate) outcome: Outcome,
}

/// An operation on the shared properties of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A linearisable read.
    Read(Properties),
    /// Moving the primary, with the new epoch if it was acknowledged.
    Promote { to: String, epoch: Option<u64> },
    /// Setting the rotation period. Every value is used once.
    Period(i32),
}

/// A period during which a Region was disconnected from all others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CutOff {
    pub(crate) region: &'static str,
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

/// The shared properties of a key that clients change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Properties {
    pub(crate) primary: String,
    pub(crate) epoch: u64,
    /// Rotation period in days; 0 if rotation was never on.
    pub(crate) period: i32,
}

impl Object for Properties {
    /// The Region that received the request, and the operation.
    type Action = (&'static str, Change);

    fn after(&self, (region, change): &Self::Action) -> Option<Self> {
        match change {
            Change::Read(found) => (found == self).then(|| self.clone()),
            // Only the primary Region accepts it.
            Change::Period(period) => (self.primary == *region).then(|| Self { period: *period, ..self.clone() }),
            Change::Promote { to, epoch } => {
                let next = self.epoch + 1;
                let fits = self.primary != *to && epoch.is_none_or(|epoch| epoch == next);
                fits.then(|| Self { primary: to.clone(), epoch: next, ..self.clone() })
            }
        }
    }
}

/// How long a commit that was in transit when the connection was cut may still be answered.
const IN_FLIGHT: Duration = Duration::from_millis(200);

/// The properties of each key before and after a history. All Regions agree on the latter.
pub(crate) type Ends = BTreeMap<String, (Properties, Properties)>;

/// Checks a history.
///
/// # Errors
/// The first violation.
pub(crate) fn judge(events: &[Event], cuts: &[CutOff], ends: &Ends) -> Result<(), String> {
    one_primary_per_epoch(events)?;
    minority_commits_nothing(events, cuts)?;
    for (key_id, (start, end)) in ends {
        let of_key: Vec<&Event> = events.iter().filter(|event| event.key_id == *key_id).collect();
        nothing_acknowledged_is_lost(&of_key, end)?;
        is_linearisable(&of_key, start, end).map_err(|problem| format!("{key_id}: {problem}"))?;
    }
    Ok(())
}

/// Checks that one order of all operations explains every answer and the final state.
fn is_linearisable(events: &[&Event], start: &Properties, end: &Properties) -> Result<(), String> {
    let read = events.iter().filter_map(|event| match &event.change {
        Change::Read(found) => Some(found.period),
        Change::Promote { .. } | Change::Period(_) => None,
    });
    let seen: BTreeSet<i32> = read.chain([end.period]).collect();
    let matters = |event: &&&Event| match (event.outcome, &event.change) {
        (Outcome::Refused, _) => false,
        // A value that no client has read explains nothing.
        (Outcome::Unknown, Change::Period(period)) => seen.contains(period),
        (Outcome::Unknown, Change::Read(_)) => false,
        (Outcome::Unknown, Change::Promote { .. }) | (Outcome::Done, _) => true,
    };
    let mut history: Vec<_> = events
        .iter()
        .filter(matters)
        .map(|event| Operation {
            action: (event.region, event.change.clone()),
            called: event.sent,
            answered: (event.outcome == Outcome::Done).then_some(event.answered),
        })
        .collect();
    if let Some(last) = events.iter().map(|event| event.answered).max() {
        let after = last + Duration::from_millis(1);
        history.push(Operation { action: ("", Change::Read(end.clone())), called: after, answered: Some(after) });
    }
    linearise(start.clone(), &history)
}

fn one_primary_per_epoch(events: &[Event]) -> Result<(), String> {
    let mut primaries: BTreeMap<(&str, u64), &Event> = BTreeMap::new();
    for event in events.iter().filter(|event| event.outcome == Outcome::Done) {
        if let Change::Promote { epoch: Some(epoch), .. } = event.change
            && let Some(other) = primaries.insert((&event.key_id, epoch), event)
        {
            return Err(format!("two promotions with epoch {epoch} were acknowledged: {other:?} and {event:?}"));
        }
    }
    Ok(())
}

fn minority_commits_nothing(events: &[Event], cuts: &[CutOff]) -> Result<(), String> {
    for event in events.iter().filter(|event| event.outcome == Outcome::Done) {
        let inside = |cut: &&CutOff| {
            cut.region == event.region && event.sent > cut.from + IN_FLIGHT && event.answered < cut.until
        };
        if let Some(cut) = cuts.iter().find(inside) {
            return Err(format!("acknowledged in a disconnected Region ({cut:?}): {event:?}"));
        }
    }
    Ok(())
}

fn nothing_acknowledged_is_lost(events: &[&Event], end: &Properties) -> Result<(), String> {
    let done = || events.iter().filter(|event| event.outcome == Outcome::Done);
    let epochs = done().filter_map(|event| match &event.change {
        Change::Promote { to, epoch: Some(epoch) } => Some((*epoch, to.as_str())),
        _ => None,
    });
    if let Some((epoch, to)) = epochs.max()
        && (epoch > end.epoch || (epoch == end.epoch && to != end.primary))
    {
        return Err(format!("{to} became primary with epoch {epoch}, but the final state is {end:?}"));
    }
    // One of the writes set the final value. No acknowledged write may have started after that one ended.
    let writer = events.iter().find(|event| event.change == Change::Period(end.period));
    let Some(writer) = writer else {
        let lost = done().find(|event| matches!(event.change, Change::Period(_)));
        return lost.map_or(Ok(()), |lost| Err(format!("lost: {lost:?}; the final state is {end:?}")));
    };
    if writer.outcome == Outcome::Refused {
        return Err(format!("a refused change took effect: {writer:?}"));
    }
    if writer.outcome == Outcome::Done {
        let later = done().find(|event| matches!(event.change, Change::Period(_)) && event.sent > writer.answered);
        if let Some(lost) = later {
            return Err(format!("lost: {lost:?}; the final value was set by {writer:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(region: &'static str, change: Change, from: u64, to: u64, outcome: Outcome) -> (Instant, Event) {
        use std::sync::OnceLock;
        static START: OnceLock<Instant> = OnceLock::new();
        let start = *START.get_or_init(Instant::now);
        let at = |ms| start + Duration::from_millis(ms);
        (start, Event { region, key_id: "k".into(), change, sent: at(from), answered: at(to), outcome })
    }

    fn properties(primary: &str, epoch: u64, period: i32) -> Properties {
        Properties { primary: primary.to_owned(), epoch, period }
    }

    fn ends(primary: &str, epoch: u64, period: i32) -> Ends {
        BTreeMap::from([("k".to_owned(), (properties("a", 1, 0), properties(primary, epoch, period)))])
    }

    #[test]
    fn a_split_brain_is_detected() {
        let promote = |to: &str| Change::Promote { to: to.to_owned(), epoch: Some(2) };
        let (_, one) = event("b", promote("b"), 0, 10, Outcome::Done);
        let (_, two) = event("c", promote("c"), 5, 20, Outcome::Done);
        assert!(judge(&[one.clone(), two], &[], &ends("b", 2, 0)).is_err());
        judge(std::slice::from_ref(&one), &[], &ends("b", 2, 0)).unwrap();
        assert!(judge(&[one], &[], &ends("a", 1, 0)).is_err(), "a lost promotion is not detected");
    }

    #[test]
    fn a_lost_change_is_detected() {
        let (_, first) = event("a", Change::Period(1), 0, 10, Outcome::Done);
        let (_, second) = event("a", Change::Period(2), 20, 30, Outcome::Done);
        let (_, open) = event("a", Change::Period(3), 5, 40, Outcome::Unknown);
        let all = [first, second, open];
        judge(&all, &[], &ends("a", 1, 2)).unwrap();
        judge(&all, &[], &ends("a", 1, 3)).unwrap();
        assert!(judge(&all, &[], &ends("a", 1, 1)).is_err());
        assert!(judge(&all, &[], &ends("a", 1, 0)).is_err());
    }

    #[test]
    fn a_stale_read_and_a_change_by_a_former_primary_are_detected() {
        let read = |primary, epoch, period| Change::Read(properties(primary, epoch, period));
        let (_, written) = event("a", Change::Period(1), 0, 10, Outcome::Done);
        let (_, fresh) = event("b", read("a", 1, 1), 20, 30, Outcome::Done);
        let (_, stale) = event("b", read("a", 1, 0), 20, 30, Outcome::Done);
        judge(&[written.clone(), fresh], &[], &ends("a", 1, 1)).unwrap();
        assert!(judge(&[written, stale], &[], &ends("a", 1, 1)).unwrap_err().contains("no order explains"));

        let (_, moved) = event("b", Change::Promote { to: "b".to_owned(), epoch: None }, 0, 10, Outcome::Unknown);
        let (_, seen) = event("b", read("b", 2, 0), 20, 30, Outcome::Done);
        let (_, former) = event("a", Change::Period(1), 40, 50, Outcome::Done);
        judge(&[moved.clone(), former.clone()], &[], &ends("b", 2, 1)).unwrap();
        assert!(judge(&[moved, seen, former], &[], &ends("b", 2, 1)).unwrap_err().contains("no order explains"));
    }

    #[test]
    fn a_commit_in_a_minority_is_detected() {
        let (start, done) = event("a", Change::Period(1), 1_000, 1_100, Outcome::Done);
        let until = start + Duration::from_millis(2_000);
        let cut = |region| CutOff { region, from: start, until };
        assert!(judge(std::slice::from_ref(&done), &[cut("a")], &ends("a", 1, 1)).is_err());
        judge(&[done], &[cut("b")], &ends("a", 1, 1)).unwrap();
    }
}
