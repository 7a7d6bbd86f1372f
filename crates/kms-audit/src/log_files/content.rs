//! The content of a day's file, compressed or not.

use super::gzip::CompressedDay;
use crate::{Volume, VolumeFile};
use std::io;

/// The content of a day.
#[derive(Debug)]
pub(crate) enum Content {
    Plain(Box<dyn VolumeFile>),
    Compressed(Box<CompressedDay>),
}

impl Content {
    /// Opens a compressed file.
    pub(crate) fn compressed(volume: &dyn Volume, name: &str) -> io::Result<Self> {
        let day = CompressedDay::open(volume.open(name)?, name)?;
        Ok(Self::Compressed(Box::new(day)))
    }

    /// Returns the length in bytes, of the plain file.
    pub(crate) fn length(&self) -> io::Result<u64> {
        match self {
            Self::Plain(file) => file.length(),
            Self::Compressed(day) => Ok(day.length()),
        }
    }

    /// Reads bytes at an offset in the plain content; fewer than requested only at its end.
    pub(crate) fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match self {
            Self::Plain(file) => file.read_at(buffer, offset),
            Self::Compressed(day) => day.read_at(buffer, offset),
        }
    }
}
