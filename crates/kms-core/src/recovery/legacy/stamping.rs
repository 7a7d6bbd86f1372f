//! How far a restore trusts a source without stamps and tombstones.

use super::unstamped;
use crate::control::ControlState;
use crate::recovery::backup::KeyBackup;
use crate::recovery::restore::Restorer;
use crate::regional::{KeyRecord, KeyStamps};
use kms_types::KeyId;

/// Where the stamps of a source come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stamping {
    /// The source has them.
    Recorded,
    /// It is a folder without stamps that has the Region's present store too. They are the times of its records.
    Folder,
    /// It has none, and the store has missed its state ([`super::StoreHistory`]).
    Missed,
    /// It is a file without stamps that the store has made. So the store has lost nothing of it.
    Own,
}

impl Restorer {
    /// Returns whether the source records removals, so that what it has was in force when it was written.
    pub(in crate::recovery) fn has_tombstones(&self) -> bool {
        self.terms.stamping == Stamping::Recorded
    }

    /// Returns the stamps of a key in the source. One that has none gets those of the source's last write.
    pub(in crate::recovery) fn stamps_of(&self, key: &KeyBackup, control: &ControlState) -> KeyStamps {
        let origin = self.terms.origin;
        let mut stamps = match &key.stamps {
            Some(stamps) => stamps.dated(&key.record).into_owned(),
            None => unstamped::stamps(&key.record, origin.taken_at, origin.store_since),
        };

        if !self.has_tombstones() && !self.terms.new_cluster {
            unstamped::backdate_copy(&mut stamps, &key.record, &control.positions(&self.region));
        }
        stamps
    }

    /// Returns whether the store has made the source itself, and so has lost nothing of this key. An operator can overrule
    /// that by naming the key.
    pub(in crate::recovery) fn is_superseded_by_store(&self, key_id: &KeyId) -> bool {
        self.terms.stamping == Stamping::Own && !self.terms.brought_back.contains(key_id)
    }

    /// Returns whether a destruction on record outweighs a key, whatever the time of the source.
    pub(in crate::recovery) fn yields_to_any_destruction(&self, record: &KeyRecord) -> bool {
        if record.is_multi_region() || self.terms.brought_back.contains(&record.key_id) {
            return false;
        }
        match self.terms.stamping {
            Stamping::Recorded | Stamping::Folder => false,
            // A later file may be from an older copy.
            Stamping::Missed | Stamping::Own => true,
        }
    }
}
