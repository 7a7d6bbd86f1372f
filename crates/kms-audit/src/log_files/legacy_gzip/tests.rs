//! The gzip form of a day.

use super::*;
use crate::{MemoryVolume, RecordHash, Volume as _};
use flate2::write::GzEncoder;
use flate2::{Compression, GzBuilder};
use sha2::{Digest as _, Sha256};
use std::io::Write as _;

impl Index {
    /// Creates the index of a day before its compression, with zeros as offsets. It has the length of the final one.
    fn new(length: u64) -> Self {
        let block = block_length(length);
        let places = (0..length.div_ceil(block)).map(|_| 0).collect();
        Self { length, block, places }
    }

    /// Returns the first member of the file.
    fn member(&self) -> io::Result<Vec<u8>> {
        let numbers = [self.length, self.block].into_iter().chain(self.places.iter().copied());
        let numbers: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        let length = u16::try_from(numbers.len()).map_err(io::Error::other)?.to_le_bytes();
        let extra = [SUBFIELD.as_slice(), &length, &numbers].concat();
        GzBuilder::new().extra(extra).write(Vec::new(), Compression::default()).finish()
    }
}

/// Returns text that compresses like records, because most of it repeats.
fn text(lines: usize) -> Vec<u8> {
    let hash = |number: usize| RecordHash::from_bytes(Sha256::digest(number.to_string()).into());
    let line = |number: usize| format!("{{\"eventName\":\"Decrypt\",\"hash\":\"{}\"}}\n", hash(number));
    (0..lines).map(line).collect::<String>().into_bytes()
}

/// Compresses a day as the earlier versions did.
fn compressed(day: &[u8]) -> MemoryVolume {
    let mut index = Index::new(length(day.len()));
    let start = index.member().unwrap().len();
    let mut members = Vec::new();
    for (place, block) in index.places.iter_mut().zip(day.chunks(usize::try_from(index.block).unwrap())) {
        *place = length(start + members.len());
        let mut member = GzEncoder::new(&mut members, Compression::default());
        member.write_all(block).unwrap();
        member.finish().unwrap();
    }

    let volume = MemoryVolume::new();
    volume.put("day", day);
    volume.put("day.gz", &[index.member().unwrap(), members].concat());
    volume
}

fn read_all(volume: &MemoryVolume) -> io::Result<Vec<u8>> {
    let mut day = CompressedDay::open(volume.open("day.gz")?, "day.gz")?;
    let mut all = vec![0; usize::try_from(day.length()).unwrap()];
    let read = day.read_at(&mut all, 0)?;
    assert_eq!(read, all.len());
    Ok(all)
}

#[test]
fn a_long_day_reads_the_same_from_every_offset() {
    let text = text(40_000);
    assert!(length(text.len()) > 3 * BLOCK, "several blocks");
    let volume = compressed(&text);
    assert!(volume.read("day.gz").unwrap().len() < text.len() / 2);
    assert!(read_all(&volume).unwrap() == text);
    let mut day = CompressedDay::open(volume.open("day.gz").unwrap(), "day.gz").unwrap();
    let block = usize::try_from(BLOCK).unwrap();
    for at in [5, 5, 900, block - 1, block, 3 * block - 7, 2 * block, 1, text.len() - 9, text.len(), text.len() + 9] {
        let mut buffer = vec![0; 70_000];
        let read = day.read_at(&mut buffer, length(at)).unwrap();
        let expected = text.get(at..).unwrap_or_default();
        assert!(buffer[..read] == expected[..expected.len().min(70_000)], "at {at}");
    }
}

#[test]
fn an_empty_day_stays_empty() {
    assert_eq!(read_all(&compressed(b"")).unwrap(), b"");
}

#[test]
fn a_changed_missing_or_added_byte_never_changes_what_is_read() {
    let text = text(3);
    let volume = compressed(&text);
    let file = volume.read("day.gz").unwrap();
    let check = |changed: &[u8], what: &str| {
        volume.put("day.gz", changed);
        match read_all(&volume) {
            // Some bytes have no effect, such as the one for the operating system.
            Ok(read) => assert!(read == text, "{what}"),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{what}"),
        }
    };
    for at in 0..file.len() {
        for bit in 0..8 {
            let mut changed = file.clone();
            changed[at] ^= 1 << bit;
            check(&changed, &format!("bit {bit} of byte {at}"));
        }
    }
    let refused = |changed: &[u8]| {
        volume.put("day.gz", changed);
        assert_eq!(read_all(&volume).unwrap_err().kind(), io::ErrorKind::InvalidData);
    };
    (0..file.len()).for_each(|length| refused(&file[..length]));
    refused(&[file.as_slice(), b"x"].concat());
    // `zcat` would print the day twice.
    let member = volume.read("day").map(|_| &file[Index::new(length(text.len())).member().unwrap().len()..]);
    refused(&[file.as_slice(), member.unwrap()].concat());
}

#[test]
fn a_list_with_lengths_that_the_file_cannot_have_is_refused() {
    let longer_blocks = Index { length: 2 * BLOCK, block: 2 * BLOCK, places: vec![0] };
    for mut index in [Index::new(1 << 30), Index::new(1 << 40), longer_blocks] {
        index.places[0] = length(index.member().unwrap().len());
        let volume = MemoryVolume::new();
        volume.put("day.gz", &[index.member().unwrap(), vec![0; 4_096]].concat());
        let refusal = CompressedDay::open(volume.open("day.gz").unwrap(), "day.gz").unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::InvalidData, "{}", index.length);
    }
}

#[test]
fn the_day_that_compresses_best_is_read() {
    let day = vec![b'\n'; 3 << 20];
    assert!(read_all(&compressed(&day)).unwrap() == day);
}

#[test]
fn the_list_of_the_longest_day_fits_into_its_field() {
    for length in [0, 1, BLOCK, BLOCK + 1, BLOCK * BLOCKS_MAX, BLOCK * BLOCKS_MAX + 1, 1 << 40, u64::MAX] {
        let index = Index::new(length);
        let member = index.member().unwrap();
        let read = Index::parse(GzDecoder::new(member.as_slice()).header().unwrap().extra().unwrap(), u64::MAX);
        assert_eq!(read, Some(index), "{length}");
    }
}
