//! Finds out which sources have the same chain.
//!
//! A record's hash covers all earlier records. So two sources agree up to some record and never after it, and a bisection
//! finds that record. After a snapshot a Region has two branches with a common beginning. After a lost disk they have none.

use super::Source;
use kms_types::Timestamp;
use std::io;

/// How two sources compare at the records whose hashes both know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Relation {
    /// The last record that is equal; zero if there is none.
    pub(super) agrees_to: u64,
    /// Whether a later one differs.
    pub(super) parts: bool,
}

/// The relation of each source to each earlier one.
#[derive(Debug)]
pub(super) struct Relations(Vec<Vec<Relation>>);

/// One chain from its first record to its last known one.
#[derive(Clone, Debug)]
pub(super) struct Branch {
    /// The sources whose records are all in this chain.
    pub(super) members: Vec<usize>,
    /// The sources of other branches that have its beginning, each with the last record in common.
    pub(super) neighbours: Vec<(usize, u64)>,
    /// The last record that it has in common with an earlier branch, which yields the records up to there.
    pub(super) shared_to: u64,
    /// Its last known record, and the time of that.
    pub(super) end: u64,
    pub(super) end_time: Timestamp,
}

impl Relations {
    pub(super) fn of(sources: &[Source]) -> io::Result<Self> {
        let mut all = Vec::new();
        for (index, source) in sources.iter().enumerate() {
            all.push(sources.iter().take(index).map(|earlier| relation(source, earlier)).collect::<io::Result<_>>()?);
        }
        Ok(Self(all))
    }

    pub(super) fn between(&self, one: usize, other: usize) -> Relation {
        self.0.get(one.max(other)).and_then(|row| row.get(one.min(other))).copied().unwrap_or_default()
    }
}

fn relation(one: &Source, other: &Source) -> io::Result<Relation> {
    let common = intersection(&known_ranges(one), &known_ranges(other));
    let nth = |mut index: u64| {
        for &(first, last) in &common {
            if index <= last - first {
                return first + index;
            }
            index -= last - first + 1;
        }
        0
    };

    // Records before `low` agree, and those from `high` on differ. Most sources agree at the last one, or at none.
    let mut low = 0;
    let mut high = common.iter().fold(0_u64, |count, (first, last)| count.saturating_add(last - first + 1));
    let mut found = Relation::default();
    let mut probes = [high.saturating_sub(1), 0].into_iter();
    while low < high {
        let probe = probes.next().unwrap_or(low + (high - low) / 2);
        let Some((tried, agrees)) = compare_near(one, other, (low..=probe).rev().map(|index| (index, nth(index))))?
        else {
            low = probe + 1;
            continue;
        };

        if agrees {
            found.agrees_to = nth(tried);
            low = probe + 1;
        } else {
            found.parts = true;
            high = tried;
        }
    }
    Ok(found)
}

/// Compares the first of some records, or an earlier one if that is damaged. Returns its index and whether it agrees.
fn compare_near(
    one: &Source,
    other: &Source,
    mut candidates: impl Iterator<Item = (u64, u64)>,
) -> io::Result<Option<(u64, bool)>> {
    // The steps grow, because damage takes a whole block.
    let mut step = 0;
    while let Some((index, sequence)) = candidates.nth(step) {
        if let Some((ours, theirs)) = one.hash_of(sequence)?.zip(other.hash_of(sequence)?) {
            return Ok(Some((index, ours == theirs)));
        }
        step = 2 * step + 1;
    }
    Ok(None)
}

/// Returns the ranges of records whose hashes a source knows, in order and without overlaps.
fn known_ranges(source: &Source) -> Vec<(u64, u64)> {
    let runs = source.extent.runs.iter().map(|run| (run.before.sequence + 1, run.last.sequence));
    let mut ranges: Vec<(u64, u64)> = runs.chain(source.extent.heads().map(|it| (it.sequence, it.sequence))).collect();
    ranges.sort_unstable();

    let mut joined: Vec<(u64, u64)> = Vec::new();
    for (first, last) in ranges {
        match joined.last_mut().filter(|(_, end)| first - 1 <= *end) {
            Some((_, end)) => *end = last.max(*end),
            None => joined.push((first, last)),
        }
    }
    joined
}

