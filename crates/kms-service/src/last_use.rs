//! The last use of each key. Requests record it without waiting for each other, and it is saved to the regional log in
//! batches.

use crate::{Caller, KeyEntry, KmsError, RequestId, Service, UseClass};
use kms_core::regional::{LastUse, RegionalBody};
use kms_types::{KmsOperation, Timestamp};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering, fence};
use std::time::Duration;

/// Most keys in one command, which limits the size of a batch of the regional log.
const KEYS_PER_COMMAND: usize = 512;
/// Most keys of one saving whose stored use is younger than [`STALE`]. Without this bound, a load that is spread over many
/// keys would write a row for each request.
const FRESH_KEYS_MAX: usize = 1024;
/// A use is always saved if it differs from the stored one by this much. A restart loses no more.
const STALE: Duration = Duration::from_secs(3600);

/// One successful use of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyUse {
    pub(crate) operation: KmsOperation,
    pub(crate) at: Timestamp,
    pub(crate) request_id: RequestId,
}

/// The last use of one key in a few atomics: a sequence lock in which neither readers nor writers wait. Of two uses in
/// the same millisecond one is kept.
#[derive(Debug, Default)]
pub(crate) struct LastUseCell {
    /// Odd while a use is being written.
    sequence: AtomicU32,
    /// Milliseconds since the Unix epoch above one byte for the operation; zero for a key that was never used.
    at_and_operation: AtomicU64,
    request_id: [AtomicU64; 2],
    /// Milliseconds since the Unix epoch of the stored use; zero without one.
    stored_at: AtomicU64,
    /// Whether there is a use that has not been taken for saving.
    unsaved: AtomicBool,
}

impl LastUseCell {
    /// Records a use. Returns whether it is the first since the last one was taken for saving.
    fn note(&self, used: &KeyUse) -> bool {
        // A concurrent writer records a use of the same instant.
        self.write(used);
        !self.unsaved.swap(true, Ordering::AcqRel)
    }

    /// Restores a saved use, unless a later one has been recorded.
    pub(crate) fn restore(&self, saved: &LastUse) {
        self.stored_at.store(saved.at.millis(), Ordering::Relaxed);
        let request_id = RequestId::from_bytes(saved.request_id);
        if self.read().is_none_or(|noted| noted.at < saved.at) {
            self.write(&KeyUse { operation: saved.operation, at: saved.at, request_id });
        }
    }

    /// Returns the last use, if any.
    pub(crate) fn read(&self) -> Option<KeyUse> {
        loop {
            let before = self.sequence.load(Ordering::Acquire);
            let at_and_operation = self.at_and_operation.load(Ordering::Relaxed);
            let [high, low] = [0, 1].map(|word| self.request_id.get(word).map(|w| w.load(Ordering::Relaxed)));
            fence(Ordering::Acquire);
            if before.is_multiple_of(2) && self.sequence.load(Ordering::Relaxed) == before {
                return unpack(at_and_operation, high?, low?);
            }
            std::hint::spin_loop();
        }
    }

    /// Takes the last use for saving. A later use is unsaved again.
    fn take(&self) -> Option<KeyUse> {
        self.unsaved.swap(false, Ordering::AcqRel);
        self.read()
    }

    fn distance_from_stored(&self, at: Timestamp) -> Duration {
        Duration::from_millis(self.stored_at.load(Ordering::Relaxed).abs_diff(at.millis()))
    }

    fn write(&self, used: &KeyUse) {
        let sequence = self.sequence.load(Ordering::Relaxed);
        let writing = sequence | 1;
        let claimed = self.sequence.compare_exchange(sequence & !1, writing, Ordering::Acquire, Ordering::Relaxed);
        if claimed.is_err() {
            return;
        }
        fence(Ordering::Release);
        let (at_and_operation, request_id) = pack(used);
        self.at_and_operation.store(at_and_operation, Ordering::Relaxed);
        for (word, value) in self.request_id.iter().zip(request_id) {
            word.store(value, Ordering::Relaxed);
        }
        self.sequence.store(writing.wrapping_add(1), Ordering::Release);
    }
}

fn pack(used: &KeyUse) -> (u64, [u64; 2]) {
    let id = u128::from_be_bytes(*used.request_id.as_bytes());
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    ((used.at.millis() << 8) | used.operation as u64, [half(id >> 64), half(id)])
}

fn unpack(at_and_operation: u64, high: u64, low: u64) -> Option<KeyUse> {
    let at = Timestamp::from_millis(at_and_operation >> 8);
    let code = usize::try_from(at_and_operation & 0xff).ok()?;
    let operation = *KmsOperation::ALL.get(code)?;
    let request_id = RequestId::from_bytes(((u128::from(high) << 64) | u128::from(low)).to_be_bytes());
    (at_and_operation != 0).then_some(KeyUse { operation, at, request_id })
}

