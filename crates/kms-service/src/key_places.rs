//! Places in the quota of keys, for keys that are being created.
//!
//! A key counts only once it is in the Region's store. Until then it holds a place here, so that concurrent requests
//! cannot all pass the same check. A Region also holds places for the replicas that other Regions are about to add.

use crate::{KeyRoom, PublishedState};
use kms_types::{AccountId, KeyId, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a replica keeps its place without arriving. The Region is not informed of a replication that has failed.
const REPLICA_PATIENCE: Duration = Duration::from_secs(15);

/// The places that are taken. Each ends with its request, or after [`REPLICA_PATIENCE`].
#[derive(Debug, Default)]
pub(crate) struct KeyPlaces(Mutex<BTreeMap<KeyId, Place>>);

#[derive(Debug)]
struct Place {
    account: AccountId,
    /// When another Region has asked for it; `None` for a request in this Region.
    asked_at: Option<Timestamp>,
}

/// The place of a key that a request creates in this Region. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct OwnPlace<'a> {
    places: &'a KeyPlaces,
    key_id: KeyId,
}

impl Drop for OwnPlace<'_> {
    fn drop(&mut self) {
        self.places.0.lock().remove(&self.key_id);
    }
}

impl PublishedState {
    /// Takes a place for a replica if the quota has one. Returns the account's other keys, including those with a place.
    pub fn reserve_replica(&self, key_id: KeyId, account: AccountId, quota: usize, now: Timestamp) -> KeyRoom {
        self.reserve(key_id, Place { account, asked_at: Some(now) }, quota, now)
    }

    /// Takes a place for a new key of this Region, or returns the room that has none.
    pub(crate) fn reserve_key(
        &self,
        key_id: KeyId,
        account: AccountId,
        quota: usize,
        now: Timestamp,
    ) -> Result<OwnPlace<'_>, KeyRoom> {
        let room = self.reserve(key_id, Place { account, asked_at: None }, quota, now);
        if room.is_full() { Err(room) } else { Ok(OwnPlace { places: self.key_places(), key_id }) }
    }

    fn reserve(&self, key_id: KeyId, place: Place, quota: usize, now: Timestamp) -> KeyRoom {
        // The clock may have been set back.
        let has_expired = |asked_at: Timestamp| now.since(asked_at).max(asked_at.since(now)) > REPLICA_PATIENCE;

        let mut places = self.key_places().0.lock();
        let stored = self.read(|regional, _| {
            places.retain(|key_id, place| regional.key(key_id).is_none() && !place.asked_at.is_some_and(has_expired));
            regional.key_count_of(&place.account)
        });
        let coming = places.iter().filter(|(other_id, other)| other.account == place.account && **other_id != key_id);

        let room = KeyRoom { count: (stored + coming.count()) as u64, quota: quota as u64 };
        if !room.is_full() {
            places.insert(key_id, place);
        }
        room
    }
}