fn intersection(one: &[(u64, u64)], other: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut common = Vec::new();
    for &(first, last) in one {
        let touching = other.iter().skip(other.partition_point(|(_, end)| *end < first));
        common.extend(
            touching.take_while(|(begin, _)| *begin <= last).map(|(begin, end)| (first.max(*begin), last.min(*end))),
        );
    }
    common
}

/// Groups the sources into branches, oldest first.
pub(super) fn branches(sources: &[Source], relations: &Relations) -> Vec<Branch> {
    let mut newest_first: Vec<(usize, &Source)> =
        sources.iter().enumerate().filter(|(_, source)| source.is_own_log || source.extent.end() > 0).collect();
    newest_first.sort_by_key(|(_, source)| std::cmp::Reverse((source.is_own_log, source.extent.end_time())));

    let mut branches: Vec<Branch> = Vec::new();
    for (index, source) in newest_first {
        let to_members =
            |branch: &Branch| branch.members.iter().map(|it| relations.between(index, *it)).collect::<Vec<_>>();
        let fits = |branch: &Branch| to_members(branch).iter().all(|relation| !relation.parts);
        let agrees = |branch: &Branch| to_members(branch).iter().any(|relation| relation.agrees_to > 0);

        let by_hashes = branches.iter().position(|branch| fits(branch) && agrees(branch));
        let by_times = branches.iter().rposition(|branch| fits(branch) && leads_to(source, branch, sources));
        let end = source.extent.end();
        let end_time = source.extent.end_time();
        match by_hashes.or(by_times).and_then(|at| branches.get_mut(at)) {
            Some(branch) => {
                branch.members.push(index);
                (branch.end, branch.end_time) = (branch.end, branch.end_time).max((end, end_time));
            }
            None => branches.push(Branch { members: vec![index], neighbours: Vec::new(), shared_to: 0, end, end_time }),
        }
    }

    branches.reverse();
    join_beginnings(&mut branches, relations);
    branches
}

/// Returns whether a source that has no record in common with a branch can be an earlier part of it, with a gap between
/// them: the branch continues with a later record, and the Region has declared no loss meanwhile.
fn leads_to(source: &Source, branch: &Branch, sources: &[Source]) -> bool {
    let end = source.extent.end();
    let end_time = source.extent.end_time();
    let extents = || branch.members.iter().filter_map(|member| sources.get(*member)).map(|member| &member.extent);

    let runs = extents().flat_map(|it| &it.runs).map(|run| (run.before.sequence, run.first_time));
    let notes = extents().flat_map(|it| &it.removed).map(|removed| (removed.last.sequence, removed.latest()));
    // A log whose last segments were deleted has only its head file to show how it continues.
    let stored = extents().filter_map(|it| it.stored).map(|(head, day)| (head.sequence, day.end()));
    let next = runs.chain(notes).chain(stored).filter(|(sequence, _)| *sequence >= end).min();
    let Some((_, next_time)) = next else { return false };

    let mut losses = sources.iter().flat_map(|source| &source.extent.losses);
    end_time <= next_time && !losses.any(|loss| (end_time..=next_time).contains(&loss.time))
}

/// Lets each branch use the sources of the others for the records that they have in common.
fn join_beginnings(branches: &mut [Branch], relations: &Relations) {
    let members: Vec<Vec<usize>> = branches.iter().map(|branch| branch.members.clone()).collect();
    for (index, branch) in branches.iter_mut().enumerate() {
        for (other_index, others) in members.iter().enumerate().filter(|(other_index, _)| *other_index != index) {
            let pairs =
                branch.members.iter().flat_map(|ours| others.iter().map(|theirs| relations.between(*ours, *theirs)));
            let common_to = pairs.map(|relation| relation.agrees_to).max().unwrap_or_default();

            if common_to > 0 {
                branch.neighbours.extend(others.iter().map(|other| (*other, common_to)));
            }
            if other_index < index {
                branch.shared_to = branch.shared_to.max(common_to);
            }
        }
    }
}
