//! The content of a segment's file, compressed or not. Offsets count from the start of the segment's day.

use super::legacy_gzip::CompressedDay;
use super::length;
use super::zstandard::CompressedSegment;
use crate::{Volume, VolumeFile};
use std::io;

/// The form of a compressed file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Codec {
    Zstandard,
    /// The form below format level 10.
    Gzip,
}

impl Codec {
    pub(crate) const ALL: [Self; 2] = [Self::Zstandard, Self::Gzip];

    /// Returns what is added to the name of the plain file.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Zstandard => ".zst",
            Self::Gzip => ".gz",
        }
    }
}

/// The content of a segment.
#[derive(Debug)]
pub(crate) struct Content {
    /// Offset of its first byte.
    start: u64,
    stored: Stored,
}

#[derive(Debug)]
enum Stored {
    Plain(Box<dyn VolumeFile>),
    Zstandard(Box<CompressedSegment>),
    Gzip(Box<CompressedDay>),
}

impl Content {
    /// Reads a plain file.
    pub(crate) const fn plain(file: Box<dyn VolumeFile>) -> Self {
        Self { start: 0, stored: Stored::Plain(file) }
    }

    /// Opens a compressed file.
    pub(crate) fn compressed(volume: &dyn Volume, name: &str, codec: Codec) -> io::Result<Self> {
        let file = volume.open(name)?;
        let stored = match codec {
            Codec::Zstandard => Stored::Zstandard(Box::new(CompressedSegment::open(file, name)?)),
            Codec::Gzip => Stored::Gzip(Box::new(CompressedDay::open(file, name)?)),
        };
        Ok(Self { start: 0, stored })
    }

    /// Sets the offset of the first byte.
    pub(crate) fn starting_at(self, start: u64) -> Self {
        Self { start, ..self }
    }

    /// Returns the offset of the first byte.
    pub(crate) const fn start(&self) -> u64 {
        self.start
    }

    /// Returns the length in bytes, before compression.
    pub(crate) fn length(&self) -> io::Result<u64> {
        match &self.stored {
            Stored::Plain(file) => file.length(),
            Stored::Zstandard(segment) => Ok(segment.length()),
            Stored::Gzip(day) => Ok(day.length()),
        }
    }

    /// Returns the offset after the last byte.
    pub(crate) fn end(&self) -> io::Result<u64> {
        Ok(self.start.saturating_add(self.length()?))
    }

    /// Reads at least one byte at an offset, or none at the end. Decompresses no further block only to fill the buffer.
    pub(crate) fn read_some(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let distance = offset.checked_sub(self.start).ok_or(io::ErrorKind::InvalidInput)?;
        match &mut self.stored {
            Stored::Plain(file) => file.read_at(buffer, distance),
            Stored::Zstandard(segment) => segment.read_some(buffer, distance),
            Stored::Gzip(day) => day.read_at(buffer, distance),
        }
    }

    /// Reads bytes at an offset; fewer than requested only at the end.
    pub(crate) fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.read_some(rest, offset.saturating_add(length(filled)))? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    }
}
