//! The counts of all keys, in blocks of a minute, five minutes or an hour, and which of them are kept.

use crate::cells::Cells;
use crate::expirations::Expirations;
use crate::{Expiring, LogPosition, Operation};
use kms_types::{AccountId, KeyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Most memory of the counts, in bytes. The stored form is no larger. [`SERIES_FOR_ALL_TIME`] fit with all details.
pub const BYTES_MAX: usize = 32 * 1024 * 1024;
/// Number of series, each of a key and an operation, that can count requests in every minute of 455 days without a loss of
/// detail.
pub const SERIES_FOR_ALL_TIME: usize = 200;
/// Memory of a block besides its cells, in bytes.
const BLOCK_BYTES: usize = 64;
/// Memory of a key, in bytes.
const KEY_BYTES: usize = 96;

/// Minutes of an hour. Blocks change their length by whole hours.
const HOUR: u32 = 60;
const DAY: u32 = 24 * HOUR;
/// Lengths of blocks, in minutes, each with the age to which it is kept (GetMetricStatistics, CloudWatch API Reference).
pub(crate) const KEPT: [(u32, u32); 3] = [(1, 15 * DAY), (5, 63 * DAY), (HOUR, 455 * DAY)];
/// With too many figures, this much is kept by minute as long as older blocks can be joined or dropped.
const DETAIL_MIN: u32 = DAY;
/// Series are numbered by key and operation: this many for a key.
const SERIES_OF_KEY: u64 = 32;

/// Returns the minute of an instant, counted from 1970.
pub(crate) fn minute_of(time: Timestamp) -> u32 {
    u32::try_from(time.millis() / 60_000).unwrap_or(u32::MAX)
}

/// Successful requests that are to be added together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch(BTreeMap<u32, BTreeMap<(AccountId, KeyId, Operation), u64>>);

impl Batch {
    /// Counts successful requests with a key.
    pub fn count(&mut self, time: Timestamp, account: AccountId, key: KeyId, operation: Operation, requests: u64) {
        *self.0.entry(minute_of(time)).or_default().entry((account, key, operation)).or_default() += requests;
    }
}

/// The counts of one span of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// Its length in minutes.
    pub(crate) minutes: u32,
    pub(crate) cells: Cells,
}

impl Block {
    pub(crate) fn bytes(&self) -> usize {
        self.cells.as_bytes().len() + BLOCK_BYTES
    }
}

/// The figures of one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The number of each key that has counts.
    pub(crate) keys: BTreeMap<(AccountId, KeyId), u64>,
    /// Higher than all numbers of keys.
    pub(crate) next_number: u64,
    /// By their first minute. They do not overlap.
    pub(crate) blocks: BTreeMap<u32, Block>,
    /// The first minutes of the blocks of each length, as in [`KEPT`].
    pub(crate) first: [u32; 3],
    pub(crate) expirations: Expirations,
    /// The place in the audit log up to which requests are counted.
    pub position: Option<LogPosition>,
    /// Memory of the blocks, in bytes.
    pub(crate) block_bytes: usize,
}

impl Figures {
    /// Adds requests. Those that are older than all kept blocks are left out.
    pub fn add(&mut self, batch: Batch) {
        for (minute, counts) in batch.0 {
            let Some(length) = self.length_at(minute) else { continue };
            let mut cells: Vec<(u64, u64)> = Vec::with_capacity(counts.len());
            for ((account, key, operation), count) in counts {
                cells.push((self.number_of(account, key) * SERIES_OF_KEY + operation_number(operation), count));
            }
            cells.sort_unstable();
            self.merge(minute - minute % length, length, cells.into_iter());
        }
    }

    /// Drops the counts since a time, rounded up to an hour. They are to be added again from the first record on.
    pub fn forget_since(&mut self, time: Timestamp) {
        let first = minute_of(time).checked_next_multiple_of(HOUR).unwrap_or(u32::MAX);
        let later = self.blocks.split_off(&first);
        self.block_bytes -= later.values().map(Block::bytes).sum::<usize>();
        // No block is left since then, so all lengths are possible again.
        self.first = self.first.map(|kept| kept.min(first));
        self.position = None;
    }

