//! Counts how often keys are used, for metrics. Requests count in atomics of the key; the counts are collected
//! periodically into a limited number of series.
//!
//! A request increments one atomic of its key and never waits. Saving the last uses and reading the metrics both
//! collect the counts of the keys used since: into the key's own series if it has one, otherwise into the common
//! series.

use crate::Service;
use kms_types::{KeyId, KmsOperation, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

/// Half-life of a use when keys compete for a series, in milliseconds.
const HALF_LIFE_MS: f64 = 60_000.0;

/// The kind of a use in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UseClass {
    /// Encrypt, GenerateDataKey and its kin, Encapsulate.
    Encrypt,
    /// Decrypt, Decapsulate.
    Decrypt,
    /// ReEncrypt, counted for the source key and for the destination key.
    ReEncrypt,
    /// Sign.
    Sign,
    /// Verify.
    Verify,
    /// GenerateMac, VerifyMac.
    Mac,
    /// DeriveSharedSecret.
    Agree,
}

const CLASSES: usize = UseClass::ALL.len();

impl UseClass {
    /// Every class.
    pub const ALL: [Self; 7] =
        [Self::Encrypt, Self::Decrypt, Self::ReEncrypt, Self::Sign, Self::Verify, Self::Mac, Self::Agree];

    /// Returns its name in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Encrypt => "encrypt",
            Self::Decrypt => "decrypt",
            Self::ReEncrypt => "reencrypt",
            Self::Sign => "sign",
            Self::Verify => "verify",
            Self::Mac => "mac",
            Self::Agree => "agree",
        }
    }

    /// Returns the class of an operation, or `None` if it uses no key material.
    #[must_use]
    pub const fn of(operation: KmsOperation) -> Option<Self> {
        use KmsOperation as O;
        Some(match operation {
            O::Encrypt
            | O::GenerateDataKey
            | O::GenerateDataKeyPair
            | O::GenerateDataKeyPairWithoutPlaintext
            | O::GenerateDataKeyWithoutPlaintext
            | O::Encapsulate => Self::Encrypt,
            O::Decrypt | O::Decapsulate => Self::Decrypt,
            O::ReEncrypt => Self::ReEncrypt,
            O::Sign => Self::Sign,
            O::Verify => Self::Verify,
            O::GenerateMac | O::VerifyMac => Self::Mac,
            O::DeriveSharedSecret => Self::Agree,
            _ => return None,
        })
    }
}

/// Uses by class, in the order of [`UseClass::ALL`].
pub type UsesByClass = [u64; CLASSES];

/// The uses of one key that have not been collected.
#[derive(Debug, Default)]
pub(crate) struct UseCell([AtomicU32; CLASSES]);

impl UseCell {
    /// Counts one use. The counts are collected every few seconds, long before a number overflows.
    pub(crate) fn count(&self, class: UseClass) {
        if let Some(count) = self.0.get(class as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn take(&self) -> UsesByClass {
        let mut taken = UsesByClass::default();
        for (into, count) in taken.iter_mut().zip(&self.0) {
            *into = u64::from(count.swap(0, Ordering::Relaxed));
        }
        taken
    }
}

/// The uses of keys since the node's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyUses {
    /// The keys that have their own series.
    pub keys: Vec<(KeyId, UsesByClass)>,
    /// The uses of all other keys.
    pub other: UsesByClass,
    /// The uses of all keys of the Region.
    pub total: UsesByClass,
}

/// The series. Only the collector and readers of the metrics take the lock, never requests.
#[derive(Debug)]
pub(crate) struct UseBoard {
    places: usize,
    board: Mutex<Board>,
}

#[derive(Debug, Default)]
struct Board {
    keys: BTreeMap<KeyId, Place>,
    other: UsesByClass,
    total: UsesByClass,
    faded_at: Timestamp,
}

#[derive(Debug)]
struct Place {
    uses: UsesByClass,
    /// Uses, weighted by age.
    recent: f64,
}

impl UseBoard {
    /// Creates a board with this number of series.
    pub(crate) fn new(places: usize) -> Self {
        Self { places, board: Mutex::default() }
    }

    /// Adds uses. A key without a series gets one from a key with a lower weighted use.
    fn add(&self, uses: impl IntoIterator<Item = (KeyId, UsesByClass)>, now: Timestamp) {
        let mut board = self.board.lock();
        board.fade(now);
        // Weights only grow within this call, so a number of uses that got no series gets none later.
        let mut too_few = 0;
        for (key_id, uses) in uses {
            let sum: u64 = uses.iter().sum();
            if sum == 0 {
                continue;
            }
            add(&mut board.total, &uses);
            if !board.keys.contains_key(&key_id) && (sum <= too_few || !board.make_room(self.places, sum)) {
                too_few = too_few.max(sum);
                add(&mut board.other, &uses);
                continue;
            }
            let place = board.keys.entry(key_id).or_insert(Place { uses: [0; CLASSES], recent: 0.0 });
            add(&mut place.uses, &uses);
            place.recent += as_f64(sum);
        }
    }

