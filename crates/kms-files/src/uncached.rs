//! Reads a file as its server has it, not as this machine remembers it.
//!
//! The client of a network file system trusts its cache while the server has promised to report changes, as with an NFS
//! delegation. A snapshot with memory brings back both the cache and the promise, so `stat` and `read` show an older file.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Bytes that one request asks for when the end of a file is searched.
const PROBE_BYTES: usize = 64 * 1024;

/// A file that is open for reading. Each read may take a round trip.
#[derive(Debug)]
pub struct UncachedFile {
    file: File,
    offset: u64,
}

impl UncachedFile {
    /// Opens a file.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: File::open(path)?, offset: 0 })
    }

    /// Returns the length of the file.
    pub fn length(&self) -> io::Result<u64> {
        length(&self.file)
    }

    /// Fills a buffer with the bytes at an offset.
    pub fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            let count = read_at(&self.file, buffer, offset)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            buffer = buffer.get_mut(count..).unwrap_or_default();
            offset += count as u64;
        }
        Ok(())
    }
}

impl Read for UncachedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = read_at(&self.file, buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Returns the length of a file that is open for reading. No other thread may use the file meanwhile.
pub fn length(file: &File) -> io::Result<u64> {
    let mut length = kms_platform::refreshed_length(file)?;

    // With a delegation, an NFS client never asks for the length. It does pass on a read beyond it.
    let mut buffer = vec![0; PROBE_BYTES];
    loop {
        match read_at(file, &mut buffer, length)? {
            0 => return Ok(length),
            count => length += count as u64,
        }
    }
}

fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    loop {
        match kms_platform::read_uncached(file, buffer, offset) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_refuses_unaligned_direct_reads_is_read_and_written_as_usual() {
        let contents: Vec<u8> = (0..=u8::MAX).cycle().take(10_001).collect();
        let mut named = tempfile::NamedTempFile::new().unwrap();
        io::Write::write_all(&mut named, &contents[..5]).unwrap();
        assert_eq!(length(named.as_file()).unwrap(), 5);
        io::Write::write_all(&mut named, &contents[5..]).unwrap();

        let mut file = UncachedFile::open(named.path()).unwrap();
        assert_eq!(file.length().unwrap(), 10_001);
        let mut read = Vec::new();
        file.read_to_end(&mut read).unwrap();
        assert_eq!(read, contents);

        let mut tail = [0; 3];
        file.read_exact_at(&mut tail, 9_998).unwrap();
        assert_eq!(tail, contents[9_998..]);
        assert_eq!(file.read_exact_at(&mut tail, 9_999).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}
