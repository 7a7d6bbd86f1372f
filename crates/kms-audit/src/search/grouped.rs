//! Joins the groups of calls of consecutive segments, so that a reader gets each kind of call once instead of once a segment.

use super::{Cursor, Page};
use crate::CallGroup;
use crate::log_files::{LogFiles, Segment, is_of_segment};
use crate::summary::{Question, Summary};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

/// Most segments that are joined at once, which bounds the time between two pages.
const SEGMENTS_MAX: usize = 128;
/// Bytes of different groups after which no further segment is joined.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The groups that a search has yet to return.
#[derive(Debug)]
pub(super) struct Grouped {
    /// The names in the encryption context whose values must be exact.
    tested: BTreeSet<String>,
    /// Ordered by their last times.
    waiting: VecDeque<CallGroup>,
    /// The emptied names that no page has listed yet.
    emptied: BTreeSet<String>,
}

impl Grouped {
    pub(super) const fn new(tested: BTreeSet<String>) -> Self {
        Self { tested, waiting: VecDeque::new(), emptied: BTreeSet::new() }
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Takes the first segments, as long as their groups can replace their records, up to one of `cut_segments`. Returns
    /// the position after them.
    pub(super) fn collect(
        &mut self,
        files: &LogFiles,
        question: &Question,
        segments: &mut VecDeque<Segment>,
        cut_segments: &[Segment],
    ) -> io::Result<Option<Cursor>> {
        let mut joined: BTreeMap<String, CallGroup> = BTreeMap::new();
        let mut bytes = 0;
        let mut end = None;
        for _ in 0..SEGMENTS_MAX {
            let Some(&segment) =
                segments.front().filter(|segment| bytes < BYTES_MAX && !cut_segments.contains(segment))
            else {
                break;
            };
            let content = match files.open(segment) {
                Err(error) if is_of_segment(&error) => break,
                opened => opened?,
            };
            let Some(summary) = Summary::open(files, segment, content.length()?)? else { break };
            let Some(calls) = summary.calls_within(question)? else { break };
            if !calls.emptied.is_disjoint(&self.tested) {
                break;
            }

            for mut group in calls.groups {
                let record = std::mem::take(&mut group.record);
                if let Some(known) = joined.get_mut(&record) {
                    known.include(&group);
                } else {
                    bytes += record.len();
                    joined.insert(record, group);
                }
            }
            self.emptied.extend(calls.emptied);
            end = Some(Cursor { day: segment.day, offset: content.end()? });
            segments.pop_front();
        }

        let mut groups: Vec<CallGroup> =
            joined.into_iter().map(|(record, group)| CallGroup { record, ..group }).collect();
        groups.sort_by_key(|group| group.last);
        self.waiting = groups.into();
        Ok(end)
    }

    /// Moves waiting groups into a page, until it has this many bytes.
    pub(super) fn fill(&mut self, page: &mut Page, bytes_max: usize) {
        page.emptied = std::mem::take(&mut self.emptied);

        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(group) = self.waiting.pop_front()
        {
            bytes += group.record.len();
            page.groups.push(group);
        }
    }
}
