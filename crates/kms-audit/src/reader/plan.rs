//! Decides which source is read for which records, and what the rest is missing for. No I/O.

use super::chains::Branch;
use super::{GapCause, History, LostEnd, RecordGap, Removed, Source};
use crate::{Filter, Hole, Sequences};

/// What the reader does for some records.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Read(Part),
    Gap(RecordGap),
}

/// Records that are read from one source.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) branch: usize,
    pub(super) source: usize,
    pub(super) records: Sequences,
    /// The sources that have a hole at these records.
    failed: Vec<usize>,
}

impl Step {
    pub(super) fn into_gap(self) -> Option<RecordGap> {
        match self {
            Self::Gap(gap) => Some(gap),
            Self::Read(_) => None,
        }
    }
}

/// A source, as far as it has the records of one branch.
struct Usable<'a> {
    index: usize,
    source: &'a Source,
    up_to: u64,
}

impl History {
    /// Returns the steps for all records, without the gaps outside the filter's period.
    pub(super) fn steps(&self, filter: &Filter) -> Vec<Step> {
        let mut steps: Vec<Step> = self.losses().into_iter().map(Step::Gap).collect();
        for (index, branch) in self.branches.iter().enumerate() {
            let records = Sequences { first: branch.shared_to.saturating_add(1), last: branch.end };
            steps.extend(self.cover(index, records, &[], None));
        }

        // The Region's own log has grown since it has stated its extent.
        if let Some(Step::Read(last)) = steps.last_mut()
            && self.sources.get(last.source).is_some_and(|source| source.is_own_log)
        {
            last.records.last = u64::MAX;
        }
        within_period(steps, filter)
    }

    /// Returns the steps for records that a part's source cannot read.
    pub(super) fn steps_for_hole(&self, part: &Part, hole: Hole, filter: &Filter) -> Vec<Step> {
        let mut records = hole.records;
        if records.last == u64::MAX {
            records.last = self.branches.get(part.branch).map_or(0, |branch| branch.end).max(records.first);
        }
        let failed = [part.failed.as_slice(), &[part.source]].concat();
        within_period(self.cover(part.branch, records, &failed, Some(hole)), filter)
    }

    fn cover(&self, branch: usize, records: Sequences, failed: &[usize], hole: Option<Hole>) -> Vec<Step> {
        let usable = self.usable(branch);
        let mut runs = Vec::new();
        for Usable { index, source, up_to } in usable.iter().filter(|it| !failed.contains(&it.index)) {
            let ranges = source.extent.runs.iter().map(|run| (run.before.sequence + 1, run.last.sequence.min(*up_to)));
            runs.extend(ranges.filter(|(first, last)| first <= last).map(|range| (source.is_own_log, range, *index)));
        }

        let mut steps = Vec::new();
        let mut first = records.first;
        while first <= records.last {
            // The Region's own log is read wherever it has the records, because only it is never behind.
            let covering = runs.iter().filter(|(_, (begin, end), _)| (*begin..=*end).contains(&first));
            let chosen = covering.max_by_key(|(is_own_log, (_, end), _)| (*is_own_log, *end));
            let later =
                runs.iter().filter(|(is_own_log, (begin, _), _)| *begin > first && (*is_own_log || chosen.is_none()));
            let limit = later.map(|(_, (begin, _), _)| begin - 1).min().unwrap_or(u64::MAX).min(records.last);

            let step = match chosen {
                Some(&(_, (_, end), source)) => {
                    let records = Sequences { first, last: end.min(limit) };
                    Step::Read(Part { branch, source, records, failed: failed.to_vec() })
                }
                None => Step::Gap(gap_from(&usable, Sequences { first, last: limit }, hole)),
            };
            let last = match &step {
                Step::Read(part) => part.records.last,
                Step::Gap(gap) => gap.records.last,
            };
            steps.push(step);
            let Some(next) = last.checked_add(1) else { break };
            first = next;
        }
        steps
    }

