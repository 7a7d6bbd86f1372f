//! Reads the journal, in which the writer syncs the newest records before the day's file.

use super::content::Content;
use super::{Line, LineKind, Lines, LogFiles, journal_file};
use crate::chain::SealedLine;
use crate::{Chain, LogName, Volume};
use std::io;

impl LogFiles {
    /// Returns the sequence number of the last record in the journal; `None` if it has none of the last day. After a
    /// power cut the day's file may lack this record until the Region starts again.
    ///
    /// # Errors
    /// If the journal cannot be read.
    pub fn last_journaled(&self) -> io::Result<Option<u64>> {
        let mut last = None;
        read(&*self.volume, &self.log, |_, sealed| {
            last = self.segments.last().is_some_and(|segment| segment.day == sealed.day).then_some(sealed.sequence);
            true
        })?;
        Ok(last)
    }
}

/// Reads the records of a journal in their order, and passes each to `next` until that returns `false`. Each half has
/// an unbroken part of the chain. Records between the two parts can be missing.
pub(crate) fn read(
    volume: &dyn Volume,
    log: &LogName,
    mut next: impl FnMut(&[u8], &SealedLine<'_>) -> bool,
) -> io::Result<()> {
    let (name, chain) = (journal_file(log.region()), Chain::new(log.clone()));
    let length = match volume.open(&name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?.length()?,
    };
    let lines = |start| volume.open(&name).map(|file| Lines::new(Content::plain(file), start));
    let mut halves = Vec::new();
    for start in [0, length / 2] {
        let first = lines(start)?.next_line()?.and_then(|line| whole(&chain, &line).map(|sealed| sealed.sequence));
        halves.extend(first.map(|sequence| (sequence, start)));
    }
    halves.sort_unstable();
    let mut passed = 0;
    for (_, start) in halves {
        let (mut lines, mut before) = (lines(start)?, None);
        while let Some(line) = lines.next_line()? {
            // Remains of earlier records may follow the newest one.
            let sealed = whole(&chain, &line).filter(|sealed| before.is_none_or(|hash| hash == sealed.previous));
            let Some(sealed) = sealed else { break };
            before = Some(sealed.hash);
            // The first half may extend into the second.
            if sealed.sequence > passed && !next(line.bytes, &sealed) {
                return Ok(());
            }
            passed = passed.max(sealed.sequence);
        }
    }
    Ok(())
}

fn whole<'a>(chain: &Chain, line: &Line<'a>) -> Option<SealedLine<'a>> {
    SealedLine::parse(line.bytes).filter(|sealed| line.kind == LineKind::Whole && chain.hash_of(sealed) == sealed.hash)
}
