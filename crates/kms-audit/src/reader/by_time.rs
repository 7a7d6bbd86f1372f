//! Lists the records of several Regions, one by one and in limited memory.

use super::{Entry, History, Reading, RecordGap};
use crate::{Filter, Found};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Bytes of records that are sorted among each other. A log is in the order in which requests have ended, which differs
/// little from that of their times.
const WINDOW_BYTES: usize = 24 * 1024 * 1024;

/// What a list has next.
#[derive(Debug)]
pub enum Listed {
    /// A matching record.
    Record(Box<Found>),
    /// Records of a Region that were not searched.
    Gap(RegionName, RecordGap),
    /// The Region has more matching records than the limit.
    Limit(RegionName),
    /// The rest of the Region's records cannot be read.
    Failed(RegionName, io::Error),
}

/// The list of one Region.
struct List {
    region: RegionName,
    /// `None` after the end.
    reading: Option<Reading>,
    page: std::vec::IntoIter<Found>,
    left: usize,
}

impl History {
    /// Lists the first `limit` matching records, in the order of the log.
    pub fn list(self: &Arc<Self>, filter: &Filter, limit: usize) -> impl Iterator<Item = Listed> + use<> {
        let region = self.log.region().clone();
        List { region, reading: Some(self.read(filter, None)), page: Vec::new().into_iter(), left: limit }
    }
}

impl Iterator for List {
    type Item = Listed;

    fn next(&mut self) -> Option<Listed> {
        loop {
            let reading = self.reading.as_mut()?;
            if let Some(found) = self.page.next() {
                if self.left == 0 {
                    self.reading = None;
                    return Some(Listed::Limit(self.region.clone()));
                }
                self.left -= 1;
                return Some(Listed::Record(Box::new(found)));
            }

            match reading.next()? {
                Ok(Entry::Page(page)) => self.page = page.found.into_iter(),
                Ok(Entry::Gap(gap)) => return Some(Listed::Gap(self.region.clone(), gap)),
                Err(error) => return Some(Listed::Failed(self.region.clone(), error)),
            }
        }
    }
}

/// Merges the lists of several Regions by time. Records with the same time are in the order of the lists.
pub fn by_time<L: Iterator<Item = Listed>>(lists: Vec<L>) -> impl Iterator<Item = Listed> {
    let mut lists: Vec<(Timestamp, Option<L>)> =
        lists.into_iter().map(|list| (Timestamp::default(), Some(list))).collect();
    let mut window: BTreeMap<(Timestamp, usize, u64), Box<Found>> = BTreeMap::new();
    let mut bytes = 0;
    let mut count = 0;

    std::iter::from_fn(move || {
        while bytes <= WINDOW_BYTES {
            let open = lists.iter_mut().enumerate().filter(|(_, (_, list))| list.is_some());
            let Some((index, (reached, list))) = open.min_by_key(|(_, (reached, _))| *reached) else { break };
            match list.as_mut().and_then(Iterator::next) {
                Some(Listed::Record(found)) => {
                    *reached = found.event.time;
                    bytes += found.text.len();
                    count += 1;
                    window.insert((found.event.time, index, count), found);
                }
                Some(other) => return Some(other),
                None => *list = None,
            }
        }

        let (_, found) = window.pop_first()?;
        bytes -= found.text.len();
        Some(Listed::Record(found))
    })
}