    fn usable(&self, branch: usize) -> Vec<Usable<'_>> {
        let Some(Branch { members, neighbours, .. }) = self.branches.get(branch) else { return Vec::new() };
        let all = members.iter().map(|member| (*member, u64::MAX)).chain(neighbours.iter().copied());
        all.filter_map(|(index, up_to)| Some(Usable { index, source: self.sources.get(index)?, up_to })).collect()
    }

    /// Returns the known records of lost logs that no source has.
    fn losses(&self) -> Vec<RecordGap> {
        let mut losses: Vec<LostEnd> = self.sources.iter().flat_map(|it| &it.extent.losses).copied().collect();
        losses.sort_unstable();
        losses.dedup();

        let mut gaps = Vec::new();
        let mut earlier_loss = None;
        for LostEnd { time, sequence } in losses {
            let mut former = self.branches.iter().rev().filter(|branch| !self.is_present(branch));
            let ended = former.find(|branch| earlier_loss < Some(branch.end_time) && branch.end_time <= time);
            let records = Sequences { first: ended.map_or(0, |branch| branch.end).saturating_add(1), last: sequence };

            if records.first <= records.last {
                let earliest = ended.map(|branch| branch.end_time);
                gaps.push(RecordGap { records, earliest, latest: Some(time), cause: GapCause::Lost });
            }
            earlier_loss = Some(time);
        }
        gaps
    }

    /// Returns whether a branch is that of the Region's own log.
    pub(super) fn is_present(&self, branch: &Branch) -> bool {
        branch.members.iter().any(|member| self.sources.get(*member).is_some_and(|source| source.is_own_log))
    }
}

/// Describes the first of some missing records: as many as have the same note, or none.
fn gap_from(usable: &[Usable<'_>], missing: Sequences, hole: Option<Hole>) -> RecordGap {
    let first = missing.first;
    let notes =
        || usable.iter().flat_map(|it| it.source.extent.removed.iter().filter(|note| note.last.sequence <= it.up_to));
    let runs =
        || usable.iter().flat_map(|it| it.source.extent.runs.iter().filter(|run| run.before.sequence < it.up_to));

    // Records that one keeper has archived must exist somewhere, even if another one has let them expire.
    let covering = notes().filter(|note| note.before.sequence < first && first <= note.last.sequence);
    let note = covering.max_by_key(|note| (!note.archive.is_empty(), note.time));
    let next_note = notes().filter(|note| note.before.sequence >= first).min_by_key(|note| note.before.sequence);
    let ends = [note.map(|note| note.last.sequence), next_note.map(|note| note.before.sequence)];
    let last = ends.into_iter().flatten().fold(missing.last, u64::min);

    let earlier_run = runs().filter(|run| run.last.sequence < first).max_by_key(|run| run.last.sequence);
    let earlier_note = notes().filter(|note| note.last.sequence < first).max_by_key(|note| note.last.sequence);
    let earliest = [
        hole.and_then(|hole| hole.after),
        earlier_run.map(|run| run.last_time),
        note.or(earlier_note).and_then(Removed::earliest),
    ];
    let later_run = runs().filter(|run| run.before.sequence >= last).min_by_key(|run| run.before.sequence);
    let stored = usable.iter().filter_map(|it| it.source.extent.stored).filter(|(head, _)| head.sequence >= last);
    let latest = [
        hole.and_then(|hole| hole.before),
        later_run.map(|run| run.first_time),
        note.or(next_note).map(Removed::latest),
        stored.map(|(_, day)| day.end()).min(),
    ];
    let latest = latest.into_iter().flatten().min();
    // A neighbour that was recorded with a clock far ahead shows nothing.
    let earliest = earliest.into_iter().flatten().filter(|time| latest.is_none_or(|latest| *time <= latest)).max();

    let is_in_damaged_source = usable.iter().map(|it| &it.source.extent).any(|extent| {
        extent.has_damage && extent.runs.first().is_none_or(|run| run.before.sequence <= last) && first <= extent.end()
    });
    let cause = match note {
        _ if hole.is_some_and(|hole| hole.is_damage) => GapCause::Damaged,
        Some(note) if note.archive.is_empty() => GapCause::Expired,
        _ if is_in_damaged_source => GapCause::Damaged,
        Some(note) => GapCause::Archived(note.archive.clone()),
        None => GapCause::Absent,
    };
    RecordGap { records: Sequences { first, last }, earliest, latest, cause }
}

/// Drops the gaps outside the filter's period, and joins neighbours with the same cause.
fn within_period(steps: Vec<Step>, filter: &Filter) -> Vec<Step> {
    let mut kept: Vec<Step> = Vec::new();
    for step in steps {
        if let Step::Gap(gap) = &step {
            let is_absorbed =
                |earlier: &mut Step| if let Step::Gap(earlier) = earlier { earlier.absorb(gap) } else { false };
            if !gap.meets(filter) || kept.last_mut().is_some_and(is_absorbed) {
                continue;
            }
        }
        kept.push(step);
    }
    kept
}