impl Service {
    /// Records that a request has used a key successfully. Ignores operations that AWS does not track.
    pub(crate) fn note_use(&self, entry: &KeyEntry, caller: &Caller, operation: KmsOperation) {
        let Some(class) = UseClass::of(operation) else { return };
        // Before the key is marked as used, so that the collector finds this use too.
        entry.live.uses.count(class);
        let used = KeyUse { operation, at: self.now(), request_id: caller.request_id };
        if entry.live.last_use.note(&used) {
            self.published().add_unsaved_use(entry.record.key_id);
        }
    }

    /// Saves the uses recorded since the last call. If there are many, skips keys whose stored use is recent.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails. The next call saves these uses as well.
    pub async fn save_last_uses(&self) -> Result<(), KmsError> {
        let (published, stale) = (self.published(), self.config().day_length.scale(STALE));
        let mut fresh_left = FRESH_KEYS_MAX;
        for keys in published.unsaved_uses().chunks(KEYS_PER_COMMAND) {
            let uses = keys.iter().filter_map(|key_id| {
                published.remove_unsaved_use(key_id);
                // A deleted key has no last use.
                let entry = published.key(key_id)?;
                let KeyUse { operation, at, request_id } = entry.live.last_use.take()?;
                if entry.live.last_use.distance_from_stored(at) < stale {
                    fresh_left = fresh_left.checked_sub(1)?;
                }
                Some((*key_id, LastUse { operation, at, request_id: *request_id.as_bytes() }))
            });
            let uses = uses.collect();
            // After taking the last uses: a later use marks its key again.
            self.gather_uses(keys);
            // The regional log ignores unknown keys and refuses nothing else. An empty command writes nothing, and
            // lets requests run between two chunks.
            if let Err(error) = self.submit(RegionalBody::RecordUse(uses)).await {
                keys.iter().for_each(|key_id| published.add_unsaved_use(*key_id));
                return Err(error);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(operation: KmsOperation, at: u64, id: u8) -> KeyUse {
        KeyUse { operation, at: Timestamp::from_millis(at), request_id: RequestId::from_random([id; 16]) }
    }

    #[test]
    fn a_recorded_use_reads_back_for_every_operation() {
        let cell = LastUseCell::default();
        assert_eq!(cell.read(), None);
        for (n, operation) in KmsOperation::ALL.into_iter().enumerate() {
            let noted = used(operation, 1_700_000_000_123 + u64::try_from(n).unwrap(), 0xa0);
            cell.note(&noted);
            assert_eq!(cell.read(), Some(noted));
        }
    }

    #[test]
    fn only_the_first_use_since_the_last_saving_is_reported_as_new() {
        let cell = LastUseCell::default();
        let [first, second, third] = [1, 2, 3].map(|at| used(KmsOperation::Sign, at, 1));
        assert!(cell.note(&first));
        assert!(!cell.note(&second));
        assert_eq!(cell.take(), Some(second));
        assert!(cell.note(&third));
        assert_eq!(cell.take(), Some(third));
    }

    #[test]
    fn a_saved_use_does_not_replace_a_later_one() {
        let saved = |at| {
            let KeyUse { operation, at, request_id } = used(KmsOperation::Decrypt, at, 9);
            LastUse { operation, at, request_id: *request_id.as_bytes() }
        };
        let cell = LastUseCell::default();
        cell.restore(&saved(5));
        assert_eq!(cell.read(), Some(used(KmsOperation::Decrypt, 5, 9)));
        let noted = used(KmsOperation::Encrypt, 7, 1);
        cell.note(&noted);
        cell.restore(&saved(6));
        assert_eq!(cell.read(), Some(noted));
    }

    #[test]
    fn concurrent_readers_see_only_complete_uses() {
        let cell = LastUseCell::default();
        // Time and ID contain the same number, so that a mixture is visible.
        let matching = |n: u8| used(KmsOperation::Verify, u64::from(n), n);
        std::thread::scope(|scope| {
            for offset in [0, 100] {
                let cell = &cell;
                scope.spawn(move || {
                    for n in (1..=100_u8).cycle().take(20_000) {
                        cell.note(&matching(n + offset));
                    }
                });
            }
            for _ in 0..20_000 {
                if let Some(read) = cell.read() {
                    assert_eq!(read, matching(u8::try_from(read.at.millis()).unwrap()));
                }
            }
        });
        assert!(cell.read().is_some());
    }
}
