//! Builds the summary of a segment from the fields of its records: in memory while the segment is written, into a file, or
//! into a fingerprint for verification.

use super::calls::Grouping;
use super::{Calls, HEADER_BYTES, Header, Term, Times, Version, bloom};
use crate::fields::Fields;
use crate::log_files::{BLOCK, block_of, length};
use crate::volume::Appender;
use crate::{Head, VolumeFile};
use sha2::{Digest as _, Sha256};
use std::io::{self, Write};

/// Filters do not compress, and the calls are few.
const LEVEL: i32 = 1;

/// Takes every line of a segment, and writes the entries of its blocks.
#[derive(Debug)]
pub(crate) struct Summariser<W> {
    entries: W,
    version: Version,
    /// Bytes of the lines so far.
    segment_length: u64,
    segment_times: Times,
    calls: Grouping,
    /// The number of the block whose lines are being added, with their times and terms.
    block: u64,
    times: Times,
    terms: Vec<Term>,
}

impl<W: Write> Summariser<W> {
    pub(crate) fn new(entries: W, version: Version) -> Self {
        Self {
            entries,
            version,
            segment_length: 0,
            segment_times: Times::NONE,
            calls: Grouping::new(version),
            block: 0,
            times: Times::NONE,
            terms: Vec::new(),
        }
    }

    /// Returns the bytes of the lines so far.
    pub(crate) const fn segment_length(&self) -> u64 {
        self.segment_length
    }

    /// Parses and adds the next line, without its end.
    pub(crate) fn add_line(&mut self, line: &[u8]) -> io::Result<()> {
        self.add(line, Fields::parse(line).as_ref())
    }

    /// Adds the next line, without its end. It has no fields if it is not a record.
    pub(crate) fn add(&mut self, line: &[u8], fields: Option<&Fields>) -> io::Result<()> {
        self.end_blocks_before(block_of(self.segment_length))?;
        self.segment_length += length(line.len()) + 1;

        if let Some(fields) = fields.filter(|fields| fields.is_summarised) {
            self.terms.extend(&fields.terms);
            self.times.include(Times::of(fields.time));
            self.calls.add(&fields.call, line, fields.time);
        } else {
            self.times = Times::ANY;
            self.calls.give_up();
        }
        Ok(())
    }

    fn end_blocks_before(&mut self, next: u64) -> io::Result<()> {
        while self.block < next {
            self.terms.sort_unstable();
            self.terms.dedup();
            // Every search reads a block with a line that cannot be parsed.
            let filter = if self.times == Times::ANY { Vec::new() } else { bloom::of(&self.terms) };

            let numbers = [self.times.earliest, self.times.latest, length(filter.len())];
            self.entries.write_all(numbers.map(u64::to_le_bytes).as_flattened())?;
            self.entries.write_all(&filter)?;

            self.segment_times.include(self.times);
            self.block += 1;
            self.times = Times::NONE;
            self.terms.clear();
        }
        Ok(())
    }

    fn end(mut self) -> io::Result<(W, Header, Option<Calls>)> {
        self.end_blocks_before(self.segment_length.div_ceil(BLOCK))?;
        let header = Header {
            version: self.version,
            segment_length: self.segment_length,
            times: self.segment_times,
            calls_at: 0,
        };
        Ok((self.entries, header, self.calls.finish()))
    }
}

/// A summary that is written into a file.
pub(crate) type SummaryFile<'a> = Summariser<zstd::Encoder<'static, Appender<'a>>>;

impl<'a> SummaryFile<'a> {
    /// Begins the summary in an empty file.
    pub(crate) fn create(file: &'a mut dyn VolumeFile) -> io::Result<Self> {
        Ok(Self::new(frame(Appender { file, end: HEADER_BYTES as u64 })?, Version::Present))
    }

    /// Writes the rest of the summary, and syncs its file.
    pub(crate) fn finish(self) -> io::Result<()> {
        let (entries, header, calls) = self.end()?;
        finish_file(entries, header, calls.as_ref())
    }
}

impl Summariser<Vec<u8>> {
    /// Ends the summary of a segment whose last record is `last`.
    pub(crate) fn close(self, last: Head) -> io::Result<WrittenSummary> {
        let (entries, header, calls) = self.end()?;
        Ok(WrittenSummary { entries, header, calls, last })
    }
}

/// The summary of the records that the writer has put into a closed segment.
#[derive(Debug)]
pub(crate) struct WrittenSummary {
    entries: Vec<u8>,
    header: Header,
    calls: Option<Calls>,
    last: Head,
}

impl WrittenSummary {
    /// Returns whether a file with an unbroken chain, this length and this last record has exactly these records.
    pub(crate) fn is_of(&self, segment_length: u64, last: Option<Head>) -> bool {
        self.header.segment_length == segment_length && Some(self.last) == last
    }

    /// Writes the summary into an empty file, and syncs it.
    pub(crate) fn store(&self, file: &mut dyn VolumeFile) -> io::Result<()> {
        let mut entries = frame(Appender { file, end: HEADER_BYTES as u64 })?;
        entries.write_all(&self.entries)?;
        finish_file(entries, self.header, self.calls.as_ref())
    }
}

fn finish_file(entries: zstd::Encoder<'_, Appender<'_>>, mut header: Header, calls: Option<&Calls>) -> io::Result<()> {
    let mut out = entries.finish()?;

    if let Some(calls) = calls {
        header.calls_at = out.end;
        let mut calls_frame = frame(out)?;
        calls.write(&mut calls_frame)?;
        out = calls_frame.finish()?;
    }

    out.file.write_at(&header.to_bytes(), 0)?;
    out.file.sync()
}

fn frame(out: Appender<'_>) -> io::Result<zstd::Encoder<'static, Appender<'_>>> {
    let mut encoder = zstd::Encoder::new(out, LEVEL)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}

/// The hash of a summary before compression, whose bytes can change with the library.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    hash: Sha256,
    bytes: u64,
}

impl Fingerprint {
    /// Ends the fingerprint after the entries of the blocks.
    pub(super) fn finish(mut self, times: Times, calls: Option<&Calls>) -> io::Result<[u8; 32]> {
        let entries_length = self.bytes;
        if let Some(calls) = calls {
            calls.write(&mut self)?;
        }
        self.hash.update([entries_length, times.earliest, times.latest].map(u64::to_le_bytes).as_flattened());
        Ok(self.hash.finalize().into())
    }
}

impl Write for Fingerprint {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hash.update(bytes);
        self.bytes += length(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Summariser<Fingerprint> {
    /// Returns the fingerprint of the right summary of these lines.
    pub(crate) fn fingerprint(self) -> io::Result<[u8; 32]> {
        let (fingerprint, header, calls) = self.end()?;
        fingerprint.finish(header.times, calls.as_ref())
    }
}