    /// Returns whether [`Self::tidy`] was called with a time far after this one. Then the clock was ahead, and present
    /// requests would count without detail or not at all until [`Self::forget_since`].
    #[must_use]
    pub fn are_ahead_of(&self, now: Timestamp) -> bool {
        let [minutes, ..] = self.first;
        minutes > minute_of(now).saturating_add(DAY)
    }

    /// Returns whether the counts of this time are still kept.
    #[must_use]
    pub fn reach_back_to(&self, time: Timestamp) -> bool {
        self.length_at(minute_of(time)).is_some()
    }

    /// Adds the keys whose imported material expires, as they are now.
    pub fn observe(&mut self, now: Timestamp, expiring: impl IntoIterator<Item = Expiring>) {
        self.expirations.observe(now, expiring);
    }

    /// Returns the keys of an account whose imported material was to expire at some time since `since`.
    #[must_use]
    pub fn expiring(&self, account: AccountId, since: Timestamp) -> BTreeSet<KeyId> {
        let since = minute_of(since);
        let Expirations(spans) = &self.expirations;
        let recent = spans
            .iter()
            .filter(|((owner, _), spans)| *owner == account && spans.last().is_some_and(|span| span.last >= since));
        recent.map(|((_, key), _)| *key).collect()
    }

    /// Joins and drops blocks that are old, or more than the memory allows.
    pub fn tidy(&mut self, now: Timestamp) {
        self.tidy_within(now, BYTES_MAX);
    }

    fn tidy_within(&mut self, now: Timestamp, bytes_max: usize) {
        let now = minute_of(now);
        let first = KEPT.map(|(_, age)| whole_hour(now.saturating_sub(age)));
        let mut has_dropped = self.raise(first);
        while self.bytes() > bytes_max {
            let Some((first, drops)) = self.with_less_detail(now) else { break };
            has_dropped |= self.raise(first) | drops;
            if drops {
                self.forget_unused_keys();
                has_dropped = false;
            }
        }
        if has_dropped {
            self.forget_unused_keys();
        }
        self.expirations.drop_before(self.first[2]);
    }

