//! The row of the lease.
//!
//! ```text
//! 0 version, 1    1..17 identity of the machine's start    17.. the confirmation and the extension, if any, each as
//! kind (1 or 2), then in milliseconds, 8 bytes big endian: began, elapsed, wall clock, running time, length
//! ```

use crate::node::process::system::StartId;
use kms_core::lease::{LeaseState, Stopwatch};
use kms_core::steady_clock::Reading;
use kms_types::Timestamp;
use std::time::Duration;

const VERSION: u8 = 1;
const CONFIRMATION: u8 = 1;
const EXTENSION: u8 = 2;
const PART_BYTES: usize = 41;

pub(super) fn encode(start: StartId, state: &LeaseState) -> Vec<u8> {
    let confirmation = state.confirmed.map(|since| (CONFIRMATION, since, Duration::ZERO));
    let extension = state.extension.map(|(since, length)| (EXTENSION, since, length));
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let mut row = [[VERSION].as_slice(), &start].concat();
    for (kind, Stopwatch { began, elapsed, read }, length) in confirmation.into_iter().chain(extension) {
        let numbers = [began.millis(), millis(elapsed), read.wall.millis(), millis(read.running), millis(length)];
        row.push(kind);
        row.extend(numbers.into_iter().flat_map(u64::to_be_bytes));
    }
    row
}

/// Returns `None` for bytes that [`encode`] does not write.
pub(super) fn decode(row: &[u8]) -> Option<(StartId, LeaseState)> {
    let (start, parts) = row.strip_prefix(&[VERSION])?.split_first_chunk::<16>()?;
    let mut state = LeaseState::default();
    for part in parts.chunks(PART_BYTES) {
        let (kind, numbers) = part.split_first()?;
        let [began, elapsed, wall, running, length] = numbers.as_chunks::<8>().0 else { return None };
        let time = |bytes: &[u8; 8]| Timestamp::from_millis(u64::from_be_bytes(*bytes));
        let duration = |bytes: &[u8; 8]| Duration::from_millis(u64::from_be_bytes(*bytes));
        let read = Reading { wall: time(wall), running: duration(running) };
        let since = Stopwatch { began: time(began), elapsed: duration(elapsed), read };
        match *kind {
            CONFIRMATION => state.confirmed = Some(since),
            _ => state.extension = Some((since, duration(length))),
        }
    }
    (encode(*start, &state) == row).then_some((*start, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_read_back_and_a_damaged_one_is_not() {
        let at =
            |wall, running| Reading { wall: Timestamp::from_millis(wall), running: Duration::from_millis(running) };
        let confirmed = LeaseState::confirmed(at(1, 2)).to_store(at(4, 5));
        let numbers: String = [1, 3, 4, 5, 0].map(|number| format!("{number:016x}")).concat();
        assert_eq!(hex::encode(encode([7; 16], &confirmed)), format!("01{}01{numbers}", "07".repeat(16)));
        for state in [LeaseState::default(), confirmed, confirmed.extended(Duration::from_secs(9), at(6, 7))] {
            let row = encode([7; 16], &state);
            assert_eq!(decode(&row), Some(([7; 16], state)));
            assert_eq!(decode(&row[..row.len() - 1]), None);
        }
    }
}
