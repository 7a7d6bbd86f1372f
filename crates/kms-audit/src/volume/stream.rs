//! A file as a stream, for encoders and decoders.

use super::VolumeFile;
use crate::log_files::length;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// Appends to a file.
#[derive(Debug)]
pub(crate) struct Appender<'a> {
    pub(crate) file: &'a mut dyn VolumeFile,
    pub(crate) end: u64,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.end)?;
        self.end += length(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a file from an offset on.
#[derive(Debug)]
pub(crate) struct FileFrom {
    pub(crate) file: Arc<dyn VolumeFile>,
    pub(crate) place: u64,
}

impl Read for FileFrom {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.place)?;
        self.place += length(read);
        Ok(read)
    }
}
