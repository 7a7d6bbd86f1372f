//! Builds the summary of a piece from its lines: into a file, or into a fingerprint for verification.

use super::calls::Grouping;
use super::{Calls, HEADER_BYTES, Header, Term, Times, Version, bloom};
use crate::VolumeFile;
use crate::event::RawEvent;
use crate::log_files::{BLOCK, block_of, length};
use crate::volume::Appender;
use sha2::{Digest as _, Sha256};
use std::io::{self, Write};

/// Filters do not compress, and the calls are few.
const LEVEL: i32 = 1;

/// Takes every line of a piece, and writes the entries of its blocks.
#[derive(Debug)]
pub(crate) struct Summariser<W> {
    entries: W,
    version: Version,
    /// Bytes of the lines so far.
    piece_length: u64,
    piece_times: Times,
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
            piece_length: 0,
            piece_times: Times::NONE,
            calls: Grouping::new(version),
            block: 0,
            times: Times::NONE,
            terms: Vec::new(),
        }
    }

    /// Adds the next line, without its end.
    pub(crate) fn add(&mut self, line: &[u8]) -> io::Result<()> {
        self.end_blocks_before(block_of(self.piece_length))?;
        self.piece_length += length(line.len()) + 1;

        let text = str::from_utf8(line).unwrap_or_default();
        if let Some(event) = RawEvent::parse_text(text) {
            event.add_terms(&mut self.terms);
            self.times.include(Times::of(event.time()));
            self.calls.add(text, event.time());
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

            self.piece_times.include(self.times);
            self.block += 1;
            self.times = Times::NONE;
            self.terms.clear();
        }
        Ok(())
    }

    fn end(mut self) -> io::Result<(W, Header, Option<Calls>)> {
        self.end_blocks_before(self.piece_length.div_ceil(BLOCK))?;
        let header =
            Header { version: self.version, piece_length: self.piece_length, times: self.piece_times, calls_at: 0 };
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
        let (entries, mut header, calls) = self.end()?;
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
