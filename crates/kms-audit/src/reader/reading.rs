//! Reads a history forwards or from its end. If a source has a hole, the others are asked for those records.

use super::plan::{Part, Step};
use super::{History, Pages, RecordGap, Source};
use crate::{Filter, Found, Hole, Page};
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;

/// What a reading yields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The next records or groups. There may be none.
    Page(Page),
    /// Records that no source has.
    Gap(RecordGap),
}

/// A search through a history, oldest first. It ends after an error.
pub struct Reading {
    history: Arc<History>,
    filter: Filter,
    tested: Option<BTreeSet<String>>,
    /// What is left to do. The last one comes next.
    tasks: Vec<Task>,
}

enum Task {
    Step(Step),
    /// A part whose first record is the next one that may be yielded.
    Begun(Part, Pages),
}

impl fmt::Debug for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reading").field("log", &self.history.log).finish_non_exhaustive()
    }
}

impl History {
    /// Begins a search. With `tested`, pages may have groups, as in [`crate::Search::with_groups`].
    #[must_use]
    pub fn read(self: &Arc<Self>, filter: &Filter, tested: Option<BTreeSet<String>>) -> Reading {
        self.reading(filter, tested, self.steps(filter))
    }

    fn reading(self: &Arc<Self>, filter: &Filter, tested: Option<BTreeSet<String>>, steps: Vec<Step>) -> Reading {
        let tasks = steps.into_iter().rev().map(Task::Step).collect();
        Reading { history: Arc::clone(self), filter: filter.clone(), tested, tasks }
    }

    /// Returns the last `count` matching records, newest last, and the gaps that may hide some of those.
    ///
    /// # Errors
    /// When a source cannot be read, or `continues` has returned `false`.
    pub fn tail(
        self: &Arc<Self>,
        filter: &Filter,
        count: usize,
        continues: &dyn Fn() -> bool,
    ) -> io::Result<(Vec<Found>, Vec<RecordGap>)> {
        let mut last: Vec<Found> = Vec::new();
        let mut gaps = Vec::new();
        for step in self.steps(filter).into_iter().rev() {
            if last.len() >= count {
                break;
            }
            let part = match step {
                Step::Read(part) => part,
                Step::Gap(gap) => {
                    gaps.push(gap);
                    continue;
                }
            };

            let mut tail = self.source(&part)?.holder.tail(filter, part.records, count - last.len(), continues)?;
            for hole in tail.holes {
                for entry in self.reading(filter, None, self.steps_for_hole(&part, hole, filter)) {
                    match entry? {
                        Entry::Page(page) => tail.found.extend(page.found),
                        Entry::Gap(gap) => gaps.push(gap),
                    }
                    keep_last(&mut tail.found, count - last.len());
                }
            }
            last.splice(..0, tail.found);
        }
        gaps.reverse();
        Ok((last, gaps))
    }

    fn source(&self, part: &Part) -> io::Result<&Source> {
        self.sources.get(part.source).ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }
}

/// Orders records of one chain, and drops all but the last ones.
fn keep_last(found: &mut Vec<Found>, count: usize) {
    found.sort_by_key(|found| found.event.head.sequence);
    found.dedup_by_key(|found| found.event.head.sequence);
    found.drain(..found.len().saturating_sub(count));
}

impl Reading {
    fn advance(&mut self, task: Task) -> io::Result<Entry> {
        let (mut part, mut pages) = match task {
            Task::Step(Step::Gap(gap)) => return Ok(Entry::Gap(gap)),
            Task::Step(Step::Read(part)) => {
                let pages =
                    self.history.source(&part)?.holder.search(&self.filter, part.records, self.tested.as_ref())?;
                (part, pages)
            }
            Task::Begun(part, pages) => (part, pages),
        };

        let mut page = pages()?;
        // A Region before version 0.6 ignores the range.
        page.found.retain(|found| (part.records.first..=part.records.last).contains(&found.event.head.sequence));
        if let Some(last) = page.found.last() {
            part.records.first = last.event.head.sequence.saturating_add(1);
        }

        let mut instead = Vec::new();
        if let Some(hole) = page.hole.take().and_then(|hole| clipped(hole, &part)) {
            instead = self.history.steps_for_hole(&part, hole, &self.filter);
            part.records.first = hole.records.last.saturating_add(1);
        }
        if !std::mem::take(&mut page.ended) {
            self.tasks.push(Task::Begun(part, pages));
        }
        self.tasks.extend(instead.into_iter().rev().map(Task::Step));
        Ok(Entry::Page(page))
    }
}

/// Returns the records of a hole that a part has yet to pass.
fn clipped(mut hole: Hole, part: &Part) -> Option<Hole> {
    hole.records.first = hole.records.first.max(part.records.first);
    hole.records.last = hole.records.last.min(part.records.last);
    (hole.records.first <= hole.records.last).then_some(hole)
}

impl Iterator for Reading {
    type Item = io::Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        let task = self.tasks.pop()?;
        Some(self.advance(task).inspect_err(|_| self.tasks.clear()))
    }
}