    /// Returns all uses. Removes the series of deleted keys first.
    fn read(&self, exists: impl Fn(&KeyId) -> bool) -> KeyUses {
        let mut board = self.board.lock();
        board.keys.retain(|key_id, _| exists(key_id));
        let keys = board.keys.iter().map(|(key_id, place)| (*key_id, place.uses)).collect();
        KeyUses { keys, other: board.other, total: board.total }
    }
}

impl Board {
    fn fade(&mut self, now: Timestamp) {
        let elapsed = now.millis().saturating_sub(self.faded_at.millis());
        let left = 0.5_f64.powf(as_f64(elapsed) / HALF_LIFE_MS);
        self.keys.values_mut().for_each(|place| place.recent *= left);
        self.faded_at = now;
    }

    /// Returns whether there is a free series for a key with this many uses. Frees one if another key has fewer.
    fn make_room(&mut self, places: usize, uses: u64) -> bool {
        if self.keys.len() < places {
            return true;
        }
        let least = self.keys.iter().min_by(|a, b| a.1.recent.total_cmp(&b.1.recent));
        match least {
            Some((key_id, place)) if place.recent < as_f64(uses) => {
                let key_id = *key_id;
                self.keys.remove(&key_id).is_some()
            }
            Some(_) | None => false,
        }
    }
}

fn add(into: &mut UsesByClass, more: &UsesByClass) {
    for (into, more) in into.iter_mut().zip(more) {
        *into = into.saturating_add(*more);
    }
}

fn as_f64(count: u64) -> f64 {
    count as f64
}

impl Service {
    /// Collects the uses of these keys. Ignores deleted keys.
    pub(crate) fn gather_uses(&self, keys: &[KeyId]) {
        let used = keys.iter().filter_map(|key_id| Some((*key_id, self.published().key(key_id)?.live.uses.take())));
        self.use_board().add(used, self.now());
    }

    /// Returns the uses of keys until now, for metrics. Neither waits for requests nor delays them.
    #[must_use]
    pub fn key_uses(&self) -> KeyUses {
        self.gather_uses(&self.published().unsaved_uses());
        self.use_board().read(|key_id| self.published().key(key_id).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> KeyId {
        KeyId::parse(&format!("{:08x}-0000-4000-8000-000000000000", n)).unwrap()
    }

    fn uses(encrypt: u64) -> UsesByClass {
        let mut uses = [0; CLASSES];
        uses[0] = encrypt;
        uses
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(1_700_000_000_000 + seconds * 1_000)
    }

    #[test]
    fn every_operation_that_uses_material_has_a_class_with_a_counter() {
        for operation in KmsOperation::ALL {
            assert_eq!(UseClass::of(operation).is_some(), operation.uses_material(), "{operation}");
        }
        for (place, class) in UseClass::ALL.into_iter().enumerate() {
            let cell = UseCell::default();
            cell.count(class);
            let taken = cell.take();
            assert_eq!((taken.iter().sum::<u64>(), taken[place]), (1, 1), "{class:?}");
            assert_eq!(cell.take(), [0; CLASSES]);
        }
    }

    #[test]
    fn the_number_of_series_is_limited_and_every_use_is_counted() {
        let board = UseBoard::new(2);
        board.add((0..20).map(|n| (key(n), uses(5))), at(0));
        let read = board.read(|_| true);
        assert_eq!((read.keys.len(), read.other[0], read.total[0]), (2, 90, 100));
        assert_eq!(UseBoard::new(0).read(|_| true), KeyUses::default());
    }

    #[test]
    fn a_busy_key_replaces_the_series_of_an_idle_one() {
        let board = UseBoard::new(1);
        board.add([(key(1), uses(50))], at(0));
        board.add([(key(2), uses(40))], at(1));
        assert_eq!(board.read(|_| true).keys, [(key(1), uses(50))]);
        board.add([(key(2), uses(40))], at(120));
        let read = board.read(|_| true);
        assert_eq!((read.keys, read.other[0], read.total[0]), (vec![(key(2), uses(40))], 40, 130));
    }

    #[test]
    fn a_deleted_key_loses_its_series() {
        let board = UseBoard::new(3);
        board.add([(key(1), uses(1)), (key(2), uses(2))], at(0));
        assert_eq!(board.read(|id| *id != key(1)).keys, [(key(2), uses(2))]);
    }
}
