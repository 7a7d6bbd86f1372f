//! The hash chain: each record contains its sequence number, the hash of the previous record, and its own hash.
//!
//! ```text
//! … ,"chain":{"version":1,"day":"2026-11-22","sequence":42,"previous":"<hex>","hash":"<hex>"}}}\n
//! hash     = SHA-256( "meridian audit record v1\0" ‖ log ‖ previous ‖ the line up to the comma before "hash" )
//! previous of sequence 1 = SHA-256( "meridian audit origin v1\0" ‖ log )
//! log      = length (1 byte) ‖ cluster ‖ length (1 byte) ‖ Region
//! ```
//!
//! The line contains the sequence number, the previous hash and the day of the file, so that the hash covers them. It
//! also covers cluster and Region, which are not written: a record copied from another log has a wrong hash. The chain
//! continues across files and restarts. It does not reveal a log that was truncated, or rewritten from some record on;
//! a [`crate::Checkpoint`] does.
//!
//! The format is version 1. Another version must use other labels.

use crate::calendar::Day;
use crate::json::push_hex;
use crate::json::push_number;
use aws_lc_rs::digest::{Context, Digest, SHA256, digest};
use kms_types::{ClusterId, RegionName};
use std::fmt;

/// Bytes that chaining adds to a record, including the end of line.
pub const CHAIN_BYTES_MAX: usize = 256;
/// The label of a record's hash.
const RECORD_LABEL: &[u8] = b"meridian audit record v1\0";
/// The label of the hash before the first record.
const ORIGIN_LABEL: &[u8] = b"meridian audit origin v1\0";

const DAY: &str = ",\"chain\":{\"version\":1,\"day\":\"";
const SEQUENCE: &str = "\",\"sequence\":";
const PREVIOUS: &str = ",\"previous\":\"";
const END_OF_PREVIOUS: &str = "\"";
const HASH: &str = ",\"hash\":\"";
const END: &str = "\"}}}";
/// Characters of a hash in hex.
const HEX_LENGTH: usize = 64;
/// Characters of a day.
const DAY_LENGTH: usize = 10;

/// Identifies a log by the cluster and the Region whose records it contains.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogName {
    cluster: ClusterId,
    region: RegionName,
}

impl LogName {
    /// Creates the name of a log.
    #[must_use]
    pub const fn new(cluster: ClusterId, region: RegionName) -> Self {
        Self { cluster, region }
    }

    /// Returns the cluster's ID.
    #[must_use]
    pub const fn cluster(&self) -> &ClusterId {
        &self.cluster
    }

    /// Returns the Region.
    #[must_use]
    pub const fn region(&self) -> &RegionName {
        &self.region
    }

    /// Appends the name as hashes and signatures contain it.
    pub(crate) fn push_to(&self, out: &mut Vec<u8>) {
        for part in [self.cluster.as_str(), self.region.as_str()] {
            push_short(out, part.as_bytes());
        }
    }
}

impl fmt::Debug for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cluster, self.region)
    }
}

/// Appends at most 255 bytes after their length.
pub(crate) fn push_short(out: &mut Vec<u8>, bytes: &[u8]) {
    // Cluster IDs have at most 64 bytes, Region names at most 32.
    out.push(u8::try_from(bytes.len()).unwrap_or(u8::MAX));
    out.extend_from_slice(bytes);
}

/// The hash of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordHash([u8; 32]);

impl RecordHash {
    /// Wraps a SHA-256 hash.
    fn of(digest: &Digest) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest.as_ref());
        Self(bytes)
    }

    /// Wraps the 32 bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the 32 bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Parses 64 lower-case hex digits. Returns `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_hex(text.as_bytes())
    }

    fn from_hex(text: &[u8]) -> Option<Self> {
        let (pairs, []) = text.as_chunks::<2>() else { return None };
        let pairs: &[[u8; 2]; 32] = pairs.try_into().ok()?;

        let mut bytes = [0; 32];
        for (byte, pair) in bytes.iter_mut().zip(pairs) {
            *byte = hex_byte(*pair)?;
        }
        Some(Self(bytes))
    }
}

/// Parses lower-case hex digits. Returns `None` for any other text.
pub(crate) fn parse_hex(text: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_chunks::<2>() else { return None };
    pairs.iter().map(|pair| hex_byte(*pair)).collect()
}

/// Looks the digits up, because a processor cannot predict a branch for each digit of a hash.
fn hex_byte([high, low]: [u8; 2]) -> Option<u8> {
    const NO_DIGIT: u8 = 16;
    const VALUES: [u8; 256] = {
        let mut values = [NO_DIGIT; 256];
        let mut value = 0;
        while value < NO_DIGIT {
            values[b"0123456789abcdef"[value as usize] as usize] = value;
            value += 1;
        }
        values
    };

    let [high, low] = [high, low].map(|digit| VALUES.get(usize::from(digit)).copied().unwrap_or(NO_DIGIT));
    (high | low < NO_DIGIT).then_some(high << 4 | low)
}