    /// Returns an estimate of the memory in use, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.block_bytes + self.keys.len() * KEY_BYTES + self.expirations.bytes()
    }

    /// Chooses what to give up next: first minutes, then five minutes, then hours, and the last day at the end. Returns the
    /// new first minutes, and whether blocks are dropped by them.
    fn with_less_detail(&self, now: u32) -> Option<([u32; 3], bool)> {
        let detailed = whole_hour(now.saturating_sub(DETAIL_MIN));
        let next_hour = |from: u32, length: u32| {
            let next = self.blocks.range(from..detailed.max(from)).find(|(_, block)| block.minutes == length);
            next.map(|(start, _)| whole_hour(*start) + HOUR)
        };
        let [minutes, fives, hours] = self.first;
        if let Some(next) = next_hour(minutes, 1) {
            return Some(([next, fives, hours], false));
        }
        if let Some(next) = next_hour(fives, 5) {
            return Some(([minutes.max(next), next, hours], false));
        }
        let (oldest, block) = self.blocks.first_key_value()?;
        let next = oldest + block.minutes;
        Some(([minutes.max(next), fives.max(next), next], true))
    }

    /// Moves the first minutes of the lengths forward, never back. Returns whether blocks were dropped.
    fn raise(&mut self, first: [u32; 3]) -> bool {
        let before = self.first;
        for (ours, new) in self.first.iter_mut().zip(first) {
            *ours = (*ours).max(new);
        }
        let [minutes, fives, hours] = self.first;
        let kept = self.blocks.split_off(&hours);
        let dropped = std::mem::replace(&mut self.blocks, kept);
        self.block_bytes -= dropped.values().map(Block::bytes).sum::<usize>();
        self.join(before[1]..fives, HOUR);
        self.join(fives.max(before[0])..minutes, 5);
        !dropped.is_empty()
    }

    /// Joins shorter blocks to ones of a length.
    fn join(&mut self, range: Range<u32>, length: u32) {
        if range.is_empty() {
            return;
        }
        let shorter = self.blocks.range(range).filter(|(_, block)| block.minutes < length);
        let shorter: Vec<u32> = shorter.map(|(start, _)| *start).collect();
        for start in shorter {
            let Some(block) = self.blocks.remove(&start) else { continue };
            self.block_bytes -= block.bytes();
            self.merge(start - start % length, length, block.cells.iter());
        }
    }

    /// Adds cells to a block.
    fn merge(&mut self, start: u32, minutes: u32, cells: impl Iterator<Item = (u64, u64)>) {
        let before = self.blocks.remove(&start);
        self.block_bytes -= before.as_ref().map_or(0, Block::bytes);
        let block = Block { minutes, cells: before.map(|block| block.cells).unwrap_or_default().plus(cells) };
        self.block_bytes += block.bytes();
        self.blocks.insert(start, block);
    }

    /// Returns the length of the block that holds a minute; `None` for one that is not kept.
    pub(crate) fn length_at(&self, minute: u32) -> Option<u32> {
        let lengths = KEPT.iter().zip(self.first);
        lengths.into_iter().find(|(_, first)| minute >= *first).map(|((length, _), _)| *length)
    }

    fn number_of(&mut self, account: AccountId, key: KeyId) -> u64 {
        let number = *self.keys.entry((account, key)).or_insert(self.next_number);
        self.next_number = self.next_number.max(number + 1);
        number
    }

    fn forget_unused_keys(&mut self) {
        let cells = self.blocks.values().flat_map(|block| block.cells.iter());
        // Unlike `collect`, this needs no memory for repeated numbers.
        let mut used = BTreeSet::<u64>::new();
        used.extend(cells.map(|(series, _)| series / SERIES_OF_KEY));
        self.keys.retain(|_, number| used.contains(number));
        self.next_number = used.last().map_or(0, |last| last + 1);
    }

    /// Visits the counts of some series in a range of minutes: index of the series, first minute and length of the block,
    /// count.
    pub(crate) fn visit(
        &self,
        range: Range<u32>,
        wanted: &[(AccountId, KeyId, Operation)],
        mut see: impl FnMut(usize, (u32, u32), u64),
    ) {
        let numbered = wanted.iter().enumerate().filter_map(|(index, (account, key, operation))| {
            let number = self.keys.get(&(*account, *key))?;
            Some((number * SERIES_OF_KEY + operation_number(*operation), index))
        });
        let mut wanted: Vec<(u64, usize)> = numbered.collect();
        wanted.sort_unstable();
        if range.is_empty() || wanted.is_empty() {
            return;
        }
        for (start, block) in self.blocks.range(range) {
            let mut rest = wanted.as_slice();
            for (series, count) in block.cells.iter() {
                rest = rest.get(rest.partition_point(|(other, _)| *other < series)..).unwrap_or_default();
                let same = rest.iter().take_while(|(other, _)| *other == series);
                same.for_each(|(_, index)| see(*index, (*start, block.minutes), count));
                if rest.is_empty() {
                    break;
                }
            }
        }
    }

    /// Returns the keys of an account and the operations that were counted for them since a time.
    #[must_use]
    pub fn counted(&self, account: AccountId, since: Timestamp) -> BTreeSet<(KeyId, Operation)> {
        let blocks = self.blocks.range(minute_of(since)..);
        // Unlike `collect`, this needs no memory for repeated numbers.
        let mut series = BTreeSet::<u64>::new();
        series.extend(blocks.flat_map(|(_, block)| block.cells.iter()).map(|(series, _)| series));
        let mut counted = BTreeSet::new();
        for ((owner, key), number) in &self.keys {
            if *owner == account {
                let first = number * SERIES_OF_KEY;
                let operations = Operation::ALL.into_iter();
                let used = operations.filter(|operation| series.contains(&(first + operation_number(*operation))));
                counted.extend(used.map(|operation| (*key, operation)));
            }
        }
        counted
    }
}

const fn whole_hour(minute: u32) -> u32 {
    minute - minute % HOUR
}

fn operation_number(operation: Operation) -> u64 {
    u64::from(operation as u8)
}

#[cfg(test)]
mod tests;
