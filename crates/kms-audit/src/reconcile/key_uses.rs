//! Finds every use of one key in every Region.

use crate::{Filter, Found, LogFiles, RecordHash, Search};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::iter::Peekable;

/// Number of recent uses among which a second copy of a record is recognised.
const RECENT_MAX: usize = 16_384;

/// One use of the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The Region.
    pub region: RegionName,
    /// The record.
    pub record: Found,
}

/// An iterator over the uses of a key in all Regions. It merges the logs by time, reading one record ahead in each. The
/// order is exact if each log is ordered by time. A record that a log and its copy both have is returned once.
#[derive(Debug)]
pub struct KeyUses {
    logs: Vec<(RegionName, Peekable<Search>)>,
    recent: (BTreeSet<RecordHash>, VecDeque<RecordHash>),
}

impl KeyUses {
    /// Finds uses of a key in these logs, not before `from` and before `to`.
    #[must_use]
    pub fn new(logs: Vec<LogFiles>, key: KeyId, from: Option<Timestamp>, to: Option<Timestamp>) -> Self {
        let filter = Filter { key: Some(key), from, to, ..Filter::default() };
        let searches = logs.into_iter().map(|files| {
            let region = files.log().region().clone();
            (region, Search::new(files, filter.clone()).peekable())
        });
        Self { logs: searches.collect(), recent: Default::default() }
    }

    /// Remembers a record. Returns whether it is new.
    fn remember(&mut self, hash: RecordHash) -> bool {
        let (known, order) = &mut self.recent;
        if !known.insert(hash) {
            return false;
        }
        order.push_back(hash);
        if order.len() > RECENT_MAX {
            order.pop_front().map(|oldest| known.remove(&oldest));
        }
        true
    }

    fn earliest(&mut self) -> Option<io::Result<KeyUse>> {
        let mut earliest: Option<(Option<Timestamp>, usize)> = None;
        for (at, (_, search)) in self.logs.iter_mut().enumerate() {
            // Errors come first, so that an incomplete list is never taken for a complete one.
            let time = match search.peek() {
                None => continue,
                Some(Err(_)) => None,
                Some(Ok(found)) => Some(found.event.time),
            };
            if earliest.is_none_or(|(other, _)| time < other) {
                earliest = Some((time, at));
            }
        }
        let (region, search) = self.logs.get_mut(earliest?.1)?;
        let region = region.clone();
        search.next().map(|found| found.map(|record| KeyUse { region, record }))
    }
}

impl Iterator for KeyUses {
    type Item = io::Result<KeyUse>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.earliest()? {
                Ok(used) if !self.remember(used.record.event.head.hash) => {}
                other => return Some(other),
            }
        }
    }
}