impl fmt::Display for RecordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for RecordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The end of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Head {
    /// Sequence number of the last record; zero if there is none.
    pub sequence: u64,
    /// Hash of the last record, or the hash that the first record will contain as the previous one.
    pub hash: RecordHash,
}

/// Computes the hashes of one log.
#[derive(Clone)]
pub struct Chain {
    log: LogName,
    /// The hash state after label and log, which all records share.
    prefix: Context,
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chain").field("log", &self.log).finish_non_exhaustive()
    }
}

impl Chain {
    /// Creates the chain of a log.
    #[must_use]
    pub fn new(log: LogName) -> Self {
        let mut prefix = Context::new(&SHA256);
        prefix.update(&labelled(RECORD_LABEL, &log));
        Self { log, prefix }
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &LogName {
        &self.log
    }

    /// Returns the head before the first record.
    #[must_use]
    pub fn origin(&self) -> Head {
        Head { sequence: 0, hash: RecordHash::of(&digest(&SHA256, &labelled(ORIGIN_LABEL, &self.log))) }
    }

    /// Appends a record with its chain members and end of line. Returns the new head.
    pub(crate) fn seal(&self, head: &Head, day: Day, body: &[u8], out: &mut Vec<u8>) -> Head {
        let start = out.len();
        let sequence = head.sequence.saturating_add(1);
        out.extend_from_slice(body);
        out.extend_from_slice(DAY.as_bytes());
        day.push_to(out);
        out.extend_from_slice(SEQUENCE.as_bytes());
        push_number(out, sequence);
        out.extend_from_slice(PREVIOUS.as_bytes());
        push_hex(out, &head.hash.0);
        out.extend_from_slice(END_OF_PREVIOUS.as_bytes());
        let hash = self.hash(&head.hash, out.get(start..).unwrap_or_default());
        out.extend_from_slice(HASH.as_bytes());
        push_hex(out, &hash.0);
        out.extend_from_slice(END.as_bytes());
        out.push(b'\n');
        Head { sequence, hash }
    }

    /// Computes the hash of a line in this log. Ignores the hash in the line.
    pub(crate) fn hash_of(&self, line: &SealedLine<'_>) -> RecordHash {
        self.hash(&line.previous, line.covered)
    }

    fn hash(&self, previous: &RecordHash, covered: &[u8]) -> RecordHash {
        let mut state = self.prefix.clone();
        state.update(&previous.0);
        state.update(covered);
        RecordHash::of(&state.finish())
    }
}

fn labelled(label: &[u8], log: &LogName) -> Vec<u8> {
    let mut out = label.to_vec();
    log.push_to(&mut out);
    out
}

/// A line that has the form of a chained record. Its hash may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SealedLine<'a> {
    pub(crate) day: Day,
    pub(crate) sequence: u64,
    pub(crate) previous: RecordHash,
    pub(crate) hash: RecordHash,
    /// The bytes that the hash covers.
    pub(crate) covered: &'a [u8],
}

impl<'a> SealedLine<'a> {
    /// Parses the chain members at the end of a line without its end of line. They are always last and have a single
    /// form, so that no text of a caller can imitate them.
    pub(crate) fn parse(line: &'a [u8]) -> Option<Self> {
        let rest = line.strip_suffix(END.as_bytes())?;
        let (rest, hash) = split_hash(rest)?;
        let covered = rest.strip_suffix(HASH.as_bytes())?;
        let (rest, previous) = split_hash(covered.strip_suffix(END_OF_PREVIOUS.as_bytes())?)?;
        let rest = rest.strip_suffix(PREVIOUS.as_bytes())?;
        let digits = rest.iter().rev().take_while(|c| c.is_ascii_digit()).count();
        let (rest, digits) = rest.split_at_checked(rest.len() - digits)?;
        let sequence: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
        // Numbers have a single form without leading zeros, and there is no record zero.
        if digits.first() == Some(&b'0') {
            return None;
        }
        let rest = rest.strip_suffix(SEQUENCE.as_bytes())?;
        let (rest, day) = rest.split_at_checked(rest.len().checked_sub(DAY_LENGTH)?)?;
        let day = Day::parse(str::from_utf8(day).ok()?)?;
        let body = rest.strip_suffix(DAY.as_bytes())?;
        if body.first() != Some(&b'{') {
            return None;
        }
        Some(Self { day, sequence, previous, hash, covered })
    }
}

fn split_hash(text: &[u8]) -> Option<(&[u8], RecordHash)> {
    let (rest, hex) = text.split_at_checked(text.len().checked_sub(HEX_LENGTH)?)?;
    Some((rest, RecordHash::from_hex(hex)?))
}

#[cfg(test)]
mod tests;
