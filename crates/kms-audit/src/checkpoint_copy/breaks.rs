//! Declared breaks of logs in `witnesses.jsonl`.

use super::CheckpointCopy;
use crate::{BreakReason, DeclaredBreak, Head, LogName, RecordHash};
use kms_types::{ClusterId, RegionName, Timestamp};
use serde::{Deserialize, Serialize};
use std::error::Error;

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Line {
    break_of: String,
    index: u64,
    time_millis: u64,
    reason: Reason,
    lost_sequence: u64,
    lost_hash: String,
    present_sequence: u64,
    present_hash: String,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
enum Reason {
    NewDirectory,
    OlderDirectory,
    AcceptedLoss,
}

pub(super) fn to_line(declared: &DeclaredBreak) -> serde_json::Result<String> {
    serde_json::to_string(&Line {
        break_of: declared.log.region().to_string(),
        index: declared.index,
        time_millis: declared.time.millis(),
        reason: match declared.reason {
            BreakReason::NewDirectory => Reason::NewDirectory,
            BreakReason::OlderDirectory => Reason::OlderDirectory,
            BreakReason::AcceptedLoss => Reason::AcceptedLoss,
        },
        lost_sequence: declared.lost.sequence,
        lost_hash: declared.lost.hash.to_string(),
        present_sequence: declared.present.sequence,
        present_hash: declared.present.hash.to_string(),
    })
}

/// Reads a line; `None` when it is of another kind.
///
/// # Errors
/// Fails when it names no log or no hash.
pub(super) fn parse_line(cluster_id: &ClusterId, line: &str) -> Result<Option<DeclaredBreak>, Box<dyn Error>> {
    let Ok(line) = serde_json::from_str::<Line>(line) else { return Ok(None) };
    let head = |sequence, hash: &str| {
        RecordHash::parse(hash).map(|hash| Head { sequence, hash }).ok_or("the hash of a record is damaged")
    };
    Ok(Some(DeclaredBreak {
        log: LogName::new(cluster_id.clone(), RegionName::parse(&line.break_of)?),
        index: line.index,
        time: Timestamp::from_millis(line.time_millis),
        reason: match line.reason {
            Reason::NewDirectory => BreakReason::NewDirectory,
            Reason::OlderDirectory => BreakReason::OlderDirectory,
            Reason::AcceptedLoss => BreakReason::AcceptedLoss,
        },
        lost: head(line.lost_sequence, &line.lost_hash)?,
        present: head(line.present_sequence, &line.present_hash)?,
    }))
}

impl CheckpointCopy {
    /// Joins the breaks of two copies. A copy that has the control log up to a declaration must have it, too, so that
    /// an intruder with one Region's files cannot invent a break for them.
    pub(super) fn merge_breaks(&mut self, other: &Self) {
        let lacks = |copy: &Self, declared: &DeclaredBreak| {
            copy.journal.to >= declared.index && !copy.breaks.contains(declared)
        };
        let (mut agreed, mut disputed) = (Vec::new(), self.disputed_breaks.clone());
        disputed.extend(other.disputed_breaks.iter().cloned());
        for declared in self.breaks.iter().chain(&other.breaks) {
            let list = if lacks(self, declared) || lacks(other, declared) { &mut disputed } else { &mut agreed };
            list.push(declared.clone());
        }
        for list in [&mut agreed, &mut disputed] {
            list.sort();
            list.dedup();
        }
        agreed.retain(|declared| !disputed.contains(declared));
        (self.breaks, self.disputed_breaks) = (agreed, disputed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint_copy::Journal;

    fn cluster() -> ClusterId {
        ClusterId::parse("c").unwrap()
    }

    fn declared(index: u64) -> DeclaredBreak {
        let head = |sequence| Head { sequence, hash: RecordHash::from_bytes([7; 32]) };
        DeclaredBreak {
            log: LogName::new(cluster(), RegionName::parse("eu-west-1").unwrap()),
            index,
            time: Timestamp::from_millis(5),
            reason: BreakReason::AcceptedLoss,
            lost: head(9),
            present: head(3),
        }
    }

    fn copy(to: u64, breaks: &[u64]) -> CheckpointCopy {
        let journal = Journal { to, ..Journal::default() };
        CheckpointCopy {
            breaks: breaks.iter().map(|index| declared(*index)).collect(),
            journal,
            ..CheckpointCopy::new(cluster())
        }
    }

    #[test]
    fn a_break_comes_back_from_its_line() {
        let line = to_line(&declared(4)).unwrap();
        assert_eq!(parse_line(&cluster(), &line).unwrap(), Some(declared(4)));
        assert_eq!(parse_line(&cluster(), "{}").unwrap(), None);
        parse_line(&cluster(), &line.replace("0707", "07")).unwrap_err();
    }

    #[test]
    fn a_break_that_a_later_copy_lacks_does_not_count() {
        for (first, second, agreed, disputed) in [
            (copy(9, &[5]), copy(4, &[]), vec![5], vec![]),
            (copy(9, &[5]), copy(9, &[5]), vec![5], vec![]),
            (copy(9, &[5]), copy(9, &[]), vec![], vec![5]),
            (copy(9, &[]), copy(9, &[5]), vec![], vec![5]),
        ] {
            let mut merged = first;
            merged.merge(second);
            merged.merge(copy(1, &[]));
            let indices = |breaks: &[DeclaredBreak]| breaks.iter().map(|one| one.index).collect::<Vec<_>>();
            assert_eq!((indices(&merged.breaks), indices(&merged.disputed_breaks)), (agreed, disputed));
        }
    }
}
